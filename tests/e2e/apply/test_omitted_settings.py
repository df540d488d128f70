# SPDX-License-Identifier: Apache-2.0
"""A declaration that omits the retention, replicas, retry policy or DLQ settings keeps those of an existing object."""
import pytest

from support.cli_run import bad, good, lines, thebes
from support.web_client import Web

pytestmark = [pytest.mark.thebes]
STATIONS = {
    "ledger": "--retention forever --dls-max-age 0s --dls-full hold --dls-max-count 200000",
    "week": "--max-age 7d --max-msgs 1000 --dead-letters all --default-max-deliveries 4",
    "sized": "--retention bytes --max-bytes 1GiB --dead-letters off",
    "prices": "--retention key --tombstone-age 7d",
    "acked": "--retention ack --needs-group --keep-finished 7d --group billing --retry-delay 1m --max-deliveries 3",
    "plain": "--max-age 1h --dls-max-age 7d --dls-full discard --no-protect",
}
# What version 0.6.0 exports for these stations and for `thebes queue add mails`.
RELEASED_EXPORT = """\
schemas: {}
tiers: {}
queues:
  mails: {}
stations:
  acked:
    retention: ack
    needs_group: true
    keep_finished: 7d
    groups:
      billing:
        retry_delay: [1m]
        max_deliveries: 3
  ledger:
    retention: forever
    dls_max_age: 0s
    dls_max_count: 200000
    dls_full: hold
    groups: {}
  plain:
    max_age: 1h
    groups:
      billing:
        backoff: [1s, 1m]
  prices:
    retention: key
    tombstone_age: 7d
    groups: {}
  sized:
    retention: bytes
    max_bytes: 1GiB
    dead_letters: 'off'
    groups: {}
  week:
    max_age: 7d
    max_msgs: 1000
    default_max_deliveries: 4
    dead_letters: all
    groups: {}
functions: {}
connectors: {}
flows: {}
alerts: {}
"""


@pytest.fixture
def run(make_server):
    server = make_server(config='web { listen: "127.0.0.1:-1" }\n', jetstream=True)

    def run(*words, **how):
        return thebes(*words, "--server", server.url(), **how)

    run.web = Web(server)
    for name, options in STATIONS.items():
        good(run("station", "add", name, *options.split()))
    good(run("group", "add", "plain", "billing", "--backoff", "1s,1m"))
    good(run("queue", "add", "mails"))
    return run


def changes(run, text):
    plan = lines(run("apply", "-f", "-", "--dry-run", "--json", input=text))[0]
    return {(change["name"], row["field"]) for change in plan["changes"] for row in change["fields"]}


def test_apply_changes_only_what_the_file_names(run):
    assert not changes(run, RELEASED_EXPORT) and not changes(run, good(run("export")))
    good(run("queue", "set", "mails", "--max-deliveries", "20", "--keep-finished", "7d", "--dls-max-age", "30d", "-y"))
    short = "queues:\n  mails:\nstations:\n  ledger:\n  week: {retention: age}\n  sized:\n  prices:\n"
    assert not changes(run, short + "  acked: {groups: {billing: {}}}\n  plain: {groups: {billing: {}}}\n")
    assert changes(run, "stations: {acked: {groups: {billing: {max_deliveries: 5}}}}") == {
        ("acked/billing", "max_deliveries")}
    assert changes(run, "stations: {plain: {groups: {billing: {ack_wait: 30s}}}}") == {("plain/billing", "backoff")}
    assert changes(run, "stations: {ledger: {dead_letters: all}}") == {
        ("ledger", "dead_letters"), ("ledger", "dls_full")}
    assert {("plain", "retention"), ("plain", "dls_full")} <= changes(run, "queues: {plain: {}}")


def test_an_export_names_the_defaults_that_an_object_would_keep(run):
    export = good(run("export"))
    good(run("station", "set", "plain", "--retention", "forever", "--dls-max-age", "30d"))
    good(run("group", "set", "plain", "billing", "--max-deliveries", "9"))
    assert changes(run, export) == {("plain", "retention"), ("plain", "max_age"), ("plain", "dls_max_age"),
                                    ("plain/billing", "max_deliveries")}


def test_a_repeated_add_keeps_what_it_omits(run):
    good(run("queue", "set", "mails", "--dls-max-age", "30d", "--dls-full", "discard", "--max-deliveries", "20", "-y"))
    before = good(run("export"))
    for name in STATIONS:
        good(run("station", "add", name))
        assert run.web.post("stations", json={"name": name}).status == 200
    good(run("queue", "add", "mails"))
    good(run("station", "add", "mails", "--queue"))
    assert run.web.post("queues", json={"name": "mails"}).status == 200
    bad(run("station", "add", "ledger", "--max-age", "1h"), 1, "other settings")
    bad(run("queue", "add", "mails", "--dls-full", "hold"), 1, "other settings")
    assert good(run("export")) == before


def test_a_file_that_ends_the_ordering_of_a_group_needs_a_confirmation(run):
    good(run("group", "add", "ledger", "ordered", "--ordered-by", "key"))
    file = "stations: {ledger: {groups: {ordered: }}}"
    code, out, err = run("apply", "-f", "-", input=file)
    assert code != 0 and "in order" in out + err
    assert "ordered_by: key" in good(run("export"))
    good(run("apply", "-f", "-", "-y", input=file))
    assert "ordered_by" not in good(run("export"))


def test_pruning_a_group_with_unread_messages_is_a_loss(run):
    good(run("produce", "plain", "unread"))
    file = "stations: {plain: {groups: {}}}"
    assert "1 unfinished job" in good(run("apply", "-f", "-", "--prune", "--dry-run", input=file))
