# SPDX-License-Identifier: Apache-2.0
"""What advisories show of other accounts, of failed backups, and of many consumers."""
import asyncio
import json

import pytest

from pages import ask, ask_all
from support.replicas import Nodes, lead_at, leader_of, request
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

SHARED = """
    accounts {
        SHOP { jetstream: enabled, users: [{user: shop, password: secret}], exports: [{service: "$JS.API.>"}] }
        BANK { users: [{user: banker, password: secret}], imports: [{service: {account: SHOP, subject: "$JS.API.>"}, to: "shop.API.>"}] }
    }
"""


async def listen(nc, subject, nodes=1):
    sub = await nc.subscribe(f"$JS.EVENT.ADVISORY.{subject}")
    await ask_all(nc, "$SYS.REQ.SERVER.PING.CONNZ", nodes)  # follows the subscription on each route
    return sub


async def next_advisory(sub):
    return json.loads((await sub.next_msg(timeout=60)).data)


async def test_an_audit_names_the_users_of_its_account_but_not_those_behind_an_import(make_server, connect):
    nodes = Nodes(make_server, config=SHARED + 'jetstream { domain: hub }\nweb { listen: "127.0.0.1:-1" }').start()
    shop = await connect(nodes[0], user="shop", password="secret")
    audits = await listen(shop, "API", 3)
    await request(shop, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3}, timeout=60)
    created = await next_advisory(audits)
    assert (created["client"]["user"], created["domain"]) == ("shop", "hub")
    for node in nodes.nodes:
        await ask(await connect(node, user="banker", password="secret", name="vault"), "shop.API.STREAM.INFO.S")
        assert (await next_advisory(audits))["client"] == {"acc": "SHOP"}
    answer = await asyncio.to_thread(Web(nodes[1], "shop", "secret").request, "POST", "stations", json={"name": "jobs"})
    assert answer.status < 300, answer
    assert {"acc": "SHOP", "user": "shop", "host": "127.0.0.1"}.items() <= (await next_advisory(audits))["client"].items()


async def test_an_election_is_reported_once_for_each_of_many_consumers(make_server, connect):
    nodes = Nodes(make_server, config="healing { balance_leaders: false }").start()
    nc = await connect(nodes[0])
    await request(nc, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3}, timeout=60)
    names = [f"c{number}" for number in range(1000)]  # more than one turn reports
    for at in range(0, len(names), 100):
        await asyncio.gather(*(request(nc, f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": {"durable_name": name}}, timeout=60) for name in names[at:at + 100]))
    successor = "n1" if await leader_of(nc) == "n0" else "n0"
    elected = await listen(nc, "CONSUMER.LEADER_ELECTED.S.*", 3)
    await lead_at(nc, successor)
    reported = []
    while reported[-1:] != names[-1:]:
        if (advisory := await next_advisory(elected))["leader"] == successor:
            reported = [*(reported if advisory["consumer"] != names[0] else []), advisory["consumer"]]
    assert reported == names


async def test_a_backup_and_a_restore_that_fail_end_with_their_error(nc):
    await request(nc, "STREAM.CREATE.S", {"name": "S"}, timeout=60)
    ends = await listen(nc, "STREAM.*.*")
    saved = await request(nc, "STREAM.SNAPSHOT.S", {"deliver_subject": "nobody"}, timeout=60)
    begun, ended = await next_advisory(ends), await next_advisory(ends)
    assert (begun["state"], ended["error"]) == (saved["state"], "No Interest")

    started = await request(nc, "STREAM.RESTORE.T", {"config": {"name": "T"}, "state": saved["state"]}, timeout=60)
    await nc.request(started["deliver_subject"], b"no archive", timeout=60)
    begun, ended = await next_advisory(ends), await next_advisory(ends)
    assert (begun["stream"], ended["type"], ended["bytes"]) == ("T", "io.nats.jetstream.advisory.v1.restore_complete", 10) and "damaged" in ended["error"]
