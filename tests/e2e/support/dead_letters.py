# SPDX-License-Identifier: Apache-2.0
"""A stream S with dead letters, and the requests $JS.API.DLS.* about it."""
import asyncio
import base64

from support.harness import eventually
from support.replicas import RETRIED, request


def settings(**more):
    return {"thebes.dead_letters": "on", **{f"thebes.dead_letters.{key}": str(value) for key, value in more.items()}}


async def add_stream(nc, metadata=None, **config):
    js = nc.jetstream(timeout=20)
    await js.add_stream(name="S", subjects=["s.>"], metadata=settings() if metadata is None else metadata, **config)
    return js


async def add_group(js, name, **config):
    await js.add_consumer("S", durable_name=name, **{"ack_policy": "explicit", "ack_wait": 600, "max_ack_pending": -1, **config})
    return await js.pull_subscribe_bind(name, "S")


async def fill(js, count):
    for at in range(0, count, 200):
        await asyncio.gather(*(js.publish("s.a", b"m%d" % i) for i in range(at, min(at + 200, count))))


async def fetch(sub, count):
    got = []
    while len(got) < count:
        got += await sub.fetch(min(count - len(got), 500), timeout=30)
    return got


async def refuse(nc, messages, reason="no"):
    """Returns when all refusals are applied."""
    for m in messages[:-1]:
        await nc.publish(m.reply, f"+TERM {reason}".encode())
    await nc.request(messages[-1].reply, f"+TERM {reason}".encode(), timeout=30)


async def dls(nc, verb, **body):
    return await request(nc, f"DLS.{verb}.S", body, timeout=30)


async def done(nc, verb, **body):
    answer = await dls(nc, verb, **body)
    assert "error" not in answer, answer
    return answer


async def error_of(nc, verb, **body):
    return (await dls(nc, verb, **body))["error"]["err_code"]


async def letters(nc, **filters):
    found, page = [], {"next": 1}
    while "next" in page:
        page = await done(nc, "LIST", **{"from": page["next"], "limit": 1000, **filters})
        found += page["dead_letters"]
    return found


async def payload(nc, number):
    return base64.b64decode((await done(nc, "GET", id=number))["message"]["data"])


async def info_when(nc, is_so, what):
    """Asks until a leader answers as wanted."""
    async def ask():
        try:
            return await request(nc, "DLS.INFO.S", timeout=3)
        except RETRIED as e:
            return {"error": repr(e)}
    return await eventually(ask, lambda info: "error" not in info and is_so(info), what)


async def count_is(nc, count):
    return await info_when(nc, lambda info: info["count"] == count, f"{count} dead letters")


async def finished_job(nc):
    return (await info_when(nc, lambda info: info["job"]["state"] != "running", "the end of the job"))["job"]
