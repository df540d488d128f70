# SPDX-License-Identifier: Apache-2.0
"""Debian 12 systems for the tests with real containers."""
import hashlib
import os
import shutil
import subprocess

import pytest

from support.harness import BUILD
from support.memory_group import own_cgroups
from test_install import run, script

AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"  # a system that downloads needs this machine's, for a TLS proxy


def micromamba() -> str:
    return shutil.which("micromamba") or pytest.skip("needs micromamba")


def require_containers(*packages):
    """Skips the test on a machine that cannot run containers. Otherwise installs mmdebstrap and the packages."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    probe = subprocess.run(["unshare", "--mount", "--net", "--ipc", "--uts", "--pid", "--fork", "--mount-proc", "true"], capture_output=True, text=True)
    if probe.returncode != 0:
        pytest.skip(f"needs namespaces: {probe.stderr.strip()}")
    if not any(os.access(path, os.W_OK) for path in systemd_cgroups()):
        pytest.skip("needs to create control groups")
    script("packages_install", "mmdebstrap:mmdebstrap", *packages)


def systemd_cgroups():
    """Returns the control groups of this process in the hierarchies with which systemd tracks processes."""
    return own_cgroups({"": ("/sys/fs/cgroup", "/sys/fs/cgroup/unified"), "name=systemd": ("/sys/fs/cgroup/systemd",)})


def root_archive(name, *options):
    """Returns the archive that mmdebstrap makes with these options. It is kept in build/, because making it takes a minute."""
    options = ("--skip=output/dev", *options)
    archive = BUILD / f"{name}-root-{hashlib.sha256(repr(options).encode()).hexdigest()[:8]}.tar"
    if not archive.exists():
        partial = archive.with_suffix(".new.tar")
        run("mmdebstrap", "--quiet", *options, "bookworm", partial)
        partial.rename(archive)
    return archive
