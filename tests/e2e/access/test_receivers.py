# SPDX-License-Identifier: Apache-2.0
"""Interest belongs only to a subscription that may receive the message. A consumer waits for such a one, on any node."""
import pytest

from mqtt.mqtt_wire import Client, port_config
from support.cli_run import good, thebes
from support.gateway_sites import JOURNAL, Mesh, joined, listing
from support.harness import until
from support.leaf_sites import Sites
from support.replicas import Nodes
from support.tenants import Tenant, wait_for_user

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

USERS = """authorization { users: [{ user: admin, password: pw }
    { user: censored, password: pw, permissions: { subscribe: { deny: "orders$1.secret" } } }] }
"""


def add_consumer(admin, deliver_subject=None, **config):
    """Its stream loses each message that it sends."""
    created = until(lambda: admin.ask("$JS.API.STREAM.CREATE.orders$1", {"name": "orders$1", "subjects": ["orders$1.>"], "retention": "interest"}), "the API")
    assert "error" not in created
    config = {"durable_name": "c", "ack_policy": "none", "deliver_subject": deliver_subject, **config}
    assert "error" not in admin.ask("$JS.API.CONSUMER.DURABLE.CREATE.orders$1.c", {"stream_name": "orders$1", "config": config})


def info(admin):
    return admin.ask("$JS.API.CONSUMER.INFO.orders$1.c")


def assert_kept(admin, count=1):
    assert "error" not in admin.ask("orders$1.final", "kept")
    assert (info(admin)["num_pending"], admin.ask("$JS.API.STREAM.INFO.orders$1")["state"]["messages"]) == (count, count)


def arrives(publisher, subscriber):
    """Returns when the publisher's server has the interest that the subscriber has announced so far."""
    subscriber.sync("SUB _INBOX.settle settle\r\nUNSUB settle 1\r\n")
    until(lambda: publisher.put("_INBOX.settle") or "_INBOX.settle" in subscriber.subjects(), "the interest")


def single(make_server):
    return [make_server(config=JOURNAL + USERS + port_config(), jetstream=True)]


def cluster(make_server):
    return Nodes(make_server, config=USERS + port_config()).start().nodes


@pytest.mark.parametrize("start", [single, cluster])
@pytest.mark.parametrize("group", [None, "workers"])
def test_a_push_consumer_waits_while_its_subscriber_may_not_read(make_server, start, group):
    nodes = start(make_server)
    admin = Tenant(nodes[0], "admin")

    def user(*words, **how):
        good(thebes("user", *words, "--server", nodes[0].url("admin", "pw"), "--timeout", "30s", **how))

    add_consumer(admin, "_INBOX.app", deliver_group=group)
    user("add", "ann", "--read", "orders", input="long enough")
    wait_for_user(nodes, "ann", "long enough")
    readers = [Tenant(node, None, f"_INBOX.app {group or ''}", user="ann", **{"pass": "long enough"}) for node in nodes]
    until(lambda: info(admin).get("push_bound"), "the subscriber")
    user("set", "ann", "--read", "*", "--deny-read", "ord*")
    until(lambda: not info(admin).get("push_bound"), "the end of the interest")
    assert_kept(admin)
    other = Tenant(nodes[-1], "admin", f"_INBOX.app {group or ''}")
    assert other.next_message().payload == "kept"
    other.close()
    until(lambda: not info(admin).get("push_bound"), "the end of the interest")
    assert_kept(admin)
    user("set", "ann", "--read", "orders", "--deny-read", "")
    assert until(lambda: [message.payload for reader in readers for message in reader.take()], "the delivery")[0] == "kept"


def test_a_member_that_may_not_read_takes_no_share_on_any_node(make_server):
    nodes = cluster(make_server)
    admin = Tenant(nodes[0], "admin")
    add_consumer(admin, "_INBOX.app", deliver_group="workers")
    good(thebes("user", "add", "ann", "--read", "other", "--server", nodes[0].url("admin", "pw"), "--timeout", "30s", input="long enough"))
    wait_for_user(nodes, "ann", "long enough")
    for place, node in enumerate(nodes):  # whichever node leads, one of these workers is not on it
        denied = [Tenant(other, None, "_INBOX.app workers", user="ann", **{"pass": "long enough"}) for other in nodes if other is not node]
        worker = Tenant(node, "admin", "_INBOX.app workers")
        for subscriber in worker, *denied:
            for other in nodes:
                arrives(Tenant(other, "admin"), subscriber)
        worker.sync()
        worker.take()
        sent = [f"{place}.{number}" for number in range(12)]
        for text in sent:
            assert "error" not in admin.ask("orders$1.final", text)
        assert [worker.next_message().payload for _ in sent] == sent
        for subscriber in worker, *denied:
            subscriber.close()
        until(lambda: not info(admin).get("push_bound"), "the end of the interest")


def test_a_message_stays_while_its_subject_is_denied_to_the_subscriber(make_server):
    server, = single(make_server)
    admin = Tenant(server, "admin")
    add_consumer(admin, "out")
    censored = Tenant(server, "censored", "out", "orders$1.*")
    admin.ask("orders$1.secret", "secret")
    assert_kept(admin, 2)
    censored.close()
    until(lambda: not info(admin).get("push_bound"), "the end of the interest")
    other = Tenant(server, "admin", "out")
    assert [other.next_message().payload for _ in range(2)] == ["secret", "kept"]


def spoke_and_hub(make_server):
    sites = Sites(make_server)
    hub = sites.hub(config=USERS + port_config(), domain="hub")
    return [sites.spoke("thebes", hub, login="admin:pw@", config=USERS, domain="spoke"), hub]


def two_clusters(make_server):
    mesh, config = Mesh(make_server), f'{USERS}{port_config()}outbound_allow: ["127.0.0.1"]'
    west = mesh.cluster("west", jetstream=True, config=config)
    east = mesh.cluster("east", jetstream=True, config=config, gateway=listing(west))
    joined(east, west)
    return east + west


@pytest.mark.parametrize("start", [single, cluster, spoke_and_hub, two_clusters])
@pytest.mark.parametrize("kind", ["push", "pull"])
def test_the_filter_of_an_mqtt_session_is_no_receiver_of_a_consumer(make_server, start, kind):
    nodes = start(make_server)
    admin, device = Tenant(nodes[0], "admin"), Client(nodes[-1]).connect("screen", keep=True, user="admin", password="pw")
    add_consumer(admin, "alerts.out" if kind == "push" else None)
    assert device.subscribe("alerts/out", "alerts/#", "#", options=0) == [0, 0, 0]
    for node in nodes:
        arrives(admin, Tenant(node, "admin"))
    admin.put("alerts.out", "plain")
    until(lambda: device.receive().payload == b"plain", "the message of a NATS client")
    device.disconnect()
    if kind == "pull":
        worker = Tenant(nodes[0], "admin", "alerts.out")
        worker.put("$JS.API.CONSUMER.MSG.NEXT.orders$1.c", '{"batch": 10}', "alerts.out")
        until(lambda: info(admin)["num_waiting"], "the pull")
        worker.sync("UNSUB s0\r\n")
        for node in nodes:
            arrives(Tenant(node, "admin"), worker)
    assert_kept(admin)
