# SPDX-License-Identifier: Apache-2.0
"""Schemas through the API and nats-py: versions, attachments and the schema stage, on one node and on three."""
import asyncio
import itertools
import json
import subprocess
import urllib.request

import pytest
from nats.js.errors import APIError

from support.harness import BUILD, eventually, nth_seq
from support.replicas import RETRIED, Nodes, all_current, lead_at, leader_of, read_all, request, stream_info, wipe

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

VIOLATION, NOT_FOUND, NO_VERSION, BAD_NAME, INVALID, OTHER_TYPE, INCOMPATIBLE, ATTACHED, LIMIT = 15100, *range(15102, 15110)


def up_to(maximum):
    """Returns a schema for objects whose `n` is at most the maximum. A higher one is compatible."""
    return json.dumps({"type": "object", "required": ["n"], "properties": {"n": {"type": "integer", "maximum": maximum}}})


async def ask(nc, subject, **body):
    return await request(nc, subject, body, timeout=30)


async def done(nc, subject, **body):
    answer = await ask(nc, subject, **body)
    assert "error" not in answer, answer
    return answer


async def refused(nc, subject, code, *words, **body):
    error = (await ask(nc, subject, **body))["error"]
    assert error["err_code"] == code and all(word in error["description"] for word in words), error


async def repeated(nc, subject, **body):
    """Repeats a request until leaders are elected."""
    async def once():
        try:
            return await request(nc, subject, body, timeout=12)
        except RETRIED as e:
            return {"error": repr(e)}
    return await eventually(once, lambda answer: "error" not in answer, subject, seconds=60)


async def put(nc, payload, subject="s.a", **options):
    """Returns the sequence, or the description of a violation."""
    data = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
    try:
        return (await nc.jetstream(timeout=30).publish(subject, data, **options)).seq
    except APIError as e:
        if e.err_code != VIOLATION:
            raise
        return e.description


async def put_until_decided(nc, payload):
    async def once():
        try:
            return await put(nc, payload, timeout=3)  # a message on its way to a dead leader gets no answer
        except RETRIED:
            return None
        except APIError as e:
            assert e.code == 503, e
    return await eventually(once, lambda result: result is not None, "a verdict", seconds=60)


async def guarded_stream(nc, *maxima, mode="enforce", **config):
    await nc.jetstream(timeout=30).add_stream(name="S", subjects=["s.>"], **config)
    for maximum in maxima:
        await done(nc, "SCHEMA.ADD.order", schema_type="json", content=up_to(maximum))
    await done(nc, "SCHEMA.ATTACH.S", schema="order", mode=mode)


async def test_versions_are_immutable_compatible_and_inactive_at_first(nc):
    add = "SCHEMA.ADD.shop#order"
    first = await done(nc, add, schema_type="json", content=up_to(10))
    assert (first["name"], first["version"], first["active_version"], first["did_create"]) == ("shop.order", 1, 1, True)
    assert (await done(nc, add, content=up_to(20), dry_run=True))["version"] == 2
    second = await done(nc, add, content=up_to(30))
    assert (second["version"], second["active_version"]) == (2, 1)
    again = await done(nc, add, content=f"\ufeff{up_to(30)}\r\n")
    assert (again["version"], again["did_create"]) == (2, False)
    await refused(nc, add, INCOMPATIBLE, "active version 1", "maximum", content=up_to(5))
    assert (await done(nc, add, content=up_to(5), skip_compatibility=True, activate=True))["active_version"] == 3
    info = await done(nc, "SCHEMA.INFO.shop#order", version=2)
    assert (info["content"], info["active_version"], [v["version"] for v in info["versions"]]) == (up_to(30), 3, [1, 2, 3])

    await refused(nc, add, INVALID, content='{"type": 7}')
    await refused(nc, add, INVALID, "empty")
    await refused(nc, add, INVALID, "message name", content="{}", message="M")
    await refused(nc, add, LIMIT, "512 KiB", content="{}" + " " * 512 * 1024)
    await refused(nc, add, OTHER_TYPE, "json, not protobuf", schema_type="protobuf", content="message M {}")
    await refused(nc, "SCHEMA.ADD.new", INVALID, "schema_type", content="{}")
    for name in ("Order", "-a", "a" * 129, "a$b"):
        await refused(nc, f"SCHEMA.ADD.{name}", BAD_NAME, schema_type="json", content="{}")
    for version in (4, 2**32 + 1):
        await refused(nc, "SCHEMA.ACTIVATE.shop#order", NO_VERSION, "the latest is 3", version=version)
    await refused(nc, "SCHEMA.ACTIVATE.shop#order", 10003, "version is required")
    await refused(nc, "SCHEMA.INFO.other", NOT_FOUND, "other")
    assert [(s["name"], s["latest_version"]) for s in (await done(nc, "SCHEMA.LIST"))["schemas"]] == [("shop.order", 3)]


async def test_requests_that_do_not_wait_for_each_other_take_effect_in_order(nc):
    answers = await asyncio.gather(
        *(ask(nc, "SCHEMA.ADD.order", schema_type="json", content=up_to(n)) for n in (1, 2, 3)),
        ask(nc, "STREAM.CREATE.S", name="S", subjects=["s.>"], metadata={"thebes.schema": "order"}),
        ask(nc, "SCHEMA.ACTIVATE.order", version=3),
        ask(nc, "SCHEMA.DELETE.order"))
    assert [a["version"] for a in answers[:3]] == [1, 2, 3] and answers[4]["stream_count"] == 1
    assert answers[5]["error"]["err_code"] == ATTACHED
    assert await put(nc, {"n": 3}) == 1


async def test_a_rejection_names_schema_version_path_and_reason(nc):
    await guarded_stream(nc, 10)
    assert await put(nc, {"n": 10}) == nth_seq(1)
    assert (await put(nc, {"n": 11})).startswith("message does not match schema order version 1: /n: maximum")
    for payload in (b"", b"{", b"\xff\xfe", b'{"n":1} x'):
        assert "schema order version 1" in await put(nc, payload)
    await nc.publish("s.a", b"no reply subject")
    await done(nc, "SCHEMA.ATTACH.S", schema="order")  # changes nothing, so the counts stay
    info = await done(nc, "STREAM.INFO.S")
    assert info["state"]["messages"] == 1 and (info["attached_schema"]["valid"], info["attached_schema"]["invalid"]) == (1, 6)

    name = "x" * 128
    await done(nc, f"SCHEMA.ADD.{name}", schema_type="json", content='{"additionalProperties": {"maxLength": 1}}')
    await done(nc, "SCHEMA.ATTACH.S", schema=name)
    text = await put(nc, {'"é' * 200: "long"})
    assert f'{name} version 1: /"é"é' in text and "maxLength" in text


async def test_observe_stores_and_counts(nc):
    await guarded_stream(nc, 10, mode="observe")
    assert [await put(nc, {"n": n}) for n in (1, 11, 2)] == [1, 2, 3]
    schema = (await done(nc, "STREAM.INFO.S"))["attached_schema"]
    assert (schema["mode"], schema["valid"], schema["invalid"]) == ("observe", 2, 1) and "/n: maximum" in schema["last_violation"]
    await done(nc, "SCHEMA.ADD.order", content=up_to(20), activate=True)
    assert (await done(nc, "STREAM.INFO.S"))["attached_schema"]["mode"] == "observe"


async def test_dead_letter_keeps_a_message_until_a_new_version_accepts_it(nc):
    await guarded_stream(nc, 10, mode="dead-letter")
    reason = await put(nc, {"n": 11})
    [letter] = (await done(nc, "DLS.LIST.S"))["dead_letters"]
    assert letter["reason"] == reason and (await done(nc, "STREAM.INFO.S"))["state"]["messages"] == 0
    await done(nc, "SCHEMA.ADD.order", content=up_to(20), activate=True)
    await done(nc, "DLS.RESEND.S", id=letter["id"], to="station")
    assert list((await read_all(nc)).values()) == ['{"n": 11}']


async def test_metadata_attaches_and_an_old_configuration_does_not_roll_back(nc):
    config = {"name": "S", "subjects": ["s.>"], "metadata": {"team": "a", "thebes.schema": "order"}}
    await refused(nc, "STREAM.CREATE.S", 10052, "order, which does not exist", **config)
    await done(nc, "SCHEMA.ADD.order", schema_type="json", content=up_to(10))
    old = (await done(nc, "STREAM.CREATE.S", **config))["config"]
    assert old["metadata"] == {"team": "a", "thebes.schema": "order", "thebes.schema_version": "1", "thebes.schema_mode": "enforce",
                               "_nats.ver": "thebes.schema thebes.schema_mode thebes.schema_version", "_nats.level": "4", "_nats.req.level": "0"}
    await done(nc, "SCHEMA.ADD.order", content=up_to(20), activate=True)
    await done(nc, "STREAM.CREATE.S", **config)
    assert (await done(nc, "STREAM.UPDATE.S", **{**old, "max_msgs": 9}))["config"]["metadata"]["thebes.schema_version"] == "2"
    assert await put(nc, {"n": 20}) == 1
    await refused(nc, "STREAM.UPDATE.S", 10052, "thebes.schema_mode", **{**old, "metadata": {"thebes.schema_mode": "strict"}})
    await refused(nc, "SCHEMA.DELETE.order", ATTACHED, "attached to S")
    del old["metadata"]["thebes.schema"]
    assert (await done(nc, "STREAM.UPDATE.S", **old))["config"]["metadata"].keys() == {"team", "_nats.ver", "_nats.level", "_nats.req.level"}
    assert await put(nc, b"anything") == 2
    await done(nc, "SCHEMA.DELETE.order")
    await refused(nc, "SCHEMA.ATTACH.S", NOT_FOUND, schema="order")


async def test_activation_reaches_more_partitions_than_one_entry_holds(nc):
    partitions = range(1, 41)
    await asyncio.gather(*(done(nc, f"STREAM.CREATE.{name}", name=name, subjects=[f"{name}.>"]) for name in [*(f"p${n}" for n in partitions), "pq$1"]))
    await done(nc, "SCHEMA.ADD.order", schema_type="json", content=up_to(10))
    assert (await done(nc, "SCHEMA.ATTACH.p", schema="order"))["stream_count"] == 40
    await done(nc, "SCHEMA.ADD.order", content=up_to(20), activate=True)
    assert all("version 2" in text for text in await asyncio.gather(*(put(nc, {"n": 21}, f"p${n}.final") for n in partitions)))
    assert await put(nc, {"n": 21}, "pq$1.final") == 1
    await refused(nc, "SCHEMA.DETACH.q", 10059)


async def test_large_documents_go_to_a_worker_and_keep_their_place(make_server, connect):
    server = make_server("-m", "-1", jetstream=True)
    nc = await connect(server)
    await nc.jetstream(timeout=30).add_stream(name="S", subjects=["s.>"])
    await done(nc, "SCHEMA.ADD.list", schema_type="json", content='{"items": {"type": "integer", "minimum": 0}}')
    await done(nc, "SCHEMA.ATTACH.S", schema="list")
    assert await put(nc, [0]) == 1
    large = [1] * 200_000
    documents = [[1], large, [2], [-1], [*large, -1], [3], large, [4]]
    results = await asyncio.gather(*(put(nc, document) for document in documents))
    assert [r if isinstance(r, int) else r.split(": ")[1] for r in results] == [2, 3, 4, "/0", "/200000", 5, 6, 7]
    assert counters(server)["schema_waits"] >= 3

    pending = [asyncio.create_task(put(nc, large)) for _ in range(4)]
    await asyncio.sleep(0)
    await done(nc, "STREAM.DELETE.S")
    for result in await asyncio.gather(*pending, return_exceptions=True):
        assert isinstance(result, int) or result.err_code == 10059, result
    assert server.stop() == 0


def counters(server):
    with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=30) as page:
        return json.load(page)["thebes"]["counters"]


async def test_a_bucket_checks_values_and_lets_keys_be_deleted(nc):
    bucket = await nc.jetstream(timeout=30).create_key_value(bucket="B", history=5)
    await guarded_stream(nc, 10)
    await done(nc, "SCHEMA.ATTACH.KV_B", schema="order")
    await bucket.put("k", b'{"n":1}')
    with pytest.raises(APIError, match="schema order"):
        await bucket.put("k", b'{"n":11}')
    assert await bucket.delete("k") and await bucket.purge("k")
    marker = {"KV-Operation": "DEL"}
    assert "schema order" in await put(nc, b"smuggled", "$KV.B.k", headers=marker)
    assert "schema order" in await put(nc, b"", "s.a", headers=marker)


async def test_a_backup_keeps_the_attachment_and_needs_the_schema(make_server, connect, tmp_path):
    def nats_command(server, *words):
        command = [BUILD / "tools" / "bin" / "nats", "--server", server.url(), "--timeout", "60s",
                   "stream", *words, "--no-progress"]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, stdin=subprocess.DEVNULL)

    source, target = make_server(jetstream=True), make_server(jetstream=True)
    nc = await connect(source)
    await guarded_stream(nc, 10, 20)
    await done(nc, "SCHEMA.ACTIVATE.order", version=2)
    assert await put(nc, {"n": 20}) == 1
    assert nats_command(source, "backup", "S", tmp_path / "backup").returncode == 0
    assert "schema order, which does not exist" in nats_command(target, "restore", tmp_path / "backup").stderr
    nc = await connect(target)
    await done(nc, "SCHEMA.ADD.order", schema_type="json", content=up_to(5))
    assert nats_command(target, "restore", tmp_path / "backup").returncode == 0
    assert "version 1" in await put(nc, {"n": 6}) and await put(nc, {"n": 5}) == 2


async def test_accounts_have_their_own_schemas_and_the_documented_permissions_suffice(make_server, connect):
    server = make_server(jetstream=True, config="""accounts {
        A { jetstream: enabled, users: [{user: admin, password: p},
            {user: owner, password: p, permissions: {subscribe: "_INBOX.>",
                publish: ["$JS.API.SCHEMA.ADD.order", "$JS.API.SCHEMA.ACTIVATE.order", "$JS.API.SCHEMA.ATTACH.S"]}},
            {user: producer, password: p, permissions: {subscribe: "_INBOX.>", publish: "s.>"}}] }
        B { jetstream: enabled, users: [{user: other, password: p}] } }""")
    admin, owner, producer, other = [await connect(server, url=server.url(user, "p")) for user in ("admin", "owner", "producer", "other")]
    await admin.jetstream(timeout=30).add_stream(name="S", subjects=["s.>"])
    await done(owner, "SCHEMA.ADD.order", schema_type="json", content=up_to(10))
    await done(owner, "SCHEMA.ATTACH.S", schema="order")
    assert await put(producer, {"n": 1}) == 1 and "schema order" in await put(producer, {"n": 11})
    await refused(other, "SCHEMA.INFO.order", NOT_FOUND)
    await guarded_stream(other, 20)
    assert await put(other, {"n": 11}) == 1
    await producer.publish("$JS.API.SCHEMA.DETACH.S", reply="_INBOX.x")
    assert "schema order" in await put(producer, {"n": 11}) and "permissions violation" in str(producer.last_error)


async def test_schemas_survive_kill_and_stop_and_check_the_first_message(server, connect):
    nc = await connect(server)
    await guarded_stream(nc, 10, 20, 30)
    await done(nc, "SCHEMA.ADD.gone", schema_type="json", content="{}")
    for restart, version in ((server.again, 3), (lambda: (server.stop(), server.start()), 2), (server.again, 1)):
        await done(nc, "SCHEMA.ACTIVATE.order", version=version)
        if version == 1:
            await done(nc, "SCHEMA.DELETE.gone")
        restart()
        nc = await connect(server)
        assert f"order version {version}" in await put(nc, {"n": 10 * version + 1})
        assert await put(nc, {"n": 10 * version}) == 4 - version
        assert (await done(nc, "SCHEMA.INFO.order"))["content"] == up_to(10 * version)
    assert [s["name"] for s in (await done(nc, "SCHEMA.LIST"))["schemas"]] == ["order"]


class Producers:
    """Publish without a pause at each node, and note the result of each message by the time at which it was sent."""

    def __init__(self, clients):
        self.phase = None  # what the last answered request has established; None while one is in flight
        self.numbers = itertools.count()
        self.is_over = False
        self.tasks = [asyncio.create_task(self.run(nc)) for nc in clients]

    async def run(self, nc):
        while not self.is_over:
            phase = self.phase
            result = await put_until_decided(nc, {"n": 15, "i": next(self.numbers)})
            if phase is not None and phase is self.phase:
                phase.append(result)

    async def after(self, change):
        """Returns the results of some messages that were sent after the answer to the change."""
        async def count():
            return [task.result() for task in self.tasks if task.done()] or len(self.phase)
        self.phase = None
        await change
        self.phase = []
        await eventually(count, lambda n: n >= 12, "more messages")
        return self.phase


async def test_changes_apply_at_once_at_every_node_and_outlive_leaders_and_disks(make_server, connect):
    nodes = Nodes(make_server).start()
    clients = [await connect(node) for node in nodes]
    await guarded_stream(clients[0], 10, 20, num_replicas=3)
    producers = Producers(clients)
    changes = [("ACTIVATE.order", {"version": 2}, True), ("ACTIVATE.order", {"version": 1}, False), ("DETACH.S", {}, True), ("ATTACH.S", {"schema": "order"}, False)]
    for i, (subject, body, is_stored) in enumerate(changes * 2):
        results = await producers.after(repeated(clients[i % 3], f"SCHEMA.{subject}", **body))
        assert all(isinstance(r, int) if is_stored else "version 1" in r for r in results), (subject, results)
    producers.is_over = True
    await asyncio.gather(*producers.tasks)

    victim = nodes[await leader_of(clients[0])]
    nc = clients[nodes.nodes.index(nodes.others(victim)[0])]
    count = (await stream_info(nc))["state"]["messages"]
    victim.kill()
    wipe(victim)
    assert "version 1" in await put_until_decided(nc, {"n": 15})
    await repeated(nc, "SCHEMA.ADD.order", content=up_to(30), activate=True)
    nodes.ready([victim.start()])
    await all_current(nc)
    await lead_at(nc, f"n{nodes.nodes.index(victim)}")
    assert "version 3" in await put_until_decided(await connect(victim), {"n": 31})
    assert await put_until_decided(nc, {"n": 30}) > count
    assert {json.loads(text)["n"] for text in (await read_all(nc)).values()} == {15, 30}
