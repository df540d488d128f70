# SPDX-License-Identifier: Apache-2.0
"""The protocols of batches, counters and batched direct gets, for tests."""
import json

from support.replicas import request

SECONDS = 30


async def create(nc, name, **config):
    info = await request(nc, f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], "allow_direct": True, **config}, SECONDS)
    assert "error" not in info, info
    return info


async def send(nc, subject, payload=b"", headers=None):
    answer = await nc.request(subject, payload, headers=headers, timeout=SECONDS)
    return json.loads(answer.data) if answer.data else None


def code(ack):
    return ack.get("error", {}).get("err_code")


def marks(batch, seq, commit=None):
    return {"Nats-Batch-Id": batch, "Nats-Batch-Sequence": str(seq)} | ({"Nats-Batch-Commit": commit} if commit else {})


async def atomic(nc, messages, batch="b", commit="1"):
    """Publishes (subject, payload, headers) as one batch, and returns the answer to the commit."""
    if commit == "eob":
        messages = [*messages, (messages[0][0], b"", {})]
    for seq, (subject, payload, headers) in enumerate(messages[:-1], 1):
        await nc.publish(subject, payload, headers=headers | marks(batch, seq))
    subject, payload, headers = messages[-1]
    return await send(nc, subject, payload, headers | marks(batch, len(messages), commit))


async def direct(nc, stream, **body):
    """Returns the messages of a batched direct get, and the headers of the status that ends them."""
    sub = await nc.subscribe(nc.new_inbox(), pending_bytes_limit=1 << 30)
    await nc.publish(f"$JS.API.DIRECT.GET.{stream}", json.dumps(body).encode(), reply=sub.subject)
    messages = []
    while "Status" not in ((m := await sub.next_msg(timeout=SECONDS)).headers or {}):
        messages.append(m)
    await sub.unsubscribe()
    return messages, m.headers


def seqs(messages):
    return [int(m.headers["Nats-Sequence"]) for m in messages]


class Fast:
    """A publisher of one fast batch."""
    START, APPEND, COMMIT, EOB, PING = range(5)

    def __init__(self, nc, subject, gaps="fail", flow=2, batch="f"):
        self.nc, self.subject, self.inbox = nc, subject, nc.new_inbox()
        self.prefix = f"{self.inbox}.{batch}.{flow}.{gaps}"
        self.sub = None

    async def send(self, seq, op, payload=b"", headers=None):
        self.sub = self.sub or await self.nc.subscribe(f"{self.inbox}.>")
        await self.nc.publish(self.subject, payload, reply=f"{self.prefix}.{seq}.{op}.$FI", headers=headers)

    async def answer(self):
        return json.loads((await self.sub.next_msg(timeout=SECONDS)).data)
