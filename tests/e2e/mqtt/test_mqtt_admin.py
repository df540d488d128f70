# SPDX-License-Identifier: Apache-2.0
"""`thebes mqtt` and its routes: retained messages, the filters and the queue of a session, and the removal of many."""
import base64
import json
import urllib.error
import urllib.parse
import urllib.request

import pytest

from mqtt_wire import NO_LOCAL, PUBACK, PUBLISH, PUBREC, PUBREL, port_config
from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.replicas import Nodes, request

pytestmark = pytest.mark.thebes
WEB = 'web { listen: "127.0.0.1:-1" }\n'
ACCOUNTS = """accounts { A { jetstream: enabled, users: [{ user: a, password: a }, { user: other, password: other },
                   { user: narrow, password: narrow, permissions: { subscribe: { deny: "secret.>" } } }] },
               B { jetstream: enabled, users: [{ user: b, password: b }] } }
"""


def mqtt(server, *words, user=None):
    return thebes("mqtt", *words, "--server", server.url(user, user) if user else server.url())


def listed(server, member, *words, **how):
    return [row.get(member) for row in lines(mqtt(server, *words, "--json", **how))]


def rest(server, method, route, user=None, **query):
    """Returns the status and the body."""
    headers = {"Authorization": "Basic " + base64.b64encode(f"{user}:{user}".encode()).decode()} if user else {}
    call = urllib.request.Request(f"{server.web}/api/v1/mqtt/{route}?{urllib.parse.urlencode(query)}", method=method, headers=headers)
    try:
        with urllib.request.urlopen(call, timeout=60) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as refusal:
        with refusal:
            return refusal.code, json.load(refusal)


def audited(server, action, **how):
    url = server.url(how["user"], how["user"]) if how else server.url()
    return until(lambda: [e["details"] for e in lines(thebes("audit", "--json", "--server", url)) if e["action"] == action], action)


def leave_session(join, server, name, *filters, **options):
    device = join(server, name, keep=True, **options)
    if filters:
        device.subscribe(*filters)
    device.disconnect()


def publish_all(client, messages, **options):
    for start in range(0, len(messages), 500):
        part = messages[start:start + 500]
        client.send(b"".join(client.message(topic, payload, 1, **options) for topic, payload in part))
        assert all(client.expect(PUBACK).reason < 0x80 for _ in part)


def test_retained_messages_are_listed_shown_and_deleted(serve, join):
    server = serve(WEB)
    assert good(mqtt(server, "retained")) == "no retained messages\n"
    client, image, state = join(server), bytes(range(256)) * 8, "$SYS/broker/connection/site/state"
    for topic, payload in ("plant/b", "two"), ("plant", "one"), ("plant/v1.2/ /x", "ü" * 100), ("yard", image), (state, "1"):
        client.publish(topic, payload, retain=True, content_type="a/b", user=("Unit", "K"), expiry=3600)
    server.again()  # the payloads are on disk only

    assert listed(server, "topic", "retained") == [state, "plant", "plant/b", "plant/v1.2/ /x", "yard"]
    assert listed(server, "payload", "retained", "plant/#") == ["one", "two", "ü" * 64]
    assert "(binary)" in good(mqtt(server, "retained", "+"))
    status, page = rest(server, "GET", "retained", filter="#", offset=1, limit=2)
    assert (status, page["total"], [m["topic"] for m in page["messages"]]) == (200, 4, ["plant/b", "plant/v1.2/ /x"])
    shown, = lines(mqtt(server, "get", "plant/v1.2/ /x", "--json"))
    assert (shown["payload"], shown["qos"], shown["headers"], "expires" in shown) == ("ü" * 100, 1, {"Content-Type": ["a/b"], "Unit": ["K"]}, True)
    assert thebes("mqtt", "get", "yard", "--raw", "--server", server.url(), input=b"", text=False) == (0, image, b"")
    assert base64.b64decode(rest(server, "GET", "retained/message", topic="yard")[1]["payload"]) == image
    bad(mqtt(server, "get", "plant/c"), 1, "no retained message")
    bad(mqtt(server, "get", "plant/#"), 1, "without + and #")
    bad(mqtt(server, "clear", "plant#", "-y"), 1, "filter is invalid")
    bad(mqtt(server, "clear", "", "-y"), 1, "give a topic")
    bad(mqtt(server, "clear", "#"), 2, "give -y")

    assert good(mqtt(server, "clear", "plant/#", "--dry-run")) == "would delete 3 retained messages\n"
    assert good(mqtt(server, "clear", "plant/#", "-y")) == "deleted 3 retained messages\n"
    assert audited(server, "delete_retained") == ["filter plant/#, deleted 3"]
    assert rest(server, "DELETE", "retained", filter=state)[1]["deleted"] == 1
    server.again()
    late = join(server)
    late.subscribe("+", "plant/#", state)
    assert [m.topic for m in late.drain()] == ["yard"]


def test_session_shows_its_filters_and_its_queue_unchanged(serve, join):
    server = serve(WEB)
    sender, device = join(server), join(server, "lamp", keep=True, window=2, will=("lamp/gone", "x"))
    device.subscribe(("orders/#", 2 | NO_LOCAL), "alarms", subscription=7)
    leave_session(join, server, "worker", "$share/g/orders/#")
    for n in range(4):
        sender.publish(f"orders/{n}", f"order {n}", 2)
    device.ack(PUBREC, device.expect(PUBLISH).id)
    device.expect(PUBREL)

    info, = lines(mqtt(server, "info", "lamp", "--json"))
    assert (info["state"], info["queued"], info["will_topic"]) == ("connected", 4, "lamp/gone")
    assert [(f["filter"], f["qos"], f["no_local"], f["id"]) for f in info["filters"]] == [("alarms", 1, False, 7), ("orders/#", 2, True, 7)]
    assert "orders/#" in good(mqtt(server, "info", "lamp")) and rest(server, "GET", "session", client_id="lamp", offset=1)[1]["filters"] == info["filters"][1:]
    assert [(m["state"], m.get("payload")) for m in lines(mqtt(server, "queue", "lamp", "--json"))] == [
        ("received", None), ("sent", "order 1"), ("waiting", "order 2"), ("waiting", "order 3")]
    assert [m["topic"] for m in rest(server, "GET", "session/queue", client_id="lamp", offset=1, limit=2)[1]["messages"]] == ["orders/1", "orders/2"]
    assert listed(server, "topic", "queue", "$share/g/orders/#") == [f"orders/{n}" for n in range(4)]
    assert rest(server, "GET", "sessions", state="offline")[1]["total"] == 1
    bad(mqtt(server, "queue", "lamp", "nobody"), 1, "no MQTT session")
    bad(mqtt(server, "queue", "nothing"), 1, "give the user")
    assert join(server, "worker", keep=True).payloads() == [f"order {n}" for n in range(4)]


def test_rest_removals_need_a_confirmation_and_leave_what_came_after_their_preview(serve, join):
    server = serve(WEB)
    client = join(server)
    leave_session(join, server, "early", "orders")
    client.publish("orders", "x")
    publish_all(client, [("plant/1", "x"), ("plant/2", "x")], retain=True)
    removals = [("POST", "sessions/prune", {}, "sessions", 1), ("DELETE", "retained", {"filter": "plant/#"}, "deleted", 2)]
    assert rest(server, "DELETE", "sessions", client_id="early")[0] == 409
    assert [rest(server, method, route, **query)[0] for method, route, query, *_ in removals] == [409, 409]
    plans = [rest(server, method, route, dry_run="true", **query)[1]["plan"] for method, route, query, *_ in removals]

    leave_session(join, server, "late", "orders")
    publish_all(client, [("plant/3", "x")], retain=True)
    for (method, route, query, member, count), plan in zip(removals, plans, strict=True):
        assert rest(server, method, route, accept_loss="true", expected_plan="x", **query)[0] == 400
        assert rest(server, method, route, accept_loss="true", expected_plan=plan, **query)[1][member] == count
    assert listed(server, "topic", "retained") == ["plant/3"] and "late" in listed(server, "client_id", "ls")


def test_prune_ends_only_the_chosen_sessions(serve, join):
    server = serve(ACCOUNTS + WEB)
    for name, user in ("lamp-1", "a"), ("lamp-2", "a"), ("lamp-1", "other"), ("valve", "a"), ("lamp-1", "b"):
        leave_session(join, server, name, "orders", user=user)
    online = join(server, "lamp-3", user="a", keep=True)
    online.publish("orders", "off")

    def prune(*words):
        return good(mqtt(server, "prune", *words, user="a")).strip()

    assert prune("--dry-run") == "would end 4 sessions, and discard 4 messages"
    assert prune("--offline-for", "1h", "--dry-run") == "would end 0 sessions, and discard 0 messages"
    assert prune("lamp-", "a", "-y") == "ended 2 sessions, and discarded 2 messages"
    assert audited(server, "remove_sessions", user="a") == ["prefix lamp-, user a, sessions 2, discarded 2"]
    assert listed(server, "client_id", "ls", user="a") == ["lamp-3", "valve", "lamp-1"]
    assert rest(server, "POST", "sessions/prune", "a", connected="true", offline_for="1h")[0] == 400
    assert rest(server, "POST", "sessions/prune", "a", prefix="lamp", connected="true")[0] == 409
    assert rest(server, "POST", "sessions/prune", "a", prefix="lamp", connected="true", accept_loss="true")[1]["sessions"] == 2
    assert online.last_words() == 0x98
    server.again()
    assert (listed(server, "client_id", "ls", user="a"), listed(server, "queued", "ls", user="b")) == (["valve"], [0])


async def test_only_management_users_of_the_account_see_topics_and_payloads(serve, join, connect):
    server = serve(ACCOUNTS + WEB)
    leave_session(join, server, "lamp", "secret/#", user="a")
    join(server, user="a").publish("secret/plan", "hidden", retain=True)
    narrow, admin = await connect(server, user="narrow", password="narrow"), await connect(server, user="a", password="a")
    advisories = await narrow.subscribe("$JS.EVENT.ADVISORY.API")
    await narrow.flush()

    session = {"client_id": "lamp", "user": "a"}
    for verb, body in ("RETAINED", {"filter": "secret/#"}), ("SHOW", {"topic": "secret/plan"}), ("INFO", session), ("QUEUE", session):
        assert "secret/" in json.dumps(await request(admin, f"THEBES.MQTT.{verb}.mqtt~store", body))
        advisory = (await advisories.next_msg(60)).data.decode()
        assert verb in advisory and "secret" not in advisory and "hidden" not in advisory

    for method, route, query in (("GET", "retained", {}), ("GET", "retained/message", {"topic": "secret/plan"}), ("GET", "session", {"client_id": "lamp"}),
                                 ("GET", "session/queue", {"client_id": "lamp"}), ("DELETE", "retained", {"filter": "#"}), ("POST", "sessions/prune", {})):
        assert rest(server, method, route, "narrow", **query)[0] == 403
        assert "hidden" not in json.dumps(rest(server, method, route, "b", **query))
    assert listed(server, "payload", "retained", user="a") == listed(server, "payload", "queue", "lamp", "a", user="a") == ["hidden"]


def test_long_lists_come_in_pages_through_any_node(make_server, join):
    nodes = Nodes(make_server, config="max_payload: 64KB\nstations { default_replicas: 3 }\n" + port_config()).start()
    topics = [f"plant/{n * 7919 % 2500}/status" for n in range(2500)]
    leave_session(join, nodes[0], "lamp", "plant/#", *(f"filter/{n}" for n in range(1200)))
    publish_all(join(nodes[1]), [(topic, topic * 10) for topic in topics], retain=True)

    assert listed(nodes[0], "topic", "retained") == sorted(topics)
    assert listed(nodes[1], "topic", "queue", "lamp") == topics
    assert len({f["filter"] for f in lines(mqtt(nodes[2], "info", "lamp", "--json"))[0]["filters"]}) == 1201
    assert lines(mqtt(nodes[2], "clear", "plant/+/status", "-y", "--json")) == [{"deleted": 2500}]
    assert lines(mqtt(nodes[0], "prune", "-y", "--json")) == [{"sessions": 1, "discarded": 2500}]

    nodes[lines(thebes("station", "info", "mqtt~store", "--json", "--server", nodes[0].url()))[0]["cluster"]["leader"]].again()
    survivor = join(nodes[0], "lamp", keep=True)
    survivor.subscribe("#")
    assert not survivor.connack.present and survivor.drain() == []


@pytest.mark.bulk
@pytest.mark.release
def test_100000_retained_messages_are_listed_and_deleted(make_server, join):
    server = make_server(jetstream=True, config=port_config())
    topics = [f"plant/{n % 100}/{n}" for n in range(100000)]
    publish_all(join(server), [(topic, "online") for topic in topics], retain=True)
    assert listed(server, "topic", "retained") == sorted(topics)
    assert good(mqtt(server, "clear", "#", "-y")) == "deleted 100000 retained messages\n"


def test_devices_are_producers_of_the_stations_that_take_their_topics(serve, join):
    server = serve()
    good(thebes("station", "add", "readings", "--subjects", "plant.>", "--server", server.url()))
    join(server, "elsewhere").publish("yard/heat", "1")
    for name, qos in ("sure", 1), ("quick", 0):
        device = join(server, name)
        device.publish("plant/heat", "21", qos)
        device.sync()
    device.disconnect()
    producers = lines(thebes("clients", "ls", "readings", "--json", "--server", server.url()))
    assert [(p["name"], p["role"], p["connected"]) for p in producers] == [("sure", "producer", True), ("quick", "producer", False)]
