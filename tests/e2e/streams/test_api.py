# SPDX-License-Identifier: Apache-2.0
"""Every request of $JS.API with valid and invalid content: the expected error codes are in api_answers.txt. Also the format of the replies."""
import json
from pathlib import Path

import pytest

pytestmark = pytest.mark.jetstream


def rows():
    for line in Path(__file__).with_name("api_answers.txt").read_text().splitlines():
        if line and not line.startswith("#"):
            code, subject, body = (part.strip() for part in line.split("|", 2))
            yield int(code), subject, body


def code_of(msg):
    if msg.headers and "Status" in msg.headers:
        return int(msg.headers["Status"])
    return json.loads(msg.data).get("error", {}).get("err_code", 0)


async def test_error_codes(nc):
    played = 0
    for code, subject, body in rows():
        headers = None
        if subject.startswith("PUB "):
            _, subject, *header = subject.split(" ")
            headers = dict([header[0].split(":")]) if header else None
        else:
            subject = "$JS.API." + subject
        got = code_of(await nc.request(subject, body.encode(), timeout=10, headers=headers))
        assert got == code, f"request {played}: {subject} {body}"
        played += 1
    assert played > 200


async def ask(nc, request, body=b""):
    return json.loads((await nc.request("$JS.API." + request, body, timeout=10)).data)


async def test_paging(nc):
    for i in range(260):
        await ask(nc, f"STREAM.CREATE.n{i:03}", json.dumps({"name": f"n{i:03}", "storage": "memory"}).encode())
    page = await ask(nc, "STREAM.LIST")
    assert (page["total"], page["offset"], page["limit"], len(page["streams"])) == (260, 0, 256, 256)
    page = await ask(nc, "STREAM.LIST", b'{"offset":256}')
    assert [s["config"]["name"] for s in page["streams"]] == [f"n{i:03}" for i in range(256, 260)]
    page = await ask(nc, "STREAM.NAMES", b'{"offset":259}')
    assert (page["total"], page["offset"], page["limit"], page["streams"]) == (260, 259, 1024, ["n259"])
    page = await ask(nc, "STREAM.NAMES", b'{"offset":1000}')
    assert (page["offset"], page["streams"]) == (260, None)


async def test_requests_for_a_stream_hold_one_after_the_other(nc):
    """A client can use or create an object again before it has received the reply to its first request."""
    consumer = b'{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}'
    requests = [("STREAM.CREATE.S", b'{"name":"S","subjects":["a"]}'), ("CONSUMER.CREATE.S.c", consumer), ("STREAM.INFO.S", b""),
                ("STREAM.UPDATE.S", b'{"name":"S","subjects":["a","b"]}'), ("STREAM.DELETE.S", b""),
                ("STREAM.CREATE.S", b'{"name":"S","subjects":["b"]}'), ("STREAM.DELETE.S", b""),
                ("STREAM.CREATE.T", b'{"name":"T","subjects":["b","c"]}'), ("STREAM.INFO.T", b"")]
    answers = await nc.subscribe("answers")
    for request, body in requests:
        await nc.publish("$JS.API." + request, body, reply="answers")
    for _ in requests:
        assert "error" not in json.loads((await answers.next_msg(timeout=10)).data)
    assert (await ask(nc, "STREAM.NAMES"))["streams"] == ["T"]
    assert "error" not in json.loads((await nc.request("b", b"x", timeout=10)).data)
