# SPDX-License-Identifier: Apache-2.0
"""Secure deletes, and the search for deleted bytes in the files of a store."""
import json
import subprocess
import time

from support import harness
from support.store_bytes import unpacked

GONE_SECONDS = 180  # on a slow disk the server rests for up to 30 s between two passes
ZEROES = bytes(1 << 18)


def written(path):
    """Returns the unpacked content of a file without the zeroes that fill most of the journal in a test."""
    parts = []
    with open(path, "rb", buffering=0) as file:
        while part := file.read(len(ZEROES)):
            parts.append(b"\0" if part == ZEROES else part)
    return unpacked(b"".join(parts))


def files_with(server, needles):
    """Returns {needle: [file, ...]} for the whole store."""
    found = {}
    for path, data in sorted(harness.read_files(server.store, written).items()):
        for needle in needles:
            if needle in data:
                found.setdefault(needle, []).append(str(path.relative_to(server.store)))
    return found


def wait_gone(server, needles, seconds=GONE_SECONDS):
    deadline = time.monotonic() + seconds
    while found := files_with(server, needles):
        assert time.monotonic() < deadline, f"still there after {seconds} s: {found}"
        time.sleep(0.2)


async def delete(nc, stream, seq, **options):
    answer = await nc.request(f"$JS.API.STREAM.MSG.DELETE.{stream}", json.dumps({"seq": seq, **options}).encode())
    assert json.loads(answer.data).get("success") is True, answer.data


def check_whole(server):
    done = subprocess.run([str(server.binary), "check", str(server.store), "--json"], capture_output=True, text=True, timeout=60)
    rows = [json.loads(line) for line in done.stdout.splitlines()]
    assert done.returncode == 0 and [r for r in rows if r["kind"] == "damage"] == [], done.stdout + done.stderr
