# SPDX-License-Identifier: Apache-2.0
"""`thebes dls`, and dead letters in the commands about stations and groups."""
import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def fail_all(run, station, group, count):
    """Lets a worker fail the only delivery of each message."""
    run("consume", station, "--group", group, "--exec", "false")
    until(lambda: lines(run("group", "info", station, group, "-j"))[0]["dead_letters"] == count, "the dead letters")


def test_failed_messages_of_a_station_with_partitions_are_listed_copied_and_resent(run):
    good(run("station", "add", "orders", "--partitions", "2", "--retention", "ack"))
    good(run("station", "add", "failed"))
    good(run("group", "add", "orders", "Mail.EU", "--max-deliveries", "1"))
    good(run("produce", "orders", "-H", "Trace: 7", input="a\nb\nc\nd\n"))
    fail_all(run, "orders", "mail.eu", 4)
    assert "dead letters 2, of failed messages" in good(run("station", "info", "orders"))
    assert "dead letters           4" in good(run("group", "info", "orders", "mail.eu"))

    rows = [line.split() for line in good(run("dls", "ls", "orders", "--group", "Mail.EU")).splitlines()[1:]]
    assert [(row[0], row[2], row[3]) for row in rows] == [(name, "max_deliver", "mail.eu") for name in ("1:1", "1:2", "2:1", "2:2")]
    assert len(lines(run("dls", "ls", "orders", "-n", "3", "-j"))) == 3
    assert "no such dead letters" in good(run("dls", "ls", "orders", "--group", ""))
    (shown,) = lines(run("dls", "show", "orders", "2:1", "-j"))
    assert (shown["partition"], shown["id"], shown["headers"]) == (2, 1, {"Trace": "7"})
    assert good(run("dls", "show", "orders", "2:1", "--raw")) == shown["payload"]
    assert "header      Trace: 7" in good(run("dls", "show", "orders", "2:1"))

    good(run("dls", "copy", "orders", "failed", "--all"))
    assert "was copied before" in good(run("dls", "copy", "orders", "failed", "1:1"))
    code, out, err = run("dls", "copy", "orders", "failed", "--all", "--again")
    assert (code, out.count("was copied before")) == (0, 4) and "4 of the dead letters were not copied again" in err
    assert sorted(good(run("consume", "failed")).split()) == list("abcd")

    good(run("dls", "rm", "orders", "2:1"))
    assert [(job["partition"], job["state"], job["done"]) for job in lines(run("dls", "resend", "orders", "--all", "-j"))] == [(1, "done", 2), (2, "done", 1)]
    assert lines(run("group", "info", "orders", "mail.eu", "-j"))[0]["lag"] == 3
    assert sorted(good(run("consume", "orders", "--group", "mail.eu")).split() + [shown["payload"]]) == list("abcd")
    assert "has no dead letters" in good(run("dls", "ls", "orders"))
    assert [info["state"]["messages"] for info in lines(run("station", "info", "orders", "-j"))] == [0, 0]


def test_a_message_that_violates_the_schema_is_stored_when_the_schema_allows_it(run):
    good(run("station", "add", "s"))
    good(run("schema", "add", "n", "-", "--type", "json", input='{"type": "number"}'))
    good(run("schema", "attach", "n", "s", "--mode", "dead-letter"))
    good(run("produce", "s", "1"))
    for text in ('"x"', '"secret"'):
        code, _, err = run("produce", "s", text)
        assert code == 1 and "does not match schema n" in err
    good(run("produce", "s", "2"))
    assert good(run("consume", "s")).split() == ["1", "2"]
    assert [(x["cause"], "does not match" in x["reason"]) for x in lines(run("dls", "ls", "s", "-j"))] == [("schema", True)] * 2
    bad(run("dls", "resend", "s", "1"), 1, "can only be resent to the station")
    bad(run("dls", "resend", "s", "1", "--to-station"), 1, "does not match schema n")
    bad(run("dls", "resend", "s", "--all", "--to-station"), 1, "2 dead letters were skipped")
    good(run("dls", "rm", "s", "2", "--erase", "-y"))
    good(run("schema", "detach", "s"))
    assert "as sequence 5" in good(run("dls", "resend", "s", "1", "--to-station"))
    assert good(run("consume", "s")) == '"x"\n'
    assert lines(run("dls", "ls", "s", "-j")) == []


def test_settings_and_mistakes(run):
    good(run("station", "add", "s", "--dead-letters", "off", "--retention", "messages", "--max-msgs", "1", "--group", "g"))
    good(run("station", "add", "s", "--retention", "messages", "--max-msgs", "1"))  # as one that an earlier version made
    assert lines(run("dls", "info", "s", "-j"))[0]["enabled"] is False
    good(run("station", "set", "s", "--dead-letters", "all", "--dls-max-age", "2d", "--dls-max-count", "50", "--dls-max-bytes", "1MiB", "-y"))
    good(run("produce", "s", input="a\nb\nc\n"))
    (info,) = lines(run("dls", "info", "s", "-j"))
    assert (info["max_age"], info["max_count"], info["max_bytes"], info["causes"]["expired"]) == (2 * 86400 * 10**9, 50, 2**20, 2)
    assert "has no bulk operation" in good(run("dls", "cancel", "s"))
    bad(run("station", "set", "s", "--dls-max-count", "0"), 2, "--dls-max-count")
    bad(run("dls", "rm", "s"), 2, "--all")
    bad(run("dls", "rm", "s", "1", "--group", "g"), 2, "--all")
    bad(run("dls", "rm", "s", "--all"), 2, "-y")
    bad(run("dls", "rm", "s", "1", "x"), 2, '"x" is not an id')
    bad(run("dls", "rm", "s", "--all", "--cause", "", "-y"), 1, "cause must be")
    bad(run("dls", "show", "s", "9"), 1, "dead letter 9 not found")
    assert "2 of 2 dead letters removed" in good(run("dls", "rm", "s", "--all", "-y"))


def test_the_documented_permissions_suffice(make_server):
    subjects = [f"$JS.API.STREAM.INFO.{name}" for name in ("orders", "orders$1", "orders$2", "failed", "failed$1", "failed$2")]
    subjects += [f"$JS.API.DLS.{verb}.orders$1" for verb in ("LIST", "INFO", "RESEND", "COPY")] + ["orders$1.>", "failed$1.final"]
    allowed = ", ".join(f'"{subject}"' for subject in subjects)
    server = make_server(jetstream=True, config=f"""authorization {{ users: [{{user: admin, password: p}},
        {{user: operator, password: p, permissions: {{publish: [{allowed}], subscribe: "_INBOX.>"}}}}] }}""")

    def run_as(user, *words, **how):
        return thebes(*words, "--server", server.url(user, "p"), **how)

    good(run_as("admin", "station", "add", "orders", "--dead-letters", "all", "--retention", "messages", "--max-msgs", "1", "--group", "g"))
    good(run_as("admin", "station", "add", "failed"))
    good(run_as("admin", "produce", "orders", input="a\nb\n"))
    assert "is copied" in good(run_as("operator", "dls", "copy", "orders", "failed", "--all"))
    assert "1 of 1" in good(run_as("operator", "dls", "resend", "orders", "--all", "--to-station"))
    bad(run_as("operator", "dls", "rm", "orders", "2"), 1, "DLS.DROP")


def test_an_ordered_group_gets_resent_messages_at_once(run):
    good(run("station", "add", "s"))
    good(run("group", "add", "s", "g", "--ordered-by", "key", "--max-deliveries", "1"))
    good(run("produce", "s", "--key", "k", input="".join(f"{n}\n" for n in range(20))))
    run("consume", "s", "-g", "g", "--exec", "false", "--follow", "-n", "20")
    until(lambda: len(lines(run("dls", "ls", "s", "-j"))) == 20, "20 dead letters")
    good(run("dls", "rm", "s", *range(1, 19)))
    good(run("dls", "resend", "s", "--all"))
    assert "has no bulk operation to cancel" in good(run("dls", "cancel", "s"))
    assert good(run("consume", "s", "-g", "g")) == "18\n19\n"


def test_an_interrupted_copy_is_completed_without_duplicates_however_late(run, server):
    """The target forgets message ids after 100 ms. Its schema stops the first copy half-way."""
    texts = [str(i) for i in range(6)]
    good(run("station", "add", "orders", "--dead-letters", "all", "--retention", "messages", "--max-msgs", "1", "--group", "g"))
    good(run("station", "add", "failed", "--dedup", "100ms"))
    good(run("produce", "orders", input="\n".join([*texts, "stays"])))
    good(run("schema", "add", "small", "-", "--type", "json", input='{"maximum": 2}'))
    good(run("schema", "attach", "small", "failed"))
    code, out, _ = run("dls", "copy", "orders", "failed", "--all")
    assert (code, out.count("is copied")) == (1, 3)
    good(run("schema", "detach", "failed"))

    def forget_ids():
        good(run("produce", "failed", "mark", "--id", "mark"))
        before = lines(run("station", "info", "failed", "-j"))[0]["state"]["last_seq"]
        until(lambda: good(run("produce", "failed", "mark", "--id", "mark")) is not None
              and lines(run("station", "info", "failed", "-j"))[0]["state"]["last_seq"] > before, "the end of the duplicate window")

    def copies():
        return [text for text in good(run("consume", "failed", "--from", "first")).split() if text != "mark"]

    server.again()
    forget_ids()
    report = lines(run("dls", "copy", "orders", "failed", "--all", "-j"))
    assert [(x["id"], x["seq"]) for x in report if x.get("duplicate")] == [(1, 1), (2, 2), (3, 3)]
    assert server.stop() == 0
    server.start()
    forget_ids()
    assert good(run("dls", "copy", "orders", "failed", "--all")).count("was copied before") == 6
    assert copies() == texts
    good(run("dls", "copy", "orders", "failed", "--all", "--again"))
    assert copies() == texts * 2
    good(run("station", "rm", "failed", "-y"))
    good(run("station", "add", "failed"))
    good(run("dls", "copy", "orders", "failed", "--all"))
    assert copies() == texts
