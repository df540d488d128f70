# SPDX-License-Identifier: Apache-2.0
"""The ids, states and results of jobs hold through crashes, failovers, restores, regions, erasures and upgrades."""
import asyncio
import json

import pytest

from support.cli_run import good, thebes
from support.erasure import check_whole, delete, files_with, wait_gone
from support.harness import eventually
from support.job_ledger import ID_TAKEN, QUEUE_OPTIONS, Jobs, Ledger, add_many, many_id
from support.memory_group import MIB, limited_server
from support.region_sites import Region, become_equal
from support.replicas import Nodes, all_current, lead_at, leader_of, wipe

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

SMALL = "journal { slot_size: 1MB, slot_count: 4 }, max_payload: 64KB"
USERS = """authorization { users: [
    { user: admin, password: secret }
    { user: producer, password: secret, permissions: { write_stations: "jobs" } }
    { user: worker, password: secret, permissions: { read_stations: "jobs" } }
    { user: stranger, password: secret, permissions: { read_stations: "other", write_stations: "other" } }
] }"""


def add_queue(url, *options):
    good(thebes("queue", "add", "jobs", *QUEUE_OPTIONS, *options, "--server", url))


# ---- crashes and failovers ----


async def test_a_crash_and_a_restart_keep_every_job(make_server, connect):
    """The first start replays the journal, and the second reads a checkpoint."""
    server = make_server(config=SMALL, jetstream=True)
    add_queue(server.url(), "--partitions", 2)
    ledger = await Ledger().fill(await connect(server))

    await ledger.check(await connect(server.again()))
    assert server.stop() == 0
    await ledger.check(nc := await connect(server.start()))
    await ledger.finish(nc)
    await ledger.check(await connect(server.again()))
    assert server.stop() == 0
    check_whole(server)


@pytest.mark.durability
@pytest.mark.parametrize("node_count", [1, 3])
async def test_a_kill_among_acks_never_parts_a_job_from_its_result(make_server, connect, node_count):
    nodes = Nodes(make_server).start() if node_count > 1 else [make_server(config=SMALL, jetstream=True)]
    add_queue(nodes[0].url())
    jobs, names = Jobs(await connect(nodes[0])), [f"job-{number}" for number in range(300)]
    leader = nodes[await leader_of(jobs.nc, "jobs$1") if node_count > 1 else 0]
    await asyncio.gather(*map(jobs.add, names))

    confirmed, enough = set(), asyncio.Event()

    async def work(share):
        for job in share:
            await jobs.settle(job, result={"of": job.data.decode()})
            confirmed.add(job.data.decode())
            if len(confirmed) == 100:
                leader.kill()
                enough.set()

    taken = await jobs.take(len(names))
    workers = [asyncio.create_task(work(taken[first::30])) for first in range(30)]
    await enough.wait()
    for worker in workers:
        worker.cancel()
    await asyncio.wait(workers)

    jobs = Jobs(await connect(nodes.others(leader)[0] if node_count > 1 else leader.start()))
    found = {name: await jobs.get(name) for name in names}
    completed = {name for name, job in found.items() if job["state"] == "completed"}
    assert confirmed <= completed and all(found[name]["result"] == {"of": name} for name in completed)
    assert {job["job_id"] for job in (await jobs.ask("JOBS", limit=1000))["jobs"]} == set(names) - completed

    for job in taken:  # the first outcome stays
        await jobs.settle(job, result={"again": 1})
    for name in names:
        assert (await jobs.get(name))["result"] == ({"of": name} if name in completed else {"again": 1})


async def test_every_replica_can_lead_also_after_losing_its_disk(make_server, connect):
    nodes = Nodes(make_server).start()
    add_queue(nodes[0].url())
    nc = await connect(nodes[0])
    await all_current(nc, "jobs$1")
    await lead_at(nc, "n1", "jobs$1")
    ledger = await Ledger().fill(nc)

    nodes[1].kill()
    await ledger.check(nc)
    wipe(nodes[1])
    nodes.ready([nodes[1].start()])
    for name in ("n0", "n2", "n1"):
        await all_current(nc, "jobs$1")
        await lead_at(nc, name, "jobs$1")
        await ledger.check(nc)
    await ledger.finish(nc)
    nodes[1].kill()
    await ledger.check(nc)


async def test_an_answer_that_needs_a_lost_partition_is_unavailable(make_server, connect):
    nodes = Nodes(make_server).start()
    add_queue(nodes[0].url(), "--partitions", 3, "--replicas", 1)
    jobs = Jobs(await connect(nodes[0]))
    refs = {f"job-{number}": await jobs.run(f"job-{number}", result=[number]) for number in range(20)}
    homes = {name: await leader_of(jobs.nc, f"jobs${ref.partition(':')[0]}") for name, ref in refs.items()}
    lost = next(name for name, home in homes.items() if home != "n0")
    kept = next(name for name, home in homes.items() if home != homes[lost])

    nodes[homes[lost]].kill()
    names = [{"job_id": lost}, {"job": refs[lost]}, {"job_id": lost, "seq": refs[lost], "wait": 10**9},
             {"job_id": "never added"}]
    changes = [jobs.ask(verb, job_id=lost) for verb in ("CANCEL", "JOB_RETRY", "JOB_REMOVE")]
    command = asyncio.to_thread(thebes, "job", "get", "jobs", lost, "--server", nodes[0].url())
    (code, *texts), job, *answers = await asyncio.gather(
        command, jobs.get(kept), *changes, *(jobs.ask("JOB_GET", **name) for name in names))

    assert code == 3 and "unknown" not in "".join(texts) and job["state"] == "completed", texts
    assert [answer.get("outcome") for answer in answers[len(changes):]] == ["unavailable"] * len(names), answers
    for answer in answers[:len(changes)]:
        assert answer.get("outcome") == "unavailable" or answer["error"]["code"] in (503, 504), answer
    nodes[homes[lost]].start()
    assert (await jobs.get(lost))["state"] == "completed"


# ---- backups and regions ----


@pytest.mark.parametrize("node_count", [1, 3])
async def test_a_restore_has_the_jobs_of_its_backup(make_server, connect, tmp_path, node_count):
    """The second backup is incremental: it has the end of jobs whose beginning is in the first."""
    origin = make_server(config=SMALL, jetstream=True)
    add_queue(origin.url(), "--partitions", 2)
    ledger = await Ledger().fill(nc := await connect(origin))
    good(thebes("backup", tmp_path / "backup", "--server", origin.url()))

    target = Nodes(make_server).start()[0] if node_count > 1 else make_server(config=SMALL, jetstream=True)
    good(thebes("restore", tmp_path / "backup", "--server", target.url()))
    await ledger.check(restored := await connect(target))
    await ledger.copy().finish(restored)

    await ledger.finish(nc)
    good(thebes("backup", tmp_path / "backup", "--server", origin.url()))
    good(thebes("queue", "rm", "jobs", "--yes", "--server", target.url()))
    good(thebes("restore", tmp_path / "backup", "--server", target.url()))
    await ledger.check(restored)
    if node_count == 1:
        await ledger.check(await connect(target.again()))


@pytest.mark.parametrize("follows_first", [True, False], ids=["live", "first_copy"])
async def test_a_planned_switch_and_the_way_back_keep_every_job(make_server, connect, follows_first):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("queue", "add", "jobs", *QUEUE_OPTIONS, "--partitions", 2))
    if follows_first:
        await west.follow(east)
    ledger = await Ledger().fill(east.nc)
    if not follows_first:
        await west.follow(east)

    assert (await Jobs(west.nc).ask("JOB_GET", job_id="never added"))["outcome"] == "unavailable"  # a copy may lag
    await west.promote()
    await ledger.check(west.nc)
    await east.follow(west)
    await ledger.finish(west.nc)
    await east.promote()
    await ledger.check(east.nc)
    east.server.again()
    await ledger.check((await east.open()).nc)


async def test_a_forced_switch_keeps_what_was_copied_and_the_old_region_forgets_the_rest(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("queue", "add", "jobs", *QUEUE_OPTIONS))
    await west.follow(east)
    ledger = await Ledger().fill(east.nc)
    await become_equal(west, east, "jobs$1")

    west.server.kill()
    await ledger.copy().finish(east.nc)
    await Jobs(east.nc).add("only in the east", delay="3d")
    east.server.kill()
    west.server.start()
    await (await west.open()).promote(force=True)
    ledger.expect("only in the east", "unknown")
    await ledger.check(west.nc)

    east.server.start()
    await (await east.open()).status(lambda status: status["role"] != "primary", "a fenced region")
    await east.follow(west)
    await east.promote()
    await ledger.check(east.nc)
    await ledger.finish(east.nc)


# ---- secure deletes ----


@pytest.mark.parametrize("delay", [None, "1ms"])
@pytest.mark.store_files
async def test_a_secure_delete_erases_the_payload_the_id_and_the_result(make_server, connect, delay):
    server = make_server(config=SMALL, jetstream=True)
    add_queue(server.url(), "--no-protect")
    jobs = Jobs(await connect(server))
    await jobs.run("secret-id-1", result={"card": "secret-result"}, payload="secret-payload-1", delay=delay)
    ledger = await Ledger().fill(jobs.nc)
    await jobs.add("secret-id-2", "secret-payload-2", delay)
    await eventually(lambda: jobs.get("secret-id-2"), lambda job: job["state"] == "waiting", "a due job")
    secrets = [b"secret-id-1", b"secret-id-2", b"secret-payload-1", b"secret-payload-2", b"secret-result"]
    assert len(files_with(server, secrets)) == len(secrets)

    for name in ("secret-id-1", "secret-id-2"):
        await delete(jobs.nc, "jobs$1", (await jobs.get(name))["seq"])
        ledger.expect(name, "unknown")
    await ledger.check(jobs.nc)
    jobs = Jobs(await connect(server.again()))
    await asyncio.to_thread(wait_gone, server, secrets)

    await ledger.check(jobs.nc)
    await ledger.finish(jobs.nc)
    await jobs.run("secret-id-2", result=[2])
    assert (await jobs.get("secret-id-2"))["result"] == [2] and server.stop() == 0
    check_whole(server)


# ---- permissions ----


async def test_each_user_sees_and_changes_only_what_its_permission_allows(make_server, connect):
    server = make_server(config=f"{SMALL}\n{USERS}", jetstream=True)
    add_queue(server.url("admin", "secret"), "--partitions", 2)
    admin, producer, worker, stranger = [Jobs(await connect(server, url=server.url(user, "secret")))
                                         for user in ("admin", "producer", "worker", "stranger")]
    ref = await producer.add("private-id", "private-payload")
    await worker.settle(*await worker.take(), result=["private-result"])
    ledger = await Ledger().fill(admin.nc)

    for name, fields in ledger.expected.items():
        read, written = await worker.get(name), await producer.get(name)
        assert {field: read.get(field) for field in fields} == fields
        assert written["state"] == fields["state"] and not {"payload", "last_error", "last_error_line"} & set(written)
        assert written.get("result") == (None if name.startswith("@") else fields.get("result")), name
    assert (await producer.get("private-id"))["result"] == ["private-result"]

    answers = [await producer.get(f"@{ref}"), await producer.ask("JOBS", state="completed"),
               await producer.lookup("done é", seq=ref), await producer.ask("CANCEL", job=ref)]
    assert "private" not in json.dumps(answers)
    refused = [await user.ask(verb, job_id=name) for user, verb, name in
               [(worker, "CANCEL", "delayed"), (worker, "JOB_REMOVE", "plain"), (producer, "JOB_REMOVE", "plain")]]
    refused += [await stranger.ask(verb, job_id=name) for name in ("plain", "never added")
                for verb in ("JOB_GET", "CANCEL", "JOB_RETRY", "JOB_REMOVE")]
    assert [answer.get("error", {}).get("code") for answer in refused] == [403] * len(refused), refused
    await ledger.check(admin.nc)

    assert (await producer.ask("CANCEL", job_id="delayed"))["outcome"] == "cancelled"
    assert (await producer.ask("JOB_RETRY", job_id="dead"))["retried"] == 1
    assert (await admin.ask("JOB_REMOVE", job_id="plain"))["outcome"] == "removed"


# ---- upgrades ----


# ---- memory ----


@pytest.fixture
def server_in_512_mib(tmp_path):
    with limited_server(512 * MIB, tmp_path, jetstream=True) as server:
        yield server


@pytest.mark.bulk
@pytest.mark.release
async def test_in_512_mib_ids_are_refused_at_the_limit_and_jobs_still_finish(server_in_512_mib, connect, tmp_path):
    server = server_in_512_mib
    add_queue(server.url())
    count, error = await asyncio.to_thread(add_many, server.port, 10_000_000, has_ids=True)
    print(f"{count} ids, then {error}")
    assert count >= 1_000_000 and "memory" in error["description"] and error["err_code"] != ID_TAKEN

    jobs = Jobs(await connect(server.again()))
    for number in range(0, count, count // 100):
        assert (await jobs.get(many_id(number)))["state"] == "waiting"
    await jobs.add(None, "needs no id")
    for job in await jobs.take(100):
        await jobs.settle(job, result=[1])
    assert (await jobs.get(many_id(99)))["state"] in ("completed", "unknown")
    assert (await jobs.ask("CANCEL", job_id=many_id(count - 1)))["outcome"] == "cancelled"

    good(thebes("backup", tmp_path / "backup", "--server", server.url(), timeout=300))
    good(thebes("queue", "rm", "jobs", "--yes", "--server", server.url()))
    good(thebes("restore", tmp_path / "backup", "--server", server.url(), timeout=300))
    jobs = Jobs(await connect(server))
    assert (await jobs.get(many_id(count - 2)))["state"] == "waiting"

    good(thebes("queue", "purge", "jobs", "--yes", "--server", server.url()))
    await eventually(lambda: jobs.publish(many_id(count - 2)), lambda ack: "error" not in ack, "room for an id")
