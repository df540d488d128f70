# SPDX-License-Identifier: Apache-2.0
"""Only a random token keeps other users out of an inbox, so no output shows it."""
import json
import urllib.request

import pytest

from support.cli_run import good, spawn, thebes
from support.harness import ANSWER_SECONDS, free_port, until
from support.leaf_sites import page
from support.replicas import Nodes, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PASSWORD, TOKEN = "Sesame-1!", "zqxtoken7731"
INBOXES = [f"_INBOX.{TOKEN}.*", f"_INBOX_own.{TOKEN}.>", f"_INBOX.eu.{TOKEN}", f"_STAN.acks.{TOKEN}"]
DELIVER = f"_INBOX.{TOKEN}.push"
JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\n"
ACCOUNTS = """trace: true
system_account: SYS
accounts {
    SYS { users: [{ user: sys, password: "PW" }] }
    shop { jetstream: enabled, exports: [{ service: ask }], users: [
        { user: admin, password: "PW" }
        { user: worker, password: "PW", permissions: { read_stations: orders } }
        { user: viewer, password: "PW", permissions: { view_stations: "*" } }
        { user: watcher, password: "PW", permissions: { write_stations: orders, publish: "$JS.API.CONSUMER.INFO.>" } }
        { user: lister, password: "PW", permissions: { publish: "$JS.API.CONSUMER.LIST.*", subscribe: "_INBOX_l.>" } }
        { user: listener, password: "PW", permissions: { publish: "$JS.API.CONSUMER.INFO.>", subscribe: "_INBOX.>" } }
    ] }
    guest { imports: [{ service: { account: shop, subject: ask } }], users: [{ user: guest, password: "PW" }] }
}
""".replace("PW", PASSWORD)
PAGES = ["/connz?subs=1", "/connz?state=any&auth=1&subs=detail", "/subsz?subs=1", "/jsz?consumers=1&config=1", "/varz",
         "/leafz?subs=1", "/routez?subs=1", "/gatewayz?subs=1", "/accountz?acc=shop", "/metrics", "/doctor"]
DETAILS = {"subscriptions": True, "accounts": True, "streams": True, "consumer": True, "config": True}
REQUESTS = [f"$SYS.REQ.{scope}.{name}" for scope in ("SERVER.PING", "ACCOUNT.shop")
            for name in ("CONNZ", "SUBSZ", "LEAFZ", "JSZ")]
COMMANDS = ["clients ls", "history events", "audit", "group info orders push", "station info orders"]


def run(server, *words, user="admin"):
    return good(thebes(*words, "--server", server.url(user, PASSWORD), "--timeout", "30s"))


def text_of(server, path):
    with urllib.request.urlopen(server.monitoring + path, timeout=ANSWER_SECONDS) as answer:
        return answer.read().decode()


async def push_to(nc, subject):
    config = {"durable_name": "push", "deliver_subject": subject, "ack_policy": "explicit"}
    answer = await request(nc, "CONSUMER.CREATE.orders$1.push", {"stream_name": "orders$1", "config": config})
    assert answer["config"]["deliver_subject"] == subject


@pytest.fixture
def login(connect):
    return lambda server, user, **options: connect(server, user=user, password=PASSWORD, **options)


@pytest.fixture
def server(make_server):
    return make_server(config=JOURNAL + 'http: "127.0.0.1:-1"\n' + ACCOUNTS, jetstream=True)


@pytest.mark.parametrize("count", [1, 3])
async def test_no_output_shows_the_token_of_an_inbox(make_server, login, count):
    if count == 1:
        nodes = [make_server(*WEB, config=JOURNAL + 'http: "127.0.0.1:-1"\n' + ACCOUNTS, jetstream=True)]
    else:
        nodes = Nodes(lambda **options: make_server(*WEB, **options), config=ACCOUNTS).start().nodes
    first, last = nodes[0], nodes[-1]
    run(first, "station", "add", "orders", "--replicas", count)
    run(first, "produce", "orders", "one")
    admin, system, worker = await login(first, "admin"), await login(first, "sys"), await login(last, "worker")

    # The token is in subscriptions, a violation, a changed deliver subject and a delivery.
    advisories = await admin.subscribe("$JS.EVENT.ADVISORY.API")
    deliveries, *_ = [await admin.subscribe(inbox) for inbox in (DELIVER, *INBOXES)]
    await worker.publish(DELIVER, reply=f"_INBOX.{TOKEN}.1")
    await worker.flush()
    await push_to(admin, f"_INBOX.unused.other.{TOKEN}")
    await push_to(admin, DELIVER)
    await deliveries.next_msg(timeout=30)
    until(lambda: "deliver_subject _INBOX." in run(last, "audit", "--json"), "the audit entry", pause=0.1)

    outputs = {command: run(last, *command.split(), "--json") for command in COMMANDS}
    outputs["advisory"] = ""
    while "CONSUMER.CREATE" not in outputs["advisory"]:
        outputs["advisory"] = (await advisories.next_msg(timeout=30)).data.decode()
    for nc, subject in [(admin, "$SYS.REQ.ACCOUNT.PING.CONNZ"), *((system, subject) for subject in REQUESTS)]:
        answers = await nc.subscribe(nc.new_inbox())
        await nc.publish(subject, json.dumps(DETAILS).encode(), reply=answers.subject)
        outputs[subject] = json.dumps([json.loads((await answers.next_msg(timeout=30)).data) for _ in nodes])
    web = Web(last, "viewer", PASSWORD)
    for path in "clients", "doctor", "history/events", "groups", "stations/orders/groups/push":
        assert (answer := web.get(path)).status == 200, path
        outputs[path] = answer.body.decode()
    for number, node in enumerate(nodes):
        outputs |= {f"{number}{path}": text_of(node, path) for path in PAGES} | {f"{number}/log": node.log_text()}
    assert [name for name, text in outputs.items() if TOKEN in text] == []

    shown = {"_INBOX.REDACTED.*", "_INBOX_own.REDACTED.>", "_STAN.acks.REDACTED", "$JS.EVENT.ADVISORY.API"}
    assert shown <= {sub["subject"] for sub in json.loads(outputs["0/subsz?subs=1"])["subscriptions_list"]}
    assert json.loads(json.loads(outputs["advisory"])["response"])["config"]["deliver_subject"] == "_INBOX.REDACTED"
    assert 'Publish Violation - User "worker", Subject "_INBOX.REDACTED"' in last.log_text()


async def test_filters_do_not_confirm_a_guess(server, login):
    admin = await login(server, "admin")
    await admin.subscribe(f"_INBOX.eu.{TOKEN}")
    await admin.flush()
    assert page(server, "/connz?acc=shop&filter_subject=_INBOX.%3E")["total"] == 1
    for query in "/connz?acc=shop&filter_subject=_INBOX.eu.*", f"/subsz?subs=1&test=_INBOX.eu.{TOKEN}":
        assert page(server, query)["total"] == 0


async def test_a_hub_hides_the_inboxes_behind_a_leaf_connection(make_server, connect):
    port, both = free_port(), 'http: "127.0.0.1:-1"\ntrace: true\n'
    hub = make_server(config=both + f'leafnodes {{ listen: "127.0.0.1:{port}" }}')
    spoke = make_server(config=both + f'leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:{port}" }}] }}')
    receiver, sender = await connect(spoke), await connect(hub)
    inbox = await receiver.subscribe(INBOXES[0])
    await receiver.flush()
    until(lambda: '"_INBOX.' in text_of(hub, "/leafz?subs=1"), "the interest")
    await sender.publish(DELIVER)
    await inbox.next_msg(timeout=30)
    assert TOKEN not in text_of(hub, "/leafz?subs=1") + hub.log_text() + spoke.log_text()


async def test_the_trace_of_a_response_hides_the_inbox_of_the_requester(server, login):
    service, guest = await login(server, "admin"), await login(server, "guest")
    requests = await service.subscribe("ask")
    await service.flush()
    await guest.subscribe(INBOXES[0])
    await guest.publish("ask", reply=f"_INBOX.{TOKEN}.1")
    reply = (await requests.next_msg(timeout=30)).reply
    for sender, subject in (service, reply), (guest, f"_INBOX.{TOKEN}.1"):
        reports = await sender.subscribe("reports")
        await sender.publish(subject, headers={"Nats-Trace-Dest": "reports", "Reply-To": DELIVER})
        report = json.dumps(json.loads((await reports.next_msg(timeout=30)).data))
        assert TOKEN not in report and reply not in report and "REDACTED" in report


async def test_only_users_who_may_consume_see_the_deliver_subject(server, login):
    run(server, "station", "add", "orders")
    await push_to(await login(server, "admin"), DELIVER)
    expected = {"worker": DELIVER, "listener": DELIVER, "watcher": "_INBOX.REDACTED", "viewer": "hidden"}
    for user, shown in expected.items():
        info = await request(await login(server, user), "CONSUMER.INFO.orders$1.push")
        assert info["config"]["deliver_subject"] == shown, user
    listed = await request(await login(server, "lister", inbox_prefix="_INBOX_l"), "CONSUMER.LIST.orders$1")
    assert [info["config"]["deliver_subject"] for info in listed["consumers"]] == ["_INBOX.REDACTED"]


async def test_no_station_stores_an_answer_with_a_deliver_subject(server, login):
    run(server, "station", "add", "orders")
    await push_to(await login(server, "admin"), DELIVER)
    watcher, listener = await login(server, "watcher"), await login(server, "admin")
    answers = await listener.subscribe("orders$1.final")
    await listener.flush()
    await watcher.publish("$JS.API.CONSUMER.INFO.orders$1.push", reply=answers.subject)
    await answers.next_msg(timeout=30)
    assert (await watcher.jetstream().publish(answers.subject, b"first")).seq == 1


async def test_the_command_line_names_nothing_after_its_token(server, login):
    run(server, "station", "add", "orders")
    admin = await login(server, "admin")
    requests = await admin.subscribe("$JS.API.CONSUMER.MSG.NEXT.>")
    await admin.flush()
    with spawn("consume", "orders", "--follow", "--server", server.url("admin", PASSWORD)) as reader:
        try:
            token = (await requests.next_msg(timeout=30)).reply.split(".")[1]
            names = await request(admin, "CONSUMER.NAMES.orders$1")
            assert names["total"] == 1
            assert token not in json.dumps(names) + text_of(server, "/jsz?consumers=1&config=1") + server.log_text()
        finally:
            reader.kill()
