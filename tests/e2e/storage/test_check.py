# SPDX-License-Identifier: Apache-2.0
"""`thebes check`: exit codes and JSON, on a store that a server wrote."""
import json
import subprocess

import pytest

from support.store_bytes import filler
from test_doubt import flip

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]


def check(server, directory, *flags):
    done = subprocess.run([str(server.binary), "check", str(directory), *flags], capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout, done.stderr


async def test_check_tells_whole_from_damaged(make_server, connect, tmp_path):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="S", subjects=["s"])
    for i in range(100):
        await js.publish("s", b"%d" % i)

    code, _, err = check(server, server.store)
    assert code == 2 and "in use" in err
    server.kill()
    for directory in (server.store, server.store / "jetstream"):
        code, out, _ = check(server, directory, "--json")
        rows = [json.loads(line) for line in out.splitlines()]
        assert code == 0 and [r for r in rows if r["kind"] == "damage"] == []
        assert rows[-1]["whole"] is True and rows[-1]["groups"] >= 2

    with open(server.store / "jetstream" / "journal" / "00", "r+b") as slot:
        slot.seek(4096 + 100)  # the second block: no later block names all of its groups
        byte = slot.read(1)
        slot.seek(4096 + 100)
        slot.write(bytes([byte[0] ^ 1]))
    code, out, _ = check(server, server.store, "--json")
    damages = [r for r in map(json.loads, out.splitlines()) if r["kind"] == "damage"]
    assert code == 1
    assert any(d.get("file") == "journal/00" and d["offset"] == 4096 for d in damages)
    code, out, _ = check(server, server.store)
    assert code == 1 and "damage: journal/00 at 4096" in out

    code, _, err = check(server, tmp_path / "nowhere")
    assert code == 2 and "nowhere" in err


@pytest.mark.parametrize("is_settled", [False, True])
@pytest.mark.holds_checkpoint
async def test_check_names_the_damaged_stream(make_server, connect, is_settled):
    """The stream is named whether the catalogue is read from the journal or from the state store."""
    server = make_server(jetstream=True, config="journal { slot_size: 1MB, slot_count: 4 }")
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="other", subjects=["other"])
    await js.add_stream(name="it's", subjects=["s"])
    for _ in range(80 if is_settled else 0):
        await js.publish("other", filler(50_000))
    for i in range(9):
        await js.publish("s", b"<%d>" % i)
    server.kill()
    assert flip(server, "journal/*", b"<4>") == 1

    code, out, _ = check(server, server.store)
    assert code == 1 and "damage: stream it's index " in out
    assert "\nstream it's is damaged. " in out and "thebes station recover 'it'\\''s'\n" in out
    assert "stream other" not in out and "group " not in out
    code, out, _ = check(server, server.store, "--json")
    rows = [row for row in map(json.loads, out.splitlines()) if "group" in row]
    assert code == 1 and rows and {(row["account"], row["stream"]) for row in rows} == {("$G", "it's")}


@pytest.mark.holds_checkpoint
async def test_check_without_the_newest_slot(make_server, connect):
    """The affected streams are unknown if both files are lost."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="S", subjects=["s"])
    await js.publish("s", b"")
    server.kill()
    (server.store / "jetstream" / "journal" / "00").unlink()
    (server.store / "jetstream" / "journal" / "current").unlink()
    code, out, _ = check(server, server.store)
    assert code == 1 and "damage: damage of the journal may concern any stream\n" in out
