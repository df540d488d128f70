# SPDX-License-Identifier: Apache-2.0
"""Exports, imports and mappings: of the file and of JWTs, on one server, in a cluster and over leaf connections."""
import asyncio
import json
import time
from collections import Counter

import pytest

from support.cli_run import thebes
from support.harness import eventually, until
from support.jwt_tools import Account, Key, Operator, Raw, User
from support.leaf_sites import Sites, leafs, logged
from support.replicas import Nodes
from support.tenants import Tenant, accounts, reload_with, request_info

SHOP = """exports: [
  {stream: "orders.>"}, {stream: "usage.*", account_token_position: 2}
  {service: "price.*.*"}, {service: many, response_type: stream}, {service: slow, threshold: "50ms", latency: metrics}
  {service: timed, latency: {subject: metrics, sampling: headers}}, {service: old}, {service: "wide.>"}
]
mappings { old: new }"""
BILLING = """users: [{user: billing, password: pw}, {user: blind, password: pw, permissions: {subscribe: {deny: "shop.orders.secret"}, publish: {deny: many}}}]
imports: [
  {stream: {account: SHOP, subject: "orders.>"}, prefix: shop}, {stream: {account: SHOP, subject: usage.BILLING}, to: usage}
  {service: {account: SHOP, subject: "price.*.*"}, to: "cost.$2.{{wildcard(1)}}"}, {service: {account: SHOP, subject: many}, share: true}
  {service: {account: SHOP, subject: slow}}, {service: {account: SHOP, subject: timed}}, {service: {account: SHOP, subject: old}}
]
exports: [{service: "cost.>"}, {stream: "shop.>"}]"""
THIRD = 'imports: [{service: {account: BILLING, subject: "cost.>"}}, {stream: {account: BILLING, subject: "shop.>"}}]'
THREE = accounts(SHOP=SHOP, BILLING=BILLING, THIRD=THIRD)


def test_streams_and_services_cross_under_their_local_names(make_server):
    server = make_server(config=THREE)
    shop, third = Tenant(server, "shop", "price.>", "new", "many"), Tenant(server, "third", ">")
    billing, blind = Tenant(server, "billing", "shop.>", "usage", "in.>", name="till"), Tenant(server, "blind", "shop.>")
    for subject in ("orders.paid", "orders.secret", "usage.BILLING", "usage.THIRD", "private"):
        shop.put(subject)
    assert billing.subjects() == ["shop.orders.paid", "shop.orders.secret", "usage"]
    assert blind.subjects() == ["shop.orders.paid"] and third.subjects() == []
    assert blind.put("many") and shop.take() == []

    billing.put("cost.eu.tea", "?", "in.1", header='A: b\r\nNats-Request-Info: {"acc":"SYS"}')
    [request] = shop.take()
    assert request.subject == "price.tea.eu" and "A: b" in request.header and request.reply.startswith("_R_.")
    assert request_info(request).keys() - {"rtt"} == {"acc"} and request_info(request)["acc"] == "BILLING"
    # A reply subject is valid once, in the exporter's account, and only as it was given.
    third.put(request.reply, "forged")
    billing.put(request.reply, "forged")
    shop.put(request.reply[:-1] + ("A" if request.reply[-1] != "A" else "Q"), "guessed")
    shop.put(request.reply, "3")
    shop.put(request.reply, "again")
    assert [(m.subject, m.payload) for m in billing.take()] == [("in.1", "3")]
    assert "Reply" in billing.put("many", reply=request.reply)[0]

    billing.put("many", reply="in.2")
    [request] = shop.take()
    assert request_info(request).items() >= {"user": "billing", "name": "till", "host": "127.0.0.1"}.items()
    for text in ("1", "2", "", "late"):
        shop.put(request.reply, text)
    assert [m.payload for m in billing.take()] == ["1", "2", ""]

    billing.put("old")
    assert shop.subjects() == ["new"]
    assert billing.ask("slow") is None

    third.take()
    third.put("cost.us.rum", reply="back")
    [request] = shop.take()
    assert request_info(request).items() >= {"acc": "THIRD", "svc": "BILLING"}.items()
    shop.put(request.reply, "9")
    assert third.take()[-1][::2] == ("back", "9")

    # Each account's queue group gets a message once.
    members = [Tenant(server, name, f"{prefix}orders.q workers") for name, prefix in [("shop", ""), ("billing", "shop."), ("billing", "shop.")]]
    shop.put("orders.q")
    counts = [len(member.take()) for member in members]
    assert counts[0] == 1 and sum(counts[1:]) == 1


def test_latency_threshold_and_reload(make_server):
    server = make_server(config=THREE)
    shop, meter = Tenant(server, "shop", "slow", "timed", "many"), Tenant(server, "shop", "metrics")
    billing = Tenant(server, "billing", "in.>", "shop.>")
    billing.put("slow", reply="in.1")
    [request] = shop.take()
    assert json.loads(meter.next_message().payload)["status"] == 504
    shop.put(request.reply, "too late")
    billing.put("slow")
    assert billing.take() == [] and json.loads(meter.next_message().payload)["status"] == 400
    shop.take()
    for flags in ("00", "01"):
        billing.put("timed", reply="in.2", header=f"traceparent: 00-{'1' * 32}-{'2' * 16}-{flags}")
        shop.put(shop.take()[0].reply, "x")
    [metric] = [json.loads(m.payload) for m in meter.take()]
    assert metric["type"] == "io.nats.server.metric.v1.service_latency" and metric["status"] == 200 and metric["total"] >= metric["service"]
    assert (metric["requestor"]["acc"], metric["responder"]["user"], list(metric["header"])) == ("BILLING", "shop", ["Traceparent"])

    billing.take()
    billing.put("many", reply="in.kept")
    billing.put("timed", reply="in.lost")
    kept, lost = shop.take()
    reload_with(server, accounts(SHOP=SHOP, THIRD="", BILLING="""users: [{user: billing, password: pw}]
        imports: [{service: {account: SHOP, subject: many}}, {stream: {account: SHOP, subject: orders.new}, to: shop.new}]"""))
    for subject in (kept.reply, lost.reply, "orders.paid", "orders.new"):
        shop.put(subject, "x")
    assert billing.subjects() == ["in.kept", "shop.new"] and billing.ask("timed") is None
    assert server.stop() == 0


def test_mappings(make_server):
    users = 'authorization { users: [{user: a, password: pw}, {user: b, password: pw, permissions: {publish: {deny: "v2.>"}}}] }\n'
    server = make_server(config=users + """mappings {
        "m.*": "v2.$1", m.exact: exact, "v2.*": never, "p.*.*": "p.{{partition(1,1)}}.{{split(2,-)}}"
        half: [{destination: a, weight: 50%}], lossy: [{destination: lossy, weight: 50}]
        local: [{dest: elsewhere, weight: 100, cluster: other}, {dest: here, weight: 100}], "e.*": "e.{{split(1,-)}}"
    }""")
    client = Tenant(server, "a", ">")
    for subject in ("m.x", "m.exact", "p.k.a-b", "local", "e.-", "other"):
        client.put(subject)
    assert client.subjects() == ["v2.x", "exact", "p.0.a.b", "here", "other"]
    assert "v2.x" in Tenant(server, "b").put("m.x")[0] and client.take() == []
    client.sync("PUB half 0\r\n\r\nPUB lossy 0\r\n\r\n" * 400)
    counts = Counter(client.subjects())
    assert counts["a"] + counts["half"] == 400 and all(100 < counts[subject] < 300 for subject in ("a", "half", "lossy"))
    reload_with(server, users + 'mappings { other: changed }')
    client.sync("PUB m.x 0\r\n\r\nPUB other 0\r\n\r\n")
    assert client.subjects() == ["m.x", "changed"]


def test_cycle_through_a_mapping_ends(make_server):
    server = make_server(config=accounts(
        A='exports: [{service: a}], imports: [{service: {account: B, subject: b}, to: x}], mappings { a: x }',
        B='exports: [{service: b}], imports: [{service: {account: A, subject: a}, to: y}], mappings { b: y }'))
    watcher = Tenant(server, "b", "y")
    Tenant(server, "a").put("x", reply="back")
    assert watcher.subjects() == ["y"]


def test_response_does_not_follow_the_import_of_its_request(make_server):
    server = make_server(config=accounts(A='exports: [{service: ">"}]', B='imports: [{service: {account: A, subject: ">"}}]'))
    responder, requester = Tenant(server, "a", "ask", "back"), Tenant(server, "b", "back")
    requester.put("ask", reply="back")
    responder.put(responder.next_message().reply, "answer")
    assert requester.subjects() == ["back"] and responder.take() == []


def test_invalid_rules_are_refused_with_their_place(tmp_path):
    def exports(text):
        return f"exports: [{text}]"

    def imports(kind, subject, more=""):
        return f'imports: [{{{kind}: {{account: A, subject: "{subject}"}}, {more}}}]'

    cases = [
        (exports('{stream: "a.*"}'), imports("stream", "a.>"), "does not export it"),
        (exports('{stream: a}'), imports("service", "a"), "does not export it"),
        (exports('{stream: a, accounts: [A]}, {stream: a}'), imports("stream", "a"), "to this account"),
        (exports('{stream: "a.*", account_token_position: 2}'), imports("stream", "a.*"), "to this account"),
        (exports('{stream: "a.*", account_token_position: 1}'), "", "position of a *"),
        (exports('{service: "a.*.*"}'), imports("service", "a.*.*", 'to: "b.$1.$1"'), "each *"),
        (exports('{service: s}') + '\nimports: [{service: {account: B, subject: s}}]', exports("{service: s}") + "\n" + imports("service", "s"), "cycle"),
        ('mappings { a: [{dest: b, weight: 60}, {dest: c, weight: 60}] }', "", "more than 100"),
    ]
    for exporter, importer, problem in cases:
        (tmp_path / "c.conf").write_text(accounts(A=exporter, B=importer))
        code, out, err = thebes("server", "-t", "-c", tmp_path / "c.conf")
        assert code == 1 and problem in out + err and "c.conf:" in out + err, (exporter, importer, out + err)


def test_private_exports_follow_tokens_revocations_and_keys(make_server):
    operator, signer = Operator(), Key("A")
    shop, billing, thief = (Account(operator, name) for name in ("shop", "billing", "thief"))
    export = {"subject": "paid.>", "type": "stream", "token_req": True}
    issued = int(time.time()) - 10

    def importing(account, key=signer, subject="paid.eu.*", **claims):
        token = key.issue("activation", billing.public, {"subject": "paid.eu.>", "kind": "stream", "issuer_account": shop.public}, iat=issued, **claims)
        return account.edit(imports=[{"account": shop.public, "subject": subject, "local_subject": "in.$1", "type": "stream", "token": token}])

    shop.edit(exports=[export], signing_keys=[signer.public], mappings={"sold": [{"subject": "paid.eu.1"}]})
    server = make_server(config=operator.config(shop, importing(billing), thief))
    receiver, admin = Tenant(server, User(billing), ">"), Raw(server, User(operator.system))
    sender = Tenant(server, User(shop))

    def push(account):
        answer = admin.request(f"$SYS.REQ.ACCOUNT.{account.public}.CLAIMS.UPDATE", account.jwt)
        return answer.get("error", {}).get("description")

    def crosses():
        sender.put("sold")
        return receiver.subjects() == ["in.1"]

    def exporting(**more):
        return shop.edit(**{"exports": [export], "signing_keys": [signer.public], "mappings": {"sold": [{"subject": "paid.eu.1"}]}} | more)

    assert crosses()
    assert "another account" in push(importing(thief))
    assert "another account" in push(importing(billing, subject="paid.*.x"))
    assert "more imports" in push(thief.edit({"imports": 0}, imports=[{"account": shop.public, "subject": "a", "type": "stream"}]))
    assert "wildcards" in push(thief.edit({"exports": 5, "wildcards": False}, exports=[export]))
    assert "account-hash" in push(thief.edit(exports=[{"subject": "a.{{account-hash()}}", "type": "stream"}]))
    assert "account-hash" in push(thief.edit(mappings={"a.{{account-hash()}}": [{"subject": "b"}]}))
    for change in ({"exports": [export | {"revocations": {billing.public: issued}}]}, {"signing_keys": []}, {"exports": []}):
        assert push(exporting(**change)) is None and not crosses()
        assert push(exporting()) is None and crosses()
    assert push(importing(billing, Key("A"))) is None and not crosses()
    assert push(importing(billing, exp=int(time.time()) + 1)) is None
    until(lambda: not crosses(), "the end of the token", pause=0.05)
    assert "has no effect" in server.log_text() and server.stop() == 0


STORING = accounts(
    SHOP="""jetstream: true
    exports: [{service: "$JS.API.>", response_type: stream}, {service: "$JS.ACK.>"}, {service: "$JS.FC.>"}, {service: "$KV.>"}
              {service: "orders.*"}, {stream: "deliver.>"}, {service: echo}]""",
    BILLING="""jetstream: true
    users: [{user: billing, password: pw}, {user: reader, password: pw, permissions: {publish: echo}}]
    imports: [{service: {account: SHOP, subject: "$JS.API.>"}, to: "shop.API.>"}, {service: {account: SHOP, subject: "$KV.>"}, to: "shop.API.$KV.>"}
              {service: {account: SHOP, subject: "$JS.ACK.>"}}, {service: {account: SHOP, subject: "$JS.FC.>"}}, {service: {account: SHOP, subject: echo}}
              {service: {account: SHOP, subject: "orders.*"}}, {stream: {account: SHOP, subject: "deliver.>"}}]""",
    PLAIN='imports: [{service: {account: SHOP, subject: "$JS.API.STREAM.INFO.*"}}, {service: {account: SHOP, subject: "$JS.API.THEBES.STATION.*"}}]',
    SYS="") + "system_account: SYS\n"


async def use_streams_of_shop(connect, shop_node, billing_node, replicas):
    shop = (await connect(shop_node, user="shop", password="pw")).jetstream(timeout=30)
    nc = await connect(billing_node, user="billing", password="pw", inbox_prefix="deliver.billing")
    imported, own = nc.jetstream(prefix="shop.API", timeout=30), nc.jetstream(timeout=30)
    await imported.add_stream(name="ORDERS", subjects=["orders.*"], num_replicas=replicas)
    for number in range(3):
        assert (await imported.publish("orders.new", b"%d" % number)).seq == number + 1
    assert not (await shop.get_msg("ORDERS", 1)).headers
    pull = await imported.pull_subscribe("orders.*", "pull", stream="ORDERS")
    for message in await pull.fetch(3, timeout=30):
        assert message.subject == "orders.new"
        await message.ack_sync(timeout=30)
    assert (await shop.consumer_info("ORDERS", "pull")).ack_floor.stream_seq == 3
    push = await imported.subscribe("orders.*", stream="ORDERS", ordered_consumer=True)
    assert [(await push.next_msg(30)).data for _ in range(3)] == [b"0", b"1", b"2"]
    await nc.request("$JS.API.STREAM.CREATE.COPY", json.dumps({"name": "COPY", "num_replicas": replicas, "mirror": {
        "name": "ORDERS", "external": {"api": "shop.API", "deliver": "deliver.mirror"}}}).encode(), timeout=30)
    await shop.publish("orders.new", b"3")
    await eventually(lambda: own.stream_info("COPY"), lambda info: info.state.messages == 4, "the mirror")
    await shop.create_key_value(bucket="prices", replicas=replicas)
    assert json.loads((await nc.request("shop.API.$KV.prices.tea", b"3", timeout=30)).data)["seq"] == 1
    assert (await (await imported.key_value("prices")).get("tea")).value == b"3"


async def test_jetstream_of_another_account_and_the_rights_of_its_importer(make_server, connect):
    server = make_server(config=STORING + "journal { slot_size: 1MB, slot_count: 4 }", jetstream=True)
    await use_streams_of_shop(connect, server, server, 1)
    shop, billing, plain = Tenant(server, "shop", "$JS.API.USER.>", "echo"), Tenant(server, "billing"), Tenant(server, "plain")
    for request in ("USER.ADD", "USER.LIST", "THEBES.OBJECT.LIST.alert", "THEBES.AUDIT.LIST", "THEBES.CLIENTS.KICK", "THEBES.CLIENTS.LIST"):
        assert billing.ask(f"shop.API.{request}", {"name": "eve", "password": "password"}) is None, request
    assert shop.take() == []
    leak = {"name": "LEAK", "subjects": ["leak"], "republish": {"src": "leak", "dest": "admin.reset"}}
    assert "permission" in billing.ask("shop.API.STREAM.CREATE.LEAK", leak)["error"]["description"]
    assert "error" not in billing.ask("shop.API.THEBES.STATION.CREATE", {"station": "bills"})
    # An account without JetStream leaves the answer to its import, and a station request needs the requests that it stands for.
    assert plain.ask("$JS.API.STREAM.INFO.ORDERS")["state"]["messages"] == 4
    assert "error" in plain.ask("$JS.API.THEBES.STATION.DELETE", {"station": "bills"})
    assert "error" not in shop.ask("$JS.API.THEBES.STATION.INFO", {"station": "bills"})
    # A responder writes only where the requester may publish.
    assert "error" not in billing.ask("$JS.API.STREAM.CREATE.LEDGER", {"name": "LEDGER", "subjects": ["ledger"]})
    Tenant(server, "reader").put("echo", reply="ledger")
    shop.put(shop.take()[0].reply, "forged")
    assert billing.ask("ledger", "first")["seq"] == 1
    assert server.stop() == 0


@pytest.mark.bulk
async def test_imports_in_a_cluster(make_server, connect):
    nodes = Nodes(make_server, config=STORING).start()
    nodes.ready()
    await use_streams_of_shop(connect, nodes[0], nodes[1], 3)
    members = [Tenant(node, "billing", "deliver.x q") for node in nodes[1:]]
    listeners = [Tenant(node, "billing", "deliver.x", "deliver.end") for node in nodes[:]]
    shop, requester = Tenant(nodes[0], "shop", "echo"), Tenant(nodes[2], "billing", "back")
    until(lambda: requester.put("echo", reply="back") or not requester.take(), "the responder's interest")
    shop.put(shop.next_message().reply, "answer")
    assert requester.next_message().payload == "answer"
    await asyncio.sleep(0.2)
    shop.sync("PUB deliver.x 0\r\n\r\n" * 20 + "PUB deliver.end 0\r\n\r\n")
    for listener in listeners:
        assert [listener.next_message().subject for _ in range(21)] == ["deliver.x"] * 20 + ["deliver.end"]
    assert sum(len(member.take()) for member in members) == 20


@pytest.mark.parametrize("kind", ["thebes", pytest.param("nats", marks=[pytest.mark.bulk, pytest.mark.other_client])])
def test_imports_and_mappings_over_leaf_connections(make_server, kind):
    sites = Sites(make_server)
    hub = sites.hub(config=accounts(SHOP=SHOP + "\nlimits { max_leafnodes: 1 }", BILLING=BILLING))
    shop_site = sites.spoke(kind, hub, "shop:pw@", name="shop", config="authorization { user: u, password: pw }")
    billing_site = sites.spoke(kind, hub, "billing:pw@", name="billing", config="authorization { user: u, password: pw }")
    shop, billing = Tenant(shop_site, "u", "price.>"), Tenant(billing_site, "u", "shop.>", "in.>")
    until(lambda: billing.put("cost.eu.tea", reply="in.1", header='Nats-Request-Info: {"acc":"SYS"}') or shop.take(), "the interest", pause=0.02)
    billing.put("cost.eu.rum", reply="in.2")
    while (request := shop.next_message()).subject != "price.rum.eu":
        assert "SYS" not in request.header
    shop.put(request.reply, "3")
    shop.put("orders.paid")
    while billing.next_message().subject != "in.2":
        pass
    assert billing.next_message().subject == "shop.orders.paid"
    member = Tenant(hub, "shop", "new workers")
    shop.put("old")
    assert member.next_message().subject == "new"
    sites.spoke("thebes", hub, "shop:pw@", name="second", waits=False)
    logged(hub, "aximum")
    assert len(leafs(hub)) == 2
