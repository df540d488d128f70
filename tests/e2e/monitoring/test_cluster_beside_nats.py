# SPDX-License-Identifier: Apache-2.0
"""The pages, system requests and advisories of three nodes beside those of nats-server 2.15, through changes of leaders."""
import asyncio
import collections
import re
import shutil

import pytest

from exposition import Scrape
from pages import fill, page
from support.differences import MONITORING_FIELDS
from support.gateway_sites import Mesh, joined, listing
from support.harness import eventually
from support.leaf_sites import BINARIES, Sites, settle
from tour import Tour

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

# Whether a server has these depends on the moment.
PASSING = {"rtt", "lag", "offline", "inflight", "last_duration", "stalls", "stalled_clients", "last_active", "desired", "error", "errors"}


def members(documents):
    """Returns for the path of each member its JSON types, and whether each object at that place has it."""
    objects, found, types = collections.Counter(), collections.Counter(), collections.defaultdict(set)

    def visit(value, path):
        for item in value if isinstance(value, list) else [value]:
            if not isinstance(item, dict) or path[-1:] == ("http_req_stats",) or path[-2:-1] in (("stream_detail",), ("consumer_detail",)) and path[-1] == "config":
                continue  # configurations have tests of their own
            objects[path] += 1
            for key, member in item.items():
                if member is not None:
                    found[(*path, key)] += 1
                    types[(*path, key)].add("number" if type(member) in (int, float) else type(member).__name__)
                    visit(member, (*path, key))

    visit(documents, ())
    return {path: (types[path], count == objects[path[:-1]]) for path, count in found.items()}


def missing_in_the_manual(source):
    """Returns the members that the manual lists as missing from a page or an answer."""
    source = {"SERVER.PING": "statsz", "ACCOUNT.SHOP.INFO": "accountz"}.get(source, source).lower()
    return {name for pages, missing in re.findall(r"^\|([^|]*)\|([^|]*)\|", MONITORING_FIELDS, re.M) if any(name.lower() in source for name in re.findall(r"`/?([\w.]+)`", pages))
            for name in re.findall(r"`(\w+)`", missing)}


def differences(ours, theirs):
    for source, documents in theirs.items():
        excused = missing_in_the_manual(source) | PASSING
        own = members(ours.get(source, []))
        for path, (types, is_always) in members(documents).items():
            if excused & set(path) or path[-2:] == ("replicas", "pending"):
                continue
            if path not in own:
                yield f"{source} lacks {'.'.join(path)}"
            elif own[path][0] != types or (is_always and not own[path][1]):
                yield f"{source} has {'.'.join(path)} as {own[path]}, not as {types, is_always}"


def replica_facts(tour):
    """Returns what each node reports about ORDERS."""
    facts = []
    for node in tour.nodes:
        jsz = page(node, "/jsz?acc=SHOP&consumers=1&raft=1")
        [stream] = [s for s in jsz["account_details"][0]["stream_detail"] if s["name"] == "ORDERS"]
        [consumer], cluster = stream["consumer_detail"], stream["cluster"]
        facts.append({"leaders": [c.get("leader") for c in (jsz["meta_cluster"], cluster, consumer["cluster"])],
                      "current": {r["name"]: r["current"] for r in cluster["replicas"]},
                      "groups agree": (cluster["raft_group"], consumer["cluster"]["raft_group"]) == (stream["stream_raft_group"], stream["consumer_raft_groups"][0]["raft_group"]),
                      "size": [jsz["meta_cluster"][k] for k in ("cluster_size", "quorum_needed", "pending")],
                      "messages": stream["state"]["messages"], "held": consumer["num_ack_pending"], "acknowledged": consumer["ack_floor"]["consumer_seq"],
                      "waiting": consumer["num_pending"] if cluster.get("leader") == f"n{len(facts)}" else None})
    return facts


async def check_leader(tour, leader):
    await tour.lead_at(leader)
    names = ["n0", "n1", "n2"]
    expected = [{"leaders": [leader] * 3, "current": {other: leader in (name, other) for other in names if other != name}, "groups agree": True,
                 "size": [3, 2, 0], "messages": 5, "held": 1, "acknowledged": 1, "waiting": 3 if name == leader else None} for name in names]
    await eventually(lambda: asyncio.to_thread(replica_facts, tour), expected.__eq__, f"the reports of {leader} as the leader")
    await tour.look()


async def check_elections(tour, leader):
    for account, named in [("SHOP", None), ("SYS", "SHOP")]:
        stream = await tour.event(f"{account} stream_leader_elected", on="$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.ORDERS", stream="ORDERS", leader=leader)
        consumer = await tour.event(f"{account} consumer_leader_elected", on="$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED.ORDERS.billing", consumer="billing", leader=leader)
        for event in (stream, consumer):
            assert event.get("account") == named
            assert {r["name"] for r in event["replicas"]} == {"n0", "n1", "n2"} and [r["current"] for r in event["replicas"] if r["name"] == leader] == [True]
    peer = page(tour[0], "/jsz")["meta_cluster"]["peer"]
    catalogue = await tour.event("SYS domain_leader_elected", on="$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED", leader=peer, cluster="c")
    assert [r["name"] for r in catalogue["replicas"] if r["peer"] == peer] == [leader]


def check_figures(tour):
    assert sorted(page(node, "/jsz")["reserved_storage"] for node in tour.nodes) == [100_000, 100_000, 107_000]
    for node in tour.nodes:
        jetstream = page(node, "/varz")["jetstream"]
        assert 0 < jetstream["stats"]["storage"] < jetstream["config"]["max_storage"] and jetstream["config"]["max_memory"] > 0
        subs = page(node, "/accountz?acc=BANK")["account_detail"]["sublist_stats"]
        assert subs["num_inserts"] - subs["num_removes"] == subs["num_subscriptions"] and subs["avg_fanout"] <= subs["max_fanout"]
    # The visitor at n1 has published five bytes, which a subscriber at n0 has received.
    here, there = (next(a for a in page(node, "/accstatz?unused=1")["account_statz"] if a["acc"] == "SHOP") for node in tour.nodes[:2])
    assert here["received"]["bytes"] > here["received"]["routes"]["bytes"] >= 5 and there["sent"]["routes"]["bytes"] >= 5
    assert here["sent"]["leafs"] == here["received"]["gateways"] == {"msgs": 0, "bytes": 0}


async def run(tour):
    """Every check holds for both servers."""
    await tour.begin()
    await tour.shop.subscribe("archive.news")
    await tour.fill()
    await tour.come_and_go()
    await check_leader(tour, "n1")
    check_figures(tour)
    await tour.api("STREAM.INFO.ORDERS", subjects_filter="asked.at.n0")
    audit = await tour.event("SHOP api_audit", request='{"subjects_filter": "asked.at.n0"}', server="n1")
    client = {"acc": "SHOP", "user": "shop", "name": "till", "id": tour.shop.client_id, "host": "127.0.0.1", "lang": "python3", "server": "n0", "cluster": "c"}
    assert client.items() <= audit["client"].items()

    for leader in ("n2", "n0"):
        await check_leader(tour, leader)
        await check_elections(tour, leader)
    await tour.mistype_password()
    await tour.fail_messages()
    archive_bytes = await tour.back_up_and_restore("JOBS")
    backup = [await tour.event(f"SHOP {kind}", on=f"$JS.EVENT.ADVISORY.STREAM.{kind.upper()}.JOBS")
              for kind in ("snapshot_create", "snapshot_complete", "restore_create", "restore_complete")]
    assert all(client.items() <= event["client"].items() and "error" not in event for event in backup)
    assert (backup[0]["state"]["messages"], backup[3]["bytes"]) == (3, archive_bytes)

    await tour.lose_quorum()
    assert not [key for key in tour.seen if key.startswith("BANK")]
    return tour.seen


async def test_three_nodes_report_elections_backups_and_a_lost_quorum(make_server, connect):
    await run(Tour(make_server, connect))


async def test_the_dashboard_of_nats_gets_a_share_of_the_storage_without_a_limit(make_server, connect):
    server = make_server("-m", "-1", jetstream=True)
    await fill(await connect(server))
    scrape, disk = Scrape(server), shutil.disk_usage(server.store)
    used, capacity = (scrape.value(f"gnatsd_varz_jetstream_{name}") for name in ("stats_storage", "config_max_storage"))
    assert 0 < used < capacity <= disk.total and 0 < scrape.value("gnatsd_varz_jetstream_config_max_memory") <= disk.total


@pytest.mark.costly  # nats-server takes a minute for its elections
@pytest.mark.other_client
async def test_three_nodes_report_every_member_that_nats_server_reports(make_server, connect):
    theirs = await run(Tour(make_server, connect, BINARIES["nats"]))
    ours = await run(Tour(make_server, connect))
    found = list(differences(ours, theirs))
    assert not found, "\n".join(found)


async def pages_of_links(make_server, connect, kind):
    """Sends a message each way over a leaf connection and over a gateway."""
    mesh, sites, seen = Mesh(make_server), Sites(make_server), {}
    west = mesh.cluster("west", kind)
    east = mesh.cluster("east", kind, gateway=listing(west))
    joined(west, east)
    hub = sites.hub(kind)
    for link, near, far in [("gateways", west[0], east[0]), ("leafs", hub, sites.spoke(kind, hub))]:
        here, there = await connect(near), await connect(far)
        for sender, receiver, size in [(here, there, 1000), (there, here, 3000)]:
            sub = await receiver.subscribe(f"bytes.{size}")
            await settle(sender, receiver)
            await sender.publish(sub.subject, bytes(size))
            await sub.next_msg(timeout=60)
        [account] = [a for a in page(near, "/accstatz")["account_statz"] if a["acc"] == "$G"]
        assert [(account[way][link]["bytes"], account[way]["bytes"]) for way in ("sent", "received")] == [(1000, 4000), (3000, 4000)]
        for path in ("/leafz?subs=1", "/gatewayz", "/varz", "/accstatz"):
            seen |= {f"{path} of {side} {link}": [page(server, path)] for side, server in [("near", near), ("far", far)]}
    return seen


@pytest.mark.other_client
async def test_leaf_connections_and_gateways_have_every_member_too(make_server, connect):
    found = list(differences(*[await pages_of_links(make_server, connect, kind) for kind in ("thebes", "nats")]))
    assert not found, "\n".join(found)
