# SPDX-License-Identifier: Apache-2.0
"""Flows between tables that the previous release has made. Until level 11: it treats each table as a log."""
import pytest

from flows.table_site import DEBTORS, TableSite
from support.cli_run import bad, good
from support.harness import binary_under_test
from support.releases import FORMAT_LEVEL, earlier_releases, store_level
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.release,
              pytest.mark.parametrize("previous", earlier_releases("THEBES_PREVIOUS_BIN"))]
ON, OFF = {"active": True, "city": "bonn"}, {"active": False, "city": "bonn"}
AFFECTED = {"active", "kept", "cities", "debtors"}


def restart(site, binary):
    assert site.server.stop() == 0
    site.server.binary = binary
    site.server.start()


@pytest.fixture
def site(make_server, previous):
    """Ann has left the filters, and is still in their targets."""
    site = TableSite(make_server(*WEB, binary=previous, config="failpoints: true", jetstream=True))
    site.tables("users", "copy", *AFFECTED)
    good(site.run("station", "add", "moves"))
    site.add("copy", "--from", "users", "--to", "copy")
    site.add("cities", "--from", "users", "--key", "payload.city", "--to", "cities")
    site.add("debtors", *DEBTORS)
    for name in "active", "kept":
        site.add(name, "--from", "users", "--where", "payload.active", "--to", name)
    site.put("users", ann=ON)
    site.move(ann=-50)
    site.until(lambda: all(site.values(name) for name in AFFECTED))
    site.put("users", ann=OFF, bob=ON)
    site.move(ann=80, bob=-1)
    site.until(lambda: all("bob" in site.values(name) for name in ("active", "kept", "debtors")))
    return site


def test_the_end_of_the_upgrade_asks_about_flows_between_tables(site, previous):
    site.server.env["THEBES_FAILPOINT"] = "rollback_time_short"
    restart(site, binary_under_test())
    site.until(lambda: "does not finish by itself" in site.server.log_text())
    assert site.findings().keys() == AFFECTED
    assert "thebes flow set kept --as-log" in site.findings()["kept"]["remedy"]
    good(site.run("flow", "set", "kept", "--as-log"))
    bad(site.run("cluster", "finish-upgrade"), 1, "flow active of account $G will delete keys",
        "flow cities of account $G will wait", "give -y")
    refusal = Web(site.server).post("cluster/finish-upgrade").json
    assert "flow debtors" in refusal["loss"]["text"], refusal

    del site.server.env["THEBES_FAILPOINT"]
    restart(site, previous)
    site.put("users", cy=ON)
    site.awaits("kept", ann=ON, bob=ON, cy=ON)

    restart(site, binary_under_test())
    code, _, err = site.run("cluster", "finish-upgrade", "-y")
    assert code == 0 and "flow debtors" in err and "flow kept" not in err and "flow copy" not in err, err
    assert store_level(site.server.store) == FORMAT_LEVEL
    site.put("users", bob=OFF, di=ON)
    site.awaits("active", ann=ON, bob=None, cy=ON, di=ON)
    site.awaits("kept", ann=ON, bob=ON, cy=ON, di=ON)
    site.awaits("debtors", ann=None, bob={"key": "bob", "balance": -1})
    assert site.info("cities")["state"] == "waiting" and site.info("cities")["lag"] == 2

    findings = site.findings()
    assert findings.keys() == {"active", "cities"}
    for finding in findings.values():
        assert site.run(*finding["remedy"].split("`")[1].split()[1:])[0] == 0
    site.awaits("active", ann=None, bob=None, cy=ON, di=ON)
    site.until(lambda: site.info("cities")["lag"] == 0)
    assert not site.findings()


def test_restored_flows_treat_tables_as_logs_until_a_user_decides(site, make_server, tmp_path):
    assert site.run("backup", tmp_path / "saved")[0] == 0
    new = TableSite(make_server(jetstream=True))
    assert new.run("restore", tmp_path / "saved")[0] == 0
    assert new.findings().keys() == AFFECTED
    for name in "active", "cities":
        assert new.info(name)["definition"]["as_log"]
        assert new.run("flow", "set", name, "--description", "restored")[0] == new.run("flow", "resume", name)[0] == 0
    new.put("users", bob=OFF, cy={**ON, "city": "ulm"})
    new.until(lambda: "cy" in new.values("active") and "ulm" in new.values("cities"))
    assert new.values("active")["bob"] == ON

    assert "thebes flow set active --no-as-log" in new.findings()["active"]["remedy"]
    good(new.run("flow", "set", "active", "--no-as-log"))
    new.awaits("active", ann=None, bob=None, cy={**ON, "city": "ulm"})
    bad(new.run("flow", "set", "cities", "--no-as-log"), 1, "remove --key")
    assert new.findings().keys() == AFFECTED - {"active"}
