# SPDX-License-Identifier: Apache-2.0
"""Quotas slow publishers down by every way in, or refuse them, and are set by those who may.

A case either uses a quota so low that its backlog would take an hour, or asserts that something took at least a time.
"""
import fcntl
import json
import secrets
import signal
import socket
import ssl
import struct
import subprocess
import termios
import time
import urllib.request
from urllib.parse import urlparse

import pytest

from mqtt.mqtt_wire import DISCONNECT, PINGRESP, PUBACK, port_config
from mqtt.mqtt_wire import Client as Mqtt
from stan.stan_wire import Client as Stan
from support import jwt_tools
from support.cli_run import bad, lines
from support.harness import until
from support.leaf_sites import Sites
from support.replicas import Nodes
from support.tenants import wait_for_user
from support.web_client import Web
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

SMALL = 'journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 100KB\nhttp: "127.0.0.1:-1"\n'
WEB = 'web { listen: "127.0.0.1:-1" }\n'


def accounts(limits="", bob=""):
    return f"""accounts {{
        SYS {{ users: [{{ user: root, password: p }}] }}
        acme {{ jetstream: enabled, limits {{ {limits} }}, users: [{{ user: ann, password: p }}, {{ user: bob, password: p, {bob} }},
            {{ user: eve, password: p, permissions {{ publish: {{ deny: secret }} }} }}] }}
        other {{ jetstream: enabled, users: [{{ user: olga, password: p }}] }}
        }}
        system_account: SYS
        """


@pytest.fixture
def start(make_server):
    """start(config, *flags): returns the server, and the command line of the operator and of the account acme."""
    def make(config="", *flags, **limits):
        server = make_server(*flags, config=SMALL + accounts(**limits) + config, jetstream=True)
        return server, Admin(server, "root", "p"), Admin(server, "ann", "p")
    return make


class Publisher:
    """A NATS connection that has logged in. `way` is tcp, tls or websocket."""

    def __init__(self, server, user="bob", way="tcp", password="p"):
        self.is_framed = way == "websocket"
        self.socket = socket.create_connection(("127.0.0.1", urlparse(server.websocket).port if self.is_framed else server.port), timeout=60)
        if self.is_framed:
            self.socket.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                                b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n")
        self.read_until(b"} \r\n")
        if way == "tls":
            context = ssl.create_default_context()
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            self.socket = context.wrap_socket(self.socket)
        self.send(f'CONNECT {{"verbose":false,"name":"{user}-{way}","user":"{user}","pass":"{password}"}}\r\n'.encode())
        self.flush()

    def send(self, data):
        self.socket.sendall(struct.pack("!BBQI", 0x82, 0x80 | 127, len(data), 0) + data if self.is_framed else data)

    def read_until(self, text):
        received = b""
        while text not in received:
            received += (part := self.socket.recv(65536))
            assert part, received
        return received

    def publish(self, count, subject="orders$1.final", size=5, reply=""):
        self.send(b"".join(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), reply.encode(), size, b"%0*d" % (size, i)) for i in range(count)))
        return self

    def flush(self):
        self.send(b"PING\r\n")
        return self.read_until(b"PONG\r\n")


def stored(admin):
    return admin.api("STREAM.INFO.orders$1")["state"]["messages"]


def slowed(admin):
    return {row["name"]: row["slowed_by"] for row in lines(admin.run("clients", "ls", "--json")) if "slowed_by" in row}


def quotas(admin):
    return [(q["account"], q.get("user"), q["source"], q.get("msgs_per_sec"), q.get("bytes_per_sec")) for q in lines(admin.run("quota", "ls", "--json"))]


def metric(server, name):
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as page:
        return next((float(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(f"thebes_{name}")), None)


def test_a_quota_slows_an_open_connection_and_shows_it(start):
    server, root, ann = start()
    ann("station", "add", "orders")
    bob = Publisher(server)
    assert ann("quota", "set", "bob", "--msgs-per-sec", 1) == "user bob of account acme may publish 1 message a second to each node\n"

    bob.publish(3600)
    until(lambda: slowed(ann) == {"bob-tcp": "user"}, "the slowed connection")
    assert "slowed by the quota of its user" in ann("clients", "ls")
    assert ann("quota", "ls").splitlines()[1].split() == ["acme", "bob", "1", "-", "account", "1"]
    assert metric(server, 'quota_slowed_connections{account="acme",user="bob"}') == 1
    assert metric(server, 'quota_pauses_total{account="acme",user="bob"}') >= 1
    for user, sees in (("root", True), ("ann", True), ("eve", False), ("olga", False)):
        assert ("user bob of account acme has reached its quota" in Admin(server, user, "p").run("doctor")[1]) == sees, user
    for user in ("ann", "olga", "root"):
        Publisher(server, user).publish(3600, "free").flush()
    assert stored(ann) < 3600

    ann("quota", "rm", "bob")
    bob.flush()
    until(lambda: stored(ann) == 3600, "all messages")
    assert ann("consume", "orders").split() == [f"{i:05}" for i in range(3600)]
    assert slowed(ann) == {} and quotas(ann) == []
    assert [(e["action"], e["name"]) for e in lines(ann.run("audit", "--kind", "quota", "--json"))] == [("create", "bob"), ("remove", "bob")]


def test_a_tenant_cannot_lift_its_quota(start):
    server, root, ann = start(limits="max_bytes_per_sec: 1MB")
    root("quota", "set", "--account", "acme", "--msgs-per-sec", 500)
    root("quota", "set", "bob", "--account", "acme", "--msgs-per-sec", 50)
    root("quota", "set", "--account", "other", "--bytes-per-sec", "2MiB")
    (name,) = [o["name"] for o in root.api("THEBES.OBJECT.LIST.quota")["objects"] if o["fields"] == {"account": "acme", "msgs_per_sec": 500}]

    for words in (("set", "--msgs-per-sec", 9999), ("set", "--account", "acme", "--msgs-per-sec", 9999), ("rm",), ("rm", "bob"),
                  ("set", "olga", "--account", "other", "--msgs-per-sec", 1), ("ls", "--account", "other")):
        bad(ann.run("quota", *words), 1, "system account")
    assert ann.api(f"THEBES.OBJECT.PUT.quota.{name}", {"fields": {"account": "acme", "msgs_per_sec": 9999}})["error"]["code"] == 403
    assert ann.api(f"THEBES.OBJECT.DELETE.quota.{name}")["error"]["code"] == 404
    for words in (("ls",), ("set", "bob", "--msgs-per-sec", 1), ("rm", "bob")):
        bad(Admin(server, "eve", "p").run("quota", *words), 1, "management user")
    assert "limits it to 50 messages a second" in ann.run("quota", "set", "bob", "--msgs-per-sec", 9999)[2]

    bad(root.run("quota", "set", "--account", "SYS", "--msgs-per-sec", 1), 1, "never slowed")
    bad(root.run("quota", "set", "--account", "acne", "--msgs-per-sec", 1), 1, "no account acne")
    bad(ann.run("quota", "set", "olga", "--msgs-per-sec", 1), 1, "has no user olga")
    bad(ann.run("quota", "set", "bob", "--msgs-per-sec", 0), 1, "thebes quota rm")
    bad(ann.run("quota", "set", "bob"), 2, "--msgs-per-sec")
    for body in ([], {"user": ""}, {"user": "bob", "msgs_per_sec": -1}, {"user": "bob", "msgs_per_sec": 1.5}, {"user": "bob", "rate": 1}):
        assert ann.api("THEBES.QUOTA.SET", body or [0])["error"]["code"] == 400, body
    of_acme = [("acme", None, "file", None, 2**20), ("acme", None, "operator", 500, None), ("acme", "bob", "operator", 50, None), ("acme", "bob", "account", 9999, None)]
    assert quotas(ann) == of_acme
    server.again()
    assert quotas(root) == [*of_acme, ("other", None, "operator", None, 2**21)]


def test_a_reload_sets_and_removes_the_quotas_of_the_file(start):
    server, root, ann = start()
    bob = Publisher(server)

    def reload(**limits):
        (server.directory / "server.conf").write_text(SMALL + accounts(**limits))
        server.reload()
        until(lambda: bool(quotas(root)) == bool(limits), "the reload")

    reload(bob="max_bytes_per_sec: 10")
    bad(ann.run("quota", "rm", "bob"), 1, "configuration file")
    bob.publish(1, "large", 36000)
    until(lambda: slowed(ann), "the slowed connection")
    reload()
    bob.flush()

    reload(limits="max_bytes_per_sec: 40000")
    began = time.monotonic()
    bob.publish(1, "large", 60000).flush()
    assert time.monotonic() - began >= 0.45


@pytest.mark.parametrize("way, threads", [("tcp", 0), ("tls", 0), ("websocket", 0), ("tcp", 1), ("tls", 1)])
def test_nothing_is_lost_when_a_slowed_publisher_closes_its_socket(start, tmp_path, way, threads):
    """The PubAcks meet a closed socket, so the connection is reset while its input waits."""
    key, cert = tmp_path / "key.pem", tmp_path / "cert.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost", "-keyout", key, "-out", cert],
                   check=True, capture_output=True)
    server, root, ann = start(f'allow_non_tls: true\ntls {{ cert_file: "{cert}", key_file: "{key}" }}\nwebsocket {{ listen: "127.0.0.1:-1", no_tls: true }}\n',
                              "--io_threads", str(threads))
    ann("station", "add", "orders")
    ann("quota", "set", "bob", "--msgs-per-sec", 1)
    bob = Publisher(server, way=way)
    bob.send(b"SUB acks 1\r\n")
    bob.publish(100, reply="acks")
    until(lambda: slowed(ann), "the pause")
    bob.publish(900, reply="acks")  # stays in the server's kernel
    until(lambda: unsent_bytes(bob.socket) == 0, "the kernel of the server")
    bob.socket.close()

    began = time.monotonic()
    ann("quota", "set", "bob", "--msgs-per-sec", 2000)
    until(lambda: stored(ann) == 1000, "all messages", pause=0.1)
    assert time.monotonic() - began >= 0.4
    until(lambda: not any(row["connected"] and row["user"] == "bob" for row in lines(ann.run("clients", "ls", "--json"))), "the end of the connection")


def unsent_bytes(connection):
    return struct.unpack("i", fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))[0]


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGUSR2], ids=["stop", "lame duck"])
def test_a_node_that_stops_reads_what_its_quotas_have_held_back(start, how):
    server, root, ann = start(port_config() + 'lame_duck_grace_period: "1ms"\nlame_duck_duration: "30s"\n')
    ann("station", "add", "orders", "--subjects", "meter")
    ann("quota", "set", "bob", "--msgs-per-sec", 1)
    meter = Mqtt(server).connect("meter", user="bob", password="p")
    meter.send(meter.message("meter", "1") * 500)
    bob = Publisher(server).publish(3000)
    until(lambda: len(slowed(ann)) == 2, "the pauses")

    server.process.send_signal(how)
    assert server.process.wait(60) == 0
    server.start()
    assert stored(ann) == 3500
    bob.socket.close()


def test_consumers_are_not_slowed(start):
    server, root, ann = start()
    ann("station", "add", "orders", "--group", "billing")
    ann("produce", "orders", "x", "--count", 2000)
    ann("quota", "set", "bob", "--msgs-per-sec", 1)
    bob = Publisher(server)
    bob.send(b"SUB in 1\r\n")
    for _ in range(20):
        bob.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.orders$1.billing in 3\r\n100\r\n")
        received = b""
        while received.count(b"\r\nx\r\n") < 100:
            received += bob.socket.recv(65536)
        bob.send(b"".join(b"PUB %s 4\r\n+ACK\r\n" % word for word in received.split() if word.startswith(b"$JS.ACK.")))
    bob.flush()
    assert metric(server, "quota_pauses_total") == 0

    assert "error" not in ann.api("STREAM.CREATE.acks", {"name": "acks", "subjects": ["_STAN.ack.>"]})
    bob.publish(3600, "_STAN.ack.cluster.1")
    until(lambda: slowed(ann), "the pause of acks that a stream stores")


def test_rest_answers_429_and_stores_nothing_of_that_request(start):
    server, root, ann = start(WEB)
    ann("station", "add", "orders")
    admin, bob = Web(server, "ann", "p"), Web(server, "bob", "p")
    assert admin.post("buckets", json={"name": "b"}).status < 300 and admin.post("object-stores", json={"name": "o"}).status < 300
    assert admin.patch("quotas", json={"user": "bob", "msgs_per_sec": 1}).json == {"account": "acme", "user": "bob", "msgs_per_sec": 1, "effective": {"msgs_per_sec": 1}}

    assert bob.post("stations/orders/messages/batch", params={"format": "lines"}, data=b"x\n" * 1000).json["stored"] == 1000
    for answer in (bob.post("stations/orders/messages", data=b"x"), bob.post("/stations/orders/produce/single", data=b"x", headers={"Content-Type": "text/plain"}),
                   bob.post("subjects/news/publish", data=b"x"), bob.put("buckets/b/keys/k", data=b"x"), bob.put("object-stores/o/objects/n", data=b"x")):
        assert answer.status == 429 and 100 < int(answer.headers["Retry-After"]) <= 1000, answer
    assert stored(ann) == 1000 and metric(server, "quota_refusals_total") == 5
    assert bob.get("stations/orders").status == 200 and admin.post("stations/orders/messages", data=b"x").status == 200

    assert admin.delete("quotas", params={"user": "bob"}).status == 200 and admin.get("quotas").json["total"] == 0
    assert admin.patch("quotas", json={"user": "bob", "bytes_per_sec": 400_000}).status == 200
    began = time.monotonic()
    assert bob.put("object-stores/o/objects/n", data=bytes(750_000)).json["size"] == 750_000
    assert time.monotonic() - began >= 0.4


def test_a_slowed_mqtt_client_stays_alive_and_keeps_its_messages_over_a_reconnect(start):
    server, root, ann = start(port_config())
    ann("station", "add", "orders", "--subjects", "meter")
    ann("quota", "set", "bob", "--bytes-per-sec", 1)
    first = Mqtt(server)
    hello = first.hello("meter", user="bob", password="p", keepalive=1)
    first.send(hello + first.message("meter", bytes(3600)) * 3)  # a pause after the login would exceed the keep-alive
    for _ in range(4):  # longer than the keep-alive allows
        first.expect(PINGRESP)

    second = Mqtt(server).connect("meter", user="bob", password="p")
    assert first.expect(DISCONNECT).reason == 0x8E and first.last_words() is None
    ann("quota", "rm", "bob")
    assert second.publish("meter", "last").kind == PUBACK
    until(lambda: stored(ann) == 4, "all messages")


def closed(admin):
    return [row["name"] for row in lines(admin.run("clients", "ls", "--json")) if row.get("closed")]


@pytest.mark.parametrize("keep", [False, True], ids=["clean", "persistent"])
def test_an_mqtt_takeover_at_another_node_keeps_the_waiting_messages(make_server, keep):
    nodes = Nodes(make_server, config=accounts() + port_config()).start()
    ann = Admin(nodes[0], "ann", "p")
    ann("station", "add", "orders", "--subjects", "meter")
    old = Mqtt(nodes[0]).connect("dev", keep, user="bob", password="p")
    old.publish("meter", "first")
    ann("quota", "set", "bob", "--bytes-per-sec", 1)
    until(lambda: metric(nodes[0], "quota_pauses_total") == 0, "the quota")
    old.send(old.message("meter", bytes(3600)) + b"".join(old.message("meter", str(i), qos=i % 3) for i in range(300)))
    old.drop()
    until(lambda: closed(ann) == ["dev"], "the closed connection")

    new = Mqtt(nodes[1]).connect("dev", keep, user="bob", password="p")
    until(lambda: "has lost its session" in nodes[0].log_text(), "the takeover")
    ann("quota", "rm", "bob")
    until(lambda: closed(ann) == [], "the end of the old connection")
    until(lambda: stored(ann) == (102 if keep else 302), "all messages")
    assert ("200 unacknowledged messages" in nodes[0].log_text()) == keep
    assert new.publish("meter", "last").kind == PUBACK


def test_a_closed_mqtt_client_takes_no_messages_of_a_shared_subscription(start):
    server, root, ann = start(port_config())
    live, gone = Mqtt(server).connect("live", user="ann", password="p"), Mqtt(server).connect("gone", user="bob", password="p")
    for member in (live, gone):
        member.subscribe("$share/g/work", options=0)
    ann("quota", "set", "bob", "--msgs-per-sec", 1)
    gone.send(gone.message("out") * 3600)
    gone.drop()
    until(lambda: closed(ann) == ["gone"], "the closed connection")

    live.send(live.message("work", "x") * 20)
    assert live.payloads() == ["x"] * 20


def take_work(live):
    """Returns how many of 50 messages the queue member `live` receives."""
    return live.publish(50, "work").flush().count(b"MSG work")


@pytest.mark.parametrize("threads", [0, 1])
def test_a_closed_connection_leaves_its_queue_groups_and_the_limit_of_connections(start, threads):
    server, root, ann = start("", "--io_threads", str(threads))
    ann("station", "add", "orders")
    ann("quota", "set", "bob", "--msgs-per-sec", 1)
    live, gone = Publisher(server, "ann"), Publisher(server)
    live.send(b"SUB work q 1\r\n")
    gone.send(b"SUB work q 1\r\n")
    gone.publish(3).send(b"SUB work q 2\r\n")
    gone.publish(1000).socket.close()
    until(lambda: closed(ann) == ["bob-tcp"], "the closed connection")
    assert take_work(live) == 50
    until(lambda: stored(ann) > 3, "the second SUB")
    assert take_work(live) == 50
    assert "closed with waiting messages" in ann("clients", "ls")

    (server.directory / "server.conf").write_text(SMALL + accounts(limits="max_connections: 2, max_msgs_per_sec: 9999"))
    server.reload()
    until(lambda: len(quotas(root)) == 2, "the reload")
    ann("quota", "rm", "bob")
    until(lambda: ann.run("station", "ls")[0] == 0 and stored(ann) == 1003, "all messages", pause=0.1)


def test_a_closed_leaf_connection_leaves_its_queue_groups(make_server):
    sites = Sites(make_server)
    hub = sites.hub(config=accounts() + "max_payload: 100KB", domain="hub")
    root, ann = Admin(hub, "root", "p"), Admin(hub, "ann", "p")
    ann("station", "add", "orders")
    spoke = sites.spoke("thebes", hub, login="bob:p@")
    until(lambda: Admin(spoke).run("request", "orders$1.final", "first")[0] == 0, "the interest")
    ann("quota", "set", "bob", "--msgs-per-sec", 1)
    member = Publisher(spoke)
    member.send(b"SUB work q 1\r\n")
    member.publish(600).flush()
    until(lambda: lines(root.run("quota", "ls", "--json"))[0]["slowed"] == 1, "the pause")

    def has_member():
        return "no service answers" not in ann.run("request", "work", "x", "--timeout", "200ms")[2]

    assert has_member()
    spoke.process.kill()
    spoke.process.wait()
    until(lambda: not has_member(), "the end of the interest")
    assert stored(ann) < 601
    ann("quota", "rm", "bob")
    until(lambda: stored(ann) == 601, "all messages")


def test_a_restore_waits_for_a_quota(start, tmp_path):
    server, root, ann = start()
    ann("station", "add", "orders")
    ann("produce", "orders", input=secrets.token_hex(30_000) + "\n")
    ann("backup", tmp_path / "saved")
    ann("station", "rm", "orders", "-y")
    ann("quota", "set", "ann", "--bytes-per-sec", 8000)  # more than five seconds for one chunk
    ann("restore", tmp_path / "saved")
    assert stored(ann) == 1


def test_export_leaves_out_the_quota_of_a_removed_user_and_a_restore_names_it(start, tmp_path):
    server, root, ann = start()
    ann("user", "add", "temp", input="secret-password")
    for user in ("temp", "bob"):
        ann("quota", "set", user, "--msgs-per-sec", 5)
    ann("user", "rm", "temp", "-y")
    code, text, warnings = ann.run("export")
    assert code == 0 and "quotas:\n  bob:" in text and "temp" not in text and "the quota of temp is left out" in warnings

    ann("backup", tmp_path / "saved")
    ann("quota", "rm", "bob")
    assert "restored quota bob\n" in ann("restore", tmp_path / "saved")
    assert lines(ann.run("audit", "--kind", "quota", "--json"))[-1]["name"] == "bob"


def test_export_warns_of_the_quota_of_the_whole_account(make_server):
    admin = Admin(make_server(config=SMALL, jetstream=True))
    admin("quota", "set", "--msgs-per-sec", 500)
    assert "the quota of the whole account is left out" in admin.run("export")[2]


async def test_a_publisher_of_nats_streaming_is_slowed(start, connect):
    server, root, ann = start("streaming { cluster_id: test-cluster }\n")
    client = await Stan(await connect(server, url=server.url("bob", "p")), "c").connect()
    await client.publish("orders")
    ann("quota", "set", "bob", "--msgs-per-sec", 40)
    began = time.monotonic()
    await client.fill("orders", 60)
    assert time.monotonic() - began >= 0.45 and stored(ann) == 61


def test_a_leaf_connection_is_slowed_as_a_whole(make_server):
    sites = Sites(make_server)
    hub = sites.hub(config=accounts() + "max_payload: 100KB", domain="hub")
    root, ann = Admin(hub, "root", "p"), Admin(hub, "ann", "p")
    ann("station", "add", "orders")
    spoke = sites.spoke("thebes", hub, login="bob:p@")
    until(lambda: Admin(spoke).run("request", "orders$1.final", "first")[0] == 0, "the interest")
    ann("quota", "set", "bob", "--msgs-per-sec", 1)

    Publisher(spoke).publish(3600).flush()
    until(lambda: lines(root.run("quota", "ls", "--json"))[0]["slowed"] == 1, "the pause")
    assert stored(ann) < 3601
    ann("quota", "rm", "bob")
    until(lambda: stored(ann) == 3601, "all messages")


def test_accounts_and_users_of_jwts_have_quotas(make_server, tmp_path):
    operator = jwt_tools.Operator()
    account = jwt_tools.Account(operator)
    user = jwt_tools.User(account)
    server = make_server(config=SMALL + operator.config(account), jetstream=True)
    root, login = Admin(server), ("--creds", jwt_tools.User(operator.system).creds(tmp_path))
    for names in ((), (user.public,)):
        root("quota", "set", *names, "--account", account.public, "--msgs-per-sec", 1, *login)
        with jwt_tools.Raw(server, user) as connection:
            connection.send("PUB a 0\r\n\r\n" * 3600)
            until(lambda: root.json("quota", "ls", *login)["slowed"] == 1, "the pause")
            root("quota", "rm", *names, "--account", account.public, *login)
            assert connection.sync() == []


def test_each_node_applies_the_quota_of_a_stored_account_and_routes_are_not_slowed(make_server):
    nodes = Nodes(make_server, config=accounts()).start()
    root = Admin(nodes[1], "root", "p")
    root("account", "add", "shop")
    for name, *more in (("boss", "--management"), ("till",)):
        root("user", "add", name, "--account", "shop", *more, input="secret-password")
    wait_for_user(nodes, "till", "secret-password")
    boss = Admin(nodes[0], "boss", "secret-password")
    boss("station", "add", "orders", "--replicas", 3)
    tills = [Publisher(node, "till", password="secret-password") for node in nodes.nodes]
    root("quota", "set", "till", "--account", "shop", "--msgs-per-sec", 1)
    until(lambda: all(metric(node, "quota_pauses_total") == 0 for node in nodes.nodes), "the quota on all nodes")

    for till in tills:
        till.publish(1200)
    until(lambda: root.json("quota", "ls")["slowed"] == 3, "a pause on each node")

    def checks():
        return [finding["check"] for finding in json.loads(root.run("doctor", "--json")[1])["findings"]]

    until(lambda: checks().count("quota_reached") == 3, "a finding of each node")
    root("quota", "set", "till", "--account", "shop", "--msgs-per-sec", 10**6)
    until(lambda: stored(boss) == 3600, "all messages", pause=0.1)

    root("quota", "set", "--account", "shop", "--msgs-per-sec", 400)
    until(lambda: all(metric(node, 'quota_pauses_total{account="shop"}') == 0 for node in nodes.nodes), "the quota")
    for till in tills:  # within the burst of each node, and beyond it for the leader of the station
        till.publish(300).flush()
    assert all(row["slowed"] == 0 for row in lines(root.run("quota", "ls", "--json")) if "user" not in row)
    until(lambda: stored(boss) == 4500, "all messages", pause=0.1)


def test_apply_export_and_backups_have_the_quotas(start, tmp_path):
    server, root, ann = start()
    file = tmp_path / "thebes.yaml"
    file.write_text("quotas:\n  bob: {msgs_per_sec: 500, bytes_per_sec: 1MiB}\n  eve: {msgs_per_sec: 5}\n")
    ann("apply", "-f", file)
    file.write_text("quotas:\n  bob: {bytes_per_sec: 2MiB}\n")
    ann("apply", "-f", file, "--prune", "-y")
    assert "quotas:\n  bob:\n    bytes_per_sec: 2MiB\n" in ann("export")
    root("quota", "set", "--account", "acme", "--msgs-per-sec", 5000)

    _, new_root, new_ann = start()
    for old, new, name in ((root, new_root, "system"), (ann, new_ann, "acme")):
        old("backup", tmp_path / name)
        new("restore", tmp_path / name)
    assert quotas(new_root) == quotas(root) == [("acme", None, "operator", 5000, None), ("acme", "bob", "account", None, 2**21)]
