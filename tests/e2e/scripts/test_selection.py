# SPDX-License-Identifier: Apache-2.0
"""The scripts that choose what is linted and tested, in a clone of the repository."""
import os
import re
import shutil
import subprocess
import tomllib

import pytest

from support.harness import ROOT
from support.sampling import SAMPLED_FOLDERS, omitted_variants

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


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path / "clone")


def test_changed_sources_and_new_tests_are_linted_but_no_moves_or_older_tests(clone):
    before = clone.lines("scripts/run-tidy", "--list")
    if before[:1] and before[0].startswith("skipped"):
        pytest.skip(before[0])
    for name in ("src/main/main.c", "src/storage/log/added.c", "include/base/thebes/base.h", "tests/unit/added.c", "tests/check.h", "tests/sim/sim.c"):
        clone.append(name)
    for name in ("src/main/main_signal.c", "tests/sim/sim.c"):
        (clone.path / name).rename(clone.path / name.replace(".c", "_moved.c"))
    added = set(clone.lines("scripts/run-tidy", "--list")) - set(before)
    assert added == {"src/main/main.c", "src/storage/log/added.c", "include/base/thebes/base.h", "tests/unit/added.c"}


def test_a_change_selects_its_module_and_the_dependants(clone):
    clone.append("src/features/tier/cleaner.c")
    plan = set(clone.lines("scripts/list-changed", "HEAD"))
    assert {"changed tier", "dependant node", "unit tier", "unit jetstream", "file tiering/test_tiers.py", "sim --tier 1"} <= plan
    assert not {"dependant log", "unit log", "file connectors/test_kafka.py", "sim store"} & plan


def test_a_change_of_shared_test_code_selects_cases(clone):
    clone.append("tests/e2e/support/worker.py")
    assert any(line.startswith("case stan/") for line in clone.lines("scripts/list-changed", "HEAD"))


def check_features(report, outcomes, *options):
    """Runs scripts/check-features on a report with these cases, each with the XML of its outcome."""
    lines = []
    for case, outcome in outcomes.items():
        path, _, name = case.partition(".py::")
        lines.append(f'<testcase classname="{path.replace("/", ".")}" name="{name}@group">{outcome}</testcase>')

    report.write_text(f"<testsuite>{''.join(lines)}</testsuite>")
    done = subprocess.run([ROOT / "scripts/check-features", *options, report], capture_output=True, text=True)
    return done.returncode, done.stdout.splitlines()


def test_features_that_are_left_to_ci_and_cases_that_did_not_run_are_reported(tmp_path):
    features, report = tomllib.loads((ROOT / "tests/e2e/features.toml").read_text()), tmp_path / "report.xml"
    outcomes = {case: "" for feature in features.values() for case in feature["cases"]}
    left = [f"left to CI: {page} (needs {one['needs']})" for page, one in features.items() if not one["cases"]]
    total = f"{len(features) - len(left)} of {len(features)} tested end to end"
    assert check_features(report, outcomes) == (0, [total, *left]) and left

    [case] = features["stan"]["cases"]
    code, lines = check_features(report, outcomes | {case: '<skipped message="needs root"/>'})
    assert code == 0 and "left to CI: stan (needs root)" in lines and total not in lines

    del outcomes[case]
    code, lines = check_features(report, outcomes)
    assert (code, lines[-1]) == (1, f"stan: {case} did not run")

    code, lines = check_features(report, outcomes, "--ci")
    assert code == 1 and f"kafka: {features['kafka']['ci'][0]} did not run" in lines


def test_a_failed_check_of_files_is_repeated_and_a_passed_one_is_not(clone):
    def check():
        done = clone.shell("check_changed_files trial .clang-format 'grep -l ^/..changed' src/main/main.c")
        return done.returncode == 0, done.stdout

    assert [check(), check()] == [(False, "")] * 2
    clone.append("src/main/main.c")
    assert [check(), check()] == [(True, "src/main/main.c\n"), (True, "")]


def test_the_quickstart_names_the_alternative_on_another_system(clone, tmp_path):
    (tmp_path / "os-release").write_text("ID=fedora\nVERSION_ID=42\n")
    done = clone.shell("scripts/quickstart", THEBES_OS_RELEASE=str(tmp_path / "os-release"))
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1) and "run: docker compose up" in done.stderr


def test_another_system_names_the_stages_that_it_cannot_run(clone, tmp_path):
    (tmp_path / "os-release").write_text("ID=ubuntu\nVERSION_ID=24.04\n")
    system = {"THEBES_OS_RELEASE": str(tmp_path / "os-release")}
    stages = "for stage in unit e2e rules e2edev; do echo $stage: $(stage_lack $stage); done"
    assert clone.shell(stages, **system).stdout == "unit:\ne2e:\nrules:\ne2edev: the servers of Debian 12\n"
    assert "needs the packages of Debian 12" in clone.shell("scripts/test --full", **system).stderr

    installed = clone.shell("packages_install_offered git:git no-such-package:no-such-command", **system)
    assert installed.returncode == 0 and "lacks no-such-package, so the checks that need" in installed.stdout


def test_a_local_libraft_with_another_checksum_is_refused(clone, tmp_path):
    (tmp_path / "other.deb").write_text("not the package")
    done = clone.shell("libraft_unpack", THEBES_LIBRAFT_DEB=str(tmp_path / "other.deb"), PKG_CONFIG_LIBDIR=str(tmp_path))
    assert done.returncode == 1 and "other.deb is not Debian 12's libraft-dev_0.15.0-1_" in done.stderr
    assert not (clone.path / "build/libraft").exists()


# ---- the gate and the soak ----

# Nothing is built, installed or run. Each call of run_pytest becomes a line in build/calls, and call number LAST_CALL
# fails, which ends a soak.
STAND_INS = """
for name in preset_build release_build tools_install stage_packages system_check; do eval "$name() { :; }"; done
run_pytest() {
    (IFS='|' && say "$*") >>"$BUILD/calls"
    [ "$(wc -l <"$BUILD/calls")" != "${LAST_CALL:-}" ]
}
"""


def files_run(clone, preset, marks):
    """Returns the test files of each call of run_pytest with this preset and these marks, which are patterns."""
    tests, files = clone.path / "tests/e2e", []
    for line in (clone.path / "build/calls").read_text().splitlines():
        called_preset, called_marks, *words = line.split("|")
        if re.fullmatch(preset, called_preset) and re.fullmatch(marks, called_marks):
            files += [name for name in e2e_files(tests) if f"--ignore={name}" not in words
                      and (name in words or name.partition("/")[0] in words)]
    return sorted(files)


def e2e_files(tests):
    return sorted(str(path.relative_to(tests)) for path in tests.rglob("test_*.py"))


def soak(clone, search, calls):
    with open(clone.path / "scripts/stages.sh", "a") as stages:
        stages.write(STAND_INS)
    done = clone.shell(f"scripts/soak 5 {search}", LAST_CALL=str(calls))
    assert (clone.path / "build/calls").read_text().count("\n") == calls, done


def test_the_gate_has_at_most_15_parts_and_two_hours(clone):
    *parts, total = [line.split() for line in clone.shell("parts_list").stdout.splitlines()]

    assert 0 < len(parts) <= 15 and all(len(words) > 3 for words in parts)
    assert sum(int(words[1]) for words in parts) == int(total[1]) <= 120


def test_the_gate_runs_each_file_of_tests_once(clone):
    done = clone.shell(STAND_INS + """
        step() { if [[ " $* " == *"_pytest "* ]]; then "${@:2}"; fi; }
        closing_lines() { :; }
        parts_run""")

    assert done.stderr == ""
    assert files_run(clone, "release|package", "not soak") == e2e_files(clone.path / "tests/e2e")


def test_the_soak_runs_the_cases_that_the_gate_omits(clone):
    tests = clone.path / "tests/e2e"
    omitting = [name for name in e2e_files(tests)
                if name.partition("/")[0] in SAMPLED_FOLDERS or re.search(r"mark\.soak", (tests / name).read_text())]

    soak(clone, "variants", calls=3)
    soak(clone, "packaging", calls=5)

    assert set(omitting) <= set(files_run(clone, "release", "soak"))


def test_the_soak_runs_the_folders_under_the_sanitizers_in_turn(clone):
    files = e2e_files(clone.path / "tests/e2e")
    folders = {name.partition("/")[0] for name in files} - {"console"}
    apart = clone.shell('say "${E2E_APART[*]}"').stdout.split()

    soak(clone, "sanitized", calls=len(folders))

    expected = [name for name in files if name.partition("/")[0] in folders and name not in apart]
    assert files_run(clone, "dev", r"not \(.*\)") == expected


def test_sampling_keeps_one_variant_of_each_function_or_its_features():
    def variants(function):
        return [f"{function}[{number}]" for number in range(5)]

    sampled, named = variants("console/test_a.py::test_b"), variants("connectors/test_a.py::test_b")
    cases = [*sampled, *named, "console/test_a.py::test_plain", *variants("core/test_a.py::test_b")]

    omitted = omitted_variants(cases, features=set(named[:2]))

    assert len(omitted & set(sampled)) == 4 and omitted - set(sampled) == set(named[2:])
    assert omitted_variants(cases[::-1], features=set(named[:2])) == omitted


@pytest.mark.parametrize("command, result", [
    ("true", "passed"), ("say 'skipped 2: only with THEBES_MODEL_SECONDS'", "passed"),
    ("false", "FAILED"), ("say 'skipped 2: needs root'", "INCOMPLETE"),
])
def test_a_failed_or_incomplete_part_fails_the_gate_and_the_next_part_still_runs(clone, command, result):
    parts = f"part_counts() {{ step trial {command}; }}; part_unit() {{ step trial true; }}"

    done = clone.shell(f"{parts}; parts_run unit counts; steps_report")

    assert re.findall(r"part (\S+) +\d+ s  (\w+)", done.stdout) == [("counts", result), ("unit", "passed")]
    if result == "passed":
        assert done.returncode == 0 and "to repeat" not in done.stdout
    else:
        assert done.returncode == 1 and "to repeat: scripts/test --full counts\n" in done.stdout
    assert ("| skipped 2: needs root" in done.stdout) == (result == "INCOMPLETE")
