# SPDX-License-Identifier: Apache-2.0
"""Alerts: their targets, their triggers, the rights of their owner, and a cluster that loses its leader and its majority."""
import asyncio
import json
import socket
import time
import urllib.request

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import free_port, until
from support.replicas import Nodes, request
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.store_bytes import damage_text, filler_text, read_unpacked
from targets import TRUST, Hooks, Mailbox, tls
from test_doubt import flip

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CONFIG = 'http: "127.0.0.1:-1"\njournal { slot_size: 1MB, slot_count: 4 }\n'
ACCOUNTS = """system_account: SYS
    accounts {
      SYS { users: [{user: root, password: password}] }
      other { jetstream: enabled, users: [{user: stranger, password: password}] }
      shop { jetstream: enabled, users: [{user: admin, password: password}, {user: reader, password: password, permissions: {read_stations: orders}}] } }
    """
HOSTILE = "<!channel> & *größe* =?x?= \r\nBcc: eve@example.com\r\n.\r\n"


@pytest.fixture
def server(make_server):
    return make_server(config=CONFIG, jetstream=True, env=TRUST)


@pytest.fixture
def hooks():
    with Hooks() as receiver:
        yield receiver


def cli(server, *words, user=None, **how):
    return thebes(*words, "--server", server.url(user, "password"), "--timeout", "30s", **how)


def add(server, name, *words, **how):
    often = [] if "--interval" in words else ["--interval", "100ms"]
    return lines(cli(server, "alert", "add", name, *often, "--json", *words, **how))[0]


def add_hook(server, hooks, name, *words, **how):
    return add(server, name, "--webhook", hooks.url(name), *words, **how)


def mail_options(mailbox, to="ops@example.com", scheme="smtp"):
    login = ["--login", "ann", "--secret-file", "-"] if scheme == "smtp" else []
    return ["--email", to, "--from", "thebes@example.com", "--smtp", f"{scheme}://127.0.0.1:{mailbox.port}", *login]


def status(server, name, **how):
    return next(alert for alert in lines(cli(server, "alert", "ls", "--json", **how)) if alert["name"] == name)


def states(changes):
    return [change["state"] for change in changes]


def lagging_station(server, name="orders", *options, **how):
    good(cli(server, "station", "add", name, "--group", "billing", *options, **how))
    good(cli(server, "produce", name, input="a\nb\nc\nd\n", **how))


def metrics(server):
    with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=30) as page:
        values = json.load(page)["thebes"]
    return values["counters"] | values["now"]


# ---- targets ----

async def test_a_users_text_stays_text_at_every_target(server, hooks, connect):
    with Mailbox() as mailbox, Hooks("server") as slack:
        watch = ["--on", "disconnect", "--quiet", "1h"]
        key = add_hook(server, hooks, "hook", *watch)["signing_key"]
        add(server, "chat", *watch, "--slack", "@-", input=slack.url("T0/B0/X") + "\n")
        add(server, "mail", *watch, *mail_options(mailbox, "ops@example.com,dev@example.com"), input=mailbox.PASSWORD)
        good(cli(server, "station", "add", "orders"))
        producer = await connect(server, name=HOSTILE)
        await producer.jetstream(timeout=30).publish("orders$1.final", b"m")
        await producer.close()
        name = HOSTILE.replace("\r\n", "  ")

        (post,) = hooks.at("hook", 1)
        assert post.is_signed_with(key) and post.headers["webhook-id"] == post.json["id"] and post.json["type"] == "alert.firing"
        assert abs(int(post.headers["webhook-timestamp"]) - time.time()) < 300
        text = post.json["data"]["changes"][0]["text"]
        assert text == f"client {name} at 127.0.0.1 has disconnected (Client Closed); it was a producer of orders"

        (post,) = slack.at("T0/B0/X", 1)
        assert b"<" not in post.body and "&lt;!channel&gt; &amp; *größe*" in post.json["text"] and post.json["mrkdwn"] is False
        assert {(block["type"], block["text"]["type"]) for block in post.json["blocks"]} == {("section", "plain_text")}

        (mail,) = mailbox.received(1)
        assert mail.recipients == ["ops@example.com", "dev@example.com"] == [a.addr_spec for a in mail["To"].addresses]
        assert mail["Subject"] == f"[FIRING] mail: {text}" and text in mail.get_content() and "Bcc" not in mail
        assert mail["Date"].datetime and mail.raw.isascii() and max(map(len, mail.raw.splitlines())) <= 76

        await (await connect(server, name=HOSTILE)).jetstream(timeout=30).publish("orders$1.final", b"m")
        assert states(hooks.changes("hook", 2)) == ["firing", "resolved"]
        assert slack.at("T0/B0/X", 2)[1].json["text"].startswith("[RESOLVED] chat: client")
        assert mailbox.received(2)[1]["Subject"].startswith("[RESOLVED] mail: client")


def test_mail_uses_each_kind_of_server_and_explains_its_refusals(server):
    def attempt(mailbox, password=Mailbox.PASSWORD, **options):
        add(server, "mail", "--replace", "--on", "damage", *mail_options(mailbox, **options), input=password)
        return cli(server, "alert", "test", "mail")

    with Mailbox(auth_exclude_mechanism=["PLAIN"]) as mailbox:
        good(attempt(mailbox))
        assert mailbox.mechanism == "LOGIN" and mailbox.mails[0]["Subject"] == "[TEST] mail: this target receives the alert's messages"
        bad(attempt(mailbox, "wrong"), 1, "refuses the login: 535")
        bad(attempt(mailbox, to="nobody@example.com,ops@example.com"), 1, "refuses nobody@example.com: 550 5.1.1")
        assert [mail.recipients for mail in mailbox.mails] == [["ops@example.com"]] * 2
    with Mailbox(ssl_context=tls()) as mailbox:
        good(attempt(mailbox, scheme="smtps"))
    with Mailbox(ssl_context=None) as mailbox:
        bad(attempt(mailbox), 1, "does not offer STARTTLS")
        good(attempt(mailbox, scheme="smtp+plain"))
    with Mailbox(tls_context=tls("elsewhere")) as mailbox:
        bad(attempt(mailbox), 1, "TLS failed")
        assert not hasattr(mailbox, "mechanism")


def test_a_busy_target_gets_the_same_message_again_and_a_refusing_one_does_not(server, hooks):
    hooks.answers = {"busy": [(500, {}, ""), (429, {"Retry-After": 3}, "")], "gone": [(404, {}, "no_service")]}
    lagging_station(server)
    watch = ["--on", "lag", "--lag", 4]
    with Mailbox() as mailbox:
        mailbox.refusals = ["451 4.3.0 try later"]
        add_hook(server, hooks, "busy", *watch)
        add(server, "mail", *watch, *mail_options(mailbox), input=mailbox.PASSWORD)
        add(server, "chat", *watch, "--slack", hooks.url("gone"))
        first, second, third = hooks.at("busy", 3)
        assert first.body == second.body == third.body and third.time - second.time >= 3
        assert len(mailbox.received(1)) == 1
    assert "HTTP status 404 (no_service)" in until(lambda: status(server, "chat").get("trouble"), "the refusal")
    assert len(hooks.at("gone")) == 1 and "alert chat of account $G has dropped a message" in server.log_text()
    add(server, "chat", "--replace", *watch, "--slack", hooks.url("mended"))
    assert "is 4 messages behind" in hooks.at("mended", 1)[0].json["text"]
    until(lambda: metrics(server)["alert_messages_sent"] == 3, "three messages")
    assert {"alert_attempts_failed": 4, "alert_messages_dropped": 1, "alerts": 3, "alert_conditions": 3}.items() <= metrics(server).items()


def test_a_wrong_url_gets_an_error_and_a_silent_target_delays_nothing(server, hooks):
    def attempt(url):
        add(server, "a", "--replace", "--on", "damage", "--slack", url)
        return cli(server, "alert", "test", "a")

    bad(cli(server, "alert", "add", "a", "--on", "lag", "--slack", "hooks.example.com/x"), 1, "url must begin with https://")
    bad(cli(server, "alert", "add", "a", "--on", "lagg", "--slack", hooks.url("x")), 1, "one or more of lag, dead-letters")
    bad(cli(server, "alert", "add", "a", "--on", "lag"), 2, "one of --slack, --webhook and --email")
    bad(cli(server, "alert", "test", "a"), 1, "there is no alert a")
    bad(attempt(f"http://127.0.0.1:{free_port()}/x"), 1, "connection refused")
    bad(cli(server, "alert", "add", "a", "--on", "lag", "--slack", hooks.url("x")), 1, "exists: --replace")
    hooks.answers["moved"] = [(307, {"Location": hooks.url("elsewhere")}, "")]
    bad(attempt(hooks.url("moved")), 1, "307 (redirects are not followed)")
    with Hooks("stranger") as untrusted:
        bad(attempt(untrusted.url("x")), 1, "TLS failed")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        add(server, "silent", "--on", "lag", "--lag", 1, "--slack", f"http://127.0.0.1:{silent.getsockname()[1]}/")
        lagging_station(server)
        with silent.accept()[0]:
            good(cli(server, "produce", "orders", "meanwhile"))
            add_hook(server, hooks, "other", "--on", "lag", "--lag", 5)
            assert states(hooks.changes("other", 1)) == ["firing"] and status(server, "silent")["waiting"] == 1
            assert server.stop() == 0


async def test_secrets_are_never_returned_or_logged(make_server, connect, hooks):
    server = make_server("-DV", config=CONFIG, jetstream=True)
    nc = await connect(server)
    everything = await nc.subscribe(">")
    await nc.flush()
    hooks.answers["s3cret"] = [(404, {}, "Cannot POST /s3cret")] * 2
    add(server, "chat", "--on", "lag", "--slack", hooks.url("s3cret"))
    add(server, "hook", "--on", "lag", "--webhook", hooks.url("s3cret"), "--secret-file", "-", input="the s3cret of the webhook")
    mail = {"triggers": ["lag"], "target": "email", "smtp": f"smtp://127.0.0.1:{free_port()}", "from": "a@b", "to": ["c@d"], "login": "ann"}
    assert (await request(nc, "THEBES.OBJECT.PUT.alert.mail", {"fields": mail | {"password": "s3cret"}}))["success"]
    seen = [cli(server, "alert", *words) for words in (["ls"], ["ls", "--json"], ["test", "chat"], ["test", "hook"], ["test", "mail"])]
    seen += [cli(server, "audit"), await request(nc, "THEBES.OBJECT.LIST.alert"), await request(nc, "THEBES.OBJECT.GET.alert.chat")]
    assert status(server, "hook")["secrets"] == ["signing_key", "url"] and len(hooks.at("s3cret")) == 2

    add(server, "hook", "--replace", "--on", "damage")
    good(cli(server, "alert", "test", "hook"))
    moved = [("mail", mail | {"smtp": "smtp://localhost"}), ("hook", {"triggers": ["lag"], "target": "webhook", "url": hooks.url("mine")})]
    for name, fields in moved:
        assert "whenever" in (await request(nc, f"THEBES.OBJECT.PUT.alert.{name}", {"fields": fields}))["error"]["description"]
    for subject in ("LIST.alert_state", "DELETE.alert_state.hook"):
        assert (await request(nc, f"THEBES.OBJECT.{subject}"))["error"]["err_code"] == 15406
    await nc.flush()
    seen += [(await everything.next_msg()).data for _ in range(everything.pending_msgs)]
    assert "s3cret" not in repr(seen) + server.log_text()


# ---- triggers ----

async def test_conditions_of_stations_begin_and_end(server, hooks, connect, tmp_path):
    (tmp_path / "s.json").write_text('{"type": "object"}')
    good(cli(server, "station", "add", "orders", "--partitions", 2, "--group", "billing,unused"))
    good(cli(server, "schema", "add", "order", tmp_path / "s.json"))
    good(cli(server, "schema", "attach", "order", "orders"))
    add_hook(server, hooks, "lag", "--on", "lag", "--lag", 4, "--station", "orders", "--group", "billing")
    add_hook(server, hooks, "dead", "--on", "dead-letters")
    add_hook(server, hooks, "schema", "--on", "schema", "--quiet", "1s", "--interval", "2s")
    add_hook(server, hooks, "members", "--on", "no-members")
    add_hook(server, hooks, "absent", "--on", "lag,dead-letters,schema,no-members,disconnect", "--lag", 1, "--station", "nothing")

    async def join():
        nc = await connect(server)
        return nc, [await nc.jetstream().pull_subscribe_bind("billing", f"orders${p}") for p in (1, 2)]

    member, pulls = await join()
    for partition in (1, 2, 1, 2):
        await member.jetstream(timeout=30).publish(f"orders${partition}.final", b"{}")
    assert cli(server, "produce", "orders", "[]")[0] == 1
    assert hooks.changes("lag", 1)[0]["text"] == "group billing of station orders is 4 messages behind (the alert begins at 4)"
    await (await pulls[0].fetch(1, timeout=30))[0].term()
    await member.flush()
    await member.close()
    assert hooks.changes("dead", 1)[0]["text"] == "station orders has 1 dead letter"
    good(cli(server, "dls", "rm", "orders", "--all", "-y"))
    assert hooks.changes("members", 1)[0]["text"] == "group billing of station orders has lost its last member"
    await (await join())[1][0].fetch(1, timeout=30)
    for name in ("lag", "dead", "schema", "members"):
        assert states(hooks.changes(name, 2)) == ["firing", "resolved"], name
    assert not hooks.at("absent") and "trouble" not in status(server, "absent")


@pytest.mark.store_files
def test_conditions_of_a_node_and_findings_of_the_doctor(make_server, hooks):
    server = make_server(config=CONFIG + "memory_budget: 64MB\njetstream { max_file_store: 4MB }", jetstream=True)
    add_hook(server, hooks, "disk", "--on", "disk", "--disk-percent", 99)
    add_hook(server, hooks, "memory", "--on", "memory", "--memory-percent", 10)
    with socket.create_connection(("127.0.0.1", server.port)) as slow:
        slow.sendall(b"CONNECT {}\r\nSUB flood 1\r\n" + (b"PUB flood 200000\r\n" + bytes(200000) + b"\r\n") * 10)
        good(cli(server, "pub", "flood", "--count", 100, input="x" * 200000))
        assert "of its memory_budget" in hooks.changes("memory", 1)[0]["text"]
    assert states(hooks.changes("memory", 2)) == ["firing", "resolved"]

    good(cli(server, "station", "add", "orders"))
    cli(server, "produce", "orders", input="".join(f"precious{filler_text(8000)}\n" for _ in range(600)))
    assert "of its max_file_store" in hooks.changes("disk", 1)[0]["text"]
    add_hook(server, hooks, "doctor", "--on", "doctor,damage", "--severity", "critical")
    until(lambda: "storage_limit" in [change["check"] for change in hooks.changes("doctor")], "the doctor's finding")

    assert server.stop() == 0
    files = (path for path in server.store.rglob("*") if path.is_file() and "journal" not in str(path))
    segment = max(files, key=lambda path: read_unpacked(path).count(b"precious"))
    assert damage_text(segment, b"precious", copies=1)
    cli(server.start(), "consume", "orders", "--count", 1)
    (damage,) = until(lambda: [change for change in hooks.changes("doctor") if change["trigger"] == "damage"], "the damage")
    assert damage["station"] == "orders" and "thebes station recover orders" in damage["remedy"]
    assert states(hooks.changes("disk")) == ["firing"]


@pytest.mark.store_files
def test_a_small_disk_is_reported_before_it_refuses_messages(on_tmpfs, hooks):
    add_hook(on_tmpfs, hooks, "disk", "--on", "disk")
    good(cli(on_tmpfs, "station", "add", "orders"))
    on_tmpfs.leave_free(200 << 20)
    assert "little or no space left for messages" in hooks.changes("disk", 1)[0]["text"]
    good(cli(on_tmpfs, "produce", "orders", "m"))


@pytest.mark.store_files
def test_a_full_disk_is_reported_although_the_state_cannot_be_stored(on_tmpfs, hooks):
    add_hook(on_tmpfs, hooks, "disk", "--on", "disk", "--disk-percent", 95)
    good(cli(on_tmpfs, "station", "add", "orders"))
    on_tmpfs.leave_free(32 << 20)
    until(lambda: cli(on_tmpfs, "produce", "orders", "m")[0] == 1, "a refused message")
    on_tmpfs.leave_free(64 << 10)
    assert "of its disk" in hooks.changes("disk", 1)[0]["text"]
    assert "cannot be stored" in status(on_tmpfs, "disk")["trouble"]
    on_tmpfs.leave_free(900 << 20)
    assert states(hooks.changes("disk", 2)) == ["firing", "resolved"]
    until(lambda: "trouble" not in status(on_tmpfs, "disk"), "a stored state", pause=0.1)


@pytest.mark.holds_checkpoint
def test_a_damaged_catalogue_is_reported_without_its_task(server, hooks):
    add_hook(server, hooks, "damage", "--on", "damage")
    lagging_station(server)
    server.kill()
    assert flip(server, "journal/*", b'"name":"orders$1"')
    server.start()
    assert "the catalogue of streams is damaged" in hooks.changes("damage", 1)[0]["text"]
    good(cli(server, "catalogue", "recover", "--accept-loss"))
    assert states(hooks.changes("damage", 2)) == ["firing", "resolved"]


def test_a_flood_becomes_a_summary(server, hooks):
    good(cli(server, "station", "add", "orders", "--group", ",".join(f"g{i}" for i in range(60))))
    good(cli(server, "produce", "orders", "m"))
    add(server, "chat", "--on", "lag", "--lag", 1, "--slack", hooks.url("chat"))
    post = hooks.at("chat", 1)[0].json
    assert post["text"] == "[SUMMARY] chat: 51 conditions began, 0 ended, 51 are firing" and len(post["blocks"]) <= 50
    assert "10 more conditions of the trigger lag" in good(cli(server, "alert", "ls"))
    good(cli(server, "station", "purge", "orders", "-y"))
    until(lambda: status(server, "chat")["state"] == "ok" and not status(server, "chat")["waiting"], "the end of the flood", pause=0.1)
    assert 2 <= len(hooks.at("chat")) <= 10


# ---- rights ----

def test_an_alert_sees_what_its_owner_may_read(make_server, hooks):
    server = make_server(config=CONFIG + ACCOUNTS, jetstream=True)
    good(cli(server, "user", "add", "ann", "--management", input="password", user="admin"))
    watch = ["--on", "lag", "--lag", 1]
    code, _, warning = cli(server, "alert", "add", "ann", *watch, "--interval", "100ms", "--webhook", hooks.url("ann"), user="ann")
    assert code == 0 and "outbound_allow" in warning
    bad(cli(server, "alert", "test", "ann", user="ann"), 1, "outbound_allow does not allow")
    (server.directory / "server.conf").write_text(CONFIG + ACCOUNTS + 'outbound_allow: "127.0.0.1"')
    server.reload()
    until(lambda: "trouble" not in status(server, "ann", user="admin"), "the reload")

    assert cli(server, "alert", "ls", user="reader")[0] == 1 and lines(cli(server, "alert", "ls", "--json", user="stranger")) == []
    bad(cli(server, "alert", "rm", "ann", user="stranger"), 1, "there is no alert")
    assert "system account" in cli(server, "alert", "add", "disk", "--on", "disk", "--webhook", hooks.url("disk"), user="admin")[2]
    add_hook(server, hooks, "root", *watch, user="root")
    good(cli(server, "user", "set", "ann", "--application", "--read", "orders", user="admin"))
    lagging_station(server, "foreign", user="stranger")
    lagging_station(server, "payroll", user="admin")
    lagging_station(server, "orders", user="admin")
    assert {(c["account"], c["station"]) for c in hooks.changes("root", 3)} == {("other", "foreign"), ("shop", "payroll"), ("shop", "orders")}
    assert [change["station"] for change in hooks.changes("ann", 1)] == ["orders"]

    good(cli(server, "user", "rm", "ann", "-y", user="admin"))
    until(lambda: status(server, "ann", user="admin")["state"] == "paused", "the pause")
    add(server, "ann", "--replace", *watch, user="admin")
    assert [change["station"] for change in hooks.changes("ann", 2)] == ["orders", "payroll"]


# ---- three nodes ----

async def test_a_cluster_reports_once_across_a_killed_leader_and_reports_a_lost_majority(make_server, connect, hooks):
    three = Nodes(lambda **options: make_server(env=TRUST, **options)).start()
    lagging_station(three[0], "orders", "--replicas", 3)
    leader = three[(await request(await connect(three[0]), "THEBES.CLUSTER.INFO"))["cluster"]["leader"]]
    survivor, third = three.others(leader)
    with Mailbox() as mailbox:
        hooks.answers["stalled"] = [(503, {"Retry-After": 3600}, "")]
        watch = ["--on", "lag", "--lag", 4]
        add_hook(survivor, hooks, "lag", *watch)
        add_hook(survivor, hooks, "stalled", *watch)
        add_hook(survivor, hooks, "nodes", "--on", "node-down")
        add_hook(survivor, hooks, "findings", "--on", "doctor")
        add(survivor, "mail", *watch, *mail_options(mailbox), input=mailbox.PASSWORD)
        good(cli(third, "alert", "test", "nodes"))
        until(lambda: status(survivor, "lag")["sent"] == status(survivor, "mail")["sent"] == 1, "both messages")
        hooks.at("stalled", 1)
        good(cli(survivor, "station", "add", "later"))  # is committed after the states of the alerts
        leader.kill()

        assert hooks.changes("nodes", 1)[0]["text"] == f"node n{three.nodes.index(leader)} is down"
        refused, accepted = hooks.at("stalled", 2)
        assert refused.body == accepted.body and status(third, "lag")["state"] == "firing"
        good(cli(survivor, "consume", "orders", "--group", "billing"))
        assert [post.json["type"] for post in hooks.at("lag", 2)] == ["alert.firing", "alert.resolved"]
        assert [mail["Subject"].split()[0] for mail in mailbox.received(2)] == ["[FIRING]", "[RESOLVED]"]
        until(lambda: "node_down" in {change.get("check") for change in hooks.changes("findings")}, "the doctor's finding")
        assert "replica_down" not in str(hooks.changes("findings"))
        good(cli(survivor, "alert", "rm", "findings"))

    third.kill()
    lost = hooks.changes("nodes", 2)[1]
    assert lost["node"] == f"n{three.nodes.index(survivor)}" and "has lost the majority of its cluster: it reaches 1 of 3" in lost["text"]
    await asyncio.gather(*(asyncio.to_thread(node.start) for node in (leader, third)))
    until(lambda: sum(1 if state == "firing" else -1 for state in states(hooks.changes("nodes"))) == 0, "the end of all conditions")
    good(cli(survivor, "alert", "rm", "nodes"))
    assert [alert["name"] for alert in lines(cli(survivor, "alert", "ls", "--json"))] == ["lag", "mail", "stalled"]
