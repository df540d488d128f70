# SPDX-License-Identifier: Apache-2.0
"""One flipped bit on a node without peers (rule S7). The affected stream is listed, its intact part can be read, changes are rejected with a sentence
that names stream and range, and it can be deleted or recovered. Other streams are not affected."""
import asyncio
import json
import subprocess

import nats.errors
import nats.js.errors
import pytest
from nats.js import api

from support.store_bytes import damage_text, filler, read_unpacked

pytestmark = [pytest.mark.costly, pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]

SMALL_SLOTS = "journal { slot_size: 1MB, slot_count: 4 }\n"


def files_of(server, what):
    return sorted((server.store / "jetstream").glob(what))


def flip(server, what, text, at=0):
    """Flips one bit in every copy of the text in the store's files, and returns their number."""
    return sum(damage_text(path, text, at=at) for path in files_of(server, what))


def use_of(slot):
    """Returns the use number of a journal slot."""
    with open(slot, "rb") as file:
        return int.from_bytes(file.read(16)[8:], "little")


def run(server, *words, code=0):
    done = subprocess.run([str(server.binary), *words, "-s", server.url()], capture_output=True, text=True, timeout=60)
    assert done.returncode == code, done
    return done.stdout + done.stderr


async def session(server, connect):
    nc = await connect(server)
    return nc, nc.jetstream()


async def ask(nc, subject, body=None):
    return json.loads((await nc.request("$JS.API." + subject, json.dumps(body).encode() if body is not None else b"")).data)


async def fill(js, names, count, size=0):
    for name in names:
        await js.add_stream(name=name, subjects=[f"{name}.>"])
        for i in range(1, count + 1):
            if i == 11:
                await consume(js, name, 3)
            await js.publish(f"{name}.k{i % 5}", b"<%s-%d>" % (name.encode(), i) + filler(size, i))


async def filled(make_server, connect, names, count, size=0):
    """Creates a server with these streams and kills it. Messages are large and slots small, so that most messages are in segments."""
    server = make_server(jetstream=True, config=SMALL_SLOTS if size else None)
    await fill((await connect(server)).jetstream(timeout=10), names, count, size)
    server.kill()
    return server


def assert_refused(answer, stream, *words):
    """Checks the refusal; with stream None, by the catalogue."""
    error = answer["error"]
    what = f"stream {stream}" if stream else "the catalogue of streams"
    assert error["err_code"] == 10077 and error["code"] == 503, answer
    assert f"{what} is damaged and can only be read" in error["description"] and "recover" in error["description"], answer
    for word in words:
        assert word in error["description"], answer


async def assert_whole(js, name, count):
    """Checks that the other stream can be read, published to and consumed."""
    assert (await js.stream_info(name)).state.messages >= count
    assert (await js.get_msg(name, 1)).data.startswith(b"<%s-1>" % name.encode())
    await js.publish(f"{name}.more", b"more")
    sub = await js.pull_subscribe(f"{name}.k1", "reader")
    for message in await sub.fetch(3, timeout=5):
        await message.ack_sync(timeout=5)
    await sub.unsubscribe()


async def assert_read_only(nc, js, server, name, group, last):
    """Changes are rejected at once, with the name of the stream. Requests that change nothing work."""
    info = await ask(nc, f"STREAM.INFO.{name}")
    assert info["doubt"]["group"] == group and info["doubt"]["from"] > 0 and f"thebes station recover {name}" in info["doubt"]["reason"]
    assert info["state"]["last_seq"] == last
    assert (await js.stream_info(name)).state.last_seq == last
    assert name in (await ask(nc, "STREAM.NAMES"))["streams"]
    listed = {s["config"]["name"]: s for s in (await ask(nc, "STREAM.LIST"))["streams"]}
    assert "doubt" in listed[name] and [n for n, s in listed.items() if "doubt" in s] == [name]
    assert "damaged, read-only" in run(server, "station", "ls") and f"thebes station recover {name}" in run(server, "station", "info", name)

    with pytest.raises(nats.js.errors.APIError) as error:
        await js.publish(f"{name}.k1", b"no", timeout=5)
    assert error.value.err_code == 10077 and f"stream {name} is damaged" in error.value.description
    assert_refused(await ask(nc, f"STREAM.PURGE.{name}"), name)
    assert_refused(await ask(nc, f"STREAM.MSG.DELETE.{name}", {"seq": 1}), name)
    assert_refused(await ask(nc, f"STREAM.UPDATE.{name}", {"name": name, "subjects": [f"{name}.>"], "max_msgs": 7}), name)
    assert_refused(await ask(nc, f"CONSUMER.DURABLE.CREATE.{name}.new", {"stream_name": name, "config": {"durable_name": "new", "ack_policy": "explicit"}}), name)
    assert_refused(await ask(nc, f"CONSUMER.DELETE.{name}.old"), name)
    # creating it again with the same configuration succeeds
    assert "error" not in await ask(nc, f"STREAM.CREATE.{name}", {k: v for k, v in info["config"].items() if k != "created"})


async def assert_consumer_rests(nc, name, group, acked):
    info = await ask(nc, f"CONSUMER.INFO.{name}.old")
    assert info["ack_floor"]["stream_seq"] == acked
    assert (await ask(nc, f"CONSUMER.NAMES.{name}"))["consumers"] == ["old"]
    status = await nc.request(f"$JS.API.CONSUMER.MSG.NEXT.{name}.old", b'{"batch":1,"expires":2000000000}', timeout=5)
    assert status.headers["Status"] == "409" and f"stream {name} is damaged" in status.headers["Description"]
    with pytest.raises(nats.errors.NoRespondersError):
        await nc.request(f"$JS.ACK.{name}.old.1.1.1.1.1", b"", timeout=5)


async def consume(js, name, count):
    sub = await js.pull_subscribe("", "old", stream=name)
    for message in await sub.fetch(count, timeout=5):
        await message.ack_sync(timeout=5)
    await sub.unsubscribe()


async def assert_recovered(server, connect, name, lost, last, next_seq):
    """After recovery intact messages exist and are consumed, lost ones are absent, and sequences continue above all that may have been assigned. The
    same holds after another start."""
    out = run(server, "station", "recover", name, code=1)
    assert "can only be read" in out and "--accept-loss" in out
    assert f"next sequence is {next_seq}" in run(server, "station", "recover", name, "--accept-loss")
    assert "not in doubt" in run(server, "station", "recover", name, code=1)
    for again in range(2):
        nc, js = await session(server, connect)
        info = await ask(nc, f"STREAM.INFO.{name}")
        assert "doubt" not in info and info["state"]["messages"] == last - len(lost) + again
        for i in range(1, last + 1):
            if i in lost:
                assert (await ask(nc, f"STREAM.MSG.GET.{name}", {"seq": i}))["error"]["err_code"] == 10037
            else:
                assert (await js.get_msg(name, i)).data.startswith(b"<%s-%d>" % (name.encode(), i))
        assert (await js.publish(f"{name}.k1", b"<after>")).seq == next_seq + again
        assert (await js.get_last_msg(name, f"{name}.k1")).seq == next_seq + again
        sub = await js.pull_subscribe("", f"all{again}", stream=name)
        seen = []
        while len(seen) < last - len(lost) + 1 + again:
            for message in await sub.fetch(100, timeout=5):
                seen.append(message.metadata.sequence.stream)
                await message.ack_sync(timeout=5)
        assert seen == [i for i in range(1, last + 1) if i not in lost] + [next_seq + n for n in range(again + 1)]
        server.again()
    server.stop()
    server.start()


@pytest.mark.holds_checkpoint
async def test_a_bit_in_the_journal(make_server, connect):
    server = await filled(make_server, connect, ["A", "B"], 40)
    assert flip(server, "journal/*", b"<A-17>") == 1

    nc, js = await session(server.start(), connect)
    await assert_whole(js, "B", 40)
    await assert_read_only(nc, js, server, "A", 2, 16)
    await assert_consumer_rests(nc, "A", 2, 3)
    for i in range(1, 17):
        assert (await js.get_msg("A", i)).data == b"<A-%d>" % i
    assert_refused(await ask(nc, "STREAM.MSG.GET.A", {"seq": 17}), "A")
    assert (await js.get_msg("A", 30)).data == b"<A-30>"
    assert_refused(await ask(nc, "STREAM.MSG.GET.A", {"last_by_subj": "A.k1"}), "A")
    assert (await ask(nc, "STREAM.MSG.GET.A", {"seq": 2, "next_by_subj": "A.k3"}))["message"]["seq"] == 3
    told = [line for line in server.log_text().splitlines() if "[ERR]" in line or "[WRN]" in line]
    assert len(told) == 1 and "stream A is damaged and can only be read: file journal/00 is damaged at " in told[0], told
    # it stays so after restarts, and the operator may delete it
    nc, js = await session(server.again(), connect)
    assert "doubt" in await ask(nc, "STREAM.INFO.A")
    await assert_recovered(server, connect, "A", {17}, 40, 41)
    assert "doubt" not in (await ask(await connect(server), "STREAM.INFO.A"))


@pytest.mark.holds_checkpoint
async def test_a_station_in_doubt_is_given_up(make_server, connect):
    server = await filled(make_server, connect, ["A", "B"], 20)
    assert flip(server, "journal/*", b"<A-7>") == 1
    nc, js = await session(server.start(), connect)
    run(server, "station", "rm", "-y", "A")
    with pytest.raises(nats.js.errors.NotFoundError):
        await js.stream_info("A")
    await js.add_stream(name="A", subjects=["A.>"])
    assert (await js.publish("A.k1", b"new")).seq == 1
    await assert_whole(js, "B", 20)


async def test_a_bit_in_a_segment(make_server, connect):
    server = await filled(make_server, connect, ["A", "B"], 600, size=4000)
    assert flip(server, "groups/*2/*/*.seg", b"<A-100>") == 1

    nc, js = await session(server.start(), connect)
    await js.publish("A.k1", b"<A-601>")  # this place was not read yet
    assert (await js.get_msg("A", 99)).data.startswith(b"<A-99>")
    assert_refused(await ask(nc, "STREAM.MSG.GET.A", {"seq": 100}), "A")
    for _ in range(2):
        await assert_whole(js, "B", 600)
        await assert_read_only(nc, js, server, "A", 2, 601)
        await assert_consumer_rests(nc, "A", 2, 3)
        for i in [*range(1, 100), *range(101, 601)]:
            assert (await js.get_msg("A", i)).data.startswith(b"<A-%d>" % i)
        assert_refused(await ask(nc, "STREAM.MSG.GET.A", {"seq": 100}), "A")
        assert (await js.get_last_msg("A", "A.k1")).data == b"<A-601>"
        nc, js = await session(server.again(), connect)
    assert "doubt" in await ask(nc, "STREAM.INFO.A")
    await assert_recovered(server, connect, "A", {100}, 601, 602)


async def test_the_newest_of_a_subject_is_damaged(make_server, connect):
    """The next message was acknowledged, so the server must search for it. The request does not end with "temporarily unavailable"."""
    server = make_server(jetstream=True, config=SMALL_SLOTS)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="Q", subjects=["q.*"], retention="workqueue")
    for i in range(1, 601):
        await js.publish("q.a" if i in (100, 300) else "q.b", b"<Q-%d>" % i + filler(4000))
    sub = await js.pull_subscribe("q.a", "workers")
    await (await sub.fetch(2, timeout=5))[1].ack_sync(timeout=5)
    held = max((use_of(path) for path in files_of(server, "journal/*") if b"<Q-100>" in read_unpacked(path)), default=None)
    while held in map(use_of, files_of(server, "journal/*")):
        await js.publish("q.b", filler(100000))
    server.kill()
    assert flip(server, "groups/*2/*/*.seg", b"<Q-100>") == 1
    nc = await connect(server.start())
    assert_refused(await ask(nc, "STREAM.MSG.GET.Q", {"last_by_subj": "q.a"}), "Q")


async def test_a_slot_that_is_gone(make_server, connect):
    """The content of the newest slot and its groups are unknown: every group is in doubt, and sequences continue above all that may have been assigned."""
    server = await filled(make_server, connect, ["A", "B"], 600, size=4000)
    max(files_of(server, "journal/0*"), key=use_of).unlink()
    (server.store / "jetstream" / "journal" / "current").unlink()
    nc = await connect(server.start())
    for name, group in (("A", 2), ("B", 3)):
        info = await ask(nc, f"STREAM.INFO.{name}")
        assert info["doubt"]["group"] == group and "to" not in info["doubt"]
        last = info["state"]["last_seq"]
        assert 300 < last <= 600
        assert_refused(await ask(nc, f"STREAM.MSG.GET.{name}", {"seq": last + 1}), name)
        out = run(server, "station", "recover", name, "--accept-loss")
        # the bound starts at the log's last message; `last` is higher if the state store knows a message of the lost slot
        assert int(out.split()[-1]) > 300 + 4 * (1 << 20) // 48
    assert_refused(await ask(nc, "STREAM.CREATE.N", {"name": "N", "subjects": ["N.>"]}), None)
    assert_refused(await ask(nc, "STREAM.DELETE.A"), None)
    assert "the catalogue of streams is damaged" in run(server, "catalogue", "recover", code=1)
    run(server, "catalogue", "recover", "--accept-loss")
    nc, js = await session(server.again(), connect)
    for name in ("A", "B"):
        assert (await js.get_msg(name, 300)).data.startswith(b"<%s-300>" % name.encode())
        assert (await js.publish(f"{name}.k1", b"on")).seq > 4 * (1 << 20) // 48
    await js.add_stream(name="N", subjects=["N.>"])
    assert (await js.publish("N.k", b"")).seq == 1
    await js.delete_stream("A")


@pytest.mark.holds_checkpoint
async def test_a_bit_in_the_catalogue(make_server, connect):
    """Streams that the catalogue still lists are served. The others are there again after the loss was accepted."""
    server = await filled(make_server, connect, ["A", "B", "C"], 20)
    assert flip(server, "journal/*", b'"name":"B"') >= 1
    nc, js = await session(server.start(), connect)
    assert (await ask(nc, "STREAM.NAMES"))["streams"] == ["A"]
    listed = run(server, "station", "ls", code=1)
    assert "stations may be missing here: the catalogue of streams is damaged" in listed and "thebes catalogue recover" in listed
    assert len([line for line in server.log_text().splitlines() if "[ERR]" in line and "the catalogue of streams" in line]) == 1
    await assert_whole(js, "A", 20)
    assert_refused(await ask(nc, "STREAM.CREATE.N", {"name": "N", "subjects": ["N.>"]}), None)
    run(server, "catalogue", "recover", "--accept-loss")
    assert "not in doubt" in run(server, "catalogue", "recover", code=1)
    await js.add_stream(name="N", subjects=["N.>"])
    for _ in range(2):
        nc, js = await session(server.again(), connect)
        # the row of B is lost, but none of its data is deleted
        assert (await ask(nc, "STREAM.NAMES"))["streams"] == ["A", "C", "N"]
        assert "group 3 is in no row of the catalogue" in server.log_text()
        assert (await js.get_msg("C", 20)).data == b"<C-20>"
    await assert_whole(js, "C", 20)
    assert (await js.publish("N.k", b"")).seq == 1


@pytest.mark.holds_checkpoint
async def test_a_catalogue_without_a_row(make_server, connect):
    """With a damaged catalogue the command does not report that there are no stations."""
    server = await filled(make_server, connect, ["A"], 1)
    assert flip(server, "journal/*", b'"name":"A"') >= 1
    server.start()
    listed = run(server, "station", "ls", code=1)
    assert "stations may be missing here: " in listed and "no stations yet" not in listed


@pytest.mark.bulk
async def test_a_crash_while_it_is_taken_back(make_server, connect):
    """After a kill at any moment of the recovery the station is either still in doubt, or in service without the lost messages."""
    server = await filled(make_server, connect, ["A", "B"], 600, size=4000)
    assert flip(server, "groups/*2/*/*.seg", b"<A-100>") == 1
    nc = await connect(server.start())
    assert_refused(await ask(nc, "STREAM.MSG.GET.A", {"seq": 100}), "A")
    tries = 0
    while "doubt" in (info := await ask(nc, "STREAM.INFO.A")):
        assert info["state"]["messages"] == 600
        assert (await nc.jetstream(timeout=5).get_msg("A", 400)).data.startswith(b"<A-400>")
        asked = asyncio.ensure_future(nc.request("$JS.API.THEBES.STREAM.RECOVER.A", b'{"accept_loss":true}', timeout=60))
        await nc.flush()
        if tries < 12:
            await asyncio.sleep(0.004 * tries * tries)
        else:  # a slow machine
            await asked
        # other streams work, and the station can be read meanwhile
        await nc.jetstream(timeout=5).publish("B.k1", b"on")
        server.kill()
        asked.cancel()
        nc = await connect(server.start())
        tries += 1
        assert tries <= 13, "taken back, and in doubt again"
    assert tries > 0
    js = nc.jetstream(timeout=5)
    assert (await js.stream_info("A")).state.messages == 599
    for i in [*range(1, 100), *range(101, 601)]:
        assert (await js.get_msg("A", i)).data.startswith(b"<A-%d>" % i)
    assert (await js.publish("A.k1", b"")).seq == 601
    assert (await js.stream_info("B")).state.messages >= 600 + tries


async def test_a_work_queue_is_taken_back(make_server, connect):
    """Messages that were acknowledged before the damage do not reappear. Existing ones are delivered once, in order. Lost ones block no consumer."""
    server = make_server(jetstream=True, config=SMALL_SLOTS)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="Q", subjects=["Q"], retention="workqueue")
    await js.add_stream(name="B", subjects=["B"])
    for i in range(1, 601):
        await js.publish("Q", b"<Q-%d>" % i + filler(4000))
    sub = await js.pull_subscribe("Q", "workers", config=api.ConsumerConfig(ack_wait=5))
    for message in await sub.fetch(150, timeout=5):
        await message.ack_sync(timeout=5)
    pending = await sub.fetch(21, timeout=5)  # 151 to 170: delivered, not acknowledged
    assert pending[0].data.startswith(b"<Q-151>")
    await pending[20].ack_sync(timeout=5)  # and recorded, together with this
    held = max((use_of(path) for path in files_of(server, "journal/*") if b"<Q-300>" in read_unpacked(path)), default=None)
    while held in map(use_of, files_of(server, "journal/*")):  # its content is in segments when it is overwritten
        await js.publish("B", filler(100000))
    server.kill()
    assert flip(server, "groups/*2/*/*.seg", b"<Q-160>") + flip(server, "groups/*2/*/*.seg", b"<Q-300>") == 2
    nc = await connect(server.start())
    assert_refused(await ask(nc, "STREAM.MSG.GET.Q", {"seq": 300}), "Q")
    for code, more in ((1, ()), (0, ("--accept-loss",))):
        out = run(server, "station", "recover", "Q", *more, code=code)
        assert "lost         2 messages: sequences 160, 300\n" in out and "kept         447 messages\n" in out and "redelivered" not in out
    js = nc.jetstream(timeout=5)
    assert (await js.stream_info("Q")).state.messages == 447
    info = await js.consumer_info("Q", "workers")
    assert (info.num_ack_pending, info.num_pending) == (19, 428)  # and the server does not wait for acks of lost messages
    sub = await js.pull_subscribe("Q", "workers")
    seen = []
    while len(seen) < 447:
        for message in await sub.fetch(100, timeout=10):
            seen.append(message.metadata.sequence.stream)
            await message.ack_sync(timeout=5)
    assert sorted(seen) == [i for i in range(151, 601) if i not in (160, 171, 300)]
    assert (await js.stream_info("Q")).state.messages == 0
    assert (await js.publish("Q", b"")).seq == 601


@pytest.mark.bulk
async def test_a_bit_in_the_state_of_a_stream(make_server, connect):
    """The station with the damaged state is recovered with its messages and without its consumers. Other stations are not affected."""
    server = await filled(make_server, connect, ["A", "B"], 600, size=4000)
    assert flip(server, "state*.lmdb", b"A.k3") >= 1
    for i in range(2):
        nc, js = await session(server.start(), connect)
        info = await ask(nc, "STREAM.INFO.A")
        assert "its state is lost" in info["doubt"]["reason"] and info["doubt"]["group"] == 2
        assert (await js.get_msg("A", 3)).data.startswith(b"<A-3>")
        await assert_whole(js, "B", 600)
        await js.add_stream(name=f"N{i}", subjects=[f"N{i}"])
        server.kill()
    server.start()
    await assert_recovered(server, connect, "A", set(), 600, 601)
    js = (await connect(server)).jetstream(timeout=5)
    assert [c.name for c in await js.consumers_info("A")] == ["all0", "all1"]
    await assert_whole(js, "B", 600)


@pytest.mark.bulk
async def test_a_bit_in_a_row_of_the_catalogue(make_server, connect):
    """The other rows are still valid."""
    server = await filled(make_server, connect, ["B", "A"], 600, size=4000)
    assert flip(server, "state*.lmdb", b'"name":"A"') >= 1
    nc, js = await session(server.start(), connect)
    assert (await ask(nc, "STREAM.NAMES"))["streams"] == ["B"]
    await assert_whole(js, "B", 600)
    run(server, "catalogue", "recover", "--accept-loss")
    nc, js = await session(server.again(), connect)
    assert (await ask(nc, "STREAM.NAMES"))["streams"] == ["B"]
    await assert_whole(js, "B", 600)
    await js.add_stream(name="N", subjects=["N"])
    assert "group 3 is in no row of the catalogue" in server.log_text()


async def test_what_is_in_flight_is_answered(make_server, connect):
    """The damage is detected while clients publish, acknowledge and wait for messages. Each of them gets a reply, without a timeout."""
    server = await filled(make_server, connect, ["A"], 1400, size=4000)
    assert flip(server, "groups/*2/*/*.seg", b"<A-900>") == 1  # beyond the read-ahead of the fetch
    nc, js = await session(server.start(), connect)
    sub = await js.pull_subscribe("", "old", stream="A")
    messages = await sub.fetch(90)
    await js.add_consumer("A", api.ConsumerConfig(durable_name="late", ack_policy="explicit", deliver_policy="new", filter_subject="A.none"))
    waiting = asyncio.ensure_future(nc.request("$JS.API.CONSUMER.MSG.NEXT.A.late", b'{"batch":1,"expires":60000000000}'))

    async def result(of):
        try:
            return await of
        except (nats.js.errors.APIError, nats.errors.NoRespondersError) as error:
            return error

    flying = []
    for i in range(90):
        flying += [js.publish("A.k1", filler(4000)) for _ in range(20)] + [messages[i].ack_sync()]
        if i == 45:
            flying.append(js.get_msg("A", 900))
    done = await asyncio.gather(*map(result, flying))
    refused = [d for d in done if isinstance(d, nats.js.errors.APIError)]
    assert refused and all(e.err_code == 10077 and "stream A is damaged" in e.description for e in refused)
    status = await waiting
    assert status.headers["Status"] == "409" and "stream A is damaged" in status.headers["Description"]
