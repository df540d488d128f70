# SPDX-License-Identifier: Apache-2.0
"""What is kept for a login belongs to its name and role, and ends with its key. A user behind a link owns nothing."""
import json

import pytest

from mqtt.mqtt_wire import Client, port_config
from support.cli_run import good, thebes
from support.gateway_sites import JOURNAL, Mesh, joined, listing
from support.harness import until
from support.identity_provider import Provider, role
from support.jwt_tools import JETSTREAM, Account, Operator, User
from support.leaf_sites import Sites
from support.tenants import Tenant
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

DENIED = 15601
USERS = "authorization { users: [{ user: admin, password: pw }] }\n"
ROLES = role("deploy", 'permissions { subscribe: ["orders.>", "mark.>"] }') + role("preview", 'permissions { subscribe: "mark.>" }') + role("ops")


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as made:
        yield made


def admin_runs(server, *words, **how):
    return good(thebes(*words, "--server", server.url("admin", "pw"), "--timeout", "30s", **how))


# ---- sessions of MQTT ----

def join(server, secret, name="worker", **options):
    client = Client(server).connect(name, user="any", password=secret, **{"keep": True, **options})
    assert client.connack.reason == 0
    return client


def leave_with_queue(server, secret, publisher):
    client = join(server, secret)
    assert client.subscribe("orders/#") == [1]
    client.disconnect()
    publisher.publish("orders/new", "waits")


def visit(server, secret, **options):
    client = join(server, secret, **options)
    present, payloads = client.connack.present, client.payloads()
    client.disconnect()
    return present, payloads


def test_each_role_of_a_name_has_its_own_session(make_server, provider):
    server = make_server(config=JOURNAL + USERS + port_config() + provider.config(ROLES), jetstream=True)
    deploy, preview, ops = (provider.token(groups=[group]) for group in ("deploy", "preview", "ops"))
    provider.wait_for_keys(server)
    leave_with_queue(server, deploy, join(server, ops, "shop"))
    assert visit(server, preview, clean=True) == visit(server, ops) == (False, [])
    server.again()
    provider.wait_for_keys(server)
    assert visit(server, preview) == (True, [])
    sessions = Tenant(server, "admin").ask("$JS.API.THEBES.MQTT.LIST.mqtt~store", {"prefix": "worker"})["sessions"]
    assert sorted((s["user"], s["role"]) for s in sessions) == [("corp:ann", name) for name in ("deploy", "ops", "preview")]
    admin_runs(server, "mqtt", "rm", "worker", "corp:ann", "preview", "-y")
    assert visit(server, preview) == (False, []) and visit(server, deploy) == (True, ["waits"])


def test_the_session_of_a_jwt_passes_only_to_one_that_may_receive_as_much(make_server):
    operator = Operator()
    account = Account(operator, limits=JETSTREAM)
    server = make_server(config=JOURNAL + operator.config(account) + port_config(), jetstream=True)
    user = User(account)
    shop, first, narrow, wider = (user.edit(bearer_token=True, sub={"allow": ["mark.>", *allow]}).jwt for allow in ([], ["orders.>"], ["news.>"], [">"]))
    leave_with_queue(server, first, join(server, shop, "shop"))
    assert visit(server, narrow) == (False, []) and visit(server, wider) == (True, ["waits"])


# ---- logins of the web port ----

def test_a_remembered_login_and_its_tokens_end_with_their_key(make_server, provider):
    server = make_server(*WEB, config=JOURNAL + USERS + provider.config(more='key_refresh: "1s"'), jetstream=True)
    old, new = provider.token(), provider.token(key=provider.add_key())

    def issue(secret):
        return Web(server).post("login", json={"password": secret})

    def statuses(*secrets):
        return [Web(server, token=secret).get("session").status for secret in secrets]

    issued_for_old, issued_for_new = (until(lambda secret=secret: issue(secret).json.get("token"), "the keys", pause=0.1) for secret in (old, new))
    assert statuses(old, issued_for_old) == [200, 200]
    del provider.keys[0]
    until(lambda: Tenant(server, None, auth_token=old).error, "the next fetch", pause=0.1)
    assert issue(old).status == 401 and statuses(old, issued_for_old, new, issued_for_new) == [401, 401, 200, 200]
    server.again()  # it has never seen the withdrawn key
    assert statuses(issued_for_old)[0] in (401, 503)
    until(lambda: statuses(issued_for_old, issued_for_new) == [401, 200], "the end of the token", pause=0.1)


# ---- users behind links ----

def test_only_a_management_user_edits_a_flow_over_a_gateway(make_server):
    mesh, config = Mesh(make_server), f'{USERS}outbound_allow: ["127.0.0.1"]'
    west = mesh.cluster("west", jetstream=True, config=config)
    east = mesh.cluster("east", jetstream=True, config=config, gateway=listing(west))
    joined(east, west)
    admin_runs(east[0], "user", "add", "app", input="long enough")
    for words in (("station", "add", "orders"), ("station", "add", "books"), ("flow", "add", "keep", "--from", "orders", "--to", "books")):
        admin_runs(west[0], *words)
    admin, app = Tenant(east[0], "admin", "_INBOX.admin"), Tenant(east[0], None, "_INBOX.app", user="app", **{"pass": "long enough"})

    def ask(user, request, body):
        """Each keeps its subscription, because over a gateway the end of an earlier one can overtake the next request."""
        client = {"admin": admin, "app": app}[user]
        client.put(f"$JS.west.API.THEBES.FLOW.{request}", json.dumps(body), f"_INBOX.{user}")
        return json.loads(client.next_message().payload or "null")

    until(lambda: ask("app", "LIST", {}), "the other cluster's interest")
    edit = {"set": ["payload.total = 0"]}
    assert ask("app", "SET.keep", edit)["error"]["err_code"] == DENIED
    assert ask("app", "SET.keep", {"paused": True})["changed_by"] == ask("admin", "SET.keep", edit)["changed_by"] == "admin"
    assert ask("admin", "ADD.ownerless", {"from": ["orders"], "to": "books"})["error"]["err_code"] == DENIED


def test_a_user_of_nats_server_is_no_management_user(make_server):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub")
    good(thebes("station", "add", "orders", "--server", hub.url()))
    client = Tenant(sites.spoke("nats", hub), None)
    until(lambda: client.ask("$JS.hub.API.INFO"), "the hub's interest")
    for request in ("AUDIT.LIST", "TAG.LIST", "LEAF.LIST", "FLOW.ADD.f"):
        assert client.ask(f"$JS.hub.API.THEBES.{request}")["error"]["code"] == 403, request
    assert "error" not in client.ask("$JS.hub.API.THEBES.STATION.INFO", {"station": "orders"})


def test_a_schedule_names_only_the_own_subjects_over_a_leaf_connection(make_server):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub")
    spoke = sites.spoke("thebes", hub, config="authorization { users: [{ user: clerk, password: pw, permissions: { write_stations: orders } }] }")
    Tenant(hub, None).ask("$JS.API.STREAM.CREATE.orders$1", {"name": "orders$1", "subjects": ["orders$1.>", "payroll"], "allow_msg_schedules": True})
    clerk = Tenant(spoke, "clerk", "_INBOX.clerk")
    until(lambda: clerk.ask("orders$1.final", "plain"), "the hub's interest")

    def schedule(target):
        clerk.put("orders$1.later", "text", "_INBOX.clerk", f"Nats-Schedule: @at 2099-01-01T00:00:00Z\r\nNats-Schedule-Target: {target}")
        return clerk.next_message()

    assert "503" in schedule("payroll").header and json.loads(schedule("orders$1.final").payload)["seq"] == 2


# ---- users who only look ----

def test_the_right_to_read_a_bucket_allows_only_named_keys(make_server):
    server = make_server(*WEB, jetstream=True, config=JOURNAL + """authorization { users: [{ user: admin, password: pw }
        { user: etl, password: pw, permissions: { read_stations: KV_b, write_stations: own } }
        { user: watcher, password: pw, permissions: { read_stations: KV_b, publish: "$JS.API.CONSUMER.>" } }] }""")
    admin, etl = Web(server, "admin", "pw"), Tenant(server, "etl", "_INBOX.etl")
    admin.post("buckets", json={"name": "b"})
    for key in ("unknown", "known"):
        admin.put(f"buckets/b/keys/{key}", data="value")

    def answer(request, body):
        etl.put(f"$JS.API.{request}", json.dumps(body) if body else "", "_INBOX.etl")
        return "".join(etl.next_message()[2:])

    for request, body in (("STREAM.MSG.GET.KV_b", {"seq": 1}), ("STREAM.MSG.GET.KV_b", {"seq": 1, "multi_last": ["$KV.b.known"]}),
                          ("STREAM.MSG.GET.KV_b", {"last_by_subj": "$KV.b.known", "thebes_scan": {}}), ("DIRECT.GET.KV_b.$KV.b.*", None),
                          ("DIRECT.GET.KV_b", {"seq": 1, "batch": 9}), ("DIRECT.GET.KV_b", {"Multi_Last": ["$KV.b.known", "$KV.b.>"]}),
                          ("DIRECT.GET.KV_b", {"start_time": "2020-01-01T00:00:00Z"}), ("STREAM.INFO.KV_b", {"subjects_filter": "$KV.b.*"})):
        assert "Permissions Violation" in answer(request, body), (request, body)
    assert "may not read KV_b" in answer("STREAM.CREATE.own$1", {"name": "own$1", "sources": [{"name": "KV_b"}]})
    assert "value" in answer("DIRECT.GET.KV_b.$KV.b.known", None) and "error" not in answer("STREAM.INFO.KV_b", None)
    assert Web(server, "etl", "pw").get("buckets/b/keys").status == 403 and b"unknown" in Web(server, "watcher", "pw").get("buckets/b/keys").body


VIEWERS = JOURNAL + """system_account: SYS\naccounts {
    SHOP { jetstream: enabled, users: [{ user: admin, password: pw }, { user: support, password: pw, permissions: { view_stations: orders } }] }
    SYS { users: [{ user: sys, password: pw }, { user: narrow, password: pw, permissions: { view_stations: orders } }] } }"""


def test_a_viewer_sees_the_figures_of_an_aggregate(make_server):
    server = make_server(config=VIEWERS, jetstream=True)
    for words in (("station", "add", "orders"), ("station", "add", "totals"), ("produce", "orders", "{}"),
                  ("flow", "add", "sums", "--from", "orders", "--window", "none", "--select", "n = count(*)", "--to", "totals"),
                  ("flow", "add", "others", "--from", "totals", "--window", "none", "--select", "n = count(*)", "--to", "orders", "--where", "false")):
        admin_runs(server, *words)
    support = Tenant(server, "support", "_INBOX.support.*")

    def ask(request):
        support.put(f"$JS.API.THEBES.FLOW.{request}", "", "_INBOX.support.1")
        return json.loads(support.next_message().payload)

    until(lambda: [(flow["state"], flow["written"]) for flow in ask("LIST")["flows"]] == [("running", 1)], "the figures", pause=0.05)
    assert ask("STATUS.flow~others.others")["error"]["err_code"] == DENIED


def test_the_list_of_a_viewer_holds_in_the_system_account(make_server):
    server = make_server(*WEB, config=VIEWERS, jetstream=True)
    for name in ("orders", "payroll"):
        admin_runs(server, "station", "add", name, "--group", "idle")
        admin_runs(server, "produce", name, "waits")

    def stations(user):
        viewer = Tenant(server, user, "_INBOX.viewer.*")
        viewer.put("$JS.API.THEBES.DOCTOR", '{"values": true, "stuck_after": 1}', "_INBOX.viewer.1")
        report = json.loads(viewer.next_message().payload)
        return {entry.get("station") for key in ("findings", "streams", "groups") for entry in report[key]} - {None}

    assert stations("sys") == {"orders", "payroll"} and stations("narrow") == {"orders"}
    assert b"payroll" not in Web(server, "narrow", "pw").get("history/events").body
