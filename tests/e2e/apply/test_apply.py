# SPDX-License-Identifier: Apache-2.0
"""thebes apply and export, from the command line and over REST."""
import json
import os
import pty
import re
import shutil
import subprocess
import sys

import pytest

from functions.function_bed import JOURNAL, enabled, running
from support.cli_run import environment, good, lines, spawn, thebes
from support.harness import ROOT, Server, binary_under_test, free_port, until
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
USERS = 'authorization { users: [{user: root, password: password}] }\noutbound_allow: ["127.0.0.1"]\n'
SECRETS = {"USER_BILLING_PASSWORD": "geheim-billing", "USER_ANN_PASSWORD": "geheim-ann", "USER_NOBODY_PASSWORD": "geheim-nobody",
           "CONNECTOR_HOOK_SECRET": "geheim-0123456789abcdef", "ALERT_BACKLOG_URL": "http://127.0.0.1:9/geheim",
           "ALERT_BACKLOG_SIGNING_KEY": "geheim-0123456789abcdef", "CONNECTOR_HOOK_URL": "http://127.0.0.1:9/geheim"}
DEFAULTS = ("replicas: auto", "retention: age", "protect: true", "needs_group: true", "keep_finished: 0s", "default_max_deliveries: 0",
            "default_retry_delay: []", "dead_letters: failed", "dls_max_age: 0s", "dls_max_count: 100000",
            "dls_max_bytes: 1GiB", "dls_full: hold", "retry_delay: []", "backoff: []", "max_deliveries: 0")
# In the form of an export, without the DEFAULTS that it always names.
SHOP = """\
schemas:
  order:
    type: json
    content: |
      {"required": ["id"],
       "title": "Bestellung für Köln"}
  pay.v1:
    type: protobuf
    message: Pay
    content: syntax = "proto3"; message Pay { int32 id = 1; }
tiers:
  cold:
    url: s3://lake/shop
    endpoint: http://127.0.0.1:1
stations:
  a-copy:
    max_age: 1h
    mirror: orders
    groups: {}
  both:
    retention: bytes
    max_bytes: 1MiB
    sources: [jobs, orders]
    groups: {}
  jobs:
    retention: ack
    dead_letters: 'off'
    groups:
      'no':
        backoff: [10s, 1m]
        max_deliveries: 5
        ordered_by: key
  latest:
    retention: key
    tombstone_age: 1h
    groups: {}
  orders:
    partitions: 2
    max_age: 7d
    subjects: [shop.>]
    dedup_content: 1m
    lineage: true
    batches: atomic
    schema: order
    schema_mode: observe
    groups:
      billing.eu:
        ack_wait: 1m
        retry_delay: [3s, 1m]
        max_deliveries: 7
        where: payload.id > 0
functions:
  echo:
    language: python
    source: |
      def handler(payload, headers, inputs):
          return payload
connectors:
  hook:
    url: {env: CONNECTOR_HOOK_URL}
    options:
      timeout_s: '5'
    secret: {env: CONNECTOR_HOOK_SECRET}
flows:
  big:
    from: [orders]
    start: new
    where: payload.total > 100
    set:
    - payload.size = 'big'
    function: echo
    inputs:
      rate: '1.10'
    to: 'hook:'
    paused: true
alerts:
  backlog:
    triggers: [lag]
    lag: 500000
    for: 2m
    target: webhook
    url: {env: ALERT_BACKLOG_URL}
    signing_key: {env: ALERT_BACKLOG_SIGNING_KEY}
users:
  ann:
    management: true
    password: {env: USER_ANN_PASSWORD}
  billing:
    read: [orders]
    write: [team*]
    password: {env: USER_BILLING_PASSWORD}
  nobody:
    read: []
    password: {env: USER_NOBODY_PASSWORD}
"""


def cli(server, *words, user="root", password="password", **how):
    return thebes(*words, "--server", server.url(user, password), "--timeout", "30s", **how)


def apply(server, text, *flags, **how):
    return cli(server, "apply", "-f", "-", *flags, input=text, **how)


def brief(export):
    text = re.sub(rf"^ +({'|'.join(map(re.escape, DEFAULTS))})\n", "", export, flags=re.M)
    return re.sub(r"^( +)(\S+:)\n(?!\1[ -])", r"\1\2 {}\n", text, flags=re.M)


def steps(result):
    (answer,) = lines(result)
    return [f"{change['action']} {change['kind']} {change['name']}" for change in answer["changes"]]


def new_server(directory):
    return running(Server(directory, *WEB, config=JOURNAL + enabled() + USERS, jetstream=True))


@pytest.fixture(scope="module")
def shop(module_path):
    """Tests leave it as it is."""
    with new_server(module_path) as server:
        good(apply(server, SHOP, env=SECRETS))
        good(cli(server, "produce", "orders", input="".join(f'{{"id":{i}}}\n' for i in range(6))))
        yield server
        assert "geheim" not in server.log_text()


@pytest.fixture
def empty(tmp_path):
    with new_server(tmp_path) as server:
        yield server


def test_export_gives_the_applied_file_and_applying_it_changes_nothing(shop):
    assert brief(good(cli(shop, "export"))) == SHOP
    assert good(apply(shop, SHOP, "--prune")) == "the server matches the file: 17 unchanged\n"


def test_dry_run_shows_a_diff(shop):
    text = SHOP.replace("max_age: 7d", "max_age: 8d").replace("return payload", "return None").replace("stations:\n", "stations:\n  new:\n")
    assert apply(shop, text, "--dry-run", "--exit-code") == (3, """\
~ station orders
    max_age: 7d -> 8d
+ station new
~ function echo
    source:
        def handler(payload, headers, inputs):
      -     return payload
      +     return None
1 to be created, 2 to be changed, 15 unchanged; nothing was changed
""", "")
    export = Web(shop, "root", "password").get("export").json
    assert (brief(export["text"]), export["warnings"]) == (SHOP, [])


REFUSED = [
    ("partitions: 2", "partitions: 1", "station orders: partitions cannot be lowered from 2 to 1"),
    ("max_age: 7d", "max_msgs: 1\n    retention: messages", "station orders: this retention would remove stored messages"),
    ("tombstone_age: 1h", "storage: memory", "station latest: storage cannot be changed from file to memory"),
    ("max_bytes: 1MiB", "replicas: 3\n    max_bytes: 1MiB", "station both: 3 replicas need as many nodes"),
    ("content: |\n      {\"required\": [\"id\"]", "content: |\n      {\"required\": [\"id\", \"more\"]", "skip_compatibility"),
    ("source: |\n      def", "source: |\n      deff", "function echo: invalid function"),
    ("url: {env: CONNECTOR_HOOK_URL}", "url: http://127.0.0.1:9/other", "CONNECTOR_HOOK_SECRET is not set"),
    ("flows:\n", "flows:\n  f: {from: odres, to: jobs}\n", "flow f: from: there is no station odres"),
    ("where: payload.total > 100", "where: payload.total >", "flow big: where, column"),
    ("triggers: [lag]", "triggers: [lags]", "alert backlog: the triggers are"),
    ("read: []", "read: ['a b']", "user nobody: read is a list"),
]


def test_whole_file_is_checked_before_anything_changes(shop):
    text = SHOP.replace("stations:\n", "stations:\n  harmless:\n")
    for old, new, _ in REFUSED:
        assert old in text
        text = text.replace(old, new)
    code, out, err = apply(shop, text)
    assert (code, out) == (1, "") and err.endswith("thebes: nothing was changed\n"), err
    for _, _, message in REFUSED:
        assert message in err, err
    for at in "partitions: 1", "max_msgs: 1", "where: payload.total >":
        assert f"standard input:{text[:text.index(at)].count(chr(10)) + 1}: " in err, err
    assert brief(good(cli(shop, "export"))) == SHOP


def test_prune_needs_confirmation_and_keeps_what_is_used(shop):
    code, out, err = apply(shop, "alerts: {}", "--prune")
    assert (code, out) == (2, "- alert backlog\n") and "give -y" in err
    code, _, err = apply(shop, "connectors: {}", "--prune", "-y")
    assert code == 1 and "flow big: it uses connector hook, which would be pruned" in err
    answer = Web(shop, "root", "password").post("apply", json={"text": "alerts: {}", "prune": True, "only_remove": ["alert other"]})
    assert (answer.status, answer.json["applied"]) == (409, False)


def test_rest_reads_nothing_of_the_server(shop):
    path = str(shop.directory / "server.conf")
    text = json.dumps({"users": {"x": {"password": {"file": path}}, "y": {"password": {"env": "PATH"}}}})
    web = Web(shop, "root", "password")
    answer = web.post("apply", json={"text": text})
    assert (answer.status, answer.json["missing"]) == (400, [{"file": path}, {"env": "PATH"}]), answer
    answer = web.post("apply", json={"text": text, "files": {path: "geheim-x\r\n"}, "env": {"PATH": "geheim-y"}, "dry_run": True})
    assert (answer.status, len(answer.json["changes"])) == (200, 2) and b"geheim" not in answer.body


@pytest.mark.bulk
def test_rights_of_the_caller_apply(shop):
    billing = {"user": "billing", "password": "geheim-billing"}
    code, out, err = cli(shop, "export", **billing)
    assert code == 0 and "  orders:\n" in out and "jobs" not in out and "users:" not in out and "the users are left out" in err
    assert Web(shop, *billing.values()).get("export").json["text"] == out
    assert good(apply(shop, out, **billing)).startswith("the server matches")
    for text in "stations: {other: }", "users: {billing: {management: true}}", "functions: {f: {language: python, source: x}}":
        assert apply(shop, text, **billing)[0] == 1
        assert Web(shop, *billing.values()).post("apply", json={"text": text}).status == 403
    assert brief(good(cli(shop, "export"))) == SHOP


@pytest.mark.bulk
def test_every_kind_is_changed_and_pruned(empty):
    good(apply(empty, SHOP, env=SECRETS))
    text = SHOP
    for old, new in [("Köln", "Bonn"), ("partitions: 2\n    max_age: 7d\n    subjects: [shop.>]\n    dedup_content: 1m\n    lineage: true\n"
                     "    batches: atomic\n    schema: order\n    schema_mode: observe", "partitions: 3\n    retention: messages\n    max_msgs: 9"),
                     ("dead_letters: 'off'", "dead_letters: failed"),
                     ("backoff: [10s, 1m]\n        max_deliveries: 5\n        ordered_by: key", "ack_wait: 5s\n        max_deliveries: 0"),
                     ("        ack_wait: 1m\n", ""), ("        where: payload.id > 0\n", ""), ("return payload", "return None"), ("'5'", "'6'"),
                     ("    where: payload.total > 100\n", ""), ("    for: 2m\n", ""), ("    read: [orders]\n    write: [team*]\n", ""),
                     ("management: true", "read: [jobs]"), ("retention: bytes\n    max_bytes: 1MiB", "max_age: 2h")]:
        assert old in text
        text = text.replace(old, new)
    good(apply(empty, text, "-y"))
    assert brief(good(cli(empty, "export"))) == brief(text)
    good(cli(empty, "station", "ls", user="billing", password="geheim-billing"))
    assert steps(apply(empty, text, "--json", "--update-secrets", env={"USER_BILLING_PASSWORD": "geheim-neu"})) == ["update user billing"]
    good(cli(empty, "station", "ls", user="billing", password="geheim-neu"))

    nothing = "".join(f"{section}: {{}}\n" for section in re.findall(r"^(\w+):", SHOP, re.M))
    assert steps(apply(empty, nothing, "--json")) == []
    kinds = [step.split()[1] for step in steps(apply(empty, nothing, "--json", "--prune", "-y"))]
    assert list(dict.fromkeys(kinds)) == ["user", "alert", "flow", "connector", "function", "station", "tier", "schema"]
    assert good(cli(empty, "export")) == nothing


@pytest.mark.bulk
def test_interrupted_change_is_completed(empty):
    text = "stations: {orders: {partitions: 2, max_age: 2h, protect: false, groups: {billing: }}}"
    good(apply(empty, text))
    config = lines(cli(empty, "request", "$JS.API.STREAM.INFO.orders$2", "", "--raw"))[0]["config"]
    good(cli(empty, "request", "$JS.API.STREAM.UPDATE.orders$2", json.dumps(config | {"max_age": 3600 * 10**9})))
    good(cli(empty, "request", "$JS.API.CONSUMER.DELETE.orders$2.billing", ""))
    assert steps(apply(empty, text, "--json")) == ["update station orders", "update group orders/billing"]
    assert steps(apply(empty, text, "--json")) == []


def test_diff_names_losses_and_wider_rights(empty):
    text = "stations:\n  q: {retention: ack, needs_group: false, groups: {g: }}\n  n: {max_age: 7d, protect: false}\nusers:\n  few: {read: [q], password: {env: FEW}}\n"
    good(cli(empty, "apply", "-f", "-", input=text, env={"FEW": "Secret-4711"}))
    text = text.replace(", password: {env: FEW}", "")
    for old, new, note in (("max_age: 7d", "max_age: 7d, dls_max_count: 1", "dead letters beyond the lower limit are removed"),
                           ("{g: }", "{g: {where: payload.n > 1}}", "that it now skips are removed"), ("{read: [q]}", "", "gets ALL stations")):
        assert note in good(apply(empty, text.replace(old, new), "--dry-run"))
    config = json.loads(good(cli(empty, "request", "$JS.API.STREAM.INFO.n$1", "")))["config"]
    good(cli(empty, "request", "$JS.API.STREAM.UPDATE.n$1", json.dumps({**config, "max_msgs": 1000})))
    assert "would erase the further limits" in apply(empty, text.replace("7d", "9d"))[2]


@pytest.mark.bulk
def test_streams_and_consumers_of_nats_clients_are_left_alone(empty):
    good(apply(empty, "stations: {b: {subjects: moved}, a: }"))
    good(cli(empty, "request", "$JS.API.STREAM.CREATE.plain", '{"name": "plain", "subjects": ["p.>"]}'))
    push = {"stream_name": "a$1", "config": {"durable_name": "push", "deliver_subject": "out", "ack_policy": "none"}}
    good(cli(empty, "request", "$JS.API.CONSUMER.DURABLE.CREATE.a$1.push", json.dumps(push)))
    _, exported, err = cli(empty, "export")
    assert "push is left out" in err and "push" not in exported and "plain" not in exported
    assert steps(apply(empty, exported, "--prune", "--json")) == []
    assert "a stream that is no station has this name" in apply(empty, "stations: {plain: }")[2]
    assert "p.x overlaps with p.> of stream plain" in apply(empty, "stations: {a: {subjects: p.x}}")[2]
    assert steps(apply(empty, "stations: {a: {subjects: moved}, b: }", "--json", "-y")) == ["update station b", "update station a"]


@pytest.mark.bulk
def test_station_gets_its_group_before_retention_ack_and_a_terminal_is_asked(empty, tmp_path):
    good(apply(empty, "stations: {jobs: , old: {protect: false}}"))
    (tmp_path / "f.yaml").write_text("stations: {jobs: {retention: ack, groups: {workers: }}}")
    for reply, code, stations in ("n", 1, 2), ("y", 0, 1):
        ours, theirs = pty.openpty()
        os.write(ours, f"{reply}\n".encode())
        with spawn("apply", "-f", tmp_path / "f.yaml", "--prune", "-s", empty.url("root", "password"), stdin=theirs) as process:
            assert "- station old: with its groups and 0 stored messages\n    ! removes no stored message now\nremove 1 object" in process.stdout.read()
        assert (process.returncode, len(lines(cli(empty, "station", "ls", "--json")))) == (code, stations)
        os.close(ours), os.close(theirs)
    assert "retention: ack" in good(cli(empty, "export"))


@pytest.mark.bulk
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be"])
def test_files_as_windows_saves_them(shop, tmp_path, encoding):
    files = {"f.yaml": "functions:\n  echo:\n    source: {file: echo.py}\n", "echo.py": "def handler(payload, headers, inputs):\n    return payload\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text, encoding, newline="\r\n")
    assert good(cli(shop, "apply", "-f", tmp_path / "f.yaml")) == "the server matches the file: 1 unchanged\n"


@pytest.mark.bulk
def test_three_replicas_on_any_node_and_after_the_loss_of_one(make_server):
    nodes = Nodes(lambda **options: make_server(*WEB, **options)).start()
    text = "stations:\n  a: {replicas: 3, groups: {g: }}\n  b: {replicas: 3}\nflows:\n  f: {from: a, to: b}\n"
    assert "4 replicas need as many nodes" in apply(nodes[0], text.replace("3", "4"), user=None)[2]
    assert len(steps(apply(nodes[0], text, "--json", user=None))) == 4
    assert steps(apply(nodes[1], text, "--json", user=None)) == []
    text += "  back: {from: b, to: a, where: payload.again}\n"
    assert Web(nodes[2]).post("apply", json={"text": text}).json["applied"]
    assert Web(nodes[0]).get("export").json["text"] == good(cli(nodes[1], "export", user=None))
    nodes[0].kill()
    text = text.replace("replicas: 3", "replicas: 3, max_age: 2h")
    until(lambda: apply(nodes[1], text, "-y", user=None)[0] == 0, "a run that succeeds", pause=0.2)
    assert good(cli(nodes[2], "export", user=None)).count("max_age: 2h") == 2


def test_example_pipeline_runs_as_its_readme_says(make_server, tmp_path):
    folder, port = shutil.copytree(ROOT / "examples/pipeline", tmp_path / "pipeline"), str(free_port())
    (folder / "thebes.yaml").write_text((folder / "thebes.yaml").read_text().replace("8099", port))
    server = make_server(config=JOURNAL + enabled(), jetstream=True)
    (folder / "thebes").symlink_to(binary_under_test())
    env = environment({"NATS_URL": server.url(), "PATH": f"{folder}:{os.environ['PATH']}"})
    _, setup, repair = re.findall(r"```sh\n(.*?)```", (folder / "README.md").read_text(), re.S)
    with subprocess.Popen([sys.executable, "receiver.py", port], cwd=folder, stdout=subprocess.PIPE, text=True) as receiver:
        try:
            subprocess.run(["bash", "-ec", setup], cwd=folder, env=env, check=True)
            assert receiver.stdout.readline() == '/hooks/big-orders {"id": 1, "customer": {"name": "Corner Shop"}, "total": 250, "currency": "EUR"}\n'
            until(lambda: "unknown customer c2" in good(thebes("flow", "logs", "enrich", env=env)), "the failure", pause=0.05)
            until(lambda: "flow~enrich" in good(thebes("dls", "ls", "big-orders", "--json", env=env)), "the dead letter", pause=0.05)
            subprocess.run(["bash", "-ec", repair], cwd=folder, env=env, check=True)
            assert "Harbour Cafe" in receiver.stdout.readline()
        finally:
            receiver.kill()
    assert json.loads(good(thebes("consume", "other-orders", "--group", "shipping", env=env)))["id"] == 2
