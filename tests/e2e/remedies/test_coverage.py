# SPDX-License-Identifier: Apache-2.0
"""A new section or command in the pages about remedies, or a new critical finding, needs a case in this folder, or a row here."""
import ast
import importlib
import re
from pathlib import Path

import pytest

from remedies.printed import commands, sections
from support.harness import ROOT

pytestmark = pytest.mark.thebes
FOLDER = Path(__file__).parent

WITHOUT_PROCEDURE = {
    "recovery.md": set(),
    "members.md": set(),
    "backup.md": {"Consistency of a backup"},
}
# Sections, commands and findings, with the file or folder that has their cases.
ELSEWHERE = {
    "Data that has expired since the backup": "backup/test_restore_expiry.py",
    "Add a node to the cluster (scale out)": "cluster/test_balance.py",
    "Restoring while MQTT devices reconnect": "mqtt/test_mqtt_restore.py",
    "Restoring a store from a snapshot": "backup/test_label.py",
    "Skipped sequences": "backup/test_label.py",
    "Effects on flows, mirrors and other readers": "backup/test_put_back.py",
    "Restoring the disk of one node": "cluster/test_replicas.py",
    "Diverged replicas that are set aside": "cluster/test_histories.py",
    "thebes backup s3://backups/shop --aws-role": "tiering/test_roles.py",
    "thebes user add": "access/test_removed_users.py",
    "thebes move": "leaf/test_moving.py",
    "File permission errors": "storage/test_inaccessible.py",
    "store_inaccessible": "storage/test_inaccessible.py",
    "account_storage_limit": "monitoring/test_growth.py",
    "region_cut_off": "regions",
    "copy_stopped": "regions",
    "region_outdated": "regions",
    "region_two_writers": "regions",
}
# Names of commands, in sentences that prescribe nothing.
MENTIONED = {
    "Backup and restore": {"thebes backup"},
    "Backing up all streams with the nats command": {"thebes backup"},
}
# Critical findings whose advice has no command, only a device to check or a setting to change.
WITHOUT_COMMAND = {"disk_hangs", "memory_full", "no_password"}


def cases():
    """Returns each case of this folder with the texts in its code."""
    for path in FOLDER.glob("test_*.py"):
        module = importlib.import_module(f"remedies.{path.stem}")
        for node in ast.parse(path.read_text()).body:
            if getattr(node, "name", "").startswith("test_"):
                yield getattr(module, node.name), {part.value for part in ast.walk(node) if isinstance(part, ast.Constant)}


@pytest.mark.parametrize("page", WITHOUT_PROCEDURE)
def test_every_procedure_has_a_case_that_runs_its_commands(page):
    run = {}
    for case, texts in cases():
        for its_page, heading in getattr(case, "sections", []):
            if its_page == page:
                run.setdefault(heading, set()).update(texts)
    assert run.keys() == sections(page).keys() - WITHOUT_PROCEDURE[page] - ELSEWHERE.keys()
    for heading, texts in run.items():
        assert set(commands(sections(page)[heading])) - texts - ELSEWHERE.keys() == MENTIONED.get(heading, set()), heading


def test_every_critical_finding_has_a_case_that_follows_its_advice():
    table = (ROOT / "docs/operate/doctor.md").read_text().partition("## Scripts")[0]
    critical = set(re.findall(r"^\| `(\w+)` \|.*\| \S[^|]* \|$", table, re.M))
    followed = {check for case, _ in cases() for check in getattr(case, "checks", ())}
    assert critical - followed - ELSEWHERE.keys() == WITHOUT_COMMAND


def test_the_cases_elsewhere_exist():
    assert all((FOLDER.parent / path).exists() for path in ELSEWHERE.values())
