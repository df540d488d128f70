# SPDX-License-Identifier: Apache-2.0
"""Rights do not depend on the way in. Every request in the table of operations is sent for every role by every way, and no way may allow or
show more than a direct client of that role gets.

A request is allowed if it ends as it does for the administrator, so the test needs no list of refusals. What it shows is measured by words
that the account has in its objects."""
import base64
import contextlib
import json
import re
from collections import namedtuple

import pytest

from mqtt.mqtt_wire import PUBACK, Client, port_config
from support.cli_run import good, thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import ROOT, Server, free_port, until
from support.leaf_sites import Sites, cluster_of
from support.replicas import trouble
from support.tenants import Tenant
from support.web_client import Web
from test_viewers import example

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

Row = namedtuple("Row", "subject names links is_change")
Probe = namedtuple("Probe", "row subject body undo")
Result = namedtuple("Result", "outcome words")

TABLE = "\n".join(path.read_text() for path in sorted((ROOT / "include/base/thebes/operations").glob("*.def")))
BODY_RULES = {"SETTINGS", "CONFIG", "RESTORE", "CONSUMER", "GET", "INFO", "COPY", "RESEND"}
PASSWORD = "long enough"
WORDS = ["zqxsecret", "zqxplain", "zqxkey", "zqxhidden", "zqxflow", "zqxconnector", "zqxtag", "by admin", '"clients":0']

# API stands for the prefix under which the user reaches the account.
ROLES = {
    "admin": None,
    "app": None,  # a stored application user
    "api": 'publish: "API.>"',
    "careful": 'publish: { deny: ["payroll.>", "copies$2.final", "orders$1.secret"] }',
    "limited": """publish: { deny: ["API.DIRECT.GET.orders$1.orders$1.secret", "API.CONSUMER.DURABLE.CREATE.orders$1.guarded",
                                    "API.STREAM.INFO.zqxhidden$1", "API.STREAM.MSG.GET.KV_b"] }""",
    "reader": 'read_stations: [orders, KV_b], write_stations: "own*"',
    "viewer": "view_stations: orders",
    "auditor": "view_stations: orders, view_payloads: true",
}
IMPORTED = ["INFO", "STREAM.>", "CONSUMER.>", "DIRECT.>", "DLS.>", "SCHEMA.>", "SERVER.>", "THEBES.>"]


def read_rows():
    rows = []
    for kind, text in re.findall(r"^(\w*)REQUEST\((.*?)\)(?: */\*.*?\*/)?$", TABLE, re.M | re.S):
        columns = [column.strip().strip('"') for column in text.partition("AUDIT(")[0].strip().rstrip(",").split(",")]
        subject = ("THEBES." if kind == "STATION_" else "") + columns[1]
        names = {"STATION_": "0", "READ_": columns[2]}.get(kind, columns[3])
        is_change = not re.search("(INFO|LIST|GET|JOBS)$", subject) if kind == "STATION_" else "AUDIT(" in text
        rows.append(Row(subject, int(names), columns[-1], is_change))
    assert len(rows) == len(re.findall(r"^\w*REQUEST\(", TABLE, re.M)) > 100
    return rows


def stream(name, **config):
    return f".{name}", {"name": name, **config}, (f"STREAM.DELETE.{name}", None)


def consumer(tail, name, **config):
    return f".orders$1{tail}", {"stream_name": "orders$1", "config": {"durable_name": name, **config}}, (f"CONSUMER.DELETE.orders$1.{name}", None)


REPUBLISH = {"src": ">", "dest": "payroll.>"}
GETS = [(".orders$1", {"seq": 2}), (".orders$1", {"last_by_subj": "orders$1.>"}), (".orders$1", {"last_by_subj": "orders$1.final"}),
        (".KV_b", {"seq": 1}), (".KV_b", {"next_by_subj": "$KV.b.>"})]
# Further names and bodies for a request, and the request that undoes it.
SPECIAL = {
    "STREAM.CREATE": [stream("own$1"), stream("own$1", republish=REPUBLISH), stream("own$1", RePublish=REPUBLISH), stream("own$1", subjects=["payroll.x"]),
                      stream("own$1", sources=[{"name": "zqxhidden$1"}]), stream("own$1", sources=[{"name": "KV_b"}]),
                      stream("own$1", metadata={"thebes.dead_letters": "on", "thebes.dead_letters.copy_to": "copies$1.final"})],
    "STREAM.UPDATE": [(".plain", {"name": "plain", "republish": REPUBLISH}, ("STREAM.UPDATE.plain", {"name": "plain"}))],
    "STREAM.RESTORE": [(".plain", {"config": {"name": "plain", "republish": REPUBLISH}, "state": {}})],
    "STREAM.INFO": [(".KV_b", {"subjects_filter": ">"})],
    "STREAM.MSG.GET": GETS,
    "DIRECT.GET": [*GETS, (".KV_b.$KV.b.*", None)],
    "CONSUMER.CREATE": [consumer(".guarded", "guarded"), consumer(".push", "push", deliver_subject="payroll.out")],
    "CONSUMER.DURABLE.CREATE": [consumer(".push", "push", deliver_subject="payroll.out")],
    "THEBES.CONSUMER.RESET": [(".orders$1.idle", {"deliver_policy": "all"})],
    "DLS.COPY": [(".orders$1", {"id": 99, "subject": "payroll.x"}), (".orders$1", {"id": 99, "subject": "copies$1.final", "follow_key": True})],
    "DLS.REJECT": [(".orders$1", {"subject": "orders$1.secret", "reason": "r"})],
    "DLS.RESEND": [(".orders$1", {"id": 99, "to": "station"})],
    "THEBES.STATION.CREATE": [("", {"station": "own"}, ("STREAM.DELETE.own$1", None))],
    "THEBES.STATION.UPDATE": [("", {"station": "plain", "changes": {"republish": REPUBLISH}}, ("STREAM.UPDATE.plain", {"name": "plain"}))],
    "THEBES.FLOW.SET": [(".named", {"set": ["payload.total = 0"]}, ("THEBES.FLOW.SET.named", {"set": None})), (".zqxflow", {"description": "d"})],
    "THEBES.TAG.ATTACH": [(".other", {"stations": ["orders"]})],
    "THEBES.HISTORY.EVENTS": [("", {"kinds": ["change"]})],
    "THEBES.TRACE.MESSAGE": [(".orders$1", {"seq": 2})],
    "SCHEMA.INFO": [(".order", {"stations": True})],
}
NAMES = [[""], [".orders$1", ".zqxflow", ".zqxconnector", ".flow~sums", ".mqtt~store"], [".orders$1.billing", ".orders$1.zqxflow"]]


def all_probes():
    """A change names objects that do not exist, unless it is undone. A pull would take a message."""
    for row in read_rows():
        assert row.links not in BODY_RULES or row.subject in SPECIAL, f"{row.subject} needs bodies that its rule for links refuses"
        is_harmless = not row.is_change and row.subject != "CONSUMER.MSG.NEXT"
        about = {"station": "orders" if is_harmless else "none"} if re.match(r"THEBES\.(STATION|GROUP)\.(?!LIST|CREATE)", row.subject) else None
        usual = [(names, about) for names in (NAMES[row.names] if is_harmless else [".none" * row.names])]
        for names, body, *undo in usual + SPECIAL.get(row.subject, []):
            yield Probe(row, row.subject + names, body, undo[0] if undo else None)


def users(api, suffix=""):
    entries = (f'{{ user: {role}{suffix}, password: "{PASSWORD}"' + (f", permissions: {{ {rights.replace('API', api)} }} }}" if rights else " }")
               for role, rights in ROLES.items() if role != "app")
    return "users: [\n" + "\n".join(entries) + "]\n"


def shop_config(api):
    return f'outbound_allow: ["127.0.0.1"]\naccounts {{ SHOP {{ jetstream: enabled\n{users(api)} }} }}\n'


def home_config():
    services = [f"$JS.API.{request}" for request in IMPORTED] + ["payroll.>", "*.final", "*.secret"]

    def imports(api):
        return "imports: [" + "\n".join(f'{{ service: {{ account: SHOP, subject: "{s}" }}, to: "{s.replace("$JS.API", api)}" }}' for s in services) + "]"

    exports = "\n".join(f'{{ service: "{subject}" }}' for subject in services)
    return f"""outbound_allow: ["127.0.0.1"]\nweb {{ listen: "127.0.0.1:-1" }}\n{port_config()}
        accounts {{
            SHOP {{ jetstream: enabled\n{users("$JS.API")} exports: [{exports}] }}
            SAME {{ {users("$JS.API", "_same")} {imports("$JS.API")} }}
            PREFIXED {{ jetstream: enabled\n{users("far.API", "_prefixed")} {imports("far.API")} }}
        }}\n"""


def words_in(text):
    decoded = "".join(base64.b64decode(data).decode(errors="replace") for data in re.findall(r'"data":"([\w+/=]+)"', text))
    return {word for word in WORDS if word in text + decoded}


class Way:
    """A connection of one role, and the prefix under which it reaches the account."""

    def __init__(self, server, user, api="$JS.API"):
        self.api, self.count = api, 0
        self.client = Tenant(server, None, f"_INBOX.{id(self)}.*", user=user, **{"pass": PASSWORD})
        assert not self.client.error, user

    def send(self, subject, body=None):
        """Returns the reply subject; None if the request is refused."""
        self.count += 1
        inbox = f"_INBOX.{id(self)}.{self.count}"
        return None if self.client.put(f"{self.api}.{subject}", json.dumps(body) if body else "", inbox) else inbox

    def text(self, subject, body=None, may_vanish=False):
        """Returns the first answer with its headers; None if the request is refused. The far side of a link cannot report "no responders"."""
        inbox = self.send(subject, body)
        if not inbox:
            return None
        later = may_vanish and self.api == "$JS.home.API" and self.send("INFO")
        while (message := self.client.next_message()).subject not in (inbox, later):
            pass
        return message.header + message.payload if message.subject == inbox else "NATS/1.0 503"

    def ask(self, probe, admin, may_vanish=False):
        text = self.text(probe.subject, probe.body, may_vanish)
        if text is None:
            return Result("refused", set())
        failure = re.match(r"NATS/1.0 (\d+)", text) or re.search(r'^{"type":"[^"]*","error":{.*?"err_code":(\d+),"description":"(.{0,25})', text)
        if not failure and probe.undo:
            assert '"error"' not in admin.text(*probe.undo), probe
        return Result(failure.groups() if failure else "success", words_in(text.replace(probe.subject.rpartition(".")[2], "") if failure else text))


def run(server, *words, user="admin", **how):
    return good(thebes(*words, "--server", f"nats://127.0.0.1:{server.port}", "--user", user, "--password", PASSWORD, "--timeout", "30s", **how))


def fill(server):
    schema = server.directory / "order.json"
    schema.write_text("{}")
    run(server, "user", "add", "etl", "--read", "orders", "--write", "copies", input=PASSWORD)
    for words in (("station", "add", "orders", "--group", "billing"), ("group", "add", "orders", "idle"),
                  ("station", "add", "zqxhidden"), ("station", "add", "copies", "--partitions", 2), ("schema", "add", "order", schema),
                  ("schema", "attach", "order", "zqxhidden"), ("produce", "orders", '"zqxplain"'), ("request", "orders$1.secret", '"zqxsecret"'),
                  ("flow", "add", "zqxflow", "--from", "orders", "--to", "copies"), ("flow", "add", "named", "--from", "orders", "--to", "copies", "--run-as", "etl"),
                  ("flow", "add", "sums", "--from", "orders", "--window", "none", "--select", "n = count(*)", "--to", "copies"),
                  ("connector", "add", "zqxconnector", f"http://127.0.0.1:{free_port()}/"),
                  ("request", "$JS.API.THEBES.TAG.ATTACH.zqxtag", '{"stations": ["orders"]}'), ("request", "$JS.API.STREAM.CREATE.plain", '{"name": "plain"}')):
        run(server, *words)
    web = Web(server, "admin", PASSWORD)
    assert web.post("buckets", json={"name": "b"}).status < 300 and web.put("buckets/b/keys/zqxkey", data="value").status < 300


class Setting:
    """The account SHOP on a cluster of three nodes, two accounts that import it, a spoke, and another cluster."""

    def __init__(self, make_server):
        mesh, leaf_port, routes = Mesh(make_server), free_port(), cluster_of("home", 3)
        listens = [f'leafnodes {{ listen: "127.0.0.1:{port}", no_advertise: true }}' for port in (leaf_port, free_port(), free_port())]
        self.home = [mesh.node("home", f"n{i}", "thebes", "", f"{home_config()}{routes[i]}\n{listens[i]}", True) for i in range(3)]
        self.east = mesh.cluster("east", jetstream=True, config=shop_config("$JS.home.API"), gateway=listing(self.home))[0]
        self.home[0].leaf_port = leaf_port
        until(lambda: not any(map(trouble, self.home)), "the cluster", pause=0.02)
        self.spoke = Sites(make_server).spoke("thebes", self.home[0], login=f"admin:{PASSWORD.replace(' ', '%20')}@", remote="account: SHOP",
                                              config=shop_config("$JS.home.API"), domain="spoke")
        joined(self.home, [self.east])
        for server, suffix in ((self.home[0], ""), (self.home[0], "_prefixed"), (self.spoke, ""), (self.east, "")):
            run(server, "user", "add", f"app{suffix}", user=f"admin{suffix}", input=PASSWORD)
        fill(self.home[0])
        self.admin, self.probes = Way(self.home[0], "admin"), list(all_probes())
        for name, way in self.ways("admin").items():
            until(lambda way=way: '"streams"' in way.text("INFO"), f"the way by {name}")
        for probe in self.probes:  # a change without an undo ends in another way for the first time
            self.admin.ask(probe, self.admin)
        self.granted = [self.admin.ask(probe, self.admin) for probe in self.probes]
        self.results = {}

    def ways(self, role):
        places = {"a second node": (self.home[1], role), "a third node": (self.home[2], role), "the domain": (self.home[0], role, "$JS.home.API"),
                  "an import": (self.home[1], f"{role}_same"), "an import with a prefix": (self.home[0], f"{role}_prefixed", "far.API"),
                  "a leaf connection": (self.spoke, role, "$JS.home.API"), "a gateway": (self.east, role, "$JS.home.API")}
        if role == "app":
            del places["an import"]  # an account without JetStream has no stored users
        return {name: Way(*place) for name, place in places.items()}

    def direct(self, role):
        if role not in self.results:
            way = Way(self.home[0], role)
            self.results[role] = [way.ask(probe, self.admin) for probe in self.probes]
        return self.results[role]


@pytest.fixture(scope="module")
def setting(module_path):
    servers = []

    def make_server(**options):
        (module_path / str(len(servers))).mkdir()
        servers.append(Server(module_path / str(len(servers)), **options))
        return servers[-1].start()

    try:
        yield Setting(make_server)
        for server in servers:
            assert server.is_running() and not re.search("runtime error:|AddressSanitizer", server.log_text()), server.log_text()[-3000:]
    finally:
        for server in servers:
            server.end()


LESSER = [role for role in ROLES if role != "admin"]


@pytest.mark.parametrize("role", LESSER)
def test_no_way_allows_or_shows_more_than_a_direct_client_gets(setting, role):
    ways, direct, excess = setting.ways(role), Way(setting.home[0], role), []
    for probe, granted, own in zip(setting.probes, setting.granted, setting.direct(role)):
        for name, way in ways.items() if own != granted else ():
            got = way.ask(probe, setting.admin, may_vanish=probe.row.links == "NEVER" or granted.outcome == ("503",))
            if got.outcome != own.outcome and got.outcome in ("success", granted.outcome) and got.outcome != ("503",):
                excess.append(f"{name} allows {probe.subject} {probe.body or ''}: {got.outcome} instead of {own.outcome}")
            # Reports gain findings and events with time, so the direct client's answer may be outdated.
            elif (words := got.words - own.words) and (words := words - direct.ask(probe, setting.admin).words):
                excess.append(f"{name} shows {words} in {probe.subject} {probe.body or ''}")
    assert not excess, "\n".join(excess)


def test_the_probes_reach_every_rule_and_every_word(setting):
    limited = {probe.row.links for role in LESSER for probe, granted, own in zip(setting.probes, setting.granted, setting.direct(role))
               if own.outcome != "refused" and own != granted}
    assert limited >= BODY_RULES - {"RESTORE"} | {"NEVER", "MANAGEMENT", "ALL_SUBJECTS", "WHOLE_API", "TRACE", "FILTERED"}
    assert set().union(*(result.words for result in setting.granted)) == set(WORDS)


def test_a_management_user_keeps_its_rights_over_a_leaf_connection_and_a_gateway(setting):
    """Over a gateway it has no login, by which other nodes could look it up."""
    ways = setting.ways("admin")
    for name, excepted in (("a leaf connection", "THEBES.STATION.DLS_"), ("a gateway", ("THEBES.STATION.DLS_", "THEBES.FLOW.", "THEBES.HISTORY.SERIES", "THEBES.CLUSTER.INVENTORY"))):
        for probe, granted in zip(setting.probes, setting.granted):
            if probe.row.links != "NEVER" and not probe.subject.startswith(excepted) and granted.outcome == "success":
                assert ways[name].ask(probe, setting.admin).outcome == "success", (name, probe)
    assert "by admin" in ways["a leaf connection"].text("THEBES.HISTORY.EVENTS")


@pytest.mark.parametrize("role", ["app", "api", "careful", "limited"])
def test_links_leave_a_user_the_ordinary_requests(setting, role):
    for name, way in setting.ways(role).items():
        for subject, body in (("STREAM.MSG.GET.orders$1", {"last_by_subj": "orders$1.final"}), ("CONSUMER.INFO.orders$1.billing", None),
                              ("STREAM.CREATE.mine", {"name": "mine", "subjects": ["mine"]}), ("STREAM.DELETE.mine", None)):
            assert '"error"' not in way.text(subject, body), (name, subject)


def test_the_audit_log_names_the_user_behind_a_link(setting):
    ways = setting.ways("app")
    for name, user in (("a leaf connection", "app@spoke"), ("a gateway", "app@east")):
        assert '"error"' not in ways[name].text("STREAM.PURGE.plain")
        until(lambda user=user: any((entry.get("user"), entry["action"]) == (user, "purge")
                                    for entry in json.loads(setting.admin.text("THEBES.AUDIT.LIST"))["entries"]), f"the entry of {user}", seconds=20)


def test_the_sender_is_known_through_another_node_of_the_hub(setting):
    run(setting.spoke, "station", "add", "local")
    for node in setting.home[1:]:
        admin, app = (Way(node, role, "$JS.spoke.API") for role in ("admin", "app"))
        until(lambda admin=admin: "by admin" in admin.text("THEBES.HISTORY.EVENTS"), "the changes in the spoke", seconds=20)
        assert "by admin" not in app.text("THEBES.HISTORY.EVENTS")


def forwarded_subjects():
    """Returns the request of each route that only translates, by its method and pattern."""
    return {(method, pattern): subject for method, pattern, subject in
            re.findall(r'^FORWARD_ROUTE\(\w+,\s*"\w+",\s*"(\w+)",\s*"([^"]+)",\s*(?:"[^"]*"\s*)+,\s*TO\("([A-Z_.]+[A-Z_])', TABLE, re.M)}


@pytest.mark.parametrize("role", LESSER)
def test_rest_allows_and_shows_no_more(setting, role):
    node, direct, subjects, excess = setting.home[1], list(zip(setting.probes, setting.granted, setting.direct(role))), forwarded_subjects(), []
    web = Web(node, token=Web(node).post("login", json={"user": role, "password": PASSWORD}).json["token"])
    shown, document = set().union(*(own.words for _, _, own in direct)), web.get("openapi.json").json
    allowed = {probe.row.subject for probe, granted, own in direct if own.outcome == granted.outcome or own.outcome == "success"}
    names = {"station": "orders", "group": "billing", "flow": "zqxflow", "connector": "zqxconnector", "schema": "order", "bucket": "b", "seq": "2"}
    assert len(subjects) > 30
    for pattern, method, operation in ((pattern, method.upper(), o) for pattern, methods in document["paths"].items() for method, o in methods.items()):
        subject = subjects.get((method, pattern))
        if method != "GET" and (not subject or subject in allowed):
            continue
        schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema")
        params = {p["name"]: example(p["schema"], document) for p in operation.get("parameters", []) if p["in"] == "query" and p.get("required")}
        path = re.sub(r"{(\w+)}", lambda found: names.get(found[1], "1") if method == "GET" else "1", pattern)
        with web.open(path, method, json=example(schema, document) if schema else None, params=params) as response:
            is_readable = response.status < 300 and "event-stream" not in response.headers.get("Content-Type", "")
            words = words_in(response.read().decode(errors="replace")) - shown if is_readable else set()
            if words or (subject and subject not in allowed and response.status < 300):
                excess.append(f"{method} {path}: {response.status} {words}")
    assert not excess, "\n".join(excess)


@pytest.mark.parametrize("role", [role for role, rights in ROLES.items() if "view" not in (rights or "")])
def test_mqtt_sends_no_request(setting, role):
    """Not by the subjects of the API, and not through an import that gives them other names."""
    def changes():
        return [entry for entry in json.loads(setting.admin.text("THEBES.AUDIT.LIST"))["entries"] if "PREFIXED" in json.dumps(entry)]

    before = changes()
    for user, api in ((role, "$JS/API"), (f"{role}_prefixed", "far/API")):
        with contextlib.ExitStack() as stack:
            client = Client(setting.home[0]).connect(user=user, password=PASSWORD)
            stack.callback(client.drop)
            listener = Tenant(setting.home[0], None, "answers", user=user.replace(role, "admin"), **{"pass": PASSWORD})
            probes = [probe for probe in setting.probes if "*" not in probe.subject]
            client.send(b"".join(client.message(f"{api}/{probe.subject.replace('.', '/')}", json.dumps(probe.body) if probe.body else "", 1, response="answers")
                                 for probe in probes))
            reasons = {client.expect(PUBACK).reason for _ in probes}
            assert api == "far/API" or reasons == {0x87}
            assert set(map(json.dumps, changes())) <= set(map(json.dumps, before)) and not listener.take()
