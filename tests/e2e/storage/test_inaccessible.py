# SPDX-License-Identifier: Apache-2.0
"""A file that the server may not open is not damaged, and a mark of damage ends when the files verify."""
import asyncio
import json
import os
import shutil
import subprocess

import pytest

from support import harness
from support.cli_run import good, thebes
from support.harness import eventually, read_files, until
from support.replicas import Nodes, all_current, lead_at, leader_of, read_all, request, trouble
from support.store_bytes import damage_text, filler, numbers_lost_with, read_unpacked

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
IS_ROOT, COUNT = os.geteuid() == 0, 100
# Without these capabilities, permissions apply to root too.
CONFINED = ["setpriv", "--bounding-set", "-dac_override,-dac_read_search", "--inh-caps", "-all"] if IS_ROOT else []
SINGLE = 'http: "127.0.0.1:-1"\nmax_payload: 64KB\njournal { slot_size: 1MB, slot_count: 4 }\n'
MESSAGES = {seq: f"<{seq}>".ljust(2000, "x") for seq in range(1, COUNT + 1)}


@pytest.fixture(autouse=True)
def confined_servers(monkeypatch):
    argv = harness.Server.argv
    monkeypatch.setattr(harness.Server, "argv", lambda server: CONFINED + argv(server))


def block(path):
    """Gives the file to another user. Only root can, so others remove their own permissions."""
    if IS_ROOT:
        os.chown(path, 65534, 65534)
    else:
        path.chmod(0)


def obey(advice):
    command = advice.strip().rpartition(": ")[2]
    assert command.startswith("chown -R 0:" if IS_ROOT else "chmod -R u+rwX "), advice
    subprocess.run(command, shell=True, check=True)


def segment_of(server):
    found = read_files(server.store, lambda path: b"<%d>" % COUNT in read_unpacked(path), "*.seg")
    return next((server.store / path for path, has_it in found.items() if has_it), None)


async def fill(nodes, nc):
    """Waits until the messages are in segments, and no longer in the journal."""
    js = nc.jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s"], num_replicas=len(nodes))
    await asyncio.gather(*[js.publish("s", text.encode()) for text in MESSAGES.values()])
    await js.add_stream(name="FILLER", subjects=["filler"], num_replicas=len(nodes), max_msgs=1)
    await turn_journal(js)
    if len(nodes) > 1:  # a PubAck does not wait for the slowest follower
        for name in "S", "FILLER":
            await all_current(nc, name)
    until(lambda: all(map(segment_of, nodes)), "the segments")


async def turn_journal(js):
    for _ in range(100):
        await js.publish("filler", filler(50_000))


@pytest.fixture
async def stopped(make_server, connect):
    server = make_server(config=SINGLE, jetstream=True)
    await fill([server], await connect(server))
    assert server.stop() == 0
    return server


def run(*argv):
    done = subprocess.run(argv, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout + done.stderr


def check(server):
    return run(*CONFINED, server.binary, "check", server.store)


def doctor(server):
    return {f["check"]: f for f in json.loads(thebes("doctor", "--json", "--server", server.url())[1])["findings"]}


async def assert_in_service(server, nc):
    assert await read_all(nc) == MESSAGES
    assert trouble(server) is None and not {"stream_damaged", "store_damaged"} & set(doctor(server))
    assert (await nc.jetstream(timeout=60).publish("s", b"next")).seq == COUNT + 1


async def test_a_start_names_the_file_its_owner_and_the_command(stopped, connect):
    store, segment = stopped.store / "jetstream", segment_of(stopped)
    names = ("identity.1", "state.lmdb", "state-copy.lmdb", "lock", "poison", "groups",
             "journal", "journal/02", "journal/current")
    for path in segment, segment.with_suffix(".idx"), *segment.parents[:2], store, *(store / name for name in names):
        block(path)
        (code, text), (check_code, check_text) = run(*stopped.argv()), check(stopped)
        assert (code, check_code) == (1, 2) and "damage:" not in check_text, text + check_text
        for said in text, check_text:
            assert f"{path} cannot be opened" in said and ("(uid 65534)" if IS_ROOT else "mode 000") in said, said
        obey(next(line for line in text.splitlines() if "cannot be opened" in line))

    (store / "lost+found").mkdir(0o700)
    block(store / "lost+found")
    await assert_in_service(stopped, await connect(stopped.start()))
    (store / "lost+found").rmdir()


@pytest.mark.parametrize("is_set_aside", [False, True], ids=["restored", "set_aside"])
async def test_a_mark_ends_when_the_files_verify(stopped, connect, is_set_aside):
    """Versions up to 0.5.0 wrote the same mark for a directory without permissions, and could rename the directory."""
    folder = segment_of(stopped).parents[1]
    away = folder.rename(stopped.directory / "away")
    nc = await connect(stopped.start())
    await turn_journal(nc.jetstream(timeout=60))  # the mark is now only in the tables of the journal
    assert "stream_damaged" in doctor(stopped) and stopped.stop() == 0

    away.rename(f"{folder}.damaged-1" if is_set_aside else folder)
    if not is_set_aside:
        code, text = check(stopped)
        assert code == 0 and "stream S: it was marked as damaged, but its files verify" in text, text
    await assert_in_service(stopped, await connect(stopped.start()))
    assert stopped.stop() == 0 and check(stopped)[0] == 0


async def test_a_mark_stays_while_a_file_is_damaged_and_accepting_the_loss_skips_no_other_file(stopped, connect):
    segment = segment_of(stopped)
    lost = numbers_lost_with(segment, 50)
    assert damage_text(segment, b"<50>")
    nc = await connect(stopped.start())
    assert "error" in await request(nc, "STREAM.MSG.GET.S", {"seq": 50})
    assert stopped.stop() == 0
    assert "stream_damaged" in doctor(stopped.start())

    block(segment)
    recover = "station", "recover", "S", "--accept-loss", "--server", stopped.url()
    code, _, error = thebes(*recover)
    assert code == 1 and "That is no loss, so nothing was changed" in error, error
    finding = until(lambda: doctor(stopped).get("store_inaccessible"), "the finding", pause=0.05)
    assert str(segment) in finding["summary"]

    obey(finding["remedy"])
    good(thebes(*recover))
    assert await read_all(await connect(stopped)) == {seq: text for seq, text in MESSAGES.items() if seq not in lost}


async def test_a_running_server_continues_when_the_files_can_be_opened_again(stopped, connect):
    segment = segment_of(stopped)
    nc = await connect(stopped.start())
    block(segment.parent)
    assert "error" in await request(nc, "STREAM.MSG.GET.S", {"seq": 1})
    good(thebes("scrub", "start", "--server", stopped.url()))
    until(lambda: "the pass ends early" in stopped.log_text(), "the scrub")

    js = nc.jetstream(timeout=60)
    await js.publish("s", b"during")
    filling = asyncio.create_task(turn_journal(js))
    await eventually(lambda: asyncio.sleep(0, stopped.log_text()), lambda log: "abandoned" in log, "a checkpoint")
    filling.cancel()
    await asyncio.gather(filling, return_exceptions=True)

    obey(until(lambda: doctor(stopped).get("store_inaccessible"), "the finding", pause=0.05)["remedy"])
    until(lambda: "store_inaccessible" not in doctor(stopped), "the end of the finding", pause=0.2)
    assert await read_all(nc) == {**MESSAGES, COUNT + 1: "during"}
    assert "is damaged" not in stopped.log_text() and not list(stopped.store.glob("**/*.damaged-*"))


@pytest.mark.costly
async def test_a_leader_that_may_not_open_a_file_hands_over(make_server, connect):
    three = Nodes(make_server).start()
    await fill(three.nodes, await connect(three[0]))
    for node in three:
        assert node.stop() == 0
    for node in three:
        node.start()
    nc = await connect(three.ready()[0])
    await all_current(nc)
    await lead_at(nc, "n0")

    block(segment_of(three[0]))
    assert "error" in await request(nc, "STREAM.MSG.GET.S", {"seq": 1})
    await eventually(lambda: leader_of(nc), lambda leader: leader != "n0", "another leader")
    assert await read_all(nc) == MESSAGES and "damaged" not in three[0].log_text()


@pytest.mark.costly
async def test_three_marked_replicas_recover(make_server, connect):
    three = Nodes(make_server).start()
    await fill(three.nodes, await connect(three[0]))
    folders = [segment_of(node).parents[1] for node in three]
    for node, folder in zip(three, folders, strict=True):
        assert node.stop() == 0
        shutil.move(folder, node.directory / "away")
    for node, folder in zip(three, folders, strict=True):
        node.start()
        until(lambda node=node: "needs the lost data" in node.log_text(), "the mark")
        assert node.stop() == 0
        shutil.move(node.directory / "away", folder)

    for node in three:
        node.start()
    await assert_in_service(three[0], await connect(three.ready()[0]))
