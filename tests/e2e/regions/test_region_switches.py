# SPDX-License-Identifier: Apache-2.0
"""Two clusters in network namespaces, with 80 ms between them, switch under load."""
import asyncio
import contextlib
import itertools
import json
import signal
import subprocess
import sys
import time

import nats
import pytest

import delay
from network import Network, Unavailable
from support.cli_run import good, thebes
from support.harness import binary_under_test, eventually
from support.region_sites import PASSWORD, READ_ONLY
from support.replicas import RETRIED, read_all, request, stream_info

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.bulk]

ROUTER = "10.77.0.1"
EAST, WEST = range(3), range(3, 6)


class Site:
    """Three nodes. The other site reaches their leaf ports only through the delay."""

    def __init__(self, network, directory, hosts):
        self.network, self.directory, self.hosts, self.processes = network, directory, hosts, {}
        self.servers = [f"nats://admin:{PASSWORD}@{network.address(i)}:4222" for i in hosts]
        self.url = ",".join(f"nats-leaf://{ROUTER}:{7000 + i}" for i in hosts)
        for i in hosts:
            routes = ", ".join(f'"nats://{network.address(k)}:6222"' for k in hosts)
            (directory / f"n{i}.conf").write_text(f"""server_name: n{i}
                jetstream {{ store_dir: "{directory}/n{i}" }}
                journal {{ slot_size: 2MB, slot_count: 4 }}
                max_payload: 64KB
                outbound_allow: ["{ROUTER}"]
                leafnodes {{ port: 7422, no_advertise: true }}
                authorization {{ users: [{{ user: admin, password: "{PASSWORD}" }}] }}
                cluster {{ name: c{hosts[0]}, port: 6222, authorization {{ user: node, password: secret }}, routes: [{routes}] }}""")
            self.start(i)
        network.undo.callback(self.end)

    def start(self, i):
        with open(self.directory / f"n{i}.log", "ab") as log:
            self.processes[i] = subprocess.Popen([*self.network.inside(self.network.hosts[i]), binary_under_test(), "server", "-c", self.directory / f"n{i}.conf"],
                                                 stdout=log, stderr=log)

    def restart(self, i):
        assert self.processes[i].poll() is None
        self.processes[i].kill()
        self.processes[i].wait()
        self.start(i)

    def end(self):
        ended = [i for i, process in self.processes.items() if process.poll() is not None]
        for process in self.processes.values():
            process.kill()
            process.wait()
        assert not ended, (self.directory / f"n{ended[0]}.log").read_text()[-4000:]

    async def open(self):
        async def quiet(error):
            pass
        self.nc = await nats.connect(self.servers, reconnect_time_wait=0.2, max_reconnect_attempts=-1, error_cb=quiet)

    async def run(self, *words, **how):
        return good(await asyncio.to_thread(thebes, *words, "--server", ",".join(self.servers), "--timeout", "20s", timeout=180, **how))

    async def follow(self, other):
        await self.run("region", "follow", other.url, "--login", "admin", "--secret-file", "-", input=PASSWORD)

    async def ask(self, subject, body=None, is_so=lambda answer: True):
        async def once():
            with contextlib.suppress(*RETRIED):
                return await request(self.nc, subject, body, timeout=3)
        return await eventually(once, lambda answer: answer and "error" not in answer and is_so(answer), subject, seconds=120, pause=0.1)

    async def status(self, is_so):
        return await self.ask("THEBES.REGION.STATUS", is_so=is_so)


class Traffic:
    """Publishers that try the other site when theirs refuses, and a worker at each site."""

    def __init__(self, sites):
        self.sites, self.is_over = sites, False
        self.acked, self.confirmed, self.repeated, self.longest_pause, self.last_ack = {}, {}, [], 0, time.monotonic()
        self.tasks = [asyncio.create_task(self.publish(f"p{i}", i % 2)) for i in range(16)] + [asyncio.create_task(self.work(site)) for site in sites]

    async def publish(self, name, at):
        for number in itertools.count():
            text, ack = f"{name}:{number}", {}
            while "seq" not in ack or "error" in ack:
                try:
                    ack = json.loads((await self.sites[at].nc.request("S.a", text.encode().ljust(500), timeout=2, headers={"Nats-Msg-Id": text})).data)
                except RETRIED:
                    ack = {}
                if not ack or ack.get("error", {}).get("err_code") == READ_ONLY:
                    at = 1 - at
                    await asyncio.sleep(0.02)
            self.acked[text] = ack["seq"]
            self.longest_pause, self.last_ack = max(self.longest_pause, time.monotonic() - self.last_ack), time.monotonic()
            if self.is_over:
                return

    async def work(self, site):
        async def confirm(message):
            with contextlib.suppress(*RETRIED):
                await message.ack_sync(timeout=2)
                self.confirmed.setdefault(message.data, time.monotonic())

        while not self.is_over:
            asked, messages = time.monotonic(), []
            inbox = await site.nc.subscribe(site.nc.new_inbox())
            await site.nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.g", b'{"batch":200,"expires":100000000}', reply=inbox.subject)
            with contextlib.suppress(*RETRIED):
                while len(messages) < 200 and (message := await inbox.next_msg(timeout=1)).data:
                    messages.append(message)
            await inbox.unsubscribe()
            self.repeated += [m.data for m in messages if self.confirmed.get(m.data, asked) < asked]
            await asyncio.gather(asyncio.sleep(0.02), *map(confirm, messages))

    async def advances(self, count=1000):
        async def counts():
            for task in self.tasks:
                assert not task.done(), task.result()
            return len(self.acked), len(self.confirmed)
        acked, confirmed = await counts()
        await eventually(counts, lambda now: now[0] >= acked + count and now[1] > confirmed, "more messages", seconds=180)

    async def end(self):
        self.is_over = True
        await asyncio.gather(*self.tasks)


@pytest.fixture
async def world(tmp_path):
    try:
        network = Network(6).__enter__()
    except Unavailable as why:
        pytest.skip(f"no network namespaces: {why}")
    with network.undo:
        network.enter_router()
        network.cut([*itertools.product(EAST, WEST), *itertools.product(WEST, EAST)])
        pairs = [f"{ROUTER}:{7000 + i}={network.address(i)}:7422" for i in range(6)]
        link = network.undo.enter_context(subprocess.Popen([sys.executable, delay.__file__, "0.04", *pairs], stdout=subprocess.PIPE))
        network.undo.callback(link.kill)
        assert link.stdout.readline() == b"ready\n"
        east, west = Site(network, tmp_path, EAST), Site(network, tmp_path, WEST)
        for site in (east, west):
            await site.open()
            await site.ask("INFO")
        await east.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["S.a"], "num_replicas": 3, "duplicate_window": 3600 * 10**9})
        await east.ask("CONSUMER.CREATE.S.g", {"stream_name": "S", "config": {"durable_name": "g", "ack_policy": "explicit", "ack_wait": 5 * 10**9}})
        yield east, west, link
        for site in (east, west):
            await site.nc.close()


async def contents(site, stream="S"):
    return {text.strip(): seq for seq, text in (await read_all(site.nc, stream)).items()}


async def catch_up(copy, origin):
    last = (await stream_info(origin.nc))["state"]["last_seq"]
    return await copy.status(lambda s: s["settled"] and [(row["copied_seq"], row.get("trouble")) for row in s["streams"]] == [(last, None)])


async def test_two_clusters_switch_over_and_back_under_load(world):
    east, west, _ = world
    traffic = Traffic([east, west])
    await traffic.advances()
    for old, new in ((east, west), (west, east)):
        await new.follow(old)
        await traffic.advances()
        for site in (old, new):
            site.restart(int((await stream_info(site.nc))["cluster"]["leader"][1:]))
        await traffic.advances()
        await new.status(lambda s: s.get("connected") and s["lag_seconds"] < 5)
        traffic.longest_pause = 0
        assert "nothing is missing" in await new.run("region", "promote", "--planned")
        await traffic.advances()
        print(f"no region took messages for {traffic.longest_pause:.2f} s")
    await west.follow(east)
    await traffic.end()
    assert (await catch_up(west, east))["saved"] == []
    assert await contents(east) == await contents(west) == traffic.acked
    assert sorted(traffic.acked.values()) == list(range(1, len(traffic.acked) + 1))
    assert traffic.repeated == []
    print(f"{len(traffic.acked)} messages, {len(traffic.confirmed)} confirmed acks")


async def test_the_old_side_follows_after_an_unplanned_switch(world):
    east, west, link = world
    await west.follow(east)
    traffic = Traffic([east, west])
    await traffic.advances()
    await west.status(lambda s: s["streams"][0]["copied_seq"] > 0)
    link.send_signal(signal.SIGSTOP)
    await traffic.advances(300)
    told = json.loads(await west.run("region", "promote", "--force", "--json"))
    copied = told["streams"][0]["copied_seq"]
    assert told["unplanned"] and told["fence_pending"]
    assert json.loads((await west.nc.request("S.a", b"first in the west", timeout=20)).data)["seq"] > copied
    link.send_signal(signal.SIGCONT)
    await east.status(lambda s: s["role"] == "fenced" and s["settled"])
    await east.follow(west)
    await traffic.advances()
    await traffic.end()
    await east.status(lambda s: s["saved"])
    [saved] = (await catch_up(east, west))["saved"]
    new, left = await contents(west), await contents(east, saved["stream"])
    assert await contents(east) == new
    assert sorted(left.values()) == list(range(copied + 1, copied + 1 + len(left))) and len(left) >= 300
    assert [text for text, seq in traffic.acked.items() if seq not in (new.get(text), left.get(text))] == []
    print(f"copied up to {copied}; {len(left)} messages saved; {len(traffic.acked)} acknowledged")
