# SPDX-License-Identifier: Apache-2.0
"""Reads back what a benchmark has stored, after its measurement. A server that loses messages could otherwise show good figures."""
import contextlib
import json
import socket
import time
from typing import Any

from support.plain_client import Client

ATTEMPTS, ANSWER_SECONDS = 5, 60
MQTT_STORE = "mqtt~store"  # no client may read it


def read_back(port: int, at_least: int = 0, login: dict[str, Any] | None = None) -> None:
    """Reads every message of every stream of the account. Ends the program unless each stream returns as many as it counts, and all have `at_least`.
    Does nothing on a server other than Thebes."""
    if not is_thebes(port):
        return
    for _ in range(ATTEMPTS):  # a leader may change, or the last requests of the load may still arrive
        try:
            if (count := count_all(port, login)) >= at_least:
                return
            problem = f"the streams have {count:,} messages, but {at_least:,} were acknowledged"
        except (OSError, RuntimeError) as error:
            problem = str(error)
        time.sleep(1)
    raise SystemExit(f"the stored messages cannot be read back: {problem}")


def is_thebes(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port), timeout=ANSWER_SECONDS) as s, s.makefile("rb") as lines:
        return "thebes" in json.loads(lines.readline().removeprefix(b"INFO "))


def count_all(port: int, login: dict[str, Any] | None) -> int:
    client, names = Client(port, login, reply=b"_INBOX.read-back"), []
    with contextlib.closing(client.socket), client.lines:
        client.socket.settimeout(ANSWER_SECONDS)
        while page := client.request("$JS.API.STREAM.NAMES", {"offset": len(names)})["streams"]:
            names += page
        return sum(count_stream(client, name) for name in names if name != MQTT_STORE)


def count_stream(client: Client, name: str) -> int:
    """A scan creates no consumer, and works with every retention. The server verifies the checksum of a whole message, although it sends one byte."""
    state = client.request(f"$JS.API.STREAM.INFO.{name}")["state"]
    count, position, end = 0, state["first_seq"], state["last_seq"] + 1
    while state["messages"] and position < end:
        page = client.request(f"$JS.API.STREAM.MSG.GET.{name}", {"thebes_scan": {"from": position, "to": end, "limit": 1000, "payload_bytes": 1}})
        count += len(page.get("messages", []))
        position = page["next"] if page.get("remaining") else end
    if count != state["messages"]:
        raise RuntimeError(f"the stream {name} counts {state['messages']:,} messages, and returns {count:,}")
    return count
