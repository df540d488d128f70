# SPDX-License-Identifier: Apache-2.0
"""The chart's administrator: the Job that generates the password runs against a real API server, and the pods require that password."""
import base64
import json
import os
import re
import shlex
import socket
import subprocess

import pytest
import websockets

from kube_api import Kubernetes
from support.harness import until
from support.kube_pod import ADMIN_PASSWORD, DIRECT
from test_helm import CHART, TOOLS, notes, one, render, run, template
from test_helm_features import SMALL, make_pod, serve  # noqa: F401
from test_hosts import network  # noqa: F401

pytestmark = [pytest.mark.chart, pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]

COLLECTIONS = {"ServiceAccount": "/api/v1/namespaces/{}/serviceaccounts", "Role": "/apis/rbac.authorization.k8s.io/v1/namespaces/{}/roles",
               "RoleBinding": "/apis/rbac.authorization.k8s.io/v1/namespaces/{}/rolebindings"}
ON = {"enabled": True}


def test_each_rendering_is_the_same():
    assert template() == template() and "kind: Secret" not in template()[1]
    for values in ({"config": {"login": "anonymous"}}, {"config": {"users": {"secretName": "u"}}}, {"adminSecret": {"create": False}}):
        assert render(values=values, hook="admin") == []


class Release:
    """The release x in a namespace of its own."""

    def __init__(self, cluster, namespace):
        self.cluster, self.namespace, self.account = cluster, namespace, cluster.directory / namespace
        cluster.request("/api/v1/namespaces", "POST", {"metadata": {"name": namespace}})
        for made in render("--namespace", namespace, hook="admin"):
            if made["kind"] in COLLECTIONS:
                cluster.request(COLLECTIONS[made["kind"]].format(namespace), "POST", made)
        token = cluster.request(f"/api/v1/namespaces/{namespace}/serviceaccounts/x-thebes-admin/token", "POST", {"spec": {}})
        self.account.mkdir()
        (self.account / "token").write_text(json.loads(token)["status"]["token"])
        (self.account / "ca.crt").write_bytes(cluster.authority.read_bytes())

    def helm(self, verb, *words):
        chart = [] if verb == "uninstall" else [CHART]
        code, out, error = run(TOOLS / "bin/helm", verb, "x", *chart, "--kubeconfig", self.cluster.config, "--namespace", self.namespace, "--no-hooks", *words)
        return code, out + error

    def run_job(self, *options, host="127.0.0.1"):
        """Returns exit code and log of the Job as `helm template` renders it. The API server needs a moment to apply a new Role."""
        (container,) = one(render("--namespace", self.namespace, *options, hook="admin"), "Job")["spec"]["template"]["spec"]["containers"]
        script = container["args"][0].replace(container["volumeMounts"][0]["mountPath"], str(self.account))
        env = {"PATH": os.environ["PATH"], "KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": str(self.cluster.port)}
        attempts = []

        def is_authorised():
            attempts.append(subprocess.run([*container["command"], script], env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
            return "answered 403" not in attempts[-1].stdout

        until(is_authorised, "the permissions of the Job", pause=0.3)
        return attempts[-1].returncode, attempts[-1].stdout

    def await_revision(self):
        until(lambda: self.cluster.objects(self.namespace, "apps/controllerrevisions"), "a revision of the StatefulSet", seconds=400, pause=0.3)

    def password(self):
        secret = self.cluster.objects(self.namespace, "secrets").get("x-thebes-admin")
        return secret and base64.b64decode(secret["data"]["password"]).decode()


@pytest.mark.timeout(1200)
def test_the_job_generates_the_password_once_and_an_upgrade_without_users_needs_a_choice(tmp_path):
    with Kubernetes(tmp_path) as cluster:
        cluster.start("--authorization-mode=RBAC")
        new = Release(cluster, "new")
        assert new.helm("install")[0] == 0  # `kubectl apply` creates the StatefulSet together with the Job
        new.await_revision()
        code, log = new.run_job()
        password = new.password()
        assert code == 0 and re.fullmatch("[0-9a-f]{32}", password) and password not in log, log
        assert new.helm("upgrade", "--set", "config.cluster.enabled=true")[0] == new.run_job("--is-upgrade")[0] == new.helm("uninstall")[0] == 0
        assert new.run_job() == (0, "The secret x-thebes-admin exists, and stays as it is.\n") and new.password() == password

        old = Release(cluster, "old")
        assert old.helm("install", "--set", "config.login=anonymous")[0] == 0
        old.await_revision()
        for code, text in (old.helm("upgrade", "--reset-values"), old.run_job(), old.run_job("--is-upgrade")):
            assert code != 0 and "config.login=admin" in text and "config.login=anonymous" in text and not old.password(), text
        assert old.helm("upgrade", "--set", "config.login=anonymous")[0] == 0
        assert old.run_job("--set", "config.login=admin")[0] == old.helm("upgrade", "--set", "config.login=admin")[0] == 0
        assert old.password() not in (None, password)
        assert old.helm("upgrade", "--reset-values")[0] == old.run_job("--is-upgrade")[0] == 0  # the choice is needed once

        code, log = old.run_job(host="localhost")
        assert code == 1 and "hostname mismatch" in log.lower(), log
        (old.account / "ca.crt").write_bytes((CHART.parents[1] / "tests/wire/certs/ca.pem").read_bytes())
        code, log = old.run_job()
        assert code == 1 and "answered nothing" in log


def answer_to(pod, port, data):
    """Returns all that the server sends before it closes the connection."""
    with socket.create_connection((pod.address, pod.port(port)), timeout=60) as connection:
        connection.sendall(data)
        return connection.makefile("rb").read()


def page(pod, port, path):
    with DIRECT.open(f"http://{pod.address}:{pod.port(port)}{path}", timeout=60) as answer:
        return answer.read().decode()


async def test_the_notes_work_as_printed_and_no_port_admits_a_client_without_the_password(make_pod, make_server, tmp_path):  # noqa: F811
    ports = {name: ON for name in ("web", "websocket", "mqtt", "leafnodes", "gateway")}
    values = {"config": SMALL["config"] | ports, "apply": ON | {"file": "stations:\n  orders:\n"}}
    objects = render(values=values)
    pod = make_pod(objects, {})
    serve(pod)
    printed = [pod.execute("nats", *shlex.split(line)) for line in re.findall(r"kubectl exec .* -- (.*)", notes(tmp_path, values))]
    assert [done.returncode for done in printed] == [0, 0, 0] and printed[-1].stdout == "first job\n", printed
    job = make_pod(objects, {}, host=1, kind="Job")
    assert job.start("apply").wait(120) == 0, job.log("apply")

    hello = b'CONNECT {"verbose":false}\r\nPING\r\n'
    assert b"Authorization Violation" in answer_to(pod, "nats", hello)
    assert answer_to(pod, "mqtt", b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x3c\x00\x01a") == b"\x20\x02\x00\x05"  # CONNACK: not authorised
    async with websockets.connect(f"ws://{pod.address}:{pod.port('websocket')}", proxy=None) as browser:
        await browser.recv()
        await browser.send(hello)
        assert b"Authorization Violation" in await browser.recv()
    with pytest.raises(OSError, match="401"):
        page(pod, "web", "/api/v1/stations")
    spoke = make_server(config=f'leafnodes {{ remotes: [{{ url: "nats://{pod.address}:{pod.port("leafnodes")}" }}] }}')
    until(lambda: "Authorization Violation" in spoke.log_text(), "the refusal of the leaf node", pause=0.05)

    assert "no_password" not in page(pod, "monitor", "/doctor")
    assert ADMIN_PASSWORD not in pod.log("nats") + job.log("apply") + page(pod, "monitor", "/varz") + json.dumps(objects)


def test_each_pod_of_a_cluster_has_the_login_and_a_stranger_cannot_join(make_pod, make_server):  # noqa: F811
    objects = render(values={"config": SMALL["config"] | {"cluster": ON}})
    pods = [make_pod(objects, {}, host) for host in range(3)]
    serve(*pods)
    for pod, words in zip(pods, ("user ls", "cluster status", "--user system cluster finish-upgrade")):
        done = pod.execute("nats", "thebes", *words.split())
        assert done.returncode == 0, done.stderr

    make_server(config=f'server_name: stranger\ncluster {{ name: x-thebes, port: 6222, routes: ["nats://{pods[0].address}:6222"] }}')
    until(lambda: "a node accepts only nodes of its own machine" in pods[0].log("nats"), "the refusal of the route", pause=0.05)
    assert "Route to node stranger is open" not in pods[0].log("nats")
