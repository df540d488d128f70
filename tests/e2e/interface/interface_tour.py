# SPDX-License-Identifier: Apache-2.0
"""Runs a file of tours/ against a server, and observes the answers. README.md describes the steps."""
import json
import re
import shlex
import socket
from collections import Counter

import yaml

from interface_facts import HERE, compact
from support.cli_run import thebes
from support.harness import until
from support.web_client import Web

# Members whose values depend only on the steps. Of the others only the type is a fact.
EXACT = re.compile(r"""(^export|\.config|\.settings|\.causes)\b|\.(
    code|err_code|station|group|partition|partitions|ref|cause|action|success|duplicate|enabled|retention|storage|
    max_age|max_msgs|max_bytes|max_count|tombstone_age|dedup\w*|dls_\w+|lineage|batches|counters|schema|schema_mode|
    ack_wait\w*|max_deliveries|backoff\w*|ordered_by|where|payload|subjects|failed_step|changed_partitions)(\[\])?$""", re.X)
EXACT_OF_DEAD_LETTERS = re.compile(r"(?<!job)\.(id|seq|count|total|done|failed|copied|skipped|reason|deliveries|resends)$")
EXACT_OF_JOBS = re.compile(r"""\.(
    queue|created|paused|job_id|state|outcome|deliveries|last_error|result|removed|retried|skipped|purged|is_protected|
    delayed|waiting|running|retrying|dead|completed|cancelled)\b""", re.X)
# Members that come and go, or that depend on the machine or the version.
OMITTED = re.compile(r"\.(_nats\.|(findings|clients|members|producers|connections|busiest)\[|http_req_stats\.|opt_start_time)")
# Metrics that are absent while they are 0.
OMITTED_METRICS = re.compile(r"^.*\bthebes_account_(memory_used|unacknowledged_bytes)\b.*$", re.M)
TYPES = {dict: "object", list: "array", str: "string", int: "number", float: "number", bool: "boolean", type(None): "null"}
FILES = {
    "order.json": '{"type":"object","required":["id"]}',
    "secret.txt": "a-long-enough-password\n",
    "all.yaml": (HERE / "tours/all.yaml").read_text(),
    "url.txt": "${WEB}/hook\n",
    "bad.yaml": "stations: {a: {colour: red}}",
}


def position(item):
    return item.get("ref") or ":".join(str(item[key]) for key in ("partition", "id") if key in item)


def shape(value, path, exact):
    if OMITTED.search(path):
        return
    if value and isinstance(value, dict):
        for name, member in value.items():
            yield from shape(member, f"{path}.{name}", exact)
    elif isinstance(value, list):
        yield f"{path} array"
        if EXACT_OF_DEAD_LETTERS in exact and all(isinstance(item, dict) for item in value):
            yield f"{path} order {compact([position(item) for item in value])}"
        for item in value:
            yield from shape(item, f"{path}[]", exact)
    elif value != {} and any(pattern.search(path) for pattern in exact):
        yield f"{path} = {compact(value)}"
    elif value != {}:
        yield f"{path} {TYPES[type(value)]}"


def parse(text):
    try:
        return json.loads(text)
    except ValueError:
        return "not JSON"


class Tour:
    def __init__(self, server):
        self.server, self.web, self.last = server, Web(server, "admin", "pw"), None
        for name, text in FILES.items():
            (server.directory / name).write_text(text.replace("${WEB}", server.web))

    def run(self, name):
        seen = Counter()
        for step in (HERE / f"tours/{name}.txt").read_text().splitlines():
            if not step or step.startswith("#"):
                continue
            verb, _, rest = step.partition(" ")
            exact = [EXACT, EXACT_OF_DEAD_LETTERS] if re.search(r"^thebes dls|/dead-letters|DLS\.", step) else [EXACT]
            if re.search(r"^thebes (queue|job) |^http \w+ (queues|\S+/jobs\b)|STATION\.(JOB_|CANCEL)", step):
                exact.append(EXACT_OF_JOBS)
            statements = getattr(self, f"step_{verb}")(rest, exact) or ()
            seen[step] += 1
            yield from ((step + (f" #{seen[step]}" if seen[step] > 1 else ""), line) for line in statements)

    def command(self, *words):
        home = str(self.server.directory)
        return thebes(*words, cwd=home, env={"THEBES_URL": self.server.url(), "THEBES_TIMEOUT": "50s", "HOME": home,
                                             "THEBES_USER": "admin", "THEBES_PASSWORD": "pw", "XDG_CONFIG_HOME": home})

    def step_thebes(self, rest, exact):
        code, out, err = self.command(*shlex.split(rest), "--json")
        yield f"exit {code}"
        if out or code == 0:
            yield from shape([parse(line) for line in out.splitlines()], "out", exact)
        for line in err.splitlines():
            if line.startswith("{"):
                yield from shape(parse(line), "err", exact)

    def step_export(self, _, exact):
        return shape(yaml.safe_load(self.command("export")[1].replace(self.server.web, "WEB")), "export", exact)

    def step_http(self, rest, exact):
        if "NEXT" in rest:
            rest = rest.replace("NEXT", str(self.last["next"]))
        if "HANDLES" in rest:
            rest = rest.replace("HANDLES", compact([message["handle"] for message in self.last["messages"]]))
        method, path, *body = rest.split(" ", 2)
        answer = self.web.request(method, path, json=yaml.safe_load(body[0]) if body else None)
        self.last = parse(answer.body)
        return [f"status {answer.status}", *shape(self.last, "body", exact)]

    def step_api(self, rest, exact):
        subject, _, body = rest.partition(" ")
        body = compact(yaml.safe_load(body)) if body else ""
        with socket.create_connection(("127.0.0.1", self.server.port), 60) as peer, peer.makefile("rb") as lines:
            peer.sendall(f'CONNECT {{"verbose":false,"user":"admin","pass":"pw"}}\r\nSUB _INBOX.r 1\r\n'
                         f"PUB $JS.API.{subject} _INBOX.r {len(body)}\r\n{body}\r\n".encode())
            header = next(line for line in lines if line.startswith(b"MSG "))
            return shape(parse(lines.read(int(header.split()[-1]))), "reply", exact)

    def step_page(self, path, _):
        return shape(Web(self.server.monitoring).get(path).json, "body", [])

    def step_metrics(self, *_):
        text = OMITTED_METRICS.sub("", Web(self.server.monitoring).get("/metrics").body.decode())
        yield from re.findall(r"^# TYPE (.*)", text, re.M)
        for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.M):
            yield from (f"{name} label {label}" for label in re.findall(r'(\w+)="[^"]*"', labels))

    def step_refuse(self, rest, _):
        station, group, partition, count = rest.split()
        path = f"stations/{station}/groups/{group}"
        for _ in range(int(count)):
            taken = self.web.post(f"{path}/consume", json={"limit": 1, "wait": "30s", "partition": int(partition)})
            refused = self.web.post(f"{path}/refuse", json={"handles": [taken.json["messages"][0]["handle"]], "reason": "no"})
            assert refused.status == 200, refused

    def step_fill(self, station, _):
        self.web.post("stations", json={"name": station, "partitions": 3, "groups": ["a", "b"]})
        for partition in (1, 2, 3):
            for number in range(3):
                self.web.post(f"stations/{station}/messages?partition={partition}", data=f"m{partition}{number}")
        for refusals in ("a 2 3", "a 1 3", "a 3 3", "b 3 1", "b 1 2"):
            self.step_refuse(f"{station} {refusals}", None)
        self.step_until(f'stations/{station}/dead-letters/info "count":12', None)

    def step_until(self, rest, _):
        path, text = rest.split(" ", 1)
        until(lambda: (text.lstrip("!") in compact(self.web.get(path).json)) != text.startswith("!"), rest)
