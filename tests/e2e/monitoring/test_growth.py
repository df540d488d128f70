# SPDX-License-Identifier: Apache-2.0
"""The doctor predicts when a storage limit is reached, and names the stations that grow."""
import json

import pytest

from support.cli_run import good, thebes
from support.doctor import OF_THE_MACHINE
from support.shifted_clock import Clock

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
ACCOUNTS = """history { enabled: false }
    system_account: SYS
    accounts {
      SYS { users: [{user: root, password: p}] }
      other { jetstream: enabled, users: [{user: stranger, password: p}] }
      shop { jetstream: QUOTA, users: [{user: admin, password: p}] } }
"""
CASES = {"account_storage_limit": ACCOUNTS.replace("QUOTA", "{ max_file: 1MB }"),
         "storage_limit": ACCOUNTS.replace("QUOTA", "enabled") + "jetstream { max_file_store: 1MB }"}


@pytest.mark.parametrize("check", CASES)
def test_a_limit_is_predicted_with_the_station_that_keeps_growing(make_server, tmp_path, check):
    clock = Clock(tmp_path / "clock")
    server = make_server(config=CASES[check], jetstream=True, env=clock.env)

    def run(*words, user="admin", **how):
        return thebes(*words, "--server", server.url(user, "p"), "--timeout", "30s", **how)

    def findings(user):
        found = json.loads(run("doctor", "--json", user=user)[1])["findings"]
        return {(f["check"], f.get("station")): f for f in found
                if f["check"] == "station_growing" or f["check"] not in OF_THE_MACHINE}

    for name in "orders", "imported":
        good(run("station", "add", name, "--retention", "forever"))
    assert findings("root") == {}
    good(run("produce", "imported", "x" * 100_000))
    for hour in 1, 2:
        good(run("produce", "orders", "x" * 100_000))
        clock.shift(hour * 3600)
        found = findings("root")

    assert set(found) == {(check, None), ("station_growing", "orders")}
    assert 6 < found[check, None]["details"]["full_in"] / 3600e9 < 10
    assert "will reach it in about" in found[check, None]["summary"]
    assert "`thebes station set orders --max-age TIME`" in found["station_growing", "orders"]["remedy"]
    assert set(findings("admin")) == set(found) - {("storage_limit", None)}
    assert findings("stranger") == {}

    clock.shift(3 * 3600)
    assert findings("root") == {}

    for _ in range(16):
        run("produce", "orders", "x" * 50_000)
    assert check in {name for name, _ in findings("root")}
    good(run("station", "set", "orders", "--max-msgs", "1", "-y"))
    assert check not in {name for name, _ in findings("root")}
