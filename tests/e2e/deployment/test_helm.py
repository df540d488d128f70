# SPDX-License-Identifier: Apache-2.0
"""The Helm chart: Kubernetes accepts what it renders, and the rendered containers run with the binary under test."""
import asyncio
import contextlib
import functools
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import tempfile
import urllib.request
from pathlib import Path

import nats
import pytest
import yaml

from support.harness import BUILD, ROOT, binary_under_test, eventually, free_port, until
from support.kube_pod import Pod
from support.replicas import publish

pytestmark = [pytest.mark.costly, pytest.mark.chart, pytest.mark.thebes, pytest.mark.jetstream]

CHART = ROOT / "helm/thebes"
EXAMPLES = sorted((ROOT / "helm/examples").glob("*.yaml"))
TOOLS = BUILD / "tools"
SCHEMAS = TOOLS / "kube-schemas/{{.ResourceKind}}{{.KindSuffix}}.json"
CERTS = ROOT / "tests/wire/certs"


def pem(name):
    return (CERTS / f"{name}.pem").read_text()


def run(*words, input=None):
    done = subprocess.run([str(w) for w in words], input=input, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout, done.stderr


def template(*options, values=None, chart=CHART):
    """Returns exit code, rendered text and error for a release named `x`."""
    return run(TOOLS / "bin/helm", "template", "x", chart, "--namespace", "prod", "-f", "-", *options, input=json.dumps(values or {}))


def render(*options, values=None, chart=CHART, hook=None):
    """Returns the objects of the release, or those of an earlier hook, by their component: `admin` or `check`."""
    code, text, error = template(*options, values=values, chart=chart)
    assert code == 0, error
    return [o for o in yaml.safe_load_all(text) if o and hook == earlier_hook(o.get("metadata", {}))]


def earlier_hook(metadata):
    is_earlier = "pre-upgrade" in metadata.get("annotations", {}).get("helm.sh/hook", "")
    return metadata["labels"]["app.kubernetes.io/component"] if is_earlier else None


def one(objects, kind, name=None):
    (found,) = [o for o in objects if o["kind"] == kind and name in (None, o["metadata"]["name"])]
    return found


# ---- rendered objects ----


@pytest.mark.parametrize("example", [None, *EXAMPLES], ids=lambda path: path.stem if path else "defaults")
def test_kubernetes_accepts_the_objects(example):
    options = ["-f", example] if example else []
    code, out, error = run(TOOLS / "bin/helm", "lint", "--strict", CHART, *options)
    assert code == 0 and "0 chart(s) failed" in out, out + error
    code, text, error = template(*options)
    assert code == 0, error
    code, out, error = run(TOOLS / "bin/kubeconform", "-strict", "-summary", "-schema-location", SCHEMAS, input=text)
    assert code == 0 and "Invalid: 0, Errors: 0, Skipped: 0" in out, out + error


def test_the_check_notices_a_wrong_field():
    code, text, _ = template(values={"podTemplate": {"merge": {"spec": {"terminationGrace": 5}}}})
    assert code == 0
    code, out, _ = run(TOOLS / "bin/kubeconform", "-strict", "-schema-location", SCHEMAS, input=text)
    assert code == 1 and "'terminationGrace' not allowed" in out


def test_the_pod_monitor_selects_the_monitoring_port_of_the_pods():
    assert "PodMonitor" not in [o["kind"] for o in render()]
    objects = render(values={"podMonitor": {"enabled": True, "interval": "15s", "merge": {"metadata": {"labels": {"release": "p"}}}}})
    monitor, pod = one(objects, "PodMonitor"), one(objects, "StatefulSet")["spec"]["template"]
    assert monitor["metadata"]["labels"]["release"] == "p" and monitor["spec"]["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
    assert monitor["spec"]["podMetricsEndpoints"] == [{"port": "monitor", "path": "/metrics", "interval": "15s", "params": {"prefix": ["nats"]}}]
    assert "monitor" in [port["name"] for port in pod["spec"]["containers"][0]["ports"]]


def test_version_is_that_of_the_project():
    version = subprocess.run([binary_under_test(), "version"], capture_output=True, text=True, check=True).stdout.split()[1].removeprefix("v")
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["appVersion"] == chart["version"] == version


@pytest.mark.parametrize("values, image", [
    ({}, "thebes:{version}"),
    ({"tag": "2"}, "thebes:2"),
    ({"registry": "r.io", "digest": "sha256:ab"}, "r.io/thebes@sha256:ab"),
    ({"fullImageName": "other/thebes:3"}, "other/thebes:3"),
])
def test_image(values, image):
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    pod = one(render(values={"container": {"image": values}}), "StatefulSet")["spec"]["template"]["spec"]
    assert {c["image"] for c in pod["containers"]} == {image.format(version=version)}


def test_merge():
    """Maps are merged key by key, lists are replaced, and null removes a key."""
    merge = {"metadata": {"labels": None, "annotations": {"a": "b"}}, "spec": {"ports": [{"port": 1}], "selector": {"more": "c"}}}
    made, plain = (one(render(values={"service": {"merge": m}}), "Service", "x-thebes") for m in (merge, {}))
    assert made["metadata"] == {"name": "x-thebes", "annotations": {"a": "b"}}
    assert made["spec"] == {"ports": [{"port": 1}], "selector": {**plain["spec"]["selector"], "more": "c"}}


DATA = {"a": 1, "l": [1, 2]}


@pytest.mark.parametrize("patch, result", [
    ([("add", "/data/l/-", 3), ("add", "/data/l/0", 0)], {"a": 1, "l": [0, 1, 2, 3]}),
    ([("remove", "/data/l/0"), ("remove", "/data/a")], {"l": [2]}),
    ([("replace", "/data/a", {"x~/y": [[1]]}), ("add", "/data/a/x~0~1y/0/1", 2)], {"a": {"x~/y": [[1, 2]]}, "l": [1, 2]}),
    ([("remove", "/data/b")], 'patch: remove /data/b: there is no "b"'),
    ([("add", "/data/b/c", 1)], 'patch: add /data/b/c: there is no "b"'),
    ([("replace", "/data/l/2", 1)], 'patch: replace /data/l/2: the list has 2 items, there is no "2"'),
    ([("add", "/data/l/3", 1)], 'the list has 2 items, there is no "3"'),
    ([("add", "/data/a/b", 1)], 'there is nothing in "b"'),
])
def test_patch(patch, result):
    patch = [dict(zip(("op", "path", "value"), change)) for change in [("replace", "/data", DATA), *patch]]
    values = {"configMap": {"patch": patch}}
    if isinstance(result, str):
        code, _, error = template(values=values)
        assert code != 0 and result in error, error
    else:
        assert one(render(values=values), "ConfigMap")["data"] == result


@pytest.mark.parametrize("values, messages", [
    ({"config": {"cluster": {"enabled": True, "replicas": 2}, "profiling": {"enabled": True}}, "natsBox": {"enabled": True}},
     ["config.cluster.replicas: a cluster has at least 3 nodes.", "config.profiling.enabled: ", "natsBox.enabled: "]),
    ({"config": {"cluster": {"enabled": True, "tls": {"enabled": True}, "routeURLs": {"user": "u"}}}}, ["cluster.tls.enabled: needs", "cluster.routeURLs"]),
    ({"promExporter": {"enabled": True}}, ["promExporter.enabled: the server has /metrics itself"]),
    ({"podMonitor": {"enabled": True}, "config": {"monitor": {"enabled": False}}}, ["podMonitor.enabled: needs config.monitor.enabled"]),
    ({"ingress": {"enabled": True, "hosts": ["a.example.com"]}}, ["ingress.enabled: needs"]),
    ({"config": {"web": {"enabled": True, "tls": {"enabled": True}}}}, ["config.web.tls.enabled: needs"]),
    ({"config": {"leafnodes": {"enabled": True, "tls": {"enabled": True}}, "websocket": {"enabled": True, "ingress": {"enabled": True}}},
      "apply": {"enabled": True}, "service": {"enabled": False}},
     ["config.leafnodes.tls.enabled: needs", "config.websocket.ingress.enabled: needs", "needs either apply.file", "apply.enabled: needs config.jetstream"]),
    ({"config": {"tiering": {"enabled": True}, "zones": {"enabled": True}, "streaming": {"enabled": True}, "jetstream": {"enabled": False}}},
     ["tiering.enabled: needs config.tiering.endpoint", "zones.enabled: needs config.cluster", "streaming.enabled: needs config.jetstream"]),
    ({"config": {"monitor": {"tls": {"enabled": True}}}}, ["config.monitor.tls.enabled: "]),
    ({"config": {"nats": {"tls": {"enabled": True}}}}, ["config.nats.tls.enabled: needs config.nats.tls.secretName"]),
    ({"container": {"env": {"GOMEMLIMIT": "1GiB"}}}, ["container.env.GOMEMLIMIT: ", "config.merge.memory_budget"]),
    ({"container": {"image": {"repository": "nats"}}}, ["container.image.repository: "]),
    ({"extraResources": [{"kind": "Secret"}]}, ["extraResources: "]),
    ({"service": {"merge": {"metadata": {"$tplYaml": "a: b"}}}}, ["$tplYaml"]),
    ({"config": {"login": "none"}}, ["login"]),
    ({"config": {"merge": {"accounts": {"$SYS": {"users": [{"user": "admin", "password": "b"}]}}}}}, ["the chart adds the user admin"]),
    ({"config": {"nats": {"tls": {"enabled": True, "secretName": "t", "merge": {"verify": True}}}, "mqtt": {"enabled": True}}},
     ["config.mqtt.enabled: needs a login"]),
    ({"replicaCount": 3}, ["replicaCount"]),
    ({"config": {"cluster": {"enable": True, "replica": 5, "tls": {"enabld": True}}}}, ["enable", "replica", "enabld"]),
    ({"config": {"jetstream": {"fileStore": {"pvc": {"size": "10GB"}}}}}, ["fileStore.pvc.size: expected a quantity"]),
    ({"config": {"jetstream": {"memoryStore": {"enabled": True, "maxSize": "1 Gi"}}}}, ["memoryStore.maxSize: expected a size"]),
    ({"config": {"jetstream": {"journal": {"pvc": {"enabled": True, "size": "1GB"}}, "fileStore": {"pvc": {"enabled": False}}}}},
     ["journal.pvc.size: expected a quantity", "journal.pvc.enabled: needs"]),
    ({"config": {"jetstream": {"fileStore": {"size": "1Gi"}}}}, ["size", "config"]),
    ({"config": {"nats": {"port": "4222"}}}, ["port", "integer"]),
    ({"statefulSet": {"patch": [{"op": "move", "from": "/a", "path": "/b"}]}}, ["statefulSet", "op"]),
])
def test_values_without_effect_are_rejected(values, messages):
    code, _, error = template(values=values)
    assert code != 0 and all(m in error for m in messages), error


def test_values_of_the_nats_chart_may_stay_switched_off():
    off = {"enabled": False, "port": 1}
    config = {name: off for name in ("cluster", "gateway", "leafnodes", "websocket", "mqtt", "resolver", "profiling")}
    values = {"config": config, "natsBox": off, "promExporter": off, "extraResources": [], "reloader": {"image": None},
              "container": {"image": {"tag": None}, "ports": {"mqtt": {}}}, "service": {"ports": {"leafnodes": {"enabled": True}}}}
    assert render(values=values) == render()


def test_mqtt_gets_its_map_and_its_port():
    objects = render(values={"config": {"mqtt": {"enabled": True, "merge": {"stream_replicas": 3}}}})
    assert 1883 in [port["containerPort"] for port in one(objects, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]["ports"]]
    assert "mqtt" in [port["name"] for port in one(objects, "Service", "x-thebes")["spec"]["ports"]]
    assert any("stream_replicas" in text for o in objects if o["kind"] == "ConfigMap" for text in o["data"].values())


def test_revocation_lists_go_to_the_ports_that_verify():
    tls = {"enabled": True, "secretName": "own"}
    ports = {"nats": {"tls": tls}, "mqtt": {"enabled": True, "tls": {**tls, "merge": {"verify": True}}}, "gateway": {"enabled": True, "tls": tls}, "cluster": {"enabled": True, "tls": tls}}
    objects = render(values={"tlsCA": {"enabled": True, "secretName": "ca", "crlKey": "ca.crl"}, "config": ports})
    assert sum(text.count("/etc/nats-ca-cert/ca.crl") for o in objects if o["kind"] == "ConfigMap" for text in o["data"].values()) == 3


def config_keys():
    """Yields the path of each plain key of the file's fixed maps in docs/reference/config.md, and whether a running server applies a change."""
    for section in (ROOT / "docs/reference/config.md").read_text().split("\n## ")[1:]:
        title = section.partition("\n")[0].strip("`")
        if title != "Top level" and (not re.fullmatch(r"[a-z_.]+", title) or title.startswith("permissions")):
            continue
        for names, kind, reload in re.findall(r"^\| (`.*?`) \| (.*?) \|.*?\|.*?\| (yes)? ?\| ", section, re.M):
            if not re.search(r"(^|or a |a )map\b", kind) or kind.startswith("a map of"):
                for key in re.findall(r"`(\w+)`", names):
                    yield (*([] if title == "Top level" else title.split(".")), key), reload == "yes"


def nested(paths, value):
    made = {}
    for *maps, key in paths:
        functools.reduce(lambda inner, name: inner.setdefault(name, {}), maps, made)[key] = value
    return made


def test_pod_is_replaced_for_exactly_the_keys_that_cannot_be_reloaded(tmp_path):
    """A copy of the chart prints the text of the checksum for many values in one run."""
    keys = dict(config_keys())
    assert len(keys) > 300 and keys["accounts",] and not keys["history", "max_memory"] and not keys["authorization", "auth_callout", "issuer"]
    chart = shutil.copytree(CHART, tmp_path / "chart")
    (chart / "cases.json").write_text(json.dumps([nested([path], value) for path in keys for value in ("first", "second")]))
    (chart / "templates/sums.yaml").write_text("""kind: Sums
sums:
{{- $reloadable := include "thebes.reloadable" . | fromYaml }}
{{- range .Files.Get "cases.json" | fromJsonArray }}
  - {{ include "thebes.fixedMembers" (list . $reloadable) | quote }}
{{- end }}""")
    (sums,) = [o["sums"] for o in render(chart=chart) if o["kind"] == "Sums"]
    assert {path: first == second for path, first, second in zip(keys, sums[::2], sums[1::2])} == keys


@pytest.mark.parametrize("merge, is_replaced", [
    ({"max_payload": 2000000, "scrub": {"rate": 1000}, "authorization": {"timeout": 3}, "jetstream": {"max_file_store": 1000}}, False),
    ({"history": {"max_memory": 1000000}}, True),
    ({"History": {"Max_Memory": 1000000}}, True),
    ({"streaming": {"store_limits": {"max_msgs": 1}}}, True),  # the map enables it
    ({"A_VARIABLE": 4}, True),
    ({"more$include": "more.conf"}, True)])
def test_the_checksum_of_the_pod_follows_these_keys(merge, is_replaced):
    def annotations(merge):
        return one(render(values={"config": {"merge": merge}}), "StatefulSet")["spec"]["template"]["metadata"]["annotations"]

    assert (annotations(merge) != annotations({})) == is_replaced


def notes(tmp_path, values):
    """Returns the text that `helm install` prints. Helm prints it only with a cluster, so a copy of the chart puts it into an object."""
    chart = tmp_path / "chart"
    shutil.copytree(CHART, chart, dirs_exist_ok=True)
    text = (CHART / "templates/NOTES.txt").read_text()
    (chart / "templates/notes.yaml").write_text('{{ define "notes" }}' + text + '{{ end }}{{ dict "kind" "Notes" "text" (include "notes" .) | toYaml }}')
    (found,) = [o for o in render(values=values, chart=chart) if o["kind"] == "Notes"]
    return found["text"]


def test_notes(tmp_path):
    text = notes(tmp_path, {})
    assert "nats://x-thebes.prod.svc:4222" in text and "kubectl exec -i -n prod x-thebes-0 -c nats -- thebes queue add jobs" in text
    assert "kubectl get secret -n prod x-thebes-admin -o" in text and "Warning" not in text and "Add --server" not in text
    text = notes(tmp_path, {"config": {"login": "anonymous"}})
    assert "Warning: every client may read and write everything." in text and "x-thebes-admin" not in text
    secured = {"config": {"nats": {"tls": {"enabled": True, "secretName": "t"}}, "users": {"secretName": "u"},
                          "jetstream": {"fileStore": {"pvc": {"enabled": False}}}}}
    text = notes(tmp_path, secured)
    assert "tls://x-thebes.prod.svc:4222" in text and "Warning: every client" not in text and "no volume claim" in text and "Add --server" in text


@pytest.mark.parametrize("cluster, pods, warns", [
    ({}, 1, False), ({"replicas": 3}, 1, True), ({"enabled": False, "replicas": 5}, 1, True),
    ({"enabled": False, "replicas": 3}, 1, False), ({"replicas": 1}, 1, False),
    ({"enabled": True}, 3, False), ({"enabled": True, "replicas": 5}, 5, False)])
def test_replicas_without_a_cluster_render_with_a_warning(tmp_path, cluster, pods, warns):
    values, warning = {"config": {"cluster": cluster}}, "but config.cluster.enabled is not true"
    assert one(render(values=values), "StatefulSet")["spec"]["replicas"] == pods
    assert (warning in template(values=values)[1]) == (warning in notes(tmp_path, values)) == warns


USERS = {"users": [{"user": "a", "password": "b"}]}


@pytest.mark.parametrize("config, is_open", [
    ({"merge": {"max_payload": 1024, "authorization": {"timeout": 3}, "limits$include": "limits.conf"}}, True),
    ({"patch": [{"op": "add", "path": "/debug", "value": True}]}, True),
    ({"merge": {"accounts": {"SYS": USERS}, "system_account": "SYS"}}, True),
    ({"merge": {"accounts": {"A": USERS}, "no_auth_user": "a"}}, True),
    ({"merge": {"accounts": {"A": USERS}}}, False),
    ({"merge": {"operator": "operator.jwt"}}, False),
    ({"patch": [{"op": "add", "path": "/authorization", "value": {"token": "t"}}]}, False)])
def test_the_chart_adds_its_user_or_warns_unless_the_configuration_requires_a_login(tmp_path, config, is_open):
    assert ("Warning: every client" in notes(tmp_path, {"config": config | {"login": "anonymous"}})) == is_open
    has_admin = "THEBES_ADMIN_PASSWORD" in one(render(values={"config": config}), "ConfigMap")["data"]["nats.conf"]
    assert has_admin == (is_open and "no_auth_user" not in config.get("merge", {}))


def test_default_replicas_are_set_only_on_request():
    def default(*options, **cluster):
        objects = render(*options, values={"config": {"cluster": cluster}})
        return re.findall(r"default_replicas: (\d)", one(objects, "ConfigMap")["data"]["nats.conf"])
    assert default() == default(enabled=True) == default("--is-upgrade", enabled=True) == []
    assert default(enabled=True, defaultReplicas=1) == ["1"]


def test_pod_monitor_can_leave_out_series():
    monitor = one(render(values={"podMonitor": {"enabled": True, "groups": False}}), "PodMonitor")
    assert monitor["spec"]["podMetricsEndpoints"][0]["params"] == {"prefix": ["nats"], "groups": ["false"]}


# ---- the rendered containers ----


@pytest.fixture
def make_pod(tmp_path):
    """make_pod(values, example=None, secrets={}): starts the server of the rendered pod on free ports, and waits for its startup probe."""
    made = []

    def make(values=None, example=None, secrets=None):
        loopback = {"config": {"nats": {"port": free_port()}, "monitor": {"port": free_port()}, "merge": {"host": "127.0.0.1"}}}
        (tmp_path / "ports.yaml").write_text(json.dumps(loopback))
        options = ["-f", example] if example else []
        pod = Pod(tmp_path / f"pod{len(made)}", render(*options, "-f", tmp_path / "ports.yaml", values=values), secrets or {})
        made.append(pod)
        server = pod.start("nats")
        until(lambda: pod.probe("nats", "startupProbe") or server.poll() is not None, "the startup probe")
        assert server.poll() is None, pod.log("nats")
        return pod

    yield make
    for pod in made:
        pod.end()


def varz(pod):
    with urllib.request.urlopen(f"http://127.0.0.1:{pod.port('monitor')}/varz", timeout=10) as answer:
        return json.load(answer)


def files_written(pid):
    """Returns the files that a process has open for writing, without sockets and pipes."""
    found = set()
    for fd in Path(f"/proc/{pid}/fd").iterdir():
        flags = re.search(r"^flags:\s+(\d+)", Path(f"/proc/{pid}/fdinfo/{fd.name}").read_text(), re.M)[1]
        if int(flags, 8) & os.O_ACCMODE != os.O_RDONLY and str(target := fd.readlink()).startswith("/") and target.is_file():
            found.add(target)
    return found


async def test_defaults_run_and_stop_within_the_grace_period(make_pod, connect):
    pod = make_pod()
    assert pod.probe("nats", "readinessProbe") and pod.probe("nats", "livenessProbe")
    state = varz(pod)
    assert (state["server_name"], state["jetstream"]["config"]["max_storage"]) == ("x-thebes-0", 10 * 2**30)
    client = await connect(pod)
    js = client.jetstream()
    await js.add_stream(name="ORDERS", subjects=["orders"])
    await js.publish("orders", b"first order")
    (message,) = await (await js.pull_subscribe("orders", "billing")).fetch(1)
    assert message.data == b"first order"
    await message.ack()

    server = pod.processes["nats"]
    written = files_written(server.pid) - {pod.directory / "nats.log"}  # the root file system is read-only
    assert written and all(path.is_relative_to(pod.directory / "volumes") for path in written), written

    ended = asyncio.create_task(asyncio.to_thread(pod.terminate, "nats"))
    await eventually(lambda: asyncio.to_thread(pod.probe, "nats", "readinessProbe"), lambda ready: not ready, "the pod is not ready any more")
    await js.publish("orders", b"second order")  # clients have time to leave
    assert await ended == 0
    assert client.is_closed or not client.is_connected

    pod.start("nats")
    until(lambda: pod.probe("nats", "startupProbe"), "the second start")
    state = await (await connect(pod)).jetstream().stream_info("ORDERS")
    assert state.state.messages == 2


USERS = "authorization {{ users: [ {{ user: orders, password: {} }} ] }}\n"
HASH = "$2b$04$K7mjTMTiowqu/k3nB3JJVuelzjElKsyErlw3hktq26BIRpNROgwmm"  # of "second"


async def test_tls_and_users_are_reloaded(make_pod, connect):
    secrets = {"thebes-tls": {"tls.crt": pem("server"), "tls.key": pem("server-key")}, "thebes-users": {"users.conf": USERS.format("first")}}
    pod = make_pod(example=ROOT / "helm/examples/tls-and-users.yaml", secrets=secrets)
    tls = ssl.create_default_context(cafile=CERTS / "ca.pem")

    async def may_connect(password):
        """Returns the server's certificate if the password is accepted."""
        try:
            client = await connect(pod, tls=tls, tls_hostname="localhost", user="orders", password=password)
            return client._transport._io_writer.get_extra_info("ssl_object").getpeercert()
        except nats.errors.Error as error:
            assert "authorization violation" in str(error).lower(), error
            return None

    assert await may_connect("first") and not await may_connect("second")
    loop = pod.containers["reloader"]["args"]
    assert "sleep 5" in loop[0]
    loop[0] = loop[0].replace("sleep 5", "sleep 0.2")
    pod.start("reloader")
    await eventually(lambda: asyncio.to_thread(pod.log, "nats"), lambda log: "Reloaded server configuration" in log, "the first reload")
    pod.update("thebes-users", {"users.conf": USERS.format(HASH)})
    await eventually(lambda: may_connect("second"), bool, "the new password", pause=0.1)
    assert not await may_connect("first")
    before = await may_connect("second")
    pod.update("thebes-tls", {"tls.crt": pem("server2"), "tls.key": pem("server2-key")})
    await eventually(lambda: may_connect("second"), lambda certificate: certificate != before, "the new certificate", pause=0.1)
    await asyncio.sleep(1)
    assert pod.log("nats").count("Reloaded server configuration") == 3  # only after a change
    pod.update("thebes-users", {"users.conf": USERS.format("third") + "io_threads: 1"})
    await eventually(lambda: asyncio.to_thread(pod.log, "reloader"), lambda log: "not supported for io_threads" in log, "the rejection")
    pod.update("thebes-users", {"users.conf": USERS.format("third")})
    await eventually(lambda: may_connect("third"), bool, "the corrected file", pause=0.1)


@pytest.mark.parametrize("merge, users, error", [
    ({}, USERS.format("first"), None),
    ({"max_paylod": 1}, USERS.format("first"), "max_paylod"),
    ({}, USERS.format("first") + "authorization {", "users.conf")])
def test_a_job_checks_the_new_configuration_before_an_upgrade(tmp_path, merge, users, error):
    values = {"config": {"merge": merge | {"max_connections": "<< $LIMIT >>"}}, "container": {"env": {"LIMIT": "10"}}}
    objects = render("-f", ROOT / "helm/examples/tls-and-users.yaml", values=values, hook="check")
    pod = Pod(tmp_path, objects, {"thebes-tls": {"tls.crt": pem("server"), "tls.key": pem("server-key")}, "thebes-users": {"users.conf": users}}, kind="Job")
    assert pod.start("check").wait(60) == (1 if error else 0) and (error or "is valid") in pod.log("check")
    assert pod.labels["app.kubernetes.io/component"] == "check"
    assert render(values={"configCheck": {"enabled": False}}, hook="check") == []


def test_the_job_that_checks_is_admitted_and_placed_like_the_server():
    anywhere = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "pool", "operator": "Exists"}]}]}}
    apart = {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "kubernetes.io/hostname", "labelSelector": {}}]}
    spec = {"affinity": {"nodeAffinity": anywhere, "podAntiAffinity": apart}, "priorityClassName": "high", "serviceAccountName": "own", "runtimeClassName": "safe"}
    values = {"container": {"resources": {"limits": {"memory": "1Gi"}}},
              "podTemplate": {"merge": {"metadata": {"annotations": {"a": "b"}, "labels": {"team": "c"}}, "spec": spec}}}
    job = one(render(values=values, hook="check"), "Job")["spec"]["template"]
    assert job["metadata"]["annotations"] == {"a": "b"} and job["metadata"]["labels"]["team"] == "c"
    assert {key: job["spec"][key] for key in spec} == spec | {"affinity": {"nodeAffinity": anywhere, "podAntiAffinity": {}}}
    (container,) = job["spec"]["containers"]
    assert container["resources"] == values["container"]["resources"] and not {"ports", "lifecycle", "livenessProbe"} & set(container)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to change the user")
def test_the_reloader_sees_changes_under_another_user_id():
    """As in the image, that user may not enter the working directory. The program that would send the signal only prints."""
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        root.chmod(0o755)
        (root / "data").mkdir(0o700)
        pod = Pod(root / "pod", render(), {})
        (root / "thebes").write_text("#!/bin/sh\necho reload\n")
        (root / "thebes").chmod(0o755)
        script = pod.here(pod.containers["reloader"]["args"][0]).replace("sleep 5", "sleep 0.1")
        with subprocess.Popen(["bash", "-c", script], cwd=root / "data", user=1000680000, group=0, extra_groups=[], text=True,
                              env={"PATH": f"{root}:/usr/bin:/bin"}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as reloader:
            try:
                assert reloader.stdout.readline() == "reload\n"
                pod.update("x-thebes-config", {"nats.conf": "max_payload: 1KB"})
                assert reloader.stdout.readline() == "reload\n"
            finally:
                reloader.kill()


async def test_changed_configuration_runs(make_pod, connect):
    """With the example that changes every object: accounts, limits, and a password from an environment variable."""
    secrets = {"broker-tls": {"tls.crt": pem("server"), "tls.key": pem("server-key")}, "company-ca": {"ca.crt": pem("ca")},
               "broker-passwords": {"orders": '"12 34#"'}}
    pod = make_pod(example=ROOT / "helm/examples/changed.yaml", secrets=secrets)
    options = {"tls": ssl.create_default_context(cafile=CERTS / "ca.pem"), "tls_hostname": "localhost", "password": "12 34#"}
    js = (await connect(pod, user="orders", **options)).jetstream()
    await js.add_stream(name="ORDERS", subjects=["orders"])
    await js.publish("orders", b"")
    assert (await js.account_info()).streams == 1
    reader = await connect(pod, user="reader", **options)
    with pytest.raises(nats.errors.TimeoutError):
        await reader.request("orders", b"", timeout=0.2)  # may not publish
    limits = varz(pod)["jetstream"]["config"]
    assert (limits["max_memory"], limits["max_storage"]) == (64 * 2**20, 20 * 2**30)


def test_the_ingress_leads_to_the_console(make_pod, tmp_path):
    port = free_port()
    values = {"config": {"web": {"enabled": True, "port": port, "allowAnonymous": True, "merge": {"listen": f"127.0.0.1:{port}"}}, "login": "anonymous"},
              "ingress": {"enabled": True, "hosts": ["broker.example.com"], "path": "/thebes"}}
    objects = render(values=values)
    (rule,) = one(objects, "Ingress")["spec"]["rules"]
    (path,) = rule["http"]["paths"]
    backend = path["backend"]["service"]
    (target,) = [p["targetPort"] for p in one(objects, "Service", backend["name"])["spec"]["ports"] if p["name"] == backend["port"]["name"]]
    pod = make_pod(values)

    def status(host, page):
        connection = http.client.HTTPConnection("127.0.0.1", pod.port(target), timeout=30)
        connection.request("GET", path["path"] + page, headers={"Host": host})
        with contextlib.closing(connection):
            return connection.getresponse().status

    assert status(rule["host"], "/") == status(rule["host"], "/api/v1/session") == status("x-thebes.prod.svc", "/api/v1/session") == 200
    assert status("other.example.com", "/api/v1/session") == 403
    assert "http://broker.example.com/thebes/" in notes(tmp_path, values)


def test_large_volume_runs(make_pod):
    state = varz(make_pod(example=ROOT / "helm/examples/large.yaml"))
    assert (state["max_payload"], state["jetstream"]["config"]["max_storage"]) == (4 * 2**20, 1900 * 2**30)


@pytest.mark.parametrize("size, count", [("1.5Gi", 3 * 2**29), ("2.5G", 25 * 10**8), ("12e9", 12 * 10**9), (2**34, 2**34)])
def test_each_spelling_of_a_size_runs(make_pod, size, count):
    jetstream = {"fileStore": {"pvc": {"size": size}}, "memoryStore": {"enabled": True, "maxSize": size}}
    limits = varz(make_pod({"config": {"jetstream": jetstream, "merge": {"journal": {"slot_size": "<< 8MB >>"}}}}))["jetstream"]["config"]
    assert (limits["max_storage"], limits["max_memory"]) == (count, count)


def memory_only(limit="4Gi", claim=False, **memory_store):
    jetstream = {"fileStore": {"enabled": False, "pvc": {"enabled": claim}}, "memoryStore": {"enabled": True, **memory_store}}
    return {"config": {"jetstream": jetstream}, "container": {"resources": {"limits": {"memory": limit} if limit else {}}}}


def tmpfs_of(values):
    """Returns the volume of the store, and the settings that depend on it."""
    objects = render(values=values)
    (volume,) = [v for v in one(objects, "StatefulSet")["spec"]["template"]["spec"]["volumes"] if v["name"] == "data"]
    return volume["emptyDir"], dict(re.findall(r"(memory_limit|slot_size): (\w+)", one(objects, "ConfigMap")["data"]["nats.conf"]))


def test_a_memory_only_store_is_a_tmpfs_whose_size_the_server_does_not_use():
    assert tmpfs_of(memory_only()) == ({"medium": "Memory", "sizeLimit": "1920Mi"}, {"memory_limit": "2176MiB", "slot_size": "8MiB"})
    assert tmpfs_of(memory_only(None, maxSize=-1, volumeSize="1.5Gi")) == ({"medium": "Memory", "sizeLimit": "1536Mi"}, {"slot_size": "8MiB"})
    assert tmpfs_of({"config": {"jetstream": {"fileStore": {"pvc": {"enabled": False}}}}}) == ({}, {})

    large = memory_only(None)  # with the limit where the chart `nats` has it
    large["config"]["merge"] = {"max_payload": "<< 8MB >>"}
    large["container"]["merge"] = {"resources": {"limits": {"memory": "3Gi"}}}
    assert tmpfs_of(large) == ({"medium": "Memory", "sizeLimit": "2304Mi"}, {"memory_limit": "768MiB"})


def test_a_memory_only_store_that_cannot_work_is_reported(tmp_path):
    for values, message in ((memory_only("2Gi"), "limit of 2048Mi leaves less than 256Mi beside the store's tmpfs of 1920Mi"),
                            (memory_only(maxSize=-1), "memoryStore.volumeSize: "), (memory_only(volumeSize="much"), "memoryStore.volumeSize: ")):
        code, _, error = template(values=values)
        assert code != 0 and message in error, error
    assert "new memory streams are refused" in notes(tmp_path, memory_only(claim=True))


async def test_a_memory_only_pod_takes_memory_streams(make_pod):
    pod = make_pod(memory_only())
    nc = await nats.connect(pod.url())
    await nc.jetstream(timeout=30).add_stream(name="S", storage="memory")
    assert (await nc.jetstream(timeout=30).publish("S", b"x")).seq == 1
    await nc.close()
    assert (pod.volume("data") / "jetstream/journal/00").stat().st_size == 8 * 2**20
    assert "Memory is limited to 2176 MiB" in pod.log("nats")


@pytest.mark.bulk
def test_journal_on_a_second_volume_runs(make_pod):
    journal = {"pvc": {"enabled": True, "storageClassName": "nvme"}}
    values = {"config": {"jetstream": {"journal": journal}, "merge": {"journal": {"slot_size": "<< 8MB >>"}}}}
    store, second = one(render(values=values), "StatefulSet")["spec"]["volumeClaimTemplates"]
    assert second["spec"] == {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "storageClassName": "nvme"}
    pod = make_pod(values)
    folder = pod.volume(second["metadata"]["name"]) / "journal"
    assert varz(pod)["thebes"]["journal_dir"] == str(folder) and (folder / "00").stat().st_size == 8 * 2**20
    assert not (pod.volume(store["metadata"]["name"]) / "jetstream/journal").exists()


def test_a_new_label_of_a_put_back_replaces_the_pods_and_reaches_the_server(make_pod):
    def pod_template(**jetstream):
        return one(render(values={"config": {"jetstream": jetstream}}), "StatefulSet")["spec"]["template"]

    assert pod_template(restored="2027-01-01") not in (pod_template(), pod_template(restored="2027-01-02"))
    assert pod_template(restored=None, restoredSkip=None) == pod_template()
    values = {"config": {"jetstream": {"restored": 20270101, "restoredSkip": 5_000_000_000}}}
    assert "restored_skip: 5000000000" in str(one(render(values=values), "ConfigMap")["data"])
    assert 'jetstream.restored "20270101" is new' in make_pod(values).log("nats")


async def test_three_pods_become_ready_together_and_replicate(tmp_path, connect):
    ports = [free_port() for _ in range(3)]
    secrets = {"thebes-cluster": {"password": "secret"}, "nodes": {"tls.crt": pem("server"), "tls.key": pem("server-key")}, "ca": {"ca.crt": pem("ca")}}
    pods = []
    try:
        for index, port in enumerate(ports):
            cluster = {"port": port, "tls": {"enabled": True, "secretName": "nodes"}, "merge": {"host": "127.0.0.1"}}
            merge = {"host": "127.0.0.1", "journal": {"slot_size": "<< 8MB >>"}}
            values = {"config": {"nats": {"port": free_port()}, "monitor": {"port": free_port()}, "cluster": cluster, "merge": merge},
                      "tlsCA": {"enabled": True, "secretName": "ca"}}
            (tmp_path / "ports.yaml").write_text(json.dumps(values))
            objects = render("-f", ROOT / "helm/examples/cluster.yaml", "-f", tmp_path / "ports.yaml")
            assert one(objects, "StatefulSet")["spec"]["replicas"] == 3
            files = one(objects, "ConfigMap")["data"]  # in the place of the cluster's DNS:
            files["nats.conf"] = re.sub(r"x-thebes-(\d)\.x-thebes-headless:\d+", lambda found: f"127.0.0.1:{ports[int(found[1])]}", files["nats.conf"])
            pods.append(Pod(tmp_path / f"pod{index}", objects, secrets, index))
            pods[-1].start("nats")
            until(lambda: pods[-1].probe("nats", "startupProbe"), "the startup probe")
            assert index == 2 or not pods[-1].probe("nats", "readinessProbe")
        until(lambda: all(pod.probe("nats", "readinessProbe") for pod in pods), "the readiness probes")
        js = (await connect(pods[0])).jetstream(timeout=20)
        await js.add_stream(name="ORDERS", subjects=["orders"], num_replicas=3)
        await asyncio.to_thread(pods[1].terminate, "nats")
        assert "Server Exiting" in pods[1].log("nats")
        assert (await publish(js, "orders", "first order")).seq == 1
        assert pods[0].containers["nats"]["readinessProbe"]["httpGet"]["path"] == "/healthz?ready=true"  # see test_readiness.py
    finally:
        for pod in pods:
            pod.end()
