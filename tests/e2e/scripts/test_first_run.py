# SPDX-License-Identifier: Apache-2.0
"""The scripts as newcomers call them. A small project stands in for the product, so that nothing large is built."""
import json
import os
import pty
import re
import shutil
import subprocess

import pytest

from support.harness import ROOT

pytestmark = pytest.mark.thebes

CMAKE = "cmake_minimum_required(VERSION 3.25)\nproject(small C)\nadd_executable(small main.c)\n"
PRESETS = {"version": 3, "configurePresets": [{"name": "release", "generator": "Ninja", "binaryDir": "${sourceDir}/build/release"}]}


@pytest.fixture
def checkout(tmp_path):
    path = tmp_path / "my checkout"
    shutil.copytree(ROOT / "scripts", path / "scripts")
    (path / "CMakeLists.txt").write_text(CMAKE)
    (path / "CMakePresets.json").write_text(json.dumps(PRESETS))
    (path / "main.c").write_text("int main(void) { return 0; }\n")
    return path


def run(path, *argv, **variables):
    return subprocess.run(argv, cwd=path, env={**os.environ, **variables}, capture_output=True, text=True)


def build(path, **variables):
    return run(path, "bash", "-c", ". scripts/lib.sh; preset_build release && build/release/small", **variables).returncode


def test_a_copied_checkout_builds_its_own_sources(checkout):
    assert build(checkout) == 0
    copy = shutil.copytree(checkout, checkout.with_name("copy"))
    (copy / "main.c").write_text("int main(void) { return 7; }\n")
    assert build(copy) == 7


def test_the_flags_of_a_failed_attempt_are_forgotten(checkout):
    assert build(checkout, CFLAGS="-mwrong") != 0
    assert build(checkout) == 0


def test_the_build_needs_no_home(checkout):
    assert build(checkout, HOME="/proc/no-home") == 0


@pytest.mark.parametrize("argv", [["sh", "scripts/quickstart"], ["./link"], ["env", "CDPATH=.:/tmp", "scripts/quickstart"]])
def test_the_quickstart_finds_its_checkout(checkout, argv):
    (checkout / "link").symlink_to("scripts/quickstart")
    done = run(checkout, *argv, "--stop")
    assert (done.returncode, done.stderr) == (0, "")
    assert (checkout / "build/log").is_dir()


@pytest.mark.parametrize("words", ["quickstart --stop now", "test --only", "test --only ,", "test --since", "test --parts unit",
                                   "test --full --parts", "soak 1 nothing"])
def test_wrong_arguments_get_the_usage(checkout, words):
    done = run(checkout, "sh", *f"scripts/{words}".split())
    assert done.returncode == 2
    assert "usage: scripts/" in done.stderr


def test_a_source_archive_is_told_what_it_can_run(checkout):
    assert run(checkout, "scripts/test", "--ci").stderr.endswith("without one run: scripts/test\n")


def test_the_default_run_needs_no_repository_and_installs_no_compiler(checkout):
    """Installs, builds and runners only record their calls."""
    with open(checkout / "scripts/stages.sh", "a") as stages:
        stages.write(r"""
            for name in $(compgen -A function tool_) servers_install preset_build run_ctest run_pytest; do
                eval "$name() { say $name \"\$*\" >>calls; }"
            done
            stage_packages() { :; }; system_name() { say debian-12; }; features_step() { :; }
        """)
    (checkout / "scripts/check-features").write_text("#!/bin/sh\n")

    done = run(checkout, "scripts/test", "--only", "unit,e2e")
    assert done.returncode == 0, done

    calls = [line.split() for line in (checkout / "calls").read_text().splitlines()]
    assert {words[0] for words in calls if words[0].startswith("tool_")} == {
        "tool_python", "tool_node", "tool_libraries", "tool_memphis", "tool_prometheus"}
    assert {words[1] for words in calls if words[0] in ("preset_build", "run_ctest", "run_pytest")} == {"release"}
    assert not [word for words in calls for word in words if re.search("jre|maven|golang|clang|cargo", word)]


def test_the_summary_adds_up_the_counts_of_the_runners(checkout):
    commands = """. scripts/lib.sh; . scripts/stages.sh
        broken() { say 'FAILED a.py::test_a - 9 passed'; say '1 failed, 5 passed, 2 errors in 3.50s'; return 1; }
        ctest_step units say '30 passed, 0 failed, 1 skipped'; pytest_step cases broken; steps_report"""
    done = run(checkout, "bash", "-c", commands)

    summary = [line.strip() for line in done.stdout.partition("Summary, after")[2].splitlines()[1:] if line]
    assert done.returncode == 1
    assert summary == [
        "units: 30 passed, 1 skipped", "cases: FAILED a.py::test_a - 9 passed", "cases: 1 failed, 5 passed, 2 errors",
        "failed: cases (exit 1): build/log/02-cases.log", "tests: 35 passed, 3 failed, 1 skipped",
        "stages: 1 passed, 1 failed"]


@pytest.mark.parametrize("holder", ["mirror", "archive", None])
def test_libraft_comes_from_a_mirror_or_else_from_the_archive(checkout, tmp_path, holder):
    if holder:
        (tmp_path / holder / "pool/main/r/raft").mkdir(parents=True)
        (tmp_path / holder / "pool/main/r/raft/raft.deb").write_text(holder)

    commands = f""". scripts/lib.sh
        debian_mirrors() {{ say copy:{tmp_path}/mirror/; }}
        debian_archive() {{ touch asked; say copy:{tmp_path}/archive; }}
        libraft_download raft.deb {tmp_path}/raft.deb"""
    done = run(checkout, "bash", "-c", commands)

    assert (checkout / "asked").exists() == (holder != "mirror")
    if holder:
        assert (done.returncode, (tmp_path / "raft.deb").read_text()) == (0, holder)
    else:
        assert done.returncode == 1 and "set THEBES_LIBRAFT_DEB" in done.stderr


def test_a_clone_for_windows_keeps_the_line_ends(checkout):
    shutil.copy(ROOT / ".gitattributes", checkout)
    commands = "git init -q && git add . && rm scripts/quickstart && git -c core.autocrlf=true checkout -q scripts && scripts/quickstart --help"
    assert run(checkout, "sh", "-c", commands).returncode == 0


def test_without_sudo_the_missing_packages_are_named(checkout):
    commands = '. scripts/lib.sh; id() { echo 1000; }; has_command() { [ "$1" != sudo ]; }; packages_install no-such-package'
    done = run(checkout, "bash", "-c", commands)
    assert done.returncode == 1
    assert done.stdout == "missing packages: no-such-package\nthis step needs root, and sudo is not installed\n"


def test_the_progress_line_leaves_the_prompt_for_a_password(checkout):
    """The mock sudo waits longer for its password than the progress line pauses."""
    sudo = 'sudo() { case $1 in -n) return 1 ;; -v) printf "password:" >&5; sleep 3; printf typed >&5 ;; esac; }'
    commands = f". scripts/lib.sh; exec 5>&1; id() {{ echo 1000; }}; {sudo}; step packages as_root true"
    terminal, device = pty.openpty()
    subprocess.run(["bash", "-c", commands], cwd=checkout, stdout=device, check=True)
    shown = b""
    while b"s CPU" not in shown:
        shown += os.read(terminal, 4096)
    os.close(terminal)
    os.close(device)
    assert b"password:typed" in shown
