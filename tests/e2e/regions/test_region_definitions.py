# SPDX-License-Identifier: Apache-2.0
"""Flows, connectors and alerts in a copy; accounts of an operator."""
import asyncio
import base64
import json

import pytest

from connectors.connector_tools import PASSWORD as REDIS_PASSWORD
from connectors.connector_tools import Redis
from monitoring.targets import Hooks
from support.cli_run import bad, good, thebes
from support.harness import eventually, free_port, until
from support.jwt_tools import JETSTREAM, Account, Operator, User
from support.region_sites import READ_ONLY, become_equal, messages_of

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

KEY = f'backup_key: "{"k" * 32}"'


async def definitions(side, **wanted):
    def states(status):
        return {row["name"]: row["state"] for row in status.get("definitions", [])}
    await side.status(lambda status: status["settled"] and states(status) == wanted, f"the definitions {wanted}")


async def flow(side, name, **wanted):
    return await eventually(lambda: side.ask(f"THEBES.FLOW.INFO.{name}"), lambda info: wanted.items() <= info.items(), f"{wanted} of flow {name}")


async def test_flows_and_alerts_run_in_the_writable_region_alone(make_region):
    east, west = [await make_region(name, more=KEY) for name in ("east", "west")]
    for name in "in", "out":
        await east.add(name)
    await east.add_group("in", "idle")
    with Hooks() as hooks:
        def alert(side, name, *triggers):
            good(side.run("alert", "add", name, *triggers, "--interval", "100ms", "--webhook", hooks.url(name)))
        alert(east, "lag", "--on", "lag", "--lag", "3", "--group", "idle")
        alert(east, "copy", "--on", "region")
        alert(west, "disk", "--on", "node-down")
        good(east.run("flow", "add", "f", "--from", "in", "--to", "out", "--subject", "out.a"))
        good(east.run("flow", "add", "gone", "--from", "in", "--to", "out", "--subject", "out.b", "--paused"))
        await west.follow(east)
        await definitions(west, f="copied", gone="copied", lag="copied", disk="own")
        good(east.run("flow", "rm", "gone", "-y"))
        good(east.run("flow", "set", "f", "--where", "payload <> '2'"))
        await eventually(lambda: flow(west, "f", state="paused", standby=True), lambda info: "where" in info["definition"], "the change")
        await definitions(west, f="copied", lag="copied", disk="own")
        for subject, body in [("THEBES.FLOW.SET.f", {"paused": True}), ("THEBES.FLOW.DELETE.f", None), ("THEBES.OBJECT.DELETE.alert.lag", None)]:
            assert await west.refusal(subject, body) == READ_ONLY, subject
        await east.fill("in.a", range(4))
        await flow(east, "f", lag=0, read=4)
        hooks.changes("lag", 1)
        assert [copy["name"] for copy in (await east.status(lambda s: s["copies"]))["copies"]] == ["west"]

        async def standing_by(side):
            return {row["name"] for row in (await side.do("THEBES.OBJECT.STATUS.alert"))["objects"] if row.get("standby")}
        assert (await standing_by(east), await standing_by(west), len(hooks.changes("lag"))) == (set(), {"lag"}, 1)
        assert "nothing is missing" in good(west.run("region", "promote"))
        assert (await standing_by(east), await standing_by(west)) == ({"lag"}, set())
        hooks.changes("lag", 2)  # with the secret URL
    await west.fill("in.a", [4])
    await flow(west, "f", state="running", lag=0, read=1)
    await flow(east, "f", standby=True)
    await east.follow(west)
    await definitions(east, f="copied", lag="copied", copy="own")
    await become_equal(east, west, "out")
    assert len(await messages_of(east.nc, "out")) == 4


@pytest.mark.bulk
async def test_alerts_flows_and_sinks_continue_after_a_switch_back(make_region, tmp_path):
    east, west = [await make_region(name, more=KEY) for name in ("east", "west")]
    for name in "in", "out", "logs":
        await east.add(name)
    await east.add_group("in", "idle")
    await east.add_group("logs", "idle")
    with Hooks() as hooks, Redis(tmp_path) as redis:
        for name in "in", "logs":
            good(east.run("alert", "add", name, "--on", "lag", "--lag", "2", "--station", name, "--group", "idle", "--interval", "100ms",
                          "--webhook", hooks.url(name)))
        good(east.run("connector", "add", "cache", redis.url, "--secret-file", "-", input=REDIS_PASSWORD))
        good(east.run("flow", "add", "f", "--from", "in", "--to", "out", "--subject", "out.a"))
        good(east.run("flow", "add", "sink", "--from", "in", "--to", "cache:out"))
        await west.follow(east, stations=["in", "out"])
        await definitions(west, **dict.fromkeys(["in", "cache", "f", "sink"], "copied"))
        for turn, (side, other) in enumerate([(east, west), (west, east)] * 2):
            if turn > 1:
                await side.follow(other, stations=["in", "out"])
            if turn > 0:
                await side.promote()
            await side.fill("in.a", [2 * turn, 2 * turn + 1])
            for name in "f", "sink":
                await flow(side, name, state="running", lag=0)
                await flow(other, name, standby=True)
            await eventually(lambda: asyncio.to_thread(hooks.changes, "in"), lambda found, turn=turn: [c["state"] for c in found].count("firing") == turn + 1,
                             "the alert of the writable region")
            assert [base64.b64decode(m["data"]) for m in await messages_of(side.nc, "out")] == [b"%d" % n for n in range(2 * turn + 2)]
        assert len(redis.entries("out")) == 8
        await east.fill("logs.a", range(2))  # it is not copied, so the fence has left its alert running
        hooks.changes("logs", 1)


@pytest.mark.bulk
async def test_a_source_continues_from_the_copied_inbox_with_a_secret_that_is_given_here(east, west, tmp_path):
    good(east.run("station", "add", "out", "--retention", "ack"))  # without a group, the flow keeps its messages in the inbox
    with Redis(tmp_path) as redis:
        good(east.run("connector", "add", "cache", redis.url, "--secret-file", "-", input=REDIS_PASSWORD))
        good(east.run("alert", "add", "hook", "--on", "lag", "--webhook", "http://127.0.0.1:1/secret-path"))
        good(east.run("flow", "add", "f", "--from", "cache:in", "--to", "out"))
        redis.add("in", range(3))
        await flow(east, "f", lag=3)
        await west.follow(east)
        await definitions(west, cache="lacks_secrets", f="copied", hook="missing")
        bad(west.run("connector", "set", "cache", "redis://127.0.0.1:1"), 1, "read-only")
        good(west.run("connector", "set", "cache", "--secret-file", "-", input=REDIS_PASSWORD))
        await definitions(west, cache="copied", f="copied", hook="missing")
        assert "alert hook is missing here" in good(west.run("region", "promote"))
        assert not (await east.do("THEBES.OBJECT.STATUS.alert"))["objects"][0].get("standby")
        redis.cli("XTRIM", "in", "MAXLEN", "0")
        got = []
        for side, other, numbers in ((west, east, range(3, 6)), (east, west, range(6, 9))):
            if side is east:
                await east.follow(west)
                await east.promote()
            redis.add("in", numbers)
            good(side.run("group", "add", "out", "g"))
            until(lambda side=side, numbers=numbers: got.extend(good(side.run("consume", "out", "--group", "g")).split()) or len(got) >= numbers.stop, "the messages")
            await flow(side, "f", lag=0)
            await flow(other, "f", standby=True)
    assert got == [str(n) for n in range(9)]
    assert "secret-path" not in west.server.log_text() + json.dumps(await west.status())


@pytest.mark.bulk
async def test_a_copied_flow_has_the_rights_of_its_owner_and_takes_its_function_along(make_region, tmp_path):
    east, west = [await make_region(name, more="functions { enabled: true }") for name in ("east", "west")]
    (source := tmp_path / "same.py").write_text("def handler(payload, headers, inputs):\n    return payload, headers\n")
    for name in "orders", "out", "logs":
        good(east.run("station", "add", name))
    await east.do("USER.ADD", {"name": "ann", "password": "ann-secret", "read_stations": ["orders"], "write_stations": ["out"]})
    good(east.run("function", "add", "same", source))
    good(east.run_as("ann", "ann-secret", "flow", "add", "f", "--from", "orders", "--to", "out"))
    good(east.run("flow", "add", "stays", "--from", "logs", "--to", "out", "--paused"))
    await west.follow(east, stations=["orders", "out"])
    await definitions(west, f="copied", same="copied")
    assert (await west.do("THEBES.OBJECT.LIST.function_source"))["total"] == 1
    bad(west.run("function", "rm", "same", "-y"), 1, "read-only")
    await east.do("USER.UPDATE", {"name": "ann", "read_stations": ["nothing"]})
    await west.promote()
    assert "ann" in (await flow(west, "f", state="waiting", changed_by="ann"))["trouble"]
    assert "standby" not in await flow(east, "stays")


@pytest.mark.bulk
async def test_the_account_of_an_operator_is_followed(make_server, tmp_path):
    operator = Operator()
    account = Account(operator, limits=JETSTREAM)
    admin, app = User(account, "admin").creds(tmp_path), User(account, "app", pub={"deny": ["x"]}).creds(tmp_path)
    port = free_port()
    east, west = (make_server(jetstream=True, config=operator.config(account) + more) for more in
                  (f'leafnodes {{ listen: "127.0.0.1:{port}", no_advertise: true }}', 'outbound_allow: ["127.0.0.1"]'))

    def run(server, *words, creds=admin):
        return thebes(*words, "--server", server.url(), "--creds", creds)
    follow = "region", "follow", f"nats-leaf://127.0.0.1:{port}", "--login-creds"
    good(run(east, "station", "add", "orders"))
    good(run(east, "produce", "orders", "first"))
    bad(run(west, *follow, admin, creds=app), 1, "management user")
    bad(run(west, *follow, app), 1, "management user")
    assert "read-only copy" in good(run(west, *follow, admin))
    assert "USER NKEY" not in good(run(west, "region", "status", "--json")) + good(run(west, "audit")) + west.log_text()
    assert west.stop() == 0
    good(run(east, "produce", "orders", "second"))
    west.start()
    assert "nothing is missing" in good(await asyncio.to_thread(run, west, "region", "promote", "--planned"))
    assert good(run(west, "consume", "orders", "--group", "g")).split() == ["first", "second"]


async def test_the_quotas_of_users_are_copied_and_change_in_the_writable_region_alone(make_region):
    east, west = [await make_region(name) for name in ("east", "west")]
    good(east.run("quota", "set", "admin", "--msgs-per-sec", 100_000))
    await west.follow(east)
    await eventually(lambda: west.do("THEBES.QUOTA.LIST"), lambda found: [q["msgs_per_sec"] for q in found["quotas"]] == [100_000], "the quota")
    assert await west.refusal("THEBES.QUOTA.DELETE", {"user": "admin"}) == READ_ONLY

    good(east.run("quota", "rm", "admin"))
    await eventually(lambda: west.do("THEBES.QUOTA.LIST"), lambda found: found["quotas"] == [], "its removal")
