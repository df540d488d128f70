# SPDX-License-Identifier: Apache-2.0
"""The scripts that choose what is linted and tested, in a clone of the repository."""
import os
import shutil
import subprocess

import pytest

from support.harness import ROOT

pytestmark = [pytest.mark.thebes, pytest.mark.costly]


class Clone:
    def __init__(self, path):
        self.path = path
        subprocess.run(["git", "clone", "--quiet", "--shared", ROOT, path], check=True)
        shutil.copytree(ROOT / "scripts", path / "scripts", dirs_exist_ok=True)
        with open(path / "scripts/releases.txt", "a") as releases:
            print("99.0.0 99", *self.lines("git", "rev-parse", "HEAD"), "- -", file=releases)

    def lines(self, *argv):
        return subprocess.run(argv, cwd=self.path, check=True, capture_output=True, text=True).stdout.splitlines()

    def append(self, name):
        with open(self.path / name, "a") as file:
            file.write("# changed\n" if name.endswith(".py") else "/* changed */\n")

    def shell(self, commands, **variables):
        """Runs commands that may use the functions of the scripts."""
        return subprocess.run(["bash", "-c", f". scripts/lib.sh; . scripts/stages.sh; . scripts/parts.sh; {commands}"], cwd=self.path,
                              env={**os.environ, **variables}, capture_output=True, text=True)

    def part_hashes(self):
        return {tuple(line.split()[:2]) for line in self.shell("parts_states").stdout.splitlines()}

    def parts_that_depend_on(self, name):
        before = self.part_hashes()
        self.append(name)
        return {part for part, _ in self.part_hashes() - before}


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path / "clone")


def test_changed_sources_and_new_tests_are_linted_but_no_moves_or_older_tests(clone):
    before = clone.lines("scripts/run-tidy", "--list")
    if before[:1] and before[0].startswith("skipped"):
        pytest.skip(before[0])
    for name in ("src/main.c", "src/storage/log/added.c", "include/base/thebes/base.h", "tests/unit/added.c", "tests/check.h", "tests/sim/sim.c"):
        clone.append(name)
    for name in ("src/main_signal.c", "tests/sim/sim.c"):
        (clone.path / name).rename(clone.path / name.replace(".c", "_moved.c"))
    added = set(clone.lines("scripts/run-tidy", "--list")) - set(before)
    assert added == {"src/main.c", "src/storage/log/added.c", "include/base/thebes/base.h", "tests/unit/added.c"}


def test_a_change_selects_its_module_and_the_dependants(clone):
    clone.append("src/features/tier/cleaner.c")
    plan = set(clone.lines("scripts/list-changed", "HEAD"))
    assert {"changed tier", "dependant node", "unit tier", "unit jetstream", "file tiering/test_tiers.py", "sim --tier 1"} <= plan
    assert not {"dependant log", "unit log", "file connectors/test_kafka.py", "sim store"} & plan


def test_a_change_of_shared_test_code_selects_cases_and_the_parts_that_use_it(clone):
    assert clone.parts_that_depend_on("tests/e2e/support/worker.py") >= {"durability"}
    assert any(line.startswith("case stan/") for line in clone.lines("scripts/list-changed", "HEAD"))


def test_a_feature_whose_case_did_not_run_is_reported(tmp_path):
    (tmp_path / "report.xml").write_text('<testsuite><testcase classname="cli.test_cli" name="test_json_everywhere@group"/></testsuite>')
    done = subprocess.run([ROOT / "scripts/check-features", tmp_path / "report.xml"], capture_output=True, text=True)
    assert done.returncode == 1 and "kafka: connectors/test_kafka.py" in done.stdout and "1 cases passed" in done.stdout
    assert "test_json_everywhere" not in done.stdout and "has no case" not in done.stdout


def test_a_mended_test_repeats_one_part_and_a_module_its_own_parts(clone):
    assert clone.parts_that_depend_on("tests/e2e/stan/test_stan_protocol.py") == {"e2e-stan"}
    assert clone.parts_that_depend_on("src/frontends/stan/added.c") == {"e2e-stan", "unit", "files", "counts", "high-sequences"}
    assert clone.parts_that_depend_on("README.md") == set()
    assert clone.parts_that_depend_on("docs/internals/testing.md") == set()


def test_each_module_is_an_input_of_a_part_with_real_servers(clone):
    listed = clone.shell("parts_inputs | grep ^e2e- | scripts/hash-inputs --list").stdout.split()
    assert [str(path) for path in clone.path.glob("src/*/*/CMakeLists.txt") if str(path.relative_to(clone.path)) not in listed] == []


def test_a_part_runs_until_it_has_passed_with_its_inputs(clone):
    def runs(*, passes=True, again=""):
        done = clone.shell(f"""part_reference() {{ step trial "$RESULT"; }}; parts_run '{again}' reference; steps_report""", RESULT=str(passes).lower())
        assert done.returncode == (not passes), done
        return "] trial" in done.stdout

    assert [runs(again="1"), runs(), runs(passes=False, again="1"), runs()] == [True, False, True, True]
    clone.append("src/base/schema/added.c")
    assert runs()


def test_a_part_that_skipped_a_case_for_the_lack_of_root_stays_due(clone):
    done = clone.shell("part_reference() { step trial say 'skipped 2: needs root'; }; parts_run 1 reference; steps_report")
    assert "part reference: incomplete" in done.stdout and " reference " in done.stdout.partition("parts that are due:")[2]


def test_a_failed_check_of_files_is_repeated_and_a_passed_one_is_not(clone):
    def check():
        done = clone.shell("check_changed_files trial .clang-format 'grep -l ^/..changed' src/main.c")
        return done.returncode == 0, done.stdout

    assert [check(), check()] == [(False, "")] * 2
    clone.append("src/main.c")
    assert [check(), check()] == [(True, "src/main.c\n"), (True, "")]


def test_the_quickstart_names_the_alternative_on_another_system(clone, tmp_path):
    (tmp_path / "os-release").write_text("ID=fedora\nVERSION_ID=42\n")
    done = clone.shell("scripts/quickstart", THEBES_OS_RELEASE=str(tmp_path / "os-release"))
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1) and "run: docker compose up" in done.stderr


def test_a_local_libraft_with_another_checksum_is_refused(clone, tmp_path):
    (tmp_path / "other.deb").write_text("not the package")
    done = clone.shell("libraft_unpack", THEBES_LIBRAFT_DEB=str(tmp_path / "other.deb"), PKG_CONFIG_LIBDIR=str(tmp_path))
    assert done.returncode == 1 and "other.deb is not Debian 12's libraft-dev_0.15.0-1_" in done.stderr
    assert not (clone.path / "build/libraft").exists()


def test_a_mend_counts_for_the_parts_that_begin_after_it(clone):
    parts = "part_arm64() { echo >>tests/reference/requirements.txt; echo >>cmake/arm64.cmake; }; part_reference() { :; }"
    due = clone.shell(f"{parts}; parts_run 1 arm64 reference; steps_report").stdout.partition("parts that are due:")[2].split()
    assert "arm64" in due and "reference" not in due


def test_an_import_adds_the_parts_that_have_the_same_inputs_and_have_not_failed_here(clone, tmp_path):
    parts = """parts_table() { printf '%s; trial; LICENSE\\n' same failed own; say 'changed; trial; src/main.c'; }
               part_trial() { step trial "$RESULT"; }"""
    clone.shell(f"{parts}; parts_run '' same failed changed; parts_export ../exported", RESULT="true")
    other = Clone(tmp_path / "other")
    other.append("src/main.c")
    other.shell(f"{parts}; RESULT=true parts_run '' own; RESULT=false parts_run '' failed; parts_import ../exported")
    states = dict(line.split()[:2] for line in other.shell(f"{parts}; parts_list").stdout.splitlines())
    assert states == {"same": "passed", "own": "passed", "failed": "due", "changed": "due"}
    assert "was not written by" in other.shell("scripts/test --import README.md").stderr
