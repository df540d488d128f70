# SPDX-License-Identifier: Apache-2.0
"""The resolvers URL and cache, and an authorization service behind a leaf connection."""
import asyncio
import http.server
import ssl
import threading
import time

import pytest
from nats.js.errors import APIError

from support.harness import ROOT, eventually, until
from support.jwt_tools import JETSTREAM, Account, Key, Operator, Raw, User, login_error
from support.leaf_sites import Sites
from support.replicas import Nodes, all_current, lead_at, publish, request
from test_callout import REFUSED, Service

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests/wire/certs"


@pytest.fixture
def account_server():
    """Serves .jwts over TLS, to clients with a certificate. With .is_down it answers 503, also after it has served the account .last."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            account = self.path.removeprefix("/accounts/")
            text = server.jwts.get(account, "").encode()
            self.send_response(401 if self.headers["Authorization"] != "Basic YTpiQA==" else 503 if server.is_down else 200 if text else 404)
            server.is_down |= account == server.last
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=CERTS / "ca.pem")
    context.load_cert_chain(CERTS / "server.pem", CERTS / "server-key.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    server.socket, server.jwts, server.is_down = context.wrap_socket(server.socket, server_side=True), {}, False
    server.last = None
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield server
    server.shutdown()
    server.server_close()


def url_config(operator, account_server):
    return f"""operator: "{operator.jwt}"
        resolver: URL(https://a:b%40@localhost:{account_server.server_port}/accounts)
        resolver_tls {{ cert_file: "{CERTS}/client.pem", key_file: "{CERTS}/client-key.pem", ca_file: "{CERTS}/ca.pem" }}\n"""


def errors_of(server, users):
    """The logins wait at the same time."""
    connections = [Raw(server, user, waits=False) for user in users]
    errors = [next(iter(connection.sync()), None) for connection in connections]
    for connection in connections:
        connection.close()
    return errors


async def test_url_resolver_admits_only_what_the_operator_has_signed(make_server, account_server, connect):
    operator = Operator()
    shop, late, swapped, unknown, foreign = [Account(operator) for _ in range(4)] + [Account(Key("O"))]
    expired = Account(operator, claims={"iat": 1, "exp": 2})
    account_server.jwts = {a.public: a.jwt for a in (operator.system, shop, foreign, expired)} | {swapped.public: shop.jwt}
    config = url_config(operator, account_server)
    server, distrustful = make_server(config=config), make_server(config=config.replace("/ca.pem", "/elsewhere.pem"))
    doubted = Raw(distrustful, User(shop), waits=False)
    until(lambda: login_error(server, User(shop)) is None, "the first login")
    await (await connect(server, **User(shop).options())).flush()
    assert errors_of(server, map(User, (swapped, unknown, foreign, expired))) == [REFUSED] * 4
    with doubted:
        assert doubted.sync()[0] == REFUSED

    account_server.jwts |= {late.public: late.jwt, expired.public: expired.edit().jwt}
    account_server.is_down = True
    assert errors_of(server, map(User, (shop, late))) == [None, REFUSED]
    account_server.is_down = False
    until(lambda: errors_of(server, map(User, (late, expired))) == [None, None], "the end of the outage")

    ann = User(shop, claims={"iat": int(time.time()) - 9})
    with Raw(server, ann) as revoked, Raw(server, User(operator.system)) as system:
        shop.edit(claims={"iat": int(time.time()) + 1}, revocations={ann.public: int(time.time())})
        assert system.request(f"$SYS.REQ.ACCOUNT.{shop.public}.CLAIMS.UPDATE", shop.jwt)["data"]["code"] == 200
        assert revoked.next_error() == "User Authentication Revoked"
    assert server.stop() == 0


@pytest.mark.jetstream
async def test_leaders_serve_an_account_that_only_the_node_of_the_client_could_fetch(make_server, account_server, connect):
    operator = Operator()
    nodes = Nodes(make_server, config=url_config(operator, account_server)).start()
    for node in nodes.nodes:  # two of them do not lead the catalogue
        shop = Account(operator, limits={**JETSTREAM, "streams": 1})
        account_server.jwts[shop.public], account_server.last, account_server.is_down = shop.jwt, shop.public, False
        nc = await connect(node, **User(shop).options())
        assert "error" not in await request(nc, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3}, timeout=30)
        assert (await request(nc, "STREAM.CREATE.T", {"name": "T"}, timeout=30))["error"]["err_code"] == 10027


@pytest.mark.bulk
@pytest.mark.jetstream
async def test_a_node_that_starts_during_an_outage_keeps_limits_and_revocations(make_server, account_server, connect):
    operator = Operator()
    limits = {**JETSTREAM, "disk_storage": 20_000}
    shop, removed = Account(operator, limits=limits, claims={"iat": 5}), Account(operator, limits=JETSTREAM)
    ann, revoked = User(shop), User(shop, claims={"iat": 6})
    account_server.jwts = {a.public: a.jwt for a in (operator.system, shop, removed)}
    nodes = Nodes(make_server, config=url_config(operator, account_server) + "healing { balance_leaders: false }").start()
    nc, other = await connect(nodes[0], **ann.options()), await connect(nodes[0], **User(removed).options())
    js = nc.jetstream(timeout=30)
    await other.jetstream(timeout=30).add_stream(name="S", num_replicas=3)
    await js.add_stream(name="S", num_replicas=3)
    await js.add_stream(name="M", mirror={"name": "S"}, num_replicas=3)
    with Raw(nodes[0], User(operator.system)) as system:  # the account server does not get this JWT
        system.request(f"$SYS.REQ.ACCOUNT.{shop.public}.CLAIMS.UPDATE", shop.edit(limits, revocations={revoked.public: 7}).jwt, count=3)

    account_server.is_down = True
    nodes[1].again()
    until(lambda: errors_of(nodes[1], [ann, User(removed)]) == ["closed"] * 2, "JWTs that admit no login")
    for name in "SM":
        await all_current(nc, name)
        await lead_at(nc, "n1", name)
    await publish(js, "S", "first")
    await eventually(lambda: js.stream_info("M"), lambda info: info.state.messages == 1, "the message in the mirror")
    with pytest.raises(APIError, match="resource limits exceeded"):
        for _ in range(30):
            await js.publish("S", b"x" * 1000)

    del account_server.jwts[removed.public]
    account_server.is_down = False
    until(lambda: errors_of(nodes[1], [ann, revoked, User(removed)]) == [None, REFUSED, REFUSED], "the end of the outage")
    assert nodes[1].stop() == 0


@pytest.mark.bulk
@pytest.mark.parametrize("kind", ["thebes", "nats"])
def test_cache_resolver_follows_a_full_one_behind_a_leaf_connection(make_server, tmp_path, kind):
    operator, sites = Operator(), Sites(make_server)
    shop, gone = Account(operator, claims={"iat": 5}), Account(operator, claims={"iat": 5})
    journal = "journal { slot_size: 1MB, slot_count: 4 }" if kind == "thebes" else ""
    hub = sites.start(kind, "hub", config=operator.config(resolver=f'{{ type: full, dir: "{tmp_path}/full", allow_delete: true }}') + journal, listens=True)
    remote = f'remotes: [{{ url: "nats://127.0.0.1:{hub.leaf_port}", account: {operator.system.public}, creds: "{User(operator.system).creds(tmp_path)}" }}]'

    def ask_hub(subject, text):
        with Raw(hub, User(operator.system)) as system:
            until(lambda: "data" in system.request(subject, text), subject)
    for account in (shop, gone):
        ask_hub("$SYS.REQ.CLAIMS.UPDATE", account.jwt)
    edge = sites.start("thebes", "edge", remote, operator.config(resolver=f'{{ type: cache, dir: "{tmp_path}/cache", ttl: "3s" }}'))
    ann = User(shop, claims={"iat": 6})
    until(lambda: errors_of(edge, [ann, User(gone), User(Account(operator))]) == [None, None, REFUSED], "the accounts of the hub")
    with Raw(edge, User(gone)) as deleted:
        ask_hub("$SYS.REQ.CLAIMS.DELETE", operator.issue(None, operator.public, {"accounts": [gone.public]}))
        assert deleted.next_error() == "Account Authentication Expired"

    # The edge misses a revocation. It admits nobody after the ttl, and learns of it when the hub is back.
    with Raw(edge, ann) as revoked:
        hub.kill()
        until(lambda: login_error(edge, User(shop)) == "closed", "the end of the ttl")
        (tmp_path / "full" / f"{shop.public}.jwt").write_text(shop.edit(revocations={ann.public: 7}).jwt)
        hub.start()
        until(lambda: login_error(edge, User(shop)) is None, "the hub's return")
        assert revoked.next_error() == "User Authentication Revoked"
    assert edge.stop() == 0


@pytest.mark.bulk
@pytest.mark.jetstream
@pytest.mark.parametrize("newer", ["first copy", "later copy", "push"])
async def test_lagging_source_keeps_confirming_a_newer_jwt(make_server, connect, tmp_path, newer):
    operator = Operator()
    shop = Account(operator, claims={"iat": 5})
    ann, revoked, old = User(shop), User(shop, claims={"iat": 6}), shop.jwt
    new = shop.edit(revocations={revoked.public: 7}).jwt
    nodes = Nodes(make_server, config=operator.config(resolver=f'{{ type: cache, dir: "{tmp_path}/cache", ttl: "1s" }}')).start()
    system, ahead = await connect(nodes[0], **User(operator.system).options()), nodes[0].info()["server_id"]
    jwts = {ahead: new} if newer == "first copy" else {}

    async def answer(m):
        await m.respond(jwts.get(m.reply.split(".")[2], old).encode())

    async def expect(node, errors):
        await eventually(lambda: asyncio.to_thread(errors_of, node, [ann, revoked]), lambda found: found == errors, "the logins", seconds=15)

    await system.subscribe(f"$SYS.REQ.ACCOUNT.{shop.public}.CLAIMS.LOOKUP", cb=answer)
    if newer == "first copy":
        await expect(nodes[0], [None, REFUSED])
    else:
        await expect(nodes[1], [None, None])
    if newer == "later copy":
        jwts[ahead] = new
    if newer == "push":
        await system.request(f"$SYS.REQ.ACCOUNT.{shop.public}.CLAIMS.UPDATE", new.encode(), 30)
    await expect(nodes[1], [None, REFUSED])
    await asyncio.sleep(1.5)  # beyond the ttl
    await expect(nodes[1], [None, REFUSED])


def heard_by(listener, speaker):
    """Returns when the speaker's server has the earlier subscriptions of the listener, and the listener the speaker's earlier messages."""
    subject = Key("U").public
    listener.sync(f"SUB {subject} {subject}\r\n")
    until(lambda: speaker.sync(f"PUB {subject} 0\r\n\r\n") + listener.sync() or any(m[0] == subject for m in listener.messages), "the interest")
    listener.sync(f"UNSUB {subject}\r\n")
    listener.messages = [m for m in listener.messages if m[0] != subject]


@pytest.mark.parametrize("kind, dials", [("thebes", False), *(pytest.param(*case, marks=pytest.mark.bulk) for case in [("nats", False), ("nats", True), ("thebes", True)])])
def test_authorization_service_behind_a_leaf_connection(make_server, kind, dials):
    issuer, sites = Key("A"), Sites(make_server)
    callout = f"""accounts {{ AUTH {{ users: [{{ user: own, password: p }}] }}, SHOP {{}} }}
        authorization {{ timeout: 30, auth_callout {{ issuer: {issuer.public}, account: AUTH, auth_users: [own] }} }}"""
    if dials:
        far = sites.start(kind, "far", listens=True)
        server = sites.start("thebes", "near", f'remotes: [{{ url: "nats://127.0.0.1:{far.leaf_port}", account: AUTH }}]', callout)
    else:
        server = sites.start("thebes", "near", "authorization { user: link, password: p, account: AUTH }", callout, listens=True)
        far = sites.start(kind, "far", f'remotes: [{{ url: "nats://link:p@127.0.0.1:{server.leaf_port}" }}]')
    with Service(far, issuer) as service, Raw(server, user="own", **{"pass": "p"}) as own:
        heard_by(service, own)
        with service.login(server, fields={"user": "ann", "pass": "secret"}, user={"aud": "SHOP"}) as ann, service.login(server, error="no") as bob:
            assert (ann.error, bob.error) == (None, REFUSED)


def test_another_leaf_connection_in_the_account_of_the_service_gets_no_password(make_server):
    issuer, sites = Key("A"), Sites(make_server)
    server = sites.start("thebes", "near", "authorization { user: link, password: p }", f"""
        authorization {{ timeout: 30, users: [{{ user: own, password: p }}], auth_callout {{ issuer: {issuer.public}, auth_users: [own] }} }}""", listens=True)
    far = sites.start("thebes", "far", f'remotes: [{{ url: "nats://link:p@127.0.0.1:{server.leaf_port}" }}]')
    with Service(server, issuer, user="own", **{"pass": "p"}) as service, Raw(far) as spy:
        spy.sync("SUB $SYS.REQ.USER.* 1\r\nSUB $SYS._INBOX.> 2\r\n")
        heard_by(spy, service)
        with service.login(server, fields={"user": "ann", "pass": "secret"}, user={"aud": "$G"}) as ann:
            heard_by(spy, service)
            assert ann.error is None and spy.messages == []
