# SPDX-License-Identifier: Apache-2.0
"""Channels as stations: NATS clients, the rights of users, and the lists."""
import urllib.request

import pytest

from stan_wire import CLUSTER, Client, encode, refusal
from support.cli_run import good, lines, thebes
from support.harness import eventually, until
from support.identity_provider import Provider, role
from support.replicas import request
from support.web_client import Web

pytestmark = pytest.mark.thebes
OPEN = '"_STAN.>", "_INBOX.>"'
USERS = f"""authorization {{ users: [
    {{ user: admin, password: admin }}
    {{ user: writer, password: writer, permissions: {{ write_stations: "orders*" }} }}
    {{ user: reader, password: reader, permissions: {{ read_stations: "orders*" }} }}
    {{ user: listed, password: listed, permissions: {{ publish: [{OPEN}, news, jobs], subscribe: [{OPEN}, news, jobs] }} }}
    {{ user: denied, password: denied, permissions: {{ publish: {{ deny: orders }}, subscribe: {{ deny: orders }} }} }}
    {{ user: barred, password: barred, permissions: {{ publish: {{ deny: "orders$1.>" }}, subscribe: {{ deny: ["orders$1.>", bids] }} }} }}
    {{ user: watcher, password: watcher, permissions: {{ publish: ["_STAN.>", news], subscribe: ">" }} }}
] }}"""


def denial(user, action, channel):
    return f"stan: permissions violation: user {user} is not allowed to {action} channel {channel}"


async def test_nats_and_stan_clients_read_each_others_messages(streaming, join):
    me = await join(streaming(), "me")
    js, core, sub = me.nc.jetstream(), await me.nc.subscribe("orders.eu"), await me.subscribe("orders.eu")
    await me.publish("orders.eu", b"stan")
    await js.publish("orders.eu", b"nats", headers={"A": "b"})
    await js.publish("orders#eu$1.final", b"station")
    assert [(await sub.next()).data for _ in range(3)] == [b"stan", b"nats", b"station"]
    assert (await core.next_msg(timeout=30)).data == (await js.get_msg("orders#eu$1", 1)).data == b"stan"
    await js.add_stream(name="EVENTS", subjects=["events.>"])
    for channel in ("events.a", "$JS.API.STREAM.DELETE.EVENTS", "_INBOX.a", "Orders.EU", "ä"):
        await me.publish(channel)
        assert await (await me.subscribe(channel)).take(1) == [1]
    assert (await js.stream_info("EVENTS")).state.messages == 0


async def test_subscription_continues_when_its_station_is_made_again(streaming, join):
    me = await join(streaming(), "me")
    sub = await me.subscribe("foo")
    await me.fill("foo", 2)
    assert await sub.take(2, ack=False) == [1, 2]
    await me.nc.jetstream().delete_stream("foo$1")
    await eventually(lambda: refusal(me.publish("foo", b"again")), lambda error: error is None, "a new channel")
    message = await sub.next()
    assert (message.seq, message.data, message.redelivered) == (1, b"again", False)


async def test_rights_apply_to_each_channel(streaming, join):
    server = streaming(config=USERS)
    admin, writer, reader, listed, denied = [await join(server, user, user) for user in ("admin", "writer", "reader", "listed", "denied")]
    spies = [await client.nc.subscribe("_STAN.pub.>") for client in (listed, denied)]
    await writer.publish("orders")
    assert await (await reader.subscribe("orders")).take(1) == [1]
    for client in (reader, listed, denied):
        assert await refusal(client.publish("orders")) == denial(client.id, "write", "orders")
    for client in (writer, listed, denied):
        assert await refusal(client.subscribe("orders")) == denial(client.id, "read", "orders")
    await listed.publish("news")
    assert await (await listed.subscribe("news")).take(1) == [1]
    assert [(await spy.next_msg(timeout=30)).subject for spy in spies] == [f"_STAN.pub.{CLUSTER}.news"] * 2
    assert await refusal(listed.request("pub", {1: "listed", 2: "g", 3: "jobs"}, 2, ".news")) == "stan: invalid publish request"
    assert "may not be sent to news" in await refusal(reader.subscribe("orders", inbox="news"))
    assert "may not be sent to $JS" in await refusal(admin.subscribe("orders", inbox="$JS.API.STREAM.DELETE.news$1"))

    # A user with rights on stations does not reach the subject of the channel's name, and the reverse.
    js = admin.nc.jetstream()
    assert (await js.stream_info("orders$1")).config.subjects == ["orders$1.>"]
    good(thebes("station", "add", "jobs", "--server", server.url("admin", "admin")))
    await admin.publish("jobs")
    assert await refusal(listed.subscribe("jobs")) == denial("listed", "read", "jobs")
    assert await refusal(listed.publish("jobs")) == denial("listed", "write", "jobs")
    seen = lines(thebes("stan", "ls", "--json", "--server", server.url("writer", "writer")))[0]
    assert ([c["id"] for c in seen["clients"]], [c["name"] for c in seen["channels"]], seen["subscriptions"]) == (["writer"], ["orders"], [])


async def test_a_denied_station_wins_over_the_subjects_of_a_stored_user(streaming, join, connect):
    server, password = streaming(config=USERS), "a-long-enough-password"
    good(thebes("user", "add", "ann", "--deny-read", "orders", "--subscribe", "orders,news",
                "--server", server.url("admin", "admin"), input=password))
    admin = await join(server, "admin", "admin")
    ann = await Client(await connect(server, url=server.url("ann", password)), "ann").connect()
    for channel in "orders", "news":
        await admin.publish(channel)
    assert await refusal(ann.subscribe("orders")) == denial("ann", "read", "orders")
    assert await (await ann.subscribe("news")).take(1) == [1]


async def test_channel_gives_no_way_around_a_deny_entry(streaming, join):
    server = streaming(config=USERS)
    admin, barred = await join(server, "admin", "admin"), await join(server, "barred", "barred")
    await admin.publish("orders")
    assert await refusal(barred.publish("orders")) == denial("barred", "write", "orders")
    assert await refusal(barred.subscribe("orders")) == denial("barred", "read", "orders")
    await barred.publish("bids")
    assert (await admin.nc.jetstream().stream_info("bids$1")).config.subjects == ["bids$1.>"]


async def test_right_to_subscribe_to_a_subject_does_not_let_the_server_send_there(streaming, join):
    server = streaming(config=USERS)
    admin, watcher = await join(server, "admin", "admin"), await join(server, "watcher", "watcher")
    service = await admin.nc.subscribe("service")
    await admin.nc.flush()
    assert "may not be sent to service" in await refusal(watcher.subscribe("news", inbox="service"))
    assert "may not be sent to service" in await refusal(watcher.request("discover", {1: "second", 2: "service"}, 5))
    for channel in ("news", "invalid/name"):
        await watcher.nc.publish(f"_STAN.pub.{CLUSTER}.news", encode({1: "watcher", 2: "chosen text", 3: channel}), reply="service")
    await watcher.publish("news")
    assert await (await watcher.subscribe("news")).take(2) == [1, 2]
    await admin.nc.publish("service", b"first")
    assert (await service.next_msg(timeout=30)).data == b"first"


@pytest.mark.bulk
async def test_a_token_with_another_role_cannot_act_for_a_client(streaming, connect, tmp_path):
    with Provider(tmp_path) as provider:
        server = streaming(config=provider.config(role("ops") + role("readers", 'permissions { read_stations: "orders*" }')))
        provider.wait_for_keys(server)
        wide, narrow = [await connect(server, token=provider.token(groups=[group])) for group in ("ops", "readers")]
        owner, reader = await Client(wide, "owner").connect(), await Client(narrow, "reader").connect()
        await owner.fill("orders", 1)
        assert await (await reader.subscribe("orders")).take(1) == [1]
        assert await refusal(Client(narrow, "owner").close()) == "stan: unknown clientID"
        await owner.close()


async def test_another_user_cannot_act_for_a_client(streaming, join):
    server = streaming(config=USERS)
    owner, other = await join(server, "owner", "admin", answers_heartbeats=False), await join(server, "other", "listed")
    await owner.fill("news", 2)
    sub = await owner.subscribe("news", durable="d", in_flight=1)
    assert await sub.take(1, ack=False) == [1]
    forged = Client(other.nc, "owner")
    forged.conn_id = owner.conn_id
    await sub.ack(1, by=other)
    for call in (sub.end("unsub", by=other), sub.end("subclose", by=other, client_id="other"), forged.close(), forged.subscribe("news")):
        assert await refusal(call) == "stan: unknown clientID"
    assert await refusal(forged.publish("news")) == "stan: invalid publish request"
    assert await refusal(forged.connect()) == "stan: clientID already registered"
    assert await sub.is_quiet()
    await sub.ack(1)
    assert await sub.take(1) == [2]


async def test_deliveries_stop_while_the_user_lacks_the_right(streaming, join):
    server = streaming(config=USERS)
    admin, reader = await join(server, "admin", "admin"), await join(server, "reader", "reader")
    sub, path = await reader.subscribe("orders"), server.directory / "server.conf"

    def reload(old, new, count):
        path.write_text(path.read_text().replace(old, new))
        server.reload()
        until(lambda: server.log_text().count("Reloaded server configuration") == count, "the reload")

    reload('read_stations: "orders*"', 'read_stations: "none"', 1)
    await admin.publish("orders")
    assert await sub.is_quiet()
    reload('read_stations: "none"', 'read_stations: "orders"', 2)
    assert await sub.take(1) == [1]


async def test_command_route_and_metrics_show_clients_channels_and_subscriptions(streaming, join):
    server = streaming(config='web { listen: "127.0.0.1:-1" }, http: "127.0.0.1:-1"')
    me = await join(server, "me")
    await me.fill("orders", 3)
    await (await me.subscribe("orders", queue="q", in_flight=1)).next()
    await (await me.subscribe("orders", 0, durable="audit")).close()
    await me.publish("other")
    listed = Web(server).get("/api/v1/stan", params={"channel": "orders"}).json
    assert [(c["name"], c["station"], c["subject"], c["messages"], c["subscriptions"]) for c in listed["channels"]] == [("orders",) * 3 + (3, 2)]
    assert [(s["client"], s["queue"], s["durable"], s["offline"], s["unacknowledged"], s["waiting"]) for s in listed["subscriptions"]] == [
        ("me", "q", "", False, 1, 2), ("me", "", "audit", True, 0, 0)]
    rows = [line.split() for line in good(thebes("stan", "ls", "--server", server.url())).splitlines()]
    assert ["me", "-", "1"] in rows and ["orders", "me", "q", "-", "active", "1", "1", "2"] in rows
    good(thebes("group", "rm", "orders", listed["subscriptions"][1]["group"], "--yes", "--server", server.url()))
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as answer:
        metrics = answer.read().decode()
    assert "thebes_stan_clients 1\n" in metrics and "thebes_stan_published_total 4\n" in metrics
    assert server.stop() == 0


async def test_names_of_stations_and_groups_never_change(streaming, join):
    me = await join(streaming(), "me")
    await me.subscribe("Orders:EU", durable="Audit")
    await me.subscribe("Orders:EU", durable="Audit", queue="workers")
    listed = await request(me.nc, "THEBES.STAN.LIST")
    assert [listed["channels"][0]["station"], *sorted(s["group"] for s in listed["subscriptions"])] == [
        "orders-eu-9962b17a0f86", "stan-audit-workers-a41a4b7141ea4fc2", "stan-me-audit-3001b31561c29dff"]
