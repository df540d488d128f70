# SPDX-License-Identifier: Apache-2.0
"""Links in the metrics, the commands, the REST API and the doctor. tests/unit/frontends/monitor/test_links.c has the
thresholds, and the ends of findings that last for a fixed time."""
import contextlib
import json
import socket
import threading
import time

import pytest

from exposition import Scrape, promtool
from support.cli_run import thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import free_port, until
from support.leaf_sites import Sites, page
from support.plain_client import Client
from support.region_sites import Region
from support.replicas import Nodes
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
WEB = 'web { listen: "127.0.0.1:-1" }'
PINGS = 'ping_interval: "1s", ping_max: 100'


class Cable:
    """A proxy that can pause after each piece from the side that dials, hold these pieces back, or be cut."""

    def __init__(self, target_port):
        self.target_port, self.port = target_port, free_port()
        self.pause, self.is_held, self.is_cut = 0, False, False
        self.sockets = []
        self.listener = socket.create_server(("127.0.0.1", self.port))
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], socket.socket()
                self.sockets += [near, far]
                if self.is_cut or far.connect_ex(("127.0.0.1", self.target_port)):
                    near.close()
                    continue
                for ends in (near, far, True), (far, near, False):
                    threading.Thread(target=self.carry, args=ends, daemon=True).start()

    def carry(self, source, target, is_slow):
        with contextlib.suppress(OSError):
            while piece := source.recv(16384):
                time.sleep(self.pause * is_slow)
                while is_slow and self.is_held:
                    time.sleep(0.02)
                target.sendall(piece)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def reset(self):
        for each in self.sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def cut(self):
        self.is_cut, self.is_held = True, False
        self.reset()


@pytest.fixture
def make_cable():
    cables = []
    yield lambda port: cables.append(Cable(port)) or cables[-1]
    for cable in cables:
        cable.cut()
        cable.listener.shutdown(socket.SHUT_RDWR)
        for each in cable.listener, *cable.sockets:
            each.close()


def run(server, *words, login=()):
    return thebes(*words, "--server", server.url(*login), "--timeout", "30s")


def links(server, login=()):
    return json.loads(run(server, "cluster", "links", "--json", login=login)[1])["links"]


def about_links(findings):
    return [f for f in findings if f["check"].startswith(("link_", "leaf_down", "gateway_down", "region_cut_off"))]


def findings(server):
    return about_links(page(server, "/doctor")["findings"])


def finding(server, check):
    return until(lambda: [f for f in findings(server) if f["check"] == check], check, pause=0.1)[0]


def heals(server):
    until(lambda: not findings(server), "the end of the findings", pause=0.1)


def flood(server, megabytes):
    client = Client(server.port)
    with client.socket, client.lines:
        for _ in range(20 * megabytes):
            client.socket.sendall(b"PUB flood 50000\r\n%s\r\n" % (b"x" * 50000))
        client.ping_seconds()


class Pair:
    """`sender` dials `receiver` through a cable, and `receiver` has a subscriber of the subject "flood"."""

    def __init__(self, make_server, make_cable, kind, config=""):
        config += "\n" + PINGS
        if kind == "leaf":
            sites = Sites(make_server)
            self.receiver, self.peer = sites.hub(leafnodes="no_advertise: true", config=PINGS), "hub"
            self.cable = make_cable(self.receiver.leaf_port)
            self.receiver.leaf_port = self.cable.port
            self.sender = sites.spoke("thebes", self.receiver, name="near1", config=config)
        else:
            mesh, self.cable = Mesh(make_server), make_cable(None)
            far = mesh.cluster("far", gateway=f'advertise: "127.0.0.1:{self.cable.port}"')
            self.receiver, self.peer, self.cable.target_port = far[0], "far", far[0].gateway_port
            self.receiver.gateway_port = self.cable.port
            near = mesh.cluster("near", gateway=f'{listing(far)}\n{PINGS}', config=config)
            self.sender = near[0]
            joined(near, far)
        self.label = f"127.0.0.1:{self.cable.port}" if kind == "leaf" else self.peer
        self.subscriber = Client(self.receiver.port, reply=b"flood")
        self.has_message = False
        threading.Thread(target=self.read, daemon=True).start()
        until(lambda: Client(self.sender.port).socket.sendall(b"PUB flood 0\r\n\r\n") or self.has_message, "interest")

    def read(self):
        with contextlib.suppress(OSError):
            while piece := self.subscriber.socket.recv(1 << 20):
                self.has_message |= b"MSG flood" in piece

    def metric(self, name):
        return Scrape(self.sender).value(f"thebes_link_{name}", peer=self.label)


@pytest.mark.bulk
@pytest.mark.parametrize("kind", ["leaf", "gateway"])
def test_a_saturated_link_is_named_until_it_has_caught_up(make_server, make_cable, kind):
    pair = Pair(make_server, make_cable, kind)
    pair.cable.pause = 0.2
    flood(pair.sender, 20)
    found = finding(pair.sender, "link_saturated")
    assert "from node near1 to" in found["summary"] and found["details"]["peer"] == pair.peer
    assert pair.metric("saturated") == 1 and pair.metric("backlog_bytes") > 1e6 and pair.metric("rtt_seconds") > 1
    if kind == "leaf":
        assert "from server near1 to node hub" in finding(pair.receiver, "link_saturated")["summary"]

    pair.cable.pause = 0
    heals(pair.sender)
    heals(pair.receiver)
    until(lambda: pair.metric("rtt_seconds") < 1, "a short round trip")
    assert pair.metric("dropped_messages_total") == 0


@pytest.mark.parametrize("kind", ["leaf", "gateway"])
def test_messages_that_are_lost_with_a_stuck_link_are_counted(make_server, make_cable, kind):
    pair = Pair(make_server, make_cable, kind, "max_pending: 2MB, no_fast_producer_stall: true")
    pair.cable.is_held = True
    flood(pair.sender, 20)
    assert pair.peer in finding(pair.sender, "link_dropping")["summary"]
    assert 30 < pair.metric("dropped_messages_total") < 50  # max_pending holds 42


@pytest.mark.bulk
@pytest.mark.parametrize("kind", ["leaf", "gateway"])
def test_a_link_that_flaps_and_then_stays_down_is_named(make_server, make_cable, kind):
    pair = Pair(make_server, make_cable, kind)
    for count in 1, 2, 3:
        assert findings(pair.sender) == []
        pair.cable.reset()
        until(lambda: pair.metric("reconnects_total") == count, "a new connection")
    assert [f["check"] for f in findings(pair.sender)] == ["link_flapping"]

    pair.cable.cut()
    summary = finding(pair.sender, f"{kind}_down")["summary"]
    assert "near1" in summary and pair.peer in summary and pair.metric("up") == 0


def test_every_view_has_the_routes_and_a_restart_is_no_trouble(make_server):
    three = Nodes(make_server, config=WEB).start()
    pairs = [(f"n{a}", f"n{b}") for a in range(3) for b in range(3) if a != b]
    until(lambda: all(row["state"] == "ok" and "rtt" in row for row in links(three[0])), "direct routes")
    status = json.loads(run(three[0], "cluster", "status", "--json")[1].splitlines()[0])
    for rows in links(three[0]), status["links"], Web(three[1]).get("cluster/links").json["links"]:
        assert sorted((row["node"], row["peer"]) for row in rows) == pairs
    assert (status["links_total"], status["links_missing"]) == (6, [])
    text = run(three[0], "cluster", "status")[1]
    assert sorted(tuple(line.split()[1:3]) for line in text.splitlines() if line.startswith("route ")) == pairs
    metrics = Scrape(three[0])
    assert metrics.value("thebes_link_rtt_seconds", kind="route", peer="n1") > 0
    assert promtool("check", "metrics", input=metrics.text) == ""

    three[2].stop()
    until(lambda: Scrape(three[0]).value("thebes_link_up", peer="n2") == 0, "a route that is down")
    three[2].start()
    three.ready()
    assert findings(three[0]) == [] and Scrape(three[0]).value("thebes_link_reconnects_total", peer="n2") == 0


@pytest.mark.bulk
def test_a_bridged_route_is_one_finding_with_both_ends_and_the_carrier(make_server, make_cable):
    three, nowhere = Nodes(make_server), free_port()
    cables = {(a, b): make_cable(three.ports[b]) for a in range(3) for b in range(3) if a != b}
    for a in range(3):
        routes = [f"nats://127.0.0.1:{cables[a, b].port}" for b in range(3) if b != a]
        three.nodes.append(make_server(jetstream=True, config=f"""server_name: n{a}, http: "127.0.0.1:-1"
            journal {{ {three.journal} }}, max_payload: 64KB
            cluster {{ name: c, listen: "127.0.0.1:{three.ports[a]}", advertise: "127.0.0.1:{nowhere}"
                       routes: {json.dumps(routes)} }}"""))
    three.ready()
    for way in (0, 1), (1, 0):
        cables[way].cut()
    for node in three[0], three[1]:
        finding(node, "link_broken")

    found, = about_links(json.loads(run(three[2], "doctor", "--json")[1])["findings"])
    assert (found["id"], found["details"]["peer"], found["details"]["carrier"]) == ("link_broken/n0/n1", "n1", "n2")
    assert run(three[2], "cluster", "status")[1].count("through n2") == 2
    assert Scrape(three[1]).value("thebes_link_bridged", peer="n0") == 1
    cables[0, 1].is_cut = False
    heals(three[0])
    heals(three[1])


def test_users_see_the_leaf_connections_of_their_account_and_series_are_bounded(make_server):
    accounts = ", ".join(f"{name} {{ jetstream: enabled, users: [{{user: {name}, password: p}}] }}" for name in "ab")
    sites = Sites(make_server)
    hub = sites.hub(domain="hub", config=f"accounts {{ {accounts}, S {{ users: [{{user: s, password: p}}] }} }}\n"
                                         "system_account: S")
    for name in "ab":
        sites.spoke("thebes", hub, f"{name}:p@", name=f"shop-{name}")
    assert [(row["kind"], row["account"], row["peer"]) for row in links(hub, ("a", "p"))] == [("leaf", "a", "shop-a")]
    assert [row["peer"] for row in links(hub, ("s", "p"))] == ["shop-a", "shop-b"]
    metrics = Scrape(hub, "?limit=1")
    assert [labels["peer"] for labels, _ in metrics.find("thebes_link_up")] == ["shop-a"]
    assert metrics.value("thebes_omitted_links") == 1


def test_the_status_lists_only_some_healthy_spokes(make_server):
    three, port = Nodes(make_server), free_port()
    for i, more in enumerate([f'leafnodes {{ listen: "127.0.0.1:{port}" }}', "", ""]):
        three.nodes.append(make_server(jetstream=True, config=f"{three.text(i)}\n{more}"))
    three.ready()
    hub = three[0]
    with contextlib.ExitStack() as stack:
        for i in range(25):
            spoke = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            spoke.sendall(b'CONNECT {"name":"shop-%d"}\r\n' % i)
        until(lambda: len(links(hub)) == 6 + 25, "all spokes")
        text = run(hub, "cluster", "status")[1]
    assert text.count(" shop-") == 20 and "and 5 more: see `thebes cluster links`" in text


@pytest.mark.bulk
async def test_the_link_of_a_region_is_shown_at_both_ends_and_named_when_it_is_down(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    await west.follow(east)
    assert Scrape(east.server).value("thebes_link_up", kind="region", peer="west") == 1
    (labels, is_up), = Scrape(west.server).find("thebes_link_up")
    assert is_up == 1 and labels["peer"] == labels["address"]
    east.server.kill()
    assert "node west has no link to server east" in finding(west.server, "region_cut_off")["summary"]
    assert Scrape(west.server).value("thebes_link_up", kind="region", peer=labels["peer"]) == 0
