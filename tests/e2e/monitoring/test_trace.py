# SPDX-License-Identifier: Apache-2.0
"""`thebes trace`: the producer of a message, its state in each group, and the messages that it came from or led to."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import nth_seq, until
from support.memphis_sdks import CONFIG
from support.replicas import Nodes, lead_at, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

USERS = """authorization { users: [{user: root, password: pw}, {user: ann, password: pw},
    {user: second, password: pw, permissions: {read_stations: second}}, {user: writer, password: pw, permissions: {write_stations: "*"}}] }"""


def command(server, user="root"):
    return lambda *words, **how: thebes(*words, "--server", server.url(user, "pw"), "--timeout", "30s", **how)


def links(message, key="led_to"):
    return [(link["via"], link["station"], link["seq"]) for link in message.get(key, [])]


async def pull(nc, stream, group):
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{group}", b"1", reply=inbox.subject)
    return await inbox.next_msg(timeout=30)


async def answer(nc, message, text):
    await nc.request(message.reply, text.encode(), timeout=30)


async def configure(nc, stream, metadata=(), **settings):
    config = (await request(nc, f"STREAM.INFO.{stream}", timeout=30))["config"]
    config["metadata"].update(metadata)
    assert "error" not in await request(nc, f"STREAM.UPDATE.{stream}", {**config, **settings}, timeout=30)


@pytest.fixture
def server(make_server):
    return make_server(config=CONFIG + USERS, jetstream=True)


async def test_a_trace_has_the_producer_and_the_state_in_each_group(server, connect):
    root = command(server)
    good(root("station", "add", "orders", "--lineage", "--group", "done,busy,failed,idle"))
    nc = await connect(server, user="ann", password="pw", name="checkout")
    await nc.jetstream().publish("orders$1.final", b"order", timeout=30)
    good(root("group", "add", "orders", "late", "--from", "new"))
    await request(nc, "CONSUMER.DURABLE.CREATE.orders$1.other",
                  {"stream_name": "orders$1", "config": {"durable_name": "other", "ack_policy": "explicit", "filter_subject": "orders$1.other"}})
    delivered = await pull(nc, "orders$1", "done")
    assert not delivered.headers and delivered.data == b"order"
    await answer(nc, delivered, "+ACK")
    await answer(nc, await pull(nc, "orders$1", "busy"), "-NAK")
    await pull(nc, "orders$1", "busy")
    await answer(nc, await pull(nc, "orders$1", "failed"), "+TERM no such customer")

    (message,) = lines(root("trace", "orders", nth_seq(1), "--json"))
    assert (message["producer"]["user"], message["producer"]["client"]) == ("ann", "checkout") and message["producer"]["address"].startswith("127.0.0.1:")
    assert {g["group"]: (g["state"], g.get("deliveries")) for g in message["groups"]} == {
        "done": ("acknowledged", None), "busy": ("pending", 2), "failed": ("dead_letter", 1), "idle": ("waiting", None),
        "late": ("skipped", None), "other": ("filtered", None)}
    assert [g["member"] for g in message["groups"] if "member" in g] == [message["producer"]]
    text = good(root("trace", "orders", nth_seq(1)))
    assert "user ann, client checkout" in text and "failed: dead letter 1 (refused: no such customer), 1 delivery" in text

    server.again()
    assert lines(root("trace", "orders", nth_seq(1), "--json"))[0]["producer"] == message["producer"]
    good(root("station", "set", "orders", "--no-lineage"))
    good(root("produce", "orders", "anonymous"))
    assert "not recorded" in good(root("trace", "orders", nth_seq(2)))
    good(root("station", "purge", "orders", "-y"))
    assert lines(root("trace", "orders", nth_seq(2), "--json"))[0]["state"] == "removed"
    bad(root("trace", "orders", nth_seq(3)), 1, "has not had")
    bad(root("trace", "orders", "last"), 2, "sequence")
    bad(root("trace", "missing", "1"), 1, "missing")


async def test_headers_forge_neither_a_producer_nor_a_source(server, connect, tmp_path):
    root = command(server)
    good(root("station", "add", "orders", "--lineage", "--partitions", "2"))
    (schema := tmp_path / "order.json").write_text('{"type": "object"}')
    good(root("schema", "add", "order", schema))
    good(root("schema", "attach", "order", "orders", "--mode", "dead-letter"))
    nc = await connect(server, user="ann", password="pw")
    forged = {"$memphis_producedBy": "root", "Nats-Stream": "orders$1", "Nats-Sequence": "1", "Thebes-Dead-Letter-Stream": "orders$1"}
    for payload in (b"{}", b"[]"):
        await nc.request("orders$2.final", payload, headers=forged, timeout=30)
    stored, rejected = (lines(root("trace", "orders", f"2:{seq}", "--json"))[0] for seq in (1, 2))
    assert stored["producer"]["user"] == rejected["producer"]["user"] == "ann" and "came_from" not in stored
    assert (rejected["state"], rejected["dead_letter"]["cause"]) == ("dead_letter", "schema")
    bad(root("trace", "orders", "1"), 2, "PARTITION:SEQ")


async def make_chain(root, nc, *options):
    """first republishes to second, whose dead letter is copied to third by copy_to, and to fourth by hand."""
    for name in ("first", "second", "third", "fourth"):
        good(root("station", "add", name, "--lineage", "--group", "g", *options))
    await configure(nc, "first$1", republish={"src": "first$1.final", "dest": "second$1.final"})
    await configure(nc, "second$1", {"thebes.dead_letters.copy_to": "third$1.final"})
    for subject in ("first$1.unrelated", "first$1.unrelated", "first$1.final", "first$1.final"):
        await nc.jetstream().publish(subject, b"order", timeout=30)
    await answer(nc, await pull(nc, "second$1", "g"), "+TERM")
    await pull(nc, "third$1", "g")
    good(root("dls", "copy", "second", "fourth", "1"))


async def test_a_trace_follows_copies_in_both_directions_as_far_as_the_user_may_read(server, connect):
    root, nc = command(server), await connect(server, user="root", password="pw")
    await make_chain(root, nc)
    first, second, *copies = lines(root("trace", "first", "3", "--json"))
    assert links(first) == [("republish", "second", 1)]
    assert sorted(links(second)) == [("copy_to", "third", 1), ("dls_copy", "fourth", 1)]
    assert sorted((m["station"], m["came_from"]["station"], m["came_from"]["seq"]) for m in copies) == [("fourth", "second", 1), ("third", "second", 1)]
    backwards = lines(root("trace", "third", "1", "--json"))
    assert [(m["station"], m["seq"]) for m in backwards] == [("third", 1), ("second", 1), ("first", 3)] and backwards[2]["producer"]["user"] == "root"
    assert "led_to" not in lines(root("trace", "first", "1", "--json"))[0]

    confined = command(server, "second")
    (only,) = lines(confined("trace", "second", "1", "--json"))
    assert only["came_from"] == {"via": "republish", "hidden": True} and "led_to" not in only
    direct = await request(await connect(server, user="second", password="pw"), "THEBES.TRACE.MESSAGE.second$1", {"seq": 1})
    assert direct["groups"] and not any(name in json.dumps(direct) for name in ("first", "third", "fourth"))
    bad(confined("trace", "first", "3"), 1, "first")
    bad(command(server, "writer")("trace", "first", "3"), 1, "read station first")

    good(root("dls", "resend", "second", "1", "--to-station"))
    second = lines(root("trace", "second", "1", "--json"))[0]
    assert sorted(links(second)) == [("copy_to", "third", 1), ("dls_resend", "second", 3)] and second["groups"][0]["state"] == "finished"
    cut = lines(root("trace", "second", "1", "--json", "--search", "1"))[0]
    assert [(rest["via"], rest["from"]) for rest in cut["not_searched"]] == [("dls_resend", 3)]
    good(root("station", "rm", "first", "-y"))
    good(root("station", "add", "first"))
    assert lines(root("trace", "second", "2", "--json"))[0]["came_from"] == {"via": "republish", "removed": True}


async def test_any_node_traces_a_message_that_entered_at_a_follower(make_server, connect):
    nodes = Nodes(make_server, config=USERS).start()
    nc = await connect(nodes[0], user="ann", password="pw", name="checkout")
    await make_chain(command(nodes[0]), nc, "--replicas", "3")
    await lead_at(nc, "n1", "first$1")
    seq = (await nc.jetstream().publish("first$1.relayed", b"order", timeout=30)).seq
    nodes[1].kill()

    def trace(*words):
        code, out, _ = command(nodes[2])("trace", *words, "--json")
        return [json.loads(line) for line in out.splitlines()] if code == 0 else []

    assert until(lambda: trace("first", seq), "a new leader")[0]["producer"]["client"] == "checkout"
    until(lambda: sorted(m["station"] for m in trace("first", 3) if "error" not in m) == ["first", "fourth", "second", "third"], "the whole journey")
