# SPDX-License-Identifier: Apache-2.0
"""A push consumer with a backlog delivers when a receiver appears in another account, and only while it is there."""
import pytest

from support.harness import eventually
from support.leaf_sites import Sites, settle
from support.replicas import Nodes
from support.tenants import accounts

pytestmark = pytest.mark.thebes


def config(subject="feed.parcels", more=""):
    return accounts(DEPOT=f'jetstream: enabled, exports: [{{stream: "{subject}"}}]',
                    SHOP=f'jetstream: enabled, imports: [{{stream: {{account: DEPOT, subject: "{subject}"}} {more} }}]')


def login(connect, server, user):
    return connect(server, user=user, password="pw")


async def backlog(client, group=None, replicas=1):
    js = client.jetstream(timeout=30)
    await js.add_stream(name="P", subjects=["parcels"], num_replicas=replicas)
    await js.add_consumer("P", durable_name="shop", deliver_subject="feed.parcels", deliver_group=group, ack_policy="none")
    await js.publish("parcels", b"first")
    return js


async def check_two_visits(js, receiver, subject="feed.parcels", queue=""):
    for body in (b"first", b"second"):
        assert not (await js.consumer_info("P", "shop")).push_bound
        sub = await receiver.subscribe(subject, queue=queue)
        assert (await sub.next_msg(30)).data == body
        await sub.unsubscribe()
        await eventually(lambda: js.consumer_info("P", "shop"), lambda info: not info.push_bound, "the end of the interest")
        await js.publish("parcels", b"second")


@pytest.mark.parametrize("imported, more, subject, group", [
    ("feed.parcels", "", "feed.parcels", None), ("feed.parcels", ", to: in.parcels", "in.*", None),
    ("feed.parcels", ", prefix: depot", "depot.feed.parcels", "q"), ("feed.*", "", "feed.parcels", "q")])
async def test_an_importer_gets_the_backlog(make_server, connect, imported, more, subject, group):
    server = make_server(config=config(imported, more), jetstream=True)
    js = await backlog(await login(connect, server, "depot"), group)
    await check_two_visits(js, await login(connect, server, "shop"), subject, group or "")


async def test_a_stream_of_the_importer_stores_messages_and_takes_no_deliveries(make_server, connect):
    server = make_server(config=config(), jetstream=True)
    depot, shop = await login(connect, server, "depot"), await login(connect, server, "shop")
    js = shop.jetstream(timeout=30)
    await js.add_stream(name="IN", subjects=["feed.>"])
    await depot.publish("feed.parcels", b"plain")
    await check_two_visits(await backlog(depot), shop)
    assert (await js.stream_info("IN")).state.messages == 1


@pytest.mark.parametrize("rule", ['mappings { "feed.parcels": elsewhere }', 'imports: [{service: {account: SHOP, subject: "feed.parcels"}}]'])
async def test_a_mapping_or_an_imported_service_is_no_subscriber(make_server, connect, rule):
    server = make_server(config=accounts(SHOP='exports: [{service: "feed.parcels"}]', DEPOT=f"jetstream: enabled, {rule}"), jetstream=True)
    client = await login(connect, server, "depot")
    await check_two_visits(await backlog(client), client)


@pytest.mark.parametrize("behind_leaf", ["depot", "shop"])
async def test_the_interest_crosses_a_leaf_connection(make_server, connect, behind_leaf):
    sites = Sites(make_server)
    hub = sites.hub(config=config(), domain="hub")
    clients = {user: await login(connect, hub, user) for user in ("depot", "shop")}
    at_spoke = await connect(sites.spoke("thebes", hub, login=f"{behind_leaf}:pw@", domain="spoke"))
    await settle(at_spoke, clients[behind_leaf])
    clients[behind_leaf] = at_spoke
    await check_two_visits(await backlog(clients["depot"]), clients["shop"])


@pytest.mark.bulk
async def test_the_interest_crosses_routes(make_server, connect):
    nodes = Nodes(make_server, config=config()).start()
    js = await backlog(await login(connect, nodes[0], "depot"), replicas=3)
    leader = nodes[(await js.stream_info("P")).cluster.leader]
    await check_two_visits(js, await login(connect, nodes.others(leader)[0], "shop"))
