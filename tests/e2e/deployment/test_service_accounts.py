# SPDX-License-Identifier: Apache-2.0
"""Pods log in with the tokens of a real API server. The configuration is what the chart makes of the manual's values."""
import json
import re

import pytest
import yaml

from kube_api import Kubernetes
from support.harness import ROOT, until
from test_helm import one, render, template
from test_oidc import REFUSED, login, reload

pytestmark = [pytest.mark.thebes, pytest.mark.chart, pytest.mark.bulk]

VALUES, POD = map(yaml.safe_load, re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/operate/single-sign-on.md").read_text(), re.S))
ACCOUNTS = "/api/v1/namespaces/shop/serviceaccounts"


def token_of(cluster, name, *audiences):
    return json.loads(cluster.request(f"{ACCOUNTS}/{name}/token", "POST", {"spec": {"audiences": audiences}}))["status"]["token"]


def test_a_service_account_gets_its_role(make_server, tmp_path):
    objects = render("--namespace", "shop", values=VALUES)
    servers = one(objects, "StatefulSet")
    (mount,) = [m["mountPath"] for m in servers["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] if m["name"] == "kubernetes-api"]
    with Kubernetes(tmp_path) as cluster:
        cluster.start_api("--authorization-mode=RBAC", issuer=VALUES["config"]["oidc"]["kubernetes"]["issuer"])
        cluster.request("/api/v1/namespaces", "POST", {"metadata": {"name": "shop"}})
        for name in ("billing", "other", "thebes"):
            cluster.request(ACCOUNTS, "POST", {"metadata": {"name": name}})
        cluster.request("/apis/apps/v1/namespaces/shop/statefulsets?fieldValidation=Strict", "POST", servers)
        pod = {**POD, "containers": [{**POD["containers"][0], "image": "billing"}]}
        cluster.request("/api/v1/namespaces/shop/pods?fieldValidation=Strict", "POST", {"metadata": {"name": "billing"}, "spec": pod})

        config = re.search(r"^oidc: \{.*?^\}", one(objects, "ConfigMap")["data"]["nats.conf"], re.S | re.M)[0]
        config = config.replace(mount, str(tmp_path)).replace("https://kubernetes.default.svc/", f"https://127.0.0.1:{cluster.port}/")
        assert 'jwks_url: "https://127.0.0.1:' in config and "/var/run" not in config
        (tmp_path / "ca.crt").write_bytes(cluster.authority.read_bytes())
        (tmp_path / "token").write_text("outdated")
        server = make_server(config=re.sub("ca_file: .*", "", config))
        until(lambda: re.search("provider k8s: .*certificate", server.log_text()), "the refusal of the certificate")
        reload(server, config)
        until(lambda: "status 401" in server.log_text(), "the refusal of the server's token")
        (tmp_path / "token").write_text(token_of(cluster, "thebes"))

        billing = login(server, token_of(cluster, "billing", "thebes"))
        assert billing.error is None and len(billing.sync("PUB $JS.API.STREAM.INFO.orders$1 0\r\n\r\nPUB orders$1.final 0\r\n\r\n")) == 1
        assert login(server, token_of(cluster, "billing")).error == login(server, token_of(cluster, "other", "thebes")).error == REFUSED
        reload(server, re.sub("when: .*", '''when: "payload['kubernetes.io'].namespace = 'shop'"''', config))
        assert login(server, token_of(cluster, "other", "thebes")).error is None and billing.sync() == []


def test_the_chart_takes_other_providers_and_demands_the_issuer_of_the_cluster():
    provider = {"name": "corp", "issuer": "https://id.invalid", "client_secret": "<< $OIDC_SECRET >>", "roles": [{"name": "all", "permissions": {}}]}
    objects = render(values={"config": {"oidc": {"providers": [provider]}}})
    config = one(objects, "ConfigMap")["data"]["nats.conf"]
    assert "client_secret: $OIDC_SECRET\n" in config and "permissions: {" in config and "kubernetes-api" not in json.dumps(objects)
    assert "the issuer that" in template(values={"config": {"oidc": {"kubernetes": {"enabled": True}}}})[2]
