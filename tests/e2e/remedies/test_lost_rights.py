# SPDX-License-Identifier: Apache-2.0
"""Stations that the first accounts hide, and stored work whose owner is removed or loses a right."""
import json

import pytest

from connectors.connector_tools import PASSWORD
from remedies.printed import Operator
from remedies.remedy_sites import remedy
from support.harness import free_port, until
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
ACCOUNTS = """system_account: SYS
accounts {
  SYS { users: [{user: admin, password: p}] }
  shop { jetstream: enabled, users: [{user: ann, password: p}] }
}
"""
ROOT = 'outbound_allow: ["127.0.0.1"]\nauthorization { users: [{user: root, password: p}%s] }\n'


def reload(site, config):
    site.reconfigure(config)
    site.nodes[0].reload()


def restart(site, config, *login):
    site.nodes[0].stop()
    site.reconfigure(config)
    site.nodes[0].start()
    site.url = site.nodes[0].url(*login)


@remedy("stations_hidden")
def test_the_stations_from_before_the_first_accounts_come_back_and_move(make_site):
    site = make_site(1, ACCOUNTS.replace("shop {", "# shop {"))
    node, orders = site.nodes[0], site.station("orders")
    reload(site, ACCOUNTS)
    until(lambda: "first accounts are hidden" in node.log_text(), "the warning of the reload", 60)
    restart(site, ACCOUNTS, "ann", "p")
    admin = Operator(site.directory, node.url("admin", "p"))
    assert "first accounts are hidden" in site.run("thebes station ls")
    assert "first accounts are hidden" in site.run("thebes station info orders", code=1)
    assert node.log_text().count("first accounts are hidden") == 2

    listed = [line.split()[0] for line in admin.run("thebes cluster accounts").splitlines()[1:]]
    assert listed == ["$G", "SYS", "shop"]
    admin.run(f"thebes account add tenant && echo {PASSWORD} | thebes user add tom --account tenant --management")
    assert "hidden" not in site.run("thebes station ls && thebes doctor --json; true", url=node.url("tom", PASSWORD))
    advice = site.awaits_finding("stations_hidden", "warning")["remedy"]
    assert admin.awaits_finding("stations_hidden", "warning")["remedy"] == advice
    with site.obeys(advice, {"DIR": "backup"}) as step:
        restart(site, "")
        assert site.read("orders") == orders
        assert "not removed" in step("thebes account purge '$G'", code=1)
        step("thebes backup DIR")
        restart(site, ACCOUNTS, "ann", "p")
        admin.url = node.url("admin", "p")
        step("thebes restore DIR")
        step("thebes account purge '$G'", url=admin.url)
    site.serves("orders", orders)
    admin.awaits_clean_doctor()


def with_work(make_site, count=1, config=""):
    """The user etl owns a recurring job, a flow and a mirror, and the user ops an alert."""
    site = make_site(count, ROOT % "" + config)
    node = site.nodes[0]
    site.url = node.url("root", "p")
    site.run(f"thebes station add jobs --partitions 2 --replicas {count} && thebes station add done")
    site.run(f"echo {PASSWORD} | thebes user add etl --read '*' --write '*' --subscribe 'jobs,copy'")
    site.run(f"echo {PASSWORD} | thebes user add ops --management")
    site.run("thebes schedule add jobs yearly tick --cron @yearly && thebes flow add f --from jobs --to done && "
             "thebes station add copy --mirror jobs", url=node.url("etl", PASSWORD))
    site.run(f"thebes alert add a --on damage --webhook http://127.0.0.1:{free_port()}", url=node.url("ops", PASSWORD))
    return site


def stopped(site):
    found = [f for f in site.doctor()["findings"] if f["check"] == "owner_lacks_rights"]
    return {f["details"]["kind"]: f["remedy"] for f in found}


@remedy("owner_lacks_rights")
@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.bulk)])
def test_the_work_of_a_removed_user_is_named_and_taken_over(make_site, count):
    site = with_work(make_site, count)
    assert stopped(site) == {}
    warnings = site.run("thebes user rm etl && thebes user rm ops -y")
    for work in ("recurring job yearly in station jobs", "flow f", "mirror of jobs in station copy", "alert a"):
        assert warnings.count(f"the {work} runs as") == 1
    assert "can no longer log in" in site.run("thebes schedule ls jobs")
    assert "may no longer read" in site.run("thebes station info copy")

    advice = stopped(site)
    assert advice.keys() == {"recurring job", "flow", "mirror", "alert"}
    with site.obeys(advice["flow"]) as step:
        step("thebes flow resume f")
    with site.obeys(advice["mirror"]) as step:
        step("thebes station set copy --take-over")
    assert stopped(site).keys() == {"recurring job", "alert"}
    with site.obeys(advice["recurring job"] + advice["alert"]) as step:
        step("thebes export | thebes apply -f - --yes")
    site.awaits_health()


def test_apply_takes_over_the_work_of_a_user_who_has_lost_its_rights(make_site):
    site = with_work(make_site)
    warnings = site.run("thebes user set etl --read '' --write ''")
    assert warnings.count("stops for lack of a permission") == 3
    assert stopped(site).keys() == {"recurring job", "flow", "mirror"}
    assert "may no longer write" in site.run("thebes schedule ls jobs") and "flow f waits" in site.run("thebes flow ls")

    site.run("thebes export >now.yaml")
    plan = json.loads(site.attempt("thebes apply -f now.yaml --dry-run --json")[1])
    assert {change["name"]: change["fields"][0]["field"] for change in plan["changes"]} == dict.fromkeys(
        ("copy", "jobs/yearly", "f"), "owner")
    site.run("thebes apply -f now.yaml")
    assert stopped(site) == {} and json.loads(site.run("thebes apply -f now.yaml --json"))["changes"] == []
    site.produce("jobs", ["one"])
    until(lambda: site.read("done") == site.read("copy") == ["one"], "the work", 60)


def test_a_file_that_adds_a_user_of_the_owners_name_takes_the_work_over(make_site):
    site = with_work(make_site, config='web { listen: "127.0.0.1:-1" }')
    site.run("thebes export >now.yaml")
    web = Web(site.nodes[0], user="root", password="p")
    assert len(web.get("/api/v1/users/etl/work").json["work"]) == len(web.delete("/api/v1/users/etl").json["work"]) == 3
    site.run(f"sed -i -E 's/\\{{ *env: [A-Z_]+ *\\}}/{{env: P}}/' now.yaml && P={PASSWORD} thebes apply -f now.yaml")
    assert stopped(site) == {} and web.get("/api/v1/users/etl/work").json["work"] == []
    site.run("thebes flow set f --run-as etl && thebes export >now.yaml && thebes user rm etl -y")
    site.run(f"sed -i -E 's/\\{{ *env: [A-Z_]+ *\\}}/{{env: P}}/' now.yaml && P={PASSWORD} thebes apply -f now.yaml")
    assert stopped(site) == {} and len(web.get("/api/v1/users/etl/work").json["work"]) == 1
    (site.directory / "few.yaml").write_text("users: {}\n")
    assert "its removal stops the flow f" in "".join(site.attempt("thebes apply -f few.yaml --prune --dry-run")[1:])


@remedy("owner_lacks_rights")
def test_work_whose_user_has_left_the_file_or_was_named(make_site):
    site = make_site(1, ROOT % ", {user: bob, password: p}")
    node = site.nodes[0]
    site.url = node.url("root", "p")
    site.run("thebes station add jobs && thebes station add done")
    site.run("thebes schedule add jobs yearly --cron @yearly", url=node.url("bob", "p"))
    site.run(f"for user in old new; do echo {PASSWORD} | thebes user add $user; done")
    site.run("thebes flow add f --from jobs --to done --run-as old && thebes user rm old")
    reload(site, ROOT % "")
    site.awaits_finding("owner_lacks_rights", "warning", having='"bob"')
    with site.obeys(stopped(site)["flow"], {"USER": "new"}) as step:
        step("thebes flow set f --run-as USER")
    reload(site, ROOT % ", {user: bob, password: p}")
    site.awaits_clean_doctor()


def test_a_recurring_job_that_moved_into_an_account_is_taken_over(make_site):
    site = make_site(1)
    site.run("thebes queue add jobs && thebes schedule add jobs daily --cron @daily && thebes backup backup")
    restart(site, ACCOUNTS, "ann", "p")
    assert "first accounts are hidden" in site.run("thebes queue ls")
    site.run("thebes restore backup")
    assert site.awaits_finding("owner_lacks_rights", "warning")["remedy"].startswith("`thebes export")
    site.run("thebes export | thebes apply -f - --yes")
    assert "REFUSED" not in site.run("thebes schedule ls jobs")
