# SPDX-License-Identifier: Apache-2.0
"""Encrypted callouts, and the client's certificate in the request. The service is the same for Thebes and nats-server."""
import asyncio
import base64
import ctypes
import ctypes.util
import os

import pytest
from nats.errors import Error

from support.harness import ROOT
from support.jwt_tools import UNLIMITED, Key, base32_with_crc, claims_of
from support.leaf_sites import BINARIES
from test_tls_choices import client, files

SODIUM = ctypes.CDLL(ctypes.util.find_library("sodium") or "libsodium.so.23")


class XKey:
    def __init__(self):
        self.secret, public = os.urandom(32), ctypes.create_string_buffer(32)
        assert SODIUM.sodium_init() >= 0 and SODIUM.crypto_scalarmult_base(public, self.secret) == 0
        self.public = base32_with_crc(bytes([23 << 3]) + public.raw)

    def box(self, function, data, nonce, peer, growth):
        result = ctypes.create_string_buffer(len(data) + growth)
        assert function(result, data, ctypes.c_ulonglong(len(data)), nonce, base64.b32decode(peer)[1:33], self.secret) == 0
        return result.raw

    def seal(self, data, peer):
        nonce = os.urandom(24)
        return b"xkv1" + nonce + self.box(SODIUM.crypto_box_easy, data, nonce, peer, 16)

    def open(self, data, peer):
        assert data.startswith(b"xkv1")
        return self.box(SODIUM.crypto_box_open_easy, data[28:], data[4:28], peer, -16)


@pytest.mark.thebes
@pytest.mark.parametrize("kind", ["thebes", "nats"])
async def test_request_is_encrypted_and_has_the_certificates(kind, make_server, connect):
    issuer, xkey = Key("A"), XKey()
    server = make_server(binary=BINARIES[kind], config=f"""
        tls {{ {files("server")}, ca_file: "{ROOT}/tests/wire/certs/ca.pem", verify: true, timeout: 30 }}
        authorization {{ timeout: 30, users: [{{user: service, password: p}}],
            auth_callout {{ issuer: {issuer.public}, auth_users: [service], xkey: {xkey.public} }} }}""")
    service = await connect(server, user="service", password="p", tls=client("client"))
    requests = await service.subscribe("$SYS.REQ.USER.AUTH")
    await service.flush()

    async def log_in(wrap):
        login = asyncio.ensure_future(connect(server, user="ann", password="secret", tls=client("client")))
        m = await requests.next_msg(timeout=30)
        server_xkey = m.headers["Nats-Server-Xkey"]
        request = claims_of(xkey.open(m.data, server_xkey).decode())["nats"]
        assert request["server_id"]["xkey"] == server_xkey and request["connect_opts"]["pass"] == "secret"
        key = request["user_nkey"]
        user = issuer.issue("user", key, UNLIMITED, name="ann", aud="$G")
        await service.publish(m.reply, wrap(issuer.issue("authorization_response", key, {"jwt": user}, aud=request["server_id"]["id"]).encode(), server_xkey))
        await login
        return request["client_tls"]

    tls = await log_in(xkey.seal)
    assert tls["version"] == "1.3" and tls["cipher"].startswith("TLS_")
    assert tls["verified_chains"] == [[(ROOT / f"tests/wire/certs/{name}.pem").read_text() for name in ("client", "ca")]]
    await log_in(lambda answer, peer: answer)
    for wrap in (XKey().seal, lambda answer, peer: xkey.seal(answer, peer)[:44]):
        with pytest.raises(Error, match="Authorization Violation"):
            await log_in(wrap)
