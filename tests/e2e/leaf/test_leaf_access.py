# SPDX-License-Identifier: Apache-2.0
"""Logins, permissions, TLS and WebSocket on leaf connections."""
import hashlib
import string
from collections.abc import Callable
from pathlib import Path

import pytest

from support.cli_run import thebes
from support.harness import ROOT, free_port, until
from support.jwt_tools import Account, Key, Operator, User
from support.leaf_sites import MIXED, PAIRS, Sites, drain, leafs, logged, reconfigure, remotes, settle

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests" / "wire" / "certs"
CA = f'ca_file: "{CERTS}/ca.pem"'
SECRET_HASH = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"  # of "secret"


def identity(name):
    return f'cert_file: "{CERTS}/{name}.pem", key_file: "{CERTS}/{name}-key.pem"'


def accounts(permissions):
    return f"""accounts {{
        A {{ users: [{{ user: a, password: a }}, {{ user: edge, password: "p@ss", permissions: {{ {permissions} }} }},
                    {{ user: app, password: app, allowed_connection_types: [STANDARD] }}] }}
        B {{ users: [{{ user: b, password: b }}] }}
    }}"""


async def arrivals(publisher, subscriber, subjects):
    """Returns which of the subjects reach a subscriber of everything."""
    everything, single = await subscriber.subscribe(">"), [await subscriber.subscribe(subject) for subject in subjects]
    await settle(publisher, subscriber)
    for subject in subjects:
        await publisher.publish(subject)
    await settle(publisher, subscriber)
    got = [m.subject for m in await drain(everything) if not m.subject.startswith("settle.")]
    for sub in [everything, *single]:
        await sub.unsubscribe()
    return got


@pytest.mark.parametrize("hub_kind, spoke_kind", PAIRS)
async def test_permissions_of_the_login_and_lists_of_the_remote_limit_both_directions(sites, connect, hub_kind, spoke_kind):
    hub = sites.hub(hub_kind, config=accounts("""publish: { allow: ["up.>", "settle.*"], deny: ["up.secret"] },
                                                 subscribe: { allow: ["down.>", "settle.*"], deny: ["down.secret"] }"""))
    spoke = sites.spoke(spoke_kind, hub, "edge:p%40ss@", 'account: L, deny_exports: ["up.local"], deny_imports: ["down.noise.*"]',
                        config="accounts { L { users: [{ user: l, password: l }] } }")
    at_hub, other, at_spoke = [await connect(server, user=name, password=name) for server, name in ((hub, "a"), (hub, "b"), (spoke, "l"))]
    stranger = await other.subscribe(">")
    first = leafs(hub)[0]["id"]
    assert await arrivals(at_spoke, at_hub, ["up.a", "up.secret", "up.local", "down.a", "up.b"]) == ["up.a", "up.b"]
    assert await arrivals(at_hub, at_spoke, ["down.a", "down.secret", "down.noise.1", "up.a", "down.b"]) == ["down.a", "down.b"]
    await other.flush()
    assert stranger.pending_msgs == 0
    assert [(leaf["id"], leaf["account"]) for leaf in leafs(hub)] == [(first, "A")]


def account_hash(name: str) -> str:
    digits = string.digits + string.ascii_uppercase + string.ascii_lowercase
    return "".join(digits[byte % 62] for byte in hashlib.sha256(name.encode()).digest()[:8])


@pytest.mark.parametrize("hub_kind, spoke_kind", PAIRS)
async def test_deny_lists_expand_the_hashes_of_both_accounts(
        sites: Sites, connect: Callable, hub_kind: str, spoke_kind: str) -> None:
    def lists(local: str, remote: str) -> str:
        return (f'account: L, deny_exports: ["up.{local}.>", "up.x.{remote}"],'
                f' deny_imports: ["down.{local}.>", "down.x.{remote}"]')

    async def expect_denied(local: str, remote: str, others: list[str]) -> None:
        for way, publisher, subscriber in (("up", at_spoke, at_hub), ("down", at_hub, at_spoke)):
            allowed = [f"{way}.{rest}" for rest in others]
            assert await arrivals(publisher, subscriber, [f"{way}.{local}.1", f"{way}.x.{remote}", *allowed]) == allowed

    local, remote = account_hash("L"), account_hash("A")
    users = "accounts { L { users: [{ user: l, password: l }] } }"
    hub = sites.hub(hub_kind, config=accounts('publish: { deny: ["up.secret"] }'))
    spoke = sites.spoke(spoke_kind, hub, "edge:p%40ss@", lists("{{account-hash()}}", "{{Account-Hash-Leaf-Remote()}}"),
                        config=users)
    at_hub, at_spoke = await connect(hub, user="a", password="a"), await connect(spoke, user="l", password="l")
    await expect_denied(local, remote, [f"{remote}.1", f"x.{local}"])
    if spoke_kind == "thebes":
        reconfigure(spoke, remotes(hub, "edge:p%40ss@", lists("{{account-hash-leaf-remote()}}", "{{account-hash()}}")),
                    users)
        await expect_denied(remote, local, [f"{local}.1", f"x.{remote}"])


@pytest.mark.parametrize("config", [
    'leafnodes { remotes: [{ url: "nats-leaf://127.0.0.1:PORT", deny_exports: ["a.{{account-hash-import()}}"] }] }',
    'leafnodes { remotes: [{ url: "nats-leaf://127.0.0.1:PORT", deny_imports: ["a.{{account-hash(1)}}"] }] }',
    'accounts { A { exports: [{ stream: "a.{{account-hash()}}", accounts: [B] }] }, B {} }',
    'accounts { A { mappings { "a.{{account-hash()}}": b } } }',
    'mappings { "a.{{account-hash()}}": b }'])
def test_a_function_that_is_not_expanded_is_refused(tmp_path: Path, config: str) -> None:
    path = tmp_path / "server.conf"
    path.write_text(config.replace("PORT", str(free_port())))
    code, _, error = thebes("server", "-t", "-c", path)
    assert code != 0 and "{{account-hash" in error


async def test_a_reload_changes_remotes_permissions_and_passwords(sites, connect):
    hub = sites.hub(config=accounts('publish: ["one", "settle.*"]'))
    spoke = sites.start("thebes", "spoke")
    at_hub, at_spoke = await connect(hub, user="a", password="a"), await connect(spoke)
    reconfigure(spoke, remotes(hub, "edge:p%40ss@"))
    assert await arrivals(at_spoke, at_hub, ["one", "two"]) == ["one"]

    first = leafs(hub)[0]["id"]
    reconfigure(spoke, remotes(hub, "edge:p%40ss@"), "max_connections: 100")
    reconfigure(hub, config=accounts('publish: ["one", "settle.*"]') + "\nmax_connections: 100")
    await settle(at_spoke, at_hub)
    assert [leaf["id"] for leaf in leafs(hub)] == [first]

    reconfigure(hub, config=accounts('publish: ["two", "settle.*"]'))
    assert await arrivals(at_spoke, at_hub, ["one", "two"]) == ["two"]
    reconfigure(spoke, remotes(hub, "edge:p%40ss@", "disabled: true"))
    until(lambda: not leafs(hub), "the end of the connection")
    reconfigure(spoke, remotes(hub, "edge:p%40ss@"))
    until(lambda: leafs(hub), "the connection")
    reconfigure(hub, config=accounts("").replace("p@ss", "other"))
    logged(spoke, f"to 127.0.0.1:{hub.leaf_port}: Authorization Violation")
    assert leafs(hub) == [] and "p@ss" not in hub.log_text() + spoke.log_text()
    assert spoke.stop() == 0 and hub.stop() == 0


async def test_users_of_leaf_connections_are_no_clients_and_clients_are_none_of_them(sites, connect):
    hub = sites.hub(leafnodes=f'authorization {{ users: [{{ user: edge, password: "{SECRET_HASH}", account: B }}] }}', config=accounts(""))
    spoke = sites.spoke("nats", hub, "edge:secret@")
    await settle(await connect(spoke), await connect(hub, user="b", password="b"))
    logged(sites.spoke("thebes", hub, "a:a@", name="client", waits=False), "Authorization Violation")
    with pytest.raises(Exception, match="Authorization Violation"):
        await connect(hub, user="edge", password="secret")
    reconfigure(hub, config=accounts(""))
    until(lambda: not leafs(hub, "?acc=B"), "the end of the login")


@pytest.mark.parametrize("hub_kind, spoke_kind", MIXED)
async def test_a_spoke_logs_in_with_credentials_or_an_nkey(sites, connect, tmp_path, hub_kind, spoke_kind):
    operator, key = Operator(), Key("U")
    account = Account(operator, limits={"leaf": 1})
    edge = User(account, pub={"deny": ["secret"]})
    trusting = sites.hub(hub_kind, name="trusting", config=operator.config(account))
    keyed = sites.hub(hub_kind, f"authorization {{ nkey: {key.public} }}", name="keyed")
    spoke = sites.start(spoke_kind, "spoke", f"""remotes: [{{ url: "nats://127.0.0.1:{keyed.leaf_port}", nkey: {key.seed} }},
        {{ url: "nats://127.0.0.1:{trusting.leaf_port}", credentials: "{edge.creds(tmp_path)}" }}]""")
    at_spoke = await connect(spoke)
    assert await arrivals(at_spoke, await connect(trusting, **User(account).options()), ["open", "secret"]) == ["open"]
    await settle(at_spoke, await connect(keyed))
    second = sites.start("thebes", "second", f"""remotes: [{{ url: "nats://127.0.0.1:{keyed.leaf_port}", nkey: {Key("U").seed} }},
        {{ url: "nats://127.0.0.1:{trusting.leaf_port}", credentials: "{edge.creds(tmp_path)}" }}]""")
    logged(second, f"{keyed.leaf_port}: Authorization Violation")
    logged(second, f"to 127.0.0.1:{trusting.leaf_port}: ")
    assert len(leafs(trusting)) == len(leafs(keyed)) == 1


@pytest.mark.parametrize("hub_kind, spoke_kind", MIXED)
@pytest.mark.parametrize("first", ["", pytest.param("handshake_first: true", marks=pytest.mark.bulk)])
async def test_a_certificate_selects_the_user(sites, connect, hub_kind, spoke_kind, first):
    hub = sites.hub(hub_kind, f"""tls {{ {identity("server")}, {CA}, verify_and_map: true, timeout: 30, {first} }}
                                  authorization {{ timeout: 30, users: [{{ user: "CN=client", account: B }}] }}""", config=accounts(""))
    spoke = sites.spoke(spoke_kind, hub, remote=f'tls {{ {identity("client")}, {CA}, timeout: 30, {first} }}')
    at_hub, at_spoke = await connect(hub, user="b", password="b"), await connect(spoke)
    await settle(at_spoke, at_hub)
    await settle(at_hub, at_spoke)


def test_no_password_goes_to_a_hub_that_is_not_verified(sites):
    hub, plain = sites.hub(leafnodes=f'tls {{ {identity("elsewhere")} }}'), sites.hub(name="plain")
    spoke = sites.start("thebes", "spoke", f"""remotes: [{{ url: "nats://u:p@127.0.0.1:{hub.leaf_port}", tls {{ {CA} }} }},
        {{ url: "tls://u:p@127.0.0.1:{plain.leaf_port}" }}, {{ url: "nats://u:p@127.0.0.1:{plain.port}" }}]""")
    logged(spoke, f"{hub.leaf_port}: TLS handshake error")
    logged(spoke, f"{plain.leaf_port}: TLS handshake error")
    logged(spoke, f"{plain.port}: attempted to connect to wrong port")
    assert leafs(hub) == leafs(plain) == leafs(spoke) == []
    reconfigure(spoke, remotes(hub, more="tls { insecure: true }"))
    assert until(lambda: leafs(spoke), "the connection")[0]["tls"]


@pytest.mark.parametrize("hub_kind, spoke_kind", MIXED)
@pytest.mark.parametrize("scheme", ["ws", "wss"])
async def test_websocket_carries_a_leaf_connection(sites, connect, hub_kind, spoke_kind, scheme):
    port = free_port()
    server, remote = {"ws": ("no_tls: true", ""),
                      "wss": (f'tls {{ {identity("server")} }}', f"tls {{ {CA} }}, ws_compression: true, ws_no_masking: true")}[scheme]
    hub = sites.hub(hub_kind, config=f'websocket {{ listen: "127.0.0.1:{port}", compression: true, {server} }}')
    spoke = sites.start(spoke_kind, "spoke", f'remotes: [{{ url: "{scheme}://127.0.0.1:{port}", {remote} }}]')
    clients = [await connect(hub), await connect(spoke)]
    for near, far in (clients, clients[::-1]):
        sub = await far.subscribe("data")
        await settle(near, far)
        for body in (b"small", bytes(range(256)) * 3000):
            await near.publish("data", body)
            assert (await sub.next_msg(30)).data == body
        await sub.unsubscribe()
    assert leafs(hub)[0]["websocket"] and leafs(spoke)[0]["websocket"]


async def test_a_spoke_without_a_login_is_the_no_auth_user_of_the_websocket_port(sites, connect):
    port = free_port()
    config = accounts("") + f'\nwebsocket {{ listen: "127.0.0.1:{port}", no_tls: true, no_auth_user: b }}'
    hub = sites.hub(config=config)
    spoke = sites.start("thebes", "spoke", f'remotes: [{{ url: "ws://127.0.0.1:{port}" }}]')
    await settle(await connect(spoke), await connect(hub, user="b", password="b"))
    logged(sites.spoke("thebes", hub, name="plain", waits=False), "Authorization Violation")
    reconfigure(hub, config=config)
    assert [leaf["account"] for leaf in leafs(hub)] == ["B"] and hub.log_text().count("Leafnode connection created") == 1
