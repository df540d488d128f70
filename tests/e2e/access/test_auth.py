# SPDX-License-Identifier: Apache-2.0
"""Authentication and permissions: token, users, accounts, reload."""
import asyncio
import json
import socket

import nats
import nats.errors
import pytest

USERS = """
authorization {
  users = [
    { user: alice, password: secret }
    { user: bob, password: "$2a$04$mGGQqxOAYRUIu2aVZrnGkOrovoyAc2MziDu5b/eOXW1H/5Q5IkecG" }
    { user: reader, password: r, permissions: { publish: { deny: ">" }, subscribe: { allow: ["news.>", "_INBOX.>"], deny: "news.secret" } } }
    { user: service, password: s, permissions: { subscribe: "service", publish: { deny: ">" }, allow_responses: { max: 1, expires: "1m" } } }
  ]
}
"""

ACCOUNTS = """
accounts {
  A { users: [ { user: a, password: a } ] }
  B { users: [ { user: b, password: b } ] }
  SYS { users: [ { user: sys, password: sys } ] }
}
system_account: SYS
no_auth_user: a
"""


async def refused(server, **options):
    with pytest.raises(Exception) as error:
        await nats.connect(options.pop("url", server.url()), allow_reconnect=False, max_reconnect_attempts=0, connect_timeout=30, **options)
    assert "authorization" in str(error.value).lower(), error.value


async def test_token(make_server, connect):
    server = make_server("--auth", "s3cret")
    nc = await connect(server, token="s3cret")
    await nc.flush()
    await refused(server)
    await refused(server, token="wrong")


async def test_user_and_password_by_flag(make_server, connect):
    server = make_server("--user", "u", "--pass", "p")
    await (await connect(server, user="u", password="p")).flush()
    await refused(server, user="u", password="q")
    await refused(server)


async def test_plain_and_bcrypt_passwords(make_server, connect):
    server = make_server(config=USERS)
    assert server.info()["auth_required"] is True
    await (await connect(server, user="alice", password="secret")).flush()
    await (await connect(server, user="bob", password="bobsecret")).flush()
    await refused(server, user="bob", password="secret")
    await refused(server, user="nobody", password="secret")


async def test_error_text_on_the_wire(make_server):
    server = make_server(config=USERS)
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    await reader.readline()
    writer.write(b"CONNECT {\"user\":\"alice\",\"pass\":\"wrong\"}\r\nPING\r\n")
    assert await reader.readline() == b"-ERR 'Authorization Violation'\r\n"
    assert await reader.read() == b""
    writer.close()


async def test_permissions(make_server, connect):
    server = make_server(config=USERS)
    errors = asyncio.Queue()

    async def on_error(e):
        await errors.put(str(e).lower())

    alice = await connect(server, user="alice", password="secret")
    reader = await connect(server, user="reader", password="r", error_cb=on_error)
    everything = await reader.subscribe("news.>")
    await reader.subscribe("other")
    assert "permissions violation for subscription to \"other\"" in await asyncio.wait_for(errors.get(), 30)
    await reader.publish("news.a", b"")
    assert "permissions violation for publish to \"news.a\"" in await asyncio.wait_for(errors.get(), 30)
    # Messages of the denied subject are removed from a wider subscription.
    await alice.publish("news.secret", b"no")
    await alice.publish("news.public", b"yes")
    assert (await everything.next_msg(timeout=30)).data == b"yes"


async def test_allow_responses(make_server, connect):
    server = make_server(config=USERS)
    errors = asyncio.Queue()

    async def on_error(e):
        await errors.put(str(e).lower())

    alice = await connect(server, user="alice", password="secret")
    service = await connect(server, user="service", password="s", error_cb=on_error)

    async def answer_twice(msg):
        await msg.respond(b"one")
        await msg.respond(b"two")

    await service.subscribe("service", cb=answer_twice)
    await service.flush()
    assert (await alice.request("service", b"", timeout=30)).data == b"one"
    assert "permissions violation for publish" in await asyncio.wait_for(errors.get(), 30)


async def test_a_service_may_answer_every_open_request(make_server, connect):
    server = make_server(config=USERS)
    alice = await connect(server, user="alice", password="secret")
    service = await connect(server, user="service", password="s")
    requests, answers = await service.subscribe("service"), await alice.subscribe("_INBOX.many.*")
    await service.flush()
    count = 20000
    for i in range(count):
        await alice.publish("service", b"", reply=f"_INBOX.many.{i}")
    for msg in [await requests.next_msg(timeout=30) for _ in range(count)]:
        await msg.respond(b"")
    await service.flush()
    got = {(await answers.next_msg(timeout=30)).subject for _ in range(count)}
    assert len(got) == count


async def test_accounts_do_not_see_each_other(make_server, connect):
    server = make_server(config=ACCOUNTS)
    a, b = await connect(server, user="a", password="a"), await connect(server, user="b", password="b")
    anonymous = await connect(server)  # no_auth_user: it is in account A
    in_a, in_b, in_anonymous = [await c.subscribe(">") for c in (a, b, anonymous)]
    for c in (a, b, anonymous):
        await c.flush()
    await a.publish("x", b"from a")
    await b.publish("x", b"from b")
    assert (await in_a.next_msg(timeout=30)).data == b"from a"
    assert (await in_anonymous.next_msg(timeout=30)).data == b"from a"
    assert (await in_b.next_msg(timeout=30)).data == b"from b"
    for c in (a, b, anonymous):
        await c.flush()
    assert [s.pending_msgs for s in (in_a, in_b, in_anonymous)] == [0, 0, 0]


async def test_reload_changes_the_users(make_server, connect):
    server = make_server(config='authorization { user: old, password: p }\n')
    await (await connect(server, user="old", password="p")).flush()
    (server.directory / "server.conf").write_text('authorization { user: new, password: p }\n')
    closed = asyncio.Event()

    async def on_close():
        closed.set()

    old = await connect(server, user="old", password="p", closed_cb=on_close)
    server.reload()
    await asyncio.wait_for(closed.wait(), 30)
    assert old.is_closed
    await (await connect(server, user="new", password="p")).flush()
    await refused(server, user="old", password="p")


async def test_a_reload_names_the_subscriptions_that_it_takes_away(make_server, connect):
    """The error names subject and queue: client libraries use them to find the subscription."""
    users = 'authorization { users = [ { user: a, password: p%s } ] }\n'
    server = make_server(config=users % "")
    errors = asyncio.Queue()

    async def on_error(e):
        await errors.put(str(e))

    a = await connect(server, user="a", password="p", error_cb=on_error)
    await a.subscribe("jobs", queue="workers")
    await a.subscribe("news")
    await a.flush()
    (server.directory / "server.conf").write_text(users % ', permissions: { subscribe: "other" }')
    server.reload()
    got = " ".join([(await asyncio.wait_for(errors.get(), 30)).lower() for _ in range(2)])
    assert 'subscription to "jobs" using queue "workers" (sid "1")' in got and 'subscription to "news" (sid "2")' in got


WORKER = """
accounts { A { jetstream: enabled, users: [
  { user: admin, password: p }
  { user: worker, password: p, permissions: {
      subscribe: "_INBOX.>", publish: ["orders.>", "$JS.API.CONSUMER.MSG.NEXT.ORDERS.w", "$JS.API.DIRECT.GET.ORDERS", "$JS.ACK.ORDERS.w.>"] } }
] } }
"""


@pytest.mark.jetstream
@pytest.mark.thebes  # nats-server refuses these reply subjects since 2.15
async def test_no_answer_of_the_server_reaches_its_api(make_server, connect):
    """A worker may pull from one consumer. A message that the server sends to a reply subject must not act as a request."""
    server = make_server(jetstream=True, config=WORKER)
    errors = asyncio.Queue()

    async def on_error(e):
        await errors.put(str(e).lower())

    admin = (await connect(server, user="admin", password="p")).jetstream()
    await admin.add_stream(name="ORDERS", subjects=["orders.>"], allow_direct=True)
    await admin.add_stream(name="PAY", subjects=["pay.>"])
    await admin.add_consumer("ORDERS", durable_name="w")
    worker = await connect(server, user="worker", password="p", error_cb=on_error)
    inbox = await worker.subscribe("_INBOX.w")
    pull, delete = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.w", "$JS.API.STREAM.DELETE.PAY"
    for subject in ("orders.xSTREAM.DELETE.PAY", "orders.x", "orders.y"):
        await worker.publish(subject, b"")
    await worker.publish(pull, b"1", reply="_INBOX.w")
    ack = (await inbox.next_msg(timeout=30)).reply
    cases = [(pull, b'{"batch":5,"expires":300000000}', "$JS.API.x"), (pull, b'{"batch":5,"no_wait":true}', delete), (pull, b"nonsense", delete),
             ("$JS.API.DIRECT.GET.ORDERS", b'{"seq":1}', delete), (ack, b"+NXT", delete), (ack, b"", delete), ("orders.z", b"", delete),
             (pull, b"1", "$JS.EVENT.ADVISORY.API"), (pull, b"1", "$JS.FC.PAY.c.1")]
    for subject, body, reply in cases:
        await worker.publish(subject, body, reply=reply)
        assert f'permissions violation for publish with reply of "{reply.lower()}"' in await asyncio.wait_for(errors.get(), 30)
    assert (await admin.stream_info("PAY")).config.name == "PAY"
    assert (await admin.stream_info("ORDERS")).state.messages == 3  # and the request had no effect


@pytest.mark.jetstream
@pytest.mark.thebes  # nats-server stores all of these in the other stream
async def test_no_answer_of_the_server_is_stored_for_a_user_who_may_not_publish_there(make_server, connect):
    """Replies of the server contain messages that a worker published. They must not be stored in streams that the worker may not publish to."""
    server = make_server(jetstream=True, config=WORKER)
    nc = await connect(server, user="admin", password="p")
    admin = nc.jetstream()
    await admin.add_stream(name="ORDERS", subjects=["orders.>"], allow_direct=True)
    await admin.add_stream(name="PAY", subjects=["pay.>"])
    await admin.add_consumer("ORDERS", durable_name="w")
    listener = await nc.subscribe("pay.>")
    worker = await connect(server, user="worker", password="p")
    inbox = await worker.subscribe("_INBOX.w")
    pull = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.w"
    for _ in range(3):
        await worker.publish("orders.x", b"forged", reply="pay.in")
    await worker.publish(pull, b"1", reply="_INBOX.w")
    ack = (await inbox.next_msg(timeout=30)).reply
    for subject, body in [(pull, b"1"), (pull, b"nonsense"), ("$JS.API.DIRECT.GET.ORDERS", b'{"seq":1}'), (ack, b"+NXT"), (ack, b"")]:
        await worker.publish(subject, body, reply="pay.in")
    await worker.publish("$JS.API.DIRECT.GET.ORDERS", b'{"seq":1}', reply="_INBOX.w")
    assert (await inbox.next_msg(timeout=30)).data == b"forged"  # its own replies arrive normally, after all others
    await nc.flush()
    assert (await admin.stream_info("PAY")).state.last_seq == listener.pending_msgs == 0
    await admin.publish("orders.x", b"")
    await nc.publish("orders.x", b"", reply="pay.in")  # a user that may publish to the subject may receive replies there
    assert b'"stream":"ORDERS"' in (await listener.next_msg(timeout=30)).data
    assert (await admin.get_msg("PAY", 1)).subject == "pay.in"


CAREFUL = """
accounts { A { jetstream: enabled, users: [
  { user: admin, password: p }
  { user: reader, password: p, permissions: { publish: { deny: ["$JS.API.STREAM.DELETE.*", "$JS.API.STREAM.PURGE.*", "$JS.API.STREAM.MSG.DELETE.*", "$JS.API.CONSUMER.DELETE.*.*"] } } }
] } }
"""


@pytest.mark.jetstream
async def test_a_denied_request_has_no_other_subject(make_server, connect):
    """Additional tokens after the names of a request do not bypass a permission that denies it."""
    server = make_server(jetstream=True, config=CAREFUL)
    admin = (await connect(server, user="admin", password="p")).jetstream()
    await admin.add_stream(name="PAY", subjects=["pay.>"])
    await admin.add_consumer("PAY", durable_name="w")
    await admin.publish("pay.in", b"")
    reader = await connect(server, user="reader", password="p")
    for request, body in [("STREAM.MSG.DELETE.PAY.x", b'{"seq":1}'), ("STREAM.PURGE.PAY.x", b""), ("CONSUMER.DELETE.PAY.w.x", b""), ("STREAM.DELETE.PAY.x", b"")]:
        await reader.publish("$JS.API." + request, body, reply="_INBOX.r")
    await reader.flush()
    assert (await admin.stream_info("PAY")).state.messages == 1
    assert (await admin.consumer_info("PAY", "w")).name == "w"


@pytest.mark.jetstream
async def test_no_advisory_repeats_a_stored_message(server, connect):
    """A user that may read advisories cannot use them to read messages."""
    nc, monitor = await connect(server), await connect(server)
    js = nc.jetstream()
    await js.add_stream(name="S", subjects=["s"])
    await js.publish("s", b"secret")
    advisories = await monitor.subscribe("$JS.EVENT.ADVISORY.API")
    await monitor.flush()
    assert (await js.get_msg("S", 1)).data == b"secret"
    with pytest.raises(nats.js.errors.NotFoundError):
        await js.get_msg("S", 2)
    seen = json.loads((await advisories.next_msg(timeout=30)).data)
    assert (seen["subject"], seen["request"]) == ("$JS.API.STREAM.MSG.GET.S", '{"seq": 2}')


FILTERED = """
accounts { A { jetstream: enabled, users: [
  { user: admin, password: p }
  { user: worker, password: p, permissions: { subscribe: { allow: ["_INBOX.>", "orders.>"], deny: "orders.secret" } } }
] } }
"""


@pytest.mark.jetstream
async def test_a_pull_hands_out_no_denied_subject(make_server, connect):
    """Messages that are removed from a wildcard subscription are not delivered by a consumer either."""
    server = make_server(jetstream=True, config=FILTERED)
    admin = (await connect(server, user="admin", password="p")).jetstream()
    await admin.add_stream(name="ORDERS", subjects=["orders.>"])
    await admin.add_consumer("ORDERS", durable_name="w", ack_policy="explicit")
    for subject in ("orders.a", "orders.secret", "orders.b"):
        await admin.publish(subject, b"")
    worker = await connect(server, user="worker", password="p")
    await worker.subscribe("orders.*")
    inbox = await worker.subscribe("_INBOX.w")
    await worker.publish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.w", b"3", reply="_INBOX.w")
    assert [(await inbox.next_msg(timeout=30)).subject for _ in range(2)] == ["orders.a", "orders.b"]
    await worker.flush()
    assert inbox.pending_msgs == 0


def test_the_trace_shows_no_secret(make_server):
    server = make_server(config="trace: true\ndebug: true\n")
    secrets = {key: f"hidden-{key}" for key in ("pass", "auth_token", "jwt", "sig", "nkey")}
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as s:
        s.sendall(b"CONNECT " + json.dumps({"user": "shown", "verbose": True, **secrets}).encode() + b"\r\n")
        s.recv(4096)
        s.sendall(b"PING\r\n")
        s.recv(4096)
    assert '"user":"shown"' in server.log_text().replace(" ", "") and "hidden-" not in server.log_text()
