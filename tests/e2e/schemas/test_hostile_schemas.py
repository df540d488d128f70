# SPDX-License-Identifier: Apache-2.0
"""Hostile schemas and documents of all types go through a running server, by the API and by the subjects of Memphis. Each request gets its answer.

With THEBES_TEST_FULL there are 10,000 cases, up to the limits of size. THEBES_HOSTILE_CASES and THEBES_HOSTILE_SEED select other cases.
tests/bench/limits measures the turns of the loop under the same loads."""
import asyncio
import collections
import json
import os
import random
import urllib.request

import pytest

from support import harness
from support.hostile_schemas import TYPES, Generator
from support.memphis_wire import Web
from support.memphis_wire import login as login  # a fixture

FULL = bool(os.environ.get("THEBES_TEST_FULL"))
pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.timeout(7200 if FULL else 600)]

IS_LARGE = FULL and not harness.is_sanitized()
CASES, FIRST_SEED = int(os.environ.get("THEBES_HOSTILE_CASES", 10_000 if FULL else 34)), int(os.environ.get("THEBES_HOSTILE_SEED", 0))
SIZE_BITS_MAX, BURST_MAX, ACCOUNT_BYTES_MAX = 19, 24, 32 * 2**20
CLIENTS = 4
PAYLOAD_BYTES_MAX = 2**20 - 1024  # leaves space for the other members of a request
VIOLATION, UNCHECKED, INVALID, INCOMPATIBLE, LIMIT, INVALID_JSON = 15100, 15101, 15105, 15107, 15109, 10025
SMALL_JOURNAL = "journal { slot_size: 8MB, slot_count: 4 }"
CONFIG = """
http: "127.0.0.1:-1"
memphis { enabled: true, http: "127.0.0.1:-1" }
authorization { user: root, password: memphis }
"""


def with_text(key, text, is_ascii=False, **members):
    """Returns a request with the text, which is shortened if it must be. Invalid UTF-8 is sent as it is, or as escaped surrogates."""
    while True:
        body = json.dumps({**members, key: text.decode(errors="surrogateescape")}, ensure_ascii=is_ascii).encode(errors="surrogateescape")
        if len(body) <= PAYLOAD_BYTES_MAX:
            return body
        text = text[:len(text) * 3 // 4]


class Bench:
    """A server and, if there is a TurnMeter, the longest turn of its loop for each kind of step."""

    def __init__(self, make_server, journal="", meter=None):
        self.server = make_server(config=journal + CONFIG, jetstream=True, env=meter.env if meter else {})
        self.meter, self.longest, self.outcomes = meter, {}, collections.Counter()

    async def step(self, name, case, action):
        """A long turn is charged to the next step that ends, which may be that of another client."""
        result = await action
        if self.meter:
            self.longest[name] = max(self.longest.get(name, (0, "")), (self.meter.take_longest_ms(), case))
        return result

    def histograms(self):
        with urllib.request.urlopen(f"{self.server.monitoring}/varz", timeout=30) as page:
            return json.load(page)["thebes"]["histograms"]


@pytest.fixture
def bench(make_server):
    return Bench(make_server, "" if FULL else SMALL_JOURNAL)


class Story:
    """The life of one schema and its station."""

    def __init__(self, bench, wire, case):
        self.bench, self.wire, self.case = bench, wire, case
        self.name, self.random = f"s{case.seed}", random.Random(case.seed)

    def step(self, name, action):
        return self.bench.step(name, f"seed {self.case.seed} ({self.case.family})", action)

    async def request(self, name, subject, body):
        return (await self.step(name, self.wire.nc.request(subject, body, timeout=60))).data

    async def api(self, verb, body=None, may_fail_with=(), suffix=""):
        data = body if isinstance(body, bytes) else json.dumps(body).encode() if body else b""
        answer = json.loads(await self.request(verb, f"$JS.API.{verb}.{self.name}{suffix}", data))
        assert "error" not in answer or answer["error"]["err_code"] in may_fail_with, (self.case.seed, answer)
        return answer

    async def control(self, subject, **members):
        return await self.request(subject, f"$memphis_{subject}", json.dumps({"name": self.name, "station_name": self.name, **members}).encode())

    async def publish(self, is_enforced):
        document = self.case.document[:PAYLOAD_BYTES_MAX]
        error = json.loads(await self.request("publish", f"{self.name}$1.final", document)).get("error")
        assert not error or error["err_code"] in (VIOLATION, UNCHECKED), (self.case.seed, error)
        assert error or not (is_enforced and self.case.is_never_valid), f"the document of seed {self.case.seed} is stored"
        self.bench.outcomes["documents " + ("stored" if not error else "rejected" if error["err_code"] == VIOLATION else "not checked")] += 1

    async def add(self, text, **members):
        body = with_text("content", text, self.random.random() < 0.5, schema_type=self.case.type, **members)
        refusals = (INVALID, INCOMPATIBLE, LIMIT) + ((INVALID_JSON,) if b"\0" in text else ())
        answer = await self.api("SCHEMA.ADD", body, refusals)
        self.bench.outcomes["versions " + {None: "added", INCOMPATIBLE: "incompatible"}.get(answer.get("error", {}).get("err_code"), "refused")] += 1
        return answer.get("version")

    async def through_the_api(self):
        if not await self.add(self.case.schema):
            return False
        mode = self.random.choice(("enforce", "dead-letter", "observe"))
        await self.api("STREAM.CREATE", {"name": f"{self.name}$1", "subjects": [f"{self.name}$1.>"]}, suffix="$1")
        await self.api("SCHEMA.ATTACH", {"schema": self.name, "mode": mode})
        await self.publish(mode != "observe")
        version = await self.add(self.case.next_version) or await self.add(self.case.next_version, skip_compatibility=True)
        await self.add(self.case.other_version)
        await self.api("SCHEMA.ACTIVATE", {"version": version or 1})
        await self.publish(False)
        assert (await self.api("SCHEMA.INFO"))["active_version"] == (version or 1)
        await self.api("SCHEMA.DETACH")
        await self.api("STREAM.DELETE", suffix="$1")
        return True

    async def create_as_an_sdk(self, text):
        body = with_text("schema_content", text, self.random.random() < 0.5, name=self.name, type=self.case.type)
        error = json.loads(await self.request("schema_creations", "$memphis_schema_creations", body))["error"]
        self.bench.outcomes["versions refused" if error else "versions added"] += 1
        return not error

    async def as_an_sdk(self):
        if not await self.create_as_an_sdk(self.case.schema):
            return False
        pushes = await self.wire.nc.subscribe(f"$memphis_schema_updates_{self.name}")
        assert await self.control("station_creations", partitions_number=1) == b""
        assert await self.control("schema_attachments") == b""
        await self.step("push", pushes.next_msg(timeout=60))
        for subject in ("producer_creations", "consumer_creations"):
            assert json.loads(await self.control(subject, req_version=4))["schema_update"]["type"] == self.case.type
        await self.publish(True)
        report = {"station_name": self.name, "validation_error": "hostile", "message": {"data": self.case.document[:PAYLOAD_BYTES_MAX // 2].hex()}}
        assert await self.request("schemaverse_dls", "$memphis_schemaverse_dls", json.dumps(report).encode()) == b""
        if await self.create_as_an_sdk(self.case.next_version):
            await self.step("rollBackVersion", asyncio.to_thread(self.activate_over_http))
            await self.step("push", pushes.next_msg(timeout=60))
        assert await self.control("station_destructions") == b""  # with the schema attached
        await pushes.unsubscribe()
        return True

    def activate_over_http(self):
        Web(self.bench.server).call("PUT", "schemas/rollBackVersion", schema_name=self.name, version_number=2)


async def send_hostile_cases(bench, login, count, size_bits):
    generator, seeds = Generator(size_bits), iter(range(FIRST_SEED, FIRST_SEED + count))

    async def client():
        wire = await login(bench.server)
        for seed in seeds:
            story = Story(bench, wire, generator.case(seed))
            if await (story.as_an_sdk() if seed % 2 else story.through_the_api()):
                await story.api("SCHEMA.DELETE")
                bench.outcomes[f"{story.case.type} schemas"] += 1

    try:
        await asyncio.gather(*(client() for _ in range(CLIENTS)))
    finally:
        generator.end()
    assert (await (await login(bench.server)).api("SCHEMA.LIST"))["total"] == 0
    assert all(bench.outcomes[what] for what in ("documents stored", "documents rejected", "versions refused", *(f"{kind} schemas" for kind in TYPES)))


async def send_large_requests(bench, login, count):
    """Requests about schemas wait for each other, and must not all be parsed in the turn in which the first one ends."""
    wire = await login(bench.server)
    text = json.dumps({"title": "\"é" * 60_000}).encode()
    nested = {"enum": [0] * 300_000}  # a mistake of users: the schema as an object, not as a text

    async def burst(name, subject, bodies):
        replies = await bench.step(name, f"{len(bodies)} at once", asyncio.gather(*(wire.nc.request(subject, body, timeout=60) for body in bodies)))
        return [json.loads(reply.data) for reply in replies]

    good, wrong_type = (with_text("content", text, schema_type=kind) for kind in ("json", "none"))
    added, *refused = await burst("ADD, wrong type", "$JS.API.SCHEMA.ADD.large", [good] + [wrong_type] * count)
    assert added["version"] == 1 and {answer["error"]["err_code"] for answer in refused} == {INVALID}
    for name, body in (("object", json.dumps({"content": nested}).encode()), ("cut", good[:-1])):
        assert {answer["error"]["err_code"] for answer in await burst(f"ADD, {name}", "$JS.API.SCHEMA.ADD.large", [body] * count)} == {INVALID_JSON}
        assert all(answer["error"] for answer in await burst(f"schema_creations, {name}", "$memphis_schema_creations", [body] * count))
    again = with_text("schema_content", text, name="large", type="json")
    assert all("already exists" in answer["error"] for answer in await burst("schema_creations", "$memphis_schema_creations", [again] * count))
    assert {answer["content"] for answer in await burst("INFO", "$JS.API.SCHEMA.INFO.large", [b""] * count)} == {text.decode()}
    assert await wire.station("s", partitions_number=2, schema_name="large") == ""
    for subject in ("producer_creations", "consumer_creations"):
        answers = await burst(subject, f"$memphis_{subject}", [b'{"name":"n","station_name":"s","req_version":4}'] * count)
        assert {answer["schema_update"]["active_version"]["schema_content"] for answer in answers} == {text.decode()}


async def fill_account(bench, login, total_bytes):
    """Covers the checkpoint of the catalogue, many slow documents at once, and freeing many compiled schemas together."""
    wire = await login(bench.server)
    properties = {f"p{n}": {"minimum": n} for n in range(9000)}
    text = json.dumps({"properties": properties, "pattern": "^(a+)+$", "title": "x" * 240_000}).encode()
    names = [f"s{n}" for n in range(total_bytes // len(text))]

    async def for_all(name, action):
        return await bench.step(name, f"{len(names)} at once", asyncio.gather(*map(action, names)))

    def checkpoint_count():
        return bench.histograms().get("log_round", {}).get("count", 0)

    async def checkpoint():
        before = checkpoint_count()
        await wire.station(f"after{before}")  # a change of the catalogue is followed by a checkpoint
        await asyncio.to_thread(harness.until, lambda: checkpoint_count() > before, "a checkpoint", pause=0.5)

    assert set(await for_all("add", lambda name: wire.schema(name, "json", text.decode()))) == {""}
    await bench.step("checkpoint", "after them", checkpoint())
    await wire.nc.close()
    bench.server.again()
    wire = await login(bench.server)
    assert {answer["content"] for answer in await for_all("read after a restart", lambda name: wire.api(f"SCHEMA.INFO.{name}"))} == {text.decode()}
    assert set(await for_all("create", lambda name: wire.station(name, schema_name=name))) == {""}
    for document in (b'"%s!"' % (b"a" * 18), json.dumps(dict.fromkeys(properties, 0)).encode()):
        assert all("error" in ack for ack in await for_all("publish", lambda name: wire.publish(f"{name}$1.final", document)))
    assert set(await for_all("destroy", lambda name: wire.ask("station_destructions", {"station_name": name}))) == {""}
    assert all(answer["success"] for answer in await for_all("delete", lambda name: wire.api(f"SCHEMA.DELETE.{name}")))
    await bench.step("checkpoint", "at the end", checkpoint())


async def test_hostile_schemas_and_documents_neither_end_nor_stall_the_server(bench, login):
    await send_hostile_cases(bench, login, CASES, SIZE_BITS_MAX if IS_LARGE else 4)


async def test_many_large_requests_at_once_are_all_answered(bench, login):
    await send_large_requests(bench, login, BURST_MAX if IS_LARGE else 2)


@pytest.mark.skipif(not IS_LARGE, reason="only with THEBES_TEST_FULL, without sanitizers")
async def test_an_account_full_of_large_schemas_does_not_stall_the_server(bench, login):
    await fill_account(bench, login, ACCOUNT_BYTES_MAX)
