# SPDX-License-Identifier: Apache-2.0
"""Small stores with the records of format level 7. store_samples.py has the rules for samples."""
import contextlib
import json
import re
import time
import urllib.request

from connectors.brokers import Postgres
from connectors.connector_tools import PASSWORD
from mqtt.mqtt_wire import PUBLISH, Client, port_config
from store_site import HOUR, connected, do, flow_shows, stations, stored, take
from support.harness import eventually, free_port, until
from support.jwt_tools import Account, Operator, User
from support.replicas import RETRIED, all_current, request, stream_info
from tiering.tier_tools import Admin


class MqttRoles:
    """Two JWTs of one user have a session each under one client id."""

    def join(self, site, admin, topic):
        client = Client(admin.server).connect("worker", keep=True, user="any", password=site.notes[topic])
        site.callback(client.drop)
        return client

    async def write(self, site):
        operator = Operator()
        account = Account(operator, limits={"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1})
        user = User(account)
        site.notes.update({topic: user.edit(bearer_token=True, sub={"allow": [topic, "mark.>"]}).jwt for topic in ("orders", "news")}, users=operator.config(account))
        admin = site.start(port_config(), users=site.notes["users"])
        orders = self.join(site, admin, "orders")
        orders.subscribe("orders")
        orders.disconnect()
        self.join(site, admin, "news").publish("orders", "waits")

    async def check(self, site):
        admin = site.start(port_config(), users=site.notes["users"])
        news, orders = (self.join(site, admin, topic) for topic in ("news", "orders"))
        assert (news.connack.present, news.payloads(), orders.payloads()) == (True, [], ["waits"])


class MqttWill:
    """A retained will, whose record names its session."""

    def join(self, site, admin, **options):
        client = Client(admin.server).connect(user="root", password="p", **options)
        site.callback(client.drop)
        return client

    async def write(self, site):
        admin = site.start(port_config())
        watcher = self.join(site, admin)
        watcher.subscribe("status")
        self.join(site, admin, will=("status", "gone", 1, True)).drop()
        watcher.receive()

    async def check(self, site):
        reader = self.join(site, site.start(port_config()))
        reader.subscribe("status")
        assert [(p.payload, p.retain) for p in reader.drain()] == [(b"gone", True)]


class Epochs:
    """A stream has two epochs, and the positions of a source and a flow name them."""

    async def write(self, site):
        for number in 1, 2:
            admin = site.start()
            if number == 1:
                stations(admin, "orders", "billing")
                admin("station", "add", "all", "--sources", "orders", "--max-age", "30d")
                admin("flow", "add", "bill", "--from", "orders", "--to", "billing")
            admin.produce("orders", [number])
            for name in "billing", "all":
                stored(admin, name, number)

    async def check(self, site):
        admin = site.start()
        admin.produce("orders", [3])
        assert stored(admin, "billing", 3) == stored(admin, "all", 3) == stored(admin, "orders", 3)
        assert "gone back" not in admin.server.log_text()


class EarlyAcks:
    """The metadata of a station with early acknowledgements."""

    async def write(self, site):
        admin = site.start()
        admin("station", "add", "clicks", "--acks", "early", "--max-age", "30d")
        admin.produce("clicks", [1])
        site.start()  # a clean stop loses nothing

    async def check(self, site):
        admin = site.start()
        admin.produce("clicks", [2])
        assert admin.json("station", "info", "clicks")["acks"] == "early"
        assert stored(admin, "clicks", 2) == ["1", "2"]


class FlowCounts:
    """The counts of a flow, in the memo of its group."""

    async def write(self, site):
        admin = site.start()
        stations(admin, "orders", "big")
        admin("flow", "add", "big", "--from", "orders", "--where", "payload > 1", "--to", "big")
        admin.produce("orders", range(5))
        flow_shows(admin, "big", lag=0, read=5)

    async def check(self, site):
        admin = site.start()
        admin.produce("orders", [9])
        flow_shows(admin, "big", lag=0, read=6, written=4, unmatched=2)


class Meanings:
    """The versions that a station has had, the distinct keys of an aggregate, and the sequence of a delivered delayed message."""

    async def write(self, site):
        admin = site.start()
        stations(admin, "orders", "totals", "later")
        for version, symbols in enumerate((["NEW", "PAID"], ["NEW", "CANCELLED", "PAID"]), 1):
            admin("schema", "add", "state", "-", "--type", "avro", input=json.dumps({"type": "record", "name": "Order", "fields": [
                {"name": "state", "type": {"type": "enum", "name": "State", "symbols": symbols}}]}))
            admin("schema", "activate", "state", str(version))
            admin("schema", "attach", "state", "orders")
            admin("produce", "orders", "\x02")
        admin("flow", "add", "totals", "--from", "later", "--group-by", "payload.k", "--window", "none", "--select", "n = count(*)", "--to", "totals", "--paused")
        admin("produce", "later", '{"k":"42"}', "--delay", "1s")
        stored(admin, "later", 1)

    async def check(self, site):
        admin = site.start()
        assert admin("query", "orders", "--select", "s = payload.state", "--csv").split() == ["s", "PAID", "CANCELLED"]
        admin("flow", "resume", "totals")
        flow_shows(admin, "totals", written=1, missed=0)
        assert r'"\"42\""' in admin("consume", "totals", "--from", "1", "--json")


class FlowNumbers:
    """A plan with doubles and the choices of libm, and a window in a zone with distinct values and wide sums."""

    async def write(self, site):
        admin = site.start()
        stations(admin, "readings", "large", "days")
        admin("flow", "add", "large", "--from", "readings", "--where", "ln(payload.n) > 1", "--to", "large")
        admin("flow", "add", "days", "--from", "readings", "--window", "1d", "--time-zone", "Asia/Tokyo", "--time", "payload.at", "--grace", "1h",
              "--select", "kinds = count(DISTINCT payload.n)", "--select", "spread = stddev(payload.n)", "--select", "tiny = sum(payload.n * 1e-50)", "--to", "days")
        site.notes["at"] = int(time.time())
        for n in (1, 4):  # the first is in a checkpoint, the second in the journal
            admin = site.start()
            admin("produce", "readings", json.dumps({"n": n, "at": site.notes["at"]}))
            for name in ("large", "days"):
                flow_shows(admin, name, lag=0)

    async def check(self, site):
        admin = site.start()
        admin("produce", "readings", json.dumps({"n": 4, "at": site.notes["at"]}))
        assert [json.loads(line)["n"] for line in stored(admin, "large", 2)] == [4, 4]
        flow_shows(admin, "days", lag=0)
        site.clock.shift(int(site.notes["time"] - time.time()) + 26 * HOUR)
        (day,) = map(json.loads, stored(admin, "days", 1))
        assert (day["window_start"][10:], day["kinds"], day["spread"], day["tiny"]) == ("T00:00:00+09:00", 2, 1.73205080756888, 9e-50)


class Quotas:
    """The quotas of the operator and of an account."""

    async def write(self, site):
        site.start()("quota", "set", "root", "--bytes-per-sec", "1MiB")  # in a checkpoint
        Admin(site.start().server, "admin", "p")("quota", "set", "--account", "$G", "--msgs-per-sec", 5000)  # in the journal

    async def check(self, site):
        admin = site.start()
        assert admin.json("quota", "set", "root", "--msgs-per-sec", 900)["effective"] == {"msgs_per_sec": 900, "bytes_per_sec": 2**20}
        assert [row.split()[1:5] for row in admin("quota", "ls").splitlines()[1:]] == [["(all)", "5000", "-", "operator"], ["root", "900", "1MiB", "account"]]


class MqttWindow:
    """A session with a Receive Maximum of 2 has two messages in flight. They are sent again after their expiry, unlike those behind them."""

    def join(self, site, admin, name, **options):
        client = Client(admin.server).connect(name, keep=True, user="root", password="p", session=24 * HOUR, **options)
        site.callback(client.drop)
        return client

    async def write(self, site):
        admin = site.start(port_config())
        reader, sensor = self.join(site, admin, "reader", window=2), self.join(site, admin, "sensor")
        reader.subscribe("t", options=2)
        for number in range(5):
            sensor.publish("t", str(number), qos=2, expiry=HOUR)
        assert [reader.expect(PUBLISH).payload for _ in range(2)] == [b"0", b"1"]
        sensor.publish("t", "lasts", qos=2)
        admin.server.kill()

    async def check(self, site):
        site.clock.shift(int(site.notes["time"] - time.time()) + 2 * HOUR)
        assert self.join(site, site.start(port_config()), "reader").payloads() == ["0", "1", "lasts"]


class CopiedLetters:
    """The message id of a copy by `copy_to` names its message."""

    async def refuse(self, nc, number):
        """Returns the message ids of all copies."""
        await nc.request("job", b"%d" % number, timeout=30)
        await take(nc, "JOBS", "worker", b"+TERM")
        await eventually(lambda: do(nc, "STREAM.INFO.FAILED"), lambda info: info["state"]["messages"] == number, f"{number} copies")
        return [(await nc.jetstream(timeout=30).get_msg("FAILED", seq)).headers["Nats-Msg-Id"] for seq in range(1, number + 1)]

    async def write(self, site):
        async with connected(site.start()) as nc:
            await do(nc, "STREAM.CREATE.FAILED", {"name": "FAILED", "subjects": ["failed"]})
            await do(nc, "STREAM.CREATE.JOBS", {"name": "JOBS", "subjects": ["job"],
                                                "metadata": {"thebes.dead_letters": "on", "thebes.dead_letters.copy_to": "failed"}})
            await do(nc, "CONSUMER.CREATE.JOBS.worker", {"stream_name": "JOBS", "config": {"durable_name": "worker", "ack_policy": "explicit"}})
            (site.notes["id"],) = await self.refuse(nc, 1)

    async def check(self, site):
        async with connected(site.start()) as nc:
            first, second = await self.refuse(nc, 2)
        assert first == site.notes["id"] and re.search(r":1:\d{19}:worker$", first) and re.search(r":2:\d{19}:worker$", second)


class PartialKeys:
    """A reader of PostgreSQL has `distinct_keys`, so rows with a partly published key get no key. It has not run yet, because a slot cannot be archived."""

    async def write(self, site):
        admin = site.start()
        stations(admin, "lines")
        admin("connector", "add", "db", f"postgres://shop@127.0.0.1:{free_port()}/postgres", "--secret-file", "-", input=PASSWORD)
        admin("flow", "add", "lines", "--from", "db:lines?snapshot=initial", "--to", "lines", "--paused", "--timeout", "60s")

    async def check(self, site):
        admin, db = site.start(), site.enter_context(Postgres())
        db.sql(f"ALTER ROLE shop PASSWORD '{PASSWORD}'")
        db.sql("CREATE TABLE lines (id int, line int, PRIMARY KEY (id, line)); INSERT INTO lines VALUES (1, 1), (1, 2)")
        db.sql("CREATE PUBLICATION lines FOR TABLE lines (id) WITH (publish = 'insert')")
        admin("connector", "set", "db", f"postgres://shop@127.0.0.1:{db.port}/postgres", "--secret-file", "-", input=PASSWORD)
        admin("flow", "resume", "lines")
        stored(admin, "lines", 2)
        db.sql("INSERT INTO lines VALUES (1, 3)")
        stored(admin, "lines", 3)
        assert "Thebes-Key" not in admin("consume", "lines", "--from", "1", "--json")
        until(lambda: "its rows get no Thebes-Key" in admin("flow", "logs", "lines"), "the note in the flow's log", pause=0.1)


class BackupEpochs:
    """A backup has the epochs of a stream, and those in the position of its source."""

    async def write(self, site):
        place = site.folder / "backups/store"
        for number in 1, 2:
            admin = site.start()
            if number == 1:
                stations(admin, "orders")
                admin("station", "add", "all", "--sources", "orders", "--max-age", "30d")
            admin.produce("orders", [number])
            stored(admin, "all", number)
        place.parent.mkdir()
        admin("backup", place)
        site.discard(admin)

    async def check(self, site):
        admin = site.start()
        admin("restore", site.folder / "backups/store")
        admin.produce("orders", [3])
        assert stored(admin, "all", 3) == stored(admin, "orders", 3)
        assert "gone back" not in admin.server.log_text()


class Vacancy:
    """A lost node of three is removed, and no other has taken its place yet."""

    def start(self, site, ports, *numbers):
        routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
        return [site.start(f"""server_name: n{number}
            http: "127.0.0.1:-1"
            cluster {{ name: c, listen: "127.0.0.1:{ports[number]}", routes: [{routes}] }}""", name=f"n{number}") for number in numbers]

    async def ask(self, nc, subject, body):
        with contextlib.suppress(*RETRIED):
            return await request(nc, subject, body, timeout=3)
        return {}

    async def write(self, site):
        first, _, lost = self.start(site, [free_port() for _ in range(3)], 0, 1, 2)
        until(lambda: first.run("station", "add", "orders", "--replicas", 3, "--max-age", "30d")[0] == 0, "a station", pause=0.1)
        first.produce("orders", [1])
        async with connected(first) as nc:
            await all_current(nc, "orders$1")
        async with connected(Admin(first.server, "admin", "p")) as nc:
            await eventually(lambda: self.ask(nc, "META.LEADER.STEPDOWN", {"placement": {"preferred": "n0"}}),
                             lambda answer: "no other node" in str(answer), "n0 as leader")
            with urllib.request.urlopen(f"{first.server.monitoring}/jsz", timeout=30) as page:
                peer = next(r["peer"] for r in json.load(page)["meta_cluster"]["replicas"] if r["name"] == "n2")
            site.discard(lost)
            await eventually(lambda: self.ask(nc, "SERVER.REMOVE", {"peer_id": peer}), lambda answer: answer.get("success"), "the removal")

    async def check(self, site):
        ports = [free_port() for _ in range(4)]
        first, _ = self.start(site, ports, 0, 1)
        until(lambda: "start a third node" in Admin(first.server, "admin", "p").run("doctor")[1], "the doctor's warning", pause=0.1)
        self.start(site, ports, 3)
        async with connected(first) as nc:
            await eventually(lambda: stream_info(nc, "orders$1"), lambda info: self.holders(info["cluster"]) == {"n0", "n1", "n3"}, "the new replica", 120, 0.1)
        first.produce("orders", [2])
        assert stored(first, "orders", 2) == ["1", "2"]

    def holders(self, cluster):
        return {cluster["leader"], *(replica["name"] for replica in cluster["replicas"] if replica["current"])}


LEVEL_7_SAMPLES = {"early-acks": EarlyAcks(), "flow-counts": FlowCounts(), "flow-numbers": FlowNumbers(), "meanings": Meanings(), "epochs": Epochs(),
                   "mqtt-roles": MqttRoles(), "mqtt-will": MqttWill(), "mqtt-window": MqttWindow(), "quotas": Quotas(), "copied-letters": CopiedLetters(),
                   "partial-keys": PartialKeys(), "backup-epochs": BackupEpochs(), "vacancy": Vacancy()}
