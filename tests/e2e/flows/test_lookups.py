# SPDX-License-Identifier: Apache-2.0
"""lookup() in the expressions of flows."""
import json

import pytest

from flows.aggregate_bed import SALES, sale
from model.sites import PASSWORD, Retry, patiently
from model.views import messages_of
from support.cli_run import bad

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

CITY = ("--from", "orders", "--to", "sales", "--set", "payload.city = lookup('customers', payload.id).city")


async def bucket_of(site, values, **config):
    bucket = await (await site.connection()).jetstream(timeout=60).create_key_value(**{"bucket": "customers", "replicas": len(site.nodes), "direct": True, **config})
    for key, value in values.items():
        await bucket.put(str(key), value if isinstance(value, bytes) else json.dumps(value).encode())
    return bucket


async def drained(site):
    return await site.flow(lambda flow: flow["state"] == "running" and flow["lag"] == 0)


async def test_flow_joins_a_bucket_and_waits_while_there_is_none(shop):
    await shop.produce(*({"id": key} for key in (1, 2, 3, "no key", None)))
    bad(await shop.run("flow", "test", *CITY), 1, "the bucket customers cannot be read")
    assert "only on the messages of a flow" in (await shop.run("consume", "orders", "--where", "lookup('customers', 1)"))[2]
    await shop.command("flow", "add", "f", *CITY)
    waiting = await shop.flow(lambda flow: "the bucket customers cannot be read: it does not exist" in flow.get("trouble", ""))
    assert (waiting["lag"], waiting["dead_letters"]) == (5, 0)
    await shop.change(paused=True)
    await shop.flow(lambda flow: flow["state"] == "paused")
    bucket = await bucket_of(shop, {1: {"city": "Rome"}, 2: {"city": "Oslo"}})
    await bucket.delete("2")
    assert '"city":"Rome"' in await shop.command("flow", "test", *CITY)
    await shop.change(paused=False)
    await drained(shop)
    await bucket.put("1", b'{"city":{"name":"Bern"}}')
    await shop.produce({"id": 1})
    await drained(shop)
    assert [m["city"] for m in await shop.stored()] == ["Rome", None, None, None, None, {"name": "Bern"}]


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.bulk)])
async def test_target_that_changes_in_the_middle_of_a_batch_gets_nothing_twice_and_loses_nothing(make_shop, nodes):
    site = await make_shop(nodes)
    await site.stations("orders", "a", "b")
    await site.command("station", "add", "held", "--retention", "ack")  # it takes nothing without a group
    bucket = await bucket_of(site, {1: b"held", 2: b"a", 3: b"secret-name"})
    await site.produce({"id": 1}, {"id": 2}, {"id": 3})
    await site.command("flow", "add", "f", "--from", "orders", "--to", "{lookup('customers', payload.id)}")
    await site.api_until("STREAM.INFO.a$1", lambda info: info["state"]["messages"], "the first write")
    await bucket.put("1", b"a")
    await bucket.put("2", b"b")
    leader = site.cluster[(await site.api("STREAM.INFO.orders$1"))["cluster"]["leader"]] if nodes > 1 else site.nodes[0]
    leader.kill()
    await site.restart(leader)
    await drained(site)
    assert (await site.stored("a"), await site.stored("b")) == ([{"id": 2}, {"id": 1}], [])
    assert "secret-name" not in (await site.reasons(1))[3]


@pytest.mark.bulk
async def test_lookups_have_the_rights_of_the_flows_user(shop):
    path = shop.nodes[0].directory / "server.conf"
    config, gets = path.read_text(), ["$JS.API.DIRECT.GET.KV_customers.>", "$JS.API.STREAM.MSG.GET.KV_customers"]

    def deny(subjects):
        path.write_text(config.replace("users: [", f'users: [{{ user: ann, password: "{PASSWORD}", permissions: {{ publish: {{ deny: {json.dumps(subjects)} }} }} }}, ', 1))
        shop.nodes[0].reload()

    async def is_refused():
        if "bucket customers" not in (problem := (await shop.run("flow", "test", *CITY, user="ann"))[2]):
            raise Retry(problem)

    await bucket_of(shop, {1: {"city": "Rome"}})
    deny(["other"])
    await shop.command("flow", "add", "f", *CITY, user="ann")
    deny(gets)
    await patiently(is_refused)
    bad(await shop.run("flow", "add", "second", *CITY, user="ann"), 1, "bucket customers")
    await shop.produce({"id": 1})
    await shop.flow(lambda flow: flow["state"] == "waiting" and "bucket customers" in flow["trouble"])
    deny(["other"])
    await drained(shop)
    assert await shop.stored() == [{"id": 1, "city": "Rome"}]


@pytest.mark.bulk
async def test_flow_waits_while_the_node_of_its_bucket_is_down(make_shop):
    site = await make_shop(3)
    await site.stations("orders", "sales")
    await bucket_of(site, {1: {"city": "Rome"}}, replicas=1)
    await site.command("flow", "add", "f", *CITY)
    holder = site.cluster[(await site.api("STREAM.INFO.KV_customers"))["cluster"]["leader"]]
    site.entry = (site.nodes.index(holder) + 1) % 3
    await site.disconnect()
    holder.kill()
    await site.produce({"id": 1})
    await site.flow(lambda flow: "bucket customers" in flow.get("trouble", ""))
    await site.restart(holder)
    await drained(site)
    assert await site.stored() == [{"id": 1, "city": "Rome"}]


@pytest.mark.bulk
async def test_batch_reads_more_keys_and_bytes_than_it_keeps(shop):
    await shop.stations("wide", partitions=3)
    await bucket_of(shop, {n: {"next": n + 1, "pad": "x" * 60_000 * (n < 200)} for n in range(1001)}, direct=False)
    await shop.produce(*({"id": n} for n in range(1000)))
    twice = "lookup('customers', lookup('customers', payload.id).next).next"
    await shop.command("flow", "add", "f", "--from", "orders", "--to", "wide", "--key", twice, "--set", f"payload = {twice}")
    await drained(shop)
    assert sorted([int(m.payload) for n in (1, 2, 3) for m in await messages_of(shop, f"wide${n}")]) == list(range(2, 1002))


@pytest.mark.bulk
async def test_all_expressions_of_an_aggregate_look_up(shop):
    await bucket_of(shop, {"a": {"land": "it", "rate": 2}, "b": {"land": "it", "rate": 3}, "c": {"land": "no", "rate": 1}, "it": {"least": 1, "name": "Italy"}, "no": {"least": 9}})
    of_shop, of_land = "lookup('customers', payload.shop)", "lookup('customers', payload.key)"
    fields = {"where": f"exists({of_shop})", "group_by": [f"{of_shop}.land"], "having": f"payload.total >= {of_land}.least", "set": [f"payload.name = {of_land}.name"],
              "select": [f"n = count(*) FILTER (WHERE {of_shop}.rate > 2)", f"total = sum(payload.total * {of_shop}.rate)"]}
    await shop.produce(*map(sale, "abcd"))
    shown = await shop.ask("TEST", {"flow": SALES | fields})
    assert "Italy" in json.dumps(shown), shown
    await shop.add_flow(**fields)
    await shop.has_keys(2)
    assert [(r["name"], r["n"], r["total"]) for r in await shop.results_at(1)] == [("Italy", 1, 5)]


@pytest.mark.bulk
async def test_each_message_is_stored_once_while_keys_change_and_leaders_are_killed(make_shop):
    site = await make_shop(3)
    await site.stations("orders")
    await site.stations("wide", partitions=3)
    await bucket_of(site, {})
    await site.command("flow", "add", "f", "--from", "orders", "--to", "wide", "--key", "coalesce(lookup('customers', 'salt'), '') || payload.id")
    for kill in range(3):
        leader = site.cluster[(await site.api("STREAM.INFO.orders$1"))["cluster"]["leader"]]
        site.entry = (site.nodes.index(leader) + 1) % 3
        await site.disconnect()
        await site.produce(*({"id": kill * 2000 + n} for n in range(2000)))
        await patiently(lambda salt=b"%d" % kill: site.request("$KV.customers.salt", salt))
        leader.kill()
        await site.restart(leader)
        await site.ready()
    await drained(site)
    assert sorted([json.loads(m.payload)["id"] for n in (1, 2, 3) for m in await messages_of(site, f"wide${n}")]) == list(range(6000))


@pytest.mark.bulk
async def test_restored_flow_goes_on_with_its_bucket(make_shop, shop, tmp_path):
    await bucket_of(shop, {1: {"city": "Rome"}})
    await shop.command("flow", "add", "f", *CITY, "--where", "exists(lookup('customers', payload.id))")
    await shop.produce({"id": 1})
    await drained(shop)
    await shop.change(paused=True)
    await shop.produce({"id": 2}, {"id": 1})
    await shop.command("backup", tmp_path / "saved")
    second = await make_shop()
    await second.command("restore", tmp_path / "saved")
    await second.change(paused=False)
    await drained(second)
    assert await second.stored() == [{"id": 1, "city": "Rome"}] * 2
