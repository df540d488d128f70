# SPDX-License-Identifier: Apache-2.0
"""Only the server sets Nats-Stream-Source, because a source reads its position from that header."""
import json
from typing import Any

import pytest

from support.harness import eventually

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
MARK = {"Nats-Stream-Source": "ORIGIN 99 > > in"}
REFUSAL = {"code": 400, "err_code": 10227, "description": "message stream source header is not allowed"}
ACCOUNTS = """accounts {
    A { jetstream: enabled, users: [{ user: a, password: a }], exports: [{ stream: "out.>" }] }
    B { jetstream: enabled, users: [{ user: b, password: b }], imports: [{ stream: { account: A, subject: "out.>" } }] }
}"""


async def request(nc: Any, subject: str, body: object = None, headers: dict[str, str] | None = None) -> Any:
    return json.loads((await nc.request(subject, json.dumps(body).encode(), timeout=30, headers=headers)).data)


async def create(nc: Any, name: str, **config: object) -> None:
    assert "error" not in await request(nc, f"$JS.API.STREAM.CREATE.{name}", {"name": name, **config})


async def test_a_client_may_not_set_it(make_server: Any, connect: Any) -> None:
    nc = await connect(make_server(jetstream=True))
    await create(nc, "S", subjects=["s"], allow_atomic=True)
    batch = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1"}
    for headers in (MARK, {**MARK, **batch, "Nats-Batch-Commit": "1"}):
        assert (await request(nc, "s", headers=headers))["error"] == REFUSAL

    await nc.publish("s", headers=batch)
    await nc.publish("s", headers={**MARK, **batch, "Nats-Batch-Sequence": "2"})
    assert "error" in await request(nc, "s", headers={**batch, "Nats-Batch-Sequence": "3", "Nats-Batch-Commit": "1"})
    assert (await request(nc, "s", headers={"Nats-Stream-Source": ""}))["seq"] == 1


async def test_the_copies_that_the_server_makes_keep_it(make_server: Any, connect: Any) -> None:
    server = make_server(jetstream=True, config=ACCOUNTS)
    a, b = await connect(server, user="a", password="a"), await connect(server, user="b", password="b")
    await create(a, "ORIGIN", subjects=["in"])
    await create(a, "SOURCED", sources=[{"name": "ORIGIN"}], republish={"src": "in", "dest": "out.copy"})
    await create(a, "MIRRORED", mirror={"name": "SOURCED"})
    await create(a, "REPUBLISHED", subjects=["out.>"])
    await create(b, "IMPORTED", subjects=["out.>"])

    await a.publish("out.forged", headers=MARK)
    await request(a, "in")
    for nc, name in [(a, "SOURCED"), (a, "MIRRORED"), (a, "REPUBLISHED"), (b, "IMPORTED")]:
        await eventually(lambda nc=nc, name=name: nc.jetstream().stream_info(name), lambda info: info.state.messages, name)
        assert (await nc.jetstream().get_msg(name, 1)).headers["Nats-Stream-Source"].startswith("ORIGIN 1 "), name
