# SPDX-License-Identifier: Apache-2.0
"""What the command line makes of repeated options and missing partitions, and what it shows on a terminal."""
import json

import pytest

from support.cli_run import bad, good, lines, on_terminal, thebes
from support.cli_run import run as run  # fixture
from support.harness import free_port, until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

CONTROLS = "\x1b]0;title\x07\x9b2J\u202e\x7f"
SHOWN = r"\x1b]0;title\x07\xc2\x9b2J\xe2\x80\xae\x7f"


async def test_a_terminal_shows_control_characters_as_text(server, run, nc):
    js = nc.jetstream(timeout=30)
    name, payload = "S\x9b\x1b", f"é€😀\t{CONTROLS}\rb".encode()
    await js.add_stream(name="S", subjects=[f"s.{CONTROLS}"])
    await nc.request(f"$JS.API.STREAM.CREATE.{name}", json.dumps({"name": name, "subjects": ["other"]}).encode(), timeout=30)
    await js.publish(f"s.{CONTROLS}", payload, headers={"Key": CONTROLS})
    await js.publish(f"s.{CONTROLS}", b"\x9b\xc0\x9b\xe2\x82")

    for how in ((), ("--raw",), ("--null",)):
        shown = on_terminal(server, "consume", "S", "--from", "first", *how)
        assert f"é€😀\t{SHOWN}\\x0db" in shown and r"\x9b\xc0\x9b\xe2\x82" in shown
    assert payload in good(run("consume", "S", "--from", "first", input=b"", text=False))
    message = json.loads(on_terminal(server, "consume", "S", "--from", "first", "-n", "1", "--json"))
    assert (message["subject"], message["payload"], message["headers"]) == (f"s.{CONTROLS}", payload.decode(), {"Key": CONTROLS})

    assert SHOWN in on_terminal(server, "station", "info", "S")
    assert CONTROLS in good(run("station", "info", "S"))
    assert json.loads(on_terminal(server, "station", "info", "S", "--json"))["config"]["subjects"] == [f"s.{CONTROLS}"]
    for words in (("station", "ls"), ("station", "ls", "--json"), ("station", "purge", name, "-y"), ("request", f"no{CONTROLS}", ""), (f"x{CONTROLS}",)):
        assert "\\" in on_terminal(server, *words), words

    pulled = await js.pull_subscribe("", durable="g", stream="S")
    good(run("station", "set", "S", "--dead-letters", "failed"))
    await nc.request((await pulled.fetch(1, timeout=30))[0].reply, f"+TERM {CONTROLS}".encode(), timeout=30)
    [letter] = lines(run("dls", "ls", "S", "--json"))
    for words in (("ls", "S"), ("show", "S", letter["id"]), ("show", "S", letter["id"], "--raw")):
        assert r"\x9b" in on_terminal(server, "dls", *words), words

    good(run("station", "add", "long", "--subjects", "€" * 1000 + ",a" + "€" * 1000 + ",ab" + "€" * 1000))
    assert on_terminal(server, "station", "info", "long").count("€") == 3000  # more than a buffer of stdio


def test_lists_add_up(server, run):
    [added] = lines(run("station", "add", "s", "--group", "a", "-g", "b,c", "--subjects", "x", "--subjects=y", "--json"))
    assert added["groups"] == ["a", "b", "c"]
    assert lines(run("station", "info", "s", "--json"))[0]["config"]["subjects"] == ["s$1.>", "x", "y"]
    good(run("group", "add", "s", "slow", "--backoff", "1s", "--backoff", "2s,3s", "--max-deliveries", "5"))
    assert json.loads(good(run("request", "$JS.API.CONSUMER.INFO.s$1.slow", "")))["config"]["backoff"] == [10**9, 2 * 10**9, 3 * 10**9]
    good(thebes("station", "ls", "--server", server.url(), "--server", f"127.0.0.1:{free_port()}"))
    code, _, err = run("consume", "s", "--group", "a", "--group", "a", "--count", "1", "--count", "2")
    assert code == 0 and 'only the last one, "2"' in err


@pytest.mark.parametrize("command, option", [
    ("restore folder", "station"), ("consume s", "group"), ("dlq rm s --all -y", "group"), ("dlq ls s", "cause"),
    ("job cancel q", "id"), ("job ls q", "name"), ("user ls", "account"), ("history events", "node"),
    ("history events", "flow"), ("audit", "by"), ("audit", "action"), ("audit", "kind"),
])
def test_a_second_selection_does_not_replace_the_first(command, option):
    refused = thebes(*command.split(), f"--{option}", "a", f"--{option}", "b", "--server", f"127.0.0.1:{free_port()}")
    bad(refused, 2, f"option --{option} takes one value: run the command once for each")


def test_a_second_condition_does_not_replace_the_first(run):
    good(run("station", "add", "s"))
    for words in (("group", "add", "s", "g"), ("flow", "add", "f", "--from", "s", "--to", "t"), ("dlq", "rm", "s", "--all", "-y")):
        bad(run(*words, "--where", "payload.a = 1", "--where", "payload.b = 2"), 2, "join several with AND or OR")
    bad(run("flow", "add", "f", "--having", "payload.a = 1", "--having", "payload.b = 2"), 2, "--having takes one condition")


def test_help_shows_an_option_as_the_command_uses_it():
    def help_of(option, *command):
        return next(line for line in good(thebes("help", *command)).splitlines() if f"--{option} " in line)

    assert help_of("group", "station", "add").endswith("groups to create, separated by commas")
    assert help_of("group", "dls", "ls").endswith("dead letters of this consumer group")
    assert help_of("group", "consume").endswith("acknowledges it (cli)")
    assert help_of("raw", "produce").endswith(" all of standard input is one message")
    assert help_of("max-age", "station", "add").endswith("(0s)") and not help_of("max-age", "station", "set").endswith(")")


@pytest.mark.parametrize("missing", [1, 2, 3])
def test_a_missing_partition_does_not_hide_the_others(run, missing):
    good(run("station", "add", "p", "--partitions", "3", "--group", "g", "--no-protect"))
    good(run("produce", "p", input="1\n2\n3\n4\n5\n6\n"))
    good(run("request", f"$JS.API.STREAM.DELETE.p${missing}", ""))
    code, out, err = run("consume", "p", "--group", "g")
    assert (code, len(out.splitlines())) == (1, 4) and f"partition {missing} of station p is missing" in err
    code, _, err = run("produce", "p", "7")
    assert code == 1 and "nothing was stored" in err
    good(run("station", "add", "p", "--partitions", "3"))
    good(run("produce", "p", "7"))
    good(run("request", f"$JS.API.STREAM.DELETE.p${missing}", ""))
    good(run("station", "rm", "p", "-y"))
    assert good(run("station", "ls", "--json")) == ""
    bad(run("consume", "p"), 1, "there is no station p")


def test_the_routes_of_a_server_add_up(make_server):
    ports = [free_port(), free_port()]
    others = [make_server("--cluster", f"nats://127.0.0.1:{port}", "--cluster_name", "c") for port in ports]
    make_server("--cluster", f"nats://127.0.0.1:{free_port()}", "--cluster_name", "c", *(f"--routes=nats://127.0.0.1:{port}" for port in ports))
    for other in others:
        until(lambda: len(other.info().get("connect_urls", [])) > 1, "a route")
