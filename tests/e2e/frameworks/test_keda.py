# SPDX-License-Identifier: Apache-2.0
"""The manifest of docs/use/frameworks.md. KEDA itself does not run: the test sends the request of its scaler
metrics-api, a GET with basic authentication, and like that scaler needs the status 200 and a number."""
from urllib.parse import urlparse

import pytest
import yaml

from support.cli_run import good, thebes
from support.harness import ROOT, until
from support.replicas import Nodes, leader_of
from support.sample_workers import block
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
CONFIG = 'web { listen: "127.0.0.1:-1" }\nauthorization { users: [{ user: admin, password: p }] }'
SECRET = {"username": "keda", "password": "a long password"}


def scaler_value(node):
    login, scaled = yaml.safe_load_all(block(ROOT / "docs/use/frameworks.md", "yaml", "ScaledObject"))
    (trigger,) = scaled["spec"]["triggers"]
    assert (trigger["type"], trigger["metadata"]["authMode"]) == ("metrics-api", "basic")
    assert trigger["authenticationRef"]["name"] == login["metadata"]["name"]
    given = {row["parameter"]: SECRET[row["key"]] for row in login["spec"]["secretTargetRef"]}

    answer = Web(node, given["username"], given["password"]).get(urlparse(trigger["metadata"]["url"]).path)
    return answer.json[trigger["metadata"]["valueLocation"]] if answer.status == 200 else answer


async def test_the_manifest_counts_the_jobs_that_need_a_worker_on_every_node(make_server, connect):
    nodes = Nodes(make_server, config=CONFIG).start()
    nc = await connect(nodes[0], user="admin", password="p")
    js = nc.jetstream(timeout=60)

    def run(*words, **more):
        good(thebes(*words, "--server", nodes[0].url("admin", "p"), **more))

    def expect(count):
        for node in nodes.nodes:
            until(lambda: scaler_value(node) == count, f"{count} jobs")  # noqa: B023

    run("station", "add", "jobs", "--queue", "--partitions", 3, "--replicas", 1,
        "--ack-wait", "1h", "--retry-delay", "1h")
    run("user", "add", "keda", "--view", "jobs", input=SECRET["password"])
    await js.publish("jobs", b"later", headers={"Thebes-Delay": "1h"})
    expect(0)

    for _ in range(9):
        await js.publish("jobs", b"job")
    expect(9)
    workers = await js.pull_subscribe("jobs", "workers")
    jobs = [(await workers.fetch(1, timeout=60))[0] for _ in range(9)]
    expect(9)

    for job in jobs[:4]:
        await job.nak()
    await jobs[4].term()
    await jobs[5].ack_sync(60)
    expect(3)
    for job in jobs[6:]:
        await nc.request(job.reply, b'-NAK {"delay": 1000000}', 60)
    await js.publish("jobs", b"soon", headers={"Thebes-Delay": "1s"})
    expect(4)
    run("group", "pause", "jobs", "workers", "--for", "1h")
    expect(0)

    leaders = [await leader_of(nc, f"jobs${number}") for number in (1, 2, 3)]
    lost = nodes[next(name for name in leaders if name != leaders[0])]
    lost.kill()
    until(lambda: scaler_value(nodes.others(lost)[0]) == sum(nodes[name] is lost for name in leaders), "the outage")
