# SPDX-License-Identifier: Apache-2.0
"""Logins and permissions of MQTT clients, also after a right is lost."""
import asyncio
import json
import ssl

import pytest
from nats.errors import NoRespondersError

from mqtt_wire import CONFIG, PUBLISH, PUBREL, port_config
from support.cli_run import good, thebes
from support.harness import ROOT, eventually, until
from support.jwt_tools import Account, Operator, User
from support.leaf_sites import Sites
from support.replicas import request

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests/wire/certs"


def users(**rights):
    listed = "".join(f"{{ user: {name}, password: {name}, {more} }}\n" for name, more in {"admin": "", **rights}.items())
    return f"authorization {{ users: [\n{listed}] }}\n"


def reload(server, config):
    before = server.log_text().count("Reloaded server configuration")
    (server.directory / "server.conf").write_text(CONFIG + port_config() + config)
    server.reload()
    until(lambda: server.log_text().count("Reloaded server configuration") > before, "the reload")


async def test_permissions_hold_for_everything_a_client_does(serve, join, dial, connect):
    server = serve(users(device='permissions { publish: ["up.>", "mark.>"], subscribe { allow: ["down.>", "mark.>"], deny: "down.secret" } }',
                         app='permissions { publish: ["$JS.>", "$MQTT.>"], subscribe: "_INBOX.>" }', plain="allowed_connection_types: [STANDARD]"))
    for version, refused in (4, 5), (5, 0x87):
        for login in {}, {"user": "device", "password": "wrong"}, {"user": "plain", "password": "plain"}, {"user": "device", "password": "device", "will": ("down/x", "")}:
            assert dial(server, version).connect(**login).connack.reason == refused
    admin, device, old = join(server, "same", user="admin"), join(server, "same", user="device"), join(server, version=4, user="device")
    admin.subscribe("#")
    assert [device.publish(topic, qos=qos, retain=True, payload="x").reason for topic, qos in (("down/a", 1), ("down/a", 2), ("up/a", 1))] == [0x87, 0x87, 0]
    device.publish("down/a", qos=0)
    old.send(old.message("down/a", qos=1))
    assert old.last_words() is None
    device.sync()
    assert [p.topic for p in admin.drain()] == ["up/a"]
    for topic in "down/secret", "down/open", "down":
        admin.publish(topic, topic, retain=True)
    assert device.subscribe("#", "up/a", "down/secret", "$share/g/down/+", "down/#") == [0x87] * 4 + [1]
    assert join(server, version=4, user="device").subscribe("#", "down/a") == [0x80, 1]
    admin.publish("down/secret", "live", qos=2)
    assert device.payloads() == ["down/open"]
    owner, app = [await connect(server, url=server.url(name, name)) for name in ("admin", "app")]
    for subject, body in (("STREAM.PURGE.mqtt~store", None), ("STREAM.MSG.GET.mqtt~store", {"seq": 1}), ("STREAM.MSG.DELETE.mqtt~store", {"seq": 1}),
                          ("STREAM.UPDATE.mqtt~store", {"name": "mqtt~store", "max_msgs": 1}), ("STREAM.CREATE.mqtt~store", {"name": "mqtt~store"}),
                          ("CONSUMER.CREATE.mqtt~store.c", {"stream_name": "mqtt~store", "config": {"name": "c"}}),
                          ("STREAM.CREATE.copy", {"name": "copy", "mirror": {"name": "mqtt~store"}})):
        assert "MQTT" in (await request(owner, subject, body))["error"]["description"], subject
    assert "error" in await request(app, "THEBES.MQTT.LIST.other")
    for subject in "THEBES.MQTT.LIST", "STREAM.SNAPSHOT", "STREAM.DELETE":
        answer = asyncio.create_task(request(app, f"{subject}.mqtt~store"))
        await asyncio.to_thread(until, lambda: f'Subject "$JS.API.{subject}.mqtt~store"' in server.log_text(), "the refusal")  # noqa: B023
        answer.cancel()
    await app.publish("$MQTT.store.parts", b"no record")
    await app.flush()
    server.again()
    assert join(server, user="admin").publish("t").reason == 0x10


def test_lost_right_stops_queued_and_retained_messages_and_wills(serve, join):
    server = serve(users(device="", gone="", worker=""))
    admin, sleeper, live = join(server, user="admin"), join(server, "sleeper", user="device", keep=True), join(server, user="device", will=("a/will", "x"))
    member, other = join(server, user="device"), join(server, user="worker", window=1)
    gone = join(server, user="gone", will=("b/will", "x"))
    admin.subscribe("+/will")
    for client in sleeper, live:
        client.subscribe("a/data", "b/data", options=2)
    for client in member, other:
        client.subscribe("$share/g/a/jobs")
    admin.publish("a/data", "begun", qos=2, retain=True)
    begun = sleeper.expect(PUBLISH)
    sleeper.disconnect()
    live.receive()
    for topic in "a/data", "b/data":
        admin.publish(topic, f"queued {topic}")
        live.receive()
    reload(server, users(device='permissions { publish { deny: "a.>" }, subscribe { deny: "a.>" } }', worker=""))
    assert gone.last_words() == 0x87
    for topic in "a/data", "b/data":
        admin.publish(topic, f"later {topic}")
    assert live.subscribe("+/data") == [1] and live.payloads() == ["later b/data"]
    sleeper = join(server, "sleeper", user="device", keep=True)
    assert sleeper.expect(PUBREL).id == begun.id and sleeper.payloads() == ["queued b/data", "later b/data"]
    for n in range(4):
        admin.publish("a/jobs", str(n))
    assert sorted(other.receive().payload for _ in range(4)) == [b"0", b"1", b"2", b"3"] and member.drain() == []
    join(server, live.name, user="device")
    assert admin.drain() == []


def test_accounts_do_not_share_topics_or_sessions(serve, join, dial):
    server = serve("accounts { A { users: [{user: a, password: a}], jetstream: enabled }, B { users: [{user: b, password: b}], jetstream: enabled }, "
                   "C { users: [{user: c, password: c}] } }", mqtt="no_auth_user: a")
    a, b = join(server, "id"), join(server, "id", user="b")
    a.publish("t", "of a", retain=True)
    for client, expected in (b, []), (a, ["of a"]):
        client.subscribe("t")
        assert client.payloads() == expected
    assert dial(server).connect(user="c", password="c").connack.reason == 0x88 and "cannot be created" in server.log_text()


@pytest.mark.bulk
@pytest.mark.parametrize("login", ["user: door, password: key", "token: key"])
def test_port_has_a_login_of_its_own(serve, join, dial, login):
    server = serve("authorization { user: admin, password: admin }", mqtt=f"authorization {{ {login} }}")
    assert dial(server).connect(user="admin", password="admin").connack.reason == 0x87
    watcher = join(server, user="door", password="key")
    watcher.subscribe("will")
    join(server, user="door", password="key", will=("will", "x")).drop()
    assert watcher.receive().payload == b"x"


@pytest.mark.bulk
def test_certificate_selects_the_user(serve, dial):
    server = serve('authorization { users: [{ user: "CN=client", permissions { publish: "own.>" } }] }',
                   mqtt=f'tls {{ cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem", ca_file: "{CERTS}/ca.pem", verify_and_map: true }}')
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    context.load_cert_chain(CERTS / "client.pem", CERTS / "client-key.pem")
    client = dial(server, tls=context).connect()
    assert [client.connack.reason, client.publish("own/a").reason, client.publish("other").reason] == [0, 0x10, 0x87]
    plain = dial(server)
    plain.send(plain.hello())
    assert plain.last_words() is None


@pytest.mark.bulk
def test_bearer_jwt_is_a_password(serve, join, dial):
    operator = Operator()
    account = Account(operator, limits={"disk_storage": -1, "mem_storage": -1, "streams": -1, "consumer": -1})
    server = serve(operator.config(account))
    for refused in User(account), User(account, bearer_token=True, allowed_connection_types=["STANDARD"]):
        assert dial(server).connect(user="any", password=refused.jwt).connack.reason == 0x87
    jwt = User(account, bearer_token=True, allowed_connection_types=["MQTT"], pub={"allow": ["own.>"]}).jwt
    device, watcher = join(server, user="any", password=jwt, will=("own/will", "x")), join(server, user="any", password=jwt)
    watcher.subscribe("own/+")
    assert device.publish("other").reason == 0x87
    device.drop()
    assert watcher.receive().topic == "own/will"


@pytest.mark.bulk
def test_stored_user_has_rights_on_stations_until_it_is_removed(serve, join):
    server = serve(users())

    def run(*words, **how):
        return thebes(*words, "--server", server.url("admin", "admin"), **how)

    good(run("station", "add", "readings"))
    good(run("user", "add", "device", "--write", "readings", "--read", "*", "--new-password-file", "-", input="a long password"))
    device = join(server, user="device", password="a long password")
    assert [device.publish(topic).reason for topic in ("readings$1/final", "other")] == [0, 0x87]
    as_device = ("--server", server.url(), "--user", "device", "--password", "a long password")
    for words in ("mqtt", "ls"), ("consume", "mqtt~store", "-n", "1"), ("flow", "add", "leak", "--from", "mqtt~store", "--to", "readings"):
        assert thebes(*words, *as_device)[0] == 1, words
    good(run("user", "rm", "device", "-y"))
    assert device.last_words() == 0x87


def test_stored_user_is_told_that_administration_needs_a_management_user(serve, join):
    server = serve(users())
    good(thebes("user", "add", "app", "--new-password-file", "-", "--server", server.url("admin", "admin"), input="a long password"))
    code, _, err = thebes("mqtt", "retained", "--server", server.url(), "--user", "app", "--password", "a long password")
    assert code == 1 and "only a management user" in err


def test_wildcard_of_earlier_rights_gets_no_inboxes_of_others(serve, join):
    server = serve(users(device=""))
    admin, device = join(server, user="admin"), join(server, user="device")
    device.subscribe("#")
    reload(server, users(device='permissions { write_stations: readings, subscribe: ["mark.>", "_INBOX.own.>"] }'))
    for topic in "_INBOX/other/1", "_INBOX/own/1":
        admin.publish(topic, topic)
    assert device.payloads(admin) == ["_INBOX/own/1"]
    assert device.subscribe("_INBOX/other/1", "_INBOX/own/1") == [0x87, 1]


def test_member_of_a_shared_subscription_needs_the_parent_topic(serve, join):
    server = serve(users(some='permissions { subscribe: "jobs.>" }', every='permissions { subscribe: ["jobs.>", jobs] }'))
    assert join(server, user="some").subscribe("$share/g/jobs/#", "$share/g/jobs/+", "jobs/#") == [0x87, 1, 1]
    assert join(server, user="every").subscribe("$share/g/jobs/#") == [1]


@pytest.mark.bulk
@pytest.mark.parametrize("user, prefix", [("application", "$JS.hub.API"), ("narrow", "$JS.hub.API"), ("guest", "hub")])
async def test_only_management_users_reach_the_store_over_a_leaf_connection(make_server, join, connect, user, prefix):
    sites = Sites(make_server)
    hub = sites.hub(config=port_config(), domain="hub")
    spoke = sites.spoke("thebes", hub, remote="account: A", domain="spoke", config="""accounts {
        A { jetstream: enabled, exports: [{ service: "$JS.hub.API.>" }], users: [{ user: admin, password: admin },
            { user: narrow, password: "a long password", permissions { publish: "$JS.hub.API.>" } }] }
        B { imports: [{ service: { account: A, subject: "$JS.hub.API.>" }, to: "hub.>" }],
            users: [{ user: guest, password: "a long password", permissions { publish: "hub.>" } }] } }""")
    join(hub)
    admin = await connect(spoke, user="admin", password="admin")
    assert "error" not in await request(admin, "USER.ADD", {"name": "application", "password": "a long password", "user_type": "application"})
    errors = asyncio.Queue()
    nc = await connect(spoke, user=user, password="a long password", error_cb=errors.put)

    async def has_store():
        try:
            return "error" not in json.loads((await nc.request(f"{prefix}.STREAM.INFO.mqtt~store", timeout=60)).data)
        except NoRespondersError:
            return None

    await eventually(has_store, bool, "the API of the hub")
    for verb in "SNAPSHOT", "DELETE":
        await nc.publish(f"{prefix}.STREAM.{verb}.mqtt~store", reply=nc.new_inbox())
        assert await has_store() and "permissions violation" in str(errors.get_nowait())
    assert json.loads((await admin.request("$JS.hub.API.STREAM.DELETE.mqtt~store", timeout=60)).data)["success"]
