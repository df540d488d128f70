# SPDX-License-Identifier: Apache-2.0
"""Requests and events of the system account, and KEDA's way to read lag."""
import json
import signal

import nats
import pytest

from pages import ACCOUNTS, ask, ask_all, fill, page
from support.replicas import Nodes, all_current

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def next_event(sub, wanted=lambda event: True):
    while not wanted(event := json.loads((await sub.next_msg(timeout=60)).data)):
        pass
    return event


async def test_every_node_answers_and_an_account_sees_only_itself(make_server, connect):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    admin = await connect(nodes[0], user="admin", password="secret")
    shop = await connect(nodes[1], user="shop", password="secret", name="shop")
    bank = await connect(nodes[2], user="bank", password="secret", name="bank")
    await fill(shop, replicas=3)
    await all_current(shop, "ORDERS")
    nodes.ready()

    pings = await ask_all(admin, "$SYS.REQ.SERVER.PING", 3)
    assert {(p["server"]["name"], p["statsz"]["active_servers"], p["statsz"]["connections"]) for p in pings} == {(f"n{i}", 3, 1) for i in range(3)}
    last = await ask(admin, "$SYS.REQ.SERVER.PING.IDZ", server_name="n2")
    assert (await ask(admin, f"$SYS.REQ.SERVER.{last['id']}.VARZ"))["data"]["server_name"] == last["name"] == "n2"
    assert (await ask(admin, "$SYS.REQ.SERVER.PING.HEALTHZ"))["data"] == {"status": "ok", "status_code": 200}
    leader = await ask(admin, "$SYS.REQ.SERVER.PING.JSZ", leader_only=True)
    assert leader["data"]["meta_cluster"]["leader"] == leader["server"]["name"] and leader["data"]["meta_cluster"]["cluster_size"] == 3
    assert (await ask(admin, "$SYS.REQ.ACCOUNT.SHOP.JSZ", streams=True))["data"]["stream_detail"][0]["name"] == "ORDERS"
    assert (await ask(admin, "$SYS.REQ.ACCOUNT.BANK.INFO", server_name="n2"))["data"]["client_connections"] == 1
    assert (await ask(admin, "$SYS.REQ.ACCOUNT.BANK.CONNS", server_name="n2"))["conns"] == 1
    assert "sorting" in (await ask(admin, "$SYS.REQ.SERVER.PING.CONNZ", sort="x"))["error"]["description"]
    assert json.loads((await admin.request("$SYS.REQ.SERVER.PING.VARZ", b"[", timeout=30)).data)["error"]["code"] == 400

    for subject in ("$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.SERVER.PING.CONNZ"):
        answers = await ask_all(shop, subject, 3, acc="BANK", account="BANK", state=2)
        assert [c["name"] for a in answers for c in a["data"]["connections"]] == ["shop"]
    assert [s["acc"] for a in await ask_all(shop, "$SYS.REQ.ACCOUNT.PING.STATZ", 3, accounts=["BANK"]) for s in a["data"]["account_statz"]] == ["SHOP"]
    assert (await ask(shop, "$SYS.REQ.USER.INFO", cid=1))["data"] == {"user": "shop", "account": "SHOP", "account_name": "SHOP"}
    for subject in ("$SYS.REQ.SERVER.PING", "$SYS.REQ.ACCOUNT.BANK.CONNZ", f"$SYS.REQ.SERVER.{last['id']}.KICK"):
        with pytest.raises(nats.errors.NoRespondersError):
            await ask(shop, subject, cid=bank.client_id)

    # KEDA looks for the node that the consumer names as its leader, and adds two numbers.
    assert len(page(nodes[0], "/varz")["connect_urls"]) == 3 and page(nodes[0], "/jsz")["ha_assets"] == 2
    consumers = {f"n{i}": page(nodes[i], "/jsz?acc=SHOP&consumers=true&config=true")["account_details"][0]["stream_detail"][0]["consumer_detail"][0] for i in range(3)}
    [name] = {c["cluster"]["leader"] for c in consumers.values()}
    assert consumers[name]["num_pending"] + consumers[name]["num_ack_pending"] == 4

    assert "error" not in await ask(admin, f"$SYS.REQ.SERVER.{last['id']}.LDM", cid=bank.client_id)
    assert "error" not in await ask(admin, f"$SYS.REQ.SERVER.{last['id']}.KICK", cid=bank.client_id)
    assert (await ask(admin, f"$SYS.REQ.SERVER.{last['id']}.KICK", cid=bank.client_id))["error"]["code"] == 404
    assert page(nodes[2], "/connz?state=closed")["connections"][0]["reason"] == "Kicked"

    assert "error" not in await ask(admin, f"$SYS.REQ.SERVER.{last['id']}.RELOAD")
    (nodes[2].directory / "server.conf").write_text("max_payload: many")
    assert "max_payload" in (await ask(admin, f"$SYS.REQ.SERVER.{last['id']}.RELOAD"))["error"]["description"]


async def test_events_reach_the_system_account_on_another_node(make_server, connect):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    admin = await connect(nodes[0], user="admin", password="secret")
    connects, disconnects, counts, failures, lame, shutdowns = [await admin.subscribe(f"$SYS.{subject}") for subject in (
        "ACCOUNT.SHOP.CONNECT", "ACCOUNT.SHOP.DISCONNECT", "ACCOUNT.SHOP.SERVER.CONNS", "SERVER.*.CLIENT.AUTH.ERR", "SERVER.*.LAMEDUCK", "SERVER.*.SHUTDOWN")]
    await ask_all(admin, "$SYS.REQ.SERVER.PING", 3)  # follows the subscriptions on each route

    shop = await connect(nodes[1], user="shop", password="secret", name="till")
    event = await next_event(connects)
    assert (event["type"], event["server"]["name"]) == ("io.nats.server.advisory.v1.client_connect", "n1")
    assert [event["client"][k] for k in ("acc", "user", "name", "id")] == ["SHOP", "shop", "till", shop.client_id]
    assert (await next_event(counts))["conns"] == 1
    await shop.publish("a", b"123")
    await shop.close()
    event = await next_event(disconnects)
    assert (event["reason"], event["sent"]) == ("Client Closed", {"msgs": 1, "bytes": 3})
    assert (await next_event(counts, lambda event: event["conns"] != 1))["conns"] == 0  # a timer repeats the count

    with pytest.raises(nats.errors.Error):
        await connect(nodes[2], user="shop", password="guessed")
    event = await next_event(failures)
    assert (event["reason"], event["client"]["user"]) == ("Authentication Failure", "shop") and "guessed" not in json.dumps(event)
    nodes[2].process.send_signal(signal.SIGUSR2)
    assert (await next_event(lame))["name"] == (await next_event(shutdowns))["name"] == "n2"
