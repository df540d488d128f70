# SPDX-License-Identifier: Apache-2.0
"""NATS over WebSocket, with an independent implementation of the frames and with the `nats` command."""
import asyncio
import json
import random
import socket
import ssl
import subprocess
import urllib.request
from urllib.parse import urlsplit

import pytest
from websockets.asyncio.client import connect as open_socket
from websockets.exceptions import ConnectionClosed, InvalidStatus

from support.harness import BUILD, ROOT, eventually, run_client, until
from support.jwt_tools import Raw
from support.replicas import Nodes

CERTS = ROOT / "tests/wire/certs"
NATS = BUILD / "tools/bin/nats"
TLS = f'cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem"'


def block(settings="", tls=None):
    return f'websocket {{ listen: "127.0.0.1:-1"\n{f"tls {{ {tls} }}" if tls else "no_tls: true"}\n{settings} }}\n'


class Session:
    """Speaks the protocol of NATS over a socket of the library."""

    def __init__(self, link):
        self.link, self.rest = link, b""

    async def take(self, count):
        while len(self.rest) < count:
            self.rest += await self.link.recv()
        taken, self.rest = self.rest[:count], self.rest[count:]
        return taken

    async def line(self):
        while b"\r\n" not in self.rest:
            self.rest += await self.link.recv()
        return (await self.take(self.rest.index(b"\r\n") + 2)).strip().decode()

    async def answer(self):
        """Returns the next line that the server does not send by itself."""
        while (line := await self.line()) == "PING" or line.startswith("INFO "):
            self.info = self.info if line == "PING" else json.loads(line[5:])
        return line

    async def log_in(self, **credentials):
        self.info = json.loads((await self.line()).removeprefix("INFO "))
        await self.link.send(f"CONNECT {json.dumps({'verbose': False, **credentials})}\r\nPING\r\n")
        return await self.answer()


async def verdict(server, credentials=None, **options):
    """Returns the status of a refused handshake, or the answer to a login."""
    try:
        async with open_socket(server.websocket, open_timeout=60, proxy=None, **options) as link:
            return await Session(link).log_in(**(credentials or {}))
    except InvalidStatus as refusal:
        return refusal.response.status_code


DENIED = "-ERR 'Authorization Violation'"


@pytest.mark.parametrize("compression", [None, "deflate"])
async def test_messages_pass_in_any_frames(make_server, connect, compression):
    server = make_server("-m", "-1", config=block('compression: true, headers { X-Shop: "one" }'))
    nc = await connect(server)
    plain = await nc.subscribe("a")
    await nc.flush()
    async with open_socket(server.websocket + "/any/path", compression=compression, max_size=None, max_queue=None, proxy=None,
                           additional_headers={"X-Forwarded-For": "192.0.2.7, 10.0.0.1"}) as link:
        assert link.response.headers["X-Shop"] == "one" and bool(link.protocol.extensions) == bool(compression)
        session = Session(link)
        assert await session.log_in() == "PONG"
        assert (session.info["port"], session.info["client_ip"]) == (urlsplit(server.websocket).port, "192.0.2.7")
        await link.send(b"SUB a 1\r\n")
        rng = random.Random(1)
        for payload in (b"", b"x" * 100, rng.randbytes(70_000), b"abc" * 349_000):
            data = b"PUB a %d\r\n%b\r\n" % (len(payload), payload)
            cuts = [0, *sorted(rng.sample(range(1, len(data)), 3)), len(data)]
            await link.send([data[a:b] for a, b in zip(cuts, cuts[1:])])
            await (await link.ping())
            assert await session.answer() == f"MSG a 1 {len(payload)}" and await session.take(len(payload) + 2) == payload + b"\r\n"
            assert (await plain.next_msg(timeout=60)).data == payload
        with urllib.request.urlopen(server.monitoring + "/connz") as page:
            assert sorted(c["type"] for c in json.load(page)["connections"]) == ["nats", "websocket"]
        await asyncio.to_thread(server.stop)
        with pytest.raises(ConnectionClosed) as closed:
            await session.answer()
        assert closed.value.rcvd.code == 1000


async def test_a_small_frame_that_inflates_enormously_needs_little_memory(make_server):
    server = make_server(config=block("compression: true") + "memory_budget: 16MB")
    async with open_socket(server.websocket, proxy=None) as link:
        session = Session(link)
        assert await session.log_in() == "PONG"
        await link.send((b"PUB a 1000000\r\n" + bytes(1_000_000) + b"\r\n") * 60 + b"PING\r\n")
        assert await session.answer() == "PONG"
        await link.send(b"PUB " + b"a" * 50_000_000)
        assert await session.answer() == "-ERR 'maximum control line exceeded'"


def test_the_nats_command_works_over_tls(make_server, tmp_path):
    server = make_server(config=block("compression: true", TLS), jetstream=True)
    assert server.websocket.startswith("wss://") and f"Listening for websocket clients on {server.websocket}" in server.log_text()
    nats = [NATS, "-s", server.websocket, "--tlsca", CERTS / "ca.pem", "object"]
    (tmp_path / "sent").write_bytes(random.Random(2).randbytes(3_000_000))
    run_client([*nats, "add", "files"], server)
    run_client([*nats, "put", "files", tmp_path / "sent", "--name", "a", "--no-progress"], server)
    run_client([*nats, "get", "files", "a", "-O", tmp_path / "got", "--no-progress"], server)
    assert (tmp_path / "got").read_bytes() == (tmp_path / "sent").read_bytes()


async def test_origins(make_server):
    server = make_server(config=block('allowed_origins: ["https://shop.example.com", "http://localhost:3000"]'))
    for origin in (None, "https://shop.example.com", "https://SHOP.example.com:443", "http://localhost:3000"):
        assert await verdict(server, origin=origin) == "PONG", origin
    for origin in ("http://shop.example.com", "https://shop.example.com:8443", "https://shop.example.com.example.org", "null", "http://localhost"):
        assert await verdict(server, origin=origin) == 403, origin
    (server.directory / "server.conf").write_text(block("same_origin: true"))
    server.reload()
    await eventually(lambda: verdict(server, origin="https://shop.example.com"), lambda status: status == 403, "the reload")
    assert await verdict(server, origin=server.websocket.replace("ws:", "http:")) == "PONG"


async def test_cookies_fill_in_for_credentials(make_server):
    users = """authorization { users: [ { user: ann, password: secret }, { user: web, password: secret, allowed_connection_types: WEBSOCKET }
                                        { user: job, password: secret, allowed_connection_types: STANDARD } ] }"""
    server = make_server(config=block("user_cookie: who, pass_cookie: word") + users)

    def cookie(text):
        return {"additional_headers": {"Cookie": text}}

    assert await verdict(server) == DENIED
    assert await verdict(server, **cookie('a=b; who=ann; word="secret"')) == await verdict(server, **cookie("who=web; word=secret")) == "PONG"
    assert await verdict(server, **cookie("who=ann; word=wrong")) == await verdict(server, **cookie("who=job; word=secret")) == DENIED
    assert await verdict(server, {"pass": "wrong"}, **cookie("who=ann; word=secret")) == DENIED


async def test_a_foreign_page_logs_in_with_cookies_only_if_it_is_listed(make_server):
    settings = "token_cookie: key, authorization { token: secret }"
    server, shop = make_server(config=block(settings)), "https://shop.example.com"
    cookie = {"additional_headers": {"Cookie": "key=secret"}}
    for origin in (shop, "null", "http://127.0.0.1:1"):
        assert await verdict(server, origin=origin, **cookie) == 403, origin
    for scheme in ("http:", "https:"):  # the second is behind a proxy
        assert await verdict(server, origin=server.websocket.replace("ws:", scheme), **cookie) == "PONG"
    assert await verdict(server, {"auth_token": "secret"}, origin=shop, additional_headers={"Cookie": "a=b"}) == "PONG"

    (server.directory / "server.conf").write_text(block(f'{settings}, allowed_origins: ["{shop}"]'))
    server.reload()
    await eventually(lambda: verdict(server, origin=shop, **cookie), lambda answer: answer == "PONG", "the reload")


async def test_the_port_has_credentials_of_its_own(make_server, connect):
    server = make_server(config=block('authorization { token: "for pages" }'))
    assert await verdict(server) == await verdict(server, {"auth_token": "other"}) == DENIED
    assert await verdict(server, {"auth_token": "for pages"}) == "PONG"
    async with open_socket(server.websocket, proxy=None) as link:
        session = Session(link)
        assert '"auth_required":true' in await session.line()
        await link.send("SUB > 1\r\nPING\r\n")
        assert await session.answer() == DENIED
    await connect(server)

    users = "authorization { users: [ { user: guest, password: secret } ] }"
    server = make_server(config=block("no_auth_user: guest") + users)
    assert await verdict(server) == "PONG"
    with pytest.raises(Exception, match="Authorization Violation"):
        await connect(server)


@pytest.mark.parametrize("maps", [True, False])
async def test_a_certificate_selects_the_user_only_if_this_port_says_so(make_server, maps):
    verify = f'{TLS}, ca_file: "{CERTS}/ca.pem", '
    other = "" if maps else f"tls {{ {verify} verify_and_map: true }}\n"
    users = 'authorization { users: [ { user: "CN=client" }, { user: ann, password: secret } ] }'
    server = make_server(config=block(tls=verify + ("verify_and_map: true" if maps else "verify: true")) + other + users)
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    context.load_cert_chain(CERTS / "client.pem", CERTS / "client-key.pem")
    assert await verdict(server, ssl=context) == ("PONG" if maps else DENIED)
    if not maps:
        assert await verdict(server, {"user": "ann", "pass": "secret"}, ssl=context) == "PONG"


def test_a_handshake_has_a_time_limit(make_server):
    server = make_server(config=block('handshake_timeout: "50ms"'))
    with socket.create_connection(("127.0.0.1", urlsplit(server.websocket).port), timeout=60) as raw:
        raw.sendall(b"GET / HTTP/1.1\r\n")
        until(lambda: raw.recv(4096) == b"", "the end of the connection")


@pytest.mark.parametrize("config, message", [
    ("websocket { port: 8080 }", "websocket requires TLS configuration"),
    (block('allowed_origins: "shop.example.com"'), "expected a site such as"),
    (block('headers { Upgrade: "no" }'), "a header that the handshake does not set itself"),
])
def test_wrong_settings_are_named(server, tmp_path, config, message):
    (tmp_path / "wrong.conf").write_text(config)
    done = subprocess.run([server.binary, "server", "-t", "-c", tmp_path / "wrong.conf"], capture_output=True, text=True)
    assert done.returncode == 1 and message in done.stderr


async def test_clients_learn_the_websocket_addresses_of_the_nodes_that_are_up(make_server):
    nodes = Nodes(make_server, config=block()).start()
    addresses = [urlsplit(node.websocket).netloc for node in nodes.nodes]
    async with open_socket(nodes[0].websocket, proxy=None) as link:
        session = Session(link)
        await session.log_in(protocol=1)

        async def announced(wanted):
            while sorted(session.info["connect_urls"]) != sorted(wanted):
                if (line := await session.line()).startswith("INFO "):
                    session.info = json.loads(line[5:])

        await asyncio.wait_for(announced(addresses), 60)
        nodes[2].kill()
        await asyncio.wait_for(announced(addresses[:2]), 60)


async def test_a_join_sends_one_info_to_a_client_of_each_port(make_server):
    nodes = Nodes(make_server, count=2, config=block())
    first = make_server(config=nodes.text(0))
    async with open_socket(first.websocket, proxy=None) as link:
        session = Session(link)
        await session.log_in(protocol=1)
        assert json.loads((await session.line())[5:])["connect_info"]
        with Raw(first) as plain:
            plain.sync()
            second = make_server(config=nodes.text(1))
            while not (line := await session.line()).startswith("INFO "):
                pass
            assert urlsplit(second.websocket).netloc in json.loads(line[5:])["connect_urls"]
            plain.send("PING\r\n")
            infos = [json.loads(line[5:]) for line in iter(plain.read, "PONG") if line.startswith("INFO ")]
            assert [f"127.0.0.1:{second.port}" in info["connect_urls"] for info in infos] == [True]


def test_no_auth_user_may_be_the_own_user_of_the_port(make_server):
    assert make_server(config=block("authorization { user: guest, password: x }, no_auth_user: guest")).stop() == 0
