# SPDX-License-Identifier: Apache-2.0
"""Pulls that name a station instead of a partition: what clients get, and which statuses end their pulls."""
import asyncio
import json
import urllib.request

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import eventually
from support.region_sites import PASSWORD, Region, become_equal
from support.replicas import request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
SECOND, HOUR = 10**9, 3600 * 10**9


class Jobs:
    """The station `jobs` by name, with the group `workers`, through one connection."""

    def __init__(self, server, nc, *login, api="$JS.API"):
        self.server, self.nc, self.login, self.api = server, nc, login, api

    def run(self, *words):
        return thebes(*words, "--server", self.server.url(*self.login), "--timeout", "60s", timeout=200)

    async def create(self, *options, partitions=3, **config):
        good(self.run("station", "add", "jobs", "--by-name", "--partitions", partitions, *options))
        answer = await request(self.nc, "THEBES.GROUP.CREATE", {"station": "jobs", "group": "workers", "changes": {"ack_wait": HOUR, **config}}, 60)
        assert "error" not in answer, answer
        return self

    async def put(self, partition, *texts, headers=None):
        for text in texts:
            assert b"error" not in (await self.nc.request(f"jobs${partition}.final", text.encode(), 60, headers=headers)).data

    async def pull(self, group="workers", **terms):
        inbox = await self.nc.subscribe(self.nc.new_inbox())
        await self.nc.publish(f"{self.api}.CONSUMER.MSG.NEXT.jobs.{group}", json.dumps(terms).encode(), reply=inbox.subject)
        await self.nc.flush(60)
        return inbox

    async def take(self, **terms):
        return await read(await self.pull(**terms), terms.get("batch", 1))

    async def infos(self, partitions=(1, 2, 3)):
        return [await request(self.nc, f"CONSUMER.INFO.jobs${number}.workers", timeout=60) for number in partitions]

    async def is_watched(self, partitions=(1, 2, 3)):
        await eventually(lambda: self.infos(partitions), lambda infos: all(info.get("num_waiting") for info in infos), "the probes")


async def read(inbox, count):
    """Returns the messages of a pull, and its status as (code, text, pending messages) if that comes first."""
    messages = []
    while len(messages) < count:
        message = await inbox.next_msg(90)
        if not message.reply:
            headers = message.headers
            return messages, (int(headers["Status"]), headers.get("Description"), int(headers.get("Nats-Pending-Messages", -1)))
        messages.append(message)
    return messages, None


def texts(messages):
    return sorted(message.data.decode() for message in messages)


def counter(server, name):
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=60) as page:
        return next(float(line.split()[-1]) for line in page.read().decode().splitlines() if name in line and not line.startswith("#"))


@pytest.fixture
async def jobs(make_server, connect):
    server = make_server("-m", "-1", *WEB, jetstream=True)
    return Jobs(server, await connect(server, name="resizer"))


async def test_a_pull_gets_messages_of_all_partitions_and_no_more_than_it_asks_for(jobs):
    await jobs.create()
    for number in 1, 2, 3:
        await jobs.put(number, *(f"{number}{letter}" for letter in "abc"))
    first, status = await jobs.take(batch=4)
    assert status is None and sum(info["num_ack_pending"] for info in await jobs.infos()) == 4
    rest, status = await jobs.take(batch=20, no_wait=True)
    assert status == (404, "No Messages", 15) and len(set(texts(first + rest))) == 9
    assert {(m.metadata.stream, m.metadata.num_delivered) for m in first + rest} == {(f"jobs${n}", 1) for n in (1, 2, 3)}
    assert await jobs.take(batch=3, expires=SECOND // 100) == ([], (408, "Request Timeout", 3))
    assert counter(jobs.server, "dispatcher_pulls") == 3
    running = Web(jobs.server).get("stations/jobs/groups/workers/unacknowledged").json["messages"]
    assert [row["member"]["client"] for row in running] == ["resizer"] * 9

    waiting = await jobs.pull(batch=2, expires=HOUR, idle_heartbeat=SECOND // 10)
    assert await read(waiting, 1) == ([], (100, "Idle Heartbeat", -1))
    await waiting.unsubscribe()
    waiting = await jobs.pull(batch=5, no_wait=True, expires=HOUR)  # as nats-py's fetch begins
    await jobs.is_watched()
    await jobs.put(2, "late")
    messages, status = await read(waiting, 5)
    assert (texts(messages), messages[0].metadata.num_delivered, status) == (["late"], 1, (404, "No Messages", 4))


async def test_waiting_pulls_share_a_backlog_and_partitions_take_turns(jobs):
    await jobs.create()
    good(jobs.run("group", "pause", "jobs", "workers", "--for", "1h"))
    await jobs.put(1, *map(str, range(30)))
    inboxes = [await jobs.pull(batch=100, expires=HOUR) for _ in range(3)]
    good(jobs.run("group", "resume", "jobs", "workers"))
    for inbox in inboxes:
        await read(inbox, 10)
        await inbox.unsubscribe()

    for number in 1, 2, 3:
        await jobs.put(number, *"abcdefghijklmnopqrst")
    served = {(await jobs.take(batch=1))[0][0].metadata.stream for _ in range(20)}
    assert len(served) == 3, served
    before = counter(jobs.server, "dispatcher_sub_pulls")
    await jobs.take(batch=1)
    assert counter(jobs.server, "dispatcher_sub_pulls") == before + 1


async def test_a_full_partition_delays_nobody(jobs):
    await jobs.create(max_ack_pending=1)
    await jobs.put(1, "held", "behind")
    (held,), _ = await jobs.take(batch=1)
    assert await jobs.take(batch=5, no_wait=True) == ([], (408, "Request Timeout", 5))  # not "No Messages"
    await jobs.put(2, "nats")
    assert texts((await jobs.take(batch=5, no_wait=True, expires=HOUR))[0]) == ["nats"]
    await jobs.put(3, "rest")
    assert [m["payload"] for m in Web(jobs.server).post("stations/jobs/groups/workers/consume", json={"ack": True}).json["messages"]] == ["rest"]
    await jobs.put(3, "shell")
    code, out, err = thebes("consume", "jobs", "--group", "workers", "--exec", "cat", "--server", jobs.server.url(), "--timeout", "3s")
    assert (code, out) == (1, "shell") and "partition 1" in err and "max_ack_pending" in err
    waiting = await jobs.pull(batch=1)
    await held.ack()
    assert texts((await read(waiting, 1))[0]) == ["behind"]


async def test_bytes_and_the_limits_of_the_group_count_for_the_whole_pull(jobs):
    await jobs.create(max_batch=10, max_expires=HOUR, max_bytes=5000, max_waiting=2)
    for number in 1, 2, 3:
        await jobs.put(number, "x" * 1000, "y" * 1000)
    messages, status = await jobs.take(batch=10, max_bytes=3500)
    assert (len(messages), status) == (3, (409, "Message Size Exceeds MaxBytes", 7))
    messages, status = await read(await jobs.pull(batch=3, max_bytes=5000), 4)
    assert (len(messages), status) == (3, (409, "Batch Completed", 0))
    for terms, text in (({"batch": 11}, "Batch of 10"), ({"expires": 2 * HOUR}, "Expires of 1h0m0s"), ({"max_bytes": 5001}, "MaxBytes of 5000")):
        assert (await jobs.take(**terms))[1] == (409, "Exceeded MaxRequest" + text, -1)
    assert (await jobs.take(expires=SECOND, idle_heartbeat=SECOND))[1][0] == 400
    assert "$1" in (await read(await jobs.pull(**{"batch": 1, "Group": "a"}), 1))[1][1]

    first, _ = await jobs.pull(batch=1), await jobs.pull(batch=1)
    assert (await jobs.take(batch=1))[1] == (409, "Exceeded MaxWaiting", -1)
    await first.unsubscribe()
    await request(jobs.nc, "THEBES.GROUP.UPDATE", {"station": "jobs", "group": "workers", "changes": {"max_batch": 20}}, 60)
    assert (await jobs.take(batch=11, no_wait=True))[1] == (404, "No Messages", 11)


async def test_an_ordered_group_ends_a_pull_whose_messages_hold_others_back(jobs):
    await jobs.create(metadata={"thebes.ordered_by": "header:Key"})
    await jobs.put(2, "first", "second", headers={"Key": "k"})
    for text in "first", "second":
        messages, status = await jobs.take(batch=5, expires=HOUR, no_wait=text == "second")
        assert texts(messages) == [text] and status[2] == 4
        await messages[0].ack_sync(60)


@pytest.mark.parametrize("partitions", [1, 3])
async def test_a_pull_ends_with_its_group_and_with_the_server(jobs, partitions):
    await jobs.create(partitions=partitions)
    assert (await jobs.take(group="unknown", expires=HOUR))[1][0] == 503
    waiting = await jobs.pull(expires=HOUR)
    await jobs.is_watched([1])
    good(jobs.run("group", "rm", "jobs", "workers", "-y"))
    assert (await read(waiting, 1))[1][:2] == (409, "Consumer Deleted")
    good(jobs.run("group", "add", "jobs", "workers"))
    waiting = await jobs.pull(expires=HOUR)
    await jobs.is_watched([1])
    status = asyncio.create_task(read(waiting, 1))
    await asyncio.to_thread(jobs.server.stop)
    assert (await status)[1] == (409, "Server Shutdown", 1)


async def test_waiting_pulls_reach_an_added_partition(jobs):
    await jobs.create(partitions=1)
    expiring, endless = await jobs.pull(batch=2, expires=HOUR), await jobs.pull(batch=1)
    good(jobs.run("station", "add", "jobs", "--by-name", "--partitions", 2))
    assert await read(expiring, 1) == ([], (409, "Leadership Change", 2))  # it has waited at the sole partition
    await jobs.put(2, "new")
    assert texts((await read(endless, 1))[0]) == ["new"]
    good(jobs.run("station", "set", "jobs", "--no-by-name", "-y"))
    assert (await jobs.take(no_wait=True))[1][0] == 503


async def test_a_returned_message_has_no_delay_and_costs_no_attempt(jobs):
    await jobs.create(max_deliver=1)
    await jobs.put(1, "job")
    for _ in range(3):
        (message,), _ = await jobs.take(batch=1)
        assert message.metadata.num_delivered == 1
        await jobs.nc.request(message.reply, b"-NAK thebes_return", 60)
    await jobs.nc.close()
    jobs.server.stop()
    jobs.server.start()
    assert [(m["payload"], m["delivery"]) for m in lines(jobs.run("consume", "jobs", "--group", "workers", "--json"))] == [("job", 1)]


async def test_the_command_line_pulls_by_name_and_follows_added_partitions(jobs):
    await jobs.create(partitions=2, max_deliver=1)
    for number in 1, 2:
        await jobs.put(number, f"a{number}", f"b{number}")
    assert len(lines(jobs.run("consume", "jobs", "--group", "workers", "-n", 3, "--json"))) == 3
    assert sum(info["num_pending"] for info in await jobs.infos([1, 2])) == 1 and counter(jobs.server, "dispatcher_sub_pulls") > 0
    follower = asyncio.create_task(asyncio.to_thread(jobs.run, "consume", "jobs", "--group", "workers", "-f", "-n", 2, "--exec", "cat; echo"))
    await eventually(lambda: jobs.infos([1, 2]), lambda infos: not any(i["num_pending"] + i["num_ack_pending"] for i in infos), "the first job")
    good(jobs.run("station", "add", "jobs", "--by-name", "--partitions", 3))
    await jobs.put(3, "added")
    assert good(await follower).split()[1] == "added"


async def test_names_with_dots_work_in_each_front_end(jobs):
    good(jobs.run("station", "add", "shop.orders", "--by-name", "--partitions", 2, "--group", "billing.eu"))
    js = jobs.nc.jetstream(timeout=60)
    for text in "abcdef":
        await js.publish("shop.orders", text.encode())
    taken = texts(await (await js.pull_subscribe("shop.orders", "billing#eu")).fetch(2, timeout=60))
    taken += [m["payload"] for m in Web(jobs.server).post("stations/shop.orders/groups/billing.eu/consume", json={"limit": 2}).json["messages"]]
    pulls = counter(jobs.server, "dispatcher_sub_pulls")
    taken += [m["payload"] for m in lines(jobs.run("consume", "shop.orders", "--group", "billing.eu", "--json"))]
    assert sorted(taken) == list("abcdef") and counter(jobs.server, "dispatcher_sub_pulls") > pulls


async def test_a_region_refuses_pulls_until_it_is_writable(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    origin, copy = [Jobs(region.server, region.nc, "admin", PASSWORD) for region in (east, west)]
    await origin.create(partitions=2)
    await west.follow(east)
    for number in 1, 2:
        await origin.put(number, f"job{number}")
    await become_equal(west, east, "jobs$1", "jobs$2")
    assert await copy.take(expires=HOUR) == ([], (409, "Consumer is read-only in this region", -1))
    await west.promote()
    assert texts((await copy.take(batch=2, expires=HOUR))[0]) == ["job1", "job2"]


def users(reader, named):
    return f"""authorization {{ users: [{{ user: admin, password: p }}, {{ user: reader, password: p, permissions {{ read_stations: {reader} }} }},
        {{ user: named, password: p, permissions {{ publish: "$JS.API.CONSUMER.MSG.NEXT.{named}.workers" }} }},
        {{ user: stays, password: p, permissions {{ read_stations: jobs }} }},
        {{ user: script, password: p, permissions {{ publish: ["$JS.ACK.>", "$JS.API.STREAM.>", "$JS.API.THEBES.>", "$JS.API.CONSUMER.INFO.>",
            "$JS.API.CONSUMER.MSG.NEXT.jobs$1.*", "$JS.API.CONSUMER.MSG.NEXT.jobs$2.*"] }} }} ] }}"""


@pytest.mark.parametrize("partitions", [1, 2])
async def test_a_waiting_pull_ends_when_its_user_loses_the_right(make_server, connect, partitions):
    server = make_server(jetstream=True, config=users("jobs", "jobs"))
    admin, *clients = [Jobs(server, await connect(server, user=user, password="p"), user, "p") for user in ("admin", "reader", "named", "stays")]
    await admin.create(partitions=partitions)

    def reconfigure(text):
        reloads = server.log_text().count("Reloaded")
        (server.directory / "server.conf").write_text(text)
        server.reload()
        return eventually(lambda: asyncio.to_thread(server.log_text), lambda log: log.count("Reloaded") > reloads, "the reload")

    reader, named, stays = [await client.pull(batch=2, expires=HOUR) for client in clients]
    await reconfigure(users("jobs", "jobs") + "\nmax_payload: 512KB")
    await admin.put(partitions, "a", "b", "c")
    assert texts([(await read(inbox, 1))[0][0] for inbox in (reader, named, stays)]) == ["a", "b", "c"]
    await reconfigure(users("other", "other"))
    for inbox in reader, named:
        assert await read(inbox, 1) == ([], (409, "Permission Revoked", 1))
    await admin.put(partitions, "d", "e")
    assert texts((await read(stays, 1))[0]) == ["d"]
    script = Jobs(server, None, "script", "p")  # it is allowed only the partitions
    assert good(script.run("consume", "jobs", "--group", "workers", "--raw")).strip() == "e"
    bad(clients[0].run("consume", "jobs", "--group", "workers"), 1)
