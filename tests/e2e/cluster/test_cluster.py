# SPDX-License-Identifier: Apache-2.0
"""Several processes in one cluster, used through nats-py: core NATS behaves as on one node."""
import asyncio
import json
import secrets
import shutil
import signal
import socket
import ssl
import time
import urllib.request

import nats
import pytest
from nats.errors import NoRespondersError
from nats.errors import TimeoutError as NatsTimeout

from support.harness import ROOT, eventually, free_port, until

pytestmark = pytest.mark.thebes  # servers of one cluster must be of one kind
CERTS = ROOT / "tests" / "wire" / "certs"


class Cluster:
    """Nodes that know only the first one's address."""

    def __init__(self, make_server):
        self.make_server = make_server
        self.port = free_port()
        self.nodes = []
        self.ping_interval = "5s"

    def add(self, *flags, config="", name=None, options="", wait=True):
        index = len(self.nodes)
        port = self.port if index == 0 else free_port()
        text = f"""server_name: {name or f"n{index}"}
            cluster {{ name: c, listen: "127.0.0.1:{port}", routes: ["nats://127.0.0.1:{self.port}"], ping_interval: "{self.ping_interval}", {options} }}
            {config}"""
        node = self.make_server(*flags, config=text)
        node.cluster_port = port
        self.nodes.append(node)
        if wait:
            self.wait(len(self.nodes))
        return node

    def wait(self, count, nodes=None):
        """Waits until clients of these nodes learn `count` addresses."""
        for node in nodes or self.nodes:
            until(lambda: len(node.info().get("connect_urls", [node.url()])) == count, f"{count} nodes at {node.log_text()[-2000:]}")


@pytest.fixture
def cluster(make_server):
    return Cluster(make_server)


@pytest.fixture
def three(cluster):
    for _ in range(3):
        cluster.add()
    return cluster.nodes


async def subscribed(client, subject, publisher, **options):
    """Subscribes, and waits until the publisher's node knows it: it learns of the subscriptions of a node in their order, and here of a later one."""
    sub = await client.subscribe(subject, **options)
    probe = f"probe.{secrets.token_hex(8)}"
    arrived = await client.subscribe(probe)
    await client.flush()
    for _ in range(500):
        await publisher.publish(probe, b"")
        try:
            await arrived.next_msg(timeout=0.02)
            await arrived.unsubscribe()
            return sub
        except NatsTimeout:
            pass
    raise AssertionError(f"{subject} is not known on the other node")


async def take(sub, count, timeout=30):
    return [await sub.next_msg(timeout=timeout) for _ in range(count)]


async def nothing_more(*subs):
    for sub in subs:
        with pytest.raises(NatsTimeout):
            await sub.next_msg(timeout=0.2)


async def test_a_message_reaches_subscribers_on_all_nodes_once_and_in_order(three, connect):
    clients = [await connect(node) for node in three]
    subs = [await subscribed(c, "a.>", clients[0]) for c in clients]
    for c in clients:  # a second pattern of the same node must not double the message between the nodes
        await c.subscribe("a.*")
    for i in range(500):
        await clients[0].publish("a.b", str(i).encode(), headers={"n": str(i)})
    for sub in subs:
        got = await take(sub, 500)
        assert [m.data.decode() for m in got] == [str(i) for i in range(500)]
        assert got[7].headers == {"n": "7"}
    await nothing_more(*subs)


async def test_large_messages_pass(three, connect):
    a, b = await connect(three[0]), await connect(three[1])
    sub = await subscribed(b, "a", a)
    for size in (0, 59_000, 61_000, 1024 * 1024):
        payload = bytes(i % 251 for i in range(size))
        await a.publish("a", payload)
        assert (await sub.next_msg(timeout=5)).data == payload


async def test_requests_reach_services_on_other_nodes(three, connect):
    a, b = await connect(three[0]), await connect(three[2])

    async def answer(msg):
        await msg.respond(msg.data * 2)

    await b.subscribe("double", cb=answer)
    await b.flush()

    async def ask():
        try:
            return (await a.request("double", b"x", timeout=0.5)).data
        except NoRespondersError:
            return None
        except NatsTimeout:  # the request and the end of the subscription crossed
            return b""

    await eventually(ask, lambda got: got == b"xx", "the service on the other node")
    replies = await asyncio.gather(*(a.request("double", str(i).encode(), timeout=5) for i in range(300)))
    assert [r.data.decode() for r in replies] == [str(i) * 2 for i in range(300)]
    await b.close()
    await eventually(ask, lambda got: got is None, "no responders after the service has gone")


async def test_request_without_a_service_in_the_cluster_fails_at_once(three, connect):
    a = await connect(three[0])
    with pytest.raises(NoRespondersError):
        await a.request("nobody", b"", timeout=30)


ACCOUNTS = """accounts {
  A { users: [ {user: a, password: a}, {user: limited, password: a, permissions: {publish: "ok.>", subscribe: ["ok.>", "probe.>", "_INBOX.>"], allow_responses: true}} ] }
  B { users: [ {user: b, password: b} ] }
}"""


async def test_accounts_are_separate_in_the_whole_cluster(cluster, connect):
    first, second = cluster.add(config=ACCOUNTS), cluster.add(config=ACCOUNTS)
    a1, a2 = await connect(first, user="a", password="a"), await connect(second, user="a", password="a")
    b2 = await connect(second, user="b", password="b")
    in_b = await b2.subscribe(">")
    await b2.flush()
    in_a = await subscribed(a2, "x", a1)
    await a1.publish("x", b"secret")
    assert (await in_a.next_msg(timeout=5)).data == b"secret"
    await nothing_more(in_b)


async def test_permissions_apply_on_both_nodes(cluster, connect):
    first, second = cluster.add(config=ACCOUNTS), cluster.add(config=ACCOUNTS)
    a = await connect(first, user="a", password="a")
    limited = await connect(second, user="limited", password="a")
    sub = await subscribed(limited, "ok.*", a)
    everything = await a.subscribe(">")
    await a.publish("ok.0", b"")  # reaches the other node behind that subscription
    await take(sub, 1)
    await take(everything, 1)
    await limited.publish("other", b"denied")
    await limited.publish("ok.1", b"allowed")
    assert [m.data for m in await take(everything, 1)] == [b"allowed"]
    await sub.next_msg(timeout=5)
    await a.publish("ok.2", b"", reply="answers.here")
    assert (await sub.next_msg(timeout=5)).reply == "answers.here"
    await take(everything, 1)
    await limited.publish("answers.here", b"response")
    assert (await everything.next_msg(timeout=5)).data == b"response"
    await limited.publish("answers.here", b"a second one is denied")
    await nothing_more(everything)


async def test_clients_learn_of_nodes_and_reconnect_to_them(cluster):
    first = cluster.add()
    assert "connect_urls" not in first.info()
    discovered, reconnected = asyncio.Event(), asyncio.Event()

    async def on_discovered():
        discovered.set()

    async def on_reconnected():
        reconnected.set()

    client = await nats.connect(first.url(), discovered_server_cb=on_discovered, reconnected_cb=on_reconnected, reconnect_time_wait=0.05, max_reconnect_attempts=100)
    sub = await client.subscribe("a")
    second = cluster.add()
    await asyncio.wait_for(discovered.wait(), 5)
    assert f"127.0.0.1:{second.port}" in first.info()["connect_urls"]
    first.kill()
    await asyncio.wait_for(reconnected.wait(), 10)
    assert client.connected_url.port == second.port
    await client.publish("a", b"still here")
    assert (await sub.next_msg(timeout=5)).data == b"still here"
    cluster.wait(1, [second])
    await client.close()


async def test_cluster_heals_after_a_node_was_killed(three, cluster, connect):
    three[0].again()  # the one that all others have in their routes
    cluster.wait(3)
    a, b = await connect(three[0]), await connect(three[1])
    sub = await subscribed(b, "a", a)
    await a.publish("a", b"after")
    assert (await sub.next_msg(timeout=5)).data == b"after"


async def test_a_stopped_node_blocks_nobody(cluster, connect):
    cluster.ping_interval = "60s"  # else the others disconnect it at once
    three = [cluster.add(config='write_deadline: "600s"') for _ in range(3)]
    a, b, c = [await connect(node) for node in three]
    at_b = await subscribed(b, "a", a)
    await subscribed(c, "a", a)
    three[2].process.send_signal(signal.SIGSTOP)
    try:
        payload = b"x" * 65536
        for _ in range(40):  # 100 MiB: more than max_pending for the stopped node
            for _ in range(40):
                await a.publish("a", payload)
            await take(at_b, 40)
        assert "n2 reads too slowly" in three[0].log_text()
    finally:
        three[2].process.send_signal(signal.SIGCONT)


def test_the_last_node_announces_itself_so_that_clients_forget_the_others(cluster):
    first = cluster.add()
    cluster.add().kill()
    until(lambda: first.info().get("connect_urls") == [f"127.0.0.1:{first.port}"], "the address of the last node")


def test_no_advertise_hides_a_node_from_the_clients_of_others(cluster):
    first = cluster.add()
    second = cluster.add(options="no_advertise: true", wait=False)
    until(lambda: "Route to node n1 is open" in first.log_text(), "the route")
    assert first.info()["connect_urls"] == [f"127.0.0.1:{first.port}"]
    assert "connect_urls" not in second.info()


def test_advertised_addresses_are_announced(cluster):
    first = cluster.add()
    cluster.add(config='client_advertise: "nats.example:5000"')
    assert "nats.example:5000" in first.info()["connect_urls"]


def test_monitoring_shows_the_routes(cluster):
    first = cluster.add(config='http: "127.0.0.1:-1"')
    cluster.add()
    with urllib.request.urlopen(first.monitoring + "/routez") as page:
        routes = json.load(page)
    assert routes["num_routes"] == 1 and routes["routes"][0]["remote_name"] == "n1"
    with urllib.request.urlopen(first.monitoring + "/varz") as page:
        varz = json.load(page)
    assert varz["routes"] == 1 and varz["cluster"]["name"] == "c"


async def test_lame_duck_node_is_not_announced_any_more(cluster):
    first = cluster.add(config='lame_duck_duration: "30s"\nlame_duck_grace_period: "20s"')
    second = cluster.add()
    client = await nats.connect(first.url())
    first.process.send_signal(signal.SIGUSR2)
    cluster.wait(1, [second])
    await client.close()


def refusal(node, text):
    until(lambda: text in node.log_text(), f"'{text}' in the log")
    time.sleep(1.5)  # further attempts are not logged
    assert node.log_text().count(text) == 1, node.log_text()


@pytest.mark.parametrize("options, config, text", [
    ('name: other', "", 'the cluster names differ (cluster.name): "other" connected to "c"'),
    ('authorization { user: u, password: wrong }', "", "wrong user or password"),
])
def test_a_node_that_does_not_belong_is_refused_with_one_line(cluster, options, config, text):
    first = cluster.add(options="authorization { user: u, password: right }")
    stranger = cluster.add(options=options if "authorization" in options else options + ", authorization { user: u, password: right }", wait=False)
    refusal(first, text)
    refusal(stranger, text)
    assert "connect_urls" not in first.info()


def test_a_second_node_of_the_same_name_is_refused(cluster):
    first = cluster.add()
    cluster.add(name="n0", wait=False)
    refusal(first, 'another node with the name "n0"')


def test_a_client_on_the_cluster_port_is_told_so(cluster):
    node = cluster.add()
    with socket.create_connection(("127.0.0.1", node.cluster_port), timeout=5) as s:
        lines = s.makefile("rb")
        assert lines.readline().startswith(b"INFO ")
        s.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
        assert lines.readline() == b"-ERR 'attempted to connect to route port'\r\n"
        assert lines.readline() == b""
    refusal(node, "a NATS client or nats-server connected to the port for other Thebes nodes")


def tls(name, directory=CERTS):
    return f'tls {{ cert_file: "{directory}/{name}.pem", key_file: "{directory}/{name}-key.pem", ca_file: "{CERTS}/ca.pem" }}'


async def test_routes_with_tls(cluster, connect):
    nodes = [cluster.add(options=tls("server")) for _ in range(3)]
    a, b = await connect(nodes[1]), await connect(nodes[2])
    sub = await subscribed(b, "a", a)
    await a.publish("a", b"x" * 300_000)
    assert len((await sub.next_msg(timeout=5)).data) == 300_000


def certificate(node):
    """Returns the common name in the certificate that the node presents to another one."""
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    context.load_cert_chain(CERTS / "server.pem", CERTS / "server-key.pem")
    with socket.create_connection(("127.0.0.1", node.cluster_port), timeout=5) as s:
        greeting = b""
        while not greeting.endswith(b"\n"):
            byte = s.recv(1)
            assert byte, greeting
            greeting += byte
        with context.wrap_socket(s, server_hostname="localhost") as secure:
            return dict(pair[0] for pair in secure.getpeercert()["subject"])["commonName"]


def test_reload_uses_a_new_certificate_and_keeps_the_routes(cluster, tmp_path):
    for name in ("server.pem", "server-key.pem"):
        shutil.copy(CERTS / name, tmp_path)
    first = cluster.add(options=tls("server", tmp_path))
    cluster.add(options=tls("server"))
    assert certificate(first) == "localhost"
    shutil.copy(CERTS / "server2.pem", tmp_path / "server.pem")
    shutil.copy(CERTS / "server2-key.pem", tmp_path / "server-key.pem")
    first.reload()
    until(lambda: "Reloaded server configuration" in first.log_text(), "the reload")
    assert certificate(first) == "localhost again"
    assert "Route to node n1 is closed" not in first.log_text()
    cluster.wait(2)


@pytest.mark.parametrize("options", [tls("stranger"), ""])
def test_a_node_without_a_good_certificate_is_refused(cluster, options):
    first = cluster.add(options=tls("server"))
    stranger = cluster.add(options=options, wait=False)
    until(lambda: "Cannot connect to node" in stranger.log_text(), "a line in the log")
    assert "TLS" in stranger.log_text() or "tls" in stranger.log_text()
    assert "connect_urls" not in first.info()


def test_jetstream_in_a_cluster_needs_a_server_name(make_server):
    with pytest.raises(RuntimeError, match="expected server_name"):
        make_server(jetstream=True, config='cluster { listen: "127.0.0.1:-1" }')
