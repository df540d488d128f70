# SPDX-License-Identifier: Apache-2.0
"""A purge that keeps the newest or the unread messages."""
import asyncio
import json
from pathlib import Path

import pytest
from nats.aio.client import Client

from support.cli_run import bad, good, lines, thebes
from support.dead_letters import fetch
from support.harness import Server
from support.releases import earlier_releases
from support.replicas import request
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
PROTECTED = 15630
WEB = 'web { listen: "127.0.0.1:-1" }'


class Site:
    def __init__(self, server: Server, nc: Client) -> None:
        self.server, self.nc, self.js = server, nc, nc.jetstream(timeout=60)

    def attempt(self, line: str) -> tuple[int, str, str]:
        return thebes(*line.split(), "--server", self.server.url())

    def run(self, line: str) -> str:
        return good(self.attempt(line))

    async def fill(self, count: int, partition: int = 1, subject: str = "final") -> None:
        for _ in range(count):
            await self.js.publish(f"orders${partition}.{subject}", b"order")

    async def stored(self, partition: int = 1) -> int:
        return (await self.js.stream_info(f"orders${partition}")).state.messages

    async def take(self, group: str, count: int, unfinished: int | None = None, **config: object) -> None:
        """Creates a group that gets `count` messages, and acknowledges all except the one at that index."""
        await self.js.add_consumer("orders$1", durable_name=group, ack_policy="explicit", ack_wait=600, **config)
        messages = await fetch(await self.js.pull_subscribe_bind(group, "orders$1"), count)
        for index, message in enumerate(messages):
            if index != unfinished:
                await message.ack_sync(timeout=60)

    async def purge(self, options: str, expected: int, noun: str = "station") -> None:
        """Checks that the preview and the purge agree on the number of removed messages."""
        line = f"{noun} purge orders {options} --json"
        assert lines(self.attempt(f"{line} --dry-run"))[0]["loss"]["messages"] == expected
        assert sum(answer["purged"] for answer in lines(self.attempt(f"{line} -y"))) == expected


@pytest.fixture
async def site(make_server, connect) -> Site:
    server = make_server(config=WEB, jetstream=True)
    return Site(server, await connect(server))


async def test_each_partition_keeps_its_newest_messages(site: Site) -> None:
    site.run("station add orders --partitions 4")
    for partition, count in ((1, 10), (2, 10), (3, 2)):
        await site.fill(count, partition)
    last = (await site.js.stream_info("orders$2")).state.last_seq
    for seq in (last - 1, last - 7):
        body = {"seq": seq, "no_erase": True, "thebes_accept_loss": True}
        assert (await request(site.nc, "STREAM.MSG.DELETE.orders$2", body))["success"]

    await site.purge("--keep 3", 7 + 5)
    assert [await site.stored(partition) for partition in (1, 2, 3, 4)] == [3, 3, 2, 0]
    assert (await site.js.stream_info("orders$2")).state.first_seq == last - 3
    await site.purge("--keep 3", 0)


async def test_the_slowest_group_decides_what_is_unread(site: Site) -> None:
    site.run("station add orders")
    await site.fill(1, subject="rare")
    await site.fill(9)
    await site.js.add_consumer("orders$1", name="browser", deliver_policy="new", inactive_threshold=600)
    await site.purge("--keep-unread", 0)

    await site.take("filtered", 1, filter_subject="orders$1.rare")
    await site.take("fast", 8)
    await site.take("slow", 9, unfinished=4)
    await site.purge("--keep-unread --keep 8", 2)
    await site.purge("--keep-unread", 2)
    site.run("group rm orders slow -y")
    await site.purge("--keep-unread", 4)
    assert await site.stored() == 2


async def test_a_group_on_a_later_page_holds_its_messages(site: Site) -> None:
    site.run("station add orders")
    await site.fill(5)
    await asyncio.gather(*(site.js.add_consumer("orders$1", durable_name=f"g{number}", deliver_policy="new")
                           for number in range(300)))
    await site.take("last", 2)
    await site.purge("--keep-unread", 2)


async def test_a_queue_keeps_its_delayed_and_retried_jobs(site: Site) -> None:
    site.run("queue add orders")
    site.run("job add orders failing --id failing")
    job, = await fetch(await site.js.pull_subscribe_bind("workers", "orders$1"), 1)
    await site.nc.request(job.reply, b"+TERM", timeout=60)
    site.run("job retry orders failing")
    site.run("job add orders later --delay 1h")
    await site.fill(6)

    plan = Web(site.server).post("queues/orders/purge", params={"dry_run": "true"}, json={"keep": 2}).json["plan"]
    whole = Web(site.server).post("queues/orders/purge", params={"accept_loss": "true"}, json={"expected_plan": plan})
    assert whole.status == 409
    await site.purge("--keep 2", 4, noun="queue")
    jobs = json.loads(site.run("queue info orders --json"))["jobs"]
    assert (jobs["waiting"], jobs["delayed"]) == (3, 1)


async def test_a_confirmation_removes_only_what_its_preview_has_shown(site: Site) -> None:
    site.run("station add orders")
    await site.fill(10)
    refusal = await request(site.nc, "THEBES.STATION.PURGE", {"station": "orders", "keep": 4})
    assert (refusal["error"]["err_code"], refusal["loss"]["messages"]) == (PROTECTED, 6)

    await site.fill(5)
    body = {"keep": 4, "expected_plan": refusal["plan"]}
    done = Web(site.server).post("stations/orders/purge", params={"accept_loss": "true"}, json=body)
    assert (done.json["purged"], await site.stored()) == (6, 9)


async def test_a_wrong_request_removes_nothing(site: Site) -> None:
    site.run("station add orders")
    await site.fill(3)
    web = Web(site.server)
    for body in ({"keep": -1}, {"keep": "2"}, {"keep": 1.5}, {"keep_unread": "yes"}, {"keep-unread": True}):
        assert web.post("stations/orders/purge", params={"accept_loss": "true"}, json=body).status == 400
    assert web.post("stations/orders/purge", params={"accept_loss": "true", "keep": "2"}).status == 400
    for value in ("", "-1", "many"):
        assert site.attempt(f"station purge orders --keep={value} -y")[0] == 2
    assert await site.stored() == 3


@pytest.mark.parametrize("previous", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_an_earlier_server_never_removes_everything(make_server, connect, previous: Path) -> None:
    server = make_server(jetstream=True, binary=previous)
    site = Site(server, await connect(server))
    site.run("station add orders")
    await site.fill(5)
    for options, kept in (("--keep-unread", 5), ("--keep 2", 2)):
        result = site.attempt(f"station purge orders {options} -y")
        if result[0]:
            bad(result, 1, "keep")
        assert await site.stored() == (5 if result[0] else kept)
