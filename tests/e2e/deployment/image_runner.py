# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of an OCI image as a container engine would: as its user, on its read-only root, in a network of its own. Needs root."""
import json
import os
import shutil
import subprocess

from deployment_tools import output
from harness import until
from kube_pod import Pod


class Image:
    """umoci unpacks the archive, and converts its configuration to that of a runtime."""

    def __init__(self, archive, tag, directory):
        self.config = json.loads(output("skopeo", "inspect", "--config", "--raw", f"oci-archive:{archive}:{tag}"))["config"]
        output("skopeo", "copy", f"oci-archive:{archive}:{tag}", f"oci:{directory}/layout:{tag}")
        output("umoci", "unpack", "--image", f"{directory}/layout:{tag}", directory / "bundle")
        self.root = directory / "bundle/rootfs"
        self.process = json.loads((directory / "bundle/config.json").read_text())["process"]
        self.user = self.process["user"]["uid"], self.process["user"]["gid"]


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
