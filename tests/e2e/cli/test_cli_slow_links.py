# SPDX-License-Identifier: Apache-2.0
"""Commands over a link that is slow, or whose server vanishes. tests/sim/test_far_links.c has the links of servers."""
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cli_run import good, spawn, thebes
from support.harness import until
from support.slow_line import SlowLine

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.costly]


def run(place, *words, **how):
    return good(thebes(*words, "--server", place.url if isinstance(place, SlowLine) else place.url(), **how))


def test_a_message_may_take_longer_than_the_timeout(server):
    text = os.urandom(450_000).hex()
    for name in "up", "down":
        run(server, "station", "add", name)
    run(server, "produce", "down", input=text)

    commands = [("produce", "up"), ("pub", "x"), ("consume", "down", "--group", "g"), ("tail", "down")]
    with SlowLine(server.port, 200_000) as line, ThreadPoolExecutor() as pool:
        outputs = list(pool.map(lambda words: run(line, *words, "--timeout", "3s", input=text), commands))
    assert "1 stored" in outputs[0] and "published 1" in outputs[1] and text in outputs[2] and text in outputs[3]


def test_a_restore_keeps_finished_partitions_alive_behind_its_chunks(server, tmp_path):
    run(server, "station", "add", "s", "--partitions", 2)
    run(server, "produce", "s", input="".join(os.urandom(50_000).hex() + "\n" for _ in range(28)))
    run(server, "backup", tmp_path / "saved")
    run(server, "station", "rm", "s", "--yes")

    with SlowLine(server.port, 200_000) as line:
        run(line, "restore", tmp_path / "saved")
    assert len(run(server, "consume", "s", "--group", "g").splitlines()) == 28


def test_commands_notice_a_vanished_server(server, tmp_path):
    run(server, "station", "add", "s")
    outputs = {name: tmp_path / name for name in ("sub", "consume")}
    with SlowLine(server.port, 10**8) as line, outputs["sub"].open("w") as subs, outputs["consume"].open("w") as jobs:
        sub = spawn("sub", "x", "--server", line.url, "--timeout", "10s", stdout=subs, stderr=subs)
        consume = spawn("consume", "s", "--follow", "-n", 2, "--server", line.url, "--timeout", "10s", stdout=jobs)
        try:
            run(server, "produce", "s", "before")
            until(lambda: run(server, "pub", "x", "before") and all(
                "before" in path.read_text() for path in outputs.values()), "the first messages")
            line.forget()
            run(server, "produce", "s", "afterwards")
            assert sub.wait(60) == 1 and "the server no longer answers" in outputs["sub"].read_text()
            assert consume.wait(60) == 0
        finally:
            for process in sub, consume:
                process.kill()
                process.wait()
