# SPDX-License-Identifier: Apache-2.0
"""Each request of the table of operations, with each single permission, on three kinds of station, at the node that
runs it and through another. permission_matrix.py and the manual's table have the expectations."""
import itertools
import json
import re
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest

from permission_matrix import (
    FOR_EVERYBODY,
    FOR_THE_ACCOUNT,
    OPERATIONS,
    PERMISSIONS,
    RESET,
    manual_table,
    station_steps,
    stream_config,
)
from support.harness import until
from support.operations import all_requests
from support.replicas import Nodes
from support.tenants import wait_for_user
from test_viewers import PASSWORD, Wire

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

TABLE = manual_table()
NAME_COUNTS = all_requests()  # of each request: how many names follow its subject
USERS = ("none", *PERMISSIONS)  # each is named after its permission
KINDS = (
    "own",  # the user created the station and its group `billing`, before it was reduced to one permission
    "shared",  # another user created them
    "foreign",  # the same, and the user's permission does not cover the station
)
COVERED = ["own-*", "shared-*"]
CONFIG = f"""authorization {{ users: [{{ user: admin, password: "{PASSWORD}" }},
    {{ user: other, password: "{PASSWORD}", permissions {{ write_stations: "*", read_stations: "*" }} }}] }}"""


def test_every_request_has_an_expectation():
    about_stations = {operation.request for operation in OPERATIONS if operation.subject.startswith("$JS.API.")}
    assert sorted([*about_stations, *FOR_EVERYBODY, *FOR_THE_ACCOUNT]) == sorted(NAME_COUNTS)
    assert {task for operation in OPERATIONS for task in operation.tasks} == set(TABLE)


# ---- the expectations ----

def granting(operation, task):
    """Returns the permissions that allow this part of the operation."""
    return {name for name, cell in TABLE[task].items()
            if name not in operation.without and not (cell == "that group" and operation.is_other_group)}


def missing_tasks(operation, user, kind):
    held = set() if kind == "foreign" else {user}
    if kind == "own" and user == "write":
        held.add("manage")
    manages_group = kind == "own" and user in ("read", "group") and not operation.is_other_group
    return [task for task in operation.tasks
            if not held & granting(operation, task) and not (task == RESET and manages_group)]


# ---- the cluster ----

class Client(Wire):
    """Its requests return the text of the answer, or of the server's error line."""

    def send(self, subject, body=None, headers=None):
        fields = "".join(f"{name}: {value}\r\n" for name, value in (headers or {}).items())
        head = f"NATS/1.0\r\n{fields}\r\n" if fields else ""
        data = head + ("" if body is None else json.dumps(body))
        verb, sizes = ("HPUB", f"{len(head)} {len(data)}") if head else ("PUB", len(data))
        self.file.write(f"{verb} {subject} {self.inbox} {sizes}\r\n{data}\r\n".encode())
        self.file.flush()
        while not self.messages:
            if (line := self.read()).startswith(b"-ERR"):
                return line.decode()
            if line == b"PING\r\n":
                self.file.write(b"PONG\r\n")
                self.file.flush()
        return self.messages.pop().decode()

    def do(self, request, body=None):
        answer = self.send(f"$JS.API.{request}", body)
        assert not error_of(answer), (request, answer)
        return json.loads(answer)


def error_of(answer):
    """Returns None for a success."""
    if answer.startswith(("-ERR", "NATS/1.0 ")):
        return {"description": answer.strip()}
    return json.loads(answer).get("error") if answer.startswith("{") else None


class Cluster:
    """The catalogue's leader has all stations, so it runs the requests of its clients, and another node relays them."""

    def __init__(self, make_server):
        nodes = Nodes(make_server, config=CONFIG, journal="slot_size: 8MB, slot_count: 4")
        text = nodes.text
        nodes.text = lambda index: f"server_tags: [n{index}]\n{text(index)}"
        nodes.start()
        with urllib.request.urlopen(f"{nodes[0].monitoring}/jsz", timeout=30) as page:
            self.leader = json.load(page)["meta_cluster"]["leader"]
        self.nodes = {"direct": nodes[self.leader], "relayed": nodes.others(nodes[self.leader])[0]}
        self.numbers = itertools.count(1000)  # of equal length, so that no name contains another
        self.admin = self.login("admin")
        self.placement = {"num_replicas": 1, "placement": {"tags": [self.leader]}}
        self.admin.do("STREAM.CREATE.sink$1", stream_config("sink", **self.placement))
        for user in USERS:
            self.admin.do("USER.ADD", {"name": user, "password": PASSWORD, "write_stations": ["sink"]})
        wait_for_user(nodes, USERS[-1], PASSWORD)
        self.watchers = [self.login(user, path) for user in USERS for path in self.nodes]

    def login(self, user, path="direct"):
        return Client(self.nodes[path], user)

    def set_users(self, lists_of_user):
        """Each may also write `sink`, the target of copies and flows. A marker shows that a node has the change."""
        marker = f"marker-{next(self.numbers)}"
        for user in USERS:
            lists = {"write": [], "read": [], "manage": []} | lists_of_user(user)
            lists["write"] = [*lists["write"], "sink", marker]
            self.admin.do("USER.UPDATE", {"name": user} | {f"{name}_stations": lists[name] for name in lists})
        for watcher in self.watchers:
            until(lambda w=watcher: not w.send(f"$JS.API.STREAM.INFO.{marker}$1").startswith("-ERR"), marker)

    def let_users_create(self):
        self.set_users(lambda user: {"write": COVERED, "read": COVERED})

    def reduce_users(self):
        single = {"none": {}, "group": {"read": [f"{pattern}/billing" for pattern in COVERED]}}
        self.set_users(lambda user: single.get(user, {user: COVERED}))


@dataclass
class Column:
    """A user and a kind of station, with connections of their own, so that columns run in parallel."""
    cluster: Cluster
    user: str
    kind: str

    def __post_init__(self):
        self.admin, self.other = self.cluster.login("admin"), self.cluster.login("other")
        self.clients = {path: self.cluster.login(self.user, path) for path in self.cluster.nodes}
        self.creator = self.clients["direct"] if self.kind == "own" else self.other
        self.faults = []

    def new_name(self):
        return f"{self.kind}-{next(self.cluster.numbers)}"

    def wait_for_setting(self, stream, key):
        until(lambda: key in self.admin.do(f"STREAM.INFO.{stream}")["config"]["metadata"], key)

    def add_station(self, *needs):
        """Returns the name of a station as permission_matrix.py describes it."""
        name = self.new_name()
        senders = {"admin": self.admin, "creator": self.creator, "other": self.other}
        for step in station_steps(name, needs, **self.cluster.placement):
            answer = senders[step.sender].send(step.subject, step.body, step.headers)
            assert not error_of(answer), (step, answer)
            if step.setting:
                self.wait_for_setting(f"{name}$1", step.setting)
        return name

    def state(self, name):
        """Returns all that an operation could change about the station."""
        info = self.admin.do(f"STREAM.INFO.{name}$1")
        info["state"].pop("consumer_count")  # a flow adds its group in the background
        keys = ("config", "delivered", "ack_floor", "num_ack_pending", "num_waiting", "num_pending")
        groups = [[group[key] for key in keys] for group in self.admin.do(f"CONSUMER.LIST.{name}$1")["consumers"]
                  if not group["name"].startswith("flow~")]
        return info["config"], info["state"], groups, self.admin.do(f"DLS.LIST.{name}$1")

    def check(self, operation, path, name):
        new = self.new_name()
        text = json.dumps([operation.subject, operation.body])
        subject, body = json.loads(text.replace("<P>", "<S>$1").replace("<S>", name).replace("<NEW>", new))
        answer = self.clients[path].send(subject, body, operation.headers)
        if fault := self.fault_of(operation, answer, name, new):
            self.report(operation, path, f"{fault}: {answer}")

    def fault_of(self, operation, answer, name, new):
        missing, error = missing_tasks(operation, self.user, self.kind), error_of(answer)
        if operation.is_list:
            return "fails" if error else "has the wrong entries" if (name in answer) == bool(missing) else None
        if not missing:
            return "fails" if (error.get("err_code") if error else 0) != operation.error else None
        if not error:
            return "is not refused"
        if operation.unseen and (self.user == "none" or self.kind == "foreign"):
            return None if operation.unseen in error["description"] else "has another refusal"

        options = "|".join(held.replace("group", "read") for task in missing for held in granting(operation, task))
        command = rf"thebes user set {self.user} --({options}) \S*({name}|{new})"
        advice = rf"(missing right:|not allowed to) .*\(to grant it: {command}"
        return None if re.search(advice, error["description"]) else "does not name the permission and its command"

    def report(self, operation, path, fault):
        self.faults.append(f"{operation} | {self.user}, {self.kind}, {path} | {fault[:500].strip()}")

    def is_change(self, operation):
        return operation.changes and not missing_tasks(operation, self.user, self.kind)

    def prepare_reads(self):
        self.plain, self.queue = self.add_station("schema", "flow"), self.add_station("queue")

    def check_reads_and_refusals(self):
        """They share two stations, which none of them may change."""
        states = {name: self.state(name) for name in (self.plain, self.queue)}
        for operation in itertools.filterfalse(self.is_change, OPERATIONS):
            name = self.queue if operation.needs == "queue" else self.plain
            for path in self.clients:
                self.check(operation, path, name)
            if operation.changes and (state := self.state(name)) != states[name]:
                self.report(operation, "either path", "has changed the station")
                states[name] = state

    def check_requests_beyond_stations(self):
        for request, path in itertools.product(sorted(FOR_EVERYBODY | FOR_THE_ACCOUNT), self.clients):
            names = [f"{self.plain}$1", "billing"][:NAME_COUNTS[request]]
            answer = self.clients[path].send(".".join(["$JS.API", request, *names]))
            if request in FOR_THE_ACCOUNT:
                is_expected = answer.startswith("-ERR") and "missing right" in answer
            else:
                is_expected = not error_of(answer) and (request == "STREAM.NAMES" or "foreign-" not in answer)
            if not is_expected:
                self.report(request, path, answer)

    def prepare_changes(self):
        self.changes = [(operation, path, self.add_station(operation.needs))
                        for operation in filter(self.is_change, OPERATIONS) for path in self.clients]

    def check_changes(self):
        for cell in self.changes:
            self.check(*cell)


def definitions(admin):
    flows = [(flow["name"], flow.get("description")) for flow in admin.do("THEBES.FLOW.LIST")["flows"]]
    copies = admin.do("STREAM.INFO.sink$1")["state"]["messages"]
    return admin.do("STREAM.NAMES"), admin.do("SCHEMA.LIST"), admin.do("USER.LIST"), flows, copies


@pytest.mark.costly
def test_each_permission_allows_its_tasks_and_no_others(make_server):
    cluster = Cluster(make_server)
    columns = [Column(cluster, user, kind) for user in USERS for kind in KINDS]

    def in_all_columns(step):
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(step, columns))

    cluster.let_users_create()
    in_all_columns(Column.prepare_reads)
    cluster.reduce_users()
    before = definitions(cluster.admin)
    in_all_columns(Column.check_reads_and_refusals)
    in_all_columns(Column.check_requests_beyond_stations)
    after = definitions(cluster.admin)

    # Each change that is allowed gets a station of its own.
    cluster.let_users_create()
    in_all_columns(Column.prepare_changes)
    cluster.reduce_users()
    in_all_columns(Column.check_changes)

    faults = sorted(fault for column in columns for fault in column.faults)
    assert not faults, "\n".join(faults)
    assert after == before
