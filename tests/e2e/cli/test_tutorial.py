# SPDX-License-Identifier: Apache-2.0
"""Runs the `sh` blocks of docs/start/tutorial.md in one bash, with free ports in the place of the page's.

Every command must succeed. A `text` block after an `sh` block is its whole output, in which … stands for a part of a line.
Only a block with the comment "repeat until" is repeated."""
import collections
import contextlib
import os
import re
import signal
import subprocess
import time

import pytest

from support.cli_run import default_signals, environment
from support.harness import ROOT, binary_under_test, free_port

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

WAIT_SECONDS = 180


def read_steps():
    """Returns the commands of each block, with their output or an empty text."""
    ports = collections.defaultdict(free_port)
    page = re.sub(r"\b[4689]30[123]\b", lambda port: str(ports[port[0]]), (ROOT / "docs/start/tutorial.md").read_text())
    steps = re.findall(r"```sh\n(.*?)```(?:\s*```text\n(.*?)```)?", page, re.S)
    assert steps and page.count("```") == sum(4 if shown else 2 for _, shown in steps), "a block is neither run nor compared"
    return steps


def normalized(output):
    """Removes the widths of columns, and the results of elections."""
    output = re.sub(r"\bn[123]\b", "node", output).replace("leader\n", "voter\n")
    return "\n".join(" ".join(line.split()) for line in output.splitlines() if line.strip())


def is_as_shown(output, shown):
    return not shown or re.fullmatch(re.escape(normalized(shown)).replace("…", ".+"), normalized(output))


@pytest.fixture
def run(tmp_path):
    """Gives a function that runs commands in the reader's shell, and returns whether all succeeded, and their output."""
    folder, outputs = tmp_path / "reader", []
    folder.mkdir()
    (tmp_path / "thebes").symlink_to(binary_under_test().resolve())
    env = environment({"PATH": f"{tmp_path}:{os.environ['PATH']}", "no_proxy": "127.0.0.1"})

    def run_block(commands):
        outputs.append(tmp_path / f"{len(outputs)}.out")
        print(f"failed=0; {{\n{commands}}} </dev/null >'{outputs[-1]}' 2>&1; echo $failed", file=shell.stdin, flush=True)
        return int(shell.stdout.readline()) == 0, outputs[-1].read_text()

    with subprocess.Popen(["bash"], cwd=folder, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          start_new_session=True, preexec_fn=default_signals) as shell:
        print("set -o pipefail; trap failed=1 ERR", file=shell.stdin)
        yield run_block
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    for path in [*outputs, *folder.glob("*.log")]:
        assert not re.search("Sanitizer|runtime error", path.read_text()), path.read_text()


@pytest.mark.begins_at_one("the tutorial shows their sequences")
def test_the_tutorial_runs_and_prints_what_it_shows(run):
    for commands, shown in read_steps():
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            has_succeeded, output = run(commands)
            if has_succeeded and is_as_shown(output, shown):
                break
            assert "# repeat until" in commands and time.monotonic() < deadline, f"{commands}\nprinted:\n{output}\nthe page shows:\n{shown}"
            time.sleep(0.2)
