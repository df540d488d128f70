# SPDX-License-Identifier: Apache-2.0
"""Mirrors and sources within one account."""
import json
import subprocess

import pytest

from support.cli_run import bad, good, lines
from support.harness import BUILD, until
from support.mirroring import add, contents, fill, holds, info_when, numbers, reaches, update
from support.replicas import Nodes, all_current, lead_at, leader_of, request, stream_info, wipe

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def code_of(answer):
    return answer.get("error", {}).get("err_code")


async def test_a_mirror_keeps_sequences_times_and_gaps_and_is_promoted(server, connect):
    nc = await connect(server)
    await add(nc, "O", subjects=["o.*"], first_seq=5000, allow_direct=True)
    await fill(nc, "o.a", range(300))
    await nc.jetstream().publish("o.b", b"300", headers={"Nats-Msg-Id": "x", "Colour": "red"})
    for seq in (5001, 5100, 5101):
        await request(nc, "STREAM.MSG.DELETE.O", {"seq": seq, "no_erase": True})
    config = (await add(nc, "M", mirror={"name": "O"}))["config"]
    assert config["mirror_direct"] and "subjects" not in config and "duplicate_window" not in config
    state = (await info_when(nc, "M", lambda i: i["state"]["last_seq"] == 5300 and i["mirror"]["lag"] == 0, "no lag"))["mirror"]
    assert state["name"] == "O" and state["active"] >= 0 and "missed" not in state and "error" not in state
    assert (await stream_info(nc, "O"))["state"]["consumer_count"] == 0
    assert await contents(nc, "M") == await contents(nc, "O")

    nc = await connect(server.again())
    await fill(nc, "o.a", [301])
    await reaches(nc, "M", 5301)
    assert await contents(nc, "M") == await contents(nc, "O")

    await request(nc, "STREAM.DELETE.O")
    answer = await nc.request("$JS.API.DIRECT.GET.O.o.b", b"", timeout=30)
    assert (answer.data, answer.headers["Nats-Stream"]) == (b"300", "M")
    assert code_of(await update(nc, "M", mirror={"name": "P"})) == 10055
    assert "mirror" not in await update(nc, "M", subjects=["o.*"])
    assert (await nc.jetstream().publish("o.a", b"new", timeout=30)).seq == 5302


async def test_filters_transforms_and_starts(nc):
    await add(nc, "O", subjects=["o.*"])
    for n in range(1, 10):
        await fill(nc, f"o.{'abc'[n % 3]}", [n])
    seventh = (await request(nc, "STREAM.MSG.GET.O", {"seq": 7}))["message"]["time"]
    await add(nc, "F", mirror={"name": "O", "filter_subject": "o.a"})
    await add(nc, "S", mirror={"name": "O", "opt_start_seq": 8})
    await add(nc, "T", mirror={"name": "O", "opt_start_time": seventh})
    await add(nc, "X", sources=[{"name": "O", "subject_transforms": [{"src": "o.a", "dest": "x.a"}, {"src": "o.b"}]},
                                {"name": "O", "filter_subject": "*.c", "opt_start_seq": 6}])
    for name, seqs in (("F", [3, 6, 9]), ("S", [8, 9]), ("T", [7, 8, 9])):
        assert "missed" not in (await holds(nc, name, len(seqs)))["mirror"]
        assert [message[0] for message in await contents(nc, name)] == seqs
    await holds(nc, "X", 7)
    copied = {int(data): (subject, headers["Nats-Stream-Source"]) for _, _, subject, headers, data in await contents(nc, "X")}
    assert sorted(copied) == [1, 3, 4, 6, 7, 8, 9] and copied[1][0] == "o.b"
    assert copied[3] == ("x.a", "O 3 o.a\fo.b x.a\f> o.a") and copied[8] == ("o.c", "O 8 *.c > o.c")


async def test_the_first_of_two_matching_transforms_applies(nc):
    await add(nc, "O", subjects=["o.*.*"])
    for n, subject in enumerate(["o.a.b", "o.a.x", "o.x.x", "o.x.b"]):
        await fill(nc, subject, [n])
    transforms = [{"src": "o.a.*", "dest": "first.$1"}, {"src": "o.*.b", "dest": "second.$1"}]
    await add(nc, "X", sources=[{"name": "O", "subject_transforms": transforms}])
    await holds(nc, "X", 3)
    assert [message[2] for message in await contents(nc, "X")] == ["first.b", "first.x", "second.x"]
    contained = await update(nc, "X", sources=[{"name": "O", "subject_transforms": [*transforms, {"src": "o.a.b"}]}])
    assert contained["error"]["err_code"] == 10147


async def test_a_mirror_begins_at_its_start_before_the_origin_does(nc):
    await add(nc, "O", subjects=["o"])
    await fill(nc, "o", [1])
    await add(nc, "M", mirror={"name": "O", "opt_start_seq": 5})
    assert (await reaches(nc, "M", 4))["state"]["first_seq"] == 5
    await update(nc, "M", mirror={"name": "O", "opt_start_seq": 5}, description="changed")
    await fill(nc, "o", range(2, 7))
    assert not {"missed", "error"} & set((await holds(nc, "M", 2))["mirror"])
    assert await numbers(nc, "M") == [5, 6]


async def test_delayed_messages_are_no_loss_and_stop_a_promotion(run, nc):
    await add(nc, "O", subjects=["o"])
    await add(nc, "M", mirror={"name": "O"})
    await add(nc, "S", sources=[{"name": "O"}])
    await add(nc, "MM", mirror={"name": "M"})
    await fill(nc, "o", [1])
    for name in "MM", "S":
        await holds(nc, name, 1)
    for delay in "1h", "0s":
        await nc.jetstream().publish("o", b"2", headers={"Thebes-Delay": delay}, timeout=30)
    states = [(await holds(nc, name, 2))["mirror"] for name in ("M", "MM")] + (await holds(nc, "S", 2))["sources"]
    assert [state.get("missed") for state in states] == [None] * 3
    bad(run("station", "set", "M", "--promote"), 1, "delayed messages")
    good(run("station", "set", "M", "--promote", "-y"))


async def test_invalid_configurations_and_cycles_are_refused(nc):
    await add(nc, "A", subjects=["a.>"], sources=[{"name": "B", "filter_subject": "b.>"}], max_msg_size=100)
    await add(nc, "C", mirror={"name": "D"})
    twice = [{"src": "x.*", "dest": "y.{{wildcard(1)}}"}, {"src": "x.1", "dest": "z"}]
    for code, name, config in [
        (10034, "M", {"mirror": {"name": "A"}, "subjects": ["m"]}), (10031, "M", {"mirror": {"name": "A"}, "sources": [{"name": "C"}]}),
        (10143, "M", {"mirror": {"name": "A"}, "first_seq": 3}), (10030, "M", {"mirror": {"name": "A"}, "max_msg_size": 10}),
        (10152, "M", {"mirror": {"name": "A", "subject_transforms": twice}}), (10141, "M", {"sources": [{"name": "a.b"}]}),
        (10140, "M", {"sources": [{"name": "A"}, {"name": "A"}]}), (10021, "M", {"mirror": {"name": "A", "external": {"api": "$JS.API"}}}),
        (10146, "M", {"sources": [{"name": "A", "subject_transforms": [{"src": "x.*", "dest": "{{wildcard(2)}}"}]}]}),
        (10052, "M", {"mirror": {"name": "M"}}), (10052, "D", {"sources": [{"name": "C"}]}), (10052, "B", {"sources": [{"name": "A"}]}),
    ]:
        assert code_of(await request(nc, f"STREAM.CREATE.{name}", {"name": name, **config})) == code, config
    await add(nc, "B", subjects=["b.>"], sources=[{"name": "A", "filter_subject": "a.>"}])
    await fill(nc, "a.1", [1])
    await fill(nc, "b.1", [2])
    for name in "AB":
        await holds(nc, name, 2)


@pytest.mark.parametrize("retention", ["workqueue", "interest"])
async def test_a_queue_gives_up_messages_only_when_they_are_stored(server, connect, retention):
    nc = await connect(server)
    await add(nc, "Q", subjects=["q"], retention=retention)
    await add(nc, "T", sources=[{"name": "Q"}], max_msgs=150, discard="new")
    await info_when(nc, "Q", lambda i: i["state"]["consumer_count"] == 1, "a consumer")
    await fill(nc, "q", range(100))
    await holds(nc, "Q", 0)
    await fill(nc, "q", range(100, 2500))
    full = await info_when(nc, "T", lambda i: "error" in i["sources"][0] and i["state"]["messages"] >= 150,
                           "an error")  # the limit counts messages in flight, so the error can come first
    assert full["state"]["messages"] == 150 and "maximum messages" in full["sources"][0]["error"]["description"]
    assert (await stream_info(nc, "Q"))["state"]["messages"] >= 2350
    nc = await connect(server.again())
    await update(nc, "T", sources=[{"name": "Q"}])
    await holds(nc, "Q", 0)
    assert await numbers(nc, "T") == list(range(2500))
    await update(nc, "T")
    await info_when(nc, "Q", lambda i: i["state"]["consumer_count"] == 0, "no consumer")


async def test_gaps_and_a_recreated_origin_are_reported(server, connect, run):
    nc = await connect(server)
    await add(nc, "O", subjects=["o"])
    await add(nc, "M", mirror={"name": "O"}, max_msgs=3, discard="new")
    await add(nc, "S", sources=[{"name": "O"}])
    await fill(nc, "o", range(1, 11))
    await holds(nc, "M", 3)
    await holds(nc, "S", 10)
    await request(nc, "STREAM.PURGE.O", {"seq": 8})
    nc = await connect(server.again())
    await update(nc, "M", mirror={"name": "O"})
    state = (await reaches(nc, "M", 10))["mirror"]
    assert (state["missed"], state["last_gap"]["first_seq"], state["last_gap"]["last_seq"]) == (4, 4, 7)
    assert "has removed 4 messages before they were copied (sequences 4 to 7)" in server.log_text()
    assert "source_gap" in run("doctor", "--json")[1]

    await request(nc, "STREAM.DELETE.O")
    await add(nc, "O", subjects=["o"])
    await fill(nc, "o", range(11, 31))
    assert "recreated" in (await holds(nc, "S", 30))["sources"][0]
    assert await numbers(nc, "S") == list(range(1, 31))
    await info_when(nc, "M", lambda i: code_of(i["mirror"]) == 15421, "a stopped mirror")
    assert await numbers(nc, "M") == [1, 2, 3, 8, 9, 10]
    assert "source_stopped" in run("doctor", "--json")[1]
    bad(run("station", "set", "M", "--promote"), 1, "behind")


async def test_a_source_that_is_added_again_repeats_nothing(server, connect):
    nc = await connect(server)
    await add(nc, "O", subjects=["o"])
    await fill(nc, "o", range(5))
    await add(nc, "S", sources=[{"name": "O"}], subjects=["s"])
    for turn in 1, 2:
        await reaches(nc, "S", 5 * turn)
        assert "error" not in await update(nc, "S", subjects=["s"])
        await request(nc, "STREAM.PURGE.S")
        await fill(nc, "o", range(5 * turn, 5 * turn + 5))
        if turn == 2:
            nc = await connect(server.again())
        assert "error" not in await update(nc, "S", sources=[{"name": "O"}], subjects=["s"])
        assert "missed" not in (await info_when(nc, "S", lambda i: i["sources"][0]["up_to_date"], "no lag"))["sources"][0]
        assert await numbers(nc, "S") == list(range(5 * turn, 5 * turn + 5))


async def test_a_source_with_its_own_consumer_finds_a_recreated_origin(nc):
    for first in 0, 5:
        await add(nc, "O", subjects=["o"])
        await fill(nc, "o", range(first, first + 5))
        config = {"durable_name": "c", "deliver_subject": "to.S", "ack_policy": "flow_control"}
        assert "error" not in await request(nc, "CONSUMER.CREATE.O.c", {"stream_name": "O", "config": config})
        await add(nc, "S", sources=[{"name": "O", "consumer": {"name": "c", "deliver_subject": "to.S"}}])
        await holds(nc, "S", first + 5)
        await request(nc, "STREAM.DELETE.O")
    assert await numbers(nc, "S") == list(range(10))


async def test_a_request_for_another_stream_of_the_same_name_is_refused(make_server, connect):
    nodes = Nodes(make_server).start()
    clients = [await connect(node) for node in nodes.nodes]

    async def ask(nc, identity):
        config = {"name": "JS_SRC_x", "deliver_subject": "to", "ack_policy": "none", "direct": True, "sourcing": True}
        answer = await nc.request("$JS.API.CONSUMER.CREATE.O", json.dumps({"stream_name": "O", "config": config}).encode(), timeout=30,
                                  headers={"Nats-Required-Api-Level": "5", "Nats-Stream-Identity": identity})
        return code_of(json.loads(answer.data)), (answer.headers or {}).get("Nats-Stream-Identity")

    await add(clients[0], "O", num_replicas=3)
    code, identity = await ask(clients[0], "")
    assert code is None and [await ask(nc, identity) for nc in clients] == [(None, identity)] * 3
    await request(clients[0], "STREAM.DELETE.O")
    await add(clients[0], "O", num_replicas=3)
    assert [await ask(nc, identity) for nc in clients] == [(10225, None)] * 3


async def test_a_bucket_is_mirrored_with_its_purges(nc):
    bucket = await nc.jetstream(timeout=30).create_key_value(bucket="B", history=2)
    settings = {"max_msgs_per_subject": 2, "allow_rollup_hdrs": True, "discard": "new"}
    await add(nc, "KV_C", mirror={"name": "KV_B"}, **settings)
    await add(nc, "KV_D", sources=[{"name": "KV_B", "subject_transforms": [{"src": "$KV.B.>", "dest": "$KV.D.>"}]}], subjects=["$KV.D.>"], **settings)
    revision = await bucket.create("a", b"1")
    await bucket.update("a", b"2", revision)
    await bucket.put("b", b"3")
    await holds(nc, "KV_D", 3)
    await bucket.purge("b")
    await reaches(nc, "KV_C", 4)
    assert [(m[0], m[4]) for m in await contents(nc, "KV_C")] == [(1, b"1"), (2, b"2"), (4, b"")]
    await reaches(nc, "KV_D", 4)
    assert (await (await nc.jetstream(timeout=30).key_value("D")).get("a")).value == b"2"


async def test_a_restored_mirror_and_source_continue(server, nc, tmp_path):
    def nats(*words):
        subprocess.run([BUILD / "tools/bin/nats", "--server", server.url(), "--timeout", "30s", "stream", *words, "--no-progress"], check=True, capture_output=True)

    await add(nc, "O", subjects=["o"], first_seq=70)
    await fill(nc, "o", range(5))
    await request(nc, "STREAM.MSG.DELETE.O", {"seq": 72, "no_erase": True})
    await add(nc, "M", mirror={"name": "O"})
    await add(nc, "S", sources=[{"name": "O"}], subjects=["s"])
    await holds(nc, "S", 4)
    await fill(nc, "s", range(100, 700))
    for name, count in (("M", 4), ("S", 604)):
        await holds(nc, name, count)
        nats("backup", name, tmp_path / name)
        await request(nc, f"STREAM.DELETE.{name}")
    await fill(nc, "o", [5])
    for name in "MS":
        nats("restore", tmp_path / name)
    await reaches(nc, "M", 75)
    assert await contents(nc, "M") == await contents(nc, "O")
    await holds(nc, "S", 605)
    assert await numbers(nc, "S") == [0, 1, 3, 4, *range(100, 700), 5]


async def test_a_source_needs_the_right_to_read_its_origin(make_server, connect):
    def users(reads):
        return f'authorization {{ users: [{{ user: admin, password: a }}, {{ user: app, password: p, permissions: {{ read_stations: {json.dumps(reads)}, write_stations: ["mine"] }} }}] }}'

    server = make_server(config=users(["mine", "open"]), jetstream=True)
    admin, app = await connect(server, user="admin", password="a"), await connect(server, user="app", password="p")
    for name in ("open$1", "payroll$1"):
        await add(admin, name)
    for source in ({"name": "payroll$1"}, {"name": "open$1", "external": {"api": "$JS.hub.API"}}):
        assert code_of(await request(app, "STREAM.CREATE.mine$1", {"name": "mine$1", "sources": [source]})) == 15420
    assert "thebes_owner" not in json.dumps(await add(app, "mine$1", sources=[{"name": "open$1"}]))
    await fill(admin, "open$1", [1])
    await holds(admin, "mine$1", 1)
    (server.directory / "server.conf").write_text(users(["mine"]))
    server.reload()
    await info_when(admin, "mine$1", lambda i: code_of(i["sources"][0]) == 15420, "a denial")
    await fill(admin, "open$1", [2])
    assert (await stream_info(admin, "mine$1"))["state"]["messages"] == 1
    await update(admin, "mine$1", sources=[{"name": "open$1"}])
    await holds(admin, "mine$1", 2)


async def test_stations_are_mirrored_sourced_and_promoted_by_commands(run, nc):
    good(run("station", "add", "orders", "--partitions", 2))
    good(run("produce", "orders", input="1\n2\n3\n4\n"))
    good(run("station", "add", "copy", "--mirror", "orders"))
    assert "thebes station info all" in good(run("station", "add", "all", "--sources", "orders"))
    bad(run("produce", "copy", "x"), 1, "copy is a mirror")
    await add(nc, "BARE", sources=[{"name": "orders$1"}])
    bad(run("produce", "BARE", "x"), 1, "only copies its sources")
    bad(run("station", "add", "other", "--mirror", "missing"), 1, "missing")
    bad(run("station", "add", "other", "--origin-seq", 3), 2, "--mirror")
    await holds(nc, "all$1", 4)
    for partition in (1, 2):
        count = (await stream_info(nc, f"orders${partition}"))["state"]["messages"]
        await info_when(nc, f"copy${partition}", lambda i: i["state"]["messages"] == count and i["mirror"]["active"] >= 0 and not i["mirror"]["lag"], "no lag")
    until(lambda: "mirror of    orders$2: up to date" in good(run("station", "info", "copy")), "a recent heartbeat")
    assert [source["name"] for source in lines(run("station", "info", "all", "--json"))[0]["sources"]] == ["orders$1", "orders$2"]
    good(run("station", "set", "copy", "--promote"))
    good(run("produce", "copy", "5"))
    assert sorted(good(run("consume", "copy", "--count", 5)).split()) == list("12345")


async def test_mirrors_and_sources_of_a_station_get_its_new_partitions(run, nc):
    good(run("station", "add", "orders"))
    good(run("station", "add", "copy", "--mirror", "orders", "--group", "audit"))
    good(run("station", "add", "second", "--mirror", "copy"))
    good(run("station", "add", "all", "--sources", "orders"))
    good(run("station", "add", "orders", "--partitions", 3))
    good(run("produce", "orders", input="1\n2\n3\n4\n5\n6\n"))
    await holds(nc, "all$1", 6)
    for partition in (1, 2, 3):
        await holds(nc, f"second${partition}", 2)
    assert [group["group"] for group in lines(run("station", "info", "copy", "--json"))[2]["groups"]] == ["audit"]

    await add(nc, "orders$4", subjects=["orders$4.>"])  # as by a user who may not change the mirror
    bad(run("station", "set", "copy", "--promote"), 1, "does not mirror the partition orders$4")
    good(run("station", "add", "copy", "--mirror", "orders"))
    await holds(nc, "second$4", 0)


async def test_three_replicas_copy_exactly_once_through_kills(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    await add(nc, "O", subjects=["o.*"], num_replicas=3)
    await add(nc, "M", mirror={"name": "O", "filter_subject": "o.a"}, num_replicas=3)
    await add(nc, "S", sources=[{"name": "O"}], num_replicas=3)
    for turn, name in enumerate("MO"):
        victim = nodes[await leader_of(nc, name)]
        nc = await connect(nodes.others(victim)[0])
        await fill(nc, "o.b", range(turn * 1000, turn * 1000 + 500))
        await fill(nc, "o.a", range(turn * 1000 + 500, turn * 1000 + 1000))
        victim.kill()
        if name == "M":
            wipe(victim)
        victim.start()
        for stream in "OMS":
            await all_current(nc, stream)
        if name == "M":
            await lead_at(nc, f"n{nodes.nodes.index(victim)}", "M")
    await reaches(nc, "M", 2000)
    assert await contents(nc, "M") == [message for message in await contents(nc, "O") if message[2] == "o.a"]
    assert "missed" not in (await holds(nc, "S", 2000))["sources"][0]
    assert await numbers(nc, "S") == list(range(2000))
    assert [a["name"] for a in (await stream_info(nc, "O"))["alternates"]] == ["O", "M"]
