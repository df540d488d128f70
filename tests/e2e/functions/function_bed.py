# SPDX-License-Identifier: Apache-2.0
"""Servers with functions, and their workers as the machine sees them."""
import contextlib
import ctypes
import os
from pathlib import Path

import pytest

from support.cli_run import thebes
from support.harness import Server
from support.web_client import WEB, Web

LANDLOCK_CREATE_RULESET = 444
HAS_LANDLOCK = ctypes.CDLL(None).syscall(LANDLOCK_CREATE_RULESET, 0, 0, 1) >= 1
JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\n"
ECHO = {"python": "def handler(payload, headers, inputs):\n    return payload\n", "javascript": "const handler = (payload) => payload;\n"}
marks = [pytest.mark.jetstream, pytest.mark.thebes]


def enabled(settings=""):
    """The tests also run on a kernel without Landlock, except those of files.

    The time limit counts elapsed time, also that of loading a runtime, so it is long unless `settings` has one.
    THEBES_NODE names another Node.js than the server's default."""
    if "THEBES_NODE" in os.environ and "node:" not in settings:
        settings = f'node: "{os.environ["THEBES_NODE"]}", {settings}'
    if "timeout" not in settings:
        settings = f"timeout: 60s, {settings}"
    return f"require_landlock: {str(HAS_LANDLOCK).lower()}\nfunctions {{ enabled: true, {settings} }}\n"


@contextlib.contextmanager
def running(server):
    try:
        yield server.start()
        assert server.stop() == 0, server.log_text()[-5000:]
    finally:
        server.end()


def shared_server(module_path, settings="", **options):
    return running(Server(module_path, *WEB, config=JOURNAL + enabled(settings), jetstream=True, **options))


def cli(server, *words, user=None, **how):
    return thebes(*words, "--server", server.url(user, "password"), "--timeout", "30s", **how)


def trial(server, language, source, payload="", **members):
    """Returns the answer of the REST API for one message."""
    return Web(server).post("functions/draft/test", json={"language": language, "source": source, "payload": payload, **members})


def payload_of(answer):
    assert answer.status == 200 and "failure" not in answer.json, answer
    (output,) = answer.json["outputs"]
    return output["payload"]


def add(server, name, language, source):
    answer = Web(server).post(f"functions/{name}/versions", json={"language": language, "source": source})
    assert answer.status == 200, answer
    return answer.json


def process_state(pid):
    """Returns the state and the parent of a process; None if it is gone."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return None
    return None if fields[0] == "Z" else (fields[0], int(fields[1]))


def workers_of(server):
    pids = [int(path.name) for path in Path("/proc").iterdir() if path.name.isdigit()]
    return [pid for pid in pids if (state := process_state(pid)) and state[1] == server.process.pid]
