# SPDX-License-Identifier: Apache-2.0
"""The procedures of docs/operate/members.md, and the doctor's advice about nodes."""
import pytest

from remedies.printed import Operator, section
from remedies.remedy_sites import SINGLE, procedure, remedy
from support.harness import until
from support.replicas import Nodes, trouble, wipe
from tiering.test_tier_copies import kept, settled_objects
from tiering.test_tiers import events
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]
PAGE = "members.md"
MAJORITY = "Recover from quorum loss"
WITH_SYSTEM = """accounts { SYS { users: [{user: admin, password: p}] }, shop { jetstream: enabled, users: [{user: ann, password: p}] } }
    system_account: SYS
    no_auth_user: ann"""


@procedure(PAGE, "Adding, replacing and removing nodes")
def test_a_single_server_is_restored_after_the_loss_of_its_disk(make_site):
    site = make_site()
    orders = site.station("orders")
    site.run("thebes backup shop")
    site.replace_disks(site.nodes[0])
    site.run("thebes restore shop")
    site.awaits_clean_doctor()
    site.serves("orders", orders)


@procedure(PAGE, "Replace a failed node or disk")
@remedy("stream_unavailable")
def test_a_station_with_two_replicas_is_recovered_after_a_disk_was_replaced(make_site):
    site = make_site(3)
    orders = site.station("orders", "--replicas 2")
    node = site.holders("orders$1")[0]
    site.avoid(node)
    site.replace_disks(node)
    with site.obeys(site.awaits_finding("stream_unavailable")["remedy"]) as step:
        step.until("thebes cluster status", code=1, having="none")
        step.until("thebes cluster recover", code=1, having="thebes cluster recover --accept-loss")
    site.run("thebes cluster recover --accept-loss")
    site.awaits_clean_doctor()
    site.serves("orders", orders)


@procedure(PAGE, "Remove (decommission) a node")
def test_a_running_node_is_removed_with_the_only_replica_of_a_station(make_site):
    site = make_site(4)
    orders, safe = site.station("orders", "--replicas 1"), site.station("safe", "--replicas 3")
    (node,) = site.holders("orders$1")
    site.avoid(node)
    with site.follows(section(PAGE, "Remove (decommission) a node"), {"node4": site.name(node)}) as step:
        step("thebes cluster remove node4")
    assert node.stop() == 0
    wipe(node)
    site.awaits_health()
    site.serves("orders", orders)
    site.serves("safe", safe)


@procedure(PAGE, "Remove (decommission) a node")
@remedy("node_down")
@pytest.mark.parametrize("way", ["replace", "remove"])
def test_a_dead_node_of_three_with_the_only_replica_of_a_station_is_replaced(make_site, way):
    site = make_site(3)
    orders, safe = site.station("orders", "--replicas 1"), site.station("safe", "--replicas 3")
    site.run("thebes backup shop")
    site.holders("safe$1")
    (node,) = site.holders("orders$1")
    site.avoid(node)
    node.kill()
    advice, removal = site.awaits_finding("node_down")["remedy"], f"thebes cluster remove {site.name(node)}"
    if way == "replace":
        assert "start a node with its name and an empty store" in advice
        site.replace_disks(node)
        site.awaits_finding("stream_unavailable", having="orders")
        site.run("thebes station rm orders")
    else:
        with site.obeys(advice) as step:
            assert "start a new node first" in step(removal, code=1)
            site.cluster.ready([site.add_node()])
            with site.obeys(step(removal, code=1)) as refusal:
                refusal("thebes station rm", more="orders")
            step(removal)
    site.run("thebes restore shop")
    site.awaits_health()
    site.serves("orders", orders)
    site.serves("safe", safe)


@procedure(PAGE, "Remove (decommission) a node")
@remedy("node_down")
def test_a_dead_node_is_removed_before_its_replacement_exists(make_site):
    site = make_site(3, WITH_SYSTEM)
    orders, safe = site.station("orders", "--replicas 1"), site.station("safe", "--replicas 3")
    site.holders("safe$1")
    (holder,) = site.holders("orders$1")
    node = site.avoid(holder)
    site.url = holder.url()
    node.kill()
    admin = Operator(site.directory, holder.url("admin", "p"))
    admin.awaits_finding("node_down")
    with admin.follows(section(PAGE, "Remove (decommission) a node"), {"node3": site.name(node)}) as step:
        step("nats server cluster peer-remove node3", more="--force")
        step.until("thebes doctor", code=4, having="start a third node with an empty store")
    site.add_node()
    admin.awaits_clean_doctor("single_replica")
    assert node not in site.holders("safe$1")
    site.serves("orders", orders)
    site.serves("safe", safe)


@procedure(PAGE, MAJORITY)
@remedy("node_not_ready")
def test_a_cluster_is_recovered_after_two_of_three_disks_are_lost(make_site):
    site = make_site(3)
    stations = {name: site.station(name, "--replicas 1") for name in ("kept", "orders")} | {"safe": site.station("safe", "--replicas 3")}
    site.run("thebes backup shop")
    site.holders("safe$1")
    (survivor,) = site.holders("kept$1")
    assert site.holders("orders$1") != [survivor]
    site.url = survivor.url()
    for node in site.cluster.others(survivor):
        node.kill()
    with site.obeys(site.awaits_finding("node_not_ready")["remedy"]) as step:
        assert "offline" in step("thebes cluster status", code=1)

    with site.follows(section(PAGE, MAJORITY)) as step:
        assert "does not answer" in step("thebes cluster recover", code=1)
        site.replace_disks(*site.cluster.others(survivor))
        assert "`thebes cluster recover`" in site.awaits_finding("node_down", having="runs with a new store")["remedy"]
        step.until("thebes cluster recover", code=1, having="Stream safe$1 can continue")
        code, out, _ = site.attempt(step.filled("thebes cluster recover --accept-loss"))
        assert code == int("Stream orders$1 has no replica" in out), out  # an empty node knows its streams only once it has the catalogue
        step.until("thebes cluster status", code=1, having="orders$1")
        with site.obeys(step.until("thebes cluster recover", code=1, having="Stream orders$1 has no replica")) as report:
            report("thebes station rm --exact 'orders$1'")
    site.run("thebes restore shop")
    site.cluster.ready()
    site.awaits_health()
    for name, lines in stations.items():
        site.serves(name, lines)


@procedure(PAGE, "Effects of a recovery")
def test_a_recovered_station_deletes_its_older_objects_after_a_claim(make_site):
    with Bucket() as bucket:
        site = make_site(3)
        admin = Admin(site.nodes[0])
        events(admin, bucket, "--replicas", 3, count=1500)
        settled_objects(admin, bucket)
        site.holders("events$1")
        site.replace_disks(*site.nodes[1:])
        with site.follows(section(PAGE, MAJORITY)) as step:
            step.until("thebes cluster recover", code=1, having="Stream events$1 can continue")
            step("thebes cluster recover --accept-loss")
        site.cluster.ready()
        site.run("thebes station purge events")
        until(lambda: kept(admin), "the kept objects", 180)
        with site.follows(section(PAGE, "Effects of a recovery")) as step:
            step("thebes tier claim", more="cold")
        until(lambda: not bucket.objects, "the deletion of the objects", 180)
        site.awaits_clean_doctor()


@procedure(PAGE, "Turn a cluster node into a single server")
def test_a_node_leaves_with_its_stations_and_is_removed_from_the_others(make_site):
    site = make_site(4)
    orders, safe = site.station("orders", "--replicas 1"), site.station("safe", "--replicas 3")
    node = site.holders("safe$1")[0]
    site.run("thebes station set orders --replicas 4")
    site.holders("orders$1")
    site.avoid(node)
    assert node.stop() == 0
    with site.follows(section(PAGE, "Turn a cluster node into a single server"), {"/var/lib/thebes": node.store}) as step:
        assert "orders$1" in step("thebes cluster leave /var/lib/thebes", code=1)
        step("thebes cluster leave /var/lib/thebes --accept-loss")
    (node.directory / "server.conf").write_text(SINGLE)
    node.start()

    site.awaits_finding("node_down")
    site.run("thebes station set orders --replicas 3")
    site.run(f"thebes cluster remove {site.name(node)}")
    for url in (site.url, node.url()):
        site.url = url
        site.awaits_clean_doctor()
        site.serves("orders", orders)
        site.serves("safe", safe)


@procedure(PAGE, "Turn a cluster node into a single server")
def test_the_last_machine_continues_with_the_only_replica_of_a_station(make_site):
    site = make_site(3)
    orders = site.station("orders", "--replicas 1")
    (node,) = site.holders("orders$1")
    for each in site.nodes:
        each.kill()
    with site.follows(section(PAGE, "Turn a cluster node into a single server"), {"/var/lib/thebes": node.store}) as step:
        step("thebes cluster leave /var/lib/thebes --accept-loss")
    (node.directory / "server.conf").write_text(SINGLE)
    site.url = node.start().url()
    site.awaits_clean_doctor()
    site.serves("orders", orders)


@procedure(PAGE, "Bootstrap a cluster manually")
def test_a_cluster_is_founded_without_its_fourth_node(make_site, make_server):
    site = make_site()
    orders = site.station("orders")
    first = site.nodes[0]
    assert first.stop() == 0
    nodes = Nodes(make_server, count=4)
    (first.directory / "server.conf").write_text(nodes.text(0))
    nodes.nodes = [first.start(), *(make_server(config=nodes.text(i), jetstream=True) for i in (1, 2))]
    until(lambda: all(f"n{i}" in first.log_text() for i in (1, 2)) and "does not answer" in trouble(first), "the wait for the fourth node", 180)
    with site.follows(section(PAGE, "Bootstrap a cluster manually")) as step:
        step.until("thebes cluster init")
    nodes.start()
    site.awaits_health()
    assert len(site.doctor()["nodes"]) == 4
    site.serves("orders", orders)
