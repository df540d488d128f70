# SPDX-License-Identifier: Apache-2.0
"""Permissions and imports for the name of a station by name cover its partitions, and nothing else."""
import json

import pytest

from cluster.test_mixed import USABLE, start_edge
from support.cli_run import good, thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import until
from support.identity_provider import Provider, role
from support.jwt_tools import JETSTREAM, Account, Key, Operator, Raw, User
from support.leaf_sites import Sites
from support.replicas import Nodes
from test_callout import Service
from test_jwt import FULL, SMALL
from test_oidc import login
from test_principals import callout_config, is_suspended

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

# `jobs` is by name. `hidden` is a station that is not, and `plain$1` and `jobs$9` are plain streams.
NAMES = ("jobs", "hidden", "plain")
OTHERS = ("hidden$1", "plain$1", "jobs$9")
ACKS = [f"$JS.ACK.{name}.workers.>" for name in NAMES]
PULLS = [f"{api}.CONSUMER.MSG.NEXT.*.workers" for api in ("$JS.API", "$JS.hub.API", "shop.API")]
LONG_ACKS = [f"$JS.ACK.hub.*.{name}.workers.>" for name in NAMES]
WORKER = json.dumps(ACKS + LONG_ACKS + PULLS)
WORKERS = f"""
    {{ user: worker, password: p, permissions {{ publish: {WORKER} }} }}
    {{ user: no-name, password: p, permissions {{ publish {{ deny: {json.dumps(ACKS + LONG_ACKS)} }} }} }}
    {{ user: no-second, password: p, permissions {{ publish {{ allow: {WORKER},
        deny: ["$JS.ACK.jobs$2.>", "$JS.ACK.*.*.jobs$2.>"] }} }} }}
    {{ user: anybody, password: p }}"""


def users(more=""):
    return f"authorization {{ users: [{{ user: admin, password: p }}\n{WORKERS}\n{more}] }}\n"


def client(server, user):
    return Raw(server, user=user, **{"pass": "p"})


def run(server, *words, user="admin"):
    return thebes(*words, "--server", server.url(user, "p"), "--timeout", "30s")


def call(admin, request, body=""):
    answer = admin.request(f"$JS.API.{request}", body)
    assert "error" not in answer, answer
    return answer


def add_stream(admin, name, metadata=None, subjects=(), **more):
    call(admin, f"STREAM.CREATE.{name}",
         {"name": name, "subjects": [f"{name}.>", *subjects], "metadata": metadata or {}, **more})
    config = {"durable_name": "workers", "ack_policy": "explicit", "ack_wait": 3600 * 10**9}
    call(admin, f"CONSUMER.CREATE.{name}.workers", {"stream_name": name, "config": config})


def add_streams(admin, **more):
    add_stream(admin, "jobs$2", {"thebes.by_name": "on"}, **more)
    add_stream(admin, "jobs$1", {"thebes.by_name": "on", "thebes.by_name.partitions": "2"}, ["jobs"], **more)
    for name in OTHERS:
        add_stream(admin, name, **more)
    return admin


def take(admin, worker, stream, api="$JS.API"):
    """Stores a job in the stream, and returns the subject of its ack. The way for the pull may still be opening."""
    admin.request(f"{stream}.final", "job")
    worker.messages.clear()
    assert worker.sync("SUB _INBOX.jobs 1\r\n") == []
    name = "jobs" if stream in ("jobs$1", "jobs$2") else stream

    def pull():
        worker.publish(f"{api}.CONSUMER.MSG.NEXT.{name}.workers", '{"batch": 1, "no_wait": true}', "_INBOX.jobs")
        assert worker.sync() == []
        return next((reply for _, reply, _ in worker.messages if reply), None)
    until(pull, "a job", pause=0.1)
    reply = next(reply for _, reply, _ in worker.messages if reply)
    assert f".{stream}.workers." in reply and worker.sync("UNSUB 1\r\n") == []
    return reply


def unacknowledged(admin, stream):
    return call(admin, f"CONSUMER.INFO.{stream}.workers")["num_ack_pending"]


def ack(worker, subject):
    return worker.sync(f"PUB {subject} 4\r\n+ACK\r\n")


def with_name(subject, stream):
    name, number = stream.split("$")
    return subject.replace(stream, name) + f"${number}"


def finishes(admin, worker, stream, api="$JS.API"):
    before = unacknowledged(admin, stream)
    assert ack(worker, take(admin, worker, stream, api)) == []
    until(lambda: unacknowledged(admin, stream) == before, f"the ack for {stream}")


def cannot_finish(admin, worker, streams, api="$JS.API", barrier="jobs$1"):
    """Tries both spellings. A later ack that arrives shows that these would have arrived too."""
    before = [unacknowledged(admin, stream) for stream in streams]
    errors = []
    for stream in streams:
        subject = take(admin, worker, stream, api)
        errors += ack(worker, subject)
        ack(worker, with_name(subject, stream))
    finishes(admin, worker, barrier, api)
    assert [unacknowledged(admin, stream) - 1 for stream in streams] == before
    return errors


def check_worker(admin, worker, api="$JS.API"):
    for stream in "jobs$1", "jobs$2":
        finishes(admin, worker, stream, api)
    return cannot_finish(admin, worker, OTHERS, api)


def check_users(admin, server, api="$JS.API", known=OTHERS):
    """`known` are the streams of which this server can tell that they are no partitions of a station by name."""
    errors = check_worker(admin, client(server, "worker"), api)
    assert len(errors) == len(known)
    assert len(cannot_finish(admin, client(server, "no-second"), ["jobs$2"], api)) == 1
    denied = client(server, "no-name")
    for stream in "jobs$1", "jobs$2":
        assert "Permissions Violation" in ack(denied, take(admin, denied, stream, api))[0]
    if known:
        finishes(admin, denied, "hidden$1", api)


def test_acks_follow_the_setting_and_the_growth_of_the_station(make_server):
    server = make_server(jetstream=True, config=SMALL + users())
    admin, worker = add_streams(client(server, "admin")), client(server, "worker")
    check_users(admin, server)
    for number in "0", "01", "3":
        assert ack(worker, f"$JS.ACK.jobs${number}.workers.1.1.1.1.0")
    assert ack(worker, "$JS.ACK.jobs$1.audit.1.1.1.1.0") and ack(worker, "$JS.ACK.west.h.jobs$1.workers.1.1.1.1.0")

    call(admin, "STREAM.DELETE.jobs$9")
    good(run(server, "station", "add", "jobs", "--partitions", 3))
    subjects = [f"$JS.ACK.jobs${number}.workers.1.99.99.1.0" for number in (1, 2, 3)]
    for change, is_allowed in (("set", "--by-name"), True), (("set", "--no-by-name"), False), \
                              (("set", "--by-name"), True), (("rm", "-y"), False):
        good(run(server, "station", change[0], "jobs", change[1], "-y"))
        assert [not ack(worker, subject) for subject in subjects] == [is_allowed] * 3


def test_entries_for_the_name_apply_to_requests_and_messages_of_the_partitions(make_server):
    server = make_server(jetstream=True, config=SMALL + users("""
        { user: named, password: p, permissions { publish {
            allow: [jobs, "$JS.API.*.*.jobs", "$JS.API.STREAM.MSG.GET.jobs", "$JS.API.CONSUMER.*.jobs.*",
                    "$JS.FC.jobs.>", "$JS.ACK.jobs.>"]
            deny: ["$JS.API.STREAM.DELETE.jobs", "$JS.API.STREAM.PURGE.jobs$2", "$JS.API.DIRECT.GET.jobs.jobs",
                   "$JS.API.CONSUMER.DURABLE.CREATE.jobs.audit", "$JS.API.CONSUMER.MSG.NEXT.jobs.workers"] } } }"""))
    admin, named = add_streams(client(server, "admin")), client(server, "named")
    for subject in ("jobs$2.final", "$JS.API.STREAM.INFO.jobs$2", "$JS.API.CONSUMER.INFO.jobs$1.workers",
                    "$JS.API.STREAM.PURGE.jobs$1"):
        assert "error" not in named.request(subject)
    assert ack(named, "$JS.FC.jobs$2.pushed.00aa") == []
    for subject in ("jobs$2.other", "jobs$9.final", "$JS.API.STREAM.INFO.jobs$9", "$JS.API.STREAM.CREATE.jobs$3",
                    "$JS.API.STREAM.DELETE.jobs$1", "$JS.API.STREAM.PURGE.jobs$2", "$JS.FC.jobs$9.pushed.00aa"):
        assert ack(named, subject), subject

    def create(name, **more):
        config = {"durable_name": name, "ack_policy": "explicit", **more}
        return named.request(f"$JS.API.CONSUMER.CREATE.jobs$2.{name}", {"stream_name": "jobs$2", "config": config})
    assert "error" in create("audit") and "error" in named.request("$JS.API.STREAM.MSG.GET.jobs$2", {"seq": 1})
    subject = take(admin, client(server, "anybody"), "jobs$2")
    for spelling in subject, with_name(subject, "jobs$2"):
        assert named.sync(f"SUB _INBOX.next 1\r\nPUB {spelling} _INBOX.next 4\r\n+NXT\r\n") == []
    until(lambda: unacknowledged(admin, "jobs$2") == 0, "only an ack")
    assert call(admin, "CONSUMER.INFO.jobs$2.workers")["num_pending"] == 1

    assert "error" not in create("c", deliver_subject="_INBOX.pushed") and not is_suspended(admin, "jobs$2")
    call(admin, "STREAM.DELETE.jobs$9")
    good(run(server, "station", "set", "jobs", "--no-by-name", "-y"))
    until(lambda: is_suspended(admin, "jobs$2"), "the end of the permission")


def test_the_command_line_needs_only_the_name(make_server):
    server = make_server(jetstream=True, config=SMALL + users("""
        { user: named, password: p, permissions { publish: [jobs, "$JS.API.STREAM.INFO.jobs", "$JS.ACK.jobs.workers.>",
            "$JS.API.CONSUMER.INFO.jobs.workers", "$JS.API.CONSUMER.MSG.NEXT.jobs.workers"] } }"""))
    good(run(server, "station", "add", "jobs", "--queue", "--partitions", 2))
    for text in "ab":
        good(run(server, "produce", "jobs", text, user="named"))
    assert sorted(good(run(server, "consume", "jobs", "--group", "workers", user="named")).split()) == ["a", "b"]
    assert call(client(server, "admin"), "CONSUMER.INFO.jobs.workers")["num_ack_pending"] == 0


@pytest.mark.parametrize("kind", ["jwt", "callout", "oidc"])
def test_every_kind_of_login_can_ack(make_server, tmp_path, kind):
    rights = {"pub": {"allow": ACKS + PULLS}}
    if kind == "jwt":
        operator = Operator()
        shop = Account(operator, limits=JETSTREAM)
        server = make_server(jetstream=True, config=SMALL + operator.config(shop, resolver=FULL))
        admin, worker = Raw(server, User(shop)), Raw(server, User(shop, **rights))
    elif kind == "callout":
        issuer = Key("A")
        server = make_server(jetstream=True, config=SMALL + callout_config(issuer))
        admin = client(server, "service")
        worker = Service(server, issuer, user="service", **{"pass": "p"}).login(server, user={"aud": "$G"}, nats=rights)
    else:
        with Provider(tmp_path) as provider:
            roles = role("ops") + role("clerks", f"permissions {{ publish: {WORKER} }}")
            server = make_server(jetstream=True, config=SMALL + provider.config(roles))
            admin, worker = login(server, provider.token()), login(server, provider.token(groups=["clerks"]))
    assert len(check_worker(add_streams(admin), worker)) == len(OTHERS)


def accounts(*services):
    imports = "\n".join(f'{{ service: {{ account: shop, subject: "{subject}" }} }}' for subject in services)
    return f"""accounts {{
        shop {{ jetstream: enabled, users: [{{ user: admin, password: p }}], exports: [
            {{ service: "$JS.API.>", response_type: stream }}, {{ service: "$JS.ACK.>" }}] }}
        billing {{ users: [{WORKERS}
            {{ user: no-info, password: p, permissions {{ publish {{ deny: "shop.API.CONSUMER.INFO.jobs.*" }} }} }}]
            imports: [{imports}
            {{ service: {{ account: shop, subject: "$JS.API.CONSUMER.INFO.jobs.*" }},
              to: "shop.API.CONSUMER.INFO.jobs.*" }}
            {{ service: {{ account: shop, subject: "$JS.API.CONSUMER.MSG.NEXT.*.workers" }},
              to: "shop.API.CONSUMER.MSG.NEXT.*.workers" }}] }} }}
        """


@pytest.mark.parametrize("services", [ACKS, ["$JS.ACK.>"], [*ACKS, "$JS.ACK.jobs$2.workers.>"]],
                         ids=["names", "all", "both spellings"])
def test_an_import_for_the_name_covers_the_partitions(make_server, services):
    server = make_server(jetstream=True, config=SMALL + accounts(*services))
    admin, anybody, no_info = add_streams(client(server, "admin")), client(server, "anybody"), client(server, "no-info")
    if len(services) > 1:
        check_worker(admin, anybody, "shop.API")
        assert ack(client(server, "no-name"), take(admin, anybody, "jobs$1", "shop.API"))
        assert len(check_worker(admin, client(server, "worker"), "shop.API")) == len(OTHERS)
    else:
        check_users(admin, server, "shop.API")

    watcher = client(server, "admin")
    assert watcher.sync("SUB $JS.ACK.> 1\r\nSUB $JS.API.CONSUMER.INFO.> 2\r\n") == []
    ack(anybody, "$JS.ACK.jobs$2.workers.1.99.99.1.0")
    ack(anybody, "shop.API.CONSUMER.INFO.jobs$9.workers")
    ack(no_info, "shop.API.CONSUMER.INFO.jobs$2.workers")
    assert anybody.request("shop.API.CONSUMER.INFO.jobs$1.workers")["stream_name"] == "jobs$1"
    assert watcher.sync() == []
    assert [subject for subject, _, _ in watcher.messages] == [
        "$JS.ACK.jobs$2.workers.1.99.99.1.0", "$JS.API.CONSUMER.INFO.jobs$1.workers"]


@pytest.mark.parametrize("way", ["users", "import"])
def test_every_node_knows_the_partitions(make_server, way):
    config, api = (users(), "$JS.API") if way == "users" else (accounts(*ACKS), "shop.API")
    logins = ["worker"] * 4 if way == "users" else ["worker", "anybody", "anybody"]
    nodes = Nodes(make_server, config=config)
    edge = start_edge(make_server, nodes, config)
    nodes.start()
    until(lambda: USABLE in edge.log_text(), "an upstream")
    admin = add_streams(client(nodes[0], "admin"), num_replicas=3)
    # A node without JetStream serves no imported API.
    for node, user in zip([nodes[0], nodes[1], nodes[2], edge], logins, strict=False):
        check_worker(admin, client(node, user), api)


def test_users_of_a_spoke_ack_with_their_own_permissions(make_server):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub", config=users())
    admin = add_streams(client(hub, "admin"))
    check_users(admin, sites.spoke("thebes", hub, login="admin:p@", config=users()), "$JS.hub.API", OTHERS[:2])


@pytest.mark.parametrize("kind", ["thebes", "nats"])
def test_the_login_of_a_spoke_needs_only_the_name(make_server, kind):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub", config=users())
    admin = add_streams(client(hub, "admin"))
    check_worker(admin, Raw(sites.spoke(kind, hub, login="worker:p@")), "$JS.hub.API")
    other = Raw(sites.spoke(kind, hub, login="no-second:p@", name="other"))
    cannot_finish(admin, other, ["jobs$2"], "$JS.hub.API")


def test_the_login_of_a_spoke_with_the_station_needs_only_the_name(make_server):
    sites = Sites(make_server)
    hub = sites.hub(config=users(f"{{ user: spoke, password: p, permissions {{ subscribe: {WORKER} }} }}"))
    admin = add_streams(Raw(sites.spoke("thebes", hub, login="spoke:p@", domain="hub")))
    for user in "anybody", "worker":
        check_worker(admin, client(hub, user), "$JS.hub.API")


def test_users_of_another_cluster_ack_with_the_long_subject(make_server):
    mesh = Mesh(make_server)
    (hub,) = mesh.cluster("east", config=users() + 'jetstream { domain: hub }\noutbound_allow: ["127.0.0.1"]',
                          jetstream=True)
    (far,) = mesh.cluster("west", gateway=listing([hub]), config=users())
    joined([hub], [far])
    check_users(add_streams(client(hub, "admin")), far, "$JS.hub.API", known=())
