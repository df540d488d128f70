# SPDX-License-Identifier: Apache-2.0
"""The id of a job is unique while the job is unfinished, and every end of the job frees it."""
import asyncio
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.region_sites import Region, become_equal
from support.replicas import request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

TAKEN, INVALID, FULL, MISROUTED = 15650, 15651, 15652, 15654


def cli(server):
    return lambda *words: thebes(*words, "--server", server.url(), "--timeout", "30s")


async def add(nc, job_id, subject="jobs", **headers):
    headers = {"Thebes-Job-Id": job_id, **{name.replace("_", "-"): value for name, value in headers.items()}}
    return json.loads((await nc.request(subject, b"x", headers=headers, timeout=30)).data)


async def refusal(nc, job_id, subject="jobs", **headers):
    return (await add(nc, job_id, subject, **headers)).get("error", {}).get("err_code")


async def holder(nc, job_id):
    return (await add(nc, job_id))["error"]["description"]


async def pull(nc, answer=None, group="workers", stream="jobs$1"):
    job = await nc.request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{group}", b"1", timeout=30, old_style=True)
    if answer:
        await nc.request(job.reply, answer, timeout=30)
    return job


async def test_an_id_is_taken_in_each_unfinished_state_and_after_a_crash(make_server, connect):
    server = make_server(jetstream=True)
    run, nc = cli(server), await connect(server)
    good(run("queue", "add", "jobs"))
    seq = (await add(nc, "a", Thebes_Delay="3d", Nats_Msg_Id="try"))["seq"]
    assert (await add(nc, "a", Nats_Msg_Id="try"))["duplicate"]
    assert f"is delayed: @{seq}" in await holder(nc, "a")
    good(run("job", "retry", "jobs", "--all", "--state", "delayed"))
    assert "is waiting" in await holder(nc, "a")
    job = await pull(nc)
    assert "is running" in await holder(nc, "a")
    await nc.request(job.reply, b'-NAK {"delay": 3600000000000}', timeout=30)
    assert "is retrying" in await holder(nc, "a")

    server.kill()
    server.start()
    nc = await connect(server)
    assert await refusal(nc, "a") == TAKEN
    good(run("job", "retry", "jobs", "--all"))
    await nc.publish((await pull(nc)).reply, b"+ACK")  # without waiting for it
    assert await refusal(nc, "a") is None
    good(run("queue", "purge", "jobs", "-y"))
    assert sorted(map(str, await asyncio.gather(*(refusal(nc, "a") for _ in range(5))))) == 4 * [str(TAKEN)] + ["None"]


async def test_a_dead_job_frees_its_id_and_is_not_resent_while_that_is_taken(server, connect):
    run, nc = cli(server), await connect(server)
    good(run("station", "add", "jobs", "--queue", "--max-deliveries", 1))
    good(run("group", "add", "jobs", "audit"))
    await add(nc, "a")
    await pull(nc, b"-NAK")
    until(lambda: lines(run("dls", "ls", "jobs", "--json")), "the dead letter")
    assert await refusal(nc, "a") == TAKEN  # the other group has not finished it
    await pull(nc, b"+ACK", "audit")
    assert await refusal(nc, "a") is None

    bad(run("dls", "resend", "jobs", 1), 1, "job id is taken")
    bad(run("dls", "resend", "jobs", 1, "--to-station"), 1, "job id is taken")
    for group in ("workers", "audit"):
        await pull(nc, b"+ACK", group)
    good(run("dls", "resend", "jobs", 1))
    assert await refusal(nc, "a") == TAKEN
    await pull(nc, b"+ACK")
    assert await refusal(nc, "a") is None


async def test_ids_choose_the_partition_and_hold_back_a_growth(make_server, connect):
    server = make_server(*WEB, jetstream=True)
    run, nc, web = cli(server), await connect(server), Web(server)
    good(run("station", "add", "jobs", "--queue", "--partitions", 3))
    streams = [(await add(nc, f"id-{n}"))["stream"] for n in range(12)]
    assert len(set(streams)) == 3
    assert web.post("stations/jobs/messages?job_id=id-5", data=b"x").status == 409
    assert await refusal(nc, "id-0", next(name for name in streams if name != streams[0]) + ".final") == MISROUTED

    bad(run("station", "add", "jobs", "--partitions", 4), 1, "unfinished jobs with an id")
    assert await refusal(nc, "after-refusal") is None
    good(run("station", "add", "jobs", "--partitions", 4, "--force"))
    good(run("queue", "purge", "jobs", "-y"))
    good(run("station", "add", "jobs", "--partitions", 5))
    assert len({(await add(nc, f"id-{n}"))["stream"] for n in range(40)}) == 5


async def test_an_id_needs_a_queue_and_copies_claim_none(server, connect):
    run, nc = cli(server), await connect(server)
    good(run("station", "add", "jobs", "--queue", "--batches", "atomic"))
    good(run("station", "add", "log"))
    assert [await refusal(nc, job_id) for job_id in ("@1", "x" * 257, "")] == [INVALID] * 3
    assert await refusal(nc, "a", "log$1.final") == INVALID
    batch = {"Nats-Batch-Id": "1", "Nats-Batch-Sequence": "1"}
    await nc.publish("jobs$1.final", b"x", headers={"Thebes-Job-Id": "b", **batch})
    batch |= {"Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "1"}
    assert await refusal(nc, "b", "jobs$1.final", **batch) == INVALID

    await request(nc, "STREAM.CREATE.PLAIN", {"name": "PLAIN", "republish": {"src": "PLAIN", "dest": "jobs"}})
    assert [await refusal(nc, "b", "PLAIN") for _ in range(2)] == [None] * 2
    assert [(await pull(nc)).headers["Thebes-Original-Job-Id"] for _ in range(2)] == ["b"] * 2
    assert await refusal(nc, "b") is None


async def test_ids_are_taken_after_a_restore_and_a_switch_of_regions(make_server, connect, tmp_path):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("queue", "add", "jobs"))
    for job_id in ("done", "dead", "waiting"):
        await add(east.nc, job_id)
    await add(east.nc, "delayed", Thebes_Delay="1h")
    await pull(east.nc, b"+ACK")
    await pull(east.nc, b"+TERM")
    good(east.run("backup", tmp_path / "backup"))
    await west.follow(east)
    await become_equal(west, east, "jobs$1")
    await west.promote()
    restored = make_server(jetstream=True)
    good(cli(restored)("restore", tmp_path / "backup"))

    for nc in (west.nc, await connect(restored)):
        refusals = [await refusal(nc, job_id) for job_id in ("done", "dead", "waiting", "delayed")]
        assert refusals == [None, None, TAKEN, TAKEN]
        assert (await request(nc, "DLS.RESEND.jobs$1", {"id": 1}))["error"]["err_code"] == TAKEN


async def test_a_full_share_refuses_new_ids_and_a_restore_but_no_firing(make_server, connect, tmp_path):
    server, small = (make_server(jetstream=True, config=f"memory_budget: {size}") for size in ("4MB", "1MB"))
    run, nc = cli(server), await connect(server)
    good(run("queue", "add", "jobs"))
    await add(nc, "delayed", Thebes_Delay="1h")
    count = 0
    while FULL not in await asyncio.gather(*(refusal(nc, f"id-{count + n}") for n in range(500))):
        count += 500
        assert count < 30_000
    assert "error" not in json.loads((await nc.request("jobs", b"no id", timeout=30)).data)
    good(run("job", "retry", "jobs", "--all", "--state", "delayed"))
    assert "is waiting" in await holder(nc, "delayed")

    good(run("backup", tmp_path / "backup"))
    code, _, err = cli(small)("restore", tmp_path / "backup")
    assert code == 1 and "memory for job ids is full" in err
    await pull(nc, b"+ACK")
    good(run("queue", "purge", "jobs", "-y"))
    assert await refusal(nc, "later") is None


async def test_a_dead_job_with_an_id_holds_back_a_growth(server, connect):
    run, nc = cli(server), await connect(server)
    good(run("queue", "add", "jobs"))
    await add(nc, "a")
    await pull(nc, b"+TERM")
    bad(run("queue", "add", "jobs", "--partitions", 3), 1, "dead or unfinished jobs with an id")
    good(run("job", "retry", "jobs", "a"))
    await pull(nc, b"+ACK")
    good(run("queue", "add", "jobs", "--partitions", 3))


async def test_queue_set_grows_with_the_option_that_its_refusal_names(server, connect):
    run, nc = cli(server), await connect(server)
    good(run("queue", "add", "jobs"))
    await add(nc, "a")
    bad(run("queue", "set", "jobs", "--partitions", 3), 1, "add --force to `thebes queue set`")
    assert json.loads(good(run("queue", "set", "jobs", "--partitions", 3, "--force", "--json")))["partitions"] == 3


async def test_a_reused_id_never_names_the_earlier_dead_job_again(make_server, connect, tmp_path):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("queue", "add", "jobs"))
    old = (await add(east.nc, "x"))["seq"]
    await pull(east.nc, b"+TERM")
    assert "dead" in good(east.run("job", "get", "jobs", "x"))
    await add(east.nc, "x")
    await pull(east.nc, b"+ACK")
    good(east.run("job", "rm", "jobs", "x"))
    good(east.run("backup", tmp_path / "backup"))
    await west.follow(east)
    await become_equal(west, east, "jobs$1")
    await west.promote()
    restored = make_server(jetstream=True)
    good(cli(restored)("restore", tmp_path / "backup"))
    restored.stop()
    restored.start()

    for run in (west.run, cli(restored)):
        assert [run("job", verb, "jobs", "x")[1].split(":")[0] for verb in ("get", "retry")] == ["unknown"] * 2
        assert "dead" in good(run("job", "get", "jobs", f"@{old}"))
        good(run("job", "retry", "jobs", f"@{old}"))


async def test_ids_are_taken_in_a_copy_that_has_not_seen_the_new_retention(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("station", "add", "jobs", "--no-protect"))
    good(east.run("group", "add", "jobs", "workers"))
    await west.follow(east)
    await become_equal(west, east, "jobs$1")
    config = (await request(east.nc, "STREAM.INFO.jobs$1"))["config"]
    assert "error" not in await request(east.nc, "STREAM.UPDATE.jobs$1", {**config, "retention": "interest"})
    assert await refusal(east.nc, "a", "jobs$1.final") is None
    await become_equal(west, east, "jobs$1")
    await west.promote()
    assert await refusal(west.nc, "a", "jobs$1.final") == TAKEN
