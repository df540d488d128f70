# SPDX-License-Identifier: Apache-2.0
"""Permissions apply to what a request means, keep users inside their stations, and end what runs under a lost right."""
import asyncio
import base64
import json

import pytest
from nats.errors import TimeoutError as NoAnswer

from support.cli_run import bad, good, lines, thebes
from support.harness import eventually, until
from support.memphis_sdks import CONFIG
from support.replicas import Nodes, all_current, lead_at
from support.tenants import wait_for_user

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PASSWORD = "password1"
PLAIN, HUB = "$JS.API.", "$JS.hub.API."


def users(**permissions):
    rows = [f"{{user: {name}, password: {PASSWORD}, permissions: {{ {text} }} }}" for name, text in permissions.items()]
    return f"authorization {{ users: [{{user: root, password: {PASSWORD}}}, {', '.join(rows)}] }}\n"


def command(server, *words, user="root", **how):
    return thebes(*words, "--server", server.url(user, PASSWORD), "--timeout", "30s", **how)


async def reload(server, text):
    before = server.log_text().count("Reloaded")
    (server.directory / "server.conf").write_text(text)
    server.reload()
    await asyncio.to_thread(until, lambda: server.log_text().count("Reloaded") > before, "the reload")


class User:
    """A connection whose requests return the answer, or {"denied": the server's error line}."""

    @classmethod
    async def connect(cls, connect, server, name):
        self = cls()
        self.errors = asyncio.Queue()
        self.nc = await connect(server, user=name, password=PASSWORD, error_cb=self.errors.put)
        return self

    async def ask(self, subject, body=None):
        answer = asyncio.ensure_future(self.nc.request(subject, json.dumps(body).encode() if body else b"", timeout=30))
        error = asyncio.ensure_future(self.errors.get())
        done, pending = await asyncio.wait([answer, error], return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        return json.loads(answer.result().data) if answer in done else {"denied": str(error.result())}

    async def refusal(self, subject, body=None):
        answer = await self.ask(subject, body)
        return answer.get("denied") or answer.get("error", {}).get("description", "")

    async def stream(self, name, verb="CREATE", **config):
        return await self.refusal(f"{PLAIN}STREAM.{verb}.{name}", {"name": name, **config})

    async def consumer(self, stream, form, **config):
        return await self.refusal(f"{PLAIN}CONSUMER.{form}", {"stream_name": stream, "config": {"ack_policy": "explicit", **config}})

    async def push(self, stream, name, to, **config):
        return await self.consumer(stream, f"CREATE.{stream}.{name}", durable_name=name, deliver_subject=to, ack_policy="none", **config)

    async def get(self, request, body=None):
        """Returns the payload of a get in any form, or the number of its error."""
        answer = await self.nc.request(PLAIN + request, json.dumps(body).encode() if body else b"", timeout=30)
        if request.startswith("DIRECT."):
            return int(answer.headers["Status"]) if "Status" in answer.headers else answer.data
        answer = json.loads(answer.data)
        return answer["error"]["code"] if "error" in answer else base64.b64decode(answer["message"]["data"])

    async def listen(self, subject):
        sub = await self.nc.subscribe(subject)
        await self.nc.flush()
        return sub


@pytest.fixture
def login(connect):
    return lambda server, name: User.connect(connect, server, name)


# ---- spellings ----

async def test_rules_hold_with_and_without_the_domain(make_server, login):
    server = make_server(jetstream=True, config=CONFIG + "jetstream { domain: hub }\n" + users(
        deny_plain='publish: {deny: "$JS.API.STREAM.DELETE.*"}', deny_hub='publish: {deny: "$JS.hub.API.STREAM.DELETE.*"}',
        deny_any='publish: {deny: "$JS.*.API.STREAM.DELETE.>"}', allow_plain='publish: "$JS.API.STREAM.INFO.*"',
        allow_hub='publish: "$JS.hub.API.STREAM.INFO.*"', reader="read_stations: pay", blind='subscribe: {deny: "$JS.API.>"}'))
    root, blind = await login(server, "root"), await login(server, "blind")
    assert await root.stream("pay$1") == ""
    seen = await blind.listen("$JS.>")
    for name in ("deny_plain", "deny_hub", "deny_any", "allow_plain", "allow_hub", "reader"):
        user = await login(server, name)
        for prefix in (PLAIN, HUB):
            assert await user.refusal(f"{prefix}STREAM.INFO.pay$1") == "", (name, prefix)
            assert "permissions violation" in await user.refusal(f"{prefix}STREAM.DELETE.pay$1"), (name, prefix)
    await root.nc.publish("$JS.last")
    while (subject := (await seen.next_msg(30)).subject) != "$JS.last":
        assert subject.startswith("$JS.EVENT."), subject


async def test_a_bucket_is_written_through_the_domain_under_its_own_rules(make_server, login):
    server = make_server(jetstream=True, config=CONFIG + "jetstream { domain: hub }\n" + users(
        plain='publish: {deny: "$KV.b.secret"}', hub='publish: "$JS.hub.API.$KV.b.open"', api='publish: "$JS.hub.API.>"'))
    root = await login(server, "root")
    assert await root.stream("KV_b", subjects=["$KV.b.>"]) == ""
    for name in ("plain", "hub"):
        user = await login(server, name)
        for prefix in ("", HUB):
            assert (await user.ask(f"{prefix}$KV.b.open"))["stream"] == "KV_b"
            assert "denied" in await user.ask(f"{prefix}$KV.b.secret")
    assert "denied" in await (await login(server, "api")).ask(f"{HUB}$KV.b.open")


async def test_a_deny_rule_holds_for_every_form_of_a_consumer_request(make_server, login):
    server = make_server(jetstream=True, config=CONFIG + users(
        old='publish: {deny: "$JS.API.CONSUMER.DURABLE.CREATE.S.*"}', new='publish: {deny: "$JS.API.CONSUMER.CREATE.S.c"}',
        filtered='publish: {allow: "$JS.API.CONSUMER.CREATE.S.*.s.a", deny: "$JS.API.CONSUMER.CREATE.S.*"}',
        acker='publish: {deny: "$JS.API.CONSUMER.MSG.NEXT.>"}'))
    root, old, new, filtered, acker = [await login(server, name) for name in ("root", "old", "new", "filtered", "acker")]
    assert await root.stream("S", subjects=["s.*"]) == ""
    for user in (old, new):
        for form in ("DURABLE.CREATE.S.c", "CREATE.S.c", "CREATE.S.c.s.a"):
            assert "permissions violation" in await user.consumer("S", form, durable_name="c", filter_subject="s.a"), form
    assert "permissions violation" in await new.consumer("S", "CREATE.S", name="c")
    assert await old.consumer("S", "CREATE.S.temporary") == ""
    assert await filtered.consumer("S", "CREATE.S.c.s.a", durable_name="c", filter_subject="s.a") == ""

    for _ in range(2):
        await root.ask("s.a")
    [first] = await (await root.nc.jetstream().pull_subscribe_bind("c", "S")).fetch(1, timeout=30)
    await acker.listen("_INBOX.next")
    await acker.nc.publish(first.reply, b"+NXT", reply="_INBOX.next")
    info = await eventually(lambda: root.ask(f"{PLAIN}CONSUMER.INFO.S.c"), lambda i: i["ack_floor"]["stream_seq"] == 1, "the ack")
    assert info["delivered"]["stream_seq"] == 1


GETTERS = users(key='publish: {deny: "$JS.API.DIRECT.GET.KV_b.$KV.b.secret"}', body='publish: {deny: "$JS.API.DIRECT.GET.KV_b"}',
                old='publish: {deny: ["$JS.API.STREAM.MSG.GET.KV_b", "$JS.API.CONSUMER.CREATE.KV_b"]}', wide='publish: {deny: "$JS.API.STREAM.>"}',
                one='publish: {allow: "$JS.API.DIRECT.GET.KV_b.$KV.b.open", deny: "$JS.API.DIRECT.GET.KV_b"}')


async def test_a_deny_rule_holds_for_every_form_of_a_get_on_every_node(make_server, login):
    nodes = await asyncio.to_thread(Nodes(make_server, config=GETTERS).start)
    root = await login(nodes[0], "root")
    bucket = {"subjects": ["$KV.b.>"], "allow_direct": True, "num_replicas": 3}
    assert await root.stream("KV_b", **bucket) == ""
    for name in ("open", "secret"):
        await root.nc.request(f"$KV.b.{name}", name.encode(), timeout=30)
    await all_current(root.nc, "KV_b")
    for node in nodes.nodes:
        key, body, old, wide, one = [await login(node, name) for name in ("key", "body", "old", "wide", "one")]
        for form in ("DIRECT.GET.KV_b", "STREAM.MSG.GET.KV_b"):
            for selection in ({"last_by_subj": "$KV.b.secret"}, {"last_by_subj": "$KV.b.*"}, {"seq": 2}, {"seq": 1, "next_by_subj": "$KV.b.secret"},
                              {"seq": 2, "next_by_subj": ">"}, {"seq": 3, "next_by_subj": "$KV.b.secret"}):
                assert await key.get(form, selection) == 403, (form, selection)
            assert await key.get(form, {"seq": 1}) == await key.get(form, {"last_by_subj": "$KV.b.open"}) == b"open"
        assert await key.get("DIRECT.GET.KV_b.$KV.b.*") == 403
        assert await body.get("DIRECT.GET.KV_b.$KV.b.open") == await body.get("STREAM.MSG.GET.KV_b", {"seq": 1}) == 403
        assert await old.get("DIRECT.GET.KV_b.$KV.b.open") == await old.get("DIRECT.GET.KV_b", {"seq": 1}) == 403
        for user in (key, wide, one):
            assert await user.get("DIRECT.GET.KV_b.$KV.b.open") == b"open"
    assert "read" in await old.stream("KV_b", "UPDATE", **bucket, republish={"src": ">", "dest": "leak.>"})


async def test_a_reset_needs_the_right_to_create_the_consumer_as_it_is(make_server, login):
    nodes = await asyncio.to_thread(Nodes(make_server, config=users(
        reader="read_stations: s, manage_stations: s", filtered='publish: {deny: "$JS.API.CONSUMER.CREATE.s$1.*.s$1.secret"}',
        keeper='publish: {deny: "$JS.API.CONSUMER.DELETE.>"}')).start)
    root = await login(nodes[0], "root")
    assert await root.stream("s$1", subjects=["s$1.>"]) == await root.push("s$1", "bank", "bank.transfer") == ""
    for name in ("open", "secret"):
        assert await root.consumer("s$1", f"CREATE.s$1.{name}", durable_name=name, filter_subject=f"s$1.{name}") == ""
    start = {"deliver_policy": "all"}
    for node in nodes.nodes:
        reader, filtered, keeper = [await login(node, name) for name in ("reader", "filtered", "keeper")]
        for user, name, is_allowed in ((reader, "bank", False), (reader, "open", True), (filtered, "secret", False), (filtered, "open", True),
                                       (filtered, "bank", True), (keeper, "open", False)):
            for refusal in (await user.refusal(f"{PLAIN}THEBES.CONSUMER.RESET.s$1.{name}", start),
                            await user.refusal(f"{PLAIN}THEBES.GROUP.RESET", {"station": "s", "group": name, "start": start})):
                assert refusal == "" if is_allowed else "permissions violation" in refusal.lower(), (name, refusal)


# ---- staying inside stations ----

CONFINED = users(app="read_stations: app, write_stations: app, manage_stations: app", mixed='write_stations: mixed, manage_stations: mixed, subscribe: "shop.>"',
                 subjects='publish: ["$JS.API.STREAM.CREATE.own", "$JS.API.CONSUMER.CREATE.own.*"], subscribe: "_INBOX.>"')


async def check_users_stay_inside(root, app, mixed, subjects):
    outside = ["_INBOX.>", "_INBOX.abc.*", "*.final", "bank.transfer", "payroll$1.>", "app$2.>", "app$10.>", "$JS.EVENT.>", "$KV.b.>", "$memphis_dls_x.*"]
    for verb in ("CREATE", "UPDATE"):
        for subject in outside:
            assert "outside the station" in await app.stream("app$1", verb, subjects=["app$1.own", subject], no_ack=True), subject
        assert await app.stream("app$1", verb, subjects=["app$1.>"]) == ""
    assert await root.stream("app$1", "UPDATE", subjects=["app$1.>", "given.>"]) == ""
    assert await app.stream("app$1", "UPDATE", subjects=["app$1.>", "given.>"], max_msgs=9) == ""
    assert "outside the station" in await mixed.stream("mixed$1", subjects=["other.>"])
    assert await mixed.stream("mixed$1", subjects=["shop.orders.*"]) == ""

    republish = {"subjects": ["app$1.>"], "republish": {"src": "app$1.>", "dest": "service.>"}, "subject_transform": {"src": "app$1.>", "dest": "app$1.a.>"}}
    assert await root.stream("app$1", "UPDATE", **republish) == ""
    assert "republish" in await app.stream("app$1", "UPDATE", **{**republish, "subject_transform": {"src": "app$1.>", "dest": "app$1.b.>"}})

    for form, name in (("CREATE.app$1", {}), ("CREATE.app$1.p", {}), ("DURABLE.CREATE.app$1.p", {"durable_name": "p"})):
        assert "deliver subject" in await app.consumer("app$1", form, deliver_subject="bank.transfer", **name)
    assert await app.push("app$1", "p", "_INBOX.mine") == ""
    assert "deliver subject" in await app.push("app$1", "p", "bank.transfer")

    assert await subjects.stream("own", subjects=["anything.>"]) == ""
    assert await subjects.push("own", "p", "bank.transfer") == ""


async def test_rights_on_stations_keep_a_user_inside_them(make_server, login):
    server = make_server(jetstream=True, config=CONFIG + CONFINED)
    root, app, mixed, subjects = [await login(server, name) for name in ("root", "app", "mixed", "subjects")]
    await check_users_stay_inside(root, app, mixed, subjects)

    service = await root.listen("bank.transfer")
    assert await app.consumer("app$1", "CREATE.app$1.pull", durable_name="pull") == ""
    await app.nc.publish("app$1.final", b"pay", reply="bank.transfer")
    for subject in ("CONSUMER.MSG.NEXT.app$1.pull", "STREAM.INFO.app$1"):
        await app.nc.publish(PLAIN + subject, reply="bank.transfer")
    await eventually(lambda: app.ask(f"{PLAIN}CONSUMER.INFO.app$1.pull"), lambda i: i["delivered"]["stream_seq"] == 1, "the delivery")
    await root.nc.publish("bank.transfer", b"last")
    assert (await service.next_msg(30)).data == b"last"

    assert await root.stream("payroll$1") == ""
    assert await root.push("payroll$1", "p", "_INBOX.known") == ""
    own, overheard = await root.listen("_INBOX.known"), await app.listen("_INBOX.known")
    await root.ask("payroll$1")
    await own.next_msg(30)
    await root.nc.publish("_INBOX.known", b"last")
    assert (await overheard.next_msg(30)).data == b"last"


WATCHER = 'read_stations: app, write_stations: app, manage_stations: app, subscribe: ["svc.>", "_INBOX_own.>"], publish: {allow: "svc.open", deny: "svc.pay"}'


async def test_a_right_to_subscribe_makes_the_server_deliver_to_no_service(make_server, login):
    nodes = await asyncio.to_thread(Nodes(make_server, config=users(app=WATCHER, subjects='publish: "$JS.API.>", subscribe: ["svc.>", "_INBOX.>"]')).start)
    root = await login(nodes[0], "root")
    assert await root.stream("app$1", subjects=["app$1.>"], allow_direct=True, num_replicas=3) == ""
    service = await root.listen("svc.>")
    for index, node in enumerate(nodes.nodes):
        app, name = await login(node, "app"), f"pull{index}"
        assert "seq" in await app.ask("app$1.final", {"pay": 1000})
        assert await app.consumer("app$1", f"CREATE.app$1.{name}", durable_name=name) == ""
        for to in ("svc.pay", "svc.other"):
            assert "deliver subject" in await app.push("app$1", "p", to, deliver_group="workers")
            assert "republish" in await app.stream("app$1", "UPDATE", subjects=["app$1.>"], num_replicas=3, republish={"src": ">", "dest": to})
            for subject, body in (("app$1.final", b"pay"), (f"{PLAIN}DIRECT.GET.app$1", b'{"seq":1}'), (f"{PLAIN}STREAM.MSG.GET.app$1", b'{"seq":1}'),
                                  (f"{PLAIN}STREAM.INFO.app$1", b""), (f"{PLAIN}THEBES.STATION.INFO", b'{"station":"app"}'),
                                  (f"{PLAIN}CONSUMER.MSG.NEXT.app$1.{name}", b"1")):
                await app.nc.publish(subject, body, reply=to)
        await eventually(lambda: app.ask(f"{PLAIN}CONSUMER.INFO.app$1.{name}"), lambda i: i["delivered"]["stream_seq"] == 2, "the deliveries")
        own = await app.listen(f"_INBOX_own.{index}")
        assert await app.push("app$1", f"own{index}", f"_INBOX_own.{index}") == ""
        await own.next_msg(30)
        await app.nc.publish(f"{PLAIN}STREAM.INFO.app$1", reply="svc.open")
        assert (await service.next_msg(30)).subject == "svc.open"
    await (await login(nodes[1], "subjects")).nc.publish(f"{PLAIN}STREAM.INFO.app$1", reply="svc.pay")
    assert b"stream_info_response" in (await service.next_msg(30)).data and service.pending_msgs == 0


async def test_copying_and_erasing_a_dead_letter_take_two_permissions(make_server, login):
    server = make_server(jetstream=True, config=CONFIG + users(app='read_stations: "app*", write_stations: "app*", manage_stations: "app*"',
                                                             reader='read_stations: "app*"', writer='write_stations: "app*"'))
    app = await login(server, "app")
    for name in ("app", "app2"):
        good(command(server, "station", "add", name, "--group", "g", user="app"))
    good(command(server, "produce", "app", "one", user="app"))
    [message] = await (await app.nc.jetstream().pull_subscribe_bind("g", "app$1")).fetch(1, timeout=30)
    await app.nc.request(message.reply, b"+TERM", timeout=30)
    bad(command(server, "dls", "copy", "app", "app2", "1", user="reader"), 1, "permission to publish")
    bad(command(server, "dls", "copy", "app", "app2", "1", user="writer"), 1, "permission to read station app")
    good(command(server, "dls", "copy", "app", "app2", "1", user="app"))
    assert good(command(server, "consume", "app2", "--group", "g", user="reader")) == "one\n"
    good(command(server, "dls", "rm", "app", "1", "--erase", "-y", user="app"))


# ---- losing a right ----

class Work:
    """A push consumer to an inbox that root watches, and a waiting pull, both of one user."""

    @classmethod
    async def start(cls, root, user, name):
        self = cls()
        self.root, self.name = root, name
        self.pushed, self.pulled = await root.listen(f"_INBOX.push{name}"), await user.listen(f"_INBOX.pull{name}")
        assert await user.push("s$1", f"push{name}", f"_INBOX.push{name}") == ""
        assert await user.consumer("s$1", f"CREATE.s$1.pull{name}", durable_name=f"pull{name}", deliver_policy="new") == ""
        await user.nc.publish(f"{PLAIN}CONSUMER.MSG.NEXT.s$1.pull{name}", b'{"batch":100}', reply=f"_INBOX.pull{name}")
        await eventually(lambda: self.info("pull"), lambda info: info["num_waiting"] == 1, "the pull")
        return self

    def info(self, kind):
        return self.root.ask(f"{PLAIN}CONSUMER.INFO.s$1.{kind}{self.name}")

    async def receives(self, data):
        for sub in (self.pushed, self.pulled):
            assert (await sub.next_msg(30)).data == data

    async def is_suspended(self, pending):
        await eventually(lambda: self.info("push"), lambda info: "config" in info and not info.get("push_bound"), "the suspension")
        info = await self.info("push")
        assert info["suspended"] and info["num_pending"] == pending and self.pushed.pending_msgs == 0

    async def is_revoked(self):
        assert (await self.pulled.next_msg(30)).headers["Description"] == "Permission Revoked"


async def store(root, data):
    assert "seq" in json.loads((await root.nc.request("s$1.final", data, timeout=30)).data)


SUBJECTS = 'publish: "$JS.API.>"'
BEFORE = users(reader="read_stations: s", subjects=SUBJECTS, gone="read_stations: s", stays="read_stations: s")
AFTER = users(reader="read_stations: other", subjects='publish: "$JS.API.INFO"', stays="read_stations: s")


async def test_a_reload_ends_what_runs_under_a_lost_right(make_server, login):
    server = make_server(jetstream=True, config=CONFIG + BEFORE)
    root = await login(server, "root")
    assert await root.stream("s$1", subjects=["s$1.>"]) == await root.stream("big") == ""
    clients = {name: await login(server, name) for name in ("reader", "subjects", "gone", "stays")}
    work = {name: await Work.start(root, user, name) for name, user in clients.items()}
    await store(root, b"one")
    for each in work.values():
        await each.receives(b"one")
    await root.nc.request("big", bytes(range(256)) * 200, timeout=30)
    backup = await clients["subjects"].listen("_INBOX.backup")
    assert await clients["subjects"].refusal(f"{PLAIN}STREAM.SNAPSHOT.big", {"deliver_subject": "_INBOX.backup", "chunk_size": 1024, "window_size": 1024}) == ""
    assert (await backup.next_msg(30)).data

    await reload(server, CONFIG + AFTER)
    assert (await backup.next_msg(30)).headers["Description"] == "Permission Revoked"
    await store(root, b"two")
    await work["stays"].receives(b"two")
    for name in ("reader", "subjects"):
        await work[name].is_revoked()
    for name in ("reader", "subjects", "gone"):
        await work[name].is_suspended(pending=1)
    assert "thebes_owner" not in json.dumps(await work["gone"].info("push"))
    assert "suspended" in good(command(server, "group", "info", "s", "pushgone"))
    assert {g["group"] for g in lines(command(server, "group", "ls", "s", "--json")) if g.get("suspended")} == {"pushreader", "pushsubjects", "pushgone"}

    assert server.stop() == 0
    root = await login(server.start(), "root")
    pushed = {name: await root.listen(f"_INBOX.push{name}") for name in ("reader", "gone")}
    assert (await root.ask(f"{PLAIN}CONSUMER.INFO.s$1.pushreader")).get("push_bound") is None
    assert await root.push("s$1", "pushgone", "_INBOX.pushgone") == ""
    assert (await pushed["gone"].next_msg(30)).data == b"two" and pushed["reader"].pending_msgs == 0
    await reload(server, CONFIG + BEFORE)
    assert (await pushed["reader"].next_msg(30)).data == b"two"


async def test_a_lost_subject_ends_deliveries_to_it_and_cannot_be_given_to_a_station(make_server, login):
    rights = "read_stations: tap, write_stations: tap, manage_stations: tap"
    server = make_server(jetstream=True, config=CONFIG + users(app=rights + ', subscribe: "events.>", publish: "svc.>"'))
    root, app = await login(server, "root"), await login(server, "app")
    good(command(server, "station", "add", "tap", "--subjects", "events.>", "--group", "g", user="app"))
    service = await root.listen("svc.pay")
    await app.nc.publish(f"{PLAIN}CONSUMER.MSG.NEXT.tap$1.g", b'{"batch":9}', reply="svc.pay")
    await eventually(lambda: app.ask(f"{PLAIN}CONSUMER.INFO.tap$1.g"), lambda info: info["num_waiting"] == 1, "the pull")
    await reload(server, CONFIG + users(app=rights + ', subscribe: "events.>"'))
    assert (await root.ask("events.a"))["stream"] == "tap$1"
    assert (await service.next_msg(30)).headers["Description"] == "Permission Revoked"

    good(command(server, "station", "set", "tap", "--subjects", "", "-y"))
    await reload(server, CONFIG + users(app=rights))
    bad(command(server, "request", "events.a", "x"), 1, "no service answers")
    bad(command(server, "station", "set", "tap", "--subjects", "events.>", user="app"), 1, "outside the station")


async def test_rights_hold_and_end_on_every_node(make_server, login):
    nodes = await asyncio.to_thread(Nodes(make_server, config=CONFINED).start)
    root = await login(nodes[0], "root")
    await check_users_stay_inside(root, *[await login(nodes[i], name) for i, name in enumerate(("app", "mixed", "subjects"))])

    assert await root.stream("s$1", subjects=["s$1.>"], num_replicas=3) == ""
    await all_current(root.nc, "s$1")
    await lead_at(root.nc, "n0", "s$1")
    for name in ("ann", "bob"):
        good(command(nodes[0], "user", "add", name, "--read", "s", input=PASSWORD))
    wait_for_user(nodes, "bob", PASSWORD)
    ann, bob = await login(nodes[1], "ann"), await login(nodes[2], "bob")
    await ann.listen("$memphis_dls_s.g")
    changed, removed = await Work.start(root, ann, "ann"), await Work.start(root, bob, "bob")
    await store(root, b"one")
    await changed.receives(b"one")
    await removed.receives(b"one")
    await asyncio.sleep(0.2)  # beyond LOG_AFTER_MS: a new leader would repeat a delivery that is not logged

    good(command(nodes[2], "user", "set", "ann", "--read", "other"))
    good(command(nodes[1], "user", "rm", "bob", "-y"))
    await changed.is_revoked()
    assert "$memphis_dls_s.g" in str(await asyncio.wait_for(ann.errors.get(), 30))
    assert "read station s" in await ann.refusal(f"{PLAIN}CONSUMER.INFO.s$1.pullann")
    await lead_at(root.nc, "n1", "s$1")
    await store(root, b"two")
    await changed.is_suspended(pending=1)
    await removed.is_suspended(pending=1)
    good(command(nodes[2], "user", "set", "ann", "--read", "s"))
    assert (await changed.pushed.next_msg(30)).data == b"two"
    with pytest.raises(NoAnswer):
        await removed.pushed.next_msg(0.05)


# ---- the command line ----

def test_user_set_changes_the_given_rights_and_keeps_the_others(make_server):
    server = make_server(jetstream=True, config=CONFIG + users(file="read_stations: a"))

    def rights(*words):
        [user] = lines(command(server, "user", "set", "ann", *words, "--json"))
        return [user["user_type"], *(user.get(f"{kind}_stations") for kind in ("read", "write", "deny_read", "deny_write"))]

    good(command(server, "user", "add", "ann", "--deny-read", "payroll", "--deny-read", "hr", input=PASSWORD))
    assert rights("--write", "a", "--write", "b,c") == ["application", ["*"], ["a", "b", "c"], ["payroll", "hr"], []]
    assert rights("--deny-read", "") == ["application", ["*"], ["a", "b", "c"], [], []]
    assert rights("--all-stations") == ["application", None, None, None, None]
    assert rights("--read", "a") == ["application", ["a"], [], [], []]
    assert rights("--management") == ["management", None, None, None, None]
    good(command(server, "user", "ls", user="ann"))
    bad(command(server, "user", "set", "ann", "--read", "a"), 1, "only an application user")
    assert "stations: read b" in good(command(server, "user", "set", "ann", "--application", "--read", "b"))
    server.again()
    bad(command(server, "user", "set", "ann", "--management", user="ann"), 1, "lacks permission to manage users")
    assert lines(command(server, "user", "ls", "--json"))[0]["read_stations"] == ["b"]
    bad(command(server, "user", "set", "ann"), 2, "nothing to change")
    bad(command(server, "user", "set", "ann", "--management", "--application"), 2, "not both")
    bad(command(server, "user", "set", "nobody", "--read", "a"), 1, "does not exist")
    bad(command(server, "user", "set", "file", "--read", "a"), 1, "configuration file")


def test_errors_name_the_missing_right_and_a_station_includes_its_schema(make_server, tmp_path):
    server = make_server(jetstream=True, config=CONFIG + users(reader='read_stations: "orders.eu"', writer='write_stations: "orders.eu"',
                                                             own='publish: ">", subscribe: "_INBOX_own.>"'))
    (tmp_path / "s.json").write_text('{"type": "object"}')
    for station, schema in (("orders.eu", "order.v1"), ("payroll", "salary")):
        good(command(server, "station", "add", station))
        good(command(server, "schema", "add", schema, tmp_path / "s.json"))
        good(command(server, "schema", "attach", schema, station))
    for user, words, right in (("reader", ("produce", "orders.eu", "{}"), "write station orders.eu"), ("writer", ("consume", "orders.eu"), "read station orders.eu"),
                               ("reader", ("station", "info", "payroll"), "read or write station payroll"), ("reader", ("schema", "ls"), "use the whole account"),
                               ("reader", ("schema", "info", "salary"), "read or write a station with the schema salary")):
        result = command(server, *words, user=user)
        bad(result, 1, f"lacks permission to {right}")
        assert "$JS" not in result[2]
    for user in ("reader", "writer"):
        good(command(server, "schema", "info", "order.v1", user=user))
        good(command(server, "schema", "check", "order.v1", "{}", user=user))
    good(command(server, "schema", "detach", "orders.eu"))
    bad(command(server, "schema", "info", "order.v1", user="reader"), 1, "lacks permission")

    prefix = ("--inbox-prefix", "_INBOX_own." + "x" * 53)
    bad(command(server, "station", "ls", user="own"), 1, "Permissions Violation", "--inbox-prefix")
    good(command(server, "produce", "orders.eu", "one", *prefix, user="own"))
    for how in (("--group", "g"), ("--from", "first")):
        assert good(command(server, "consume", "orders.eu", *how, *prefix, user="own")) == "one\n"
    good(command(server, "group", "reset", "orders.eu", "g", "--from", "first", "-y", user="own", env={"THEBES_INBOX_PREFIX": prefix[1]}))
    for wrong in ("a.*", "", "x" * 65):
        bad(command(server, "station", "ls", "--inbox-prefix", wrong), 2, "--inbox-prefix")


def test_refusals_and_lists_claim_no_more_than_the_user_can_know(make_server):
    server = make_server(jetstream=True, config=CONFIG + users(reader="read_stations: a", writer="write_stations: a", other="read_stations: b",
                                                             half='publish: {deny: "a$2.>"}'))
    good(command(server, "station", "add", "a", "--partitions", "2", "--group", "g"))
    for user, words, texts in (("reader", ["x"], ("message 1 is not stored", "permission to write station a", "; 0 stored")),
                               ("reader", ["x", "--count", "500"], ("message 1 is not stored", "; 0 stored")),
                               ("half", ["x", "--count", "4"], ("message 2 is not stored", "; 2 stored, 1 of them behind it"))):
        result = command(server, "produce", "a", *words, user=user)
        bad(result, 1, *texts)
        assert "stored or not" not in result[2]
    assert good(command(server, "group", "ls", user="writer")) == "no groups in the stations that this user may read\n"
    assert good(command(server, "station", "ls", user="other")) == "no stations that this user has permission to use\n"
