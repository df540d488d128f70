# SPDX-License-Identifier: Apache-2.0
"""Docker Compose, OpenTofu and the control plane of Kubernetes, as `.ci/run` installs them."""
import subprocess

import pytest

from support.harness import BUILD

TOOLS = BUILD / "tools/deployment"


def tool(name):
    path = TOOLS / "bin" / name
    if not path.exists():
        pytest.skip(f"{name} is not installed: .ci/run installs it if micromamba exists")
    return path


def output(*argv, expect=0, **options):
    """Returns the standard output of a command, or after an expected failure all its output."""
    done = subprocess.run([str(word) for word in argv], capture_output=True, text=True, timeout=550, **options)
    assert done.returncode == expect, f"{' '.join(map(str, argv))} ended with {done.returncode}:\n{done.stdout[-5000:]}\n{done.stderr[-5000:]}"
    return done.stdout + done.stderr if expect else done.stdout
