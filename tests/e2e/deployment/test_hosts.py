# SPDX-License-Identifier: Apache-2.0
"""Configurations for three hosts, unchanged, each node in a network namespace with its own address and name."""
import asyncio
import os
import socket
import ssl
import subprocess

import pytest

from network import Network, Unavailable
from support.harness import BUILD, ROOT, binary_under_test, until
from support.kube_pod import Pod
from support.replicas import all_current, publish, read_all
from test_helm import render

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

EXAMPLE = ROOT / "examples/cluster"
SECURED = os.environ.get("THEBES_GO_SECURED", BUILD / "tools/bin/nats_go_secured")


@pytest.fixture
def network():
    """The test runs in the router's namespace."""
    try:
        made = Network().__enter__()
    except Unavailable as why:
        pytest.skip(f"no network namespaces: {why}")
    with made.undo:
        made.enter_router()
        yield made


def hosts_file(directory, names):
    path = directory / "hosts"
    path.write_text("127.0.0.1 localhost\n" + "".join(f"{Network.address(i)} {name}\n" for i, name in enumerate(names)))
    return path


@pytest.mark.other_client
def test_the_example_with_mutual_tls_serves_each_user_within_its_permissions(network, tmp_path):
    names, made, binary = ["node1", "node2", "node3"], tmp_path / "made", binary_under_test().resolve()
    hosts = hosts_file(tmp_path, names)
    subprocess.run([EXAMPLE / "make-certificates", made], check=True)
    for host, name in zip(network.hosts, names):
        with open(made / name / "log", "wb") as log:
            process = subprocess.Popen([*network.with_names(host, hosts), binary, "server", "-c", EXAMPLE / "node.conf"], cwd=made / name,
                                       env={**os.environ, "NODE": name}, stdout=log, stderr=log)
        network.undo.callback(process.wait)
        network.undo.callback(process.kill)

    def client(*words):
        return subprocess.run([*network.with_names(network.router, hosts), *words], cwd=made, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def command(user, *words, node="node1"):
        return client(binary, "-s", f"tls://{node}:4222", "--tlscacert", f"{user}/ca.pem", "--tlscert", f"{user}/cert.pem", "--tlskey", f"{user}/key.pem",
                      "--timeout", "30s", *words)

    for name in names:
        until(lambda: command("admin", "cluster", "status", node=name).returncode == 0, f"the cluster at {name}", seconds=60, pause=0.2)
    assert client(SECURED).stdout == "10 messages, 3 replicas, 10 acknowledged\n"
    assert '"seq":11' in command("shop", "--inbox-prefix", "_INBOX_shop", "request", "orders.new", "by hand").stdout
    assert command("billing", "--inbox-prefix", "_INBOX_billing", "consume", "ORDERS", "--group", "billing").stdout == "by hand\n"
    assert command("operator", "cluster", "recover").returncode == 0
    status = command("operator", "cluster", "status")
    assert status.returncode == 0 and "\nthe system account has no streams" in status.stdout, status.stdout
    assert "system account" in command("admin", "cluster", "recover", "--accept-loss").stdout

    user = ssl.create_default_context(cafile=made / "shop/ca.pem")
    user.load_cert_chain(made / "shop/cert.pem", made / "shop/key.pem")
    with socket.create_connection((network.address(0), 6222), timeout=30) as plain:
        assert plain.makefile("rb").readline().startswith(b"INFO ")
        with pytest.raises(OSError), user.wrap_socket(plain, server_hostname="node1") as secured:
            secured.recv(1)
    until(lambda: "to the cluster port is closed: TLS handshake failed" in (made / "node1/log").read_text(), "the refusal of a user as a node")


@pytest.mark.chart
async def test_the_rendered_cluster_replicates_and_survives_the_restart_of_a_pod(network, tmp_path, connect):
    objects = render("-f", ROOT / "helm/examples/cluster.yaml")
    hosts = hosts_file(tmp_path, [f"x-thebes-{i}.x-thebes-headless" for i in range(3)])
    pods = [Pod(tmp_path / f"pod{i}", objects, {"thebes-cluster": {"password": "secret"}}, i, network.address(i), network.with_names(host, hosts))
            for i, host in enumerate(network.hosts)]

    def await_readiness():
        until(lambda: all(pod.probe("nats", "readinessProbe") for pod in pods), "the readiness probes", seconds=60, pause=0.05)

    for pod in pods:
        network.undo.callback(pod.end)
        pod.start("nats")
    await_readiness()
    nc = await connect(pods[0])
    js = nc.jetstream(timeout=20)
    await js.add_stream(name="S", subjects=["orders"], num_replicas=3)
    await publish(js, "orders", "first")
    await all_current(nc)
    pods[1].end()
    await publish(js, "orders", "second")
    pods[1].start("nats")
    await asyncio.to_thread(await_readiness)
    await all_current(nc)
    assert await read_all(await connect(pods[1])) == {1: "first", 2: "second"}
