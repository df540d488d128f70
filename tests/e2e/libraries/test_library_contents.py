# SPDX-License-Identifier: Apache-2.0
"""Unusual jobs, errors, results and arguments neither end a worker nor are stored as something else."""
import json
import re
import socket

import pytest

from libraries.installed import LANGUAGES, run
from libraries.test_queue_libraries import SMALL, USERS, Site, fields
from support.cli_run import good
from support.harness import ROOT, until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("libraries")]
ODD_OUTCOMES = ["generator", "async_generator", "odd_error", "unprintable", "huge_error"]


@pytest.fixture
def site(make_server, start, language):
    return Site(make_server(config=f"{SMALL}\n{USERS}", jetstream=True), start, language)


def publish(site, header, name):
    body = json.dumps({"name": name}).encode()
    with socket.create_connection(("127.0.0.1", site.server.port)) as connection:
        connection.sendall(b'CONNECT {"user":"admin","pass":"secret","headers":true,"verbose":false}\r\n'
                           b"HPUB jobs %d %d\r\n%s%s\r\nPING\r\n" % (len(header), len(header + body), header, body))
        assert b"PONG\r\n" in connection.makefile("rb")


@pytest.mark.parametrize("language", LANGUAGES)
def test_jobs_with_unusual_headers_run(site):
    site.add_queue()
    odd = ["Größe: 42".encode(), b"a b: c", b"A: line\nfeed", b"A: \xff", b"Thebes-Lease: 1 " + b"9" * 400]
    for number, line in enumerate(odd):
        publish(site, b"NATS/1.0\r\n%s\r\nThebes-Key: k\r\n\r\n" % line, number)
    until(lambda: len(site.jobs()) == len(odd), "the jobs")

    worker = site.worker()
    worker.awaits("done", len(odd))
    assert fields(worker.events("start"), "name", "key") == [(number, "k") for number in range(len(odd))]
    assert site.client().call("add", {}, headers={"Größe": "42"})["error"] == "invalid"


@pytest.mark.parametrize("language", LANGUAGES)
def test_an_unusual_outcome_fails_only_its_job(make_server, start, language):
    config = f"{SMALL.replace('64KB', '4KB')}\n{USERS}"
    site = Site(make_server(config=config, jetstream=True), start, language)
    site.add_queue("--max-deliveries", 1)
    producer, worker = site.client(), site.worker(hook=True)
    jobs = [producer.call("add", {"name": kind, "odd": kind}, id=kind) for kind in ODD_OUTCOMES]
    assert [producer.call("result", job)["error"] for job in jobs] == ["dead"] * len(jobs)
    assert [failure["name"] for failure in worker.awaits("failure", len(jobs))] == ODD_OUTCOMES
    assert "generator" in site.client("worker").call("get", "generator")["last_error"]

    assert producer.call("result", producer.call("add", {"name": "a", "odd": "coroutine"}, id=7)) == "awaited"
    assert producer.call("get", 7)["state"] == "completed" and worker.process.poll() is None
    assert [producer.call(method, 8) for method in ("cancel", "retry")] == ["unknown", False]


@pytest.mark.parametrize("language", ["javascript"])
def test_javascript_stores_bytes_and_refuses_what_json_would_lose(site, installed):
    site.add_queue()
    printed = run(installed, "javascript", site.server.url("admin", "secret"), """
        import assert from "node:assert";
        import { Queue, Worker } from "thebes-queue";
        const [queue, bytes, seen] = [new Queue("jobs"), new TextEncoder().encode("abcd"), []];
        for (const data of [new Map([[1, 2]]), { file: bytes.buffer }, [new Blob(["a"])], undefined, { n: NaN }]) {
            await assert.rejects(queue.add(data), TypeError);
        }
        await assert.rejects(queue.add("welcome", { id: 7 }), /no name/);
        await assert.rejects(queue.add("welcome", { name: "Ada" }), /no name/);
        await assert.rejects(queue.addMany([{ name: "welcome", data: {}, opts: { delay: 5 } }]), /no option "opts"/);
        await assert.rejects(queue.add("welcome", {}, { delay: 5 }), /no name/);
        assert.throws(() => new Worker("jobs", function* () {}), /generator/);

        for (const data of [bytes.buffer, new Blob([bytes]), new DataView(bytes.buffer, 1, 2)]) await queue.add(data);
        const added = queue.add(bytes);
        bytes.fill(0);
        await added;
        await queue.close();
        const worker = new Worker("jobs", (job) => void (seen.push(job.text()) === 4 && worker.stop()));
        await worker.run();
        console.log(seen.join());
    """)
    assert printed == "abcd,abcd,bc,abcd\n"


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_station_gets_advice_that_works_and_a_pause_between_attempts(site):
    good(site.admin("station", "add", "jobs"))
    good(site.admin("group", "add", "jobs", "workers", "--retry-delay", "", "--backoff", "1h"))
    producer = site.client()
    for options in {}, {"priority": 1}:
        good(site.admin(*producer.call("add", {}, **options)["message"].split("`")[1].split()[1:]))

    producer.call("add", {"name": "fails", "failures": 1, "error": "busy"}, priority=1)
    worker = site.worker()
    until(lambda: [job["state"] for job in site.jobs()] == ["retrying"], "the pause")
    producer.call("add", {"name": "next"})
    assert fields(worker.awaits("done"), "name") == [("next",)]


@pytest.mark.parametrize("language", LANGUAGES)
def test_the_login_comes_from_the_environment_but_never_goes_out_without_the_wanted_tls(site):
    site.add_queue()
    login = {"THEBES_USER": "producer", "THEBES_PASSWORD": "secret"}
    assert "ref" in site.client(servers=site.server.url(), variables=login).call("add", {})
    assert site.client("worker", variables=login).call("add", {})["error"] == "denied"  # the URL takes precedence

    refused = site.client(servers=site.server.url().replace("nats:", "tls:"), variables=login).call("add", {})
    assert refused["error"] == "refused" and "cannot connect" in refused["message"]


def test_the_packages_admit_only_the_tested_minor_release_of_their_nats_client():
    """_link.py and link.mjs use internals, which any other release may change."""
    python, javascript = ROOT / "libraries/python", ROOT / "libraries/javascript"
    major, minor = re.search(r"nats-py==(\d+)\.(\d+)", (python / "requirements.txt").read_text()).groups()
    assert f'"nats-py~={major}.{minor}.0"' in (python / "pyproject.toml").read_text()

    name = "@nats-io/transport-node"
    tested = json.loads((javascript / "package-lock.json").read_text())["packages"][f"node_modules/{name}"]["version"]
    assert json.loads((javascript / "package.json").read_text())["dependencies"][name] == f"~{tested}"
