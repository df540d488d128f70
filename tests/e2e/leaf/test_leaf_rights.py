# SPDX-License-Identifier: Apache-2.0
"""A leaf connection is no way round a `deny` entry, nor round the loss of a right."""
import pytest

from support.cli_run import bad, good, thebes
from support.harness import until
from support.leaf_sites import cluster_of, leafs, reconfigure, remotes
from support.tenants import Tenant, accounts

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SOURCE_DENIED, BODY_DENIED = 15420, 15601
ANN = {"user": "ann", "pass": "long enough"}


def users(**rights):
    listed = "".join(f"{{ user: {name}, password: pw, permissions: {{ {text} }} }}\n" for name, text in rights.items())
    return f"authorization {{ users: [{{ user: admin, password: pw }}\n{listed}] }}\n"


def code(answer):
    return answer.get("error", {}).get("err_code")


# ---- mirrors and sources ----

def origin(api="$JS.hub.API", **more):
    return {"name": "SECRET", "external": {"api": api}, **more}


def test_a_deny_entry_of_a_domain_covers_mirrors_and_sources(sites):
    hub = sites.hub(config=users(), domain="hub")
    spoke = sites.spoke("thebes", hub, login="admin:pw@", domain="spoke", config=users(
        nohub='publish: { deny: "$JS.hub.API.>" }',
        partly='publish: { deny: "$JS.*.API.CONSUMER.CREATE.SECRET.>" }',
        nofar='publish: { deny: "$JS.far.API.>" }',
        listed='publish: { allow: "$JS.API.>" }'))
    there, admin = Tenant(hub, "admin"), Tenant(spoke, "admin")
    assert not code(there.ask("$JS.API.STREAM.CREATE.SECRET", {"name": "SECRET", "subjects": ["secret"]})) and not code(there.ask("secret", "x"))
    assert not code(admin.ask("$JS.API.STREAM.CREATE.KEPT", {"name": "KEPT", "sources": [origin()]}))
    for name in "nohub", "partly":
        user = Tenant(spoke, name)
        for config in {"mirror": origin()}, {"sources": [origin(filter_subject="secret")]}:
            assert code(user.ask("$JS.API.STREAM.CREATE.M", {"name": "M", **config})) == SOURCE_DENIED
            assert code(user.ask("$JS.API.STREAM.RESTORE.M", {"config": {"name": "M", **config}, "state": {}})) == SOURCE_DENIED
        assert not code(user.ask("$JS.API.STREAM.UPDATE.KEPT", {"name": "KEPT", "description": name, "sources": [origin()]}))
        assert code(user.ask("$JS.API.STREAM.UPDATE.KEPT", {"name": "KEPT", "sources": [origin(), origin(filter_subject="a")]})) == SOURCE_DENIED
        bad(thebes("station", "add", "copy", "--mirror", "SECRET", "--origin-domain", "hub", "--server", spoke.url(name, "pw")), 1, "is denied the consumers of SECRET")
    for name in "nofar", "listed":  # an allow list does not limit origins, as in nats-server
        assert not code(Tenant(spoke, name).ask(f"$JS.API.STREAM.CREATE.{name}", {"name": name, "mirror": origin()}))
        until(lambda: admin.ask(f"$JS.API.STREAM.INFO.{name}")["state"]["messages"], "the copy")

    # The hub would read the third domain with its own rights.
    user = Tenant(spoke, "nofar")
    assert code(user.ask("$JS.hub.API.STREAM.CREATE.M", {"name": "M", "mirror": origin("$JS.far.API")})) == BODY_DENIED
    assert code(user.ask("$JS.hub.API.THEBES.STATION.CREATE", {"name": "m", "settings": {"mirror": "SECRET", "origin_domain": "far"}})) == BODY_DENIED
    assert not code(user.ask("$JS.hub.API.STREAM.CREATE.M", {"name": "M", "mirror": origin("$JS.near.API")}))


def test_a_deny_entry_of_an_imported_api_covers_mirrors(make_server):
    server = make_server(jetstream=True, config=accounts(
        A='jetstream: enabled, exports: [{ service: "$JS.API.>", response_type: stream }]',
        B="""jetstream: enabled, imports: [{ service: { account: A, subject: "$JS.API.>" }, to: "shop.>" }]
            users: [{ user: b, password: pw }, { user: denied, password: pw, permissions: { publish: { deny: "shop.CONSUMER.>" } } }]"""))
    config = {"name": "M", "mirror": origin("shop")}
    assert code(Tenant(server, "denied").ask("$JS.API.STREAM.CREATE.M", config)) == SOURCE_DENIED
    assert not code(Tenant(server, "b").ask("$JS.API.STREAM.CREATE.M", config))


# ---- readers ----

def add_consumer(admin, deliver_subject=None, **config):
    """Its stream loses each message that it sends."""
    stream = {"name": "orders$1", "subjects": ["orders$1.>"], "retention": "interest"}
    until(lambda: "config" in (admin.ask("$JS.API.STREAM.CREATE.orders$1", stream) or {}), "the API")
    config = {"durable_name": "c", "ack_policy": "none", "deliver_subject": deliver_subject, **config}
    assert not code(admin.ask("$JS.API.CONSUMER.DURABLE.CREATE.orders$1.c", {"stream_name": "orders$1", "config": config}))


def info(admin):
    return admin.ask("$JS.API.CONSUMER.INFO.orders$1.c")


def assert_kept(admin):
    assert not code(admin.ask("orders$1.final", "kept"))
    assert (info(admin)["num_pending"], admin.ask("$JS.API.STREAM.INFO.orders$1")["state"]["messages"]) == (1, 1)


def user(server, *words, **how):
    good(thebes("user", *words, "--server", server.url("admin", "pw"), "--timeout", "30s", **how))


def hubs_of(sites, count, config):
    return [sites.hub(name=f"h{i}", domain="hub", config=config + text) for i, text in enumerate(cluster_of("centre", count) if count > 1 else [""])]


def away_from_consumer(hubs):
    leader = info(Tenant(hubs[0], "admin")).get("cluster", {}).get("leader")
    return next(hub for i, hub in enumerate(hubs) if f"h{i}" != leader)


@pytest.mark.parametrize("count, group", [(1, None), (3, "workers")])
@pytest.mark.parametrize("loser", ["client", "connection"])
def test_a_push_consumer_waits_while_its_subscriber_behind_a_leaf_may_not_read(sites, count, group, loser):
    hubs = hubs_of(sites, count, users())
    admin = Tenant(hubs[0], "admin")
    add_consumer(admin, "_INBOX.app", deliver_group=group)
    if loser == "connection":
        user(hubs[0], "add", "ann", "--read", "orders", input="longenough")
    spoke = sites.spoke("thebes", away_from_consumer(hubs), login="admin:pw@" if loser == "client" else "ann:longenough@", domain="spoke", config=users())
    if loser == "client":
        user(spoke, "add", "ann", "--read", "orders", input=ANN["pass"])
    home = spoke if loser == "client" else hubs[0]
    reader = Tenant(spoke, None, f"_INBOX.app {group or ''}", **ANN) if loser == "client" else Tenant(spoke, "admin", f"_INBOX.app {group or ''}")
    until(lambda: info(admin).get("push_bound"), "the subscriber")
    user(home, "set", "ann", "--read", "*", "--deny-read", "ord*")
    until(lambda: not info(admin).get("push_bound"), "the end of the interest")
    assert_kept(admin)
    user(home, "set", "ann", "--read", "orders", "--deny-read", "")
    assert reader.next_message().payload == "kept"


def test_a_member_behind_a_leaf_takes_no_share_after_a_reload(sites):
    hub, = hubs_of(sites, 1, users())
    admin = Tenant(hub, "admin")
    add_consumer(admin, "_INBOX.app", deliver_group="workers")
    denied = sites.spoke("thebes", hub, login="admin:pw@", config=users(ann='read_stations: "orders"'))
    other = sites.spoke("thebes", hub, login="admin:pw@", name="other", config=users())
    member = Tenant(denied, "ann", "_INBOX.app workers")
    until(lambda: info(admin).get("push_bound"), "the subscriber")
    reconfigure(denied, remotes(hub, "admin:pw@"), users(ann='read_stations: "jobs"'))
    until(lambda: not info(admin).get("push_bound"), "the end of the interest")
    worker, sent = Tenant(other, "admin", "_INBOX.app workers"), [str(number) for number in range(20)]
    for text in sent:
        assert not code(admin.ask("orders$1.final", text))
    assert [worker.next_message().payload for _ in sent] == sent and member.take() == []


def test_a_consumer_of_a_spoke_waits_while_the_connection_may_not_deliver(sites):
    hub = sites.hub(config=users(link='read_stations: "jobs", publish: { allow: "out" }'))
    spoke = sites.spoke("thebes", hub, login="link:pw@", domain="spoke", config=users())
    admin, reader = Tenant(spoke, "admin"), Tenant(hub, "admin", "out")
    add_consumer(admin, "out")
    until(lambda: info(admin).get("push_bound"), "the subscriber")
    reconfigure(hub, config=users(link='read_stations: "jobs"'))
    until(lambda: not info(admin).get("push_bound"), "the end of the interest")
    assert_kept(admin)
    reconfigure(hub, config=users(link='read_stations: "jobs", publish: { allow: "out" }'))
    assert reader.next_message().payload == "kept"


def pull(reader, inbox, admin, waiting, api="$JS.hub.API"):
    until(lambda: reader.ask(f"{api}.CONSUMER.INFO.orders$1.c"), "the API behind the leaf connection")
    reader.put(f"{api}.CONSUMER.MSG.NEXT.orders$1.c", '{"batch": 100}', inbox)
    until(lambda: info(admin)["num_waiting"] == waiting, "the pull")


@pytest.mark.parametrize("count, change", [(1, "stored user"), (3, "reload")])
def test_a_waiting_pull_behind_a_leaf_ends_with_the_right_to_send_it(sites, count, change):
    hubs = hubs_of(sites, count, users())
    admin = Tenant(hubs[0], "admin")
    add_consumer(admin)
    hub, allowed = away_from_consumer(hubs), 'publish: { allow: "$JS.hub.API.CONSUMER.>" }'
    spoke = sites.spoke("thebes", hub, login="admin:pw@", domain="spoke", config=users(bob=allowed, carl=allowed))
    if change == "stored user":
        user(spoke, "add", "ann", input=ANN["pass"])
    loser = Tenant(spoke, "bob", "_INBOX.loser.*") if change == "reload" else Tenant(spoke, None, "_INBOX.loser.*", **ANN)
    keeper = Tenant(spoke, "carl", "_INBOX.keeper.*")
    pull(loser, "_INBOX.loser.1", admin, 1)
    pull(keeper, "_INBOX.keeper.1", admin, 2)
    if change == "reload":
        reconfigure(spoke, remotes(hub, "admin:pw@"), users(bob='publish: { allow: "other" }', carl=allowed))
    else:
        user(spoke, "set", "ann", "--read", "jobs")
    until(lambda: info(admin)["num_waiting"] == 1, "the end of the pull")
    assert "409 Permission Revoked" in loser.next_message().header
    for text in "ab":
        assert not code(admin.ask("orders$1.final", text))
    assert [keeper.next_message().payload for _ in "ab"] == ["a", "b"] and loser.take() == []


def test_a_pull_that_another_node_has_passed_to_a_spoke_ends_with_the_right(sites):
    routes = cluster_of("centre", 2)
    hubs = [sites.hub(name=f"h{i}", config=users(bob='publish: { allow: "$JS.spoke.API.>" }') + text) for i, text in enumerate(routes)]
    spoke = sites.spoke("thebes", hubs[0], login="admin:pw@", domain="spoke", config=users())
    admin, reader = Tenant(spoke, "admin"), Tenant(hubs[1], "bob", "_INBOX.app.*")
    add_consumer(admin)
    pull(reader, "_INBOX.app.1", admin, 1, api="$JS.spoke.API")
    for hub, text in zip(hubs, routes):
        reconfigure(hub, config=users(bob='publish: { allow: "other" }') + text)
    until(lambda: info(admin)["num_waiting"] == 0, "the end of the pull")
    assert "409 Permission Revoked" in reader.next_message().header
    assert_kept(admin)


@pytest.mark.parametrize("kind", ["thebes", "nats"])
def test_a_waiting_pull_ends_when_the_user_of_the_connection_loses_the_right(sites, kind):
    hub, = hubs_of(sites, 1, users(link='publish: { allow: "$JS.API.CONSUMER.>" }'))
    admin = Tenant(hub, "admin")
    add_consumer(admin)
    spoke = sites.spoke(kind, hub, login="link:pw@", config=users())
    reader = Tenant(spoke, "admin", "_INBOX.app.*")
    pull(reader, "_INBOX.app.1", admin, 1)
    reconfigure(hub, config=users(link='publish: { allow: "$JS.API.CONSUMER.INFO.>" }'))
    until(lambda: leafs(hub), "the next connection")
    assert info(admin)["num_waiting"] == 0
    assert_kept(admin)
