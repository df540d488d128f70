# SPDX-License-Identifier: Apache-2.0
"""Monitoring shows a user nothing that a deny entry hides."""
import json

import pytest

from support.cli_run import good, thebes
from support.harness import eventually
from support.replicas import Nodes, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

DENIED = {"no_key": "$JS.API.DIRECT.GET.S.s.secret", "no_letters": "$JS.API.DLS.>", "no_groups": "$JS.API.CONSUMER.LIST.S",
          "no_clients": "$JS.API.THEBES.CLIENTS.>", "other": "elsewhere"}
USERS = "authorization { users: [{user: root, password: pw}, %s] }" % ", ".join(
    f'{{user: {user}, password: pw, permissions: {{publish: {{deny: "{subject}"}}}}}}' for user, subject in DENIED.items())


async def hold_a_message(nc):
    await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"]}, timeout=30)
    await request(nc, "CONSUMER.DURABLE.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}}, timeout=30)
    await nc.request("s.secret", b"x", timeout=30)
    await nc.request("$JS.API.CONSUMER.MSG.NEXT.S.C", b"1", timeout=30, old_style=True)


async def test_trace_and_doctor_follow_deny_entries(make_server, connect):
    server = make_server(config=USERS, jetstream=True)
    users = {user: await connect(server, user=user, password="pw") for user in ("root", *DENIED)}
    await hold_a_message(users["root"])

    async def names_member(user):
        return "of user root" in json.dumps(await request(users[user], "THEBES.DOCTOR", {"stuck_after": 1}, timeout=30))

    await eventually(lambda: names_member("root"), bool, "the stuck group")
    assert {user for user in DENIED if not await names_member(user)} == {"no_groups", "no_clients"}
    for form in ("JOURNEY", "MESSAGE"):
        refused = {user for user in DENIED if "error" in await request(users[user], f"THEBES.TRACE.{form}.S", {"seq": 1}, timeout=30)}
        assert refused == {"no_key", "no_letters"}


async def test_answers_to_the_server_reach_no_subscriber_and_no_stream(make_server, connect):
    three = Nodes(make_server).start()
    clients = [await connect(three[i]) for i in range(3)]
    await hold_a_message(clients[0])
    assert "error" not in await request(clients[0], "STREAM.CREATE.TAP", {"name": "TAP", "subjects": ["_GR_.>"]}, timeout=30)
    seen = []

    async def note(message):
        seen.append(message.subject)

    for nc in clients:
        await nc.subscribe("_GR_.>", cb=note)
        await nc.flush()
    for i in range(3):
        for words in (("trace", "S", "1"), ("clients", "ls"), ("station", "info", "S")):
            good(thebes(*words, "--server", three[i].url(), "--timeout", "30s"))
    assert (await request(clients[0], "STREAM.INFO.TAP", timeout=30))["state"]["messages"] == 0
    for nc in clients:
        await nc.drain()
    assert seen == []
