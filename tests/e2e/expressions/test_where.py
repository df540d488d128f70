# SPDX-License-Identifier: Apache-2.0
"""Groups and searches with a condition."""
import json

import nats
import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import binary_under_test, eventually, until
from support.releases import earlier_releases
from support.replicas import Nodes, lead_at, publish, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

BIG = "payload.total > 100"
ORDERS = ['{"total":50}', '{"total":150}', "not JSON", '{"total":100.01}', "{}", '{"total":"500"}']
MATCHES = [ORDERS[1], ORDERS[3]]


@pytest.fixture
def server(make_server):
    return make_server(*WEB, "-m", "-1", jetstream=True)


async def put_consumer(nc, where, **config):
    config = {"durable_name": "g", "ack_policy": "explicit", "metadata": {"thebes.where": where}, **config}
    return await request(nc, "CONSUMER.CREATE.S.g", {"stream_name": "S", "config": config}, timeout=30)


async def take(nc):
    """Returns all messages that can be delivered now."""
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.g", b'{"batch":1000,"no_wait":true}', reply=inbox.subject)
    got = []
    while (m := await inbox.next_msg(timeout=30)).reply:
        got.append(m)
    return got


def test_a_group_gets_what_matches_and_acknowledges_the_rest(server, run):
    def info():
        return lines(run("group", "info", "orders", "big", "--json"))[0]

    def consumed(*words):
        return sorted(good(run("consume", "orders", *words)).splitlines())

    good(run("station", "add", "orders", "--partitions", "2"))
    good(run("produce", "orders", input="\n".join(ORDERS)))
    code, _, err = run("group", "add", "orders", "big", "--where", "payload.total > AND")
    assert (code, err) == (2, "thebes: --where: column 17: expected a value, found AND\n  payload.total > AND\n                  ^\n")
    good(run("group", "add", "orders", "big", "--where", BIG))
    bad(run("group", "add", "orders", "big", "--where", "TRUE"), 1, "other settings")
    bad(run("consume", "orders", "--group", "big", "--where", "TRUE"), 1, "another filter")
    assert info()["lag"] == len(ORDERS)
    assert consumed("--group", "big") == consumed("--where", BIG) == sorted(MATCHES)
    assert {"lag": 0, "unacknowledged": 0, "deliveries": 2, "unevaluated": 2, "where": BIG}.items() <= info().items()
    assert 'thebes_group_unevaluated_total{' in Web(server.monitoring).get("/metrics").body.decode()
    server.stop()
    server.start()
    assert (info()["lag"], info()["unevaluated"]) == (0, 2)

    web, path = Web(server), "stations/orders/groups/big"
    assert web.patch(path, json={"where": "1 +"}).message == "where: column 4: expected a value, found the end"
    assert web.patch(path, json={"where": "payload LIKE 'not%'"}).json["where"] == "payload LIKE 'not%'"
    good(run("group", "reset", "orders", "big", "--from", "first", "-y"))
    assert consumed("--group", "big") == ["not JSON"]
    assert "where" not in lines(run("group", "set", "orders", "big", "--where", "", "--json"))[0]

    found = web.get("stations/orders/messages", params={"where": BIG})
    assert sorted(m["payload"] for m in found.json["messages"]) == sorted(MATCHES)
    refused = web.get("stations/orders/messages", params={"where": "subject = 1"})
    assert (refused.status, refused.message) == (400, "where: column 11: expected text, found a number")


def test_ilike_and_the_text_search_find_each_spelling(server, run):
    cities = [r'{"city":"K\u00f6ln"}', '{"city":"KÖLN"}', r'{"city":"Bonn","path":"a\/b"}', '{"city":"Koln"}']
    good(run("station", "add", "visits"))
    good(run("produce", "visits", "-H", "City: MÜNCHEN", input="\n".join(cities)))

    def found(**params):
        return sorted(m["payload"] for m in Web(server).get("stations/visits/messages", params=params).json["messages"])

    assert found(text="köln") == found(where="payload.city ILIKE 'köln'") == sorted(cities[:2])
    assert found(text="A/B") == found(text='"bonn",') == [cities[2]]
    assert found(header="City:münchen") == sorted(cities)
    assert good(run("consume", "visits", "--group", "g", "--where", "payload.city ILIKE 'köln'")).splitlines() == cities[:2]


@pytest.mark.parametrize("release", earlier_releases("THEBES_UNSUPPORTED_BIN"))
def test_a_job_that_ilike_has_skipped_before_an_upgrade_stays_in_its_queue(make_server, release):
    server = make_server(jetstream=True, binary=release)

    def run(*words):
        return good(thebes(*words, "--server", server.url(), executable=server.binary))

    run("queue", "add", "jobs")
    run("group", "set", "jobs", "workers", "--where", "payload.city ILIKE 'köln'")
    run("group", "add", "jobs", "audit")
    skipped, old, new = '{"city":"KÖLN"}', '{"city":"köln"}', '{"city":"KÖLN","new":true}'
    for job in skipped, old:
        run("produce", "jobs", job)
    assert run("consume", "jobs", "--group", "workers").split() == [old]
    server.stop()

    server.binary = binary_under_test()
    server.start()
    run("produce", "jobs", new)
    assert run("consume", "jobs", "--group", "workers").split() == [new]
    run("group", "rm", "jobs", "audit", "-y")
    until(lambda: len(run("tail", "jobs", "--json").splitlines()) < 2, "the removal of the finished jobs")
    assert run("tail", "jobs", "--raw") == skipped


async def test_skipped_messages_leave_a_station_with_retention_ack_on_all_replicas(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    js = nc.jetstream(timeout=30)

    async def stored():
        return (await js.stream_info("S")).state.messages

    await js.add_stream(name="S", subjects=["s"], retention="interest", num_replicas=3, metadata={"thebes.dead_letters": "on"})
    assert "error" not in await put_consumer(nc, BIG)
    await lead_at(nc, "n0")
    for order in ORDERS:
        await publish(js, "s", order, timeout=10)
    first, second = await take(nc)
    assert [first.data.decode(), second.data.decode()] == MATCHES
    await nc.request(first.reply, b"+TERM", timeout=30)
    await eventually(stored, lambda count: count == 1, "only the unacknowledged message")
    await lead_at(nc, "n1")
    info = await request(nc, "CONSUMER.INFO.S.g", timeout=30)
    assert [info[name] for name in ("num_pending", "num_ack_pending", "num_dead_letters", "num_unevaluated")] == [0, 1, 3, 2]
    await nc.request(second.reply, b"+ACK", timeout=30)
    assert await stored() == 0 and await take(nc) == []


async def test_filters_in_the_metadata_of_any_consumer(nc, run):
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"], retention="workqueue")
    assert "work-queue retention" in (await put_consumer(nc, BIG))["error"]["description"]
    await js.delete_stream("S")

    await js.add_stream(name="S", subjects=["s"], max_msgs=2, metadata={"thebes.dead_letters": "on"})
    assert (await put_consumer(nc, "payload."))["error"]["description"].startswith("metadata thebes.where: column 9: ")
    assert "error" not in await put_consumer(nc, BIG)
    pushed = await js.subscribe("s", config=nats.js.api.ConsumerConfig(metadata={"thebes.where": BIG}, ack_policy="none"), manual_ack=True)
    for order in ORDERS:
        await js.publish("s", order.encode())
        if order in MATCHES:
            assert (await pushed.next_msg(timeout=30)).data.decode() == order
    # The group g has not looked at the four messages that expired. When they are resent, it skips one, and its filter fails for another.
    good(run("dls", "resend", "S", "--all", "--group", "g", "--no-wait"))
    await eventually(lambda: request(nc, "CONSUMER.INFO.S.g", timeout=30), lambda info: info.get("num_resent") == 4, "four resent letters")
    assert [m.data.decode() for m in await take(nc)] == MATCHES
    await eventually(lambda: request(nc, "CONSUMER.INFO.S.g", timeout=30), lambda info: info["num_dead_letters"] == 4, "two letters in delivery, and those of the two failures")


@pytest.mark.bulk
def test_a_costly_search_returns_short_pages_and_misses_nothing(server, run):
    good(run("station", "add", "wide"))
    good(run("produce", "wide", input="\n".join(json.dumps({"n": n, "a": [1] * 200}) for n in range(60))))
    where = "ALL(a IN payload.a WHERE a = ALL(payload.a)) AND payload.n % 2 = 0"
    for direction in ("forward", "backward"):
        params, found = {"where": where, "direction": direction}, []

        def is_read(params=params, found=found):
            page = Web(server).get("stations/wide/messages", params=params).json
            found += [json.loads(m["payload"])["n"] for m in page["messages"]]
            params["cursor"] = page["next"]
            return page["is_end"]

        until(is_read, "the last page", seconds=300)
        assert found == sorted(range(0, 60, 2), reverse=direction == "backward")


@pytest.mark.bulk
def test_more_skips_than_may_be_in_flight(run):
    good(run("station", "add", "jobs", "--retention", "ack", "--no-needs-group"))
    good(run("group", "add", "jobs", "last", "--where", "payload = 30000", "--ordered-by", "subject"))
    good(run("produce", "jobs", input="\n".join(map(str, range(1, 30001)))))
    assert good(run("consume", "jobs", "--group", "last", "--timeout", "60s")) == "30000\n"
    assert lines(run("station", "info", "jobs", "--json"))[0]["state"]["messages"] == 0
