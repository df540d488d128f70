# SPDX-License-Identifier: Apache-2.0
"""JetStream across gateways: domains, acks, mirrors, and the rights of users."""
import json

import nats
import pytest

from support.gateway_sites import DUPLICATES, joined, listing
from support.harness import eventually, free_port, nth_seq, until
from support.leaf_sites import BINARIES, cluster_of, drain, page, settle
from support.mirroring import add, fill, holds, numbers
from support.replicas import request, stream_info

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
USERS = """outbound_allow: ["127.0.0.1"]
system_account: SYS
accounts {
    A { jetstream: enabled, users: [{ user: admin, password: admin },
        { user: few, password: few, permissions: { publish: ["$JS.west.API.STREAM.>", "$JS.west.API.THEBES.>", "mine"] } },
        { user: acker, password: acker, permissions: { publish: ["$JS.ACK.MINE.>", "settle.>"] } },
        { user: worker, password: worker, permissions: { write_stations: "mine" } },
        { user: denied, password: denied, permissions: { publish: { deny: ["$JS.API.>", "$KV.>", "$JS.ACK.SECRET.>"] } } },
        { user: nowhere, password: nowhere, permissions: { publish: { deny: ["$JS.*.API.STREAM.DELETE.*", "$JS.*.API.$KV.b.>"] } } },
        { user: api, password: api, permissions: { publish: ["$JS.west.API.>"] } }] }
    SYS { users: [{ user: sys, password: sys }] }
}"""


async def ask(nc, domain, subject, body=None):
    return json.loads((await nc.request(f"$JS.{domain}.API.{subject}", json.dumps(body).encode() if body else b"", timeout=30)).data)


async def created(nc, name, **config):
    """Waits until the cluster has a leader."""
    async def attempt():
        try:
            return await request(nc, f"STREAM.CREATE.{name}", {"name": name, **config}, timeout=5)
        except nats.errors.Error as error:
            return {"error": error}

    await eventually(attempt, lambda answer: "error" not in answer, f"stream {name}", seconds=120, pause=0.1)


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.bulk)])
async def test_each_cluster_has_its_own_streams_and_reaches_the_others_by_domain(mesh, connect, size):
    west = mesh.cluster("west", size=size, jetstream=True, gateway=DUPLICATES)
    east = mesh.cluster("east", size=size, jetstream=True, gateway=f"{listing(west)}\n{DUPLICATES}")
    joined(east, west)
    at_east, at_west = await connect(east[-1]), await connect(west[0])
    for nc, subject in (at_east, "e"), (at_west, "w"):
        await created(nc, "S", subjects=[subject], num_replicas=size, retention="workqueue")
        await nc.jetstream(timeout=30).add_consumer("S", durable_name="g", ack_wait=600)
    observer = await at_west.subscribe(">")
    await settle(at_east, at_west)
    for subject, domain in ("e", "east"), ("w", "west"):
        for n in range(3):
            ack = await at_east.jetstream(timeout=30).publish(subject, subject.encode())
            assert (ack.domain, ack.seq) == (domain, nth_seq(n + 1))

    # Both consumers have one name and the same sequences.
    near = await (await at_east.jetstream(timeout=30).pull_subscribe_bind("g", "S")).fetch(3, timeout=30)
    far = await (await at_east.jetstream(domain="west", timeout=30).pull_subscribe_bind("g", "S")).fetch(3, timeout=30)
    assert [(m.subject, m.metadata.domain, m.metadata.stream, m.metadata.sequence.stream) for m in far] == [("w", "west", "S", nth_seq(n)) for n in (1, 2, 3)]
    await near[0].ack_sync(timeout=30)
    await settle(at_east, at_west)
    await far[1].ack_sync(timeout=30)
    await far[2].ack_sync(timeout=30)
    assert [(await holds(nc, "S", count))["state"]["first_seq"] for nc, count in ((at_east, 2), (at_west, 1))] == [nth_seq(2), nth_seq(1)]

    await created(at_west, "O", subjects=["o"], num_replicas=size)
    await created(at_east, "M", mirror={"name": "O", "external": {"api": "$JS.west.API"}}, num_replicas=size)
    await settle(at_east, at_west)
    await fill(at_east, "o", range(3000), size=1000)
    await holds(at_east, "M", 3000)
    assert await numbers(at_east, "M") == list(range(3000))
    bucket = await at_east.jetstream(timeout=30).create_key_value(bucket="b")
    await at_west.jetstream(timeout=30).create_key_value(bucket="b")
    await bucket.put("k", b"east")
    await at_east.request("$JS.west.API.$KV.b.other", b"west", timeout=30)
    assert [await (await at_east.jetstream(domain=name, timeout=30).key_value("b")).keys() for name in ("east", "west")] == [["k"], ["other"]]
    published = [m.subject for m in await drain(observer) if not m.reply.startswith("$JS.ACK.")]
    assert "$KV.b.other" in published and not [subject for subject in published if subject.startswith(("_GR_", "$KV.b.k", "$JS.API.STREAM.CREATE.M"))]

    refused = await request(at_east, "STREAM.CREATE.P", {"name": "P", "placement": {"cluster": "west"}})
    assert "JetStream domain" in refused["error"]["description"]
    await add(at_east, "P", subjects=["w"], placement={"cluster": "east"})
    until(lambda: "stores w, and cluster west stores w" in json.dumps([page(node, "/doctor") for node in east]), "the finding", pause=0.1)
    for node in west:
        node.kill()
    assert (await at_east.jetstream(timeout=30).publish("e")).seq == nth_seq(4)
    await add(at_east, "N")


async def test_a_user_gets_no_more_rights_in_the_other_cluster(mesh, connect):
    west = mesh.cluster("west", jetstream=True, config=USERS)
    east = mesh.cluster("east", jetstream=True, config=USERS, gateway=listing(west))
    joined(east, west)
    admin, few, api, system = [await connect(east[0], user=name, password=name) for name in ("admin", "few", "api", "sys")]
    there = await connect(west[0], user="admin", password="admin")
    await add(there, "FAR", subjects=["far"])
    await add(there, "MINE", subjects=["mine"])
    await add(admin, "NEAR", subjects=["near"])
    await settle(admin, there)
    await settle(there, admin)

    # An answer is stored only where the requester may publish.
    for nc, count in (few, 0), (admin, 2):
        for reply in "near", "far":
            await nc.publish("$JS.west.API.STREAM.INFO.MINE", reply=reply)
            await nc.publish("mine", reply=reply)
        await nc.jetstream(timeout=30).publish("mine")
        await settle(there, admin)
        await holds(admin, "NEAR", count)
        await holds(there, "FAR", count)

    copying = {"name": "R", "subjects": ["r"], "republish": {"src": "r", "dest": "far"}}
    assert "error" in await ask(few, "west", "STREAM.CREATE.R", copying)
    assert "error" in await ask(api, "west", "STREAM.CREATE.R", copying)
    assert "error" not in await ask(admin, "west", "STREAM.CREATE.R", copying)
    assert "error" not in await ask(few, "west", "STREAM.CREATE.PLAIN", {"name": "PLAIN"})
    assert "error" not in await ask(admin, "west", "THEBES.CLIENTS.LIST")
    await few.publish("$JS.west.API.THEBES.STATION.LIST", reply="_INBOX.x")
    await eventually(few.flush, lambda _: "permissions violation" in str(few.last_error), "the refusal")
    assert "error" not in await ask(api, "west", "THEBES.STATION.LIST")

    # What the server publishes by itself is no request, and a delivery is not stored.
    await admin.jetstream(timeout=30).add_consumer("NEAR", deliver_subject="far", ack_policy="none", idle_heartbeat=0.1)
    seen = await there.subscribe("far")
    while (await seen.next_msg(30)).data:
        pass
    await request(admin, "STREAM.CREATE.T", {"name": "T", "subjects": ["t"], "republish": {"src": "t", "dest": "$JS.west.API.$KV.b.k"}})
    bucket = await there.jetstream(timeout=30).create_key_value(bucket="b")
    await admin.publish("t", b"x")
    await settle(admin, there)
    assert (await bucket.status()).values == 0 and (await stream_info(there, "FAR"))["state"]["messages"] == 2

    with pytest.raises(nats.errors.NoRespondersError):
        await admin.request("$JS.west.API.USER.ADD", b'{"name": "x", "password": "secret12"}', timeout=30)
    with pytest.raises(nats.errors.NoRespondersError):
        await system.request(f"$SYS.REQ.SERVER.{west[0].info()['server_id']}.VARZ", timeout=30)


@pytest.mark.bulk
async def test_a_deny_entry_holds_in_the_own_cluster_under_every_name(mesh, connect):
    west = mesh.cluster("west", jetstream=True, config=USERS)
    east = mesh.cluster("east", jetstream=True, config=USERS, gateway=listing(west))
    joined(east, west)
    admin, there = [await connect(nodes[0], user="admin", password="admin") for nodes in (east, west)]
    assert "error" not in await request(admin, "USER.ADD", {"name": "stored", "password": "stored-secret", "deny_read_stations": ["secret"]})
    await add(admin, "SECRET", subjects=["secret"])
    await fill(admin, "secret", range(1))
    await there.subscribe(">")
    await settle(admin, there)
    await settle(there, admin)
    for user, subject in [("denied", "$JS.east.API.STREAM.DELETE.SECRET"), ("denied", "$JS.east.API.$KV.b.k"), ("stored", "$JS.west.API.STREAM.INFO.open$1"),
                          ("stored", "$JS.ACK.west.x.open$1.g.1.1.1.1.0"), ("nowhere", "$JS.API.STREAM.DELETE.SECRET"),
                          ("nowhere", "$JS.west.API.STREAM.DELETE.S"), ("nowhere", "$JS.west.API.$KV.b.k")]:
        nc = await connect(east[0], user=user, password="stored-secret" if user == "stored" else user)
        await nc.publish(subject)
        await eventually(nc.flush, lambda _, nc=nc: "permissions violation" in str(nc.last_error), f"the refusal of {subject}")

    # The long ack subject of the own cluster is no second name for a denied ack.
    denied, api = [await connect(east[0], user=name, password=name) for name in ("denied", "api")]
    (held,) = await (await there.jetstream(domain="east", timeout=30).pull_subscribe("secret", "g", stream="SECRET")).fetch(1, timeout=30)
    await denied.publish(held.reply)
    await settle(denied, there)
    await settle(there, admin)
    assert (await admin.jetstream(timeout=30).consumer_info("SECRET", "g")).num_ack_pending == 1

    # The other cluster serves the user, but does not read the own one for it.
    origin = {"name": "SECRET", "external": {"api": "$JS.east.API"}}
    assert "error" not in await ask(denied, "west", "STREAM.CREATE.S", {"name": "S"})
    for nc, subject, body in [(denied, "STREAM.CREATE.M", {"name": "M", "mirror": origin}), (denied, "STREAM.UPDATE.S", {"name": "S", "sources": [origin]}),
                              (denied, "STREAM.RESTORE.M", {"config": {"name": "M", "mirror": origin}, "state": {}}),
                              (api, "STREAM.CREATE.M", {"name": "M", "mirror": origin})]:
        reason = (await ask(nc, "west", subject, body)).get("error", {}).get("description", "")
        assert ("every subject" if nc is api else "could do more than the user's permissions allow") in reason, subject
    assert "error" not in await ask(admin, "west", "STREAM.CREATE.M", {"name": "M", "mirror": origin})
    kept = {"name": "M", "mirror": origin, "max_msgs": 5}
    assert (await ask(denied, "west", "STREAM.UPDATE.M", kept))["error"]["code"] == 403
    assert "error" not in await ask(api, "west", "STREAM.UPDATE.M", kept)


@pytest.mark.bulk
@pytest.mark.parametrize("kind", ["thebes", "nats"])
async def test_a_deny_entry_does_not_cover_the_domain_of_a_hub_in_either_server(make_server, connect, kind):
    port = free_port()
    hub = make_server(jetstream=True, binary=BINARIES[kind], config=f'jetstream {{ domain: hub }}\nleafnodes {{ listen: "127.0.0.1:{port}" }}')
    spoke = make_server(binary=BINARIES[kind], config=f"""leafnodes {{ remotes: [{{ url: "nats-leaf://127.0.0.1:{port}" }}] }}
        authorization {{ users: [{{ user: u, password: u, permissions: {{ publish: {{ deny: "$JS.API.>" }} }} }}] }}""")
    nc = await connect(spoke, user="u", password="u")
    await settle(nc, await connect(hub))
    assert "error" not in await ask(nc, "hub", "STREAM.CREATE.S", {"name": "S"})


@pytest.mark.bulk
async def test_a_node_without_jetstream_passes_on_what_its_gateway_receives(mesh, connect):
    west = [mesh.node("west", f"west{i}", "thebes", "", f"{USERS}\n{routes.replace('name: west', 'members: [west1, west2, west3]')}", jetstream=i > 0)
            for i, routes in enumerate(cluster_of("west", 4))]
    east = mesh.cluster("east", config=USERS, gateway=listing(west))
    joined(east, west)
    admin, few, there = [await connect(node, user=name, password=name) for node, name in ((east[0], "admin"), (east[0], "few"), (west[1], "admin"))]
    await created(there, "S", subjects=["mine"], retention="workqueue")
    await settle(admin, west_edge := await connect(west[0], user="admin", password="admin"))
    await eventually(lambda: request(west_edge, "STREAM.NAMES"), lambda answer: answer.get("streams"), "the stream")
    await settle(admin, west_edge)
    await few.jetstream(timeout=30).publish("mine")
    (message,) = await (await admin.jetstream(domain="west", timeout=30).pull_subscribe("mine", "g", stream="S")).fetch(1, timeout=30)
    await message.ack_sync(timeout=30)
    await holds(there, "S", 0)
    assert (await ask(few, "west", "STREAM.DELETE.S"))["error"]["code"] == 403

    await created(there, "KV_b", subjects=["$KV.b.>"])
    await eventually(lambda: request(west_edge, "STREAM.NAMES"), lambda answer: "KV_b" in answer["streams"], "the bucket")
    for seq, nc in enumerate([admin, west_edge], 1):
        assert json.loads((await nc.request("$JS.west.API.$KV.b.k", b"v", timeout=30)).data).get("seq") == seq


@pytest.mark.bulk
async def test_a_jetstream_cluster_of_nats_server_keeps_its_leader_and_mirrors_thebes(mesh, connect):
    old = mesh.cluster("old", "nats", size=3, jetstream=True)
    new = mesh.cluster("new", jetstream=True, gateway=listing(old))
    joined(old, new)
    at_old, at_new = await connect(old[1]), await connect(new[0])
    await created(at_old, "OLD", subjects=["old"], num_replicas=3)
    await add(at_new, "NEW", subjects=["new"])
    await at_old.subscribe(">")
    await at_new.subscribe(">")
    await settle(at_old, at_new)
    await settle(at_new, at_old)
    await fill(at_new, "old", range(10))
    await fill(at_old, "new", range(3000), size=1000)
    await created(at_old, "M", mirror={"name": "NEW", "external": {"api": "$JS.new.API"}})
    await holds(at_old, "M", 3000)
    await holds(at_old, "OLD", 10)
    assert [(await request(nc, "STREAM.NAMES"))["streams"] for nc in (at_old, at_new)] == [["M", "OLD"], ["NEW"]]

    js = at_old.jetstream(domain="new", timeout=30)
    messages = await (await js.pull_subscribe("new", "g", stream="NEW")).fetch(5, timeout=30)
    for m in messages:
        await m.ack_sync(timeout=30)
    assert (await js.consumer_info("NEW", "g")).ack_floor.stream_seq == 5
    assert "error" in await ask(at_old, "new", "THEBES.AUDIT.LIST")


@pytest.mark.bulk
async def test_a_right_to_acknowledge_one_stream_covers_none_in_another_cluster(mesh, connect):
    west = mesh.cluster("west", jetstream=True, config=USERS)
    east = mesh.cluster("east", jetstream=True, config=USERS, gateway=listing(west))
    joined(east, west)
    admin, acker = [await connect(east[0], user=name, password=name) for name in ("admin", "acker")]
    there = await connect(west[0], user="admin", password="admin")
    await add(there, "JOBS", subjects=["jobs"], retention="workqueue")
    await fill(there, "jobs", range(3))
    await there.subscribe(">")  # so that each ack crosses
    await settle(admin, there)
    jobs = await (await admin.jetstream(domain="west", timeout=30).pull_subscribe("jobs", "g", stream="JOBS")).fetch(3, timeout=30)
    await acker.publish(jobs[0].reply.replace(".west.", ".MINE."))
    await settle(acker, there)
    assert acker.last_error is None
    await jobs[2].ack_sync(timeout=30)
    assert (await there.jetstream(timeout=30).consumer_info("JOBS", "g")).num_ack_pending == 2


@pytest.mark.bulk
@pytest.mark.parametrize("kind", ["nats", "nats-2.9"])
async def test_an_ack_reaches_only_its_own_of_two_consumers_with_one_name_in_thebes_and_nats_server(mesh, connect, kind):
    old = mesh.cluster("old", kind, size=3, jetstream=True)
    new = mesh.cluster("new", jetstream=True, gateway=listing(old))
    joined(old, new)
    at_old, at_new = await connect(old[0]), await connect(new[0])
    received = {}
    for nc, name in (at_old, "old"), (at_new, "new"):
        await created(nc, "S", subjects=[name])
        await fill(nc, name, range(3))
        sub = await at_new.subscribe(f"to.{name}")
        await settle(at_old, at_new)
        await nc.jetstream(timeout=30).add_consumer("S", durable_name="g", deliver_subject=f"to.{name}", ack_wait=600)
        received[name] = [await sub.next_msg(30) for _ in range(3)]
    await settle(at_new, await connect(old[1]))
    assert [(m.subject, m.metadata.stream, m.metadata.sequence.stream) for m in received["old"]] == [("old", "S", n) for n in (1, 2, 3)]
    for m in received["old"][0], received["new"][1], received["new"][2]:
        await m.ack_sync(timeout=30)
    await settle(at_new, at_old)
    infos = [await nc.jetstream(timeout=30).consumer_info("S", "g") for nc in (at_old, at_new)]
    assert [(info.num_ack_pending, info.ack_floor.stream_seq) for info in infos] == [(2, 1), (1, 0)]


@pytest.mark.bulk
async def test_a_schedule_from_another_cluster_writes_only_where_its_sender_may(mesh, connect):
    west = mesh.cluster("west", jetstream=True, config=USERS)
    east = mesh.cluster("east", jetstream=True, config=USERS, gateway=listing(west))
    joined(east, west)
    admin, far = [await connect(east[0], user=name, password=name) for name in ("admin", "worker")]
    there, near = [await connect(west[0], user=name, password=name) for name in ("admin", "worker")]
    await add(there, "SHARED", subjects=["mine$1.>", "secret"], allow_msg_schedules=True)
    await settle(admin, there)

    async def answer(nc, headers):
        return json.loads((await nc.request("mine$1.x", headers=headers, timeout=30)).data)

    schedule = {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "secret"}
    assert [(await answer(nc, schedule)).get("error", {}).get("code") for nc in (near, far, admin)] == [403, 403, None]
    assert "error" not in await answer(far, {"Nats-Msg-Id": "1"})
