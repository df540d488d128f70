# SPDX-License-Identifier: Apache-2.0
"""The control plane of Kubernetes on loopback: etcd, the API server and some controllers. A thread reports pods as a kubelet would.
No container runs, except the scripts of the Jobs that replace pods."""
import contextlib
import json
import os
import secrets
import signal
import ssl
import subprocess
import threading
import urllib.error
import urllib.request

from deployment_tools import output, tool
from support.harness import free_port, until


class Kubernetes(contextlib.ExitStack):
    def __init__(self, directory):
        super().__init__()
        self.directory, self.token, self.port = directory, secrets.token_hex(16), free_port()
        self.config, self.authority = directory / "kubeconfig", directory / "apiserver.crt"
        self.job_phase = "Succeeded"  # in which the pods of Jobs end
        self.is_broken = lambda pod: False  # such a pod of a server runs, and does not become ready
        self.scripts = {}  # by the uid of their pod: its metadata, and the process

    def start_api(self, *flags, issuer="test"):
        directory, client, peer = self.directory, f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
        key, tokens = directory / "accounts.key", directory / "tokens.csv"
        output("openssl", "genrsa", "-out", key, "2048")
        tokens.write_text(f"{self.token},admin,1,system:masters\n")
        self.spawn("etcd", f"--data-dir={directory}/etcd", f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
                   f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
        self.spawn("kube-apiserver", f"--etcd-servers={client}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={self.port}",
                   "--endpoint-reconciler-type=none", f"--cert-dir={directory}", f"--token-auth-file={tokens}", f"--service-account-issuer={issuer}",
                   f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", "--service-cluster-ip-range=10.96.0.0/24", *flags)
        until(self.is_ready, "the API server", seconds=400, pause=0.3)

    def start(self, *flags):
        self.start_api(*flags)
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": str(self.authority)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        self.spawn("kube-controller-manager", f"--kubeconfig={self.config}", "--secure-port=0", "--leader-elect=false",
                   "--controllers=statefulset,serviceaccount,disruption,job,garbagecollector,resourcequota")
        ended = threading.Event()
        kubelet = threading.Thread(target=self.report_pods, args=[ended])
        kubelet.start()
        self.callback(lambda: [self.end_script(uid) for uid in list(self.scripts)])
        self.callback(kubelet.join)
        self.callback(ended.set)

    def spawn(self, name, *flags):
        with open(self.directory / f"{name}.log", "wb") as log:
            process = subprocess.Popen([tool(name), *flags], stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)

    def request(self, path, method="GET", body=None):
        context = ssl.create_default_context(cafile=self.authority)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        with opener.open(urllib.request.Request(f"https://127.0.0.1:{self.port}{path}", body and json.dumps(body).encode(), headers, method=method),
                         timeout=120) as answer:
            return answer.read()

    def is_ready(self):
        with contextlib.suppress(OSError):
            return self.request("/readyz") == b"ok"

    def objects(self, namespace, resource):
        """Returns the objects of a resource such as `pods` or `apps/statefulsets`, by name."""
        group, _, plural = resource.rpartition("/")
        found = json.loads(self.request(f"{f'/apis/{group}' if group else '/api'}/v1/namespaces/{namespace}/{plural}"))
        return {item["metadata"]["name"]: item for item in found["items"]}

    def set_status(self, plural, metadata, status):
        self.request(f"/api/v1/namespaces/{metadata['namespace']}/{plural}/{metadata['name']}/status", "PATCH", {"status": status})

    def set_ready(self, metadata: dict, is_ready: bool) -> None:
        self.set_status("pods", metadata, {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]})

    def start_script(self, pod: dict) -> None:
        """Runs the container as a process, with the permissions of its ServiceAccount."""
        metadata, (container,) = pod["metadata"], pod["spec"]["containers"]
        account = self.directory / metadata["namespace"] / metadata["name"]
        path = f"/api/v1/namespaces/{metadata['namespace']}/serviceaccounts/{pod['spec']['serviceAccountName']}/token"
        token = json.loads(self.request(path, "POST", {"spec": {}}))["status"]["token"]
        account.mkdir(parents=True, exist_ok=True)
        (account / "token").write_text(token)
        (account / "ca.crt").write_bytes(self.authority.read_bytes())
        script = container["args"][0].replace(container["volumeMounts"][0]["mountPath"], str(account))
        env = {"PATH": os.environ["PATH"], "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.port)}
        with open(account / "log", "wb") as log:
            process = subprocess.Popen([*container["command"], script], env=env, stdout=log, stderr=log, start_new_session=True)
        self.scripts[metadata["uid"]] = metadata, process
        self.set_ready(metadata, True)

    def end_script(self, uid: str) -> None:
        _, process = self.scripts.pop(uid)
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def start_pod(self, pod: dict) -> None:
        if pod["spec"]["restartPolicy"] != "Never":
            self.set_ready(pod["metadata"], not self.is_broken(pod))
        elif pod["spec"]["containers"][0]["name"] not in ("hold", "rollout"):
            self.set_status("pods", pod["metadata"], {"phase": self.job_phase})
        elif pod["metadata"]["uid"] not in self.scripts:
            self.start_script(pod)

    def report_pods(self, ended):
        while not ended.wait(0.5):
            with contextlib.suppress(urllib.error.HTTPError):  # an object was deleted meanwhile
                pods = {pod["metadata"]["uid"]: pod for pod in json.loads(self.request("/api/v1/pods"))["items"]}
                for uid, (metadata, process) in list(self.scripts.items()):
                    if uid in pods and process.poll() is not None:
                        self.set_status("pods", metadata, {"phase": "Failed" if process.returncode else "Succeeded"})
                        self.end_script(uid)
                    elif uid not in pods:
                        self.end_script(uid)
                for pod in pods.values():
                    if pod["status"]["phase"] == "Pending":
                        self.start_pod(pod)
                for service in json.loads(self.request("/api/v1/services"))["items"]:
                    if service["spec"]["type"] == "LoadBalancer" and not service["status"]["loadBalancer"]:
                        self.set_status("services", service["metadata"], {"loadBalancer": {"ingress": [{"hostname": "balancer.example.com"}]}})
