# SPDX-License-Identifier: Apache-2.0
"""`thebes doctor`: each finding appears with its cause, says what to do, and is shown only to users who may see it."""
import asyncio
import json
import re
import shlex
import subprocess
import time
import urllib.request
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from support.cli_run import bad, good, thebes
from support.dead_letters import add_group, add_stream, fetch, refuse
from support.doctor import OF_THE_MACHINE
from support.harness import ROOT, eventually, nth_seq, until
from support.hostile_schemas import compiled
from support.replicas import Nodes, lead_at, request
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.store_bytes import damage_text, filler, filler_text, read_unpacked

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CONFIG = 'http: "127.0.0.1:-1"\njournal { slot_size: 1MB, slot_count: 4 }\n'
ACCOUNTS = """system_account: SYS
    accounts {
      SYS { users: [{user: root, password: p}] }
      other { jetstream: enabled, users: [{user: stranger, password: p}] }
      shop { jetstream: enabled, users: [{user: admin, password: p}, {user: reader, password: p, permissions: {read_stations: orders}},
                                         {user: writer, password: p, permissions: {write_stations: "*"}}] } }"""
MIB = 1 << 20


@pytest.fixture
def server(make_server):
    return make_server(config=CONFIG, jetstream=True)


def cli(server, *words, user=None, **how):
    return thebes(*words, "--server", server.url(user, "p"), "--timeout", "30s", **how)


def doctor(server, *words, user=None):
    """Returns the answer, and checks the exit code."""
    code, out, err = cli(server, "doctor", "--json", *words, user=user)
    answer = json.loads(out or err)
    severities = {f["severity"] for f in answer["findings"]}
    assert code == (4 if "critical" in severities else 3 if severities or not answer["complete"] else 0)
    return answer


def findings(server, *words, user=None):
    return [f for f in doctor(server, *words, user=user)["findings"] if f["check"] not in OF_THE_MACHINE]


def finding(server, check, *words, user=None):
    def look():
        return [f for f in doctor(server, *words, user=user)["findings"] if f["check"] == check]
    (found,) = until(look, f"the finding {check}", pause=0.1)
    return found


def follow(server, found, user=None, **values):
    """Runs the last command of the remedy, with values for its placeholders."""
    words = [values.get(word, word) for word in shlex.split(re.findall("`thebes ([^`]*)`", found["remedy"])[-1])]
    good(cli(server, *words, *(["-y"] if words[1] == "rm" else []), user=user))


async def test_a_stuck_group_is_reported_with_message_member_and_time(server, connect):
    good(cli(server, "station", "add", "orders", "--group", "billing", "--retry-delay", ""))
    good(cli(server, "produce", "orders", input="a\nb\nc\n"))
    assert cli(server, "doctor", "orders") == (0, "no findings; 1 node answered\n", "")
    healthy, failing = await connect(server, name="healthy"), await connect(server, name="worker\x1b[2J")
    pulls = [await nc.jetstream().pull_subscribe_bind("billing", "orders$1") for nc in (healthy, failing)]
    await (await pulls[0].fetch(1, timeout=30))[0].ack_sync(30)
    before = time.time()
    (poison,) = await pulls[1].fetch(1, timeout=30)
    after = time.time()
    await (await pulls[0].fetch(1, timeout=30))[0].ack_sync(30)
    assert findings(server) == [] and finding(server, "group_stuck", "--stuck-after", "1ms")["details"]["deliveries"] == 1
    for _ in range(2):
        await poison.nak()
        (poison,) = await pulls[1].fetch(1, timeout=30)
    await failing.close()

    found = finding(server, "group_stuck")
    assert (found["station"], found["group"], found["details"]["seq"], found["details"]["deliveries"]) == ("orders", "billing", nth_seq(2), 3)
    assert found["details"]["member"]["name"] == "worker\x1b[2J" and found["details"]["member"]["address"].startswith("127.0.0.1:")
    assert before - 0.01 <= datetime.fromisoformat(re.sub(r"(\.\d{6})\d*Z", r"\1+00:00", found["since"])).timestamp() <= after + 0.01
    code, out, _ = cli(server, "doctor", "orders")
    assert code == 3 and f"stuck at message {nth_seq(2)}" in out and "last to worker\\x1b[2J at 127.0.0.1:" in out and "to do: " in out
    follow(server, found)
    await healthy.request(poison.reply, b"+ACK", timeout=30)
    assert findings(server) == []
    bad(cli(server, "doctor", "nowhere"), 1, "not found")


def test_no_remedy_removes_the_group_of_a_queue(server: Any) -> None:
    good(cli(server, "queue", "add", "jobs"))
    good(cli(server, "job", "add", "jobs", "hello"))
    assert finding(server, "group_unread", "--stuck-after", "1ms")["remedy"] == "start a member"
    shown = until(lambda: re.search("start a member.*", good(cli(server, "group", "info", "jobs", "workers"))), "a finding")
    assert "group rm" not in shown[0]


def test_retention_that_is_about_to_remove_unread_messages_is_reported(server):
    good(cli(server, "station", "add", "by.count", "--max-msgs", "10", "--retention", "messages", "--group", "slow"))
    good(cli(server, "produce", "by.count", input="m\n" * 7))
    assert findings(server) == []
    good(cli(server, "produce", "by.count", "m"))
    found = finding(server, "retention_unread")
    assert found["severity"] == "warning" and found["details"] == {"seq": nth_seq(1), "backlog": 8, "limit": "max_msgs", "left": 2}
    good(cli(server, "produce", "by.count", input="m\n" * 2))
    assert finding(server, "retention_unread")["severity"] == "critical"
    follow(server, found, N="100")
    assert findings(server) == []
    follow(server, finding(server, "group_unread", "--stuck-after", "1ms"))
    assert findings(server, "--stuck-after", "1ms") == []

    good(cli(server, "station", "add", "by-age", "--max-age", "1s", "--dedup", "1s"))

    def by_age():
        good(cli(server, "produce", "by-age", "m"))
        return findings(server, "by-age")
    (found,) = until(by_age, "the finding", pause=0.1)
    assert found["details"]["limit"] == "max_age" and "no group" in found["summary"]


def test_users_see_only_what_they_may_read(make_server):
    server = make_server(config=CONFIG + ACCOUNTS + "\njetstream { max_file_store: 10KB }", jetstream=True)
    for user, station in (("admin", "orders"), ("admin", "payroll"), ("stranger", "theirs")):
        good(cli(server, "station", "add", station, "--group", "g", user=user))
        good(cli(server, "produce", station, "x" * 3100, user=user))

    def seen(user):
        return {f.get("station", f["check"]) for f in findings(server, "--stuck-after", "1ms", user=user)}
    assert seen("root") == {"orders", "payroll", "theirs", "storage_limit"}
    assert [seen(user) for user in ("admin", "reader", "writer", "stranger")] == [{"orders", "payroll"}, {"orders"}, set(), {"theirs"}]
    assert cli(server, "doctor", "payroll", user="reader") == cli(server, "doctor", "nowhere", user="reader")
    assert "log in to the system account" in good(cli(server, "doctor", user="writer"))
    values = json.loads(good(cli(server, "request", "$JS.API.THEBES.DOCTOR", '{"values":true}', user="reader")))
    assert [(g["station"], g["lag"]) for g in values["groups"]] == [("orders", 1)] and set(values["nodes"][0]) == {"name", "answered", "is_up"}


def test_a_certificate_that_expires_and_a_port_without_password_are_reported(make_server, tmp_path):
    def make_certificate(days):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=a", "-days", str(days),
                        "-keyout", tmp_path / "key", "-out", tmp_path / "cert"], check=True, capture_output=True)
    make_certificate(10)
    server = make_server("-a", "0.0.0.0", config=f'{CONFIG}allow_non_tls: true\ntls {{ cert_file: "{tmp_path}/cert", key_file: "{tmp_path}/key" }}', jetstream=True)

    def on_page():
        with urllib.request.urlopen(f"{server.monitoring}/doctor", timeout=30) as page:
            return {f["check"]: f for f in json.load(page)["findings"] if f["check"] not in OF_THE_MACHINE}
    found = on_page()
    assert re.search("expires in (9d23h|10d)", found["certificate_expires"]["summary"]) and found["certificate_expires"]["severity"] == "warning"
    assert finding(server, "no_password")["severity"] == "critical"
    make_certificate(90)
    with open(server.directory / "server.conf", "a") as config:
        config.write("\nauthorization { users: [{user: u, password: p}] }")
    server.reload()
    until(lambda: on_page() == {}, "the end of both findings", pause=0.05)


def test_a_store_on_tmpfs_is_a_warning(on_tmpfs):
    found = finding(on_tmpfs, "unsafe_file_system")
    assert found["severity"] == "warning" and "store of node" in found["summary"] and str(on_tmpfs.store) in found["remedy"]
    assert found["details"] == {"file_system": "tmpfs", "dir": str(on_tmpfs.store)}
    assert cli(on_tmpfs, "doctor")[0] == 3


@pytest.mark.store_files
def test_a_disk_that_another_program_fills_is_reported(on_tmpfs):
    checks = [found["check"] for found in doctor(on_tmpfs)["findings"]]
    assert "unsafe_file_system" in checks and "disk_full" not in checks and findings(on_tmpfs) == []
    on_tmpfs.leave_free(8 * MIB)
    found = finding(on_tmpfs, "disk_full")
    assert found["severity"] == "critical" and "is full" in found["summary"] and str(on_tmpfs.store) in found["remedy"]


@pytest.mark.store_files
async def test_dead_letters_that_fill_the_disk_are_reported_with_their_account(on_tmpfs, connect):
    with open(on_tmpfs.directory / "server.conf", "a") as config:
        config.write(f"\n{ACCOUNTS}\n")
    nc = await connect(on_tmpfs.again(), user="admin", password="p")
    js = await add_stream(nc, retention="workqueue")
    group = await add_group(js, "g")
    for _ in range(30):
        await js.publish("s.a", filler(100_000))
    await refuse(nc, await fetch(group, 30))

    on_tmpfs.leave_free(128 * MIB)
    found = finding(on_tmpfs, "dead_letters_fill_disk", user="root")
    assert found["stream"] == "S" and "as a user of account shop" in found["remedy"]
    assert "as a user of their account" in finding(on_tmpfs, "disk_full", user="root")["remedy"]
    assert doctor(on_tmpfs, user="stranger")["findings"] == []
    follow(on_tmpfs, found, user="admin")
    assert doctor(on_tmpfs, user="admin")["findings"] == []


@pytest.mark.bulk
@pytest.mark.store_files
def test_a_disk_that_keeps_filling_is_reported_long_before_it_is_full(on_tmpfs):
    """The trend needs five minutes."""
    good(cli(on_tmpfs, "station", "add", "orders"))

    def fill():
        good(cli(on_tmpfs, "produce", "orders", input="".join(f"{filler_text(10_000)}\n" for _ in range(400))))
        return [found for found in doctor(on_tmpfs)["findings"] if found["check"] == "disk_full"]
    (found,) = until(fill, "the prediction", seconds=500, pause=10)
    assert "will be full in about" in found["summary"] and found["details"]["usable"] > found["details"]["total"] / 2


def test_a_new_installation_with_the_defaults_has_no_finding(make_server):
    for nodes in [make_server(jetstream=True)], Nodes(make_server).start().nodes:
        for words in (("station", "add", "orders", "--group", "billing"), ("station", "add", "copies"), ("queue", "add", "jobs"),
                      ("flow", "add", "copy", "--from", "orders", "--to", "copies"), ("produce", "orders", "x"), ("job", "add", "jobs", "x"),
                      ("consume", "orders", "--group", "billing"), ("consume", "jobs", "--group", "workers")):
            good(cli(nodes[0], *words))
        until(lambda: findings(nodes[0]) == [], "a clean report", pause=0.1)


@pytest.mark.store_files
def test_a_damaged_stream_is_reported(server):
    good(cli(server, "station", "add", "orders"))
    good(cli(server, "produce", "orders", input="".join(f"precious{filler_text(8000)}\n" for _ in range(500))))
    assert server.stop() == 0
    segment = max((path for path in server.store.rglob("*") if path.is_file() and "journal" not in str(path)), key=lambda path: read_unpacked(path).count(b"precious"))
    assert damage_text(segment, b"precious", copies=1)
    cli(server.start(), "consume", "orders", "--count", "1")
    assert "`thebes station recover orders`" in finding(server, "stream_damaged")["remedy"]


async def test_a_cluster_is_checked_from_any_node(make_server, connect, tmp_path):
    switch = tmp_path / "hang"
    library = compiled("hanging_sync.so", [Path(__file__).parents[1] / "hostile" / "hanging_sync.c"], "-fPIC", "-shared")
    hanging = {"LD_PRELOAD": str(library), "HANGING_SYNC_FILE": str(switch), "ASAN_OPTIONS": "verify_asan_link_order=0"}
    three = Nodes(lambda **options: make_server(env=hanging if len(three.nodes) == 2 else {}, **options), journal="slot_size: 4MB, slot_count: 4")
    three.start()
    good(cli(three[0], "station", "add", "orders", "--partitions", "2", "--group", "billing", "--replicas", "1"))
    follow(three[1], finding(three[1], "single_replica"))
    until(lambda: findings(three[0]) == [], "three replicas", pause=0.1)

    nc, member = await connect(three[0]), await connect(three[1], name="remote worker")
    await lead_at(nc, "n0", "orders$1")
    await nc.jetstream(timeout=30).publish("orders$1.final", b"m")
    await (await member.jetstream().pull_subscribe_bind("billing", "orders$1")).fetch(1, timeout=30)
    found = finding(three[2], "group_stuck", "--stuck-after", "1ms")
    assert (found["node"], found["details"]["member"]["name"]) == ("n0", "remote worker")

    for number in range(3):
        await request(nc, f"STREAM.CREATE.ALONE{number}", {"name": f"ALONE{number}"})
    (lonely,) = [f["stream"] for f in findings(three[0]) if f["check"] == "single_replica" and f["node"] == "n2"]

    async def lagging():
        for _ in range(350):
            await nc.jetstream(timeout=30).publish("orders$1.final", b"m")
        return [f for f in await asyncio.to_thread(findings, three[1]) if f["check"] == "node_lags"]
    switch.touch()
    try:
        assert (await eventually(lagging, bool, "a node that lags"))[0]["node"] == "n2"
        three[2].kill()
    finally:
        switch.unlink()

    assert finding(three[0], "node_down")["node"] == "n2" and doctor(three[1])["missing"] == ["n2"]
    until(lambda: [f["stream"] for f in findings(three[0]) if f["check"] == "stream_unavailable"] == [lonely], "streams without a leader", pause=0.1)
    at_risk = finding(three[0], "replica_down")
    assert (at_risk["station"], at_risk["severity"], at_risk["details"]) == ("orders", "warning", {"replicas": 3, "replicas_up": 2})
    assert "because n2 is down: it stops if 1 more fails" in at_risk["summary"]
    for noun in ("station", "group"):
        code, _, warnings = cli(three[0], noun, "ls")
        assert code == 0 and f"stream {lonely} has no leader" in warnings


def test_the_manual_describes_every_check():
    checks = re.findall(r"^CHECK\((\w+)\)", (ROOT / "include/frontends/thebes/checks.def").read_text(), re.M)
    assert sorted(re.findall(r"^\| `(\w+)` \|", (ROOT / "docs/operate/doctor.md").read_text().partition("## Scripts")[0], re.M)) == sorted(checks)
