# SPDX-License-Identifier: Apache-2.0
"""Users of version 0.6.0 who relied on what now takes --manage."""
import pytest

from connectors.connector_tools import PASSWORD
from remedies.remedy_sites import remedy
from support.cli_run import bad, good, thebes
from support.harness import binary_under_test
from support.releases import earlier_releases

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
USERS = f"""system_account: SYS
accounts {{
  SYS {{ users: [{{user: admin, password: {PASSWORD}}}] }}
  shop {{ jetstream: enabled, users: [{{user: root, password: {PASSWORD}}}
    {{user: filed, password: {PASSWORD}, permissions: {{write_stations: logs}}}}] }}
}}"""


def lost(site):
    return {f["details"]["user"]: f for f in site.doctor()["findings"] if f["check"] == "permission_lost"}


@remedy("permission_lost")
@pytest.mark.release
@pytest.mark.parametrize("previous", earlier_releases("THEBES_UNSUPPORTED_BIN"))
def test_the_doctor_names_the_users_who_need_the_permission_to_manage(make_site, monkeypatch, previous):
    site = make_site(1, USERS, binary=previous)
    node = site.nodes[0]

    def run(user, line, **how):
        return thebes(*line.split(), "-s", node.url(user, PASSWORD), **how)

    with monkeypatch.context() as patch:
        patch.setattr("support.cli_run.MINE", lambda: previous)
        for name, lists in (("etl", "--write *"), ("worker", "--read orders.eu"), ("plain", "--read * --write *")):
            good(run("root", f"user add {name} {lists}", input=PASSWORD + "\n"))
        for user, line in (("plain", "station add orders.eu"), ("root", "station add logs"),
                           ("plain", "group add logs g"),
                           ("etl", "station purge orders.eu -y"), ("etl", "station set logs --max-age 9d -y"),
                           ("worker", "group add orders.eu g"), ("worker", "group rm orders.eu g -y"),
                           ("filed", "station purge logs -y"), ("root", "audit")):
            good(run(user, line))
    node.stop()
    node.binary = binary_under_test()
    node.start()
    site.url = node.url("root", PASSWORD)

    bad(run("plain", "station rm orders.eu -y"), 1, "manage station")
    bad(run("plain", "group rm logs g -y"), 1, "manage station")
    for line in ("station add own --no-protect", "station rm own -y"):
        good(run("plain", line))
    good(run("root", "audit"))
    found = lost(site)
    assert found.keys() == {"etl", "worker", "filed"}
    assert "change stations and purge stations" in found["etl"]["summary"]
    assert "add logs to its manage_stations" in found["filed"]["remedy"]
    assert "permission_lost" not in run("plain", "doctor --json")[1]

    good(run("root", "user set etl --manage other"))
    with site.obeys(lost(site)["etl"]["remedy"] + found["worker"]["remedy"]) as step:
        step("thebes user set etl --manage other,orders.eu,logs")
        step("thebes user set worker --manage orders.eu")
    assert lost(site).keys() == {"filed"}
    good(run("etl", "station purge orders.eu -y"))
