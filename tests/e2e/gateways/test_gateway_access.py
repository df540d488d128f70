# SPDX-License-Identifier: Apache-2.0
"""Logins, TLS, refusals and reloads of gateways, and what operators see of them."""
import contextlib
import json
import signal
import socket
import subprocess
import urllib.request

import nats
import pytest

from support.gateway_sites import gatewayz, joined, listing
from support.harness import ROOT, binary_under_test, eventually, free_port, until
from support.jwt_tools import Account, Operator, User
from support.leaf_sites import BINARIES, drain, logged, page, reconfigure, settle
from support.web_client import Web

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests" / "wire" / "certs"
SECRET_HASH = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"  # of "secret"
LOGIN = "authorization { user: mesh, password: secret, timeout: 30 }"


def tls(name):
    return f'tls {{ cert_file: "{CERTS}/{name}.pem", key_file: "{CERTS}/{name}-key.pem", ca_file: "{CERTS}/ca.pem", timeout: 30 }}'


def metrics(node):
    with urllib.request.urlopen(node.monitoring + "/metrics", timeout=30) as answer:
        return answer.read().decode()


def error_of(node, cluster, reason=""):
    """Waits for an error with this reason. Until the next attempt has failed, the row may have an earlier one."""
    def error():
        text = next((row.get("error") for row in gatewayz(node)["clusters"] if row["name"] == cluster), None)
        return text and reason in text and text
    return until(error, f"an error for {cluster} with {reason!r}", pause=0.02)


@pytest.mark.parametrize("kind", ["nats", pytest.param("thebes", marks=pytest.mark.bulk)])
async def test_clusters_log_in_to_each_other_over_tls(mesh, connect, kind):
    there = mesh.cluster("there", kind, gateway=f"{LOGIN}\n{tls('server')}")
    here = mesh.cluster("here", gateway=f"{LOGIN.replace('secret', repr(SECRET_HASH))}\n{tls('server')}\n{listing(there, login='mesh:secret@')}")
    joined(here, there)
    clients = await connect(here[0]), await connect(there[0])
    await settle(*clients)
    await settle(*reversed(clients))
    assert gatewayz(here[0])["outbound_gateways"]["there"]["connection"]["tls"]
    assert "secret" not in here[0].log_text() + json.dumps([gatewayz(here[0]), page(here[0], "/varz")])


@pytest.mark.bulk
@pytest.mark.jetstream
async def test_an_account_with_a_jwt_is_served_where_none_of_its_users_has_been(mesh, connect):
    operator = Operator()
    account = Account(operator, limits={"disk_storage": -1, "streams": -1, "consumer": -1})
    config = operator.config(account)
    west = mesh.cluster("west", size=3, jetstream=True, config=f'{config}outbound_allow: ["127.0.0.1"]')
    old = mesh.cluster("old", "nats", config=config, gateway=listing(west))
    east = mesh.cluster("east", config=config, gateway=listing(west, old))
    joined(east, west, old)
    clients = [await connect(nodes[0], **User(account).options()) for nodes in (east, old)]
    await settle(*clients)
    await settle(*reversed(clients))
    for nc in clients:
        async def answered(nc=nc):
            with contextlib.suppress(nats.errors.Error):
                return "error" not in json.loads((await nc.request("$JS.west.API.STREAM.CREATE.S", b'{"name": "S"}', timeout=5)).data)

        await eventually(answered, bool, "the stream", pause=0.1)


def test_the_reason_of_a_refusal_is_shown(mesh):
    strict = mesh.cluster("strict", gateway=f"{LOGIN}\nreject_unknown: true")
    foreign = mesh.cluster("foreign", gateway=tls("elsewhere"))
    port = strict[0].gateway_port
    here = mesh.cluster("here", config="authorization { user: u, password: p }", gateway=f"""gateways: [
        {{ name: strict, url: "nats://mesh:wrong@127.0.0.1:{port}" }}, {{ name: other, url: "nats://127.0.0.1:{port}" }},
        {{ name: clients, url: "nats://127.0.0.1:{strict[0].port}" }},
        {{ name: foreign, url: "nats://127.0.0.1:{foreign[0].gateway_port}", {tls("server")} }}]""")[0]
    for cluster, reason in {"strict": "Authorization Violation", "other": 'found "strict"', "clients": "not a port for gateways",
                            "foreign": "TLS handshake error"}.items():
        error_of(here, cluster, reason)
    assert "Without gateway.authorization, only clusters on this machine" in here.log_text()
    reconfigure(here, listing(strict, login="mesh:secret@"))
    error_of(here, "strict", "reject_unknown")
    assert len(gatewayz(here)["clusters"]) == 1

    # With users, a discovered address needs outbound_allow.
    reconfigure(here, "")
    reconfigure(strict[0], f"{LOGIN}\nreject_unknown: true\n{listing([here])}")
    error_of(here, "strict", "outbound_allow")
    reconfigure(here, listing(strict, login="mesh:secret@"))
    joined([here], strict)
    reconfigure(strict[0], f"{LOGIN}\nreject_unknown: true")
    assert gatewayz(strict[0])["inbound_gateways"] == gatewayz(strict[0])["outbound_gateways"] == {}
    assert here.stop() == 0


class Dialer:
    """A node of another cluster that is played by the test."""

    def __init__(self, node, info=None):
        self.socket = socket.create_connection(("127.0.0.1", node.gateway_port), timeout=30)
        self.input = self.socket.makefile("rb")
        self.greeting = json.loads(self.input.readline()[5:])
        if info:
            self.send('CONNECT {"gateway":"played"}', "INFO " + json.dumps({"gateway": "played", "headers": True, **info}))

    def send(self, *lines):
        self.socket.sendall("".join(line + "\r\n" for line in lines).encode())

    def lines_until(self, last):
        lines = []
        while (line := self.input.readline()) and not line.startswith(last):
            lines.append(line.decode().strip())
        return [*lines, line.decode().strip()]

    def close(self):
        self.input.close()
        self.socket.close()


@pytest.mark.jetstream
async def test_private_subjects_and_accounts_are_neither_announced_nor_accepted(mesh, connect):
    node = mesh.cluster("here", jetstream=True)[0]
    nc = await connect(node)
    js, everything = nc.jetstream(timeout=30), await nc.subscribe(">")
    await js.create_key_value(bucket="b")
    await drain(everything)
    for info, lines, error in [(None, ["RMSG $G a 0", ""], "Authorization Violation"), (None, ['CONNECT {"lang":"go"}'], "gateway port"),
                               ({"gateway_nrp": True}, [], "2.9 or later")]:
        refused = Dialer(node, info)
        refused.send(*lines)
        assert error in refused.lines_until(b"-ERR")[-1] and "gateway_urls" not in refused.greeting
        refused.close()

    played = Dialer(node, {"gateway_nrp": True, "gateway_iom": True})
    for account, subject, reply in [("$G", "$JS.API.STREAM.DELETE.KV_b", "r"), ("$G", "$KV.b.k", ""), ("$G", "_GR_.local.0123456789abcdef.1", ""),
                                    ("$G", "$SYS.REQ.ACCOUNT.PING.CONNZ", "r"), ("$SYS", "$JS.here.API.INFO", "r"), ("$NODES", "gateway.expect", ""),
                                    ("other", "a", ""), ("$G", "a", "$JS.API.STREAM.DELETE.KV_b"), ("$G", "last", "")]:
        played.send(f"RMSG {account} {subject} {reply} 0", "")
    played.send("PING")
    interest = sorted(line for line in played.lines_until(b"PONG") if line.startswith("RS+") and "_INBOX" not in line)
    played.close()
    assert interest[0].startswith("RS+ $G $JS.ACK.here.") and interest[1:] == [
        "RS+ $G $JS.FC.>", "RS+ $G $JS.here.API.$O.>", "RS+ $G $JS.here.API.>", "RS+ $G >"]
    await nc.flush()
    assert [m.subject for m in await drain(everything)] == ["last"]
    assert (await js.stream_info("KV_b")).state.messages == 0 and "thebes_gateway_dropped_msgs_total 8\n" in metrics(node)


@pytest.mark.jetstream
async def test_operators_see_gateways_and_clusters_that_are_down(mesh, connect):
    users = 'system_account: SYS\naccounts { SYS { users: [{ user: sys, password: sys }] }, A { jetstream: enabled, users: [{ user: a, password: a }] } }'
    nowhere = free_port()
    west = mesh.cluster("west", jetstream=True, config=f'{users}\njetstream {{ domain: east }}\noutbound_allow: ["127.0.0.1"]')
    east = mesh.cluster("east", jetstream=True, config=f'{users}\nweb {{ listen: "127.0.0.1:-1" }}',
                        gateway=listing(west).replace("]", f', {{ name: lost, url: "nats://127.0.0.1:{nowhere}" }}]'))
    joined(east, west)
    node = east[0]
    await settle(await connect(node, user="a", password="a"), await connect(west[0], user="a", password="a"))
    error_of(node, "lost")

    def listed(user):
        return subprocess.run([node.binary, "gateway", "ls", "--server", node.url(user, user)], capture_output=True, text=True, timeout=60)

    lines = listed("sys").stdout.splitlines()
    assert [line.split()[:4] for line in lines[1:3]] == [["east1", "west", "connected", "west1"], ["east1", "lost", "down", "-"]]
    assert f"127.0.0.1:{nowhere}: connection refused" in lines[3] and "system account" in listed("a").stderr
    assert [row["connected"] for row in Web(node, "sys", "sys").get("cluster/gateways").json["gateways"]] == [True, False]
    report = gatewayz(node, "?gw_name=west&accs=true")
    assert [account["name"] for account in report["outbound_gateways"]["west"]["accounts"]] == ["A"] and len(report["inbound_gateways"]["west"]) == 1
    findings = json.dumps(page(node, "/doctor"))
    assert "has no gateway to cluster lost" in findings and "both have the JetStream domain east" in findings
    assert "thebes_gateways_down 1\n" in metrics(node)


@pytest.mark.parametrize("block, error", [
    (f"""name: east, host: "127.0.0.1", port: -1, advertise: "east.example.com:7222", reject_unknown: true, connect_retries: 3, connect_backoff: true
         {LOGIN}\n{tls("server")}
         gateways: [{{ name: east, url: "nats://east:7222" }}, {{ name: west, urls: ["nats://u:p@w1:7222", "nats://w2:7222"], {tls("client")} }}]""", None),
    ("port: 7222", "a name"), ("name: east", "a port"), ("name: west, port: 7222", "the same as cluster.name"),
    ("name: east, port: 7222, gateways: [{ name: west }]", "a url")], ids=lambda value: str(value)[:24])
def test_both_servers_judge_a_file_alike(tmp_path, block, error):
    (tmp_path / "f.conf").write_text(f"cluster {{ name: east, port: -1 }}\ngateway {{\n{block}\n}}\n")
    ours, theirs = (subprocess.run([*command, "-t", "-c", tmp_path / "f.conf"], capture_output=True, text=True, timeout=60)
                    for command in ([binary_under_test(), "server"], [BINARIES["nats"]]))
    assert (ours.returncode == 0, theirs.returncode == 0) == (not error, not error), ours.stderr + theirs.stderr
    assert (error or "") in ours.stderr


@pytest.mark.bulk
async def test_other_clusters_move_when_a_node_stops_or_reads_nothing(mesh, connect):
    west = mesh.cluster("west", size=2, config='lame_duck_grace_period: "20s"')
    east = mesh.cluster("east", gateway=f"{listing(west)}\nping_interval: 300ms", config="max_pending: 2MB")
    joined(east, west)
    until(lambda: len(gatewayz(east[0])["clusters"][0]["urls"]) == 2, "the second address")
    nc, _, staying = [await connect(node) for node in east + west]
    await staying.subscribe("load", pending_msgs_limit=0, pending_bytes_limit=0)
    west[0].process.send_signal(signal.SIGUSR2)
    logged(west[0], "lame duck")
    until(lambda: gatewayz(east[0])["clusters"][0].get("server") == "west2", "the move")
    await settle(nc, staying)
    west[1].process.send_signal(signal.SIGSTOP)
    for _ in range(300):
        await nc.publish("load", b"x" * 100_000)
    await nc.flush(60)
    until(lambda: not gatewayz(east[0])["outbound_gateways"], "the end of the connection")
    west[1].process.send_signal(signal.SIGCONT)
    await settle(nc, staying)


@pytest.mark.bulk
async def test_a_cluster_with_too_much_interest_is_closed_and_shown_as_down(mesh, connect):
    long = b"*." * 30000  # each pattern counts as 2.9 MiB, although they share their memory
    with socket.create_server(("127.0.0.1", 0)) as listener:
        node = mesh.cluster("here", gateway=f'gateways: [{{ name: played, url: "nats://127.0.0.1:{listener.getsockname()[1]}" }}], ping_max: 1000')[0]
        played = listener.accept()[0]
        with played, contextlib.suppress(ConnectionError):
            played.sendall(b'INFO {"gateway":"played","gateway_nrp":true,"gateway_iom":true}\r\n')
            for n in range(1000):
                played.sendall(b"RS+ $G %s%d\r\n" % (long, n))
            while played.recv(65536):
                pass
        assert "exceed the limit of 2048 MiB" in error_of(node, "played") and "It gets no messages from this node" in node.log_text()
    await (await connect(node)).flush()
    assert node.stop() == 0
