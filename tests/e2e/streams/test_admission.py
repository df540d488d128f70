# SPDX-License-Identifier: Apache-2.0
"""The checks of a published message. The same tests pass on the newest nats-server."""
import asyncio
import json

import pytest

pytestmark = pytest.mark.jetstream


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


async def publish_raw(server, *lines):
    """Publishes with these header lines, which may repeat a name, and returns the PubAck."""
    header = "".join(f"{line}\r\n" for line in ("NATS/1.0", *lines, ""))
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(f'CONNECT {{"headers":true,"verbose":false}}\r\nSUB r 1\r\nHPUB a r {len(header)} {len(header)}\r\n{header}\r\n'.encode())
    while not (line := await asyncio.wait_for(reader.readline(), 5)).startswith(b"{"):
        assert line
    writer.close()
    return json.loads(line)


async def test_first_of_repeated_headers_counts(server, nc):
    await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a", "b"], allow_msg_ttl=True, allow_rollup_hdrs=True)
    await nc.request("b", b"kept", timeout=30)
    assert (await publish_raw(server, "Nats-Expected-Last-Sequence: 1", "Nats-Expected-Last-Sequence: 7"))["seq"] == 2
    assert "error" in await publish_raw(server, "Nats-Expected-Last-Subject-Sequence: 7", "Nats-Expected-Last-Subject-Sequence: 2")
    assert "error" in await publish_raw(server, "Nats-Expected-Stream: OTHER", "Nats-Expected-Stream: S")
    assert "error" in await publish_raw(server, "Nats-TTL: soon", "Nats-TTL: 1h")
    assert (await publish_raw(server, "Nats-Rollup: sub", "Nats-Rollup: all"))["seq"] == 3
    assert (await ask(nc, "STREAM.INFO.S"))["state"]["first_seq"] == 1


@pytest.mark.parametrize("limit", [{"max_msgs_per_subject": 1}, {"max_msgs": 2}])
async def test_larger_replacement_counts_against_the_account(make_server, connect, tmp_path, limit):
    """Beyond its limit an account can store nothing, not even the small message that deletes a key."""
    account = "A { users: [{user: a, password: a}], jetstream { max_file: 10000 } }"
    server = make_server(config=f'jetstream {{ store_dir: "{tmp_path}/store" }}\naccounts {{ {account} }}\n')
    nc = await connect(server, user="a", password="a")
    await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a", "b"], **limit)
    for subject, size, err_code in ("a", 1, None), ("b", 1, None), ("a", 8000, None), ("b", 8000, 10002), ("b", 1, None):
        ack = json.loads((await nc.request(subject, b"x" * size, timeout=10)).data)
        assert ack.get("error", {}).get("err_code") == err_code, (subject, size)
