# SPDX-License-Identifier: Apache-2.0
"""A viewer changes nothing, and sees payloads only with that right. The walks take every request from the table of operations, and every
route from the OpenAPI document, so they also cover operations that are added later."""
import base64
import json
import re
import socket

import pytest

from support.cli_run import bad, good, thebes
from support.harness import ROOT, Server, until
from support.operations import all_requests
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PASSWORD, MARKER = "Sesame-1!", "zqxmarker7731payload"
JOURNAL = 'journal { slot_size: 1MB, slot_count: 4 }\nhistory { interval: "100ms" }\n'
ACCOUNTS = """streaming { cluster_id: c }
accounts {
    shop { jetstream: enabled, exports: [{ service: "$JS.API.>" }], users: [
        { user: admin, password: "PW" }
        { user: figures, password: "PW", permissions: { view_stations: "*" } }
        { user: payloads, password: "PW", permissions: { view_stations: "*", view_payloads: true } }
        { user: narrow, password: "PW", permissions: { view_stations: "cop*", view_payloads: true } }
    ] }
    guest { imports: [{ service: { account: shop, subject: "$JS.API.>" } }], users: [
        { user: importer, password: "PW", permissions: { view_stations: "*" } }
    ] }
}
""".replace("PW", PASSWORD)

# A request belongs here only if no body makes it change anything.
FIGURES = {"INFO", "STREAM.NAMES", "STREAM.INFO", "CONSUMER.INFO", "CONSUMER.NAMES", "CONSUMER.LIST", "DLS.INFO", "SCHEMA.INFO"} | {
    f"THEBES.{name}" for name in """DOCTOR CLIENTS.LIST CLUSTER.INVENTORY HISTORY.SERIES HISTORY.EVENTS STATION.LIST STATION.INFO STATION.DLS_INFO
    GROUP.LIST GROUP.INFO FLOW.LIST FLOW.INFO FLOW.STATUS CONSUMER.UNACKNOWLEDGED SCHEDULE.LIST
    STATION.QUEUE_DEFAULTS STATION.QUEUE_LIST STATION.QUEUE_INFO""".split()}
PAYLOADS = {"STREAM.MSG.GET", "DIRECT.GET", "DLS.LIST", "DLS.GET"} | {
    f"THEBES.{name}" for name in "STATION.DLS_LIST STATION.DLS_GET STATION.JOBS STATION.JOB_GET JOB.LIST JOB.GET SCHEDULE.DEFINITIONS TRACE.JOURNEY TRACE.MESSAGE TRACE.SEARCH".split()}


def has_marker(data):
    return MARKER.encode() in data or any(base64.b64encode(MARKER[shift:shift + 15].encode()) in data for shift in range(3))


def run(server, *words, user="admin", **how):
    return thebes(*words, "--server", server.url(user, PASSWORD), "--timeout", "30s", **how)


def web_of(server, user):
    return Web(server, token=Web(server).post("login", json={"user": user, "password": PASSWORD}).json["token"])


class Wire:
    """A connection that collects its messages."""

    def __init__(self, server, user):
        with socket.create_connection(("127.0.0.1", server.port), timeout=30) as s:
            self.file = s.makefile("rwb")
        self.inbox, self.inboxes, self.messages = f"_INBOX.{id(self)}.1", f"_INBOX.{id(self)}.*", []
        assert self.may("CONNECT " + json.dumps({"user": user, "pass": PASSWORD, "verbose": False, "headers": True, "no_responders": True}))
        assert self.may(f"SUB {self.inboxes} inbox")

    def read(self):
        line = self.file.readline()
        assert line, "the connection is closed"
        if line.startswith((b"MSG", b"HMSG")):
            self.messages.append(self.file.read(int(line.split()[-1]) + 2)[:-2])
        return line

    def may(self, operation):
        self.file.write(f"{operation}\r\nPING\r\n".encode())
        self.file.flush()
        return not [line for line in iter(self.read, b"PONG\r\n") if line.startswith(b"-ERR")]

    def publish(self, subject, text="", reply=""):
        return self.may(f"PUB {subject} {reply} {len(text)}\r\n{text}")

    def ask(self, request, body=None):
        """Returns None if the subject is refused."""
        count = len(self.messages)
        if not self.publish(f"$JS.API.{request}", json.dumps(body) if body else "", self.inbox):
            return None
        while len(self.messages) == count:
            self.read()
        return self.messages[count]


def fill(server, replicas=1):
    """Puts the marker into messages, a header, a schedule, the reason of a dead letter, a violation, a flow's error, a key and an object."""
    web, text = web_of(server, "admin"), json.dumps({MARKER: MARKER, "to": MARKER})

    def do(method, path, **options):
        answer = web.request(method, path, **options)
        assert answer.status < 300, (path, answer)
        return answer.json if answer.body else None

    schema = server.directory / "order.json"
    schema.write_text('{"additionalProperties": {"type": "integer"}}')
    for words in (("station", "add", "orders", "--group", "billing", "--replicas", replicas), ("station", "add", "copies"),
                  ("schema", "add", "order", schema), ("schema", "attach", "order", "orders", "--mode", "observe"),
                  ("flow", "add", "route", "--from", "orders", "--to", "to-{payload.to}")):
        good(run(server, *words))
    do("POST", "stations/orders/messages/batch", json={"messages": [{"payload": text, "key": MARKER}] * 3})
    good(run(server, "produce", "orders", text, "--delay", "24h"))
    do("PATCH", "stations/orders/groups/billing", json={"ack_wait": "1h"})
    handles = [do("POST", "stations/orders/groups/billing/consume", json={"limit": 1, "wait": "20s"})["messages"][0]["handle"] for _ in range(2)]
    do("POST", "stations/orders/groups/billing/refuse", json={"handles": handles[:1], "reason": MARKER})
    do("POST", "buckets", json={"name": "b"})
    do("PUT", "buckets/b/keys/k", data=text)
    do("POST", "object-stores", json={"name": "b"})
    do("PUT", "object-stores/b/objects/k", data=text)
    pushed = {"stream_name": "orders$1", "config": {"durable_name": "push", "deliver_subject": "_INBOX.pushed"}}
    pushed["config"]["metadata"] = {"thebes_settings": json.dumps(pushed["config"])}  # as in the guard of a reset
    assert b"_INBOX.pushed" in Wire(server, "admin").ask("CONSUMER.CREATE.orders$1.push", pushed)
    until(lambda: has_marker(web.get("flows/route").body), "the error of the flow")
    do("POST", "flows/route/pause")
    assert has_marker(web.get("stations/orders").body)
    return handles[1]


@pytest.fixture(scope="module")
def shop(module_path):
    server = Server(module_path, *WEB, config=JOURNAL + ACCOUNTS, jetstream=True).start()
    try:
        server.handle = fill(server)
        good(run(server, "user", "add", "stored", "--view", "*", input=PASSWORD))
        yield server
        assert server.stop() == 0, server.log_text()[-2000:]
    finally:
        server.end()


def state(server):
    admin = Wire(server, "admin")
    streams = [(s["config"], s["state"]) for s in json.loads(admin.ask("STREAM.LIST"))["streams"]]
    groups = [[c[key] for key in ("config", "delivered", "ack_floor", "num_ack_pending", "num_waiting")]
              for c in json.loads(admin.ask("CONSUMER.LIST.orders$1"))["consumers"] if c["name"] != "flow~route"]
    return streams, groups, admin.ask("DLS.LIST.orders$1", {"consumer": "billing"}), web_of(server, "admin").get("export").body


@pytest.fixture
def unchanged(shop):
    before = state(shop)
    yield
    assert state(shop) == before


def walk_requests(server, user):
    """Returns the answers to each request that is not refused by its subject."""
    names = [[""], [".orders$1", ".orders", ".order", ".route", ".KV_b", ".OBJ_b", ".flow~route"], [".orders$1.billing", ".orders$1.push", ".orders$1.route"]]
    bodies = [None, {"seq": 1}, {"id": 1}, {"log": True}, {"subjects_filter": ">"}, {"station": "orders"}, {"station": "orders", "groups": True, "stages": True},
              {"station": "orders", "group": "billing", "clients": True}]
    wire, answers = Wire(server, user), {}
    for request, count in all_requests().items():
        for name in names[count]:
            if wire.ask(request + name) is not None:
                answers[request] = answers.get(request, b"") + b"".join(wire.ask(request + name, body) for body in bodies)
    return answers


def marked(answers):
    return {name for name, data in answers.items() if has_marker(data)}


@pytest.mark.parametrize("user", ["figures", "stored", "importer"])
def test_no_request_changes_anything_or_shows_a_payload(shop, unchanged, user):
    answers = walk_requests(shop, user)
    assert set(answers) == FIGURES & set(all_requests()) and not marked(answers)
    assert b"may quote a message" in answers["STREAM.INFO"] and b'"lag"' in answers["THEBES.GROUP.INFO"]
    assert b"_INBOX.pushed" not in b"".join(answers.values())


def test_payloads_are_shown_with_the_right_and_only_of_the_own_stations(shop, unchanged):
    answers = walk_requests(shop, "payloads")
    assert set(answers) == (FIGURES | PAYLOADS) & set(all_requests())
    assert marked(answers) >= {"STREAM.MSG.GET", "STREAM.INFO", "DLS.LIST", "DLS.GET"}
    answers = walk_requests(shop, "narrow")
    assert not marked(answers) and b"billing" not in answers["THEBES.GROUP.LIST"] + answers["THEBES.CLUSTER.INVENTORY"]


def example(schema, document):
    """Returns the least value that the schema accepts."""
    if "$ref" in schema:
        return example(document["components"]["schemas"][schema["$ref"].split("/")[-1]], document)
    if "enum" in schema:
        return schema["enum"][0]
    if schema.get("type") == "object":
        return {key: example(schema["properties"][key], document) for key in schema.get("required", [])}
    if schema.get("type") == "array":
        return [example(schema["items"], document)]
    return {"integer": 1, "boolean": True}.get(str(schema.get("type")), "copies")


def walk_routes(server, user):
    """Returns the statuses and the bodies by method and path. Each request is valid, so that it reaches the check of the rights."""
    names = {"station": "orders", "group": "billing", "flow": "route", "schema": "order", "bucket": "b", "store": "b", "user": "stored",
             "seq": "1", "id": "1", "ref": "4", "version": "1", "subject": "orders$1.final"}
    members = {
        "(ack|nak|progress|refuse|release)$": {"handles": [server.handle]},
        "dead-letters/(resend|copy|drop)": {"all": True},
        "PATCH stations/{station}$": {"max_age": "1h"},
        "PATCH .*{group}$": {"ack_wait": "1s"},
        "POST (stations|queues)$": {"name": "new"},
        "reset$": {"from": "first"},
        "give-up$": {"message": "2"},
        "POST apply": {"text": "stations: {new: {}}"},
        "trial$": {"station": "orders"},
    }
    web, statuses, bodies = web_of(server, user), {}, {}
    document = web.get("openapi.json").json
    for pattern, methods in document["paths"].items():
        for method, operation in methods.items():
            route = f"{method.upper()} {pattern.removeprefix('/api/v1/')}"
            content = operation.get("requestBody", {}).get("content", {})
            body = example(content["application/json"]["schema"], document) if "application/json" in content else None
            for key in (key for key in members if body is not None and re.search(key, route)):
                body |= members[key]
            params = {p["name"]: example(p["schema"], document) for p in operation.get("parameters", []) if p["in"] == "query" and p.get("required")}
            path = re.sub(r"{(\w+)}", lambda found: names.get(found[1], "k"), pattern)
            sender = web_of(server, user) if route == "POST logout" else web  # it revokes its token
            with sender.open(path, method.upper(), json=body, data="stations: {new: {}}" if content else None, params=params) as response:
                is_stream = "event-stream" in response.headers.get("Content-Type", "")
                statuses[route], bodies[route] = response.status, MARKER.encode() if is_stream else response.read()
    return statuses, bodies


@pytest.mark.parametrize("user", ["stored", "payloads"])
def test_no_route_changes_anything_or_shows_a_payload_without_the_right(shop, unchanged, user):
    statuses, bodies = walk_routes(shop, user)
    harmless = {"POST login", "POST login-start", "POST login-finish", "POST logout", "POST /auth/authenticate", "POST /auth/refreshToken", "POST schemas/{schema}/check", "POST schemas/{schema}/trial",
                "POST stations/{station}/recover"}  # it sends no request for a healthy station
    if user != "stored":
        harmless |= {"POST query", "POST query/events", "POST stations/{station}/jobs/get"}
    passed = [f"{route} {status} {bodies[route][:250]}" for route, status in statuses.items() if not route.startswith("GET") and status != 403 and route not in harmless]
    assert not passed, "\n".join(passed)
    for route in ("overview", "map", "stations", "groups", "doctor", "history", "history/events", "flows/{flow}", "stations/{station}", "stations/{station}/groups/{group}/unacknowledged"):
        assert statuses[f"GET {route}"] == 200, bodies[f"GET {route}"]
    search = web_of(shop, user).get("stations/orders/messages", params={"key": MARKER})
    if user == "stored":
        assert not marked(bodies) and search.status == 403
    else:
        assert marked(bodies) >= {f"GET stations/{{station}}/{end}" for end in ("messages", "events", "dead-letters/{id}/payload")} and has_marker(search.body)
        assert not [route for route in marked(bodies) if re.match("GET (buckets|object-stores|flows|subjects)", route)]


@pytest.mark.parametrize("user", ["figures", "payloads"])
def test_other_subjects_are_refused(shop, unchanged, user):
    wire = Wire(shop, user)
    controls = re.findall(r'^CONTROL\("(\w+)"', (ROOT / "src/frontends/memphis/controls.def").read_text(), re.M)
    subjects = ["orders$1.final", "plain", "$JS.ACK.orders$1.billing.1.2.2.1.0", "$JS.FC.orders$1.push.1", "$GROUP.orders.billing", "$KV.b.k", "$O.b.M.k",
                "$JS.hub.API.STREAM.INFO.orders$1", "$SYS.REQ.USER.INFO", "$JS.API.DIRECT.GET.KV_b.$KV.b.k", "_STAN.discover.c", "_STAN.acks.a",
                *(f"_STAN.{verb}.c.orders" for verb in ("pub", "sub", "ack", "hb")),
                *(f"$memphis_{name}" for name in (*controls, "notifications", "pm_acks", "dls_orders.billing", "schema_updates_orders"))]
    assert not [subject for subject in (*subjects, "_INBOX.other") if wire.publish(subject)]
    assert not [subject for subject in (*subjects, ">", "_INBOX.>", "_INBOX.*", "_INBOX.other", "_INBOX.other.* queue", "$JS.EVENT.>") if wire.may(f"SUB {subject} 1")]
    assert wire.publish("$JS.API.INFO", reply="orders$1.final") and wire.ask("INFO")


def test_a_known_inbox_gives_no_payload(shop):
    admin, viewer = Wire(shop, "admin"), Wire(shop, "figures")
    assert viewer.may(f"SUB {admin.inboxes} 1")
    for request, body in (("STREAM.MSG.GET.orders$1", {"seq": 1}), ("DLS.LIST.orders$1", None), ("DIRECT.GET.KV_b.$KV.b.k", None),
                          ("CONSUMER.MSG.NEXT.orders$1.billing", None), ("STREAM.INFO.orders$1", None), ("THEBES.FLOW.INFO.route", None)):
        assert has_marker(admin.ask(request, body)), request
    assert admin.publish(admin.inbox, MARKER) and viewer.ask("INFO")
    assert not has_marker(b"".join(viewer.messages))


def test_a_viewer_does_not_drain_a_push_consumer(make_server):
    server = make_server(config=JOURNAL + ACCOUNTS, jetstream=True)
    good(run(server, "station", "add", "orders"))
    good(run(server, "user", "add", "ann", input=PASSWORD))
    admin, member, viewer = (Wire(server, user) for user in ("admin", "ann", "figures"))
    admin.ask("CONSUMER.CREATE.orders$1.push",
              {"stream_name": "orders$1", "config": {"durable_name": "push", "deliver_subject": "_INBOX.app.orders", "ack_policy": "none"}})
    assert member.may("SUB _INBOX.app.orders 1")
    good(run(server, "user", "set", "ann", "--view", "*"))
    assert not viewer.may("SUB _INBOX.app.orders 1") and viewer.may("SUB _INBOX.app.* 2")
    good(run(server, "produce", "orders", "kept"))
    assert not json.loads(admin.ask("CONSUMER.INFO.orders$1.push")).get("push_bound")
    assert admin.may("SUB _INBOX.app.orders 1")
    until(lambda: admin.ask("INFO") and any(message.endswith(b"kept") for message in admin.messages), "the delivery")


async def test_the_finding_about_a_stuck_push_consumer_hides_its_inbox(make_server, connect):
    server = make_server(*WEB, config=JOURNAL + ACCOUNTS, jetstream=True)
    good(run(server, "station", "add", "orders"))
    good(run(server, "produce", "orders", "poison"))
    admin, member = Wire(server, "admin"), await connect(server, user="admin", password=PASSWORD)
    inbox = f'deliver.a,"{MARKER}._INBOX.token'
    deliveries = await member.subscribe(inbox)
    admin.ask("CONSUMER.CREATE.orders$1.push",
              {"stream_name": "orders$1", "config": {"durable_name": "push", "deliver_subject": inbox, "ack_policy": "explicit"}})
    for _ in range(2):
        await (await deliveries.next_msg(timeout=30)).nak()
    until(lambda: has_marker(admin.ask("THEBES.HISTORY.EVENTS")), "the stall", pause=0.1)
    for request in ("THEBES.DOCTOR", "THEBES.HISTORY.EVENTS"):
        assert b"._INBOX.REDACTED, and not acknowledged" in admin.ask(request)
    for user in ("figures", "payloads"):
        wire, web = Wire(server, user), web_of(server, user)
        for answer in (wire.ask("THEBES.DOCTOR"), wire.ask("THEBES.HISTORY.EVENTS"), web.get("doctor").body, web.get("history/events").body):
            assert not has_marker(answer) and "to the subject (hidden), and not acknowledged" in str(json.loads(answer))
        assert not has_marker(wire.ask("THEBES.GROUP.INFO", {"station": "orders", "group": "push", "clients": True}))


def test_a_viewer_sees_the_history_of_its_stations(shop):
    web = web_of(shop, "stored")
    for params in ({"station": "orders"}, {"station": "orders", "group": "billing"}, {"flow": "route"}):
        until(lambda: any(lag is not None for series in web.get("history", params=params | {"since": "30s"}).json["series"] for lag in series["figures"]["lag"]),
              f"a point of {params}", pause=0.1)
        assert web_of(shop, "narrow").get("history", params=params).status == 403


def test_commands_show_figures_and_name_the_missing_right(shop, unchanged):
    for words in (("station", "ls"), ("station", "info", "orders"), ("group", "info", "orders", "billing"), ("flow", "ls"),
                  ("request", "$JS.API.STREAM.NAMES", "")):
        out = good(run(shop, *words, user="figures"))
        assert "orders" in out and MARKER not in out
    bad(run(shop, "group", "rm", "orders", "billing", "-y", user="figures"), 1, "do more than view stations")
    bad(run(shop, "dls", "ls", "orders", user="figures"), 1, "see payloads")


def test_a_change_of_the_role_reaches_open_connections_and_grants_only_what_it_names(shop):
    web = web_of(shop, "admin")
    good(run(shop, "user", "add", "ann", input=PASSWORD))
    wire = Wire(shop, "ann")

    def rights_after(*words):
        good(run(shop, "user", "set", "ann", *words))
        return [wire.ask(request) is not None for request in ("STREAM.INFO.orders$1", "DLS.LIST.orders$1", "CONSUMER.DELETE.orders$1.none")]

    assert rights_after("--view", "ord*") == [True, False, False]
    assert rights_after("--payloads") == [True, True, False]
    assert rights_after("--view", "copies") == [False, False, False]
    assert rights_after("--view", "*", "--no-payloads") == [True, False, False]
    for body in ({"write_stations": ["*"]}, {"all_stations": True}, {"view_stations": ["a b"]}, {"view_stations": ["a"] * 65},
                 {"user_type": "application", "view_payloads": False}):
        assert web.patch("users/ann", json=body).status == 400, body
    assert rights_after("--application") == [False, False, False]
    assert rights_after("--read", "*") == [True, True, True]


@pytest.mark.bulk
def test_the_flow_of_a_user_stops_when_it_becomes_a_viewer(make_server):
    server = make_server(config=JOURNAL + ACCOUNTS, jetstream=True)
    good(run(server, "user", "add", "ann", input=PASSWORD))
    for words in (("station", "add", "a"), ("station", "add", "b"), ("flow", "add", "copy", "--from", "a", "--to", "b")):
        good(run(server, *words, user="ann"))
    good(run(server, "user", "set", "ann", "--view", "*", "--payloads"))
    good(run(server, "produce", "a", "late"))
    wire = Wire(server, "ann")
    until(lambda: b'"waiting"' in wire.ask("THEBES.FLOW.INFO.copy"), "the flow to wait", pause=0.05)
    assert json.loads(wire.ask("STREAM.INFO.b$1"))["state"]["messages"] == 0


@pytest.mark.parametrize("permissions", ["view_payloads: false", "view_stations: a, write_stations: a", "view_stations: a, publish: b",
                                         "view_stations: a, subscribe: b", "view_stations: a, allow_responses: true"])
def test_the_file_cannot_give_a_viewer_more(tmp_path, permissions):
    (tmp_path / "conf").write_text(f"authorization {{ users: [{{ user: a, password: b, permissions: {{ {permissions} }} }}] }}")
    code, _, err = thebes("server", "-t", "-c", tmp_path / "conf")
    assert code != 0 and "view_stations" in err


@pytest.mark.bulk
def test_every_node_of_a_cluster_hides_payloads(make_server):
    nodes = Nodes(lambda **options: make_server(*WEB, **options), config=ACCOUNTS).start()
    fill(nodes[0], replicas=3)
    good(run(nodes[1], "user", "add", "stored", "--view", "*", input=PASSWORD))
    for node in nodes.nodes:
        answers = walk_requests(node, "stored")
        assert set(answers) <= FIGURES and not marked(answers) and b"may quote a message" in answers["STREAM.INFO"]
        assert "billing" in web_of(node, "stored").get("groups").body.decode()
