# SPDX-License-Identifier: Apache-2.0
"""Debian 12 systems for the tests with real containers."""
import hashlib
import os
import subprocess

import pytest

from support.harness import BUILD
from test_install import run, script


def require_containers(*packages):
    """Skips the test on a machine that cannot run containers. Otherwise installs mmdebstrap and the packages."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    probe = subprocess.run(["unshare", "--mount", "--net", "--ipc", "--uts", "--pid", "--fork", "--mount-proc", "true"], capture_output=True, text=True)
    if probe.returncode != 0:
        pytest.skip(f"needs namespaces: {probe.stderr.strip()}")
    if not any(os.access(path, os.W_OK) for path in own_cgroups()):
        pytest.skip("needs to create control groups")
    script("packages_install", "mmdebstrap:mmdebstrap", *packages)


def own_cgroups():
    """Returns the control groups of this process in the hierarchies with which systemd tracks processes."""
    mounts = {"": ("/sys/fs/cgroup", "/sys/fs/cgroup/unified"), "name=systemd": ("/sys/fs/cgroup/systemd",)}
    with open("/proc/self/cgroup") as file:
        rows = [line.rstrip("\n").split(":", 2) for line in file]
    paths = [mount + path for _, controllers, path in rows for mount in mounts.get(controllers, ())]
    return [path for path in paths if os.path.exists(f"{path}/cgroup.procs")]


def root_archive(name, *options):
    """Returns the archive that mmdebstrap makes with these options. It is kept in build/, because making it takes a minute."""
    options = ("--skip=output/dev", *options)
    archive = BUILD / f"{name}-root-{hashlib.sha256(repr(options).encode()).hexdigest()[:8]}.tar"
    if not archive.exists():
        partial = archive.with_suffix(".new.tar")
        run("mmdebstrap", "--quiet", *options, "bookworm", partial)
        partial.rename(archive)
    return archive
