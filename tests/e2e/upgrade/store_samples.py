# SPDX-License-Identifier: Apache-2.0
"""Small stores with the records and files of format level 6. `write` makes a sample, and `check` continues its work in a later version.

An archived sample never changes, so neither may the expectations of its `check`. A later level adds a file of samples.
"""
import asyncio
import base64
import contextlib
import json
import random
import re
import shutil
import sys
import tarfile
import tempfile
import time
from pathlib import Path

from connectors.brokers import Kafka, Postgres
from connectors.connector_tools import PASSWORD, Receiver, Redis
from mqtt.mqtt_wire import PUBCOMP, PUBREC, PUBREL, Client, port_config
from store_samples_legacy import LEGACY_SAMPLES
from store_samples_level_7 import LEVEL_7_SAMPLES
from store_samples_level_8 import LEVEL_8_SAMPLES
from store_samples_level_8_flows import LEVEL_8_FLOW_SAMPLES
from store_samples_level_8_jobs import LEVEL_8_JOB_SAMPLES
from store_samples_level_8_recovery import LEVEL_8_RECOVERY_SAMPLES
from store_samples_level_9 import LEVEL_9_SAMPLES
from store_site import HOUR, KEY, GrowingSite, Site, connected, do, flow_shows, purge_before, stations, stored, take
from support.harness import eventually, free_port, read_files, until
from support.jwt_tools import Account, Operator, User
from support.key_rounds import ROUNDS, store_rounds
from support.releases import RAISED_LEVEL, STORES, store_level, unpack
from support.store_bytes import damage_text, filler_text, read_unpacked
from support.web_client import Web
from tiering.tier_tools import Admin, Bucket


class Flows:
    """Running totals, an open window, a call, a computed target, and a newer function of expressions under a stored user."""

    async def write(self, site):
        admin, hook = site.start(), site.enter_context(Receiver())
        stations(admin, "orders", "totals", "days", "scored", "hashed")
        admin("user", "add", "etl", "--management", input=PASSWORD)
        admin.connector("hook", hook.url, secret=KEY)
        sums = ("--from", "orders", "--group-by", "payload.shop", "--select", "n = count(*)", "--select", "total = sum(payload.total)")
        admin("flow", "add", "totals", *sums, "--window", "none", "--to", "totals")
        admin("flow", "add", "days", *sums, "--window", "1d", "--time", "payload.at", "--grace", "1h", "--to", "days")
        admin("flow", "add", "score", "--from", "orders", "--call", "nats:risk", "--into", "payload.risk", "--to", "scored", "--paused")
        admin("flow", "add", "post", "--from", "orders", "--to", "hook:shops/{payload.shop}")
        admin("flow", "add", "hash", "--from", "orders", "--set", "payload.from = source", "--to", "hashed", "--run-as", "etl")
        site.notes["at"] = int(time.time())
        for count in (1, 2):  # the first is in a checkpoint, the second in the journal
            admin = site.start()
            admin("produce", "orders", json.dumps({"shop": "north", "total": 1.25, "at": site.notes["at"]}))
            until(lambda: json.loads(stored(admin, "totals", 1)[-1])["n"] == count, "the total", pause=0.1)
            for name in ("days", "post", "hash"):
                flow_shows(admin, name, lag=0)

    async def check(self, site):
        hook = site.enter_context(Receiver())
        site.start(may_connect=False)("connector", "set", "hook", hook.url)
        admin = site.start()
        admin("produce", "orders", json.dumps({"shop": "north", "total": 10, "at": site.notes["at"]}))
        until(lambda: json.loads(stored(admin, "totals", 1)[-1]) == {"key": "north", "n": 3, "total": 12.5}, "the total", pause=0.1)
        assert until(lambda: hook.accepted, "the request")[-1].path == "/shops/north"
        assert [json.loads(line)["from"] for line in stored(admin, "hashed", 3)] == ["orders"] * 3
        assert admin.json("flow", "info", "hash")["definition"]["run_as"] == "etl"
        async with connected(admin) as nc:
            await nc.subscribe("risk", cb=self.answer)
            await do(nc, "THEBES.FLOW.INFO.score")
            admin("flow", "resume", "score")
            await eventually(lambda: do(nc, "STREAM.INFO.scored$1"), lambda info: info["state"]["messages"] == 3, "the answers")
        assert [json.loads(line)["risk"] for line in stored(admin, "scored", 3)] == [7] * 3
        flow_shows(admin, "days", lag=0)
        site.clock.shift(int(site.notes["time"] - time.time()) + 26 * HOUR)
        assert [(row["n"], row["total"]) for row in map(json.loads, stored(admin, "days", 1))] == [(3, 12.5)]

    async def answer(self, message):
        await message.respond(b"7")


class Encrypted:
    """An encrypted store with compressed messages, tags, a viewer, a revoked token, alerts, the history and the timeline."""
    CONFIG = f'jetstream {{ key: "{KEY}" }}\nweb {{ listen: "127.0.0.1:-1", secret: "{KEY}" }}\n'
    TEXT = "confidential " * 100

    async def write(self, site):
        admin, hook = site.start(self.CONFIG), site.enter_context(Receiver())
        admin("station", "add", "orders", "--max-age", "30d", "--compression", "s2")
        admin("produce", "orders", self.TEXT)
        admin("user", "add", "support", "--view", "orders", input=PASSWORD)
        admin("tag", "add", "billing", "station", "orders", "--color", "#00a5ff")
        site.notes["tokens"] = [Web(admin.server).post("login", json={"user": "root", "password": "p"}).json["token"] for _ in range(2)]
        admin("token", "revoke", site.notes["tokens"][0])
        never = ("--on", "lag", "--lag-bytes", "5GiB")
        admin("alert", "add", "teams", *never, "--teams", hook.url)
        admin("alert", "add", "pager", *never, "--pagerduty", KEY[:32], "--events-url", hook.url)
        admin("alert", "add", "mail", *never, "--email", "ops@example.com", "--from", "thebes@example.com", "--smtp", f"smtp://127.0.0.1:{hook.server_port}",
              "--login", "thebes", "--token-url", hook.url.replace("http", "https"), "--client-id", "thebes", "--secret-file", "-", input=PASSWORD)
        until(lambda: self.has_history(admin), "two steps of the history", pause=1)  # the first alone is not saved
        admin = site.start(self.CONFIG)
        admin("produce", "orders", "second")
        site.notes["alerts"] = self.alerts(admin)
        site.notes["event"] = admin("history", "events", "--json").splitlines()[0]

    def has_history(self, admin):
        return any(series["figures"]["messages"].count(1) >= 2 for series in admin.json("history", "station", "orders")["series"])

    def alerts(self, admin):
        return [admin.api(f"THEBES.OBJECT.GET.alert.{name}")["fields"] for name in ("teams", "pager", "mail")]

    async def check(self, site):
        assert not any(b"confidential" in path.read_bytes() for path in site.folder.rglob("*") if path.is_file())
        admin = site.start(self.CONFIG, may_connect=False)
        assert self.has_history(admin) and store_rounds(admin.server.store) == {ROUNDS}
        assert json.loads(site.notes["event"]).items() <= json.loads(admin("history", "events", "--json").splitlines()[0]).items()
        assert stored(admin, "orders", 2) == [self.TEXT, "second"] and admin.info("orders$1")["config"]["compression"] == "s2"
        assert "billing" in admin("tag", "ls", "station", "orders")
        viewer = Admin(admin.server, "support", PASSWORD)
        assert "orders" in viewer("station", "ls") and viewer.run("produce", "orders", "refused")[0] == 1
        revoked, valid = (Web(admin.server, token=token).get("session").status for token in site.notes["tokens"])
        assert (revoked, valid) == (401, 401 if isinstance(site, GrowingSite) else 200)  # a new cluster has a new key
        assert all(then.items() <= now.items() for then, now in zip(site.notes["alerts"], self.alerts(admin), strict=True))


class Mqtt:
    """A session with a queue, a retained message, and a message with QoS 2 that its publisher has not released."""

    def join(self, site, admin, name):
        client = Client(admin.server).connect(name, keep=True, user="root", password="p")
        site.callback(client.drop)
        return client

    async def write(self, site):
        admin = site.start(port_config())
        reader = self.join(site, admin, "reader")
        reader.subscribe("rooms/#", options=2)
        reader.disconnect()
        self.join(site, admin, "sensor").publish("rooms/hall", "retained", retain=True, content_type="text/plain")
        sensor = self.join(site, site.start(port_config()), "sensor")
        sensor.send(sensor.message("rooms/cellar", "once", qos=2, id=77))
        assert sensor.expect(PUBREC).reason == 0

    async def check(self, site):
        admin = site.start(port_config())
        sensor, reader, new = (self.join(site, admin, name) for name in ("sensor", "reader", "new"))
        assert [client.connack.present for client in (sensor, reader, new)] == [True, True, False]
        sensor.send(sensor.message("rooms/cellar", "once", qos=2, id=77, dup=True))
        sensor.expect(PUBREC)
        sensor.ack(PUBREL, 77)
        sensor.expect(PUBCOMP)
        sensor.publish("rooms/attic", "later")
        assert reader.payloads() == ["retained", "once", "later"]
        new.subscribe("rooms/#")
        assert [(p.payload, p.retain, p.properties["content_type"]) for p in new.drain()] == [(b"retained", True, "text/plain")]


class Tier:
    """Plain and encrypted objects. The manifest has retired objects and an announced one, and a removed station has left its file."""

    def line(self, number):
        return f"{number}-{base64.b64encode(random.Random(number).randbytes(30)).decode()}"

    def fill(self, admin, first, station="events"):
        admin.produce(station, map(self.line, range(first, first + 10)))

    async def write(self, site):
        admin, bucket = site.start(), site.enter_context(Bucket())
        admin.tier(bucket)
        for name in ("events", "gone"):
            admin("station", "add", name, "--tier", "cold", "--local-max-age", "1s")
            self.fill(admin, 1, name)
        admin.tiered(10, "gone$1")
        admin.tiered(10)
        site.notes["doomed"] = list(bucket.objects)
        self.fill(admin, 11)
        admin.tiered(20)
        admin("tier", "set", "cold", "--key-file", "-", "--timeout", "50s", input=KEY)
        self.fill(admin, 21)
        admin.tiered(30)
        assert bucket.has(self.line(20)[3:]) and not bucket.has(self.line(30)[3:])
        bucket.refused, bucket.unanswered = {"DELETE"}, {"PUT"}
        self.fill(admin, 31)
        until(lambda: bucket.held, "an upload without an answer")
        purge_before(admin, "events", 11)
        admin("station", "rm", "gone", "-y")
        until(lambda: list(admin.server.store.glob("jetstream/tier-removed-*[0-9]")), "the file of the removed station")
        admin.server.kill()
        site.notes["objects"] = {key: base64.b64encode(data).decode() for key, data in bucket.objects.items()}

    async def check(self, site):
        assert list(site.folder.rglob("tier-removed-*[0-9]"))
        bucket = site.enter_context(Bucket())
        bucket.objects = {key: base64.b64decode(data) for key, data in site.notes["objects"].items()}
        assert set(site.notes["doomed"]) < set(bucket.objects)
        site.start(may_connect=False)("tier", "set", "cold", "--endpoint", f"http://127.0.0.1:{bucket.port}", "--secret-file", "-", input=PASSWORD)
        admin = site.start()
        admin.tiered(40)
        assert stored(admin, "events", 30) == [self.line(number) for number in range(11, 41)]
        until(lambda: not set(site.notes["doomed"]) & set(bucket.objects), "the deletions")
        until(lambda: len(bucket.objects) == admin.info()["tier"]["objects"], "a bucket without left-over objects", pause=0.1)


class Findings:
    """The scrub has found a damaged message that was already removed, and has not repaired its segment."""
    REPORTS_ONLY = "scrub { enabled: false, repair: false }"

    def scrub(self, admin):
        return Admin(admin.server, "admin", "p").json("scrub", "status")["nodes"][0]

    async def write(self, site):
        admin = site.start(self.REPORTS_ONLY)
        stations(admin, "orders")
        admin("produce", "orders", "<removed>")  # in an entry of its own
        admin.produce("orders", (f"kept {number}" for number in range(9)))
        admin("station", "add", "filler", "--retention", "messages", "--max-msgs", 1)

        def segments():
            admin.produce("filler", [filler_text(50_000) for _ in range(10)])
            return [path for path, data in read_files(admin.server.store, read_unpacked, "*.seg").items() if b"<removed>" in data]
        (segment,) = until(segments, "the message in a segment")
        purge_before(admin, "orders", 2)
        damage_text(segment, b"<removed>")
        Admin(admin.server, "admin", "p")("scrub", "start")
        until((admin.server.store / "jetstream/findings").exists, "the file of findings")

    async def check(self, site):
        admin = site.start(self.REPORTS_ONLY)
        assert self.scrub(admin)["unrepaired"] == 1
        admin = site.start("scrub { enabled: false }")
        until(lambda: self.scrub(admin)["unrepaired"] == 0, "the repair", pause=0.1)
        assert stored(admin, "orders", 9) == [f"kept {number}" for number in range(9)]


class Region:
    """The copy of a lost region: a local group with a missed message and a dead letter, a flow with a gap, and the position of a mirror."""

    async def write(self, site):
        port = free_port()
        east, west = site.start(f'leafnodes {{ listen: "127.0.0.1:{port}", no_advertise: true }}', "east"), site.start()
        stations(east, "orders", "copies")
        east("flow", "add", "copy", "--from", "orders", "--to", "copies", "--paused")
        east.produce("orders", range(1, 5))
        purge_before(east, "orders", 2)
        east("flow", "resume", "copy")
        east("station", "add", "mirror", "--mirror", "copies", "--max-age", "30d")
        stored(east, "mirror", 3)
        flow_shows(east, "copy", lag=0, missed=1)
        west("region", "follow", f"nats-leaf://127.0.0.1:{port}", "--login", "root", "--secret-file", "-", input="p")
        until(lambda: west.json("region", "status")["up_to_date"] and west.run("flow", "info", "copy")[0] == 0, "the copy", pause=0.1)
        west("group", "add", "orders", "reports")
        purge_before(east, "orders", 3)
        until(lambda: west.api("CONSUMER.INFO.orders$1.reports")["num_missed"] == 1, "the missed message", pause=0.1)
        async with connected(west) as nc:
            assert await take(nc, "orders$1", "reports", b"+TERM") == b"3"
        site.discard(east)

    async def check(self, site):
        admin = site.start(may_connect=False)
        assert admin.json("flow", "info", "copy")["standby"]
        group = admin.api("CONSUMER.INFO.orders$1.reports")
        assert (group["thebes_local"], group["num_missed"]) == (True, 1)
        assert [(row["id"], row["seq"]) for row in admin.api("DLS.LIST.orders$1")["dead_letters"]] == [(10**15 + 1, 3)]
        assert admin.all("reports", "orders") == ["4"]
        admin("region", "promote", "--force")
        admin.produce("orders", [5])
        assert stored(admin, "copies", 4) == stored(admin, "mirror", 4) == ["2", "3", "4", "5"]
        flow_shows(admin, "copy", lag=0, missed=1)


class Jwt:
    """An operator's account: a flow keeps the rights of its user's JWT, and a region has credentials."""

    def run(self, site, admin, *words, **how):
        (site.scratch / "creds").write_text(site.notes["creds"])
        return Admin(admin.server)(*words, "--creds", site.scratch / "creds", **how)

    async def write(self, site):
        operator, port = Operator(), free_port()
        account = Account(operator, limits={"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1})
        site.notes.update(users=operator.config(account), creds=User(account, "admin").creds(site.scratch).read_text())
        east = site.start(f'leafnodes {{ listen: "127.0.0.1:{port}", no_advertise: true }}', "east", site.notes["users"])
        west = site.start(users=site.notes["users"])
        for name in ("own", "copies"):
            self.run(site, west, "station", "add", name, "--max-age", "30d")
        self.run(site, west, "flow", "add", "copy", "--from", "own", "--to", "copies")
        self.run(site, east, "station", "add", "orders", "--max-age", "30d")
        self.run(site, east, "produce", "orders", "first")
        self.run(site, west, "region", "follow", f"nats-leaf://127.0.0.1:{port}", "--login-creds", site.scratch / "creds", "--stations", "orders")
        until(lambda: json.loads(self.run(site, west, "region", "status", "--json"))["up_to_date"], "the copy", pause=0.1)
        site.discard(east)

    async def check(self, site):
        admin = site.start(users=site.notes["users"], may_connect=False)
        assert json.loads(self.run(site, admin, "region", "status", "--json"))["role"] == "following"
        assert self.run(site, admin, "consume", "orders", "--from", "1") == "first\n"
        self.run(site, admin, "produce", "own", "second")
        assert self.run(site, admin, "consume", "copies", "--follow", "--count", 1) == "second\n"


class WorkQueue:
    """A job has become a dead letter, and waits for a copy of its queue."""

    async def write(self, site):
        async with connected(site.start()) as nc:
            await do(nc, "STREAM.CREATE.JOBS", {"name": "JOBS", "subjects": ["job"], "retention": "workqueue", "metadata": {"thebes.dead_letters": "on"}})
            for name, more in (("worker", {"ack_policy": "explicit"}),
                               ("copy", {"ack_policy": "flow_control", "deliver_subject": "copied", "flow_control": True, "idle_heartbeat": 10**9})):
                await do(nc, f"CONSUMER.CREATE.JOBS.{name}", {"stream_name": "JOBS", "config": {"durable_name": name, "sourcing": name == "copy", **more}})
            await nc.request("job", b"refused", timeout=30)
            await take(nc, "JOBS", "worker", b"+TERM")

    async def check(self, site):
        async with connected(site.start()) as nc:
            assert (await do(nc, "STREAM.INFO.JOBS"))["state"]["messages"] == 1
            assert [(row["group"], row["seq"]) for row in (await do(nc, "DLS.LIST.JOBS"))["dead_letters"]] == [("worker", 1)]
            copied = await nc.subscribe("copied")
            await eventually(lambda: copied.next_msg(timeout=30), lambda message: message.data == b"refused", "the job at the copy")


class Upgraded:
    """A store of level 5 has got the object `level_end`, so its older messages keep their keys against repeats."""

    async def write(self, site):
        unpack(STORES / "0.2.0.tar.xz", site.folder / "node")
        admin = site.start()
        for stream in ("LOG", "QUEUE"):
            admin.api(f"STREAM.DELETE.{stream}")
        site.notes["station"] = "big"  # has one message
        admin.produce("big", ["{}"])
        site.notes["keys"] = self.keys(site, admin)

    def keys(self, site, admin, *options):
        hook = site.enter_context(Receiver())
        admin.connector("hook", hook.url, secret=KEY)
        admin("flow", "add", "f", "--from", site.notes.get("station", "sales"), "--to", "hook:", *options)
        until(lambda: len({r.body for r in hook.accepted}) == 2, "both requests")
        admin("flow", "rm", "f", "-y")
        admin("connector", "rm", "hook", "-y")
        return [key for _, key in sorted({(r.body, r.headers["Idempotency-Key"]) for r in hook.accepted})]

    async def check(self, site):
        old, timed = keys = self.keys(site, site.start(), "-y")
        assert keys == site.notes["keys"] and re.fullmatch(r"f:\d+:1:0", old) and re.fullmatch(r"f:\d+:2:\d{19}:0", timed)


class Sources:
    """Positions in Redis, S3, Kafka and PostgreSQL. The check gives new servers the same content, and one more message."""
    KINDS = ("redis", "s3", "kafka")

    def serve(self, site, count):
        from kafka import KafkaAdminClient, KafkaProducer
        from kafka.admin import NewTopic

        redis, bucket, kafka, db = (site.enter_context(server) for server in (Redis(site.scratch), Bucket(), Kafka(), Postgres()))
        address = f"127.0.0.1:{kafka.port}"
        with contextlib.closing(KafkaAdminClient(bootstrap_servers=address)) as client:
            client.create_topics([NewTopic("in", 1, 1, topic_configs={"retention.ms": "-1"})])
        with contextlib.closing(KafkaProducer(bootstrap_servers=address, acks="all")) as producer:
            for number in range(1, count + 1):
                producer.send("in", b"%d" % number, timestamp_ms=number).get(120)
                redis.cli("XADD", "in", f"{number}-0", "payload", number)
                bucket.objects[f"in/{(0, 2, 3, 1)[number]}"] = b"%d\n" % number  # the last one sorts first, so only the sketch finds it
        db.sql(f"ALTER ROLE shop PASSWORD '{PASSWORD}'")
        db.sql("CREATE TABLE orders (id int PRIMARY KEY); CREATE PUBLICATION orders FOR TABLE orders; INSERT INTO orders VALUES (1)")
        return {"redis": redis.url, "s3": f"s3+http://shop@127.0.0.1:{bucket.port}/lake", "kafka": f"kafka://{address}",
                "postgres": f"postgres://shop@127.0.0.1:{db.port}/postgres"}

    async def write(self, site):
        admin = site.start()
        resources = {"redis": "in", "s3": "in/?order=name&interval_ms=100", "kafka": "in", "postgres": "orders?snapshot=initial"}
        for kind, url in self.serve(site, 2).items():
            stations(admin, kind)
            admin("connector", "add", kind, url, *self.secret(kind), input=PASSWORD)
            admin("flow", "add", kind, "--from", f"{kind}:{resources[kind]}", "--to", kind, "--timeout", "60s")
            stored(admin, kind, 1 if kind == "postgres" else 2)
        site.notes["slot"] = re.search(r"thebes_[0-9a-z_]+", admin("flow", "info", "postgres"))[0]
        assert admin.server.stop() == 0

    def secret(self, kind):
        return () if kind == "kafka" else ("--secret-file", "-")

    async def check(self, site):
        admin = site.start(may_connect=False)
        for kind, url in self.serve(site, 3).items():
            admin("connector", "set", kind, url, *self.secret(kind), input=PASSWORD)
        admin = site.start()
        for kind in self.KINDS:
            stored(admin, kind, 3)
            flow_shows(admin, kind, lag=0, missed=0)
            assert stored(admin, kind, 3) == ["1", "2", "3"]
        admin.waits("postgres", site.notes["slot"])  # a source without a position would create the slot, and copy the table again
        assert len(stored(admin, "postgres", 1)) == 1


class Backups:
    """A plain and an encrypted backup, each the second in its place, with a schema, a group, a user and a flow. Each is restored on a new server."""
    KINDS = ("plain", "encrypted")

    def place(self, site, kind):
        (site.scratch / "key").write_text(KEY)
        return site.folder / "backups/store" / kind, *(("--key-file", site.scratch / "key") if kind == "encrypted" else ())

    async def write(self, site):
        admin = site.start()
        (site.folder / "backups/store").mkdir(parents=True)
        admin("schema", "add", "number", "-", "--type", "json", input='{"type": "number"}')
        stations(admin, "orders", "copies")
        admin("schema", "attach", "number", "orders")
        admin("user", "add", "etl", "--management", input=PASSWORD)
        admin("flow", "add", "copy", "--from", "orders", "--to", "copies", "--run-as", "etl")
        for count in (1, 2):
            admin("produce", "orders", count)
            if count == 1:
                admin("consume", "orders", "--group", "billing", "--count", "1")
            stored(admin, "copies", count)
            for kind in self.KINDS:
                admin("backup", *self.place(site, kind))
        site.discard(admin)

    async def check(self, site):
        for kind in self.KINDS:
            admin = site.start(name=kind)
            admin("backups", "verify", *self.place(site, kind))
            admin("restore", *self.place(site, kind))
            assert stored(admin, "orders", 2) == ["1", "2"]
            assert admin("consume", "orders", "--group", "billing", "--count", "1").split() == ["2"]
            assert "does not match schema number" in admin.run("produce", "orders", '"text"')[2]
            admin("produce", "orders", "3")
            admin("flow", "resume", "copy")
            assert stored(admin, "copies", 3) == ["1", "2", "3"]


SAMPLES = {"flows": Flows(), "encrypted": Encrypted(), "mqtt": Mqtt(), "tier": Tier(), "findings": Findings(), "region": Region(), "jwt": Jwt(),
           "work-queue": WorkQueue(), "upgraded": Upgraded(), "sources": Sources(), "backups": Backups(), **LEVEL_7_SAMPLES, **LEVEL_8_SAMPLES,
           **LEVEL_8_FLOW_SAMPLES, **LEVEL_8_JOB_SAMPLES, **LEVEL_8_RECOVERY_SAMPLES, **LEVEL_9_SAMPLES}
ALL_SAMPLES = SAMPLES | {name: sample for samples in LEGACY_SAMPLES.values() for name, sample in samples.items()}


async def write_sample(name, folder):
    with Site(folder, {}) as site:
        await ALL_SAMPLES[name].write(site)
    shutil.rmtree(site.scratch)
    for path in folder.glob("*/*"):
        if path.name != "store":
            path.unlink()
    (folder / "notes.json").write_text(json.dumps({**site.notes, "time": time.time()}, indent=1))


async def check_sample(name, folder, make_site=Site):
    with make_site(folder, json.loads((folder / "notes.json").read_text())) as site:
        await ALL_SAMPLES[name].check(site)
    for server in site.servers:
        assert not re.search("runtime error:|ERROR: AddressSanitizer", server.log_text()), server.log_text()[-5000:]
        assert not server.store.exists() or store_level(server.store) >= RAISED_LEVEL


async def write_legacy_archive(version):
    with tempfile.TemporaryDirectory() as directory:
        for name in LEGACY_SAMPLES[version]:
            await write_sample(name, Path(directory, name))
        with tarfile.open(STORES / f"legacy/{version}.tar.xz", "x:xz") as tar:
            for name in LEGACY_SAMPLES[version]:
                tar.add(Path(directory, name), f"samples/{name}")


if __name__ == "__main__":
    asyncio.run(write_legacy_archive(sys.argv[1]))
