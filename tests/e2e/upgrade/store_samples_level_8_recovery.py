# SPDX-License-Identifier: Apache-2.0
"""Samples of format level 8: stores that were put back, damaged or away. store_samples.py has the rules for samples."""
import base64
import json
import shutil

from store_samples_level_8 import files_with, follow, start_nodes, start_region
from store_site import connected, do, stations, stored, take
from support.cli_run import good, thebes
from support.harness import free_port, until
from support.replicas import all_current, lead_at, publish, read_all
from support.store_bytes import damage_text, filler
from support.web_client import Web
from tiering.tier_tools import Admin


def save_store(site, admin):
    assert admin.server.stop() == 0
    shutil.copytree(admin.server.store, site.scratch / admin.server.directory.name)


def put_store_back(site, admin):
    admin.server.kill()
    shutil.rmtree(admin.server.store)
    shutil.move(site.scratch / admin.server.directory.name, admin.server.store)


class StampedCursor:
    """A client has kept a cursor of the REST API. The store was then put back, and has new messages before that position."""
    CONFIG = 'web { listen: "127.0.0.1:-1" }'

    def page(self, admin, **params):
        return Web(admin.server, "root", "p").get("stations/orders/messages", params={"direction": "forward", **params}).json

    async def write(self, site):
        admin = site.start()
        stations(admin, "orders")
        admin.produce("orders", ["kept"])
        save_store(site, admin)
        admin = site.start(self.CONFIG)
        admin.produce("orders", ["lost"] * 2)
        site.notes["cursor"] = self.page(admin)["next"]
        put_store_back(site, admin)
        site.start().produce("orders", "abc")

    async def check(self, site):
        assert [message["payload"] for message in self.page(site.start(self.CONFIG), cursor=site.notes["cursor"])["messages"]] == ["a", "b", "c"]


class BackupSkips:
    """A backup has a skipped range. The store has a stream that is newer than its object `put_back`, and so must not skip."""
    CONFIG = 'jetstream { restored: "monday", restored_skip: 1000000 }'

    async def write(self, site):
        for config, name in ("", "older"), (self.CONFIG, "newer"):
            admin = site.start(config)
            stations(admin, name)
            admin.produce(name, [1])
        admin.produce("older", [2])
        (site.folder / "backups").mkdir()
        admin("backup", site.folder / "backups/store")

    async def check(self, site):
        restored = site.start(name="restored")
        restored("restore", site.folder / "backups/store", "--skip-sequences", 0)
        for admin in restored, site.start(self.CONFIG):
            for name, last_seq, skipped in ("older", 1_000_003, [[2, 1_000_001]]), ("newer", 2, None):
                admin.produce(name, [3])
                state = admin.info(f"{name}$1")["state"]
                assert (state["last_seq"], state.get("skipped"), state.get("num_deleted")) == (last_seq, skipped, None)


class LostRanges:
    """East has given up a damaged message while west was stopped. West has the last copy of that message, and must save it."""

    async def write(self, site):
        port = free_port()
        east, west = start_region(site, "east", port), site.start(name="west")
        stations(east, "orders")
        follow(west, port)
        east = start_region(site, "east", port)  # the messages stay in the journal
        for payload in "first", "<lost>", "last":
            east("produce", "orders", payload)
        stored(west, "orders", 3)
        assert west.server.stop() == 0
        east.server.kill()
        for path in files_with(east.server.store, b"<lost>"):
            damage_text(path, b"<lost>")
        east = site.start(name="east")
        east("station", "recover", "orders", "--accept-loss")
        east("produce", "orders", "new")

    async def check(self, site):
        port = free_port()
        start_region(site, "east", port)
        site.start(name="west", may_connect=False).run("region", "follow", f"nats-leaf://127.0.0.1:{port}", "--login", "root", "--secret-file", "-", input="p")
        west = site.start(name="west")
        (saved,) = until(lambda: [row for row in west.json("region", "status")["saved"] if row["complete"]], "the saved messages", pause=0.1)
        assert "<lost>" in stored(west, saved["stream"], 1)
        until(lambda: west.run("consume", "orders", "--from", 1)[1].split() == ["first", "last", "new"], "the new copy", pause=0.1)


class TwoHistories:
    """The nodes n0 and n1 were put back, and have continued. The node n2 has a lost message and a lost stream, and has not met them yet."""

    async def add(self, admin, stream, payload, is_whole=True):
        async with connected(admin) as nc:
            until(lambda: admin.run("station", "add", stream, "--replicas", 3, "--retention", "forever")[0] == 0, "a station", pause=0.1)
            await publish(nc.jetstream(), f"{stream}$1.final", payload, timeout=5)
            if is_whole:
                await lead_at(nc, "n2", f"{stream}$1")
                await all_current(nc, f"{stream}$1")

    async def write(self, site):
        ports = [free_port() for _ in range(3)]
        *older, newest = start_nodes(site, ports, 0, 1, 2)
        await self.add(newest, "orders", "kept")
        for admin in older:
            save_store(site, admin)
        older = start_nodes(site, ports, 0, 1)
        for station in "gone", "orders":
            await self.add(newest, station, "lost")
        assert newest.server.stop() == 0
        for admin in older:
            put_store_back(site, admin)
        for admin in *older, newest:
            (admin.server.store / "jetstream/peers").unlink(missing_ok=True)  # or the older copies are put in doubt (S22)
        first, _ = start_nodes(site, ports, 0, 1)
        for station in "other", "orders":  # `other` gets the group id of `gone`
            await self.add(first, station, "new", is_whole=False)
        return ports

    async def assert_refilled(self, newest):
        async with connected(newest) as nc:
            for stream, payloads in ("orders$1", ["kept", "new"]), ("other$1", ["new"]):
                await lead_at(nc, "n2", stream)
                assert list((await read_all(nc, stream)).values()) == payloads
        until(lambda: "replica_set_aside" in Admin(newest.server, "admin", "p").run("doctor", "--json")[1], "the finding", pause=0.1)
        rows = map(json.loads, good(thebes("cluster", "set-aside", newest.server.store)).splitlines())
        assert {(row["stream"], base64.b64decode(row["data"])) for row in rows if "seq" in row} == {("gone$1", b"lost"), ("orders$1", b"lost")}

    async def check(self, site):
        ports = [free_port() for _ in range(3)]
        start_nodes(site, ports, 0, 1)
        await self.assert_refilled(*start_nodes(site, ports, 2))


class SetAside(TwoHistories):
    """The node n2 has met the others. It has the folder `set-aside`, and its replicas are refilled."""

    async def write(self, site):
        ports = await super().write(site)
        await self.assert_refilled(*start_nodes(site, ports, 2))

    async def check(self, site):
        await self.assert_refilled(start_nodes(site, [free_port() for _ in range(3)], 0, 1, 2)[2])


class MissedErasure:
    """The node n2 is away, and has a message that the others have erased. It needs an install, which keeps its segments."""
    SECRET = b"<secret>"
    PAYLOAD = filler(50_000)  # the same in each message, so that the archive stays small

    async def fill(self, nc, subject, count):
        for _ in range(count):
            await nc.jetstream(timeout=30).publish(subject, self.PAYLOAD)

    async def write(self, site):
        first, second, away = start_nodes(site, [free_port() for _ in range(3)], 0, 1, 2)
        async with connected(first) as nc:
            for name, limit in ("S", -1), ("OTHER", 1):
                await do(nc, f"STREAM.CREATE.{name}", {"name": name, "subjects": [name], "num_replicas": 3, "max_msgs": limit})
                await lead_at(nc, "n0", name)
            await do(nc, "CONSUMER.CREATE.S.workers", {"stream_name": "S", "config": {"durable_name": "workers", "ack_policy": "explicit"}})
            await nc.jetstream(timeout=30).publish("S", self.SECRET)
            await self.fill(nc, "S", 30)
            await all_current(nc)
            assert away.server.stop() == 0
            await do(nc, "STREAM.MSG.DELETE.S", {"seq": 1})
            until(lambda: not any(files_with(admin.server.store, self.SECRET) for admin in (first, second)), "the erasure", 180, 0.2)
            await take(nc, "S", "workers", b"+ACK")  # a checkpoint leaves this entry out, so the leader must install
            await self.fill(nc, "OTHER", 100)

    async def check(self, site):
        assert files_with(site.folder / "n2", self.SECRET)
        first, _, _ = start_nodes(site, [free_port() for _ in range(3)], 0, 1, 2)
        until(lambda: not files_with(site.folder / "n2", self.SECRET), "the erasure", 180, 0.2)
        async with connected(first) as nc:
            await lead_at(nc, "n2")
            assert list(await read_all(nc)) == list(range(2, 32))


LEVEL_8_RECOVERY_SAMPLES = {"stamped-cursor": StampedCursor(), "backup-skips": BackupSkips(), "lost-ranges": LostRanges(), "two-histories": TwoHistories(),
                            "set-aside": SetAside(), "missed-erasure": MissedErasure()}
