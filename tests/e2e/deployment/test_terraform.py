# SPDX-License-Identifier: Apache-2.0
"""The Terraform module: OpenTofu applies it to a real API server of Kubernetes."""
import json
import os
import shutil
import subprocess

import pytest

from deployment_tools import TOOLS, output, tool
from kube_api import Kubernetes
from support.harness import BUILD, ROOT, until
from support.releases import RELEASE_COMMITS

pytestmark = [pytest.mark.thebes, pytest.mark.chart, pytest.mark.bulk, pytest.mark.timeout(3000), pytest.mark.xdist_group("terraform")]

PREVIOUS_RELEASE = output("bash", "-c", ". scripts/lib.sh; echo $PREVIOUS_RELEASE", cwd=ROOT).strip()
VERSION_0_2 = "0.2.0"  # its chart adds no user, and sets no default for the replicas
OUTPUTS = ("nats_url", "console_url", "websocket_url", "leafnodes_url", "external_urls", "node_ports")


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory):
    with Kubernetes(tmp_path_factory.mktemp("kubernetes")) as made:
        made.start()
        yield made


class Project:
    """A user's folder that calls the module. The providers come from the folder of the tools, not from a registry."""

    def __init__(self, directory, kubernetes):
        self.directory, self.kubernetes = directory, kubernetes
        (directory / "tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{\n    path = "{directory}/plugins"\n  }}\n}}\n')
        for provider in (TOOLS / "plugins").glob("*/hashicorp/*/*/*"):
            _, _, name, version, platform = provider.relative_to(TOOLS / "plugins").parts
            place = directory / "plugins" / self.default_registry() / "hashicorp" / name / version / platform
            place.parent.mkdir(parents=True)
            place.symlink_to(provider)

    def default_registry(self):
        """OpenTofu files providers under the name of its registry."""
        (self.directory / "main.tf.json").write_text(json.dumps({"provider": {"helm": {}}}))
        return self.tofu("providers").split("provider[")[1].split("/")[0]

    def tofu(self, *words, **options):
        environment = {**os.environ, "TF_CLI_CONFIG_FILE": str(self.directory / "tofurc"), "TF_CLI_ARGS": "-no-color", "HOME": str(self.directory)}
        return output(tool("tofu"), *words, cwd=self.directory, env=environment, **options)

    def write(self, **variables):
        config = str(self.kubernetes.config)
        (self.directory / "main.tf.json").write_text(json.dumps({
            "provider": {"helm": {"kubernetes": {"config_path": config}}, "kubernetes": {"config_path": config}},
            "module": {"thebes": {"source": os.path.relpath(ROOT / "terraform", self.directory), **variables}},
            "output": {name: {"value": f"${{module.thebes.{name}}}"} for name in OUTPUTS}}))
        if not (self.directory / ".terraform").exists():
            self.tofu("init")

    def apply(self, **variables):
        """Returns the outputs that are not null, after it has checked that a plan has no changes."""
        self.write(**variables)
        self.tofu("apply", "-auto-approve")
        assert "No changes." in self.tofu("plan", "-detailed-exitcode")
        return {name: found["value"] for name, found in json.loads(self.tofu("output", "-json")).items()}

    def destroy(self, namespace):
        """Returns the names of the volume claims, after it has checked that nothing else is left."""
        self.tofu("destroy", "-auto-approve")
        for resource in ("apps/statefulsets", "services", "configmaps", "secrets", "policy/poddisruptionbudgets", "networking.k8s.io/ingresses"):
            assert self.kubernetes.objects(namespace, resource) == {}
        until(lambda: all(pod["status"]["phase"] != "Running" for pod in self.kubernetes.objects(namespace, "pods").values()), "the end of the pods", pause=0.3)
        return sorted(self.kubernetes.objects(namespace, "persistentvolumeclaims"))


@pytest.fixture
def project(tmp_path, kubernetes):
    return Project(tmp_path, kubernetes)


def test_module_is_formatted():
    output(tool("tofu"), "fmt", "-check", "-diff", ROOT / "terraform")


def test_cluster_with_every_port_is_applied_changed_and_destroyed(project, kubernetes):
    chart = shutil.copytree(ROOT / "helm/thebes", project.directory / "chart")
    ingress = {"enabled": True, "hosts": ["broker.example.com"], "path": "/thebes", "tlsSecretName": "web"}
    variables = {"image": "r.example.com/thebes:1", "name": "broker", "namespace": "all", "nodes": 3, "memory": "1Gi", "service_type": "LoadBalancer",
                 "users_secret": "users", "tls_secret": "tls", "cluster_secret": "nodes", "websocket": True, "leafnodes": True, "chart": str(chart),
                 "apply_file": "stations:\n  orders:\n", "values": [json.dumps({"ingress": ingress, "config": {"nats": {"port": 14222}}})]}
    outputs = project.apply(**variables)
    ports = {port["name"]: port["nodePort"] for port in kubernetes.objects("all", "services")["broker"]["spec"]["ports"]}
    assert outputs == {
        "nats_url": "tls://broker.all.svc:14222", "console_url": "https://broker.all.svc:9000", "websocket_url": "wss://broker.all.svc:8080",
        "leafnodes_url": "tls://broker.all.svc:7422", "node_ports": ports,
        "external_urls": {"nats": "tls://balancer.example.com:14222", "web": "https://broker.example.com/thebes",
                          "websocket": "wss://balancer.example.com:8080", "leafnodes": "tls://balancer.example.com:7422"}}
    assert kubernetes.objects("all", "apps/statefulsets")["broker"]["status"]["readyReplicas"] == 3
    job = kubernetes.objects("all", "batch/jobs")["broker-apply"]
    assert job["status"]["succeeded"] == 1
    servers = {name: pod["metadata"]["uid"] for name, pod in kubernetes.objects("all", "pods").items() if pod["status"]["phase"] == "Running"}

    # Another file is applied by a new Job, and restarts no server.
    project.apply(**{**variables, "apply_file": "stations:\n  invoices:\n"})
    assert kubernetes.objects("all", "configmaps")["broker-apply"]["data"] == {"thebes.yaml": "stations:\n  invoices:\n"}
    assert kubernetes.objects("all", "batch/jobs")["broker-apply"]["metadata"]["uid"] != job["metadata"]["uid"]
    assert servers.items() <= {name: pod["metadata"]["uid"] for name, pod in kubernetes.objects("all", "pods").items()}.items()

    with open(chart / "templates/config-map.yaml", "a") as template:
        template.write("# A change of the chart without a new version.\n")
    assert "1 to change" in project.tofu("plan", "-detailed-exitcode", expect=2)
    assert project.destroy("all") == [f"broker-js-broker-{i}" for i in range(3)]


@pytest.mark.parametrize("version, nodes", [(PREVIOUS_RELEASE, 1), (PREVIOUS_RELEASE, 3), (VERSION_0_2, 3)])
def test_release_of_an_earlier_chart_is_upgraded_and_keeps_its_volumes(project, kubernetes, version, nodes):
    commit = RELEASE_COMMITS[version]
    archive = subprocess.run(["git", "archive", commit, "helm/thebes"], cwd=ROOT, capture_output=True)
    if archive.returncode:
        pytest.skip(f"this clone lacks commit {commit}")
    subprocess.run(["tar", "-x", "-C", project.directory], input=archive.stdout, check=True)
    namespace = f"upgraded-{commit}-{nodes}"

    def uids(resource):
        return {name: found["metadata"]["uid"] for name, found in kubernetes.objects(namespace, resource).items()}

    def versions():
        pods = kubernetes.objects(namespace, "pods").values()
        return [(pod["metadata"]["labels"]["helm.sh/chart"], pod["spec"]["containers"][0]["image"]) for pod in pods]

    outputs = project.apply(image="thebes:old", namespace=namespace, nodes=nodes, console=False, chart=str(project.directory / "helm/thebes"))
    assert outputs == {"nats_url": f"nats://thebes.{namespace}.svc:4222", "external_urls": {}, "node_ports": {}}
    before, old = (uids("persistentvolumeclaims"), uids("apps/statefulsets"), uids("services")), versions()
    assert [image for _, image in old] == ["thebes:old"] * nodes

    choice = {}
    if version == VERSION_0_2:
        project.write(image="thebes:new", namespace=namespace, nodes=nodes)
        assert "config.login=anonymous" in project.tofu("apply", "-auto-approve", expect=1) and versions() == old
        choice = {"login": "admin"}

    outputs = project.apply(image="thebes:new", namespace=namespace, nodes=nodes, **choice)
    assert outputs["console_url"] == f"http://thebes.{namespace}.svc:9000"
    until(lambda: [(chart != old[0][0], image) for chart, image in versions()] == [(True, "thebes:new")] * nodes, "the new pods", seconds=120, pause=0.3)
    assert (uids("persistentvolumeclaims"), uids("apps/statefulsets"), uids("services")) == before
    config = kubernetes.objects(namespace, "configmaps")["thebes-config"]["data"]["nats.conf"]
    assert "default_replicas" not in config
    assert project.destroy(namespace) == [f"thebes-js-thebes-{i}" for i in range(nodes)]


def test_mistakes_are_refused(project, kubernetes):
    for variables, message in (({"nodes": 2}, "Use 1 node, or 3 to 15."), ({"service_type": "NodePort", "login": "anonymous"}, "Set users_secret")):
        project.write(image="thebes:1", **variables)
        assert message in " ".join(project.tofu("plan", expect=1).split())

    kubernetes.job_phase = "Failed"
    try:
        project.write(image="thebes:1", namespace="failing", login="anonymous", apply_file="stations: 1", values=["apply: {merge: {spec: {backoffLimit: 0}}}"])
        assert "job thebes-apply failed" in " ".join(project.tofu("apply", "-auto-approve", expect=1).split())
    finally:
        kubernetes.job_phase = "Succeeded"


def test_the_chart_is_installed_and_upgraded_under_a_quota_and_another_user_id(kubernetes):
    """The quota refuses a pod with a container that has no limits."""
    kubernetes.request("/api/v1/namespaces", "POST", {"metadata": {"name": "quota"}})
    kubernetes.request("/api/v1/namespaces/quota/resourcequotas", "POST", {"metadata": {"name": "all"}, "spec": {"hard": {"limits.cpu": "3", "limits.memory": "3Gi"}}})
    until(lambda: kubernetes.objects("quota", "resourcequotas")["all"]["status"].get("used"), "the quota", seconds=400, pause=0.3)
    values = {"container": {"resources": {"limits": {"cpu": "1", "memory": "1Gi"}}}, "serviceAccount": {"enabled": True},
              "reloader": {"merge": {"resources": {"limits": {"cpu": "100m", "memory": "64Mi"}}}},
              "podTemplate": {"merge": {"spec": {"securityContext": {"runAsUser": 1000680000, "fsGroup": 1000680000}}}}}

    def helm(verb, *words, **options):
        return output(BUILD / "tools/bin/helm", verb, "x", ROOT / "helm/thebes", "--kubeconfig", kubernetes.config, "--namespace", "quota", "-f", "-", *words,
                      input=json.dumps(values), **options)

    helm("install", "--wait")
    helm("upgrade", "--set", "config.merge.max_connections=10")
    kubernetes.job_phase = "Failed"  # so that its pod stays
    try:
        helm("upgrade", "--set", "adminSecret.create=false", expect=1)
    finally:
        kubernetes.job_phase = "Succeeded"
    specs = [pod["spec"] for name, pod in kubernetes.objects("quota", "pods").items() if "-check-" in name]
    assert {(spec["securityContext"]["runAsUser"], spec["serviceAccountName"]) for spec in specs} == {(1000680000, "x-thebes")}
