# SPDX-License-Identifier: Apache-2.0
"""A new account never inherits from a removed one of the same name, unless it is revived."""
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import free_port, until
from support.identity_provider import Provider, role
from support.jwt_tools import login_error
from support.replicas import Nodes
from support.tenants import Tenant, accounts, reload_with
from support.web_client import Web
from tiering.tier_tools import Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SYSTEM = accounts(SYS="") + "system_account: SYS\n"
WEB = 'web { listen: "127.0.0.1:-1" }\n'
JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
SECRET = "long-enough"
LEFTOVERS = 15409
PUT = "$JS.API.THEBES.OBJECT.PUT.account.acme"


def run(server, user, line, **how):
    url = server.url(user, "pw" if user in ("sys", "acme") else SECRET)
    return thebes(*line.split(), "--server", url, "--timeout", "60s", **how)


def add_tenant(server, user):
    good(run(server, "sys", "account add acme"))
    good(run(server, "sys", f"user add {user} --account acme --management", input=SECRET))


def purge(server):
    def answered():
        return "has not answered" not in (done := run(server, "sys", "account purge acme -y"))[2] and done
    return until(answered, "the answers of all nodes")


@pytest.mark.parametrize("count", [1, 3])
def test_a_name_is_refused_until_it_is_revived_or_purged(make_server, tmp_path, count):
    config = SYSTEM + WEB
    nodes = Nodes(make_server, config=config).start().nodes if count > 1 else [make_server(config=config + JOURNAL, jetstream=True)]
    server = nodes[-1]
    add_tenant(server, "ann")
    (tmp_path / "order.json").write_text('{"type": "object"}')
    for line in ("station add orders", "station add copies", "produce orders private", "tag add old station orders",
                 f"schema add order {tmp_path}/order.json", "flow add copy --from orders --to copies",
                 "quota set ann --msgs-per-sec 1000"):
        good(run(server, "ann", line))
    good(run(server, "sys", "quota set --account acme --msgs-per-sec 1000"))
    token = Web(server).post("login", json={"user": "ann", "password": SECRET}).json["token"]
    good(run(server, "sys", "backup " + str(tmp_path / "saved")))
    good(run(server, "sys", "account rm acme -y"))

    for node in nodes:  # two of three relay the request
        bad(run(node, "sys", "account add acme"), 1, "2 streams, 1 user, 1 schema", "flow", "quota",
            "`thebes account add acme --revive`", "`thebes account purge acme`")
    with Tenant(server, "sys") as system:
        for body in {"fields": {}}, {"fields": {}, "revive": False}:
            assert system.ask(PUT, body)["error"]["err_code"] == LEFTOVERS
        assert system.ask(PUT, {"fields": {}, "revive": "yes"})["error"]["code"] == 400
    web = Web(server, "sys", "pw")
    assert web.put("accounts/acme", json={"fields": {}}).status == 409
    code, out, err = run(server, "sys", f"restore {tmp_path}/saved")
    assert code == 1 and "--revive" in out + err and web.get("accounts/acme").status == 404

    good(run(nodes[0], "sys", "account add acme --revive"))
    assert "private" in good(run(server, "ann", "tail orders -n 1"))
    assert Web(server, token=token).get("stations").status == 200
    good(run(server, "sys", "account set acme --max-streams 9"))
    good(run(server, "sys", "account rm acme -y"))

    assert "streams deleted: 2, users: 1" in good(purge(server))
    assert web.get("accounts").json["removed"] == []
    add_tenant(server, "bob")
    for node in nodes:
        assert login_error(node, user="ann", **{"pass": SECRET}) and Web(node, token=token).get("stations").status == 401
        with Tenant(node, None, user="bob", **{"pass": SECRET}) as bob:
            assert "ann" not in json.dumps(bob.ask("$SYS.REQ.ACCOUNT.PING.CONNZ", {"state": 2, "auth": True})["data"])
    for line in "station ls", "schema ls", "flow ls", "tag ls", "quota ls", "user ls", "audit", "history events":
        shown = good(run(server, "bob", line + " --json"))
        assert not any(word in shown for word in ("order", "cop", '"ann"', "msgs_per_sec", '"old"')), line


@pytest.mark.parametrize("line, left", [
    ("user add ann --account acme", "1 user"), ("quota set --account acme --msgs-per-sec 5", "(quota)")], ids=["user", "quota"])
def test_an_account_without_streams_leaves_something_too(make_server, line, left):
    server = make_server(config=SYSTEM + WEB + JOURNAL, jetstream=True)
    for step in "account add acme", "account rm acme -y", "account add acme", line, "account rm acme -y":
        good(run(server, "sys", step, input=SECRET))
    bad(run(server.again(), "sys", "account add acme"), 1, left)
    assert Web(server, "sys", "pw").get("accounts").json["removed"] == ["acme"]
    good(purge(server))
    good(run(server.again(), "sys", "account add acme"))


def test_requests_in_flight_keep_their_order(make_server):
    server = make_server(config=SYSTEM + JOURNAL, jetstream=True)
    add_tenant(server, "ann")
    good(run(server, "ann", "station add orders --no-protect --partitions 4"))
    add, revive = json.dumps({"fields": {}}), json.dumps({"fields": {}, "revive": True})
    remove, erase = ("$JS.API.THEBES.OBJECT.DELETE.account.acme", ""), ("$JS.API.ACCOUNT.PURGE.acme", "")
    with Tenant(server, "sys", "answer.*") as system:
        def errors(*requests):
            system.send("".join(f"PUB {to} answer.{i} {len(body)}\r\n{body}\r\n" for i, (to, body) in enumerate(requests)))
            answers = sorted(system.next_message() for _ in requests)
            return [json.loads(answer.payload).get("error", {}).get("err_code") for answer in answers]

        assert errors(remove, (PUT, add), (PUT, revive), erase) == [None, LEFTOVERS, None, 10003]
        assert "orders" in good(run(server, "ann", "station ls"))
        good(run(server, "sys", "account rm acme -y"))
        assert errors(erase, (PUT, add)) == [None, None]
    assert login_error(server, user="ann", **{"pass": SECRET})


def test_an_account_of_the_file_comes_back_but_is_not_taken_over(make_server):
    with_acme = accounts(SYS="", acme="jetstream: enabled") + "system_account: SYS\n" + JOURNAL
    server = make_server(config=with_acme, jetstream=True)
    good(run(server, "acme", "station add orders"))
    reload_with(server, SYSTEM + JOURNAL)
    bad(run(server, "sys", "account add acme"), 1, "1 stream")
    reload_with(server, with_acme)
    assert "orders" in good(run(server, "acme", "station ls"))


def test_a_purge_of_hidden_stations_keeps_the_users_of_the_default_account(make_server):
    users = "authorization { users: [{ user: acme, password: pw }] }\n" + JOURNAL
    server = make_server(config=users + SYSTEM, jetstream=True)
    good(run(server, "acme", "station add orders"))
    good(run(server, "acme", "user add ann", input=SECRET))
    reload_with(server, users + accounts(SYS="", other="") + "system_account: SYS\n")
    assert "streams deleted: 1, users: 0, definitions: 0" in good(run(server, "sys", "account purge $G -y"))


def test_a_role_that_names_the_account_must_go_before_the_purge(make_server, tmp_path):
    with Provider(tmp_path) as provider:
        def config(account):
            return SYSTEM + JOURNAL + provider.config(role("tenants", f"account: {account}, management: true"))

        server = make_server(config=config("acme"), jetstream=True)
        add_tenant(server, "ann")
        good(run(server, "sys", "account rm acme -y"))
        bad(purge(server), 1, "role tenants")
        reload_with(server, config("other"))
        good(purge(server))


def test_the_timeline_of_the_old_tenant_ends_with_its_name(make_server):
    server = make_server(config=SYSTEM + JOURNAL + 'history { interval: "100ms" }\noutbound_allow: ["127.0.0.1"]', jetstream=True)
    add_tenant(server, "ann")
    good(run(server, "ann", "station add payroll --group billing"))
    good(run(server, "ann", "produce payroll", input="1\n2\n"))
    good(run(server, "ann", f"alert add slow --on lag --lag 1 --interval 1s --slack http://127.0.0.1:{free_port()}/hook"))
    until(lambda: "payroll" in good(run(server, "ann", "history events --kind alert_fired --json")), "an event", pause=0.1)
    good(run(server, "sys", "account rm acme -y"))
    good(purge(server))
    add_tenant(server, "bob")
    assert "payroll" not in good(run(server, "bob", "history events --json"))
    assert server.stop() == 0
    assert "payroll" not in good(run(server.start(), "bob", "history events --json"))


@pytest.mark.bulk
def test_a_purge_empties_the_bucket_before_it_deletes_the_tier(make_server):
    server = make_server(config=SYSTEM + JOURNAL + 'outbound_allow: ["127.0.0.1"]', jetstream=True)
    add_tenant(server, "ann")
    with Bucket() as bucket:
        endpoint = f"--endpoint http://127.0.0.1:{bucket.port} --access-key shop --secret-file -"
        good(run(server, "ann", f"tier add cold s3://lake/thebes {endpoint}", input=SECRET))
        good(run(server, "ann", "station add events --tier cold --local-max-bytes 128KiB"))
        good(run(server, "ann", "produce events", input="".join(f"{n:x}{hash(str(n))}" * 20 + "\n" for n in range(4000))))
        until(lambda: bucket.objects, "an object in the bucket", pause=0.1)
        good(run(server, "sys", "account rm acme -y"))
        good(purge(server))
        assert not bucket.objects
    good(run(server, "sys", "account add acme"))
