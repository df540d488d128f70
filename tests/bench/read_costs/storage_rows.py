# SPDX-License-Identifier: Apache-2.0
"""The reads and deletions whose cost the stream and the log decide. All use the requests of JetStream."""
import collections
import datetime
import json

from load_generator import orders
from neighbours.connection import publish_command

from .measurement import Bed, DataSet, Row, expect

MESSAGE_BYTES, SMALL_BYTES = 1000, 128

# ---- an object store, as the client libraries write it ----

CHUNK_BYTES, FILE_CHUNKS = 128 * 1024, 4


async def put_object(bed: Bed, number: int, version: str = "") -> None:
    chunks = ((f"$O.files.C.n{number}{version}", next(orders(CHUNK_BYTES))) for _ in range(FILE_CHUNKS))
    await bed.store(chunks)
    info = json.dumps({"name": f"f{number}", "nuid": f"n{number}{version}", "chunks": FILE_CHUNKS}).encode()
    await bed.store([(f"$O.files.M.f{number}", info)], {"Nats-Rollup": "sub"})


async def fill_objects(bed: Bed) -> None:
    await bed.add_stream("OBJ_files", "$O.files.>", allow_rollup_hdrs=True, allow_direct=True, discard="new")
    for number in range(bed.size):
        await put_object(bed, number)


async def get_object(bed: Bed, number: int) -> None:
    info = json.loads(await bed.ask(f"$JS.API.DIRECT.GET.OBJ_files.$O.files.M.f{number}"))
    expect(sum(map(len, await bed.replay("OBJ_files", f"$O.files.C.{info['nuid']}"))), FILE_CHUNKS * CHUNK_BYTES)


async def delete_object(bed: Bed, number: int) -> None:
    expect((await bed.api("STREAM.PURGE.OBJ_files", {"filter": f"$O.files.C.n{number}"}))["purged"], FILE_CHUNKS)


async def replace_object(bed: Bed, number: int) -> None:
    await put_object(bed, number, "b")
    await delete_object(bed, number)


# ---- a log of tenants, which have about 300 messages each, in random order ----

TENANT_MESSAGES = 300


async def fill_tenants(bed: Bed) -> None:
    await bed.add_stream("S", "tenant.>", allow_direct=True)
    tenants = [bed.random.randrange(bed.size) for _ in range(bed.size * TENANT_MESSAGES)]
    bed.facts = collections.Counter(tenants)
    await bed.store((f"tenant.{tenant}.orders", next(orders(MESSAGE_BYTES))) for tenant in tenants)


async def replay_tenant(bed: Bed, tenant: int) -> None:
    expect(len(await bed.replay("S", f"tenant.{tenant}.orders")), bed.facts[tenant])


async def replay_tenant_by_wildcard(bed: Bed, tenant: int) -> None:
    expect(len(await bed.replay("S", f"tenant.{tenant}.>")), bed.facts[tenant])


async def purge_tenant(bed: Bed, tenant: int) -> None:
    expect((await bed.api("STREAM.PURGE.S", {"filter": f"tenant.{tenant}.>"}))["purged"], bed.facts[tenant])


# ---- a log of one subject ----


async def fill_log(bed: Bed) -> None:
    await bed.add_stream("S", "log", allow_direct=True)
    await bed.store(("log", next(orders(MESSAGE_BYTES))) for _ in range(bed.size))


async def get_message(bed: Bed, number: int) -> None:
    expect(len(await bed.ask("$JS.API.DIRECT.GET.S", {"seq": number + 1})), MESSAGE_BYTES)


async def delete_message(bed: Bed, number: int) -> None:
    await bed.api("STREAM.MSG.DELETE.S", {"seq": number + 1, "no_erase": True})


async def read_from_sequence(bed: Bed, number: int) -> None:
    await read_ten(bed, deliver_policy="by_start_sequence", opt_start_seq=max(1, number - 10))


async def read_from_time(bed: Bed, number: int) -> None:
    if not bed.facts:
        state = (await bed.api("STREAM.INFO.S"))["state"]
        bed.facts = {end: datetime.datetime.fromisoformat(state[f"{end}_ts"]) for end in ("first", "last")}
    start = bed.facts["first"] + (bed.facts["last"] - bed.facts["first"]) * (0.9 * number / bed.size)
    await read_ten(bed, deliver_policy="by_start_time", opt_start_time=start.isoformat())


async def read_ten(bed: Bed, **start: object) -> None:
    found = await bed.replay("S", "log", 10, **start)
    expect(list(map(len, found)), [MESSAGE_BYTES] * 10)


# ---- queues whose keys take turns: each key has submitted 100 jobs in one go, or they are mixed ----

KEY_JOBS, FETCHED_JOBS = 100, 20


async def add_keyed_queue(bed: Bed) -> None:
    await bed.command("station", "add", "q", "--queue", "--per-key", "2")
    if bed.options.is_packed:
        await bed.api("STREAM.UPDATE.q", {**(await bed.api("STREAM.INFO.q"))["config"], "compression": "s2"})


async def fill_mixed_jobs(bed: Bed) -> None:
    """Ten keys submit at a time, and one after the other is replaced by a new one."""
    await add_keyed_queue(bed)
    for number in range(bed.size):
        key = number * KEY_JOBS // bed.size + bed.random.randrange(KEY_JOBS // 10)
        bed.client.send(publish_command("q", next(orders(MESSAGE_BYTES)), headers={"Thebes-Key": str(key)}))
        if number % 500 == 0:
            await bed.store([("q", next(orders(MESSAGE_BYTES)))])
    await bed.store([("q", next(orders(MESSAGE_BYTES)))])


async def fill_keyed_jobs(bed: Bed) -> None:
    await add_keyed_queue(bed)
    for key in range(bed.size // KEY_JOBS):
        await bed.store((("q", next(orders(MESSAGE_BYTES))) for _ in range(KEY_JOBS)), {"Thebes-Key": str(key)})


async def run_keyed_jobs(bed: Bed, _: int) -> None:
    jobs = await bed.receive(FETCHED_JOBS, "$JS.API.CONSUMER.MSG.NEXT.q.workers", {"batch": FETCHED_JOBS})
    bed.client.send(b"".join(b"PUB %s 0\r\n\r\n" % reply for reply, _ in jobs[:-1]))
    await bed.ask(jobs[-1][0].decode())


# ---- subjects with three messages each, written in three rounds ----

ROUNDS = 3


async def fill_subjects(bed: Bed) -> None:
    await bed.add_stream("S", "device.>", allow_direct=True)
    await bed.store((f"device.{n % bed.size}", next(orders(SMALL_BYTES))) for n in range(ROUNDS * bed.size))


async def delete_newest(bed: Bed, number: int) -> None:
    await delete_message(bed, (ROUNDS - 1) * bed.size + number)


async def cancel_newest(bed: Bed, number: int) -> None:
    answer = await bed.api("THEBES.JOB.CANCEL.S", {"seq": (ROUNDS - 1) * bed.size + number + 1})
    expect(answer["outcome"], "cancelled")


async def count_from_the_middle(bed: Bed, number: int) -> None:
    found = await bed.replay("S", f"device.{number}", deliver_policy="by_start_sequence", opt_start_seq=bed.size + 1)
    expect(len(found), ROUNDS - 1)


async def get_newest(bed: Bed, number: int) -> None:
    expect(len(await bed.ask(f"$JS.API.DIRECT.GET.S.device.{number}")), SMALL_BYTES)


async def get_oldest(bed: Bed, number: int) -> None:
    expect(len(await bed.ask("$JS.API.DIRECT.GET.S", {"seq": 1, "next_by_subj": f"device.{number}"})), SMALL_BYTES)


async def replay_subject(bed: Bed, number: int) -> None:
    expect(len(await bed.replay("S", f"device.{number}")), ROUNDS)


async def purge_subject(bed: Bed, number: int) -> None:
    expect((await bed.api("STREAM.PURGE.S", {"filter": f"device.{number}"}))["purged"], ROUNDS)


async def purge_all_but_newest(bed: Bed, number: int) -> None:
    expect((await bed.api("STREAM.PURGE.S", {"filter": f"device.{number}", "keep": 1}))["purged"], ROUNDS - 1)


# ---- a bucket with keys REGION.ID.FIELD; an id has three fields ----

REGIONS, FIELDS = 100, ("name", "mail", "plan")


async def fill_bucket(bed: Bed) -> None:
    await bed.add_stream("KV_b", "$KV.b.>", max_msgs_per_subject=1, allow_rollup_hdrs=True, allow_direct=True)
    ids = range(bed.size // len(FIELDS))
    await bed.store((f"$KV.b.r{n % REGIONS}.u{n}.{field}", next(orders(SMALL_BYTES))) for field in FIELDS for n in ids)


async def watch_id(bed: Bed, number: int) -> None:
    found = await bed.replay("KV_b", f"$KV.b.*.u{number // len(FIELDS)}.*", deliver_policy="last_per_subject")
    expect(len(found), len(FIELDS))


async def list_id(bed: Bed, number: int) -> None:
    info = await bed.api("STREAM.INFO.KV_b", {"subjects_filter": f"$KV.b.*.u{number // len(FIELDS)}.*"})
    expect(len(info["state"]["subjects"]), len(FIELDS))


OBJECTS = DataSet(60, "files of 512 KiB", fill_objects)
TENANTS = DataSet(100, "tenants", fill_tenants)
LOG = DataSet(80_000, "messages of 1 KB", fill_log)
KEYED_JOBS = DataSet(20_000, "jobs of 1 KB", fill_keyed_jobs)
MIXED_JOBS = DataSet(20_000, "jobs of 1 KB", fill_mixed_jobs)
SUBJECTS = DataSet(30_000, "subjects", fill_subjects)
BUCKET = DataSet(30_000, "keys", fill_bucket)

ROWS = [
    Row("get an object", OBJECTS, 20, get_object),
    Row("replace an object", OBJECTS, 20, replace_object),
    Row("delete an object", OBJECTS, 20, delete_object),
    Row("replay a tenant", TENANTS, 10, replay_tenant),
    Row("replay a tenant by a wildcard", TENANTS, 10, replay_tenant_by_wildcard),
    Row("purge a tenant", TENANTS, 10, purge_tenant),
    Row("get a random message", LOG, 5000, get_message),
    Row("read ten messages from a sequence", LOG, 100, read_from_sequence),
    Row("read ten messages from a time", LOG, 100, read_from_time),
    Row("delete a random message", LOG, 300, delete_message),
    Row("20 jobs of keys that take turns", KEYED_JOBS, 300, run_keyed_jobs, has_peer=False),
    Row("20 jobs of mixed keys that take turns", MIXED_JOBS, 300, run_keyed_jobs, has_peer=False),
    Row("get a subject's newest message", SUBJECTS, 2000, get_newest),
    Row("get a subject's oldest message", SUBJECTS, 500, get_oldest),
    Row("replay a subject", SUBJECTS, 100, replay_subject),
    Row("replay a subject from a sequence", SUBJECTS, 100, count_from_the_middle),
    Row("delete a subject's newest message", SUBJECTS, 100, delete_newest),
    Row("cancel a subject's newest job", SUBJECTS, 100, cancel_newest, has_peer=False),
    Row("purge a subject", SUBJECTS, 100, purge_subject),
    Row("purge a subject but for its newest message", SUBJECTS, 100, purge_all_but_newest),
    Row("watch the keys *.ID.*", BUCKET, 50, watch_id),
    Row("list the keys *.ID.*", BUCKET, 200, list_id),
]
