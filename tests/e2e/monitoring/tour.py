# SPDX-License-Identifier: Apache-2.0
"""Takes three nodes of Thebes or of nats-server through the events that monitoring reports, and keeps all that they publish and answer."""
import asyncio
import collections
import contextlib
import json

import nats
import pytest

from pages import ACCOUNTS, ask, ask_all, page
from support.harness import eventually, is_thebes
from support.replicas import RETRIED, Nodes, all_current, publish

PAGES = ["/varz", "/connz?state=any&auth=1&subs=detail", "/subsz?subs=1&acc=SHOP", "/jsz?consumers=1&config=1&raft=1", "/accountz",
         "/accountz?acc=SHOP", "/accstatz?unused=1", "/routez", "/leafz", "/gatewayz", "/healthz"]
DETAILS = {"accounts": True, "streams": True, "consumer": True, "config": True, "raft": True}
REQUESTS = {"SERVER.PING": {}, "SERVER.PING.JSZ": DETAILS, "ACCOUNT.SHOP.JSZ": DETAILS, "ACCOUNT.PING.STATZ": {"include_unused": True},
            "ACCOUNT.SHOP.STATZ": {"include_unused": True},
            **{f"SERVER.PING.{name}": {} for name in ("STATSZ", "IDZ", "VARZ", "CONNZ", "SUBSZ", "ROUTEZ", "GATEWAYZ", "LEAFZ", "ACCOUNTZ", "HEALTHZ")},
            **{f"ACCOUNT.SHOP.{name}": {} for name in ("CONNZ", "SUBSZ", "LEAFZ", "INFO")}}


class Tour(Nodes):
    """The clients are connected to n0, which is the last node that runs."""

    def __init__(self, make_server, connect, binary=None):
        super().__init__(lambda **options: make_server(binary=binary, **options), config=ACCOUNTS)
        self.connect, self.binary = connect, binary
        self.seen = collections.defaultdict(list)  # the JSON documents, by page, request, or account and type of event

    def text(self, index):
        text = super().text(index)
        if is_thebes(self.binary):
            return text
        return text.replace(f"journal {{ {self.journal} }}", "").replace(self.healing, "")

    async def begin(self):
        await asyncio.to_thread(self.start)
        self.admin = await self.connect(self[0], user="admin", password="secret")
        self.shop = await self.connect(self[0], user="shop", password="secret", name="till")
        self.bank = await self.connect(self[0], user="bank", password="secret")
        for account, nc, subjects in [("SYS", self.admin, ["$JS.EVENT.>", "$SYS.ACCOUNT.SHOP.>", "$SYS.SERVER.*.CLIENT.>"]),
                                      ("SHOP", self.shop, ["$JS.EVENT.>"]), ("BANK", self.bank, ["$JS.EVENT.>"])]:
            async def keep(msg, account=account):
                event = json.loads(msg.data)
                kind = "AUTH.ERR" if msg.subject.endswith(".AUTH.ERR") else event["type"].rpartition(".")[2]
                self.seen[f"{account} {kind}"].append({**event, "on": msg.subject})
            for subject in subjects:
                await nc.subscribe(subject, cb=keep)
            await ask_all(nc, "$SYS.REQ.SERVER.PING.CONNZ", 3)  # follows the subscriptions on each route
        return self

    async def event(self, key, **members):
        """Waits for such an event, and returns the last one."""
        async def found():
            return [event for event in self.seen.get(key, []) if members.items() <= event.items()]
        return (await eventually(found, bool, f"{key} with {members}", seconds=120))[-1]

    async def api(self, subject, nc=None, **body):
        """Repeats the request while there is no leader."""
        async def once():
            try:
                return json.loads((await (nc or self.shop).request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)
            except RETRIED as e:
                return {"error": repr(e)}
        return await eventually(once, lambda answer: "error" not in answer, subject, pause=0.1)

    async def add_consumer(self, stream, name, **config):
        await self.api(f"CONSUMER.CREATE.{stream}.{name}", stream_name=stream, config={"durable_name": name, "ack_policy": "explicit", "ack_wait": 3600 * 10**9, **config})

    async def pull(self, stream, consumer, **options):
        inbox = await self.shop.subscribe(self.shop.new_inbox())
        await self.shop.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", json.dumps({"batch": 1, **options}).encode(), reply=inbox.subject)
        return await inbox.next_msg(timeout=60)

    async def fill(self):
        """Leaves ORDERS with three replicas and five messages, of which `billing` has acknowledged one and holds one, and NOTES with one replica."""
        await self.api("STREAM.CREATE.ORDERS", name="ORDERS", subjects=["orders.*"], num_replicas=3, max_bytes=100_000)
        await self.api("STREAM.CREATE.NOTES", name="NOTES", subjects=["notes"], max_bytes=7000)
        for number in range(5):
            await publish(self.shop.jetstream(), "orders.new", f"order {number}", timeout=10)
        await self.add_consumer("ORDERS", "billing", sample_freq="100")
        await (await self.pull("ORDERS", "billing")).ack_sync(timeout=60)
        await self.pull("ORDERS", "billing")

        def delivered():
            """A delivery is replicated after it is sent, so an early election would repeat it."""
            return [consumer["delivered"]["consumer_seq"] for node in self.nodes
                    for stream in page(node, "/jsz?acc=SHOP&consumers=1")["account_details"][0].get("stream_detail", []) for consumer in stream.get("consumer_detail", [])]

        await eventually(lambda: asyncio.to_thread(delivered), [2, 2, 2].__eq__, "both deliveries on each replica")

    async def fail_messages(self):
        """Causes the advisories about single messages and consumers, in a stream that is deleted afterwards."""
        config = {"name": "JOBS", "subjects": ["jobs"], "num_replicas": 3, "allow_atomic": True}
        await self.api("STREAM.CREATE.JOBS", **config)
        await self.api("STREAM.UPDATE.JOBS", **config, description="changed")
        for number in range(3):
            await publish(self.shop.jetstream(), "jobs", f"job {number}", timeout=10)
        await self.add_consumer("JOBS", "once", max_deliver=1)
        await (await self.pull("JOBS", "once")).term()
        await (await self.pull("JOBS", "once")).nak()
        await self.event("SHOP nak")
        await self.pull("JOBS", "once")
        await self.api("CONSUMER.PAUSE.JOBS.once", pause_until="2200-01-01T00:00:00Z")
        await self.add_consumer("JOBS", "pinned", priority_groups=["a"], priority_policy="pinned_client", priority_timeout=3600 * 10**9)
        await self.pull("JOBS", "pinned", group="a")
        await self.api("CONSUMER.UNPIN.JOBS.pinned", group="a")
        for seq in ("1", "3"):
            await self.shop.request("jobs", b"", headers={"Nats-Batch-Id": "b", "Nats-Batch-Sequence": seq}, timeout=60)
        for kind in ("terminated", "max_deliver", "consumer_pause", "consumer_group_pinned", "consumer_group_unpinned", "stream_batch_abandoned"):
            await self.event(f"SHOP {kind}")

    async def is_received(self, subject, data):
        """In a cluster of nats-server, an answer can arrive before the subscription that it names."""
        with contextlib.suppress(nats.errors.NoRespondersError):
            await self.shop.request(subject, data, timeout=60)
            return True
        return False

    async def back_up_and_restore(self, stream):
        """Returns the bytes of the archive."""
        chunks, archive = await self.shop.subscribe(f"archive.{stream}"), []
        saved = await self.api(f"STREAM.SNAPSHOT.{stream}", deliver_subject=chunks.subject, chunk_size=32768)
        while (chunk := await chunks.next_msg(timeout=60)).data:
            archive.append(chunk.data)
            if chunk.reply:
                await chunk.respond(b"")
        await self.event("SHOP snapshot_complete", stream=stream)
        await self.api(f"STREAM.DELETE.{stream}")
        subject = (await self.api(f"STREAM.RESTORE.{stream}", config=saved["config"], state=saved["state"]))["deliver_subject"]
        await eventually(lambda: self.is_received(subject, archive[0]), bool, "the subscription of the restore", pause=0.1)
        for data in [*archive[1:], b""]:
            answer = await self.shop.request(subject, data, timeout=60)
        assert "error" not in json.loads(answer.data)
        await self.event("SHOP restore_complete", stream=stream)
        return sum(map(len, archive))

    async def come_and_go(self):
        nc = await self.connect(self[1], user="shop", password="secret", name="visitor")
        await self.event("SYS client_connect")
        await nc.publish("archive.news", b"12345")
        await nc.close()
        await self.event("SYS client_disconnect")
        await self.event("SYS account_connections")

    async def mistype_password(self):
        with pytest.raises(nats.errors.Error):
            await self.connect(self[2], user="shop", password="mistyped")
        await self.event("SYS AUTH.ERR")

    async def lead_at(self, name):
        """Moves the leaders of ORDERS, of its consumer and of the catalogue to a node."""
        async def leaders():
            found = {(self.shop, f"{kind}.LEADER.STEPDOWN.{names}"): (await self.api(f"{kind}.INFO.{names}"))["cluster"].get("leader")
                     for kind, names in [("STREAM", "ORDERS"), ("CONSUMER", "ORDERS.billing")]}
            return found | {(self.admin, "META.LEADER.STEPDOWN"): page(self[0], "/jsz")["meta_cluster"].get("leader")}

        async def move():
            found = await leaders()
            for (nc, subject), leader in found.items():
                if leader not in (name, None):
                    with contextlib.suppress(*RETRIED):
                        await ask(nc, f"$JS.API.{subject}", placement={"preferred": name})
                    break
            return set(found.values())

        await eventually(move, lambda found: found == {name}, f"{name} as the leader", seconds=120, pause=0.1)
        await all_current(self.shop, "ORDERS")

    async def look(self):
        """Reads every page of every node, and sends every request."""
        await asyncio.to_thread(self.ready)
        for path in PAGES:
            self.seen[path] += [page(node, path) for node in self.nodes]
        for subject, options in REQUESTS.items():
            self.seen[subject] += await ask_all(self.admin, f"$SYS.REQ.{subject}", 3, **options)
        self.seen["ACCOUNT.SHOP.CONNS"].append(await ask(self.admin, "$SYS.REQ.ACCOUNT.SHOP.CONNS", server_name="n0"))
        self.seen["USER.INFO"].append(await ask(self.shop, "$SYS.REQ.USER.INFO"))

    async def lose_quorum(self):
        self[1].kill()
        self[2].kill()
        for account in ("SHOP", "SYS"):
            await self.event(f"{account} stream_quorum_lost", stream="ORDERS")
            await self.event(f"{account} consumer_quorum_lost", consumer="billing")
