# SPDX-License-Identifier: Apache-2.0
"""Samples with data that this version reads, but no longer writes. store_samples.py has the rules for samples.

Each archive in stores/legacy has the samples of one row of LEGACY_SAMPLES. To write one, run this in tests/e2e with
the binary of its release, which `release_build` of scripts/lib.sh builds:

    THEBES_BIN=/path/to/thebes PYTHONPATH=.:access ../../build/venv/bin/python upgrade/store_samples.py VERSION
"""
import json

from connectors.connector_tools import PASSWORD, Receiver
from mqtt.mqtt_wire import Client, port_config
from store_samples_level_8 import follow, start_nodes, start_region
from store_site import KEY, connected, do, flow_shows, stations, stored
from support.harness import free_port, until
from support.idempotency_keys import OLD_KEY, SECRET, TIMED_KEY, add_sources, keys_of, names_of, repeat, send
from support.identity_provider import Provider, role
from support.job_ledger import Jobs
from support.jwt_tools import Key, Raw
from support.key_rounds import ROUNDS, backup_rounds, key_ids, tier_key_id
from support.releases import STORES, unpack
from support.replicas import all_current, lead_at
from test_callout import Service
from tiering.tier_tools import Bucket

AGELESS = ("--retention", "messages", "--max-msgs", 100_000)


def backup_place(site):
    (site.folder / "backups").mkdir(exist_ok=True)
    return site.folder / "backups/store"


# ---- idempotency keys ----

def add_sink(site, admin, *options):
    """Returns the webhook of the flow `f`, which reads the new station `sales`."""
    hook = site.enter_context(Receiver())
    admin("station", "add", "sales", *AGELESS, *options)
    admin.connector("hook", hook.url, secret=SECRET)
    admin("flow", "add", "f", "--from", "sales", "--to", "hook:")
    return hook


def send_and_pause(site, admin, hook, numbers, form):
    """Notes the keys. The paused flow does not call the archived port."""
    send(admin, hook, numbers, form)
    site.notes["keys"] = keys_of(hook, numbers)
    flow_shows(admin, "f", lag=0)
    admin("flow", "pause", "f")


def resume_sink(admin, hook):
    admin("connector", "set", "hook", hook.url, "--secret-file", "-", input=SECRET)
    admin("flow", "resume", "f")


class OldKeys:
    """A sink has sent the messages 0 to 3 with keys that have no time, and has not sent 4 and 5 yet."""

    async def write(self, site):
        admin = site.start()
        send_and_pause(site, admin, add_sink(site, admin, "--partitions", 2), range(4), OLD_KEY)
        admin.produce("sales", [4, 5])

    def continue_sink(self, site, admin):
        hook = site.enter_context(Receiver())
        resume_sink(admin, hook)
        assert all(map(OLD_KEY.fullmatch, keys_of(hook, [4, 5])))
        send(admin, hook, range(6, 12), TIMED_KEY)
        repeat(admin, hook, range(12))
        assert keys_of(hook, range(4)) == site.notes["keys"]
        return hook

    async def check(self, site):
        admin, config = site.start(), f'backup_key: "{KEY}"\n'
        hook = self.continue_sink(site, admin)
        repeat(admin := site.start(config), hook, range(12))

        for step in 1, 2:  # other streams have the first ids of each new server
            admin("backup", site.scratch / f"backup-{step}")
            admin = site.start(config, f"restored-{step}")
            admin("station", "add", f"unrelated-{step}", "--partitions", step)
            admin("restore", site.scratch / f"backup-{step}")
            admin("flow", "resume", "f")
            send(admin, hook, range(100 * step, 100 * step + 4), TIMED_KEY)
            repeat(admin, hook, range(12))


class OldKeysInRegion(OldKeys):
    """The same store gets a second region, which takes over without the newest messages."""

    async def check(self, site):
        port = free_port()
        east, west = start_region(site, "node", port), site.start(name="west")
        hook = self.continue_sink(site, east)
        follow(west, port)
        until(lambda: west.run("flow", "info", "f")[0] == 0, "the copy of the flow", pause=0.1)
        site.stop("west")
        send(east, hook, range(20, 24), TIMED_KEY)
        site.stop("node")

        west = site.start(name="west")
        west("region", "promote", "--force")
        west.connector("hook", hook.url, secret=SECRET)
        send(west, hook, range(30, 34), TIMED_KEY)
        repeat(west, hook, range(12))


class OldKeysInCluster(OldKeys):
    """The same on three nodes, with a group. The last messages and the ack are only in the journals."""
    STREAMS = ("sales$1", "sales$2", "sales$3")

    async def lead_at(self, admin, node):
        async with connected(admin) as nc:
            for stream in self.STREAMS:
                await all_current(nc, stream)
                await lead_at(nc, node, stream)

    async def write(self, site):
        ports = [free_port() for _ in range(3)]
        admin = start_nodes(site, ports, 0, 1, 2)[0]
        hook = add_sink(site, admin, "--partitions", 3, "--replicas", 3)
        send_and_pause(site, admin, hook, range(4), OLD_KEY)

        admin = start_nodes(site, ports, 0, 1, 2)[0]
        admin.produce("sales", [4, 5])
        site.notes["acked"] = admin("consume", "sales", "--group", "billing", "--count", 1).split()
        await self.lead_at(admin, "n0")

    async def check(self, site):
        ports = [free_port() for _ in range(3)]
        admin = start_nodes(site, ports, 0, 1, 2)[0]
        hook = self.continue_sink(site, admin)

        admin = start_nodes(site, ports, 0, 1, 2)[0]
        for node in "n0", "n1", "n2":
            await self.lead_at(admin, node)
            assert sorted(map(int, stored(admin, "sales", 12))) == list(range(12))
            repeat(admin, hook, range(12))
        rest = admin("consume", "sales", "--group", "billing", "--follow", "--count", 11).split()
        assert sorted(map(int, site.notes["acked"] + rest)) == list(range(12))


class RestoredOldKeys:
    """A later version has made a backup of a store of level 5, and has restored it to an earlier copy of that store.

    So the restored stream has the id of the saved one, whose next messages have already used the old keys."""

    def start_at_level_5(self, site):
        unpack(STORES / "0.2.0.tar.xz", site.folder / "node")
        admin = site.start()
        for stream in "LOG", "QUEUE":
            admin.api(f"STREAM.DELETE.{stream}")
        return admin

    async def write(self, site):
        admin = self.start_at_level_5(site)
        send_and_pause(site, admin, add_sink(site, admin), range(4), OLD_KEY)
        admin("backup", backup_place(site))
        site.discard(admin)
        self.start_at_level_5(site)("restore", backup_place(site), "--station", "sales")

    async def check(self, site):
        restored = site.start(name="restored")
        restored("restore", backup_place(site), "--station", "sales")
        for admin in site.start(), restored:
            hook = site.enter_context(Receiver())
            admin.connector("hook", hook.url, secret=SECRET)
            admin("flow", "add", "f", "--from", "sales", "--to", "hook:")
            send(admin, hook, range(10, 14), TIMED_KEY)
            assert keys_of(hook, range(4)) == site.notes["keys"]


# ---- other data of level 5 ----

class SourceNames:
    """A flow without the field `naming` keeps the names of its slot and its session, also in a backup."""

    async def write(self, site):
        admin = site.start()
        add_sources(admin, free_port())
        admin("flow", "set", "f", "--description", "changed")
        site.notes["names"] = names_of(admin)
        admin("backup", backup_place(site))

    async def check(self, site):
        restored, added = site.start(name="restored"), set()
        restored("restore", backup_place(site))
        assert "flow f is there already" in restored("restore", backup_place(site))
        for admin in site.start(), restored:
            assert names_of(admin) == site.notes["names"]
            admin("flow", "set", "f", "--from", "db:refunds")
            added.add(names_of(admin)["db:refunds"])
            admin("flow", "set", "f", "--from", "db:orders,broker:events")
            assert names_of(admin) == site.notes["names"]
        assert len(added) == 2

        restored("backup", site.scratch / "backup")
        (again := site.start(name="again"))("restore", site.scratch / "backup")
        assert names_of(again) == site.notes["names"]


class SchemaTimes:
    """A station has no history of its schema, so the time of a message selects the version that decodes it."""

    def states(self, admin):
        return admin("query", "orders", "--select", "s = payload.state", "--csv").split()[1:]

    async def write(self, site):
        admin = site.start()
        admin("station", "add", "orders", *AGELESS)
        for version, symbols in enumerate((["NEW", "PAID"], ["NEW", "CANCELLED", "PAID"]), 1):
            field = {"name": "state", "type": {"type": "enum", "name": "State", "symbols": symbols}}
            admin("schema", "add", "state", "-", "--type", "avro",
                  input=json.dumps({"type": "record", "name": "Order", "fields": [field]}))
            admin("schema", "activate", "state", version)
            admin("schema", "attach", "state", "orders")
            admin("produce", "orders", "\x02")

    async def check(self, site):
        admin, restored = site.start(), site.start(name="restored")
        admin("backup", site.scratch / "backup")
        restored("restore", site.scratch / "backup", "--station", "orders")
        assert self.states(admin) == self.states(restored) == ["PAID", "CANCELLED"]

        admin("schema", "activate", "state", 1)
        admin("produce", "orders", "\x02")
        assert self.states(admin) == ["PAID", "CANCELLED", "PAID"]


class LaggingMirror:
    """A full mirror has copied 3 of 10 finished jobs, which wait for it. A backup has the same."""

    def holds(self, admin, stream, count):
        until(lambda: admin.info(stream)["state"]["messages"] == count, f"{count} messages in {stream}", pause=0.1)

    async def write(self, site):
        admin = site.start()
        admin("station", "add", "orders", "--retention", "ack", "--group", "billing")
        admin.api("STREAM.CREATE.COPY", {"name": "COPY", "mirror": {"name": "orders$1"}, "max_msgs": 3,
                                         "discard": "new"})
        until(lambda: admin.info("orders$1")["state"]["consumer_count"] == 2, "the mirror's consumer", pause=0.1)
        admin.produce("orders", range(10))
        admin("consume", "orders", "--group", "billing", "--count", 10)
        self.holds(admin, "COPY", 3)
        admin("backup", backup_place(site))

    async def check(self, site):
        original, first, second = site.start(), site.start(name="first"), site.start(name="second")
        first("restore", backup_place(site))
        code, _, warnings = original.run("backup", backup_place(site))
        assert code == 0 and "in full" not in warnings, warnings
        second("restore", backup_place(site))

        for admin in original, first, second:
            admin.api("STREAM.UPDATE.COPY", {**admin.info("COPY")["config"], "max_msgs": -1})
            self.holds(admin, "COPY", 10)
            self.holds(admin, "orders$1", 0)


class OwnerWithoutRole:
    """The owner of a push consumer has logged in through a callout. The store has its name, but not its rights."""
    NARROW = {"pub": {"deny": ["$JS.API.DIRECT.GET.vault.secret"]}}

    def config(self, issuer, denied):
        return f"""accounts {{ $SYS {{ users: [{{user: admin, password: p}}] }} }}
            authorization {{ timeout: 30, default_permissions {{ publish {{ deny: "{denied}" }} }}
                users: [{{user: root, password: p, permissions {{ publish: ">" }} }}]
                auth_callout {{ issuer: {issuer.public}, auth_users: [root, admin] }} }}\n"""

    def log_in(self, site, denied, rights):
        """Returns the connections of the administrator and the owner."""
        issuer, login = Key("A", bytes(range(32))), {"user": "root", "pass": "p"}
        server = site.start(users=self.config(issuer, denied)).server
        return Raw(server, **login), Service(server, issuer, **login).login(server, user={"aud": "$G"}, nats=rights)

    async def write(self, site):
        root, owner = self.log_in(site, "nothing", {})
        assert "error" not in root.request("$JS.API.STREAM.CREATE.vault", {"name": "vault", "subjects": ["secret"]})
        config = {"durable_name": "c", "deliver_subject": "_INBOX.pushed", "ack_policy": "none"}
        answer = owner.request("$JS.API.CONSUMER.CREATE.vault.c", {"stream_name": "vault", "config": config})
        assert "error" not in answer

    async def check(self, site):
        """The rights of a later login do not count, but the permissions of the configuration do."""
        for denied, is_suspended in ("nothing", False), ("$JS.API.CONSUMER.>", True):
            root, owner = self.log_in(site, denied, self.NARROW)
            assert "error" not in owner.request("$JS.API.THEBES.FLOW.LIST")  # stores the rights of this login
            assert "error" not in root.request("$JS.API.STREAM.CREATE.later", {"name": "later"})
            assert root.request("$JS.API.STREAM.DELETE.later")["success"]
            assert root.request("$JS.API.CONSUMER.INFO.vault.c").get("suspended", False) == is_suspended


class LargeBlocks:
    """A later version has filled a duplicate window at level 3, whose blocks in the state store have another form."""
    COUNT = 2500  # two full blocks, and a part of one

    async def publish(self, nc, numbers):
        js = nc.jetstream(timeout=30)
        return [((ack := await js.publish("window", b"%d" % number)).seq, bool(ack.duplicate)) for number in numbers]

    async def write(self, site):
        unpack(STORES / "0.1.0-level3.tar.xz", site.folder / "node")
        async with connected(site.start()) as nc:
            for stream in "LOG", "QUEUE":
                await do(nc, f"STREAM.DELETE.{stream}")
            await do(nc, "STREAM.CREATE.WINDOW", {"name": "WINDOW", "subjects": ["window"], "max_msgs": 10,
                                                  "metadata": {"thebes.dedup_content": "24h"}})
            await self.publish(nc, range(1, self.COUNT + 1))
        site.start()

    async def check(self, site):
        for count in self.COUNT, self.COUNT + 1000:  # the second start reads blocks of both forms
            async with connected(site.start()) as nc:
                known, new = [*range(1, count, 7), count], range(count + 1, count + 1001)
                assert await self.publish(nc, known) == [(number, True) for number in known]
                assert await self.publish(nc, new) == [(number, False) for number in new]


# ---- levels 6 to 8 ----

class UnsettledPlan:
    """A flow has stored a message in `other`, and waits for `matching`, which has no group. So its batch is repeated.

    Today's expressions would send the first message to `matching` too. They apply only to the new one."""

    def __init__(self, condition, first, second, new):
        self.condition, self.payloads = condition, [json.dumps({"v": value}) for value in (first, second, new)]

    async def write(self, site):
        admin = site.start()
        stations(admin, "inputs", "other")
        admin("station", "add", "matching", "--retention", "ack")
        admin.produce("inputs", self.payloads[:2])
        admin("flow", "add", "f", "--from", "inputs", "--where", self.condition, "--to", "matching", "--else", "other")
        stored(admin, "other", 1)

    async def check(self, site):
        admin = site.start()
        admin("group", "add", "matching", "g")
        admin.produce("inputs", self.payloads[2:])
        assert admin("consume", "matching", "--group", "g", "--follow", "--count", 2).splitlines() == self.payloads[1:]
        flow_shows(admin, "f", lag=0, dead_letters=0)
        assert stored(admin, "other", 1) == self.payloads[:1]


class UnstretchedKeys:
    """A tier and a backup use their key with one round of PBKDF2."""

    def with_key(self, admin, *words):
        return admin(*words, "--key-file", "-", input=KEY)

    async def write(self, site):
        admin, bucket = site.start(), site.enter_context(Bucket())
        admin.tier(bucket)
        self.with_key(admin, "tier", "set", "cold")
        admin("station", "add", "events", "--tier", "cold", "--local-max-age", "1s")
        admin.produce("events", range(10))
        admin.tiered(10)
        self.with_key(admin, "backup", backup_place(site))
        admin.server.kill()
        site.notes["objects"] = {key: data.hex() for key, data in bucket.objects.items()}

    async def check(self, site):
        bucket = site.enter_context(Bucket())
        bucket.objects = {key: bytes.fromhex(data) for key, data in site.notes["objects"].items()}
        admin = site.start(may_connect=False)
        admin("tier", "set", "cold", "--endpoint", f"http://127.0.0.1:{bucket.port}", "--secret-file", "-",
              input=PASSWORD)

        admin = site.start()
        self.with_key(admin, "tier", "set", "cold")
        admin.produce("events", range(10, 20))
        admin.tiered(20)
        assert stored(admin := site.start(), "events", 20) == list(map(str, range(20)))
        assert key_ids(bucket) == {tier_key_id(KEY, 1), tier_key_id(KEY, ROUNDS)}

        for place, rounds in (backup_place(site), 1), (site.scratch / "new", ROUNDS):
            self.with_key(admin, "backup", place)
            self.with_key(admin, "backups", "verify", place)
            assert backup_rounds(place, KEY) == {rounds}


class SessionWithoutRole:
    """An MQTT session has only its user's name. It passes to a role of that user that may receive its messages."""
    ROLES = (role("deploy", 'permissions { subscribe: ["orders.>", "mark.>"] }')
             + role("preview", 'permissions { subscribe: "mark.>" }') + role("ops"))

    def start(self, site):
        """Returns a function that connects a client with a role."""
        provider = site.enter_context(Provider(site.scratch))
        server = site.start(port_config() + provider.config(self.ROLES)).server
        provider.wait_for_keys(server)

        def join(group, name="worker"):
            client = Client(server).connect(name, keep=True, user="any", password=provider.token(groups=[group]))
            site.callback(client.drop)
            return client
        return join

    async def write(self, site):
        join = self.start(site)
        worker = join("deploy")
        assert worker.subscribe("orders/#") == [1]
        worker.disconnect()
        join("ops", "shop").publish("orders/new", "waits")

    async def check(self, site):
        join = self.start(site)
        for group, expected in ("preview", (False, [])), ("deploy", (True, ["waits"])):
            client = join(group)
            assert (client.connack.present, client.payloads()) == expected
            client.disconnect()


class HeaderSpelling:
    """A filter names a header in lower case, and has told its job from one with Thebes's own spelling.

    The group `video` no longer selects that other job, which must become a dead letter."""

    async def write(self, site):
        admin = site.start()
        admin("station", "add", "jobs", "--queue")
        admin("group", "set", "jobs", "workers", "--where", "header['thebes-key'] = 'ann'")
        admin("group", "add", "jobs", "video", "--where", "payload.kind = 'video'")
        admin("produce", "jobs", '{"kind": "video"}', "--key", "ann")
        admin("produce", "jobs", "finished", "-H", "thebes-key: ann")
        assert admin("consume", "jobs", "--group", "workers").split() == ["finished"]
        admin("group", "set", "jobs", "video", "--where", "payload.kind = 'film'", "-y")

    async def check(self, site):
        original, restored = site.start(), site.start(name="restored")
        original("backup", site.scratch / "backup")
        restored("restore", site.scratch / "backup")
        for admin in original, restored:
            assert admin("consume", "jobs", "--group", "video") == ""
            letters = until(lambda: admin.api("DLS.LIST.jobs$1")["dead_letters"], "the dead letter", pause=0.1)
            assert [letter["seq"] for letter in letters if "not JSON" not in letter["reason"]] == [1]  # from level 10 on, the filter fails for job 2


class UnclaimedIds:
    """Two jobs have the same Thebes-Job-Id, which was a header like any other. They claim no id."""

    async def write(self, site):
        admin = site.start()
        admin("station", "add", "jobs", "--queue", "--ack-wait", "20m")
        async with connected(admin) as nc:
            for _ in range(2):
                await Jobs(nc).add("shared", "old")

    async def check(self, site):
        admin = site.start()
        admin("queue", "set", "jobs", "--keep-finished", "24h")
        async with connected(admin) as nc:
            jobs = Jobs(nc)
            await jobs.add("shared", "new", "3d")
            for job in await jobs.take(2):
                await jobs.settle(job, result=["old"])
            assert [(await jobs.get("shared"))[field] for field in ("state", "payload")] == ["delayed", "new"]


LEGACY_SAMPLES = {
    "0.2.0": {"old-keys": OldKeys(), "old-keys-in-region": OldKeysInRegion(), "old-keys-in-cluster": OldKeysInCluster(),
              "source-names": SourceNames(), "schema-times": SchemaTimes(), "lagging-mirror": LaggingMirror(),
              "owner-without-role": OwnerWithoutRole()},
    "0.3.0": {"plan-without-doubles": UnsettledPlan("payload.v * payload.v * payload.v > 1000", 10.357019999999999, 11,
                                                    12.658579999999999),
              "unstretched-keys": UnstretchedKeys(), "session-without-role": SessionWithoutRole()},
    "0.4.1": {"plan-without-types": UnsettledPlan("CAST(truncate_time(payload.v, 'month') AS DATE) > '2100'",
                                                  "9999-12-31", "2999-01-01", "9999-01-01")},
    "0.5.0": {"header-spelling": HeaderSpelling(), "unclaimed-ids": UnclaimedIds(), "large-blocks": LargeBlocks(),
              "restored-old-keys": RestoredOldKeys()},
}
