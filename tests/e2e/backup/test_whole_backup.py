# SPDX-License-Identifier: Apache-2.0
"""`thebes backup` and `thebes restore` with real processes."""
import base64
import contextlib
import fcntl
import hashlib
import json
import os
import re
import select
import signal
import socket
import subprocess
import threading
import urllib.request
from pathlib import Path

import pytest

from connectors.connector_tools import PASSWORD, WEED, Operator, Receiver, Redis, Seaweed
from support.cli_run import bad, good, spawn, thebes
from support.harness import nth_seq, until
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = pytest.mark.thebes
ROOT = Path(__file__).parents[3]
SMALL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
USERS = 'authorization { users: [{user: root, password: secret}] }\noutbound_allow: ["127.0.0.1"]\n'
KEY = 'backup_key: "0123456789abcdef0123456789abcdef"\n'
HOOK_KEY = "whsec_" + base64.b64encode(b"0123456789abcdef").decode()


class Admin(Operator):
    def json(self, *words, **how):
        return json.loads(self(*words, "--json", **how))

    def api(self, subject, body=""):
        return json.loads(self("request", f"$JS.API.{subject}", json.dumps(body) if body else "", "--raw"))

    def produce(self, station, numbers):
        """Creates the station if it is missing."""
        if self.run("produce", station, input="".join(f"{n}\n" for n in numbers))[0] != 0:
            self("station", "add", station)
            super().produce(station, numbers)

    def state(self, stream):
        info = self.api(f"STREAM.INFO.{stream}")
        return info.get("state", info)

    def streams(self):
        return self.api("STREAM.NAMES")["streams"] or []

    def all(self, station, group="reader"):
        return self("consume", station, "--group", group).splitlines()


@pytest.fixture
def start(make_server):
    return lambda *flags, config=KEY: Admin(make_server(*flags, config=SMALL + USERS + config, jetstream=True), "root", "secret")


def texts(first, end):
    return [str(n) for n in range(first, end)]


def manifest(place, number):
    head, body = (place / "backups" / f"{number:08}").read_bytes().split(b"\n", 1)
    assert head.decode() == f"thebes-backup 1 {hashlib.sha256(body).hexdigest()}"
    return json.loads(body)


def files_of(place, number, stream, kind="messages"):
    return [place / "data" / file["name"] for saved in manifest(place, number)["streams"] if saved["name"] == stream for file in saved[kind]]


def flip_bit(path):
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


def names(entries):
    return sorted(f"{entry['kind']} {entry['name']}" for entry in entries)


def test_everything_comes_back_from_an_incremental_backup(start, tmp_path):
    old, place = start(*WEB, "-m", "-1"), tmp_path / "place"
    for required in ("id", "name"):
        (tmp_path / "order.json").write_text(json.dumps({"type": "object", "required": [required]}))
        old("schema", "add", "shop.order", tmp_path / "order.json", "--skip-compatibility", "--activate")
    old("station", "add", "orders", "--no-protect", "--group", "billing", "--max-age", "7d")
    old("station", "add", "copies")
    old("station", "add", "checked", "--partitions", 2)
    old("schema", "attach", "shop.order", "checked", "--mode", "dead-letter")
    assert old.run("produce", "checked", "{}", "--key", "a")[0] == 1
    old("user", "add", "ann", "--read", "orders", input="ann's password")
    old.connector("hook", "http://127.0.0.1:1/in", secret=HOOK_KEY)
    old("flow", "add", "copy", "--from", "orders", "--to", "copies")
    old.produce("orders", range(10))
    old("produce", "orders", "later", "--delay", "1h")
    assert old("consume", "orders", "--group", "billing", "-n", 4).split() == texts(0, 4)
    assert Web(old.server, "root", "secret").get("backups").json == {}
    assert old.json("backup", place)["number"] == 1

    old.produce("orders", range(10, 20))
    assert old.read("copies", 20) == texts(0, 20)
    until(lambda: old.json("flow", "info", "copy")["lag"] == 0, "the acks of the flow")
    old("flow", "pause", "copy")
    old.produce("orders", range(20, 25))
    assert old.api("STREAM.MSG.DELETE.orders$1", {"seq": nth_seq(6)})["success"]
    made = old.json("backup", place)
    assert (made["number"], made["streams"], made["schemas"], made["users"], made["objects"]) == (2, 4, 1, 1, 2)
    assert files_of(place, 2, "orders$1")[:-1] == files_of(place, 1, "orders$1")
    assert [saved["name"] for saved in manifest(place, 2)["streams"]][-1] == "copies$1"
    assert {path.stat().st_mode & 0o77 for path in [place, *place.rglob("*")]} == {0}
    assert old.json("backups", "status")["number"] == Web(old.server, "root", "secret").get("backups").json["last"]["number"] == 2
    with urllib.request.urlopen(f"{old.server.monitoring}/metrics") as page:
        assert re.search(r'^thebes_backup_age_seconds\{account="\$G"\} \d+$', page.read().decode(), re.M)

    new = start()
    everything = ["connector hook", "flow copy", "schema shop.order", "station checked", "station copies", "station orders", "user ann"]
    result = new.json("restore", place, "--skip-sequences", 0)
    assert (names(result["restored"]), result["needs_secrets"]) == (everything, [])
    assert names(new.json("restore", place)["present"]) == everything
    for stream in old.streams():
        assert new.state(stream) == old.state(stream)
    assert new.state("orders$1")["scheduled"] == 1 and new("dls", "ls", "checked", "--json") == old("dls", "ls", "checked", "--json") != ""
    assert new.json("schema", "info", "shop.order")["active_version"] == 2
    assert new.api("THEBES.OBJECT.GET.connector.hook")["secrets"] == ["secret"]
    ann = Admin(new.server, "ann", "ann's%20password")
    assert ann.all("orders", "billing") == ["4", *texts(6, 25)]
    assert ann.run("produce", "orders", "x")[0] == 1
    assert new.json("flow", "info", "copy")["state"] == "paused"
    new("flow", "resume", "copy")
    assert new.read("copies", 5) == texts(20, 25) and new.state("copies$1")["messages"] == 25
    assert new.json("flow", "info", "copy").get("missed", 0) == 0


@pytest.mark.bulk
def test_server_that_lost_its_store_neither_replaces_its_backups_nor_passes_for_restored(start, tmp_path):
    old, new, place = start(), start(), tmp_path / "backups"
    old.produce("jobs", range(10))
    old("backup", place)
    for _ in range(2):
        code, _, err = new.run("backup", place, "--keep", 1)
        assert code == 0 and "backup 1 stays, because the server has lost all its streams" in err
    assert sorted(path.name for path in (place / "backups").iterdir()) == ["00000001", "00000003"]

    new.produce("jobs", range(500, 512))
    new("station", "purge", "jobs", "-y")
    code, _, err = new.run("restore", place, "--number", 1)
    assert code == 1 and "with other messages" in err
    new("station", "rm", "jobs", "-y")
    new("restore", place, "--number", 1)
    assert new.all("jobs") == texts(0, 10)
    assert new.json("backup", place, "--keep", 1)["removed_backups"] == 2


def test_damaged_file_is_named_and_its_station_is_not_served(start, tmp_path):
    admin, place = start(), tmp_path / "place"
    admin("station", "add", "orders", "--partitions", 2)
    admin.produce("orders", range(20))
    admin.produce("other", range(3))
    admin("backup", place)
    damaged, = files_of(place, 1, "orders$2")
    flip_bit(damaged)
    code, _, err = thebes("backups", "verify", place)
    assert code == 1 and f"stream orders$2: {damaged} is damaged: its checksum is wrong" in err

    new = start()
    code, out, err = new.run("restore", place, "--json")
    assert code == 1 and names(json.loads(out)["failed"]) == ["station orders"] and f"{damaged} is damaged" in err
    assert new.streams() == ["other$1"]

    code, _, err = admin.run("backup", place, "--keep", 1)
    assert code == 0 and f"stream orders$2 is saved in full: {damaged} is damaged" in err
    assert "backup 2 is intact" in good(thebes("backups", "verify", place))
    flip_bit(place / "backups/00000002")
    bad(new.run("restore", place), 1, "backups/00000002 cannot be used: its checksum is wrong")


def test_every_kind_of_object_that_users_change_is_saved():
    kinds = re.findall(r"^OBJECT\((\w+), \w+, \w+, (?!SERVER)", (ROOT / "src/node/objects.def").read_text(), re.M)
    saved = re.search(r"object_kinds\[\] = \{(.*?)\}", (ROOT / "src/frontends/cli/backup/save_definitions.c").read_text(), re.S)[1]
    assert set(re.findall(r'"(\w+)"', saved)) == set(kinds) - {"backup"}


@pytest.mark.bulk
def test_secrets_and_hashes_leave_only_for_those_who_manage_them(start, tmp_path):
    admin, place = start(), tmp_path / "place"
    admin("user", "add", "app", input="password-1")
    admin.connector("hook", "http://127.0.0.1:1/in", secret=HOOK_KEY)
    admin("alert", "add", "lagging", "--on", "lag", "--slack", "http://127.0.0.1:1/hidden")
    admin.produce("orders", range(3))
    app = Admin(admin.server, "app", "password-1")
    public = base64.b64encode(os.urandom(32)).decode()
    assert app.api("USER.LIST", {"hashes_for": public})["error"]["code"] == 403
    assert app.api("THEBES.OBJECT.LIST.connector", {"for_backup": True})["error"]["code"] == 403
    assert admin.api("USER.LIST", {"hashes_for": "AAAA"})["error"]["code"] == 400
    assert "$2b$" not in json.dumps(admin.api("USER.LIST", {"hashes_for": public}))
    assert "sealed" not in json.dumps([admin.api("USER.LIST"), admin.api("THEBES.OBJECT.LIST.connector")])
    assert admin.api("USER.ADD", {"name": "slow", "password_hash": "$2b$31$" + "a" * 53})["error"]["code"] == 400

    hook, = admin.api("THEBES.OBJECT.LIST.connector", {"for_backup": True})["objects"]
    assert HOOK_KEY.encode() not in base64.b64decode(hook["sealed_secrets"])
    put = {"fields": hook["fields"], "sealed_secrets": hook["sealed_secrets"]}
    assert admin.api("THEBES.OBJECT.PUT.connector.hook", {**put, "fields": {"url": "http://127.0.0.1:2/in"}})["error"]["err_code"] == 15408
    assert admin.api("THEBES.OBJECT.PUT.connector.other", put)["error"]["err_code"] == 15408
    assert admin.api("THEBES.OBJECT.PUT.connector.hook", put)["success"]

    part = app.json("backup", tmp_path / "part")
    assert (part["omitted"], part["users"], part["objects"], part["messages"]) == (["objects", "users"], 0, 0, 3)
    bad(admin.run("backups", "status"), 1, "no backup yet")
    admin("backup", place)
    bad(app.run("backup", place), 1, "has the backups of a management user")

    new = start(config="")
    new("user", "add", "clerk", input="password-2")
    code, out, _ = Admin(new.server, "clerk", "password-2").run("restore", place, "--json")
    assert code == 1 and names(json.loads(out)["failed"]) == ["alert lagging", "connector hook", "user app"]
    code, out, err = new.run("restore", place, "--json")
    assert code == 0 and names(json.loads(out)["needs_secrets"]) == ["alert lagging", "connector hook"] and "backup_key" in err
    assert Admin(new.server, "app", "password-1").all("orders") == texts(0, 3)
    new("alert", "set", "lagging", "--slack", "http://127.0.0.1:1/hidden")
    assert "has no secrets" in new.run("backup", tmp_path / "none")[2]


def fill(admin, station, count):
    """Stores messages that do not compress, and returns them."""
    lines = [base64.b64encode(os.urandom(6000)).decode() for _ in range(count)]
    admin("produce", station, input="\n".join(lines))
    return lines


def forward_until(client, server, text):
    """Passes bytes both ways, until the client sends the text. Returns what it has held back. Without a text it ends with the connection."""
    tail = b""
    while True:
        for source in select.select([client, server], [], [])[0]:
            data = source.recv(65536)
            if not data:
                assert not text, f"the connection ended before {text}"
                return None
            if text and source is client and text in (tail := tail[-len(text):] + data):
                return data
            (server if source is client else client).sendall(data)


def forward_rest(client, server):
    with contextlib.suppress(OSError, ValueError):  # one side has closed its socket
        forward_until(client, server, None)


@pytest.mark.bulk
@pytest.mark.parametrize("victim", ["command", "server"])
def test_killed_restore_is_repeated(start, tmp_path, victim):
    old, new, place = start(), start(), tmp_path / "place"
    old.produce("first", range(3))
    old("station", "add", "orders", "--partitions", 3)
    lines = fill(old, "orders", 3000)
    old("backup", place)
    with socket.create_server(("127.0.0.1", 0)) as gate, socket.create_connection(("127.0.0.1", new.server.port)) as server:
        url = f"nats://root:secret@127.0.0.1:{gate.getsockname()[1]}"
        with spawn("restore", place, "--server", url, "--timeout", "60s", stderr=subprocess.PIPE) as restoring, gate.accept()[0] as client:
            forward_until(client, server, b"$JS.SNAPSHOT.RESTORE.orders$3.")
            assert new.streams() == ["first$1"]
            if victim == "server":
                new.server.again()
            restoring.kill()
    assert new.streams() == ["first$1"]
    result = new.json("restore", place)
    assert (names(result["present"]), names(result["restored"])) == (["station first"], ["station orders"])
    assert sorted(new.all("orders")) == sorted(lines)


@pytest.mark.bulk
def test_from_one_node_to_three_and_back(start, make_server, tmp_path):
    one = start()
    one("station", "add", "orders", "--partitions", 2, "--group", "billing")
    one("group", "set", "orders", "billing", "--ack-wait", "10s")
    one("station", "add", "copies")
    one("flow", "add", "copy", "--from", "orders", "--to", "copies")
    one("user", "add", "ann", input="password-1")
    lines = fill(one, "orders", 300)
    taken = one("consume", "orders", "--group", "billing", "-n", 100).split()
    until(lambda: one.json("flow", "info", "copy")["lag"] == 0, "the flow")
    one("backup", tmp_path / "of-one")

    nodes = Nodes(make_server, config=USERS + KEY).start()
    Admin(nodes[1], "root", "secret")("restore", tmp_path / "of-one", "--replicas", 3)
    three = Admin(nodes[2], "root", "secret")
    assert [replica["current"] for replica in three.api("STREAM.INFO.orders$2")["cluster"]["replicas"]] == [True, True]
    three("backup", tmp_path / "of-three")
    three("flow", "resume", "copy")
    lines += fill(three, "orders", 50)
    until(lambda: three.json("flow", "info", "copy")["lag"] == 0, "the flow")
    leader = nodes[three.api("STREAM.INFO.orders$1")["cluster"]["leader"]]
    leader.kill()
    made = Admin(nodes.others(leader)[0], "root", "secret").json("backup", tmp_path / "of-three")
    assert made["messages"] == 700 and made["written_bytes"] < made["bytes"] / 4

    back = start()
    back("restore", tmp_path / "of-three")
    assert back.api("STREAM.INFO.orders$1")["config"]["num_replicas"] == 1
    ann, rest = Admin(back.server, "ann", "password-1"), []
    until(lambda: rest.extend(ann.all("orders", "billing")) or len(rest) >= 250, "the messages that were unacknowledged, too", 120)
    assert (len(taken), len(rest)) == (100, 250)
    assert sorted(taken + rest) == sorted(lines) == sorted(back.all("copies"))


@pytest.mark.bulk
def test_increments_follow_removals_and_old_backups_go(start, tmp_path):
    admin, place = start(), tmp_path / "place"
    admin("station", "add", "jobs", "--retention", "ack", "--group", "workers")
    admin("group", "set", "jobs", "workers", "--max-deliveries", 1)
    admin.produce("jobs", range(10))
    admin.produce("logs", range(10))
    admin("backup", place)
    admin.run("consume", "jobs", "--group", "workers", "-n", 1, "--exec", "false")
    until(lambda: admin("dls", "ls", "jobs", "--json"), "the dead letter")
    assert admin("consume", "jobs", "--group", "workers", "-n", 4).split() == texts(1, 5)
    admin("station", "purge", "logs", "-y")
    admin.produce("logs", range(10, 12))
    (place / "data/notes.txt").write_text("not ours")
    admin("backup", place, "--quick")
    assert files_of(place, 2, "jobs$1") == files_of(place, 1, "jobs$1")
    purged, = files_of(place, 1, "logs$1")
    assert admin.json("backup", place, "--keep", 2)["removed_backups"] == 1
    assert not purged.exists() and (place / "data/notes.txt").exists()
    assert [json.loads(line)["number"] for line in good(thebes("backups", "ls", place, "--json")).splitlines()] == [2, 3]

    new = start()
    assert names(new.json("restore", place, "--station", "JOBS", "--number", 2)["restored"]) == ["station jobs"]
    assert new("dls", "ls", "jobs", "--json") == admin("dls", "ls", "jobs", "--json")
    assert new.all("jobs", "workers") == texts(5, 10)
    new.produce("logs", range(20))
    code, _, err = new.run("restore", place)
    assert code == 1 and "stream logs$1 with other messages" in err and new.all("logs") == texts(0, 20)
    bad(new.run("restore", place, "--station", "none"), 1, "has no station or stream none")
    bad(new.run("restore", tmp_path), 1, "has no backup")
    lock = os.open(place, os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    bad(admin.run("backup", place), 1, "another backup or restore uses")
    os.close(lock)


@pytest.mark.bulk
def test_long_stream_with_gaps_and_its_mirror(start, tmp_path):
    old, new, place = start(), start(), tmp_path / "place"
    old("station", "add", "events", "--no-protect")
    old("station", "add", "mirrored", "--mirror", "events")
    old.produce("events", range(20_000))
    old("backup", place)
    gone = [1, 8192, 8193, 8195, 16_386, 20_000]
    for seq in gone:
        assert old.api("STREAM.MSG.DELETE.events$1", {"seq": seq, "no_erase": True})["success"]
    until(lambda: old.state("mirrored$1")["last_seq"] == 20_000, "the mirror")
    old.produce("events", ["x" * 60_000])
    code, _, err = old.run("backup", place)
    assert code == 0 and "in full" not in err
    assert [saved["name"] for saved in manifest(place, 2)["streams"]] == ["mirrored$1", "events$1"]
    assert files_of(place, 2, "events$1")[0] == files_of(place, 1, "events$1")[0]
    new("restore", place)
    assert new.all("events") == [str(n) for n in range(20_000) if n + 1 not in gone] + ["x" * 60_000]
    new.produce("events", ["more"])
    until(lambda: new.state("mirrored$1")["last_seq"] == new.state("events$1")["last_seq"], "the restored mirror")


@pytest.mark.bulk
def test_sequences_that_an_older_disk_reuses_are_saved_again(start, tmp_path):
    admin, place = start(), tmp_path / "place"
    admin.produce("orders", range(3))
    admin.server.stop()
    subprocess.run(["cp", "-a", admin.server.store, tmp_path / "copy"], check=True)
    admin.server.start()
    admin.produce("orders", range(3, 6))
    admin("backup", place)
    admin.server.stop()
    admin.server.store.rename(tmp_path / "lost")
    (tmp_path / "copy").rename(admin.server.store)
    admin.server.start()
    admin.produce("orders", range(100, 105))
    assert "its message 6 is not the saved one" in admin.run("backup", place)[2]
    new = start()
    new("restore", place)
    assert new.all("orders") == texts(0, 3) + texts(100, 105)


@pytest.mark.bulk
def test_flow_from_a_connector_continues_with_its_function(start, tmp_path):
    config, place = KEY + "functions { enabled: true }", tmp_path / "place"
    old, new = start(config=config), start(config=config)
    (tmp_path / "f.py").write_text("def handler(payload, headers, inputs):\n    return payload + b'!', headers\n")
    with Redis(tmp_path) as redis:
        old("function", "add", "shout", tmp_path / "f.py")
        old.connector("cache", redis.url)
        old("station", "add", "orders")
        old("flow", "add", "in", "--from", "cache:orders", "--to", "orders", "--function", "shout")
        redis.add("orders", range(5))
        first = old.read("orders", 5)
        until(lambda: old.json("flow", "info", "in")["lag"] == 0, "the acks of the flow")
        old("backup", place)
        old.server.kill()
        redis.add("orders", range(5, 8))
        new("restore", place)
        new("flow", "resume", "in")
        assert first + new.read("orders", 3) == [f"{n}!" for n in range(8)]
        assert new.state("orders$1")["messages"] == 8


@pytest.mark.bulk
def test_system_account_saves_stored_accounts_with_their_users(make_server, tmp_path):
    config = SMALL + "accounts { SYS { users: [{user: sys, password: secret}] } }\nsystem_account: SYS"
    old, new = (Admin(make_server(config=config, jetstream=True), "sys", "secret") for _ in range(2))
    old("account", "add", "acme", "--max-streams", 5)
    old("user", "add", "ann", "--account", "acme", "--management", input="password-1")
    ann = Admin(old.server, "ann", "password-1")
    ann.produce("orders", range(3))
    old("backup", tmp_path / "system")
    ann("backup", tmp_path / "acme")
    assert names(new.json("restore", tmp_path / "system")["restored"]) == ["account acme", "user ann"]
    ann = Admin(new.server, "ann", "password-1")
    ann("restore", tmp_path / "acme")
    assert ann.all("orders") == texts(0, 3)


@pytest.mark.bulk
def test_alert_lasts_until_there_is_a_backup(start, tmp_path):
    admin = start()
    with Receiver() as hook:
        admin("alert", "add", "saved", "--on", "backup", "--backup-age", "1h", "--interval", "100ms", "--slack", hook.url)
        until(lambda: hook.accepted, "the alert")
        assert b"no verified backup of the last 1h" in hook.accepted[0].body
        admin("backup", tmp_path / "place")
        until(lambda: len(hook.accepted) == 2, "its end")
        admin("alert", "add", "saved", "--replace", "--on", "backup", "--backup-age", "1s", "--interval", "100ms")
        until(lambda: len(hook.accepted) == 3, "the alert about the old backup")


@pytest.mark.bulk
def test_bucket_that_stalls_and_has_a_damaged_object(start, tmp_path):
    if not WEED.exists():
        pytest.skip("SeaweedFS is missing: .ci/run installs it where there is micromamba")
    old, new, place = start(), start(), "s3://lake/shop/daily"
    old("station", "add", "orders", "--partitions", 2)
    lines = fill(old, "orders", 6000)
    with Seaweed(tmp_path) as lake:
        env = {"AWS_ACCESS_KEY_ID": "shop", "AWS_SECRET_ACCESS_KEY": PASSWORD, "AWS_SESSION_TOKEN": "", "AWS_REGION": "us-east-1",
               "AWS_ENDPOINT_URL": f"http://127.0.0.1:{lake.port}"}

        def stall(admin, words, text, seconds):
            """From the moment at which the command sends the text, the bucket stands still for longer than the server waits for its client."""
            with socket.create_server(("127.0.0.1", 0)) as gate:
                url = f"nats://root:secret@127.0.0.1:{gate.getsockname()[1]}"
                with (spawn(*words, "--server", url, env=env, stderr=subprocess.PIPE) as running,
                      gate.accept()[0] as client,  # first, because the server allows two seconds for a login
                      socket.create_connection(("127.0.0.1", admin.server.port)) as server):
                    held = forward_until(client, server, text)
                    lake.process.send_signal(signal.SIGSTOP)
                    server.sendall(held)
                    threading.Thread(target=forward_rest, args=(client, server), daemon=True).start()
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        pytest.fail(f"it ended with {running.wait(seconds)} while the bucket stood still: {running.stderr.read()}")
                    lake.process.send_signal(signal.SIGCONT)
                    assert running.wait(300) == 0, running.stderr.read()
            assert "failed" not in admin.server.log_text()

        bad(old.run("backup", place, env={**env, "AWS_SECRET_ACCESS_KEY": "wrong"}), 1, "403")
        stall(old, ["backup", place], b"$JS.SNAPSHOT.ACK.orders$1.", 13)
        lines += fill(old, "orders", 10)
        made = old.json("backup", place, "--keep", 1, env=env)
        assert (made["number"], made["removed_backups"]) == (2, 1) and made["written_bytes"] < 200_000
        stall(new, ["restore", place], b"$JS.SNAPSHOT.RESTORE.orders$2.", 7)
        assert sorted(new.all("orders")) == sorted(lines)

        name = json.loads(lake.request("GET", "shop/daily/backups/00000002")[1].split(b"\n", 1)[1])["streams"][0]["messages"][0]["name"]
        lake.put(f"shop/daily/data/{name}", b"other bytes")
        code, _, err = thebes("backups", "verify", place, env=env)
        assert code == 1 and f"{place}/data/{name} is damaged" in err
