# SPDX-License-Identifier: Apache-2.0
"""What is created between the copy and the restore: readers with a start sequence, and a second stream."""
from model.restores.targets import Flow, Target
from model.sites import Retry, patiently
from model.trial import ORIGIN
from model.views import messages_of

LATE_STREAM = "latecomer"
LATE_PAYLOADS = [b"one", b"two", b"three"]


async def add_late_readers(trial):
    """The start is one of the last sequences, or the next one. It must not apply to the messages that get these after the restore."""
    east, plan = trial.origin, trial.plan
    for name in plan.late_readers:
        last_seq = (await east.api(f"STREAM.INFO.{ORIGIN}"))["state"]["last_seq"]
        start = max(1, last_seq + 1 - plan.random("start", name).choice((0, 0, 1, 5)))
        for write in trial.ledger.writes.values():
            write.may_miss |= {name} if write.seq < start else set()
        if name == "late-flow":
            await trial.add_target(Flow(name, east, "late-out"))
            await east.create("flow", "add", name, "--from", ORIGIN, "--to", "late-out", "--start", str(start))
        else:
            hub = trial.site("hub")
            await trial.add_target(Target(name, hub, "late-all"), sources=[{"name": ORIGIN, "external": {"api": "$JS.east.API"}, "opt_start_seq": start}])
            await hub.api_until("STREAM.INFO.late-all", lambda info: info["sources"][0]["up_to_date"], "the start of the late source")


async def payloads_in(site, streams):
    return [message.payload for stream in streams for message in await messages_of(site, stream)]


async def add_late_stream(trial):
    if not trial.plan.has_late_stream:
        return
    await trial.origin.api(f"STREAM.CREATE.{LATE_STREAM}", {"name": LATE_STREAM, "num_replicas": trial.plan.replicas})
    for payload in LATE_PAYLOADS:
        async def publish(payload=payload):
            if b"error" in (answer := await trial.origin.request(LATE_STREAM, payload, {"Nats-Msg-Id": payload.decode()})).data:
                raise Retry(f"{LATE_STREAM} refuses a message: {answer.data}")
        await patiently(publish)
    trial.late_stream_regions = [region for region in trial.followers if trial.is_present(region.site)]
    for region in trial.late_stream_regions:
        await region.site.api_until(f"STREAM.INFO.{LATE_STREAM}", lambda info: info["state"]["messages"] == len(LATE_PAYLOADS), "the copy of the late stream")


async def late_stream_is_kept(trial):
    """Nobody has deleted it. So a region has its messages: as a copy if the origin still has them, or else saved."""
    for region in trial.late_stream_regions:
        async def attempt(site=region.site, name=region.name):
            status = await site.api("THEBES.REGION.STATUS")
            is_at_origin = LATE_STREAM in (await trial.origin.api("STREAM.NAMES"))["streams"]
            streams = [each["stream"] for each in status["saved"] if each["from"] == LATE_STREAM] + [LATE_STREAM] * is_at_origin
            if (kept := await payloads_in(site, streams)) != LATE_PAYLOADS:
                raise Retry(f"{name} has {kept} of a stream that nobody has deleted; it reports {status}")
        await patiently(attempt)
