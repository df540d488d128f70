# SPDX-License-Identifier: Apache-2.0
"""A region for tests: a server, the requests about regions, and everything that a copy must share with its origin."""
import asyncio
import json
import math
import urllib.request

from support.cli_run import thebes
from support.harness import eventually, free_port
from support.replicas import request

PASSWORD = "admin-secret"
READ_ONLY = 15950
OUTDATED = "runs a version before 0.7.0, or has not finished its upgrade"


class Region:
    def __init__(self, make_server, connect, name, allowed='"127.0.0.1"', leaf="", more="", **options):
        self.connect = connect
        self.leaf_port = free_port()
        self.server = make_server(jetstream=True, config=f"""server_name: {name}
            journal {{ slot_size: 1MB, slot_count: 4 }}
            max_payload: 64KB
            http: "127.0.0.1:-1"
            outbound_allow: [{allowed}]
            leafnodes {{ listen: "127.0.0.1:{self.leaf_port}", reconnect: "100ms", no_advertise: true, {leaf} }}
            authorization {{ users: [{{ user: admin, password: "{PASSWORD}" }}] }}
            {more}""", **options)
        self.url = f"nats-leaf://127.0.0.1:{self.leaf_port}"

    async def open(self):
        self.nc = await self.connect(self.server, url=self.server.url("admin", PASSWORD))
        self.js = self.nc.jetstream()
        return self

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url("admin", PASSWORD), **how)

    def run_as(self, user, password, *words):
        return thebes(*words, "--server", self.server.url(user, password))

    def follow_command(self, other, *words, user="admin", password=PASSWORD):
        return self.run("region", "follow", other.url, "--login", user, "--secret-file", "-", *words, input=password)

    def metric(self, name):
        with urllib.request.urlopen(f"{self.server.monitoring}/metrics", timeout=30) as page:
            return [float(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(f"thebes_{name}")]

    async def ask(self, subject, body=None):
        return await request(self.nc, subject, body)

    async def do(self, subject, body=None):
        answer = await self.ask(subject, body)
        assert "error" not in answer, answer
        return answer

    async def refusal(self, subject, body=None):
        return (await self.ask(subject, body)).get("error", {}).get("err_code")

    async def status(self, is_so=lambda status: True, what="a status"):
        return await eventually(lambda: self.do("THEBES.REGION.STATUS"), is_so, what)

    async def follow(self, other, **more):
        await self.do("THEBES.REGION.FOLLOW", {"url": other.url, "user": "admin", "password": PASSWORD, **more})
        return await self.status(lambda s: s["role"] == "following" and s["settled"], "a settled copy")

    async def promote(self, **how):
        await self.do("THEBES.REGION.PROMOTE", how or {"planned": True})
        return await self.status(lambda s: s["role"] == "primary" and s["settled"], "a writable region")

    async def add(self, name, **config):
        await self.do(f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], **config})

    async def add_group(self, stream, name, **config):
        await self.do(f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit", **config}})

    async def send(self, subject, text, **headers):
        return json.loads((await self.nc.request(subject, str(text).encode(), headers=headers or None)).data)

    async def fill(self, subject, texts):
        for text in texts:
            assert "error" not in await self.send(subject, text, **{"Nats-Msg-Id": f"{subject}:{text}"})

    async def fetch(self, stream, group, count):
        sub = await self.js.pull_subscribe_bind(group, stream)
        messages = []
        while len(messages) < count:
            messages += await sub.fetch(count - len(messages))
        return messages


class SlowLink:
    """A way to the leaf port of a region. It carries `budget` more bytes from there, and then stalls."""

    def __init__(self, region):
        self.region = region
        self.budget = math.inf
        self.carriers = set()

    async def open(self):
        self.server = await asyncio.start_server(self.serve, "127.0.0.1", 0)
        self.url = f"nats-leaf://127.0.0.1:{self.server.sockets[0].getsockname()[1]}"
        return self

    def close(self):
        self.server.close()
        for carrier in self.carriers:
            carrier.cancel()

    async def carry(self, reader, writer, is_counted):
        try:
            while data := await reader.read(16384):
                while is_counted and self.budget <= 0:
                    await asyncio.sleep(0.01)
                self.budget -= len(data) * is_counted
                writer.write(data)
                await writer.drain()
        except OSError:
            pass
        finally:
            writer.close()

    async def serve(self, reader, writer):
        try:
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self.region.leaf_port)
        except OSError:
            writer.close()
            return
        self.carriers |= {asyncio.create_task(self.carry(reader, far_writer, False)), asyncio.create_task(self.carry(far_reader, writer, True))}

    async def stall(self):
        """Returns when an answer is stuck. A copy of one stream then has no request at the origin."""
        sent = self.region.metric("region_bytes_sent")
        self.budget = 0
        await eventually(lambda: asyncio.to_thread(self.region.metric, "region_bytes_sent"), lambda now: now != sent, "an answer of the origin", pause=0.05)

    async def pass_bytes(self, count):
        async def left():
            return self.budget
        self.budget = count
        await eventually(left, lambda budget: budget <= 0, "a stalled link")


async def messages_of(nc, stream):
    found, seq = [], 1
    while message := (await request(nc, f"STREAM.MSG.GET.{stream}", {"seq": seq, "next_by_subj": ">"})).get("message"):
        found.append(message)
        seq = message["seq"] + 1
    return found


def without_version(config):
    """Releases announce different versions of nats-server, which replies have in the metadata."""
    return {**config, "metadata": {key: value for key, value in config["metadata"].items() if key != "_nats.ver"}}


async def content_of(nc, stream):
    info = await request(nc, f"STREAM.INFO.{stream}")
    if "error" in info:
        return None
    groups = (await request(nc, f"CONSUMER.LIST.{stream}")).get("consumers", [])
    letters = await request(nc, f"DLS.LIST.{stream}")
    return {"config": without_version(info["config"]),
            "state": {key: info["state"].get(key) for key in ("messages", "bytes", "last_seq", "scheduled")},
            "messages": await messages_of(nc, stream),
            "groups": {g["name"]: (without_version(g["config"]), g["delivered"]["stream_seq"], g["ack_floor"]["stream_seq"], g["num_ack_pending"]) for g in groups},
            "letters": letters.get("dead_letters", letters)}


async def become_equal(copy, origin, *streams):
    for stream in streams:
        async def both():
            return await content_of(copy.nc, stream), await content_of(origin.nc, stream)
        await eventually(both, lambda pair: pair[0] == pair[1], f"equal content of {stream}")


async def expect_outdated_finding(region):
    async def findings():
        report = json.loads((await asyncio.to_thread(region.run, "doctor", "--json"))[1])
        return [each for each in report["findings"] if each["check"] == "region_outdated"]
    [finding] = await eventually(findings, bool, "the finding region_outdated")
    assert OUTDATED in finding["summary"] and "thebes cluster finish-upgrade" in finding["remedy"]
