# SPDX-License-Identifier: Apache-2.0
"""When `thebes restore` advises removing a station, it says what that would delete."""
import pytest

from support.cli_run import good

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def publish(run, partition, count):
    for _ in range(count):
        good(run("request", f"orders${partition}.final", "order"))


def test_the_advice_counts_the_newer_messages_of_all_partitions(run, tmp_path):
    good(run("station", "add", "orders", "--partitions", 2, "--group", "billing"))
    publish(run, 1, 2)
    good(run("backup", tmp_path / "backup"))
    good(run("group", "rm", "orders", "billing", "-y"))
    code, _, err = run("restore", tmp_path / "backup")
    assert code == 0 and "remove it" in err and "newer" not in err

    good(run("station", "add", "orders", "--partitions", 3))
    for partition, count in (1, 1), (2, 2), (3, 4):
        publish(run, partition, count)
    code, _, err = run("restore", tmp_path / "backup")
    assert code == 0 and "Removing the station deletes 7 messages that are newer than the backup" in err


def test_the_advice_counts_the_messages_of_a_station_that_was_created_again(run, tmp_path):
    good(run("station", "add", "orders"))
    publish(run, 1, 2)
    good(run("backup", tmp_path / "backup"))
    good(run("station", "rm", "orders", "-y"))
    good(run("station", "add", "orders"))
    publish(run, 1, 3)
    code, _, err = run("restore", tmp_path / "backup")
    assert code == 1 and "remove it first" in err and "deletes 3 messages that are newer than the backup" in err


def test_the_advice_counts_delayed_jobs(run, tmp_path):
    good(run("station", "add", "jobs", "--queue"))
    good(run("produce", "jobs", "old"))
    good(run("backup", tmp_path / "backup"))
    good(run("station", "rm", "jobs", "-y"))
    good(run("station", "add", "jobs", "--queue"))
    good(run("produce", "jobs", "later", "--delay", "1h", "-n", 3))
    code, _, err = run("restore", tmp_path / "backup")
    assert code == 1 and "remove it first" in err and "deletes 3 delayed or recurring messages" in err
