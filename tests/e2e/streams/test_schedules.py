# SPDX-License-Identifier: Apache-2.0
"""Message schedules, as in nats-server 2.14, and delayed messages of stations."""
import asyncio
import datetime
import json
import time
import zoneinfo

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import BUILD, eventually, nth_seq, run_client
from support.leaf_sites import BINARIES
from support.mirroring import add, contents, holds, info_when, reaches, update
from support.replicas import Nodes, leader_of, request, stream_info
from support.web_client import Web

pytestmark = pytest.mark.jetstream

PAST, FUTURE = "@at 2020-01-01T00:00:00Z", "@at 2100-01-01T00:00:00Z"


async def send(nc, subject, payload=b"", **headers):
    """The keyword `Schedule_TTL` is the header Nats-Schedule-TTL."""
    named = {(key if key.startswith("Thebes") else f"Nats_{key}").replace("_", "-"): value for key, value in headers.items()}
    return json.loads((await nc.request(subject, payload, headers=named, timeout=30)).data)


async def stored(nc, subject, payload=b"", **headers):
    answer = await send(nc, subject, payload, **headers)
    assert "error" not in answer, answer
    return answer["seq"]


async def pending(nc, stream):
    return (await request(nc, f"THEBES.SCHEDULE.LIST.{stream}"))["schedules"]


async def none_pending(nc, stream):
    return await info_when(nc, stream, lambda info: "scheduled" not in info["state"], "nothing scheduled")


async def test_invalid_schedules_are_refused(nc):
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True)
    await add(nc, "PLAIN", subjects=["plain.>"])
    await stored(nc, "s.ordinary")
    valid = {"Schedule": FUTURE, "Schedule_Target": "s.out"}
    for code, headers in [
            *((10189, valid | {"Schedule": text}) for text in ("soon", "@at 5", "@every 999ms", "* * * * *", "0 0 0 30 2 *", "60 * * * * *")),
            (10189, valid | {"Schedule_Time_Zone": "Europe/Berlin"}),
            *((10223, valid | {"Schedule": "@daily", "Schedule_Time_Zone": zone}) for zone in ("Mars/Olympus", "../zoneinfo/UTC", "Europe")),
            (10190, {"Schedule": FUTURE}), *((10190, valid | {"Schedule_Target": to}) for to in ("s.*", "s.own", "elsewhere")),
            *((10203, valid | {"Schedule_Source": source}) for source in ("s.*", "s.own", "s.out", "elsewhere")),
            (10191, valid | {"Schedule_TTL": "soon"}), (10166, valid | {"Schedule_TTL": "5s"}),
            (10192, valid | {"Schedule_Rollup": "all"}), (10192, valid | {"Rollup": "all"}),
            (10212, {"Scheduler": "s.a"}), (10212, {"Schedule_Next": "purge"}), (10212, {"Schedule_Next": "now", "Scheduler": "s.a"}),
            (10212, {"Schedule_Next": "purge", "Scheduler": "s.own"}), (10212, {"Schedule_Next": "purge", "Scheduler": "s.ordinary"})]:
        assert (await send(nc, "s.own", **headers)).get("error", {}).get("err_code") == code, headers
    assert (await send(nc, "plain.a", **valid))["error"]["err_code"] == 10188
    assert (await send(nc, "plain.a", Scheduler="s.a"))["error"]["err_code"] == 10212
    assert (await stream_info(nc))["state"]["last_seq"] == 1


async def test_a_schedule_fires_is_replaced_and_is_cancelled(nc):
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True, allow_msg_ttl=True)
    await stored(nc, "s.once", b"first", Schedule=FUTURE, Schedule_Target="s.out")
    await stored(nc, "s.once", b"second", Schedule=PAST, Schedule_Target="s.out", Schedule_TTL="1h", Msg_Id="id", Own="kept")
    await info_when(nc, "S", lambda info: info["state"]["first_seq"] == nth_seq(3), "only the fired message")
    assert [m[2:] for m in await contents(nc, "S")] == [
        ("s.out", {"Nats-Own": "kept", "Nats-Scheduler": "s.once", "Nats-Schedule-Next": "purge", "Nats-TTL": "1h"}, b"second")]

    await stored(nc, "s.sensor", b"21")
    seq = await stored(nc, "s.sample", Schedule="* * * * * *", Schedule_Time_Zone="Asia/Tokyo", Schedule_Target="s.out", Schedule_Source="s.sensor",
                       Schedule_Rollup="sub")
    await info_when(nc, "S", lambda info: info["state"]["last_seq"] >= seq + 2, "two firings")
    await stored(nc, "s.stop", Schedule_Next="purge", Scheduler="s.sample", Expected_Last_Subject_Sequence=str(seq),
                 Expected_Last_Subject_Sequence_Subject="s.sample")
    await holds(nc, "S", 3)
    sensor, sample, stop = await contents(nc, "S")
    assert (sensor[2], sample[2], sample[4], stop[2]) == ("s.sensor", "s.out", b"21", "s.stop")
    assert datetime.datetime.fromisoformat(sample[3]["Nats-Schedule-Next"]).timestamp() * 10**9 > sample[1] - 10**9


@pytest.mark.thebes
async def test_groups_see_a_delayed_message_only_when_it_is_due(make_server, connect):
    server = make_server("--web", "127.0.0.1:-1", jetstream=True)
    nc, web = await connect(server), Web(server)

    def cli(*words, **how):
        return thebes(*words, "--server", server.url(), **how)

    good(cli("station", "add", "jobs", "--retention", "ack", "--group", "workers"))
    assert "3 stored" in good(cli("produce", "jobs", "--delay", "1d", "--id-prefix", "far", input="a\nb\nc\n"))
    assert (await send(nc, "jobs$1.final", b"a", Thebes_Delay="1h", Msg_Id="far-1"))["duplicate"]
    assert web.post("stations/jobs/messages", data=b"d", params={"at": "2100-01-01T00:00:00Z"}).json["seq"] == nth_seq(4)
    consumer = await request(nc, "CONSUMER.INFO.jobs$1.workers")
    assert (consumer["num_pending"], (await stream_info(nc, "jobs$1"))["state"]["messages"]) == (0, 0)
    await stored(nc, "jobs$1.final", b"later", Thebes_Delay="200ms")
    good(cli("produce", "jobs", "overdue", "--at", "2020-01-01"))
    await holds(nc, "jobs$1", 2)
    assert sorted(good(cli("consume", "jobs", "--group", "workers", "-n", "2")).split()) == ["later", "overdue"]

    server.kill()
    server.again()
    assert [(row["seq"], row["kind"]) for row in lines(cli("schedule", "ls", "jobs", "--json"))] == [(nth_seq(n), "delayed") for n in (1, 2, 3, 4)]
    page = web.get("stations/jobs/schedules", params={"limit": 3, "cursor": f"1:{nth_seq(2)}"}).json
    assert (page["total"], page["next"], page["schedules"][2]["due"]) == (4, None, "2100-01-01T00:00:00Z")
    assert [web.delete(f"stations/jobs/schedules/1:{nth_seq(4)}").status for _ in range(2)] == [200, 404]
    bad(cli("schedule", "rm", "jobs", nth_seq(5)), 1, "it may have fired")
    bad(cli("produce", "jobs", "x", "--at", "10m"), 2, "--at needs a time")
    assert good(cli("schedule", "rm", "jobs", "--all", "-y")) == "3 cancelled\n"
    assert web.post("stations/jobs/messages", data=b"d", params={"delay": "soon"}).status == 400
    assert web.post("stations/jobs/messages", data=b"d", params={"delay": "2d"}).status == 200
    nc = await connect(server)
    row, = await pending(nc, "jobs$1")
    assert datetime.datetime.fromisoformat(row["due"]) - datetime.datetime.fromisoformat(row["stored"]) == datetime.timedelta(days=2)

    await add(nc, "HITS", subjects=["hits"], allow_msg_counter=True, allow_atomic=True)
    await add(nc, "COPY", mirror={"name": "HITS"})
    assert web.post("stations/HITS/messages", params={"header": "Nats-Incr:5"}).json["val"] == "5"
    for stream, headers, words in ("HITS", ["Nats-Batch-Id:x", "Nats-Batch-Sequence:1"], "atomic batch"), ("COPY", [], "is a mirror"):
        answer = web.post(f"stations/{stream}/messages", params={"header": headers})
        assert answer.status == 400 and words in json.dumps(answer.json)


@pytest.mark.thebes
@pytest.mark.bulk
async def test_a_delayed_message_counts_once_for_its_account_and_waits_while_that_is_removed(make_server, connect):
    server = make_server(jetstream=True, config="accounts { SYS { users: [{user: sys, password: p}] } }\nsystem_account: SYS")

    def admin(*words, **how):
        good(thebes(*words, "--server", server.url("sys", "p"), **how))

    admin("account", "add", "small", "--max-store", "1MiB")
    admin("user", "add", "ann", "--account", "small", "--management", input="a long password")
    nc = await connect(server, user="ann", password="a long password")
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True)
    await stored(nc, "s.far", bytes(300_000), Thebes_Delay="1h")
    assert (await request(nc, "INFO"))["storage"] > 300_000
    await stored(nc, "s.now", bytes(600_000), Thebes_Delay="0s")
    await holds(nc, "S", 1)

    await stored(nc, "s.tick", Schedule="@every 1s", Schedule_Target="s.out")
    await nc.close()
    admin("account", "rm", "small", "-y")
    removed_ns = time.time_ns()
    await asyncio.sleep(1.3)  # a firing becomes due
    added_ns = time.time_ns()
    admin("account", "add", "small", "--revive")
    nc = await connect(server, user="ann", password="a long password")
    await info_when(nc, "S", lambda info: datetime.datetime.fromisoformat(info["state"]["last_ts"]).timestamp() * 10**9 > added_ns, "a firing")
    last = (await stream_info(nc))["state"]["last_seq"]
    times = [(await request(nc, "STREAM.MSG.GET.S", {"seq": seq}))["message"]["time"] for seq in range(4, last + 1)]
    assert not [at for at in times if removed_ns < datetime.datetime.fromisoformat(at).timestamp() * 10**9 < added_ns]


@pytest.mark.thebes
async def test_schedules_continue_in_a_promoted_mirror_that_allows_them(nc):
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True)
    for name in "M", "PLAIN":
        await add(nc, name, mirror={"name": "S"}, allow_rollup_hdrs=True)
    await stored(nc, "s.far", Schedule=FUTURE, Schedule_Target="s.out")
    await stored(nc, "s.cancelled", Schedule=FUTURE, Schedule_Target="s.out")
    last = await stored(nc, "s.stop", Schedule_Next="purge", Scheduler="s.cancelled")
    for name in "M", "PLAIN":
        assert "scheduled" not in (await reaches(nc, name, last))["state"] and not await pending(nc, name)
    before = await pending(nc, "S")
    await update(nc, "M", subjects=["m.>"], allow_msg_schedules=True)
    await update(nc, "PLAIN", subjects=["plain"])
    assert (await pending(nc, "M"), await pending(nc, "PLAIN")) == (before, [])


@pytest.mark.thebes
async def test_station_rights_cover_target_source_and_cancellation(make_server, connect):
    server = make_server(jetstream=True, config='authorization { users: [{user: root, password: p}] }')
    root = await connect(server, user="root", password="p")
    await add(root, "jobs$1", subjects=["jobs$1.>", "payroll.>"], allow_msg_schedules=True)
    for name, reads in ("writer", []), ("both", ["jobs"]):
        assert "error" not in await request(root, "USER.ADD", {"name": name, "password": "a long password", "write_stations": ["jobs"],
                                                              "read_stations": reads, "user_type": "application"})
    writer, both = [await connect(server, user=name, password="a long password") for name in ("writer", "both")]
    own = {"Schedule": FUTURE, "Schedule_Target": "jobs$1.final"}
    for headers in own | {"Schedule_Target": "payroll.raise"}, own | {"Schedule_Source": "jobs$1.a"}, {"Schedule_Next": "purge", "Scheduler": "payroll.run"}:
        assert (await send(writer, "jobs$1.s", **headers))["error"]["err_code"] == 15601, headers
    await stored(writer, "jobs$1.s", **own)
    await stored(both, "jobs$1.s", **own, Schedule_Source="jobs$1.a")


@pytest.mark.thebes
async def test_a_fired_message_meets_the_schema_of_its_time(nc):
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True, metadata={"thebes.dead_letters": "on"})
    await stored(nc, "s.raw", b"not JSON")
    assert "error" not in await request(nc, "SCHEMA.ADD.object", {"schema_type": "json", "content": '{"type": "object"}'})
    assert "error" not in await request(nc, "SCHEMA.ATTACH.S", {"schema": "object"})
    assert (await send(nc, "s.a", b"5", Thebes_Delay="1h"))["error"]["err_code"] == 15100
    await stored(nc, "s.copy", b"{}", Schedule=PAST, Schedule_Target="s.out", Schedule_Source="s.raw")
    large = json.dumps({str(n): [n] * 9 for n in range(12000)}).encode()  # a worker validates it
    await stored(nc, "s.large", large, Thebes_Delay="0s")
    state = (await none_pending(nc, "S"))["state"]
    assert (state["num_dead_letters"], [m[2] for m in await contents(nc, "S")]) == (1, ["s.raw", "s.large"])


@pytest.mark.thebes
@pytest.mark.bulk
async def test_cron_follows_the_time_zone_database(nc):
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True)
    now = datetime.datetime.now(datetime.UTC)
    cases = [(zone, month) for zone in sorted(zoneinfo.available_timezones() - {"localtime"})[::7] for month in (1, 4, 7, 11)]
    for number, (zone, month) in enumerate(cases):
        await stored(nc, f"s.{number}", Schedule=f"0 30 12 9 {month} *", Schedule_Time_Zone=zone, Schedule_Target="s.out")
    page = await eventually(lambda: request(nc, "THEBES.SCHEDULE.LIST.S", {"limit": 1000}), lambda p: all("due" in s for s in p["schedules"]), "times")
    for (zone, month), row in zip(cases, page["schedules"], strict=True):
        times = (datetime.datetime(year, month, 9, 12, 30, tzinfo=zoneinfo.ZoneInfo(zone)) for year in (now.year, now.year + 1))
        assert datetime.datetime.fromisoformat(row["due"]) == next(at for at in times if at > now), zone


@pytest.mark.thebes
@pytest.mark.bulk
async def test_a_backup_keeps_what_is_pending_and_a_mirror_runs_nothing(server, nc, tmp_path):
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True, max_msgs=3)
    await stored(nc, "s.a", b"delayed", Thebes_Delay="24h")
    await stored(nc, "s.b", Schedule=FUTURE, Schedule_Target="s.out")
    await stored(nc, "s.c", Schedule="@yearly", Schedule_Target="s.out")
    before = await eventually(lambda: pending(nc, "S"), lambda rows: all("due" in row for row in rows), "times")
    await add(nc, "M", mirror={"name": "S"})
    assert "scheduled" not in (await holds(nc, "M", 2))["state"]
    for words in ("backup", "S", tmp_path / "b"), ("rm", "S", "-f"), ("restore", tmp_path / "b"):
        await asyncio.to_thread(run_client, [BUILD / "tools/bin/nats", "stream", *map(str, words)], server)
    await eventually(lambda: pending(nc, "S"), lambda rows: rows == before, "the same schedules")
    assert (await stream_info(nc))["state"]["last_seq"] == 3


@pytest.mark.thebes
@pytest.mark.bulk
async def test_each_fires_once_while_leaders_are_killed(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    await add(nc, "S", subjects=["s.>"], allow_msg_schedules=True, num_replicas=3)
    await add(nc, "FEW", subjects=["few"], max_msgs=1, num_replicas=3)
    await stored(nc, "few", b"kept", Thebes_Delay="6s")
    for _ in range(3):
        await stored(nc, "few", b"x" * 50000)
    start, count = datetime.datetime.now(datetime.UTC), 2000
    times = [(start + datetime.timedelta(seconds=2 + n / 200)).isoformat() for n in range(count)]
    await asyncio.gather(*(stored(nc, f"s.at.{n}", b"%d" % n, Schedule=f"@at {at}", Schedule_Target="s.out") if n % 2 else
                           stored(nc, "s.out", b"%d" % n, Thebes_Deliver_At=at) for n, at in enumerate(times)))
    for fired in 200, 800, 1400:
        await info_when(nc, "S", lambda info, left=count - fired: info["state"].get("scheduled", 0) <= left, "firings")
        leader = nodes[await leader_of(nc)]
        nc = await connect(nodes.others(leader)[0])
        leader.kill()
        leader.again()
    await none_pending(nc, "S")
    assert sorted(int(m[4]) for m in await contents(nc, "S")) == list(range(count))
    await none_pending(nc, "FEW")
    assert [m[4] for m in await contents(nc, "FEW")] == [b"kept"]


@pytest.mark.thebes
def test_produce_sends_no_delayed_message_to_a_nats_server(make_server):
    server = make_server(binary=BINARIES["nats"], jetstream=True)

    def run(*words):
        return thebes(*words, "--server", server.url())

    good(run("station", "add", "orders"))
    for delay in ("--delay", "1h"), ("--at", "2126-01-01T00:00:00Z"), ("-H", "Thebes-Delay:1h"):
        bad(run("produce", "orders", "x", *delay), 1, "nothing was stored", "does not know delayed messages")
    assert [station["state"]["messages"] for station in lines(run("station", "ls", "--json"))] == [0]
