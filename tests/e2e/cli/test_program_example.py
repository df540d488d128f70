# SPDX-License-Identifier: Apache-2.0
"""Runs the section "From your program" of docs/use/messages.md."""
import re
import subprocess
import sys

import pytest

from cli_run import good, lines
from cli_run import run as run  # fixture
from harness import ROOT, until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def test_the_program_of_the_manual_produces_and_consumes_a_station(server, run):
    page = (ROOT / "docs/use/messages.md").read_text()
    command, program = re.search(r"`thebes (station add [^`]*)`.*?```python\n(.*?)```", page, re.S).groups()
    good(run(*command.split()))

    printed = subprocess.check_output([sys.executable, "-c", program.replace("nats://127.0.0.1:4222", server.url())], text=True, timeout=120)
    assert sorted(printed.splitlines()) == ["order 1", "order 2"]
    until(lambda: [group["backlog"] for group in lines(run("group", "ls", "-j"))] == [0], "the acknowledgements")
