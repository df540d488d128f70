# SPDX-License-Identifier: Apache-2.0
"""Lists and reports are readable on a terminal, and keep their released layout in a pipe."""
import re

import pytest

from support.cli_run import good, lines, on_terminal
from support.cli_run import run as run  # fixture
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

LONG = "a-rather-long-name-for-the-invoices-of-europe"


def test_a_terminal_gets_short_values_and_a_pipe_exact_ones(server, run):
    good(run("station", "add", "logs", "--max-age", "30d", "--max-bytes", "10G"))
    shown, piped = on_terminal(server, "station", "info", "logs"), good(run("station", "info", "logs"))
    assert re.search(r"at most +10GB\n +kept for +30d\n", shown)
    assert "  at most      10000000000 bytes\n  kept for     720h0m0s\n" in piped
    assert good(run("station", "ls")).splitlines()[1] == f"{'logs':32} {1:9} {0:12} {0:14} {0:9}"


def test_long_names_and_many_partitions_fit_the_terminal(server, run):
    good(run("queue", "add", "mails", "--partitions", "16"))
    good(run("queue", "add", LONG))
    good(run("job", "add", "mails", input="job\n" * 32))

    for words in ("station ls", "group ls", "clients ls", "job ls mails", "dlq info mails", "audit", "help queue add"):
        shown = on_terminal(server, *words.split(), columns=80).partition("\nExamples\n")[0]
        assert max(map(len, shown.splitlines())) <= 80, shown
    assert LONG in on_terminal(server, "station", "ls", columns=40)

    heading, *rows = on_terminal(server, "group", "ls", columns=200).splitlines()
    assert [row.index("workers") for row in rows] == [heading.index("GROUP")] * 2

    report = on_terminal(server, "station", "info", "mails", columns=80)
    assert report.count("needs a group  yes: a message") == 1 and re.search(r"messages +32\n", report)
    assert re.findall(r"^  mails\$(\d+) ", report, re.M) == [str(number) for number in range(1, 17)]
    assert good(run("station", "info", "mails")).count("needs a group  a message") == 16


def test_a_far_retry_does_not_run_into_its_error(server, run):
    good(run("queue", "add", "mails", "--retry-delay", "300d"))
    good(run("job", "add", "mails", "one"))
    assert run("consume", "mails", "--group", "workers", "--exec", "echo no disk >&2; false")[0] == 1
    until(lambda: "no disk" in good(run("job", "ls", "mails")), "the error of the job")

    assert re.search(r"\(in \d+d\w*\)  +last error", good(run("job", "ls", "mails")))
    assert re.search(r"  in \d+d(\d+h)?  last error", on_terminal(server, "job", "ls", "mails"))


def test_dead_letters_are_listed_with_the_ids_of_their_jobs(server, run):
    good(run("queue", "add", "mails", "--max-deliveries", 1))
    good(run("job", "add", "mails", "one", "--id", "welcome-7"))
    run("consume", "mails", "--group", "workers", "--exec", "echo no disk >&2; false")
    [letter] = until(lambda: lines(run("dlq", "ls", "mails", "--json")), "a dead letter")

    assert letter["job_id"] == "welcome-7"
    assert re.search(r"\ndl-1 +welcome-7 ", on_terminal(server, "dlq", "ls", "mails"))
    assert re.search(r" dead +job welcome-7: .*no disk\n", good(run("dlq", "ls", "mails")))


def test_a_terminal_tells_dead_letters_from_jobs_and_wraps_their_errors(server, run):
    good(run("queue", "add", "mails", "--partitions", 2, "--max-deliveries", 1))
    good(run("job", "add", "mails", "--key", "a", input="good\nbad\n"))
    run("consume", "mails", "--group", "workers", "--exec", "grep -q good || { printf %0300d 7 >&2; false; }")
    [letter] = until(lambda: lines(run("dlq", "ls", "mails", "--json")), "a dead letter")
    letter_id, job = f"dl-{letter['partition']}:{letter['id']}", f"@{letter['partition']}:{letter['seq']}"

    letters, jobs = (on_terminal(server, noun, "ls", "mails", columns=80) for noun in ("dlq", "job"))
    assert re.match(rf"LETTER +JOB .*\n{letter_id} +{job} +\w+ ago ", letters), letters
    assert re.match(rf"ID .* DETAILS\n{job} +dead .* \w+ ago ", jobs) and letter_id in jobs, jobs
    assert max(map(len, (letters + jobs).splitlines())) <= 80, letters + jobs

    assert run("job", "retry", "mails", letter_id)[0] == 1 and run("dlq", "rm", "mails", job, "-y")[0] == 2
    assert good(run("dlq", "show", "mails", letter_id, "--raw")) == "bad"
    good(run("dlq", "resend", "mails", letter_id))


def test_a_terminal_names_the_reason_of_dropped_messages(server, run):
    good(run("station", "add", "logs"))
    for _ in range(2):
        good(run("produce", "logs", "x", "--id", "same"))
    assert re.search(r"duplicates +1 dropped for a repeated id", on_terminal(server, "station", "info", "logs"))
