# SPDX-License-Identifier: Apache-2.0
"""Producing, consuming and managing are three permissions: how they are given, and the indirect ways around them."""
import asyncio
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import eventually
from support.replicas import request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PASSWORD = "password1"
CONFIG = f"""authorization {{ users: [{{user: root, password: {PASSWORD}}}
    {{user: filed, password: {PASSWORD}, permissions: {{read_stations: "orders/billing", manage_stations: logs}}}}] }}"""


class Site:
    def __init__(self, server, connect):
        self.server, self.open = server, connect

    def run(self, user, *words, **how):
        return thebes(*words, "-s", f"nats://{user}:{PASSWORD}@127.0.0.1:{self.server.port}", **how)

    def add_user(self, name, *rights):
        good(self.run("root", "user", "add", name, *rights, input=PASSWORD + "\n"))

    async def connect(self, user):
        return await self.open(self.server, user=user, password=PASSWORD)


@pytest.fixture
def site(make_server, connect):
    site = Site(make_server(config=CONFIG, jetstream=True), connect)
    good(site.run("root", "station", "add", "orders", "--no-protect", "--dead-letters", "all"))
    for group in ("billing", "mail"):
        good(site.run("root", "group", "add", "orders", group))
    good(site.run("root", "produce", "orders", input="1\n2\n3\n"))
    return site


async def refusal(nc, subject, body=None):
    return (await request(nc, subject, body)).get("error", {}).get("description", "")


def test_a_refusal_has_the_command_that_grants_the_permission(site):
    site.add_user("ann", "--write", "orders", "--manage", "logs*")
    bad(site.run("ann", "station", "rm", "orders", "-y"), 1, "manage station orders",
        "thebes user set ann --manage 'logs*,orders'")
    bad(site.run("filed", "station", "purge", "orders", "-y"), 1, "add orders to manage_stations")
    good(site.run("root", "user", "set", "ann", "--manage", "logs*,orders", "--deny-write", "orders"))
    assert site.run("ann", "station", "rm", "orders", "-y")[0] == 1
    good(site.run("root", "user", "set", "ann", "--deny-write", ""))
    good(site.run("ann", "station", "rm", "orders", "-y"))


def test_a_manager_changes_stations_and_groups_but_gets_no_message(site):
    site.add_user("ann", "--manage", "orders")
    bad(site.run("ann", "produce", "orders", "4"), 1, "write station orders")
    bad(site.run("ann", "tail", "orders"), 1, "read station orders")
    for words in (("station", "set", "orders", "--max-age", "9d"), ("group", "reset", "orders", "mail", "--start", "new"),
                  ("group", "rm", "orders", "mail"), ("station", "purge", "orders"), ("station", "rm", "orders")):
        good(site.run("ann", *words, "-y"))


def test_the_lists_survive_a_restart_and_an_export(site, tmp_path):
    site.add_user("ann", "--read", "orders/billing", "--manage", "logs", "--subscribe", "news")
    site.server.stop()
    site.server.start()
    assert "read orders/billing; manage logs; subscribe news" in good(site.run("root", "user", "ls"))
    (file := tmp_path / "all.yaml").write_text(good(site.run("root", "export")))
    good(site.run("root", "user", "set", "ann", "--read", "orders", "--manage", ""))
    good(site.run("root", "apply", "-f", file, "-y"))
    assert "read orders/billing; manage logs; subscribe news" in good(site.run("root", "user", "ls"))
    bad(site.run("root", "user", "set", "ann", "--write", "orders/billing"), 1, "only the list to read")
    site.add_user("all")
    bad(site.run("root", "user", "set", "all", "--manage", "logs"), 1, "manages all stations")


async def test_a_reader_removes_temporary_consumers_but_no_group(site):
    site.add_user("ann", "--read", "orders")
    for words in (("rm", "orders", "mail"), ("reset", "orders", "mail", "--start", "new")):
        bad(site.run("ann", "group", *words, "-y"), 1, "thebes user set ann --manage orders")
    ann = await site.connect("ann")
    assert "manage station orders" in await refusal(ann, "CONSUMER.RESET.orders$1.mail", {"seq": 3})

    config = (await request(ann, "CONSUMER.INFO.orders$1.mail"))["config"]
    for change, is_allowed in (({"inactive_threshold": 10**9}, False), ({"durable_name": None}, False),
                               ({"max_ack_pending": 7}, True)):
        body = {"stream_name": "orders$1", "config": {**config, **change}}
        for subject in ("CONSUMER.CREATE.orders$1.mail", "CONSUMER.DURABLE.CREATE.orders$1.mail"):
            text = await refusal(ann, subject, body)
            assert text == "" if is_allowed else "manage station orders" in text

    body = {"stream_name": "orders$1", "config": {"name": "mine", "inactive_threshold": 600 * 10**9}}
    assert await refusal(ann, "CONSUMER.CREATE.orders$1.mine", body) == ""
    assert await refusal(ann, "CONSUMER.DELETE.orders$1.mine") == ""
    assert (await request(ann, "CONSUMER.NAMES.orders$1"))["consumers"] == ["billing", "mail"]


async def test_a_reader_of_one_group_has_only_its_messages_and_dead_letters(site):
    site.add_user("ann", "--read", "orders/billing")
    root, ann = await site.connect("root"), await site.connect("ann")
    for group in ("billing", "mail"):
        [message] = await (await root.jetstream().pull_subscribe_bind(group, "orders$1")).fetch(1, timeout=30)
        await message.term()

    async def letters():
        found = (await request(root, "DLS.LIST.orders$1")).get("dead_letters", [])
        return len(found) == 2 and {letter["group"]: letter["id"] for letter in found}

    ids = await eventually(letters, bool, "two dead letters")
    for verb, body in (("GET", {"id": ids["mail"]}), ("RESEND", {"id": ids["mail"]}), ("LIST", {"group": "mail"}),
                       ("RESEND", {"all": True, "group": "mail"})):
        assert "--read orders/billing,orders/mail" in await refusal(ann, f"DLS.{verb}.orders$1", body)
    for verb in ("LIST", "RESEND"):
        assert "read all groups of station orders" in await refusal(ann, f"DLS.{verb}.orders$1", {"all": True})
    assert await refusal(ann, "DLS.RESEND.orders$1", {"id": ids["billing"], "to": "station"})
    assert "mail" not in good(site.run("ann", "dlq", "ls", "orders", "--group", "billing"))
    good(site.run("ann", "dlq", "resend", "orders", "--group", "billing", "--all"))
    assert sorted(good(site.run("ann", "consume", "orders", "--group", "billing", "-n", "3")).split()) == ["1", "2", "3"]
    bad(site.run("ann", "consume", "orders", "--group", "mail", "-n", "1"), 1, "read group mail of station orders")
    bad(site.run("ann", "tail", "orders"), 1, "read all groups of station orders")
    bad(site.run("ann", "dlq", "rm", "orders", "--all", "--group", "billing", "-y"), 1, "manage station orders")


async def test_a_writer_removes_no_message_and_adds_no_partition(site):
    site.add_user("ann", "--write", "*")
    root, ann = await site.connect("root"), await site.connect("ann")
    config = {"name": "log$1", "subjects": ["log$1.>"], "allow_rollup_hdrs": True, "allow_msg_schedules": True}
    assert await refusal(root, "STREAM.CREATE.log$1", config) == ""
    seq = json.loads((await ann.request("log$1.final", b"kept", timeout=30)).data)["seq"]

    schedule = {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "log$1.other"}
    for subject, headers in (("final", {"Nats-Rollup": "all"}), ("final", {"Nats-Rollup": "sub"}), ("final", schedule),
                             ("timer", {**schedule, "Nats-Schedule-Rollup": "sub"})):
        assert b"manage station log" in (await ann.request(f"log$1.{subject}", b"x", headers=headers, timeout=30)).data
    assert b"error" not in (await ann.request("log$1.timer", b"x", headers=schedule, timeout=30)).data
    assert "manage station log" in await refusal(ann, "THEBES.JOB.CANCEL.log$1", {"seq": seq})
    assert "manage station log" in await refusal(ann, "STREAM.CREATE.log$2", {"name": "log$2", "subjects": ["log$2.>"]})
    assert "read station log" in await refusal(ann, "THEBES.JOB.RETRY.log$1", {"state": "dead"})
    assert await refusal(ann, "STREAM.CREATE.log$1", {**config, "max_msgs": 1})
    assert (await request(root, "STREAM.INFO.log$1"))["state"]["first_seq"] == seq


async def test_a_schedule_of_a_writer_replaces_only_schedules(site):
    site.add_user("ann", "--write", "log")
    root, ann = await site.connect("root"), await site.connect("ann")
    config = {"name": "log$1", "subjects": ["log$1.>"], "allow_msg_schedules": True}
    assert await refusal(root, "STREAM.CREATE.log$1", config) == ""
    schedule = {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "log$1.final"}

    async def publish(nc, subject, headers=None):
        answer = json.loads((await nc.request(f"log$1.{subject}", b"x", headers=headers, timeout=30)).data)
        return answer.get("error", {}).get("description", "")

    async def subjects():
        return (await request(root, "STREAM.INFO.log$1", {"subjects_filter": ">"}))["state"]["subjects"]

    assert await publish(root, "events") == await publish(root, "events") == ""
    for more in ({}, {"Nats-Rollup": "sub"}):
        assert "manage station log" in await publish(ann, "events", schedule | more)
    stored, refused = await asyncio.gather(publish(ann, "new"), publish(ann, "new", schedule))
    assert stored == "" and "manage station log" in refused
    assert await asyncio.gather(*(publish(ann, "timer", schedule) for _ in range(5))) == [""] * 5
    expected = {"log$1.events": 2, "log$1.new": 1, "log$1.timer": 1}
    await eventually(subjects, lambda found: found == expected, "one schedule, and all other messages")

    assert await publish(ann, "final", {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "log$1.timer"}) == ""
    assert await publish(ann, "timer", schedule) == await publish(root, "events", schedule) == ""


def test_a_refused_purge_of_a_queue_keeps_its_delayed_jobs(site):
    site.add_user("ann", "--write", "jobs")
    good(site.run("root", "queue", "add", "jobs"))
    good(site.run("ann", "produce", "jobs", "later", "--delay", "1h"))
    bad(site.run("ann", "queue", "purge", "jobs", "-y"), 1, "manage station jobs")
    assert json.loads(good(site.run("root", "queue", "purge", "jobs", "-y", "--json")))["delayed"] == 1
