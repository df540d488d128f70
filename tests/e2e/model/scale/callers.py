# SPDX-License-Identifier: Apache-2.0
"""Clients that make their calls at the same moment, and the stations and objects that the calls need."""
import contextlib
import http.client
import itertools
import json
import re
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from access.permission_matrix import station_steps
from model.scale.calls import OBJECTS, PASSWORD, STATION_REMOVAL, Call, api
from model.scale.site import PATIENCE_SECONDS, Site
from support.harness import until
from support.pipeline import Pipeline
from support.web_client import Web

KEPT_BYTES = 4096  # of an answer
Answer = tuple[bool, str]  # whether it is a success, and its beginning
Values = dict[str, str]  # of the placeholders


class Caller:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.connections: dict[str, Pipeline] = {}

    def connection(self, user: str) -> Pipeline:
        if user not in self.connections:
            self.connections[user] = self.site.connect(user)
            self.connections[user].ping_seconds()
        return self.connections[user]

    def prepare(self, call: Call) -> tuple[Callable[[], None], Callable[[], Answer]]:
        """Connects, and returns the functions that send the call and read its answer."""
        return self.prepare_http(call) if call.is_http else self.prepare_request(call)

    def prepare_request(self, call: Call) -> tuple[Callable[[], None], Callable[[], Answer]]:
        connection = self.connection(call.user)
        header = "\r\n".join(f"{name}: {value}" for name, value in call.headers.items())
        body = "" if call.body is None else json.dumps(call.body)
        data = connection.encode(call.target.encode(), body.encode(), header.encode())
        reply = b"%s%d" % (connection.inbox, connection.sent_count)

        def read() -> Answer:
            try:
                subject, _, head, payload = connection.receive()
                while subject != reply and subject.startswith(connection.inbox):  # a delivery has another subject
                    subject, _, head, payload = connection.receive()
            except OSError as error:
                self.connections.pop(call.user).close()
                return False, f"no answer: {error}"
            if head.startswith(b"NATS/1.0 "):
                return False, head.decode().splitlines()[0]
            error = re.search(rb'^{(?:"type":"[^"]*",|"server":{[^}]*},)?"error":({.*)', payload[:KEPT_BYTES])
            return not error, (error[1] if error else payload[:KEPT_BYTES]).decode(errors="replace")

        return lambda: connection.socket.sendall(data), read

    def prepare_http(self, call: Call) -> tuple[Callable[[], None], Callable[[], Answer]]:
        node = self.site.nodes[0]
        web = Web(node.monitoring) if call.user == "monitor" else Web(node, call.user, PASSWORD)
        connection = web.connect()
        connection.timeout = PATIENCE_SECONDS
        connection.connect()

        def read() -> Answer:
            try:
                with contextlib.closing(connection), connection.getresponse() as response:
                    is_endless = call.target.startswith("GET") and "event-stream" in response.getheader("Content-Type", "")
                    text = b"" if is_endless else response.read(KEPT_BYTES)
                    while not is_endless and response.read(2**20):
                        pass
                    return response.status < 300, f"{response.status} {text.decode(errors='replace')}"
            except (OSError, http.client.HTTPException) as error:
                return False, f"no answer: {error!r}"

        return lambda: web.send(connection, *call.target.split(), json=call.body, headers=call.headers), read


class Callers:
    def __init__(self, site: Site, count: int) -> None:
        self.site, self.numbers = site, itertools.count()
        self.all = [Caller(site) for _ in range(count + 1)]  # one more for the single call
        self.threads = ThreadPoolExecutor(len(self.all))
        self.admin = site.connect("admin")

    def values(self, name: str = "") -> Values:
        number = next(self.numbers)
        return {"<S>": name or f"t{number}", "<NEW>": f"new{number}", "<NODE>": f"n{len(self.site.nodes) - 1}",
                "<MOCK>": f"http://127.0.0.1:{self.site.mock.server_port}", "<INBOX>": f"{self.admin.inbox.decode()}0"}

    def at_once(self, call: Call, targets: list[Values]) -> list[Answer]:
        """The node stands still while the calls are sent, so it finds them all in one turn, however busy the machine
        is."""
        calls = [caller.prepare(call.filled(values)) for caller, values in zip(self.all, targets, strict=False)]
        process = self.site.nodes[0].process
        process.send_signal(signal.SIGSTOP)
        try:
            for send, _ in calls:
                send()
        finally:
            process.send_signal(signal.SIGCONT)
        return list(self.threads.map(lambda call: call[1](), calls))

    def for_each(self, call: Call, targets: list[Values]) -> list[Answer]:
        """Makes a call that is not measured."""
        calls = [caller.prepare(call.filled(values)) for caller, values in zip(self.all, targets, strict=False)]
        for send, _ in calls:
            send()
        answers = [read() for _, read in calls]
        if call.keeps:
            for values, (_, text) in zip(targets, answers, strict=True):
                found = re.search(call.keeps[1], text)
                values[call.keeps[0]] = found[1] if found else "none"
        return answers

    def create(self, kinds: set[str], targets: list[Values]) -> list[str]:
        """Returns the errors."""
        answers = []
        if kinds & {"station", "queue", "schema", "flow"}:
            for step in station_steps("<S>", kinds, num_replicas=self.site.size.replicas):
                answers += self.for_each(Call(step.subject, step.body, step.headers), targets)
                if step.setting and answers[-1][0]:
                    until(lambda key=step.setting: self.have_setting(targets, key), step.setting, PATIENCE_SECONDS)
        for kind, (calls, _) in OBJECTS.items():
            for call in calls * (kind in kinds):
                answers += self.for_each(call, targets)
        return [text for is_success, text in answers if not is_success]

    def have_setting(self, targets: list[Values], key: str) -> bool:
        return all(f'"{key}"' in text or not is_success
                   for is_success, text in self.for_each(api("STREAM.INFO.<P>"), targets))

    def remove(self, kinds: set[str], targets: list[Values], has_new: bool) -> None:
        calls = [*STATION_REMOVAL, *(call for kind in reversed(OBJECTS) if kind in kinds for call in OBJECTS[kind][1])]
        new = [values | {"<S>": values["<NEW>"]} for values in targets]
        for named, call in itertools.product([new] * has_new + [targets], calls):
            self.for_each(call, named)
