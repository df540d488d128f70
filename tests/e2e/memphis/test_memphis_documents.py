# SPDX-License-Identifier: Apache-2.0
"""conf/memphis.conf, and the users of docs/operate/permissions.md, work as written. test_cli_groups.py checks the subjects of the command line."""
import asyncio
import contextlib
import re

import nats
import pytest

from support.cli_run import bad, good, thebes
from support.harness import ROOT, until
from support.memphis_sdks import CONFIG, SdkError, texts
from support.memphis_sdks import sdk as sdk  # a fixture
from support.memphis_wire import Web, Wire

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PAGE = (ROOT / "docs/operate/permissions.md").read_text()


def block(word):
    return next(text for text in re.findall(r"^```\n(.*?)^```", PAGE, re.S | re.M) if word in text)


def subjects(user, direction):
    """Returns pairs of subject and comment."""
    listed = re.search(rf"user: {user},.*?{direction}: \[(.*?)\]", PAGE, re.S)[1]
    return re.findall(r'"(.*?)"(.*)', listed)


def with_users(users, more=""):
    return CONFIG + "memphis { enabled: true }\nauthorization { " + users.replace("users: [", f"users: [ {{ user: root, password: memphis }}\n{more}", 1) + " }"


async def orders_with_billing(server, connect):
    root = Wire(await connect(server, user="root", password="memphis"))
    assert await root.schema("order", "json", '{"required":["id"]}') == "" == await root.station("orders", schema_name="order")
    await root.consumer("orders", group="billing", max_msg_deliveries=2)
    return root


async def test_the_example_configuration_serves_the_defaults_of_the_sdks(make_server, connect):
    text = (ROOT / "conf" / "memphis.conf").read_text()
    assert re.search(r"^host: 127.0.0.1\nport: 6666$", text, re.M) and text.count('"127.0.0.1:9000"') == 1
    server = make_server(config=CONFIG + text.replace(":9000", ":-1"), jetstream=True)  # flags replace the port and the store
    for user, password in (("root$1", "memphis"), ("app$1", "change me"), ("acme$2", "change me too")):
        assert (await Wire(await connect(server, user=user, password=password)).producer("app.orders"))["error"] == ""
    assert Web(server).overview("app.orders")["total_messages"] == 0


def test_rights_on_stations_serve_the_command_line(make_server):
    server = make_server(config=CONFIG + block("write_stations"), jetstream=True)
    checkout, billing = (("-s", server.url(), "--user", user, "--password", "change me") for user in ("checkout", "billing"))
    good(thebes("station", "add", "orders.eu", *checkout))
    good(thebes("produce", "orders.eu", "one", *checkout))
    assert good(thebes("consume", "orders.eu", "--group", "g", *billing)) == "one\n"
    bad(thebes("produce", "orders.eu", "two", *billing), 1, "Permissions Violation")
    bad(thebes("consume", "orders.eu", "--group", "g", *checkout), 1, "Permissions Violation")
    good(thebes("dls", "ls", "orders.eu", *billing))
    good(thebes("group", "reset", "orders.eu", "g", "--from", "first", "-y", *billing))
    good(thebes("station", "rm", "orders.eu", "-y", *checkout))
    bad(thebes("produce", "payments", "one", *checkout), 1, "Permissions Violation")


async def test_nats_clients_need_exactly_the_documented_subjects(make_server, connect):
    async def produce(nc):
        await nc.jetstream().publish("orders$1.final", b'{"id":1}', timeout=30)

    async def consume(nc):
        group = await nc.jetstream().pull_subscribe_bind("billing", "orders$1")
        await (await group.fetch(1, timeout=30))[0].ack_sync(30)

    cases, more = [], ""
    for user, action in (("nats-producer", produce), ("nats-consumer", consume)):
        cases.append((user, action, None))
        for direction in ("publish", "subscribe"):
            for subject, _ in subjects(user, direction):
                cases.append((f"lacks{len(cases)}", action, subject))
                entry = re.search(rf"{{ user: {user},.*?}} }}", PAGE, re.S)[0]
                more += entry.replace(user, cases[-1][0]).replace(f'"{subject}"', '"unused"') + "\n"
    server = make_server(config=with_users(block("nats-producer"), more), jetstream=True)
    root = await orders_with_billing(server, connect)
    for user, action, lacking in cases:
        errors = asyncio.Queue()
        await produce(root.nc)
        nc = await connect(server, user=user, password="change me", error_cb=errors.put)
        task = asyncio.create_task(action(nc))
        if lacking:
            assert "permissions violation" in str(await asyncio.wait_for(errors.get(), 30))
            task.cancel()
        with contextlib.suppress(asyncio.CancelledError, nats.errors.TimeoutError) if lacking else contextlib.nullcontext():
            await task
        await nc.close()


@pytest.mark.other_client
async def test_the_sdks_need_exactly_the_documented_subjects(sdk, make_server, connect):
    server = make_server("-V", config=with_users(block("sdk-producer")), jetstream=True)
    root = await orders_with_billing(server, connect)
    await root.nc.subscribe("$JS.API.DLS.>")  # puts the server's own requests into the trace
    await root.nc.flush(30)

    def produce(client):
        producer = client.producer(station="orders")
        producer.produce(values=[{"id": 1}, {"id": 2}])
        with pytest.raises(SdkError, match="Schema validation has failed"):
            producer.produce(values=[{}])
        producer.destroy()

    def consume(client):
        consumer = client.consumer(station="orders", group="billing")
        first, second = consumer.take(2)
        assert "1" in texts([first])[0]
        first.ack()
        with pytest.raises(SdkError) if sdk.language == "python" else contextlib.nullcontext():
            second.dead_letter(reason="why")
        consumer.destroy()

    for user, action in (("sdk-producer", produce), ("sdk-consumer", consume)):
        start = len(server.log_text())
        action(sdk.connect(server, user=user, password="change me"))
        for direction, verbs in (("publish", "H?PUB|MSG"), ("subscribe", "SUB")):
            for subject, comment in subjects(user, direction):
                if not comment or sdk.language in comment:
                    used = re.compile(rf"\[(?:{verbs}) {re.escape(subject.rstrip('>'))}")
                    until(lambda: used.search(server.log_text(), start), f"a use of {subject} by {user}")
    assert "Violation" not in server.log_text() and "not allowed" not in server.log_text()
    assert await root.groups("orders$1") == ["billing"]


def test_the_checklist_names_existing_tests():
    code = "".join(path.read_text() for path in (ROOT / "tests" / "e2e").rglob("test_*.py"))
    checklist = (ROOT / "tests" / "e2e" / "memphis" / "CHECKLIST.md").read_text()
    assert [name for name in re.findall(r"`((?:test|check)_\w+)`", checklist) if f"def {name}(" not in code] == []
    rows = ", ".join(re.findall(r"^\| ([\d, ]+) \|", checklist, re.M))
    assert sorted(map(int, rows.split(", "))) == list(range(1, 57))
