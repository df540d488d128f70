# SPDX-License-Identifier: Apache-2.0
"""Starts and connections in the surroundings of real deployments: certificates of nodes, IPv6, name servers, init systems."""
import os
import re
import shutil
import subprocess
import sys

import pytest

from support.harness import ROOT, binary_under_test, free_port, until

pytestmark = pytest.mark.thebes

HASH = "$2b$04$K7mjTMTiowqu/k3nB3JJVuelzjElKsyErlw3hktq26BIRpNROgwmm"  # of "second"
SILENT_NAME_SERVER = """import socket, sys
s = socket.socket(type=socket.SOCK_DGRAM)
s.bind(("127.0.0.1", 53))
print("ready", flush=True)
sys.stdin.read()"""


def certificate(directory, name, subject, names):
    """Returns the keys of a tls map with a new certificate. All certificates of a directory have one authority."""
    def new(name, subject, *more):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", subject,
                        "-keyout", f"{name}.key", "-out", f"{name}.pem", *more], cwd=directory, check=True, capture_output=True)

    if not (directory / "ca.pem").exists():
        new("ca", "/CN=ca")
    new(name, subject, "-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName={names}")
    return f'cert_file: "{directory}/{name}.pem", key_file: "{directory}/{name}.key", ca_file: "{directory}/ca.pem", timeout: 30'


def check(tmp_path, text):
    (tmp_path / "checked.conf").write_text(text)
    return subprocess.run([binary_under_test(), "server", "-t", "-c", tmp_path / "checked.conf"], capture_output=True, text=True)


# ---- identities of nodes ----


@pytest.mark.parametrize("user", ["node@localhost", "nodes.example", "O=shop, CN=node"])
def test_only_nodes_whose_certificate_names_the_user_join(make_server, tmp_path, user):
    node = certificate(tmp_path, "node", "/CN=node/O=shop", "IP:127.0.0.1,email:node@localhost,DNS:nodes.example")
    stranger = certificate(tmp_path, "stranger", "/CN=stranger/O=shop", "IP:127.0.0.1,email:stranger@localhost")
    ports = {name: free_port() for name in ("a", "b", "dials", "is_dialed")}

    def start(name, tls, routes):
        addresses = ", ".join(f'"nats://127.0.0.1:{ports[other]}"' for other in routes)
        return make_server(config=f"""server_name: {name}
            cluster {{ name: c, listen: "127.0.0.1:{ports[name]}", routes: [{addresses}], tls {{ {tls}, verify_and_map: true }}
                       authorization {{ user: "{user}" }} }}""")

    start("is_dialed", stranger, [])
    a, b = start("a", node, ["is_dialed"]), start("b", node, ["a"])
    dials = start("dials", stranger, ["a"])
    refusal = "the certificate does not name the user"
    until(lambda: refusal in dials.log_text(), "the refusal of the node that dials")
    until(lambda: re.search(f":{ports['is_dialed']}: .*{refusal}", a.log_text()), "the refusal of the node that is dialed")
    until(lambda: sorted(a.info().get("connect_urls", [])) == sorted(f"127.0.0.1:{n.port}" for n in (a, b)), "a cluster of a and b")


def test_a_user_without_a_password_needs_verify_and_map(tmp_path):
    tls = certificate(tmp_path, "node", "/CN=node", "IP:127.0.0.1")
    done = check(tmp_path, f'cluster {{ listen: "127.0.0.1:-1", tls {{ {tls} }}, authorization {{ user: node }} }}')
    assert done.returncode == 1 and "needs cluster.tls.verify_and_map" in done.stderr


def test_minus_one_is_accepted_where_nats_server_takes_it_for_no_limit(tmp_path):
    done = check(tmp_path, 'max_traced_msg_len: -1\nlogfile_max_num: -1\ncluster { listen: "127.0.0.1:-1", connect_retries: -1 }')
    assert done.returncode == 0, done.stderr


# ---- hosts ----


class Host:
    """Namespaces with their own network, processes, /etc/hosts, and a name server that never answers."""

    def __init__(self, directory):
        self.directory = directory
        self.processes = []
        (directory / "hosts").write_text("::1 localhost\n127.0.0.1 localhost n0.headless n1.headless n1.other a.n1.headless\n")
        (directory / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:30 attempts:5\n")
        (directory / "thebes").symlink_to(binary_under_test().resolve())
        prepare = 'ip link set lo up && mount --bind hosts /etc/hosts && mount --bind resolv.conf /etc/resolv.conf && exec "$0" -c "$1"'
        self.first = subprocess.Popen(["unshare", "--net", "--pid", "--fork", "--mount-proc", "sh", "-c", prepare, sys.executable, SILENT_NAME_SERVER],
                                      cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        spaces = f"/proc/{self.first.pid}/ns"
        self.enter = ["nsenter", f"--net={spaces}/net", f"--mount={spaces}/mnt", f"--pid={spaces}/pid_for_children", f"--wd={directory}"]

    def run(self, *words):
        return subprocess.run([*self.enter, *words], capture_output=True, text=True, timeout=100)

    def start(self, name, config):
        (self.directory / f"{name}.conf").write_text(f"server_name: {name}\n{config}")
        with open(self.directory / f"{name}.log", "wb") as log:
            self.processes.append(subprocess.Popen([*self.enter, "./thebes", "server", "-c", f"{name}.conf"], stdout=log, stderr=log))
        until(lambda: "Server is ready" in self.log(name) or self.processes[-1].poll() is not None, f"the start of {name}")
        assert "Server is ready" in self.log(name), self.log(name)

    def log(self, name):
        return (self.directory / f"{name}.log").read_text()

    def await_route(self, name, other):
        until(lambda: f"Route to node {other} is open" in self.log(name), f"a route from {name} to {other}")

    def end(self):
        """All processes of the namespace end with its first one."""
        self.first.communicate()
        for process in self.processes:
            process.wait()


@pytest.fixture
def host(tmp_path):
    if os.geteuid() != 0 or not shutil.which("ip"):
        pytest.skip("namespaces need root and iproute2")
    made = Host(tmp_path)
    is_ready = made.first.stdout.readline() == b"ready\n"
    if is_ready:
        yield made
    made.end()
    if not is_ready:
        pytest.skip("namespaces are not permitted")


def test_a_cluster_runs_on_a_host_with_only_ipv6(host):
    done = host.run("sh", "-c", "ip link add eth0 type veth peer name far0 && ip addr add fd00:77::2/64 dev eth0 nodad && ip link set eth0 up")
    if done.returncode:
        pytest.skip(f"no IPv6: {done.stderr}")
    host.start("n0", "port: 4000\nhttp_port: 8000\ncluster { port: 6000 }")
    host.start("n1", 'listen: "localhost:4001"\ncluster { listen: "127.0.0.1:6001", routes: ["nats://n0.headless:6000"] }')
    host.start("n2", 'listen: "[::]:4002"\ncluster { port: 6002, routes: ["nats://[::1]:6000"] }')
    host.await_route("n0", "n1")
    host.await_route("n0", "n2")
    for address in ("[fd00:77::2]:4000", "127.0.0.1:4000", "127.0.0.1:4001", "[::1]:4002"):
        assert (done := host.run("./thebes", "pub", "a", "b", "--timeout", "30s", "-s", f"nats://{address}")).returncode == 0, done.stderr


def test_a_silent_name_server_delays_neither_logins_nor_other_routes(host):
    silent = ", ".join(f'"nats://down{number}.test:6000"' for number in range(4))
    host.start("n0", f"""port: 4000
        authorization {{ users: [{{ user: shop, password: "{HASH}" }}], timeout: 30 }}
        cluster {{ port: 6000, routes: [{silent}, "nats://n1.headless:6001"] }}""")
    host.start("n1", "port: 4001\ncluster { port: 6001 }")
    assert (done := host.run("./thebes", "pub", "a", "b", "--timeout", "30s", "-s", "nats://shop:second@127.0.0.1:4000")).returncode == 0, done.stderr
    host.await_route("n0", "n1")


def test_a_wildcard_before_one_label_matches_the_hosts_of_that_domain_only(host, tmp_path):
    tls = certificate(tmp_path, "node", "/CN=nodes", "DNS:*.headless")
    host.start("n1", f"port: 4001\ntls {{ {tls} }}\ncluster {{ port: 6001, tls {{ {tls} }} }}")
    host.start("stray", f'port: 4002\ncluster {{ port: 6002, tls {{ {tls} }}, routes: ["nats://n1.other:6001", "nats://a.n1.headless:6001"] }}')
    host.start("n0", f'port: 4000\ncluster {{ port: 6000, tls {{ {tls} }}, routes: ["nats://N1.headless:6001"] }}')
    host.await_route("n1", "n0")
    for name, is_accepted in (("n1.headless", True), ("n1.other", False), ("a.n1.headless", False)):
        done = host.run("./thebes", "pub", "a", "b", "--timeout", "30s", "--tlscacert", "ca.pem", "-s", f"tls://{name}:4001")
        assert (done.returncode == 0) == is_accepted, done.stderr
        until(lambda: is_accepted or f"{name}:6001: TLS handshake failed" in host.log("stray"), f"the refusal of {name}")


def test_a_signal_with_an_empty_pid_reaches_no_server(host):
    host.start("n0", "port: 4000")
    for signal in ("ldm", "stop", "reload"):
        done = host.run("./thebes", "server", "--signal", f"{signal}=")
        assert done.returncode == 1 and "no signal was sent" in done.stderr
    assert host.run("./thebes", "server", "--signal", "term").returncode == 0  # it was there to be found
    assert host.processes[0].wait(30) == 0


def test_the_image_works_in_its_volume_where_the_default_store_is(tmp_path):
    image = (ROOT / "Dockerfile").read_text().split("\nFROM ")[-1]
    assert re.findall(r"(?m)^WORKDIR (\S+)$", image) == re.findall(r"(?m)^VOLUME (\S+)$", image) == ["/data"]
    with subprocess.Popen([binary_under_test().resolve(), "server", "-js", "-a", "127.0.0.1", "-p", "-1"], cwd=tmp_path) as server:
        try:
            until((tmp_path / "thebes-data/jetstream").exists, "the store in the working directory")
        finally:
            server.kill()
