# SPDX-License-Identifier: Apache-2.0
"""The streams of a removed account are kept, named with their space, and deleted by one command."""
import json
import re
import urllib.request

import pytest

from support.cli_run import bad, good, thebes
from support.harness import until
from support.replicas import Nodes
from support.store_bytes import read_unpacked
from support.tenants import Tenant, accounts, reload_with
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

MIB = 2**20
JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\n"
WEB = 'web { listen: "127.0.0.1:-1" }\n'


def with_system(**others):
    return accounts(SYS="", **others) + "system_account: SYS\n"


def run(server, user, *words, **how):
    return thebes(*words, "--server", server.url(user, "pw" if user in ("sys", "old") else "long-enough"), "--timeout", "30s", **how)


def findings(server, user="sys"):
    return [f for f in json.loads(run(server, user, "doctor", "--json")[1])["findings"] if f["check"] == "account_removed"]


def listed(server):
    return {row["name"]: row for row in map(json.loads, good(run(server, "sys", "cluster", "accounts", "--json")).splitlines())}


def metrics(server):
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as answer:
        return {name: int(value) for name, value in re.findall(r'^thebes_removed_account_(\w+)\{.*account="departed".*\} (\d+)$', answer.read().decode(), re.M)}


def remedy(finding):
    return re.search("`thebes (.*)`", finding["remedy"])[1].split()


@pytest.mark.parametrize("count", [1, 3])
def test_a_removed_account_is_named_with_its_space_until_it_is_purged(make_server, count):
    config = with_system() + WEB + "jetstream { max_file_store: 100MiB }\n"
    nodes = Nodes(make_server, config=config).start().nodes if count > 1 else [make_server(config=config + JOURNAL + 'http: "127.0.0.1:-1"', jetstream=True)]
    server, sized = nodes[-1], ("--replicas", count, "--retention", "bytes", "--max-bytes")
    for account, user in ("departed", "ann"), ("newcomer", "bob"):
        good(run(server, "sys", "account", "add", account))
        good(run(server, "sys", "user", "add", user, "--account", account, "--management", input="long-enough"))
    good(run(server, "ann", "station", "add", "logs", *sized, "80MiB"))
    good(run(server, "ann", "station", "add", "more", "--replicas", count))
    good(run(server, "ann", "produce", "logs", input=("x" * 5000 + "\n") * 20))
    good(run(server, "bob", "station", "add", "own", "--replicas", count))
    bad(run(server, "sys", "account", "purge", "departed", "-y"), 1, "is not removed")
    assert findings(server) == [] and not listed(server)["departed"]["is_removed"]

    good(run(server, "sys", "account", "rm", "departed", "-y"))
    found = until(lambda: len(found := findings(server)) == count and all(f["details"]["bytes"] >= 100000 for f in found) and found, "a finding of each node")
    assert all(f["account"] == "departed" and f["details"]["streams"] == 2 and "reserves 80.0 MiB" in f["summary"] for f in found)
    assert findings(server, "bob") == []
    row = until(lambda: (row := listed(server)["departed"])["measured_streams"] == 2 and row, "the leaders' figures")
    assert (row["is_removed"], row["streams"], row["messages"], row["reserved_bytes"]) == (True, 2, 20, 80 * MIB) and row["bytes"] >= 100000
    assert f"(removed; reserves {80 * MIB} bytes)" in good(run(server, "sys", "cluster", "accounts"))
    assert "`thebes account purge departed`" in run(server, "sys", "account", "ls")[2]
    web = Web(server, "sys", "pw")
    assert web.get("accounts").json["removed"] == ["departed"]
    until(lambda: row in web.get("cluster/accounts").json["accounts"], "the same figures by REST")
    assert metrics(server)["reserved_bytes"] == 80 * MIB and metrics(server)["bytes"] >= 100000
    assert run(server, "bob", "station", "add", "orders", *sized, "50MiB")[0] == 1

    bad(run(server, "bob", *remedy(found[0]), "-y"), 1, "system account")
    assert run(server, "sys", *remedy(found[0]))[0] != 0 and "departed" in listed(server)  # it asks first
    assert "streams deleted: 2" in good(purge(server, *remedy(found[0])))
    good(run(server, "bob", "station", "add", "orders", *sized, "50MiB"))
    until(lambda: findings(server) == [] and not any(map(metrics, nodes)), "the end of the findings")
    assert "departed" not in listed(server) and listed(server)["newcomer"]["streams"] == 2
    assert "no removed account departed has streams" in web.post("accounts/departed/purge").json["error"]["message"]
    assert re.search(r"sys.*purge.*account.*departed", until(lambda: "purge" in (text := good(run(server, "sys", "audit"))) and text, "the audit log"))


def purge(server, *words):
    """Tries again while a node does not answer, as the error advises."""
    return until(lambda: "has not answered" not in (done := run(server, "sys", *words, "-y"))[2] and done, "the answers of all nodes")


def fill(server):
    old = Tenant(server, "old")
    assert "config" in until(lambda: old.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]}), "the API")
    assert "error" not in old.ask("s", "x" * 50000)


@pytest.mark.store_files
def test_an_account_that_left_the_file_is_purged_after_a_restart(make_server):
    """Without a system user, a single node does not open such streams."""
    server = make_server(config=accounts(OLD="jetstream: enabled") + JOURNAL, jetstream=True)
    fill(server)
    (server.directory / "server.conf").write_text(JOURNAL)
    server.again()

    def doctor():
        return [f for f in json.loads(thebes("doctor", "--json", "--server", server.url())[1])["findings"] if f["check"] == "account_removed"]

    finding, = doctor()
    assert finding["account"] == "OLD" and finding["details"]["bytes"] >= 50000
    assert "streams deleted: 1" in good(thebes(*remedy(finding), "-y", "--server", server.url()))
    assert doctor() == []
    until(lambda: not any(b"x" * 1000 in read_unpacked(path) for path in server.store.rglob("*.seg")), "the deletion of the segments")


def test_an_account_with_a_protected_station_is_purged_only_with_a_confirmation(make_server):
    server = make_server(config=with_system() + WEB + JOURNAL, jetstream=True)
    for account in "first", "second":
        good(run(server, "sys", "account", "add", account))
        good(run(server, "sys", "user", "add", account, "--account", account, "--management", input="long-enough"))
        good(run(server, account, "station", "add", "jobs", "--protect"))
        good(run(server, "sys", "account", "rm", account, "-y"))
    web = Web(server, "sys", "pw")
    assert "1 of them protected" in web.post("accounts/first/purge").message
    assert web.post("accounts/first/purge", params={"accept_loss": "true"}).json["streams"] == 1
    assert "streams deleted: 1" in good(run(server, "sys", "account", "purge", "second", "-y"))


def test_an_account_is_not_purged_while_the_file_of_one_node_has_it(make_server):
    cluster = Nodes(make_server, config=with_system(OLD="jetstream: enabled") + WEB).start()
    fill(cluster[0])
    cluster.config = with_system() + WEB
    for index, node in enumerate(cluster.nodes):
        assert re.search("is not removed|still has account OLD", purge(cluster[0], "account", "purge", "OLD")[2])
        reload_with(node, cluster.text(index))
    web = Web(cluster[0], "sys", "pw")
    assert until(lambda: b"has not answered" not in (answer := web.post("accounts/OLD/purge?accept_loss=true")).body and answer, "the answers of all nodes").json["streams"] == 1


def test_an_account_is_not_purged_while_a_node_does_not_answer(make_server):
    cluster = Nodes(make_server, config=with_system(OLD="jetstream: enabled")).start()
    fill(cluster[0])
    cluster[2].kill()
    cluster.config = with_system()
    for index in 0, 1:
        reload_with(cluster[index], cluster.text(index))

    def refusal():
        code, _, err = run(cluster[0], "sys", "account", "purge", "OLD", "-y")
        assert code != 0
        return err

    until(lambda: "node n2 has not answered" in refusal(), "the refusal, after an election")
    (cluster[2].directory / "server.conf").write_text(cluster.text(2))
    cluster.ready([cluster[2].start()])
    assert "streams deleted: 1" in good(purge(cluster[0], "account", "purge", "OLD"))
