# SPDX-License-Identifier: Apache-2.0
"""Stores in which version 0.4.0 has deleted live messages (missing_stores.py). They open, the lost sequences are named, replicas repair each
other, and an operator accepts the loss of the rest."""
import asyncio
import json
import re
import subprocess

import pytest

from missing_stores import FOLDER, JOURNAL, payload
from support.cli_run import thebes
from support.harness import eventually, until
from support.replicas import Nodes, all_current, lead_at, read_all, request, trouble

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]

NAMES = {"jobs$1": "jobs"}  # of the stations


def unpack(name, tmp_path):
    subprocess.run(["tar", "--no-same-owner", "-xf", FOLDER / f"{name}.tar.xz", "-C", tmp_path], check=True)
    return json.loads((tmp_path / "expected.json").read_text())


def names_loss(report, missing):
    """Returns whether the report has exactly these sequences. The last of 32 ranges may cover the rest."""
    ranges = []
    for seq in sorted(missing):
        if ranges and (ranges[-1]["last"] + 1 == seq or len(ranges) == len(report["lost_ranges"]) == 32):
            ranges[-1]["last"] = seq
        else:
            ranges.append({"first": seq, "last": seq})
    return (report["lost"], report["lost_ranges"]) == (len(missing), ranges)


def check_names(store, missing):
    code, out, _ = thebes("check", store, "--json")
    found = {row["stream"]: row for row in map(json.loads, out.splitlines()) if "lost" in row}
    assert code == (1 if missing else 0) and found.keys() == missing.keys(), out
    assert all(names_loss(found[stream], missing[stream]) for stream in missing), out


async def run(server, *words):
    return await asyncio.to_thread(thebes, "-s", server.url(), *words, timeout=300)


async def doctor_names(server, missing):
    async def findings():
        out = (await run(server, "doctor", "--json"))[1]
        return [finding for finding in json.loads(out)["findings"] if finding["check"] == "stream_damaged"]

    def has_all(found):
        return all(any("lost" in row["details"] and names_loss(row["details"], lost) for row in found) for lost in missing.values())
    return await eventually(findings, has_all, "the doctor's findings")


async def accept_loss(server, stream, missing):
    name = NAMES.get(stream, stream)
    for flags, wanted in ([], 1), (["--accept-loss"], 0):
        code, out, err = await run(server, "station", "recover", name, "--json", *flags)
        assert code == wanted and names_loss(json.loads(out.splitlines()[0]), missing), (out, err)


async def has_exactly(nc, stream, seqs):
    found = await read_all(nc, stream)
    assert sorted(found) == sorted(seqs)
    assert all(text.encode().rstrip(b".") == payload(stream, seq) for seq, text in found.items())


async def workers_go_on(nc, waiting):
    """The group gets the jobs that it has not seen, and a new one. The others that are left are retried or still wait, depending on the clock."""
    js = nc.jetstream(timeout=60)
    subject = (await js.stream_info("jobs$1")).config.subjects[0].replace(">", "final")
    new = (await js.publish(subject, b"new")).seq
    sub = await js.pull_subscribe_bind("workers", "jobs$1")
    first, retried = [], []
    while new not in first:
        (job,) = await sub.fetch(1, timeout=60)
        (first if job.metadata.num_delivered == 1 else retried).append(job.metadata.sequence.stream)
        await job.ack_sync(timeout=60)
    assert first == [*waiting[-3:], new] and set(retried) <= set(waiting[:-3])
    assert (await js.consumer_info("jobs$1", "workers")).num_ack_pending == len(waiting) - 3 - len(retried)


async def test_a_single_node_names_what_is_gone_and_goes_on_without_it(make_server, connect, tmp_path):
    expected = unpack("single", tmp_path)
    missing = {stream: facts["missing"][0] for stream, facts in expected.items() if facts["missing"][0]}
    left = {stream: [seq for seq in facts["kept"] if seq not in facts["missing"][0]] for stream, facts in expected.items()}
    assert missing.keys() == {"limited", "purged", "restored", "KV_settings", "jobs$1"}
    check_names(tmp_path / "server0" / "store", missing)

    server = make_server(config=f"journal {{ {JOURNAL} }}", jetstream=True)
    await doctor_names(server, missing)
    nc = await connect(server)
    js = nc.jetstream(timeout=60)
    await js.publish("intact", payload("intact", 2))
    for stream, lost in missing.items():
        assert "is damaged" in (await request(nc, f"STREAM.MSG.GET.{stream}", {"seq": lost[-1]}))["error"]["description"]
        assert "message" in await request(nc, f"STREAM.MSG.GET.{stream}", {"seq": left[stream][-1]})

    await doctor_names(server.again(), missing)
    assert (await run(server, "scrub", "start"))[0] == 0
    until(lambda: "scrub: verified" in server.log_text(), "the end of the pass")
    for stream, lost in missing.items():
        named = re.findall(rf"scrub: stream {re.escape(stream)}: (\d+) messages \(sequences (\d+)", server.log_text())
        assert sum(int(count) for count, _ in named) == len(lost) and min(int(first) for _, first in named) == lost[0]
        await accept_loss(server, stream, lost)

    nc = await connect(server)
    js = nc.jetstream(timeout=60)
    for stream in missing.keys() - {"jobs$1"}:
        await has_exactly(nc, stream, left[stream])
    last = left["limited"][-1]
    await asyncio.gather(*[js.publish("limited", payload("limited", seq)) for seq in range(last + 1, last + 3101)])
    await has_exactly(nc, "limited", range(last + 91, last + 3101))
    await workers_go_on(nc, left["jobs$1"])
    assert server.stop() == 0
    check_names(server.store, {})


async def test_replicas_repair_each_other_and_only_the_rest_is_lost(make_server, connect, tmp_path):
    expected = unpack("cluster", tmp_path)
    on_each = expected["jobs$1"]["missing"]
    lost = set(on_each[0]) & set(on_each[1]) & set(on_each[2])
    assert 0 < len(lost) < len(on_each[0])
    check_names(tmp_path / "server0" / "store", {stream: facts["missing"][0] for stream, facts in expected.items()})

    three = Nodes(make_server, journal=JOURNAL)
    three.nodes = [make_server(config=three.text(number), jetstream=True) for number in range(3)]
    nc = await connect(three[0])
    until(lambda: all("stream saved: is repaired" in node.log_text() for node in three.nodes[:2]), "the repairs", seconds=120)
    await all_current(nc, "saved")
    until(lambda: all("lacks messages" in (trouble(node) or "") for node in three), "the failed repairs", seconds=120)
    code, out, _ = await run(three[1], "doctor")
    assert code != 0 and "that node lacks" in out and "thebes station recover jobs" in out, out
    assert "cluster recover" not in out, out

    await accept_loss(three[0], "jobs$1", lost)
    three.ready()
    left = [seq for seq in expected["jobs$1"]["kept"] if seq not in lost]
    for number in range(3):
        for stream in expected:
            await lead_at(nc, f"n{number}", stream)
        await has_exactly(nc, "saved", expected["saved"]["kept"])
        for seq in left:
            assert "message" in await request(nc, "STREAM.MSG.GET.jobs$1", {"seq": seq})
    await workers_go_on(nc, left)
    for node in three:
        assert node.stop() == 0
    for node in three:
        check_names(node.store, {})
