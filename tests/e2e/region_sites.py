# SPDX-License-Identifier: Apache-2.0
"""A region for tests: a server, the requests about regions, and everything that a copy must share with its origin."""
import json

from cli_run import thebes
from harness import eventually, free_port
from replicas import request

PASSWORD = "admin-secret"
READ_ONLY = 15950


class Region:
    def __init__(self, make_server, connect, name, allowed='"127.0.0.1"', leaf="", more=""):
        self.connect = connect
        self.leaf_port = free_port()
        self.server = make_server(jetstream=True, config=f"""server_name: {name}
            journal {{ slot_size: 1MB, slot_count: 4 }}
            max_payload: 64KB
            http: "127.0.0.1:-1"
            outbound_allow: [{allowed}]
            leafnodes {{ listen: "127.0.0.1:{self.leaf_port}", reconnect: "100ms", {leaf} }}
            authorization {{ users: [{{ user: admin, password: "{PASSWORD}" }}] }}
            {more}""")
        self.url = f"nats-leaf://127.0.0.1:{self.leaf_port}"

    async def open(self):
        self.nc = await self.connect(self.server, url=self.server.url("admin", PASSWORD))
        self.js = self.nc.jetstream()
        return self

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url("admin", PASSWORD), **how)

    def follow_command(self, other, *words, user="admin", password=PASSWORD):
        return self.run("region", "follow", other.url, "--login", user, "--secret-file", "-", *words, input=password)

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
        return json.loads((await self.nc.request(subject, str(text).encode(), timeout=10, headers=headers or None)).data)

    async def fill(self, subject, texts):
        for text in texts:
            assert "error" not in await self.send(subject, text, **{"Nats-Msg-Id": f"{subject}:{text}"})

    async def fetch(self, stream, group, count):
        sub = await self.js.pull_subscribe_bind(group, stream)
        messages = []
        while len(messages) < count:
            messages += await sub.fetch(count - len(messages), timeout=10)
        return messages


async def messages_of(nc, stream):
    found, seq = [], 1
    while message := (await request(nc, f"STREAM.MSG.GET.{stream}", {"seq": seq, "next_by_subj": ">"})).get("message"):
        found.append(message)
        seq = message["seq"] + 1
    return found


async def content_of(nc, stream):
    info = await request(nc, f"STREAM.INFO.{stream}")
    if "error" in info:
        return None
    groups = (await request(nc, f"CONSUMER.LIST.{stream}")).get("consumers", [])
    letters = await request(nc, f"DLS.LIST.{stream}")
    return {"config": info["config"],
            "state": {key: info["state"].get(key) for key in ("messages", "bytes", "last_seq", "scheduled")},
            "messages": await messages_of(nc, stream),
            "groups": {g["name"]: (g["config"], g["delivered"]["stream_seq"], g["ack_floor"]["stream_seq"], g["num_ack_pending"]) for g in groups},
            "letters": letters.get("dead_letters", letters)}


async def become_equal(copy, origin, *streams):
    for stream in streams:
        async def both():
            return await content_of(copy.nc, stream), await content_of(origin.nc, stream)
        await eventually(both, lambda pair: pair[0] == pair[1], f"equal content of {stream}")
