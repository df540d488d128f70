# SPDX-License-Identifier: Apache-2.0
"""Drives the unmodified Memphis SDKs, so that one test runs with each of them.

A driver in tests/e2e/memphis reads one JSON command per line: `command`, `on` (the handle of a connection, station, producer, consumer or message) and
the arguments in DEFAULTS. It calls the SDK's function of that name and prints `answer` with a result or an error.
"""
import json
import shutil
import subprocess
import time

import pytest

from support.harness import BUILD, ROOT

DRIVERS = {
    "python": [BUILD / "memphis-venv" / "bin" / "python", ROOT / "tests" / "e2e" / "memphis" / "driver.py"],
    "node": [shutil.which("node"), BUILD / "e2e-memphis" / "driver.mjs"],
    "go": [BUILD / "memphis-go"],
}
DEFAULTS = {
    "connect": dict(user="root", password="memphis", token="", account=1, reconnect=True, cert="", cert_key="", ca=""),
    "station": dict(retention="message_age_sec", value=3600, storage="file", replicas=1, window_ms=120000, schema="", poison=True, partitions=1, dls_station=""),
    "producer": dict(name="p"),
    "consumer": dict(name="c", group="", ack_ms=600_000, deliveries=2, wait_ms=9000, start=1, last=-1),
    "produce": dict(headers={}, wait=True, id="", key="", partition=-1),
    "fetch": dict(key="", partition=-1),
}
CONFIG = """
journal { slot_size: 1MB, slot_count: 4 }
max_payload: 64KB
http: "127.0.0.1:-1"
"""
MEMPHIS = """
memphis { enabled: true, http: "127.0.0.1:-1" }
accounts {
  one { jetstream: enabled, users: [
    { user: root, password: memphis }
    { user: "reader$1", password: memphis, permissions: { read_stations: "a*" } }
    { user: writer, password: memphis, permissions: { write_stations: ["a*", "Orders.EU"] } }
  ] }
  two { jetstream: enabled, users: [ { user: "root$2", password: memphis }, { user: "acme$2", password: memphis } ] }
}
"""


class SdkError(Exception):
    pass


class Thing:
    """An object of the SDK. Its methods are the commands."""

    def __init__(self, sdk, handle, **fields):
        self.sdk, self.handle = sdk, handle
        self.__dict__.update(fields)

    def __getattr__(self, command):
        def call(**arguments):
            result = self.sdk.call(command, self.handle, arguments)
            if command == "fetch":
                return [Thing(self.sdk, **message) for message in result]
            return Thing(self.sdk, result) if command in ("station", "producer", "consumer") else result
        return call

    def take(self, count, **arguments):
        """Fetches until it has that many messages."""
        messages, deadline = [], time.monotonic() + 120
        while len(messages) < count:
            assert time.monotonic() < deadline, f"{count} messages were expected, but these came: {texts(messages)}"
            messages += self.fetch(batch=count - len(messages), **arguments)
        return messages


def texts(messages):
    return [message.text for message in messages]


class Sdk:
    def __init__(self, language, directory):
        self.language, self.directory, self.connections = language, directory, []
        self.process = subprocess.Popen(DRIVERS[language], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=directory)

    def call(self, command, on, arguments):
        print(json.dumps({"command": command, "on": on, **DEFAULTS.get(command, {}), **arguments}), file=self.process.stdin, flush=True)
        for line in self.process.stdout:
            if line.startswith("answer "):
                answer = json.loads(line[len("answer "):])
                if "error" in answer:
                    raise SdkError(answer["error"])
                return answer["result"]
        raise AssertionError(f"the {self.language} driver ended with {self.process.wait()}")

    def connect(self, server, **arguments):
        self.connections.append(Thing(self, self.call("connect", -1, {"port": server.port, **arguments})))
        return self.connections[-1]

    def end(self):
        self.process.kill()
        self.process.communicate()


@pytest.fixture(params=DRIVERS)
def sdk(request, tmp_path, make_server):
    """Each of the SDKs. Its process ends before the servers do, so it never reconnects to a port that they have released."""
    driver = Sdk(request.param, tmp_path)
    yield driver
    driver.end()


@pytest.fixture
def broker(make_server):
    return make_server(config=CONFIG + MEMPHIS, jetstream=True)
