# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of an image as its user, on its read-only root, in a network of its own. Needs root.

RuncContainer uses a real runtime. Container makes only the namespaces, so the processes of a pod can share them and remain children of the test."""
import json
import os
import shutil
import subprocess
import uuid

from deployment_tools import output
from support.harness import START_SECONDS, until
from support.kube_pod import Pod


class Image:
    """umoci unpacks the image, and converts its configuration to that of a runtime. `source` is a name as skopeo takes it."""

    def __init__(self, source, directory):
        self.config = json.loads(output("skopeo", "inspect", "--config", "--raw", source))["config"]
        output("skopeo", "copy", source, f"oci:{directory}/layout:image")
        output("umoci", "unpack", "--image", f"{directory}/layout:image", directory / "bundle")
        self.root = directory / "bundle/rootfs"
        self.spec = json.loads((directory / "bundle/config.json").read_text())
        self.process = self.spec["process"]
        self.user = self.process["user"]["uid"], self.process["user"]["gid"]


class RuncContainer:
    """Each start makes a new container with the same volumes."""

    def __init__(self, image, directory):
        self.image, self.directory, self.log = image, directory, directory / "container.log"
        self.name = f"thebes-{uuid.uuid4().hex[:12]}"  # also names the control group, so it must be unique on the machine
        self.runc = ["runc", "--root", str(directory / "runc")]
        self.process = None
        self.volumes = {path: directory / f"volume{number}" for number, path in enumerate(image.config["Volumes"])}
        for path, volume in self.volumes.items():
            output("cp", "--archive", image.root / path[1:], volume)  # as in Docker, a new volume gets the owner and mode of the image's folder

    def start(self, *arguments):
        """Starts the entry point, with its default arguments unless there are others."""
        spec = self.image.spec
        argv = [*self.image.config["Entrypoint"], *arguments] if arguments else spec["process"]["args"]
        mounts = [mount for mount in spec["mounts"] if mount["destination"] not in self.volumes]
        mounts += [{"destination": path, "type": "bind", "source": str(volume), "options": ["bind"]} for path, volume in self.volumes.items()]
        # umoci grants a few capabilities and only 1024 descriptors; Docker does neither for a user other than root.
        process = spec["process"] | {"args": argv, "terminal": False, "capabilities": {}, "rlimits": []}
        root = {"path": str(self.image.root), "readonly": True}
        (self.directory / "config.json").write_text(json.dumps(spec | {"process": process, "root": root, "mounts": mounts}))
        with open(self.log, "ab") as file:
            self.process = subprocess.Popen([*self.runc, "run", "--bundle", self.directory, self.name], stdin=subprocess.DEVNULL, stdout=file, stderr=file)

    def stop(self):
        """Sends the image's stop signal, and returns the exit code."""
        output(*self.runc, "kill", self.name, self.image.config["StopSignal"])
        return self.process.wait(START_SECONDS)

    def pid(self):
        return json.loads(output(*self.runc, "state", self.name))["pid"]

    def is_healthy(self):
        return subprocess.run([*self.runc, "exec", self.name, *self.image.config["Healthcheck"]["Test"][1:]], capture_output=True).returncode == 0

    def await_health(self):
        until(lambda: self.process.poll() is not None or self.is_healthy(), "the health check", pause=0.2)
        assert self.process.poll() is None, self.log.read_text()

    def execute(self, *argv, **options):
        return output(*self.runc, "exec", "--env", "THEBES_TIMEOUT=60s", self.name, *argv, **options)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process and self.process.poll() is None:
            output(*self.runc, "kill", self.name, "KILL")
            self.process.wait(START_SECONDS)


class Container:
    """Namespaces, with a directory of `volumes` at each of its paths. They end with the process `holder`."""

    def __init__(self, image, volumes):
        self.image, self.started = image, []
        root = image.root
        mounts = [f"mount --bind -o ro {root} {root}", f"mount --rbind /dev {root}/dev", f"mount -t proc proc {root}/proc"]
        for path, source in volumes.items():
            target = output("chroot", root, "realpath", "-m", path).strip()  # /var/run is an absolute link
            (root / target[1:]).mkdir(parents=True, exist_ok=True)
            os.chown(source, *image.user)
            mounts.append(f"mount --bind {source} {root}{target}")
        self.holder = subprocess.Popen(["unshare", "--net", "--mount", "sh", "-c", " && ".join(["ip link set lo up", *mounts, "echo ready", "exec cat"])],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.holder.stdout.readline() == b"ready\n"
        self.enter = [shutil.which("nsenter"), f"--target={self.holder.pid}", "--net", "--mount", shutil.which("chroot"), "--userspec={}:{}".format(*image.user),
                      str(root), "/usr/bin/env", "-C", image.process["cwd"], *image.process["env"], "setpriv", "--no-new-privs"]

    def start(self, log, *arguments):
        """Starts the entry point, with its default arguments unless there are others."""
        argv = [*self.image.config["Entrypoint"], *arguments] if arguments else self.image.process["args"]
        with open(log, "ab") as file:
            self.started.append(subprocess.Popen([*self.enter, *argv], env={}, stdout=file, stderr=file))
        self.await_health(self.started[-1], log)
        return self.started[-1]

    def is_healthy(self):
        return subprocess.run([*self.enter, *self.image.config["Healthcheck"]["Test"][1:]], env={}, capture_output=True).returncode == 0

    def await_health(self, server, log):
        until(lambda: server.poll() is not None or self.is_healthy(), "the health check", pause=0.1)
        assert server.poll() is None, log.read_text()

    def execute(self, *argv, **options):
        return output(*self.enter, *argv, env={"THEBES_TIMEOUT": "60s"}, **options)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.started:
            process.kill()
            process.wait()
        self.holder.communicate()


class ImagePod(Pod):
    """A pod whose volumes are mounted, so its paths stay as they are."""

    def here(self, text):
        return text
