# SPDX-License-Identifier: Apache-2.0
"""Runs the containers of a rendered pod as processes, with a directory for each volume. Only what the chart uses is implemented."""
import os
import re
import subprocess
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

from support.harness import binary_under_test

DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
ADMIN_PASSWORD = "0123456789abcdef0123456789abcdef"  # in the place of the one that the chart's Job generates


def write_files(directory, files):
    """Replaces the files of a ConfigMap or secret as the kubelet does: all at once, by a link to a new directory."""
    directory.mkdir(parents=True, exist_ok=True)
    made = directory / f"..{len(list(directory.glob('..[0-9]*')))}"
    made.mkdir()
    for name, content in files.items():
        (made / name).write_text(content)
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(Path("..data", name))
    (directory / "..new").symlink_to(made.name)
    (directory / "..new").rename(directory / "..data")


class Pod:
    """A pod of the StatefulSet, or of another `kind` of owner, among the rendered `objects`. `secrets` has the files of each secret and ConfigMap that the user made."""

    def __init__(self, directory, objects, secrets, index=0, address="127.0.0.1", enter=(), kind="StatefulSet"):
        self.address, self.enter = address, list(enter)  # the words that run a command in the pod's network
        self.directory = Path(directory)
        self.processes = {}
        self.in_memory = []  # the directories of volumes on tmpfs
        self.files = {"x-thebes-admin": {"password": ADMIN_PASSWORD}}
        self.files |= {o["metadata"]["name"]: o["data"] for o in objects if o["kind"] == "ConfigMap"} | secrets
        (owner,) = [o for o in objects if o["kind"] == kind]
        self.name = f"{owner['metadata']['name']}-{index}"
        self.labels = dict(owner["spec"]["template"]["metadata"]["labels"])
        self.spec = owner["spec"]["template"]["spec"]
        self.containers = {c["name"]: c for c in self.spec["containers"]}
        self.mounts = {m["mountPath"]: m["name"] for c in self.spec["containers"] for m in c["volumeMounts"]}
        claims = [{"name": c["metadata"]["name"]} for c in owner["spec"].get("volumeClaimTemplates", [])]
        for volume in self.spec["volumes"] + claims:
            self.make_volume(volume)
            self.fill(volume)
        programs = self.directory / "bin"
        programs.mkdir()
        (programs / "thebes").symlink_to(binary_under_test().resolve())
        self.path = f"{programs}:{os.environ['PATH']}"

    def volume(self, name):
        return self.directory / "volumes" / name

    def make_volume(self, volume):
        path = self.volume(volume["name"])
        path.parent.mkdir(parents=True, exist_ok=True)
        if volume.get("emptyDir", {}).get("medium") == "Memory":
            self.in_memory.append(tempfile.TemporaryDirectory(dir="/dev/shm"))
            path.symlink_to(self.in_memory[-1].name)
        else:
            path.mkdir()

    def fill(self, volume):
        source = volume.get("configMap", {}).get("name") or volume.get("secret", {}).get("secretName")
        if source:
            write_files(self.volume(volume["name"]), {name: self.here(text) for name, text in self.files[source].items()})

    def update(self, name, files):
        """Changes a ConfigMap or secret, and the volumes with its files."""
        self.files[name] = files
        for volume in self.spec["volumes"]:
            if name in (volume.get("configMap", {}).get("name"), volume.get("secret", {}).get("secretName")):
                self.fill(volume)

    def here(self, text):
        """Replaces the paths of mounted volumes by those of their directories."""
        mounts = sorted(self.mounts, key=len, reverse=True)
        return re.sub("|".join(map(re.escape, mounts)), lambda found: str(self.volume(self.mounts[found[0]])), text)

    def environment(self, container):
        made = {"PATH": self.path}
        for row in container.get("env", []):
            source = row.get("valueFrom", {})
            if "fieldRef" in source:
                fields = {"metadata.name": self.name} | {f"metadata.labels['{name}']": value for name, value in self.labels.items()}
                value = fields[source["fieldRef"]["fieldPath"]]
            elif "secretKeyRef" in source:
                value = self.files[source["secretKeyRef"]["name"]][source["secretKeyRef"]["key"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda found: made.get(found[1], found[0]), self.here(row["value"]))
            made[row["name"]] = value
        return made

    def start(self, name):
        container = self.containers[name]
        argv = [self.here(word) for word in container["command"] + container["args"]]
        with open(self.directory / f"{name}.log", "ab") as log:
            self.processes[name] = subprocess.Popen(self.enter + argv, env=self.environment(container), cwd="/", stdin=subprocess.DEVNULL,
                                                    stdout=log, stderr=log, start_new_session=True)
        return self.processes[name]

    def log(self, name):
        return (self.directory / f"{name}.log").read_text()

    def port(self, name):
        (port,) = [p["containerPort"] for c in self.spec["containers"] for p in c.get("ports", []) if p["name"] == name]
        return port

    def url(self):
        """Returns the address for clients, with the login of the chart's administrator if the pod has one."""
        password = self.environment(self.containers["nats"]).get("THEBES_PASSWORD")
        return f"nats://{f'admin:{password}@' if password else ''}{self.address}:{self.port('nats')}"

    def execute(self, name, *argv):
        """Runs a command as `kubectl exec` does."""
        return subprocess.run([*self.enter, *argv], env=self.environment(self.containers[name]) | {"THEBES_TIMEOUT": "60s"}, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=200)

    def probe(self, name, which):
        """Returns whether an HTTP probe succeeds, as the kubelet decides it."""
        container = self.containers[name]
        get = container[which]["httpGet"]
        try:
            with DIRECT.open(f"http://{self.address}:{self.port(get['port'])}{get['path']}", timeout=container[which]["timeoutSeconds"]) as answer:
                return 200 <= answer.status < 400
        except (urllib.error.URLError, ConnectionError):
            return False

    def terminate(self, name):
        """Stops a container as the kubelet does: preStop, SIGTERM, and SIGKILL after the grace period. Returns the exit code."""
        container = self.containers[name]
        command = [self.here(word) for word in container["lifecycle"]["preStop"]["exec"]["command"]]
        subprocess.run(self.enter + command, env=self.environment(container), check=True, timeout=self.spec["terminationGracePeriodSeconds"])
        self.processes[name].terminate()
        return self.processes[name].wait(self.spec["terminationGracePeriodSeconds"])

    def end(self):
        for process in self.processes.values():
            if process.poll() is None:
                os.killpg(process.pid, 9)  # a shell may have started others
                process.wait()
        for directory in self.in_memory:
            directory.cleanup()
