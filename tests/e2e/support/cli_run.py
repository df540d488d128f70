# SPDX-License-Identifier: Apache-2.0
"""Runs `thebes WORD …` as a user or a script does, and checks its output."""
import contextlib
import fcntl
import json
import os
import pty
import re
import select
import signal
import struct
import subprocess
import termios
import tty
from pathlib import Path

import pytest

from support.harness import ANSWER_SECONDS, binary_under_test

MINE = binary_under_test  # the command line is always that of the binary under test


def environment(more=None):
    """Returns our environment without variables that select another server, and with a longer default for --timeout,
    because a busy machine exceeds the command's five seconds. A test that expects a timeout passes its own."""
    ours = {k: v for k, v in os.environ.items() if not k.startswith(("THEBES_", "NATS_"))}
    # The search for leaks takes longer than most commands. Servers always make it.
    tests_commands = any(folder in ours.get("PYTEST_CURRENT_TEST", "cli/") for folder in ("cli/", "queues/"))
    if "THEBES_TEST_FULL" not in os.environ and not tests_commands:
        ours["ASAN_OPTIONS"] = ours.get("ASAN_OPTIONS", "") + ":detect_leaks=0"
    return {**ours, "THEBES_TIMEOUT": f"{ANSWER_SECONDS}s", **(more or {})}


def thebes(*words, input="", env=None, text=True, timeout=60, **how):
    """Runs `thebes word …` and returns exit code, standard output and standard error."""
    done = subprocess.run([str(MINE()), *map(str, words)], env=environment(env), input=input, capture_output=True, text=text, timeout=timeout, **how)
    err = done.stderr if text else done.stderr.decode()
    assert "AddressSanitizer" not in err and "runtime error" not in err, err
    return done.returncode, done.stdout, done.stderr


def default_signals():
    """Restores the default signal handlers. Under nohup, or in the background of a script, some signals are ignored, and processes inherit that."""
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.SIG_DFL)


def spawn(*words, env=None, **how):
    return subprocess.Popen([str(MINE()), *map(str, words)], env=environment(env), preexec_fn=default_signals,
                            **{"stdout": subprocess.PIPE, "text": True, **how})


def on_terminal(server, *words, columns=0):
    """Returns what the command writes to a terminal that is its standard output and standard error.

    With 0 columns its size is unknown."""
    ours, theirs = pty.openpty()
    tty.setraw(theirs)
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", 24, columns, 0, 0))
    process = spawn(*words, "--server", server.url(), env={"COLUMNS": ""},
                    stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs)
    os.close(theirs)
    shown = b""
    with contextlib.suppress(OSError):  # EIO: the command has ended
        while chunk := os.read(ours, 65536):
            shown += chunk
    os.close(ours)
    process.wait()
    text = shown.decode()
    assert not re.search("[\x00-\x08\x0b-\x1f\x7f-\x9f]", text) and "Sanitizer" not in text, (words, text)
    return text


def in_pipe(pipe):
    """Returns the number of bytes in the pipe; either end works."""
    return struct.unpack("i", fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)))[0]


def is_full(pipe):
    """Returns whether a write to the pipe would block; either end works."""
    end = os.open(f"/proc/self/fd/{pipe.fileno()}", os.O_WRONLY | os.O_NONBLOCK)
    try:
        return not select.select([], [end], [], 0)[1]
    finally:
        os.close(end)


def is_asleep(process):
    """Returns whether the process is sleeping."""
    return Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[0] == "S"


@pytest.fixture
def run(server):
    """run(word, ...): thebes() against the server; with url=False the server is not named. run.spawn returns the process."""

    def call(*words, url=True, env=None, **how):
        return thebes(*words, *(["--server", server.url()] if url else []), env=env, **how)

    call.spawn = lambda *words, env=None, **how: spawn(*words, "--server", server.url(), env=env, **how)
    return call


def good(result):
    code, out, err = result
    assert code == 0, (out, err)
    return out


def lines(result):
    return [json.loads(line) for line in good(result).splitlines()]


def bad(result, code, *words):
    """Checks that the command failed with this exit code and one sentence that contains these words."""
    got, out, err = result
    assert got == code and err.startswith("thebes: ") and err.count("\n") == 1, (got, out, err)
    for word in words:
        assert word in err, err
