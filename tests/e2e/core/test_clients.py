# SPDX-License-Identifier: Apache-2.0
"""Other clients: npm packages, nats.go, the nats command. Each runs as a separate process; .ci/run installs them."""
import json
import os
import shutil
import subprocess

import pytest

from support.cli_run import good, thebes
from support.harness import BUILD, run_client
from support.replicas import Nodes

pytestmark = pytest.mark.other_client

NODE = BUILD / "e2e-node"
GO = BUILD / "tools" / "bin" / "nats_go_test"
NATS = BUILD / "tools" / "bin" / "nats"


def node(server, file):
    return run_client([shutil.which("node"), "--test", NODE / file], server)


def test_node_core(server):
    node(server, "core.test.mjs")


@pytest.mark.jetstream
def test_node_jetstream(server):
    node(server, "jetstream.test.mjs")


@pytest.mark.jetstream
def test_node_key_value_and_objects(server):
    node(server, "kv.test.mjs")


def test_go_core(server):
    assert "PASS" in run_client([GO, "-test.v", "-test.run", "^TestCore"], server)


@pytest.mark.jetstream
def test_go_jetstream(server):
    assert "PASS" in run_client([GO, "-test.v", "-test.run", "^TestJetStream"], server)


@pytest.mark.jetstream
@pytest.mark.thebes
@pytest.mark.parametrize("client", ["go", "node", "nats"])
def test_a_station_by_name_on_three_nodes(make_server, tmp_path, client):
    nodes = Nodes(make_server).start()
    good(thebes("station", "add", "jobs", "--by-name", "--partitions", 3, "--replicas", 3, "--server", nodes[0].url(), "--timeout", "30s"))
    if client == "go":
        assert "--- PASS" in run_client([GO, "-test.v", "-test.run", "^TestStationByName"], nodes[1])
    elif client == "node":
        node(nodes[1], "by_name.test.mjs")
    else:
        def nats(*words):
            return run_client([NATS, *words], nodes[1], env={"HOME": str(tmp_path), "XDG_CONFIG_HOME": str(tmp_path), "NATS_TIMEOUT": "30s"})

        nats("consumer", "add", "jobs", "workers", "--pull", "--defaults")
        for seconds in 600, 30, 3600:
            nats("consumer", "edit", "jobs", "workers", "--wait", f"{seconds}s", "--force")
            nats("consumer", "add", "jobs", "workers", "--pull", "--defaults")
            assert json.loads(nats("consumer", "info", "jobs", "workers", "--json"))["config"]["ack_wait"] == seconds * 10**9
        nats("pub", "--jetstream", "--count", 4, "jobs", "job")
        assert json.loads(nats("stream", "info", "jobs", "--json"))["state"]["messages"] == 4
        assert "Unprocessed Messages: 4" in nats("consumer", "info", "jobs", "workers")
        assert "workers" in nats("consumer", "report", "jobs")
        nats("consumer", "rm", "jobs", "workers", "--force")
        assert "workers" not in nats("consumer", "ls", "jobs")


@pytest.fixture
def cli(server, tmp_path):
    """cli(word, ...): runs the nats command against the server, without the user's settings."""
    env = {"HOME": str(tmp_path), "XDG_CONFIG_HOME": str(tmp_path), "NATS_TIMEOUT": "10s"}

    def run(*words, input=None):
        return run_client([NATS, *words], server, env=env, input=input)

    def spawn(*words):
        return subprocess.Popen([str(NATS), *words], env={**os.environ, "NATS_URL": server.url(), **env}, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True)

    run.spawn = spawn
    return run


def wait_for_line(process, text):
    """Reads the output of a program up to the line that shows that it is ready."""
    seen = ""
    for line in process.stdout:
        seen += line
        if text in line:
            return
    raise AssertionError(f"the program ended without {text!r}:\n{seen}")


def test_nats_pub_and_sub(cli):
    subscriber = cli.spawn("sub", "cli.>", "--count=3", "--raw")
    # With --raw the command prints nothing when it has subscribed, so messages are sent until it has received enough.
    while subscriber.poll() is None:
        cli("pub", "cli.a", "hello")
    assert subscriber.stdout.read().split() == ["hello"] * 3 and subscriber.returncode == 0


def test_nats_request_and_reply(cli):
    service = cli.spawn("reply", "cli.service", "answer")
    try:
        wait_for_line(service, "Listening on")
        out = cli("request", "cli.service", "question", "--raw")
        assert out.strip() == "answer"
    finally:
        service.kill()
        service.wait()
        service.stdout.close()


def test_nats_rtt(cli):
    assert "127.0.0.1" in cli("rtt", "3")


def test_nats_bench(cli):
    out = cli("bench", "pub", "cli.bench", "--msgs=20000", "--size=128", "--no-progress")
    assert "msgs/sec" in out


@pytest.mark.jetstream
def test_nats_stream_and_consumer(cli):
    cli("stream", "add", "CLI", "--subjects=cli.>", "--defaults", "--max-msgs=1000")
    assert "CLI" in cli("stream", "ls", "--names").split()
    for i in range(5):
        assert "Stored" in cli("pub", "cli.x", f"message {i}", "--jetstream")
    info = json.loads(cli("stream", "info", "CLI", "--json"))
    assert info["config"]["max_msgs"] == 1000 and info["state"]["messages"] == 5
    assert "message 2" in cli("stream", "get", "CLI", "3")
    cli("consumer", "add", "CLI", "C", "--pull", "--ack=explicit", "--deliver=all", "--defaults")
    assert cli("consumer", "ls", "CLI", "--names").split() == ["C"]
    assert "message 0" in cli("consumer", "next", "CLI", "C", "--ack")
    out = cli("consumer", "next", "CLI", "C", "--count=4", "--ack")
    assert all(f"message {i}" in out for i in (1, 2, 3, 4))
    info = json.loads(cli("consumer", "info", "CLI", "C", "--json"))
    assert info["num_pending"] == 0 and info["num_ack_pending"] == 0
    cli("stream", "edit", "CLI", "--max-msgs=2000", "--force")
    cli("stream", "rmm", "CLI", "1", "--force")
    cli("stream", "purge", "CLI", "--force")
    assert json.loads(cli("stream", "info", "CLI", "--json"))["state"]["messages"] == 0
    cli("consumer", "rm", "CLI", "C", "--force")
    cli("stream", "rm", "CLI", "--force")
    assert cli("stream", "ls", "--names").strip() == ""


@pytest.mark.jetstream
def test_nats_account_info(cli):
    out = cli("account", "info")
    assert "JetStream" in out
