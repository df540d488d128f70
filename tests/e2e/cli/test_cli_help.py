# SPDX-License-Identifier: Apache-2.0
"""The levels of the help, the aliases of verbs, suggestions, and completion."""
import re
import subprocess

import pytest

from support.cli_run import bad, good, lines, spawn, thebes
from support.cli_run import run as run  # fixture
from support.harness import ROOT, until
from support.shells import COMPLETED, complete_in_bash

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
ALIASES = {"ls": "list", "add": "create", "rm": "delete", "info": "show"}


def commands_in(text):
    return re.findall(r"^  ([a-z]+(?: [a-z][a-z-]+)?) ", text, re.M)


def test_the_overview_fits_on_a_screen_and_leads_to_every_command():
    overview = good(thebes("--help"))
    assert len(overview.splitlines()) <= 24 and max(map(len, overview.splitlines())) <= 80
    for words in (("help",), ("-h",), ("help", "--json"), ("--server", "nowhere", "--help")):
        assert good(thebes(*words)) == overview
    assert thebes() == (2, "", overview)

    everything = good(thebes("help", "all"))
    assert good(thebes("help", "options")) in everything and "--tlscacert FILE" in everything and "Exit codes" in everything
    topics = re.findall(r"^  (\w+)  ", overview, re.M)
    by_topic = [command for topic in topics for command in commands_in(good(thebes("help", topic)))]
    assert {"server", "station add", "tail", "kv put", "version"} <= set(by_topic)
    assert sorted(by_topic) == sorted(commands_in(everything))


def test_the_first_commands_work_and_their_queue_keeps_unread_jobs(server, run):
    _, add, *others = (line.split() for line in re.findall(r"^  thebes (.*?)  ", good(thebes("help")), re.M))
    good(run(*add))
    config = lines(run("station", "info", add[2], "--json"))[0]["config"]
    assert (config["retention"], config["max_age"]) == ("interest", 0)

    add_job, work, count, dead_letters = others
    good(run(*add_job))
    with spawn("--server", server.url(), *work) as worker:
        until(lambda: [group["backlog"] for group in lines(run("group", "ls", "--json"))] == [0], "the ack")
        worker.terminate()
        assert worker.communicate(timeout=60)[0] == "hello"
    assert add[2] in good(run(*count)) and "no dead letters" in good(run(*dead_letters))


@pytest.mark.parametrize("command", ["station add", "station set", "queue add", "queue set", "group add"])
def test_the_options_of_settings_have_headings(command):
    sections = re.findall(r"^(\S.*)\n((?:  .*\n)+)", good(thebes("help", *command.split())), re.M)
    options = {heading: re.findall(r"^  (?:-\w, |    )(--\S+)", text, re.M) for heading, text in sections}
    assert max(map(len, options.values())) <= 10
    assert {"--backoff", "--default-retry-delay"} & set(options["Advanced"])
    assert command == "station set" or "--retry-delay" in options["Leases and retries"]


def test_the_help_names_no_default_that_a_command_lacks():
    for command, wrong in (("job ls", "(running)"), ("schema add", "(json)"), ("function add", "(python)")):
        assert wrong not in good(thebes("help", *command.split()))


def test_a_set_command_shows_no_default_of_its_add():
    def defaults(*command):
        found = re.findall(r"(--\S+) .* (\(\S+\))(?: \[\$\w+\])*$", good(thebes("help", *command)), re.M)
        return set(found) - {("--dead-letters", "(all)")}  # the end of its sentence, which names a choice
    nouns = [command.split()[0] for command in commands_in(good(thebes("help", "all"))) if command.endswith(" set")]
    assert {"alert", "flow", "tier", "account"} <= set(nouns) and ("--lag", "(1000)") in defaults("alert", "add")
    assert {noun: defaults(noun, "set") for noun in nouns} == dict.fromkeys(nouns, set())


def test_the_help_of_a_command_has_only_its_own_options():
    for words in (("station", "--help"), ("help", "station"), ("-h", "station")):
        noun = good(thebes(*words))
        assert all(f"  station {verb}" in noun for verb in ("add", "ls", "info", "purge", "rm")) and "\n  thebes station add ledger" in noun
        assert "--tlscacert" not in noun
    for command in ("station add", "station ls", "produce", "consume", "tail", "kv put", "bench core", "check", "completion"):
        one = good(thebes("help", *command.split()))
        assert one.startswith(f"usage: thebes {command} ") and "\nExamples\n  " in one and one == good(thebes(*command.split(), "--help"))
        assert "--server" not in one and "thebes help options" in one
    assert "--id-prefix" in good(thebes("help", "produce")) and "--group" not in good(thebes("help", "produce"))
    assert "thebes server --help" in good(thebes("help", "server"))


def test_each_short_verb_has_its_alias():
    commands = commands_in(good(thebes("help", "all")))
    for noun, verb in (command.split() for command in commands if command.partition(" ")[2] in ALIASES):
        meant = ALIASES[verb] if f"{noun} {ALIASES[verb]}" in commands else verb
        assert good(thebes(noun, ALIASES[verb], "--help")).startswith(f"usage: thebes {noun} {meant} ")


def test_an_argument_may_be_an_alias(run):
    good(run("station", "create", "list"))
    good(run("produce", "list", "delete"))
    assert good(run("tail", "list")) == "delete\n"
    assert [station["station"] for station in lines(run("station", "list", "-j"))] == ["list"]
    assert good(run("dls", "show", "list")) == good(run("dls", "info", "list"))
    bad(run("dls", "show", "list", "1"), 1, "dead letter 1 not found")
    assert "removed station list" in good(run("station", "delete", "list", "-y"))


@pytest.mark.parametrize("line, suggested", [
    ("consume s --folow", "--follow"), ("station ls --folow", None), ("--folow tail s", "--follow"), ("--sever x station ls", "--server"),
    ("station --retension age create s", "--retention"), ("produce s --retension age", None), ("nonsense --folow", None),
    ("kv add b --max-msgs 1", None), ("kv put b k --files x", "--file"), ("consume s --full", "--null"),
    ("station add x --ttl 1h", "--max-age"), ("kv add b --max-age 1h", "--ttl"), ("produce s x --ttl 1h", None)])
def test_a_suggestion_is_an_option_of_the_command(line, suggested):
    code, _, error = thebes(*line.split())
    assert code == 2 and re.findall(r"did you mean (\S+)\?", error) == ([suggested] if suggested else [])


@pytest.mark.parametrize("line", ["job retry mails 7 -y", "-y job retry mails 7", "job retry mails 7 --yes", "job retry mails 7 --priority=1"])
def test_an_unknown_option_is_answered_with_the_options_of_the_command(line):
    code, _, error = thebes(*line.split())
    assert code == 2 and "thebes job retry has no option -" in error and "did you mean" not in error
    assert "it has --exact, --group, --all, --state and --id" in error


def test_the_code_reads_only_options_that_a_command_declares():
    """A misspelt name would make option_is_given return false for ever."""
    code = "".join(path.read_text() for path in (ROOT / "src/frontends/cli").rglob("*.c"))
    read = set(re.findall(r'\boption_(?:flag|text|number|list|is_given|given_text|set_text)\(\s*[^,()]+,\s*"([^"]+)"', code))
    declared = set(re.findall(r" -l (\S+)", good(thebes("completion", "fish"))))
    assert len(read) > 100 and read - declared == set()


def test_help_is_shown_despite_an_unknown_option():
    assert good(thebes("job", "retry", "-y", "-h")) == good(thebes("help", "job", "retry", "-y")) == good(thebes("help", "job", "retry"))


@pytest.mark.parametrize("line, hint", [
    ("ls", "did you mean station ls?"), ("create x", "did you mean station add?"), ("publish orders x", "did you mean pub? Or produce, which stores"),
    ("subscribe orders", "Or consume"), ("kv put b k -5", "after --"), ("produce s -x", "after --")])
def test_a_mistake_gets_a_hint(line, hint):
    bad(thebes(*line.split()), 2, hint)


def test_completion_in_bash(tmp_path):
    """deployment/test_install.py has zsh and fish."""
    script = tmp_path / "thebes.bash"
    script.write_text(good(thebes("completion", "bash")))
    subprocess.run(["bash", "-n", script], check=True)
    for line, word in COMPLETED:
        assert word in complete_in_bash(script, line), line
    assert complete_in_bash(script, "thebes clu") == ["cluster"] and "--retention" not in complete_in_bash(script, "thebes tail s --")
    for options in ("-s 127.0.0.1:4222", "--server=nats://a:b@[::1]:4222", "--token YQ==", "--json"):
        assert complete_in_bash(script, f"thebes {options} stat") == ["station"], options
    assert complete_in_bash(script, "thebes -s 127.0.0.1:") == []
    assert complete_in_bash(script, "thebes station add s --storage=") == ["file", "memory"]
    assert complete_in_bash(script, "thebes station add s --storage=m") == ["memory"]
    bad(thebes("completion", "csh"), 2, "bash, zsh or fish")
