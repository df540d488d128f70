# SPDX-License-Identifier: Apache-2.0
"""Mirrors, sources and push consumers across a switch of regions: their positions, their consumers and their owners."""
import base64
import json

import pytest

from support.cli_run import good, thebes
from support.harness import eventually
from support.region_sites import become_equal, messages_of
from support.replicas import request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

MIRROR = {"mirror": {"name": "in"}}
SOURCE = {"sources": [{"name": "in"}]}


async def has(side, stream, numbers):
    async def stored():
        return [int(base64.b64decode(m["data"])) for m in await messages_of(side.nc, stream)]
    await eventually(stored, lambda found: found == list(numbers), f"the messages of {stream}")


async def has_consumers(side, stream, count):
    await eventually(lambda: side.do(f"STREAM.INFO.{stream}"), lambda info: info["state"]["consumer_count"] == count, f"the consumers of {stream}")


async def work(side, stream, count):
    for message in await side.fetch(stream, "worker", count):
        await message.ack_sync()


async def is_up_to_date(side):
    await side.status(lambda s: s["up_to_date"])


@pytest.mark.parametrize("retention, reads, how", [
    ("interest", MIRROR, "planned"),
    ("interest", SOURCE, "force"),
    pytest.param("interest", MIRROR, "force", marks=pytest.mark.bulk),
    pytest.param("interest", SOURCE, "planned", marks=pytest.mark.bulk),
    pytest.param("workqueue", MIRROR, "planned", marks=pytest.mark.bulk),
    pytest.param("workqueue", SOURCE, "force", marks=pytest.mark.bulk),
], ids=lambda value: value if isinstance(value, str) else "-".join(value))
async def test_messages_wait_for_a_lagging_reader_across_a_switch_and_back(east, west, retention, reads, how):
    await east.add("in", retention=retention)
    await east.add_group("in", "worker")
    await east.do("STREAM.CREATE.out", {"name": "out", **reads, "max_msgs": 5, "discard": "new"})
    await has_consumers(east, "in", 2)
    await west.follow(east)
    await east.fill("in.a", range(20))
    await work(east, "in", 20)
    await has(east, "out", range(5))
    await become_equal(west, east, "out")
    await eventually(lambda: west.do("CONSUMER.INFO.in.worker"), lambda info: info["ack_floor"]["stream_seq"] == 20, "the copy of the acks")

    await west.promote(**{how: True})
    await west.do("STREAM.UPDATE.out", {"name": "out", **reads})
    await has(west, "out", range(20))
    await has(west, "in", [])
    await has_consumers(west, "in", 2)

    await east.status(lambda s: s["role"] == "fenced")
    await east.follow(west)
    await east.promote()
    await east.fill("in.a", [20])
    await work(east, "in", 1)
    await has(east, "out", range(21))
    await has(east, "in", [])
    await has_consumers(east, "in", 2)


@pytest.mark.parametrize("how", ["planned", pytest.param("force", marks=pytest.mark.bulk)])
async def test_a_source_repeats_no_finished_work(east, west, how):
    await east.add("in")
    await east.do("STREAM.CREATE.jobs", {"name": "jobs", **SOURCE, "retention": "workqueue"})
    await east.add_group("jobs", "worker")
    await east.fill("in.a", range(5))
    await work(east, "jobs", 5)
    await west.follow(east)
    await is_up_to_date(west)
    await west.promote(**{how: True})
    await west.fill("in.a", [5])
    await has(west, "jobs", [5])
    await work(west, "jobs", 1)

    await east.status(lambda s: s["role"] == "fenced")
    await east.follow(west)
    await east.promote()
    await east.fill("in.a", [6])
    await has(east, "jobs", [6])


@pytest.mark.bulk
async def test_a_source_that_is_added_again_after_a_switch_repeats_nothing(east, west):
    jobs = {"name": "jobs", "subjects": ["jobs"], "retention": "workqueue"}
    await east.add("in")
    await east.do("STREAM.CREATE.jobs", jobs | SOURCE)
    await east.add_group("jobs", "worker")
    await east.fill("in.a", range(5))
    await work(east, "jobs", 5)
    await east.do("STREAM.UPDATE.jobs", jobs)
    await west.follow(east)
    await west.promote()
    await west.fill("in.a", [5])
    await west.do("STREAM.UPDATE.jobs", jobs | SOURCE)
    await has(west, "jobs", [5])


async def test_the_consumer_of_a_mirror_that_is_not_copied_keeps_no_messages(east, west):
    await east.add("in", retention="interest")
    for name in "in-copied", "other":
        await east.do(f"STREAM.CREATE.{name}", {"name": name, **MIRROR})
    await has_consumers(east, "in", 2)
    await west.follow(east, stations=["in*"])
    await west.promote()
    await west.fill("in.a", range(3))
    await has(west, "in-copied", range(3))
    await has(west, "in", [])


async def test_readers_whose_origin_lags_go_on_after_an_unplanned_switch(east, west, link):
    """The readers select the small messages, so their chunks pass a link on which those of the origin are stuck."""
    await east.add("in", retention="interest")
    await east.add_group("in", "idle")
    await east.do("STREAM.CREATE.mirror", {"name": "mirror", "mirror": {"name": "in", "filter_subject": "in.a"}})
    await east.do("STREAM.CREATE.sum", {"name": "sum", "sources": [{"name": "in", "filter_subject": "in.a"}]})
    await has_consumers(east, "in", 3)
    await east.fill("in.a", [0])
    await has(east, "sum", [0])
    await west.follow(link)
    await become_equal(west, east, "mirror", "sum")
    await is_up_to_date(west)
    link.budget = 0
    for _ in range(100):
        await east.send("in.filling", "x" * 60000)
    await east.fill("in.a", [1])
    await has(east, "mirror", [0, 1])
    await has(east, "sum", [0, 1])
    await link.pass_bytes(1_000_000)
    east.server.kill()

    await west.promote(force=True)
    copied = [int(base64.b64decode(m["data"])) for m in await messages_of(west.nc, "sum")]
    await west.fill("in.a", [2, 3])
    await has(west, "mirror", [0, 2, 3])
    await has(west, "sum", [*copied, 2, 3])


async def test_stored_work_keeps_its_owner(east, west, connect):
    async def switch(old, new):
        await new.follow(old)
        await new.promote()

    good(east.run("station", "add", "in"))
    await east.do("USER.ADD", {"name": "ann", "password": "ann-secret", "read_stations": ["in", "out"], "write_stations": ["out"]})
    url = east.server.url("ann", "ann-secret")
    good(thebes("station", "add", "out", "--mirror", "in", "--server", url))
    push = {"stream_name": "in$1", "config": {"durable_name": "push", "deliver_subject": "_INBOX.ann"}}
    assert "error" not in await request(await connect(east.server, url=url), "CONSUMER.CREATE.in$1.push", push)
    await switch(east, west)
    await switch(west, east)
    await east.fill("in$1.final", [0])
    await has(east, "out$1", [0])

    await east.do("USER.UPDATE", {"name": "ann", "read_stations": ["out"]})
    await eventually(lambda: east.do("CONSUMER.INFO.in$1.push"), lambda info: info.get("suspended"), "a suspended consumer")
    await east.fill("in$1.final", [1])
    await eventually(lambda: east.do("STREAM.INFO.out$1"), lambda info: "ann" in json.dumps(info["mirror"].get("error")), "a stopped mirror")

    await west.follow(east)
    good(east.run("station", "set", "out", "--take-over"))  # the copy gets a change of nothing but the owner
    await west.promote()
    await west.fill("in$1.final", [2])
    await has(west, "out$1", range(3))
    assert (await west.do("CONSUMER.INFO.in$1.push")).get("suspended")
