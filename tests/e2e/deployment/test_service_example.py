# SPDX-License-Identifier: Apache-2.0
"""examples/service: its commands run as processes, and Compose resolves its file. No image is built."""
import json
import re
import shlex
import subprocess
import sys

import pytest

from deployment_tools import output, tool
from support.cli_run import environment, good, thebes
from support.harness import ROOT, until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]
EXAMPLE = ROOT / "examples/service"
SETUP = ["apply", "-f", "thebes.yaml"]


@pytest.mark.begins_at_one("the README of the example shows their sequences")
def test_the_service_does_what_its_readme_shows(make_server):
    server = make_server(jetstream=True)
    env = {"NATS_URL": server.url()}
    _, *arguments = json.loads(re.search(r"^CMD (.*)$", (EXAMPLE / "Dockerfile").read_text(), re.M)[1])
    shown = re.findall(r"^thebes (.*?) *(?:# (.*))?$", (EXAMPLE / "README.md").read_text(), re.M)
    assert len(shown) == 4
    good(thebes(*SETUP, cwd=EXAMPLE, env=env))
    with subprocess.Popen([sys.executable, *arguments], cwd=EXAMPLE, env=environment(env)) as service:
        try:
            for command, result in shown:
                assert result in good(thebes(*shlex.split(command), env=env))
            good(thebes("produce", "orders", "{}", env=env))
            until(lambda: "the order has no total" in good(thebes("dls", "ls", "orders", "--json", env=env)), "the dead letter", 60, 0.1)

            server.again()
            good(thebes("produce", "orders", '{"total":41}', env=env))
            assert good(thebes("consume", "invoices", "--follow", "-n", "1", env=env)) == '{"amount": 41}\n'
        finally:
            service.kill()
    assert re.search(r"call: .?nats:risk.score.?\n +into: payload.risk\n +parallel: 32", good(thebes("export", env=env)))


@pytest.mark.chart
def test_compose_connects_the_service_to_the_server():
    services = json.loads(output(tool("docker-compose"), "--file", EXAMPLE / "compose.yaml", "config", "--format", "json"))["services"]
    assert [services[name]["build"]["context"] for name in ("thebes", "risk")] == [str(ROOT), str(EXAMPLE)]
    assert str(ROOT / "conf/compose") in [volume["source"] for volume in services["thebes"]["volumes"]]
    assert services["setup"]["entrypoint"] == ["thebes", *SETUP] and services["setup"]["image"] == services["thebes"]["image"]
    assert services["setup"]["environment"] == services["risk"]["environment"] == {"NATS_URL": "nats://thebes:4222"}
