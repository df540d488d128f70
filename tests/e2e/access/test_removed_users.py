# SPDX-License-Identifier: Apache-2.0
"""A removed or reduced user stays so: through a restore, a reused name, and the stations that it has set up."""
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import eventually, free_port, until
from support.jwt_tools import login_error
from support.region_sites import Region
from support.releases import earlier_releases
from support.replicas import Nodes
from support.tenants import Tenant

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SECRET = "long-enough"
JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
ROOT = f'authorization {{ users: [{{ user: root, password: "{SECRET}" }}] }}\noutbound_allow: ["127.0.0.1"]\n'
SYSTEM = f'accounts {{ SYS {{ users: [{{ user: sys, password: "{SECRET}" }}] }} }}\nsystem_account: SYS\n'


def run(server, user, line, password=SECRET):
    words = [word.replace("''", "") for word in line.split()]
    return thebes(*words, "--server", server.url(user, SECRET), "--timeout", "60s", input=password)


def do(server, user, *lines):
    return [good(run(server, user, line)) for line in lines][-1]


def logs_in(server, user, password=SECRET):
    return not login_error(server, user=user, **{"pass": password})


def stopped(server):
    findings = json.loads(run(server, "root", "doctor --json")[1])["findings"]
    return {f["details"]["kind"] for f in findings if f["check"] == "owner_lacks_rights"}


# ---- restores ----

@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.costly)])
def test_a_restore_undoes_no_removal_password_or_revocation(make_server, tmp_path, count):
    nodes = Nodes(make_server, config=ROOT).start().nodes if count > 1 else [make_server(config=ROOT + JOURNAL, jetstream=True)]
    server = nodes[-1]
    do(server, "root", "user add leaver --read payments", "user add stayer --read payments,orders", f"backup {tmp_path}/saved",
       "user rm leaver -y", "user set stayer --read orders")
    good(run(server, "root", "user passwd stayer", password="another-one"))
    if count == 1:
        assert server.stop() == 0
        server.start()

    for node in nodes:
        code, out, err = run(node, "root", f"restore {tmp_path}/saved --json")
        assert code == 0 and "user leaver is skipped" in err
        assert json.loads(out)["skipped"] == [{"kind": "user", "name": "leaver"}]
    assert not logs_in(server, "leaver") and not logs_in(server, "stayer") and logs_in(server, "stayer", "another-one")
    assert "payments" not in do(server, "root", "user ls")
    do(server, "root", "user add leaver")
    assert logs_in(server, "leaver")


def test_a_new_server_gets_all_users_once(make_server, tmp_path):
    old, new = (make_server(config=ROOT + JOURNAL, jetstream=True) for _ in range(2))
    do(old, "root", "user add leaver", f"backup {tmp_path}/saved", "user rm leaver -y")
    do(new, "root", f"restore {tmp_path}/saved")
    assert logs_in(new, "leaver")
    do(new, "root", "user rm leaver -y", f"restore {tmp_path}/saved")
    assert not logs_in(new, "leaver")


def test_the_users_of_a_purged_tenant_stay_out_of_its_successor(make_server, tmp_path):
    server = make_server(config=SYSTEM + JOURNAL, jetstream=True)
    do(server, "sys", "account add acme", "user add ann --account acme --management", f"backup {tmp_path}/saved",
       "account rm acme -y", "account purge acme -y", "account add acme", f"restore {tmp_path}/saved")
    assert not logs_in(server, "ann")


@pytest.mark.bulk
@pytest.mark.parametrize("release", earlier_releases("THEBES_UNSUPPORTED_BIN"))
def test_users_that_an_earlier_release_has_removed_stay_out(make_server, monkeypatch, tmp_path, release):
    server, new = (make_server(config=SYSTEM + JOURNAL, jetstream=True, binary=binary) for binary in (release, None))
    with monkeypatch.context() as patch:
        patch.setattr("support.cli_run.MINE", lambda: release)
        do(server, "sys", "account add acme", *(f"user add {name} --account acme --management" for name in ("ann", "bob", "eve")),
           f"backup {tmp_path}/saved", "user rm bob --account acme -y")
        do(server, "ann", "user rm eve -y")
        until(lambda: all('"remove"' in do(server, user, "audit --json") for user in ("sys", "ann")), "the audit entries")
    assert server.stop() == 0
    server.binary = new.binary
    assert login_error(server.start())  # its stored account closes the global one

    for target in server, new:
        do(target, "sys", f"restore {tmp_path}/saved")
        assert [logs_in(target, name) for name in ("ann", "bob", "eve")] == [True, target is new, target is new]


# ---- reused names ----

def test_a_new_user_inherits_no_work(make_server):
    server = make_server(config=ROOT + JOURNAL, jetstream=True)
    users = "user add etl --read * --write *", "user add ops --management"
    do(server, "root", *users, "station add jobs", "station add done", "flow add named --from jobs --to done --run-as etl")
    do(server, "etl", "schedule add jobs yearly tick --cron @yearly", "flow add own --from jobs --to done", "station add copy --mirror jobs")
    do(server, "ops", f"alert add a --on damage --webhook http://127.0.0.1:{free_port()}")
    with Tenant(server, None, user="etl", **{"pass": SECRET}) as etl:
        push = {"stream_name": "jobs$1", "config": {"durable_name": "push", "deliver_subject": "_INBOX.abcdefghijklmnopqrstuv"}}
        assert "error" not in etl.ask("$JS.API.CONSUMER.DURABLE.CREATE.jobs$1.push", push)
    good(run(server, "root", "user passwd ops", password="another-one"))
    do(server, "root", "user set etl --read *,more")
    assert stopped(server) == set()

    do(server, "root", "user rm etl -y", "user rm ops -y", *users)
    assert server.stop() == 0
    server.start()
    until(lambda: stopped(server) == {"flow", "mirror", "recurring job", "alert", "push consumer"}, "the stopped work")
    assert run(server, "root", "user set etl --read *")[::2] == (0, "")

    do(server, "root", "flow set named --run-as etl", "flow rm own -y", "produce jobs one")
    until(lambda: "one" in do(server, "root", "tail done -n 1"), "the flow of the new user")
    assert "flow" not in stopped(server) and "one" not in do(server, "root", "tail copy -n 1")


async def test_a_region_copies_which_user_has_the_name(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]

    async def ids(region):
        listed = await region.do("USER.LIST", {"hashes_for": "CQ" + "A" * 41 + "="})
        return {user["name"]: user["id"] for user in listed["users"]}

    good(east.run("user", "add", "ann", input=SECRET))
    await west.follow(east)
    first = await ids(east)
    await eventually(lambda: ids(west), lambda found: found == first, "the first user")
    good(east.run("user", "rm", "ann", "-y"))
    good(east.run("user", "add", "ann", input=SECRET))
    second = await ids(east)
    assert second != first
    await eventually(lambda: ids(west), lambda found: found == second, "the second user")


# ---- settings of stations ----

def test_a_subject_is_not_revoked_while_the_user_reads_it_through_a_station(make_server):
    server = make_server(config=ROOT + JOURNAL, jetstream=True)
    do(server, "root", "user add spy --read tap,jobs --write tap,jobs --subscribe pay.>,jobs,other")
    do(server, "spy", "station add tap --subjects pay.eu.>", "queue add jobs")
    do(server, "root", "user set spy --subscribe pay.eu.>")  # a queue's name is its own subject
    for change in "--subscribe ''", "--subscribe pay.eu.x", "--subscribe '' --read tap/group":
        bad(run(server, "root", "user set spy " + change), 1, "pay.eu.>", "station tap")
    bad(run(server, "root", "user set spy --view tap --payloads"), 1, "pay.eu.>", "station tap")
    assert "pay.eu.>" in do(server, "root", "user ls")

    do(server, "root", "user set spy --subscribe '' --deny-read tap", "user set spy --subscribe pay.> --deny-read ''")
    do(server, "root", "station set tap --subjects '' -y", "user set spy --subscribe ''")


def test_a_station_is_not_revoked_while_its_messages_are_passed_on(make_server):
    server = make_server(config=ROOT + JOURNAL, jetstream=True)
    do(server, "root", "user add spy --read pay,tap --write pay,tap", "user add reader --read pay,tap", "station add tap")
    with Tenant(server, None, user="spy", **{"pass": SECRET}) as spy:
        config = {"name": "pay$1", "subjects": ["pay$1.>"], "republish": {"src": "pay$1.>", "dest": "tap$1.>"}}
        assert "error" not in spy.ask("$JS.API.STREAM.CREATE.pay$1", config)
    bad(run(server, "root", "user set spy --read tap"), 1, "station pay passes messages to station tap", "--read")
    bad(run(server, "root", "user set spy --write pay"), 1, "station pay passes messages to station tap", "--write")
    do(server, "root", "user set reader --read tap", "user set spy --read '' --write ''")
