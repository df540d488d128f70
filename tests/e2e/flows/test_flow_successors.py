# SPDX-License-Identifier: Apache-2.0
"""A flow that would write the outputs of a removed one again needs a confirmation."""
import pytest

from support.cli_run import bad, good, lines
from support.flow_waits import await_drained
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
ROUTE = ("--from", "orders", "--to", "copy")
AGAIN = "a second time"


@pytest.fixture
def server(make_server):
    return make_server(*WEB, jetstream=True)


def copy_count(run, flow):
    await_drained(lambda: lines(run("flow", "info", flow, "--json"))[0])
    return len(lines(run("tail", "copy", "--json")))


@pytest.fixture(autouse=True)
def copied(run):
    for name in ("orders", "refunds", "copy", "other"):
        good(run("station", "add", name))
    good(run("produce", "orders", "order", "-n", 2))
    good(run("flow", "add", "f", *ROUTE))
    assert copy_count(run, "f") == 2


def test_a_successor_of_any_name_needs_a_confirmation_or_a_later_start(server, run):
    good(run("flow", "rm", "f", "-y"))
    server.again()
    bad(run("flow", "add", "f", *ROUTE), 1, "reads orders again", AGAIN, "give -y")
    bad(run("flow", "add", "g", *ROUTE, "--start", "first"), 1, AGAIN)
    otherwise = ("--from", "refunds,orders", "--where", "FALSE", "--to", "other", "--else", "copy")
    bad(run("flow", "add", "g", *otherwise), 1, AGAIN)
    refusal = Web(server).post("flows/g", json={"from": ["orders"], "to": "copy"})
    assert refusal.status == 409 and AGAIN in refusal.json["loss"]["text"]
    assert lines(run("flow", "ls", "--json")) == []

    good(run("flow", "add", "elsewhere", "--from", "orders", "--to", "other"))
    good(run("flow", "add", "later", *ROUTE, "--start", "new"))
    assert copy_count(run, "later") == 2
    good(run("flow", "add", "f", *ROUTE, "-y"))
    assert copy_count(run, "f") == 4
    assert Web(server).post("flows/g", json={"from": ["orders"], "to": "copy", "accept_loss": True}).status == 200


def test_a_target_that_is_created_again_has_no_outputs(run):
    good(run("flow", "rm", "f", "-y"))
    good(run("station", "rm", "copy", "-y"))
    good(run("station", "add", "copy"))
    good(run("flow", "add", "f", *ROUTE))
    assert copy_count(run, "f") == 2


def test_a_source_that_comes_back_needs_a_confirmation(server, run):
    good(run("flow", "set", "f", "--from", "refunds"))
    bad(run("flow", "set", "f", "--from", "refunds,orders"), 1, AGAIN)
    assert Web(server).patch("flows/f", json={"from": ["orders"]}).status == 409
    good(run("flow", "set", "f", "--from", "refunds,orders", "-y"))


def test_apply_marks_a_renamed_flow_and_needs_a_start_after_a_removal(run, tmp_path):
    def apply(flow, *options):
        (tmp_path / "thebes.yaml").write_text(f"flows: {{{flow}}}")
        return run("apply", "-f", tmp_path / "thebes.yaml", "--prune", *options)

    assert AGAIN in apply("g: {from: orders, to: copy}", "--dry-run")[1]
    assert AGAIN not in apply("g: {from: orders, to: copy, start: new}", "--dry-run")[1]
    good(apply("", "-y"))
    code, _, err = apply("f: {from: orders, to: copy}", "-y")
    assert code == 1 and AGAIN in err and "start: new" in err
    good(apply("f: {from: orders, to: copy, start: first}"))
    assert copy_count(run, "f") == 4
