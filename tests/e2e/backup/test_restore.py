# SPDX-License-Identifier: Apache-2.0
"""`nats stream backup` on one server and `nats stream restore` on another: Thebes and nats-server in both directions. Messages, sequences, times and the
state of consumers stay the same, and nothing remains of an archive that is damaged."""
import asyncio
import hashlib
import json
import random
import subprocess
import time
from pathlib import Path

import pytest

from support import harness

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

NATS = harness.BUILD / "tools" / "bin" / "nats"
PEERS = {name: harness.BUILD / "tools" / "bin" / f"nats-server-{name}" for name in ("2.10", "2.14", "2.15")}
PEERS["2.9"] = Path("/usr/sbin/nats-server")  # Debian 12's
COSTLY = {name: [] if name in ("2.9", "2.15") else [pytest.mark.costly] for name in PEERS}  # the others must be compiled first
FROM_PEERS = [pytest.param(name, "thebes", marks=COSTLY[name]) for name in PEERS]
DIRECTIONS = [("thebes", "thebes"), ("thebes", "2.15"), *FROM_PEERS]


@pytest.fixture
def serve(make_server):
    def make(name):
        # `content` gets a whole stream at once, and a slow machine needs longer than the default deadline to read it.
        return make_server(jetstream=True, config='write_deadline: "600s"', binary=None if name == "thebes" else PEERS[name])

    return make


def nats_command(server, *words, fails=False):
    command = [NATS, "--server", server.url(), "--timeout", "60s", *map(str, words)]  # by default a backup ends after 5 s without data
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, stdin=subprocess.DEVNULL)
    assert (done.returncode != 0) == fails, done.stdout + done.stderr
    return done.stdout + done.stderr


def backup(server, stream, directory):
    nats_command(server, "stream", "backup", stream, directory, "--no-progress", "--consumers")


def restore(server, directory, **how):
    return nats_command(server, "stream", "restore", directory, "--no-progress", **how)


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=20)).data)


async def content(nc, stream):
    """Returns sequence, time, subject, headers and data of every message."""
    sub = await nc.subscribe(nc.new_inbox(), pending_msgs_limit=-1, pending_bytes_limit=-1)
    config = {"deliver_subject": sub.subject, "ack_policy": "none", "deliver_policy": "all", "mem_storage": True, "inactive_threshold": 60_000_000_000}
    made = await ask(nc, f"CONSUMER.CREATE.{stream}", stream_name=stream, config=config)
    assert "error" not in made, made
    out = []
    for _ in range(made["num_pending"]):
        msg = await sub.next_msg(timeout=20)
        tokens = msg.reply.split(".")
        out.append((int(tokens[5]), int(tokens[7]), msg.subject, msg.headers, msg.data))
        if tokens[8] == "0":  # messages may have expired since the count
            break
    await ask(nc, f"CONSUMER.DELETE.{stream}.{made['name']}")
    return out


async def states(nc, stream):
    """Returns the state of the stream and of its consumers, without fields that depend on the server or on the present time."""
    info = await ask(nc, f"STREAM.INFO.{stream}")
    assert "error" not in info, info
    state = {k: v for k, v in info["state"].items() if k not in ("bytes", "deleted")}
    if not state["messages"]:
        del state["first_ts"], state["last_ts"]
    consumers = {}
    for one in (await ask(nc, f"CONSUMER.LIST.{stream}"))["consumers"] or []:
        sequences = [{k: one[pair][k] for k in ("consumer_seq", "stream_seq")} for pair in ("delivered", "ack_floor")]
        if sequences[1]["consumer_seq"] == 0:
            sequences[1]["stream_seq"] = 0  # versions differ before the first acknowledgement
        consumers[one["name"]] = (*sequences, one["num_ack_pending"], one["num_redelivered"], one["num_pending"])
    return state, consumers


async def fill(nc, count=3000):
    """Makes a stream with interior deletes, and consumers that have acknowledged some of its messages."""
    js = nc.jetstream(timeout=20)
    await js.add_stream(name="MOVE", subjects=["m.*"], max_msgs_per_subject=count // 10)
    for start in range(0, count, 1000):
        await asyncio.gather(
            *[js.publish(f"m.{i % 7}", b"%d " % i * (i % 40), headers={"Nats-Msg-Id": f"id{i}", "K": "v"} if i % 3 else None) for i in range(start, start + 1000)])
    for seq, keeps in ((1500, False), (2001, False), (2002, True), (2500, True)):
        assert (await ask(nc, "STREAM.MSG.DELETE.MOVE", seq=seq, no_erase=keeps))["success"]
    await ask(nc, "STREAM.PURGE.MOVE", filter="m.3", keep=2)
    await js.add_consumer("MOVE", durable_name="some", ack_policy="explicit", ack_wait=300)
    await js.add_consumer("MOVE", durable_name="other", ack_policy="explicit", filter_subject="m.5", description="one subject")
    sub = await js.pull_subscribe_bind("some", "MOVE")
    msgs = await sub.fetch(20)
    for i in (0, 1, 4, 5, 9):
        await msgs[i].ack_sync(timeout=30)
    await msgs[7].nak()
    while (await sub.fetch(1))[0].metadata.num_delivered == 1:
        pass


@pytest.mark.parametrize("source, target", DIRECTIONS)
async def test_a_stream_moves(serve, connect, tmp_path, source, target):
    a, b = serve(source), serve(target)
    nc = await connect(a)
    await fill(nc)
    before, messages = await states(nc, "MOVE"), await content(nc, "MOVE")
    backup(a, "MOVE", tmp_path / "backup")
    restore(b, tmp_path / "backup")
    nc = await connect(b)
    after = await states(nc, "MOVE")
    assert after == before
    assert await content(nc, "MOVE") == messages
    # the stream goes on where it was
    assert (await nc.jetstream().publish("m.1", b"new")).seq == before[0]["last_seq"] + 1


@pytest.mark.parametrize("source, target", DIRECTIONS)
async def test_a_purged_stream_keeps_its_sequences(serve, connect, tmp_path, source, target):
    a, b = serve(source), serve(target)
    nc = await connect(a)
    js = nc.jetstream()
    await js.add_stream(name="MOVE", subjects=["m"])
    for _ in range(10):
        await js.publish("m", b"x")
    await js.purge_stream("MOVE")
    before = await states(nc, "MOVE")
    backup(a, "MOVE", tmp_path / "backup")
    restore(b, tmp_path / "backup")
    nc = await connect(b)
    assert await states(nc, "MOVE") == before
    assert (await nc.jetstream().publish("m", b"new")).seq == 11


@pytest.mark.parametrize("source", ["thebes", "2.15"])
async def test_subjects_with_wildcards_move(serve, connect, tmp_path, source):
    """Key-value clients publish to such a subject to purge several keys."""
    before, after = serve(source), serve("thebes")
    nc = await connect(before)
    await nc.jetstream().add_stream(name="MOVE", subjects=["m.>"])
    for subject in ("m.a", "m.*", "m.a.>"):
        await nc.jetstream().publish(subject, b"x")
    backup(before, "MOVE", tmp_path / "backup")
    restore(after, tmp_path / "backup")
    js = (await connect(after)).jetstream()
    assert [(await js.get_msg("MOVE", seq)).subject for seq in (1, 2, 3)] == ["m.a", "m.*", "m.a.>"]


@pytest.mark.parametrize("source, target", [("thebes", "thebes"), ("thebes", "2.15"), ("2.15", "thebes")])
async def test_a_compressed_stream_with_a_first_sequence_and_ttls_moves(serve, connect, tmp_path, source, target):
    before = serve(source)
    nc = await connect(before)
    config = {"name": "MOVE", "subjects": ["m"], "first_seq": 500, "compression": "s2", "allow_msg_ttl": True}
    assert "error" not in await ask(nc, "STREAM.CREATE.MOVE", **config)
    for i in range(51):
        await nc.request("m", json.dumps([{"number": i, "text": "a long text"}] * 20).encode(), headers={"Nats-TTL": "8" if i % 2 else "1h"})
    expected = await content(nc, "MOVE")
    backup(before, "MOVE", tmp_path / "backup")
    after = serve(target)
    restore(after, tmp_path / "backup")
    nc = await connect(after)
    restored, expiry_ns = await content(nc, "MOVE"), time.time_ns() - 8 * 10**9
    expired = [m for m in expected if m not in restored and m[3]["Nats-TTL"] == "8" and m[1] <= expiry_ns]
    assert restored == [m for m in expected if m not in expired] and expected[0][0] == 500
    assert json.loads((await nc.request("m", b"next", timeout=10)).data)["seq"] == 551
    await harness.eventually(lambda: ask(nc, "STREAM.INFO.MOVE"), lambda info: info["state"]["messages"] == 27, "messages with a short TTL expire")


async def send(nc, directory, data, end=True):
    """Restores `data` in place of the archive in the directory. Returns the first answer that is no acknowledgement."""
    request = json.loads((directory / "backup.json").read_text())
    answer = await ask(nc, f"STREAM.RESTORE.{request['config']['name']}", **request)
    assert "error" not in answer, answer
    for at in range(0, len(data), 50_000):
        msg = await nc.request(answer["deliver_subject"], data[at:at + 50_000], timeout=20)
        if msg.data:
            return json.loads(msg.data)
    return json.loads((await nc.request(answer["deliver_subject"], b"", timeout=20)).data) if end else None


async def streams(nc):
    return (await ask(nc, "STREAM.NAMES"))["streams"]


@pytest.mark.parametrize("source", ["thebes", *(pytest.param(name, marks=COSTLY[name]) for name in PEERS)])
async def test_nothing_remains_of_a_damaged_archive(serve, connect, tmp_path, source):
    a, b = serve(source), serve("thebes")
    await fill(await connect(a))
    backup(a, "MOVE", tmp_path / "backup")
    data = next((tmp_path / "backup").glob("stream.*")).read_bytes()
    nc = await connect(b)
    pick = random.Random(7)
    for n in (0, 5, len(data) // 3, len(data) - 9, *(pick.randrange(len(data) - 9) for _ in range(5))):
        answer = await send(nc, tmp_path / "backup", data[:n])
        assert answer["type"].endswith("stream_create_response") and answer["error"]["err_code"] == 10062, (n, answer)
        assert await streams(nc) is None
    for at in [pick.randrange(len(data)) for _ in range(10)]:
        answer = await send(nc, tmp_path / "backup", data[:at] + bytes([data[at] ^ 0x40]) + data[at + 1:])
        # a flipped bit in the kind of a frame may make it one that readers skip
        assert "error" in answer or answer["state"]["messages"] > 0, (at, answer)
        if "error" not in answer:
            await ask(nc, "STREAM.DELETE.MOVE")
        assert await streams(nc) is None
    assert "error" not in await send(nc, tmp_path / "backup", data)


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=[pytest.mark.bulk] if seed >= 8 else []) for seed in range(24)])
async def test_an_archive_of_each_s2_encoder_is_restored(nc, tmp_path, seed):
    """The encoder is the one of nats-server, with all its options and random messages."""
    made = subprocess.run([harness.BUILD / "tools" / "bin" / "nats_go_archive", str(seed)], capture_output=True, check=True, timeout=60)
    (tmp_path / "backup.json").write_text(json.dumps({"config": {"name": "S", "subjects": ["s.*"]}, "state": {}}))
    answer = await send(nc, tmp_path, made.stdout)
    assert "error" not in answer, answer
    expected = [line.split() for line in made.stderr.decode().splitlines()]
    assert [[str(seq), subject, hashlib.sha256(data).hexdigest()] for seq, _, subject, _, data in await content(nc, "S")] == expected


async def test_a_killed_server_deletes_an_unfinished_restore(serve, connect, tmp_path):
    server = serve("thebes")
    nc = await connect(server)
    await fill(nc)
    backup(server, "MOVE", tmp_path / "backup")
    data = next((tmp_path / "backup").glob("stream.*")).read_bytes()
    await ask(nc, "STREAM.DELETE.MOVE")
    await send(nc, tmp_path / "backup", data[:-9], end=False)
    assert await streams(nc) is None
    assert (await ask(nc, "STREAM.INFO.MOVE"))["error"]["err_code"] == 10059
    server.kill()
    server.start()
    nc = await connect(server)
    assert await streams(nc) is None
    restore(server, tmp_path / "backup")
    assert await streams(nc) == ["MOVE"]
    server.kill()
    server.start()
    assert (await states(await connect(server), "MOVE"))[0]["last_seq"] == 3000


async def test_a_silent_client_ends_its_restore(serve, connect, tmp_path):
    server = serve("thebes")
    nc = await connect(server)
    config = {"name": "S", "subjects": ["s"]}
    assert "deliver_subject" in await ask(nc, "STREAM.RESTORE.S", config=config, state={})
    assert (await ask(nc, "STREAM.RESTORE.S", config=config, state={}))["error"]["err_code"] == 10130
    assert (await ask(nc, "STREAM.CREATE.T", name="T", subjects=["*"]))["error"]["err_code"] == 10065

    async def create():
        return await ask(nc, "STREAM.CREATE.S", **config)

    await harness.eventually(create, lambda answer: "error" not in answer, "a free name", seconds=20, pause=0.2)


@pytest.mark.parametrize("config, code", [
    ({"name": "OLD", "subjects": ["new"]}, 10130),
    ({"name": "NEW", "subjects": ["old.*"]}, 10065),
    ({"name": "NEW", "subjects": ["new"], "num_replicas": 3}, 10074),
    ({"name": "NEW", "subjects": ["new"], "allow_msg_counter": True, "discard": "new"}, 10052),
    ({"name": "OTHER", "subjects": ["new"]}, 10056),
])
async def test_a_restore_is_refused_before_data_is_sent(nc, config, code):
    await nc.jetstream().add_stream(name="OLD", subjects=["old.>"])
    stream = "OLD" if config["name"] == "OLD" else "NEW"
    assert (await ask(nc, f"STREAM.RESTORE.{stream}", config=config, state={}))["error"]["err_code"] == code


async def test_a_restore_needs_space_in_the_account(make_server, connect, tmp_path):
    server = make_server(config="""
        jetstream { store_dir: "%s" }
        accounts { A { jetstream { max_file: 1M }, users [ { user: a, password: a } ] } }
        no_auth_user: a""" % (tmp_path / "store"))
    nc = await connect(server)
    answer = await ask(nc, "STREAM.RESTORE.S", config={"name": "S", "subjects": ["s"]}, state={"bytes": 2_000_000})
    assert answer["error"]["err_code"] == 10047


@pytest.mark.bulk
async def test_a_long_stream_moves(serve, connect, tmp_path):
    a, b = serve("2.10"), serve("thebes")
    nc = await connect(a)
    js = nc.jetstream(timeout=60, publish_async_max_pending=4000)
    await js.add_stream(name="MOVE", subjects=["m.>"])
    for start in range(0, 100_000, 1000):
        for i in range(start, start + 1000):
            await js.publish_async(f"m.{i % 997}", b"%d" % i)
    await js.publish_async_completed()
    messages = await content(nc, "MOVE")
    assert len(messages) == 100_000
    for name, server in (("first", a), ("second", b)):
        backup(server, "MOVE", tmp_path / name)
        if server is b:
            await ask(nc, "STREAM.DELETE.MOVE")
        restore(b, tmp_path / name)
        nc = await connect(b)
        assert await content(nc, "MOVE") == messages


@pytest.mark.parametrize("retention", ["workqueue", pytest.param("interest", marks=pytest.mark.bulk)])
@pytest.mark.parametrize("source, target", DIRECTIONS)
async def test_acknowledged_messages_stay_away(serve, connect, tmp_path, source, target, retention):
    a, b = serve(source), serve(target)
    nc = await connect(a)
    js = nc.jetstream(timeout=20)
    await js.add_stream(name="MOVE", subjects=["m"], retention=retention, max_msgs=250)
    await js.add_consumer("MOVE", durable_name="c", ack_policy="explicit", ack_wait=300, max_deliver=2)
    for i in range(300):
        await js.publish("m", b"%d" % i)
    sub = await js.pull_subscribe_bind("c", "MOVE")
    for i, msg in enumerate(await sub.fetch(150)):
        if i % 3:
            await msg.ack_sync(timeout=30)
    before = await states(nc, "MOVE")
    backup(a, "MOVE", tmp_path / "backup")
    restore(b, tmp_path / "backup")
    nc = await connect(b)
    assert await states(nc, "MOVE") == before
    rest = await (await nc.jetstream().pull_subscribe_bind("c", "MOVE")).fetch(200)
    assert {int(m.data) for m in rest} >= set(range(200, 300))
    for msg in rest:
        await msg.ack_sync(timeout=30)


@pytest.mark.costly
async def test_a_setting_is_left_out_on_request(serve, connect, tmp_path):
    """The blocks of the stream are compressed, too."""
    a, b = serve("2.14"), serve("thebes")
    nc = await connect(a)
    config = {"name": "MOVE", "subjects": ["m"], "compression": "s2", "storage": "file", "allow_msg_counter": True}
    assert "error" not in await ask(nc, "STREAM.CREATE.MOVE", **config)
    for _ in range(100):
        await nc.jetstream().publish("m", b"", headers={"Nats-Incr": "1"})
    messages = await content(nc, "MOVE")
    backup(a, "MOVE", tmp_path / "backup")
    (tmp_path / "config.json").write_text(json.dumps({"name": "MOVE", "subjects": ["m"], "retention": "limits", "storage": "file", "max_msgs": -1}))
    nats_command(b, "stream", "restore", tmp_path / "backup", "--no-progress", "--config", tmp_path / "config.json")
    assert await content(await connect(b), "MOVE") == messages


@pytest.mark.parametrize("source, target", [("thebes", "thebes"), ("2.15", "thebes"), ("thebes", "2.15")])
async def test_an_account_with_a_memory_stream_moves(serve, connect, tmp_path, source, target):
    """The command saves and restores a memory stream only if the server announces 2.15. It also inspects such a backup."""
    a, b = serve(source), serve(target)
    nc = await connect(a)
    for name, storage in (("CACHE", "memory"), ("ORDERS", "file")):
        await nc.jetstream().add_stream(name=name, subjects=[name], storage=storage)
        await nc.jetstream().publish(name, b"value")
    nats_command(a, "backup", "account", tmp_path / "backup", "--force")
    nats_command(a, "backup", "validate", tmp_path / "backup" / "CACHE")
    nats_command(b, "backup", "restore", "account", tmp_path / "backup")
    restored = await connect(b)
    for name in ("CACHE", "ORDERS"):
        assert await content(restored, name) == await content(nc, name) != []
