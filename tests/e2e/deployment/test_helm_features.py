# SPDX-License-Identifier: Apache-2.0
"""The chart's further ports, its Job for `thebes apply`, zones, tiering and streaming: the rendered pods run unchanged, each in a network namespace."""
import asyncio
import json
import re
import shutil

import nats
import pytest
import websockets
import yaml

from deployment_tools import output
from support.harness import ROOT, binary_under_test, eventually, until
from support.kube_pod import DIRECT, Pod
from test_helm import CHART, one, pem, render, template
from test_hosts import hosts_file, network  # noqa: F401

pytestmark = [pytest.mark.chart, pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]

EXAMPLES = ROOT / "helm/examples"
SMALL = {"config": {"merge": {"journal": {"slot_size": "<< 8MB >>"}}}}
USERS = {"thebes-users": {"users.conf": "authorization { users: [ { user: admin, password: first } ] }\n"}}


@pytest.fixture
def make_pod(network, tmp_path):  # noqa: F811
    """make_pod(objects, secrets, host): the service and the pods of the release have the addresses of the first hosts."""
    hosts = hosts_file(tmp_path, [f"x-thebes-{i}.x-thebes-headless" + " x-thebes.prod.svc" * (i == 0) for i in range(3)])
    made = []

    def make(objects, secrets, host=0, kind="StatefulSet"):
        pod = Pod(tmp_path / f"pod{len(made)}", objects, secrets, host, network.address(host), network.with_names(network.hosts[host], hosts), kind)
        network.undo.callback(pod.end)
        made.append(pod)
        return pod

    return make


def serve(*pods):
    servers = [pod.start("nats") for pod in pods]
    for pod, server in zip(pods, servers):
        until(lambda: server.poll() is not None or pod.probe("nats", "readinessProbe"), "the readiness probe", seconds=120, pause=0.05)
        assert server.poll() is None, pod.log("nats")


def thebes(pod, *words, **options):
    return output(binary_under_test(), "--server", pod.url(), "--timeout", "60s", *words, **options)


def service_port(objects, name):
    (port,) = [port for port in one(objects, "Service", "x-thebes")["spec"]["ports"] if port["name"] == name]
    return port["targetPort"]


async def test_browsers_and_leaf_nodes_reach_their_ports(make_pod, make_server, connect):
    objects = render("-f", EXAMPLES / "edge.yaml", values=SMALL)
    pod = make_pod(objects, USERS | {"thebes-leaf": {"password": "second"}, "thebes-leaf-tls": {"tls.crt": pem("server"), "tls.key": pem("server-key")}})
    serve(pod)
    (rule,) = one(objects, "Ingress", "x-thebes-ws")["spec"]["rules"]
    url = f"ws://{pod.address}:{pod.port(service_port(objects, rule['http']['paths'][0]['backend']['service']['port']['name']))}"
    with pytest.raises(websockets.InvalidStatus):
        await websockets.connect(url, origin="https://other.example.com", proxy=None)
    async with websockets.connect(url, origin="https://shop.example.com", proxy=None) as browser:
        await browser.send(b'CONNECT {"user":"admin","pass":"first","verbose":false}\r\nSUB orders 1\r\n')
        remote = f"tls://shop:second@{pod.address}:{pod.port(service_port(objects, 'leafnodes'))}"
        spoke = await connect(make_server(config=f'leafnodes {{ remotes: [{{ url: "{remote}", tls {{ insecure: true }} }}] }}'))

        async def exchange():
            await spoke.publish("orders", b"from the shop")
            try:
                return await asyncio.wait_for(browser.recv(), 0.2)
            except TimeoutError:
                return b""

        await eventually(exchange, lambda received: b"from the shop" in received, "the message of the leaf node")


def test_another_cluster_joins_through_the_service(make_pod, make_server):
    login = {"authorization": {"user": "mesh", "password": "secret"}}
    objects = render("--set", "config.cluster.name=east", "--set-json", f"config.gateway={json.dumps({'enabled': True, 'merge': login})}", values=SMALL)
    pod = make_pod(objects, {})
    serve(pod)
    url = f"nats://mesh:secret@{pod.address}:{pod.port(service_port(objects, 'gateway'))}"
    west = make_server(config=f'gateway {{ name: west, listen: "127.0.0.1:-1", gateways: [{{ name: east, url: "{url}" }}] }}')
    until(lambda: 'Outbound gateway connection to "east"' in west.log_text(), "the connection", pause=0.02)


def test_the_job_waits_for_the_server_and_applies_the_file(make_pod):
    secrets = USERS | {"thebes-passwords": {"admin": "first", "billing": "a second password"}}

    def job_of(**apply):
        objects = render("-f", EXAMPLES / "stations.yaml", *(f"--set-json=apply.{name}={json.dumps(value)}" for name, value in apply.items()), values=SMALL)
        return objects, make_pod(objects, secrets, host=1, kind="Job")

    def stations():
        listed = thebes(server, "--user", "admin", "--password", "first", "export")
        return re.findall(r"^  ([\w-]+):", listed.partition("stations:\n")[2].partition("\nflows")[0], re.M)

    objects, job = job_of()
    for kind, selector in (("Service", lambda spec: spec["selector"]), ("PodDisruptionBudget", lambda spec: spec["selector"]["matchLabels"])):
        assert not selector(one(objects, kind, "x-thebes")["spec"]).items() <= job.labels.items()
    process = job.start("apply")
    until(lambda: "Waiting for x-thebes.prod.svc:4222" in job.log("apply"), "the start of the Job")
    server = make_pod(objects, secrets)
    serve(server)
    assert process.wait(120) == 0, job.log("apply")
    assert stations() == ["big-orders", "orders"]
    thebes(server, "--user", "admin", "--password", "first", "produce", "orders", '{"total": 101}')
    assert thebes(server, "--user", "billing", "--password", "a second password", "consume", "orders", "--group", "billing") == '{"total": 101}\n'

    _, job = job_of(file="stations:\n  orders: {max_age: never-ever}\n")
    assert job.start("apply").wait(120) == 1 and "max_age" in job.log("apply")
    smaller = "flows: {}\nstations:\n  orders: {max_age: 7d}\n"
    for prune, left in ((False, ["big-orders", "orders"]), (True, ["orders"])):
        _, job = job_of(file=smaller, prune=prune)
        assert job.start("apply").wait(120) == 0, job.log("apply")
        assert stations() == left


def test_the_job_verifies_the_server_with_the_authority_of_the_chart(make_pod):
    values = {"config": {"nats": {"tls": {"enabled": True, "secretName": "tls"}}, **SMALL["config"]}, "tlsCA": {"enabled": True, "configMapName": "ca"},
              "apply": {"enabled": True, "configMapName": "mine"}}
    secrets = {"tls": {"tls.crt": pem("server"), "tls.key": pem("server-key")}, "ca": {"ca.crt": pem("ca")}, "mine": {"thebes.yaml": "stations:\n  a:\n"}}
    serve(make_pod(render(values=values), secrets))
    job = make_pod(render(values=values), secrets, kind="Job")
    assert job.start("apply").wait(120) == 1 and "x-thebes.prod.svc" in job.log("apply").split("\n", 1)[1]  # not a name of the certificate
    values["apply"]["env"] = {"THEBES_URL": "tls://localhost:4222"}
    job = make_pod(render(values=values), secrets, kind="Job")
    assert job.start("apply").wait(120) == 0, job.log("apply")


def test_replicas_need_different_zones(make_pod):
    options = ("-f", EXAMPLES / "cluster.yaml", "--set", "config.zones.enabled=true")
    assert "from version 1.35 on" in template(*options, "--kube-version", "1.34.3")[2]
    objects = render(*options, "--kube-version", "1.35.0", values=SMALL)
    pods = [make_pod(objects, {"thebes-cluster": {"password": "secret"}}, host) for host in range(3)]
    assert [spread["topologyKey"] for spread in pods[0].spec["topologySpreadConstraints"]] == ["kubernetes.io/hostname", "topology.kubernetes.io/zone"]
    for pod, zone in zip(pods, ("1", "1", "eu-west-1b")):
        pod.labels["topology.kubernetes.io/zone"] = zone
    serve(*pods)
    for pod, tag in zip(pods, ("zone:1", "zone:1", "zone:eu-west-1b")):
        with DIRECT.open(f"http://{pod.address}:{pod.port('monitor')}/varz", timeout=60) as answer:
            assert json.load(answer)["tags"] == [tag]
    assert "server tag not unique" in thebes(pods[0], "station", "add", "orders", "--replicas", "3", expect=1)


async def test_streaming_answers_under_its_cluster_id_and_tiering_has_its_credentials(make_pod, connect):
    tiering = {"enabled": True, "endpoint": "http://127.0.0.1:8333", "buckets": ["old"], "secretName": "s3"}
    values = {"config": {"streaming": {"enabled": True, "clusterId": "shop"}, "tiering": tiering, **SMALL["config"]}}
    pod = make_pod(render(values=values), {"s3": {"credentials": "[default]\naws_access_key_id = a\naws_secret_access_key = b\n"}})
    serve(pod)
    client = await connect(pod)
    connect_request = b"\x0a\x03ann\x12\x09heartbeat"  # client id and heartbeat inbox, as protobuf
    assert b"_STAN.pub." in (await client.request("_STAN.discover.shop", connect_request, timeout=60)).data
    with pytest.raises(nats.errors.NoRespondersError):
        await client.request("_STAN.discover.test-cluster", connect_request, timeout=60)
    (path,) = re.findall(r'credentials_file: "(.*)"', (pod.volume("config") / "nats.conf").read_text())
    with open(path) as credentials:
        assert "aws_access_key_id" in credentials.read()


def test_the_store_gets_its_keys_from_a_secret(make_pod):
    encryption = {"secretName": "store", "key": "new", "previousKey": "old"}
    config = SMALL["config"] | {"jetstream": SMALL["config"].get("jetstream", {}) | {"encryption": encryption}}
    pod = make_pod(render(values={"config": config}), {"store": {"new": "n" * 32, "old": "o" * 32}})
    serve(pod)
    settings = dict(re.findall(r'(\w+): "(.*)"', (pod.volume("config") / "nats.conf").read_text()))
    assert settings["key_file"].endswith("/new") and settings["prev_key_file"].endswith("/old")
    with open(settings["store_dir"] + "/jetstream/journal/00", "rb") as slot:
        assert slot.read(4) not in (b"TBLK", bytes(4))


def test_the_manuals_values_annotate_the_service_account_and_grant_its_role():
    (example,) = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/operate/aws-roles.md").read_text(), re.S)
    objects = render(values=yaml.safe_load(example))
    account = one(objects, "ServiceAccount")["metadata"]
    assert account["annotations"] == {"eks.amazonaws.com/role-arn": "arn:aws:iam::123456789012:role/thebes"}
    assert one(objects, "StatefulSet")["spec"]["template"]["spec"]["serviceAccountName"] == account["name"]
    assert "shop-archive" in one(objects, "ConfigMap")["data"]["nats.conf"].partition("aws_role_grants")[2]


def test_features_are_enabled_in_a_release_whose_values_lack_their_defaults(tmp_path):
    """With `helm upgrade --reuse-values`, the defaults are those of the old chart."""
    chart = shutil.copytree(CHART, tmp_path / "chart")
    defaults = yaml.safe_load((chart / "values.yaml").read_text())
    del defaults["apply"], defaults["configCheck"], defaults["adminSecret"], defaults["config"]["login"]
    for name in ("websocket", "leafnodes", "gateway"):
        del defaults["config"][name], defaults["container"]["ports"][name], defaults["service"]["ports"][name]
    for name in ("streaming", "tiering", "zones"):
        del defaults["config"][name]
    (chart / "values.yaml").write_text(json.dumps(defaults))
    on = {"enabled": True}
    values = {"apply": on | {"file": "stations:"}, "config": {
        "cluster": on, "zones": on, "streaming": on, "tiering": on | {"endpoint": "e", "buckets": ["b"], "secretName": "s"},
        "websocket": on | {"ingress": on | {"hosts": ["h"]}}, "leafnodes": on | {"tls": on | {"secretName": "t"}}}}
    for given in ({}, values):
        assert render("--kube-version", "1.35.0", values=given, chart=chart) == render("--kube-version", "1.35.0", values=given)
