# SPDX-License-Identifier: Apache-2.0
"""Sends the same random batches, increments and direct gets to Thebes and to nats-server, and compares the answers."""
import json
import random

import pytest

from support import harness
from support.batching import Fast, create, direct, marks, send
from support.differences import intended
from support.replicas import request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]
PEER = harness.BUILD / "tools" / "bin" / "nats-server-2.15"
CONFIGS = [{}, {"allow_msg_counter": True}, {"allow_rollup_hdrs": True, "max_msgs_per_subject": 5}, {"discard": "new", "max_msgs": 60}]


class Script:
    """The requests of one seed. Each method returns the answers, in a form that can be compared."""

    def __init__(self, nc, name, config, seed):
        self.nc, self.name, self.config, self.random = nc, name, config, random.Random(seed)
        self.number = 0

    def message(self):
        """Has at most one header that can be refused, because the servers check them in different orders."""
        r, counts = self.random, "allow_msg_counter" in self.config
        headers = {"Nats-Incr": r.choice(["+3", "-1", "007", str(r.randint(-10**30, 10**30))])} if counts else {}
        if r.random() < 0.15 and counts:
            headers |= r.choice([{"Nats-Incr": "x"}, {"Nats-Msg-Id": str(r.randrange(9))}, {"Nats-Expected-Last-Sequence": "0"}])
        elif r.random() < 0.2 and not counts:
            headers |= r.choice([{"Nats-Msg-Id": str(r.randrange(9))}, {"Nats-Rollup": "sub"}, {"Nats-Expected-Last-Sequence": str(r.randrange(9))},
                                 {"Nats-Expected-Last-Subject-Sequence": "0"}, {"Nats-Expected-Stream": "other"}, {"Nats-TTL": "5"}])
        return f"{self.name}.{r.randrange(12)}", b"" if counts else r.randbytes(r.randrange(9)), headers

    async def single(self):
        subject, payload, headers = self.message()
        return await send(self.nc, subject, payload, headers or None)

    async def atomic(self):
        r, answers, size = self.random, [], self.random.randint(1, 5)
        for seq in range(1, size + 1):
            subject, payload, headers = self.message()
            commit = r.choice(["1", "1", "1", "eob", "eob", "yes"]) if seq == size else None
            answers.append(await send(self.nc, subject, payload, headers | marks(f"b{self.number}", seq + (r.random() < 0.04), commit)))
        return answers

    async def fast(self):
        r, answers, seq = self.random, [], 0
        fast = Fast(self.nc, f"{self.name}.0", r.choice(["ok", "fail"]), r.randint(1, 3), f"f{self.number}")
        for step in range(size := r.randint(1, 7), -1, -1):
            op = Fast.START if seq == 0 else r.choice([Fast.COMMIT, Fast.EOB]) if step == 0 else r.choice([Fast.APPEND] * 4 + [Fast.PING])
            seq += (op != Fast.PING) + (step < size and r.random() < 0.1)
            _, payload, headers = self.message()
            headers.pop("Nats-Expected-Last-Sequence", None)  # in a fast batch, nats-server's last sequence can be ahead of its stream
            await fast.send(seq, op, payload, headers or None)
            await send(self.nc, f"{self.name}.sync", headers={"Nats-Incr": "1"} if "allow_msg_counter" in self.config else None)
            await request(self.nc, f"STREAM.INFO.{self.name}")
            answers.append([await fast.answer() for _ in range(fast.sub.pending_msgs)])
            if answers[-1] and "count" in answers[-1][-1]:  # for a duplicate, nats-server also sends an ack that the PubAck includes
                answers[-1] = [answer for answer in answers[-1] if answer.get("type") != "ack"]
        await fast.sub.unsubscribe()
        return answers

    async def delete(self):
        return "error" in await request(self.nc, f"STREAM.MSG.DELETE.{self.name}", {"seq": self.random.randint(1, 80)})

    async def get(self):
        r = self.random
        def subject():
            return f"{self.name}.{r.choice(['*', '>', r.randrange(13), r.randrange(13)])}"
        body = r.choice([{"multi_last": [subject() for _ in range(r.randint(1, 3))]}, {"batch": r.randint(1, 9)}])
        for key, value, chance in [("seq", r.randrange(60), 0.6), ("batch", r.randint(1, 30), 0.3), ("max_bytes", r.randint(1, 300), 0.2),
                                   ("next_by_subj", subject(), 0.1 if "multi_last" in body else 0.6), ("up_to_seq", r.randrange(60), 0.4),
                                   ("no_hdr", True, 0.1), ("start_time", "2001-01-01T00:00:00Z", 0.1), ("up_to_time", "2200-01-01T00:00:00Z", 0.1)]:
            if r.random() < chance:
                body[key] = value
        if "up_to_seq" in body:  # beyond the end, the answer of nats-server depends on the kind of storage
            body["up_to_seq"] = min(body["up_to_seq"], (await request(self.nc, f"STREAM.INFO.{self.name}"))["state"]["last_seq"])
        messages, end = await direct(self.nc, self.name, **body)
        if "no_hdr" in body and "multi_last" not in body and intended("direct-get-pending"):
            end.pop("Nats-Num-Pending", None)
        return body, [(m.data, {k: v for k, v in (m.headers or {}).items() if k != "Nats-Time-Stamp"}) for m in messages], end

    async def step(self):
        self.number += 1
        action = self.random.choice([self.single, self.atomic, self.atomic, self.fast, self.delete, self.get, self.get, self.get])
        return action.__name__, await action()


async def test_random_requests_get_the_answers_of_nats_server(make_server, connect):
    clients = [await connect(make_server(jetstream=True, binary=binary)) for binary in (None, PEER)]
    for seed in range(12):
        name, config = f"S{seed}", CONFIGS[seed % len(CONFIGS)]
        for nc in clients:
            await create(nc, name, allow_atomic=True, allow_batched=True, **config)
        ours, theirs = [Script(nc, name, config, seed) for nc in clients]
        for step in range(60):
            got, expected = await ours.step(), await theirs.step()
            assert got == expected, f"seed {seed}, step {step}, {json.dumps(config)}\n{got}\n{expected}"
