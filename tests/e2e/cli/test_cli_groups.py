# SPDX-License-Identifier: Apache-2.0
"""`thebes group …`: progress, settings and resets of consumer groups, and the permissions that docs/operate/permissions.md names."""
import json
import re
import select
import signal
import socket
import subprocess
import threading

import pytest

from support.cli_run import bad, good, lines, spawn, thebes
from support.harness import ROOT, nth_seq, until

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

SECOND = 10**9


def info(run, station, group):
    return lines(run("group", "info", station, group, "--json"))[0]


def stored(run, station):
    return sum(part["state"]["messages"] for part in lines(run("station", "info", station, "--json")))


@pytest.fixture
def started():
    """started(process): kills the process after the test, because one that follows a station outlives its server."""
    processes = []
    yield lambda process: processes.append(process) or process
    for process in processes:
        with process:
            process.kill()


class Gate:
    """Forwards one connection to the server, and stops before the client sends `word` for the time number `count`.
    It hides in INFO that the server is Thebes, so the command line uses guards, as with nats-server."""

    def __init__(self, server, word, count=1):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"nats://127.0.0.1:{self.listener.getsockname()[1]}"
        self.reached, self.decided, self.is_cut = threading.Event(), threading.Event(), False
        threading.Thread(target=self.forward, args=(server.port, word.encode(), count), daemon=True).start()

    def forward(self, port, word, count):
        with self.listener, self.listener.accept()[0] as client, socket.create_connection(("127.0.0.1", port)) as broker:
            while True:
                source = select.select([client, broker], [], [])[0][0]
                try:
                    data = source.recv(1 << 16)
                    if source is client and word in data and (count := count - 1) == 0:
                        self.reached.set()
                        self.decided.wait()
                    if not data or self.is_cut:
                        return
                    (broker if source is client else client).sendall(data.replace(b'"thebes":', b'"others":'))
                except ConnectionError:
                    return

    def open(self):
        self.decided.set()

    def cut(self):
        self.is_cut = True
        self.decided.set()


def reset_until(server, started, word, count=1):
    """Starts a reset of the group g of the station jobs, and returns it with its gate when it has reached that request."""
    gate = Gate(server, word, count)
    process = started(spawn("group", "reset", "jobs", "g", "--from", "first", "-y", "-s", gate.url, "--timeout", "60s", stderr=subprocess.PIPE))
    assert gate.reached.wait(60)
    return process, gate


# ---- add, ls, info, set, rm ----


def test_progress_is_added_up_over_partitions(run):
    good(run("station", "add", "orders", "--partitions", "2"))
    assert "thebes group add orders NAME" in good(run("group", "ls", "orders"))
    good(run("produce", "orders", input="1\n2\n3\n4\n5\n6\n"))
    assert "group billing.eu of station orders is ready, lag 6" in good(
        run("group", "add", "orders", "Billing.EU", "--retry-delay", "0s"))
    assert good(run("consume", "orders$1", "-g", "billing.eu")) == "1\n3\n5\n"
    assert good(run("consume", "orders$2", "-g", "billing.eu", "-n", "1")) == "2\n"
    assert run("consume", "orders$2", "-g", "billing.eu", "-n", "1", "--exec", "exit 1")[0] == 1  # fails message 4
    assert good(run("consume", "orders$2", "-g", "billing.eu", "-n", "1", "--no-ack")) == "4\n"
    (state,) = lines(run("group", "ls", "--json"))
    assert [state[key] for key in ("station", "group", "lag", "unacknowledged", "deliveries", "redelivered", "members")] == ["orders", "billing.eu", 1, 1, 6, 1, 0]
    oldest = state["oldest_unacknowledged"]
    assert (oldest["partition"], oldest["seq"], oldest["delivered"]) == (2, 2, True) and 0 < oldest["age"] < 120 * SECOND
    assert [(part["partition"], part["lag"]) for part in state["partitions"]] == [(1, 0), (2, 1)]
    assert good(run("group", "ls", "orders")).splitlines()[1].split()[:8] == ["orders", "billing.eu", "1", "1", "6", "1", "0", "2"]
    text = good(run("group", "info", "orders", "billing.eu"))
    assert "1, 1 of them redelivered" in text and "sequence 2 of partition 2, stored" in text and "PARTITION" in text


async def test_a_group_is_a_consumer_for_nats_clients(run, server, connect):
    js = (await connect(server)).jetstream(timeout=30)
    good(run("station", "add", "Shop.EU"))
    good(run("group", "add", "shop.eu", "Mail.A", "--backoff", "10s,1m", "--max-deliveries", "3"))
    config = (await js.consumer_info("shop#eu$1", "mail#a")).config
    assert (config.durable_name, config.ack_policy, config.max_ack_pending, config.max_deliver, config.ack_wait) == ("mail#a", "explicit", -1, 3, 10)
    good(run("produce", "shop.eu", "x"))
    member = await js.pull_subscribe("shop#eu$1.final", durable="mail#a")
    assert [m.data for m in await member.fetch(1, timeout=30)] == [b"x"]
    await js.add_consumer("shop#eu$1", durable_name="Theirs", filter_subject="shop#eu$1.final", description="kept")
    assert [g["group"] for g in lines(run("group", "ls", "shop.eu", "-j"))] == ["Theirs", "mail.a"]
    assert "lag 0" in good(run("group", "reset", "shop.eu", "Theirs", "--from", "new", "-y"))
    config = (await js.consumer_info("shop#eu$1", "Theirs")).config
    assert (config.filter_subject, config.description) == ("shop#eu$1.final", "kept")
    await js.add_stream(name="QUEUE", subjects=["queue"], retention="workqueue")
    good(run("group", "add", "QUEUE", "g"))
    bad(run("group", "reset", "QUEUE", "g", "--from", "first", "-y"), 1, "work-queue retention")
    bad(run("consume", "QUEUE", "--from", "first"), 1, "work-queue retention", "--group NAME")


def test_settings_change_only_when_asked(run):
    good(run("station", "add", "s", "--partitions", "2"))
    good(run("group", "add", "s$1", "g", "--ack-wait", "1m"))
    assert "missing on 1 of the partitions: thebes group add s g" in good(run("group", "ls"))
    assert [lines(run("group", "add", "s", "g", "--ack-wait", "60s", "-j"))[0]["created"] for _ in range(2)] == [True, False]
    bad(run("group", "add", "s", "g", "--ack-wait", "2m"), 1, "group g of station s", "thebes group set s g")
    bad(run("group", "add", "s", "g", "--from", "new"), 1, "thebes group reset s g")
    (state,) = lines(run("group", "set", "s", "g", "--backoff", "1s,1d", "--max-deliveries", "4", "-j"))
    assert (state["backoff"], state["max_deliveries"]) == ([SECOND, 86400 * SECOND], 4)
    (state,) = lines(run("group", "set", "s", "g", "--ack-wait", "5s", "-j"))
    assert (state["ack_wait"], state["backoff"], state["max_deliveries"]) == (5 * SECOND, [], 4)
    assert lines(run("group", "rm", "s", "g", "-y", "-j")) == [{"station": "s", "group": "g", "success": True}]
    assert "no groups yet" in good(run("group", "ls"))


WRONG = [
    ("add s a/b", 2, "not a group name"), ("add s x --from 0", 2, "first or new"), ("add s x --since 2026-02-30", 2, "--since"), ("add s x --from 1 --since 1h", 2, "one of them"),
    ("add s x --backoff 1s,soon", 2, '"soon"'), ("add s x --backoff 1s --ack-wait 2s", 2, "one of them"), ("add s x --backoff 1s,2s --max-deliveries 1", 2, "--max-deliveries"),
    ("add s x --from 2", 1, "ends at sequence 0"), ("add none x", 1, "thebes station add none"), ("info s x", 1, "thebes group add s x"), ("set s g", 2, "--ack-wait"),
    ("reset s g -y", 2, "--from first"), ("reset s g --from first", 2, "give -y"), ("rm s g", 2, "give -y"), ("rm s g~reset -y", 2, "not a group name")]


def test_wrong_commands_change_nothing(run):
    good(run("station", "add", "s", "--group", "g"))
    for words, code, hint in WRONG:
        bad(run("group", *words.split()), code, hint)
    assert [g["group"] for g in lines(run("group", "ls", "-j"))] == ["g"]


# ---- reset ----


def test_start_and_reset_by_sequence_and_time(run):
    good(run("station", "add", "s"))
    for text in "abc":
        good(run("produce", "s", text))
    times = [m["time"] for m in lines(run("consume", "s", "-g", "g", "--json"))]
    for position, expected in ((("--from", nth_seq(2)), "b\nc\n"), (("--since", times[2]), "c\n"), (("--since", "1d"), "a\nb\nc\n")):
        good(run("group", "reset", "s", "g", *position, "-y"))
        assert good(run("consume", "s", "-g", "g")) == expected
    for number, (position, lag) in enumerate(((("--from", "new"), 0), (("--from", nth_seq(3)), 1), (("--since", times[1]), 2))):
        assert lines(run("group", "add", "s", f"g{number}", *position, "-j"))[0]["lag"] == lag


def test_reset_drops_messages_of_retention_ack_only_with_consent(run):
    good(run("station", "add", "jobs", "--no-needs-group", "--retention", "ack", "--group", "g"))
    good(run("produce", "jobs", input="1\n2\n3\n"))
    assert good(run("consume", "jobs", "-g", "g", "-n", "1")) == "1\n"
    assert good(run("consume", "jobs", "-g", "g", "--no-ack")) == "2\n3\n"
    for position in (("--from", "3"), ("--from", "new"), ("--since", "0s")):
        bad(run("group", "reset", "jobs", "g", *position, "-y"), 1, "group g of station jobs was not reset", "--accept-loss")
    assert "lag 2" in good(run("group", "reset", "jobs", "g", "--from", "2", "-y"))
    assert "lag 1" in good(run("group", "reset", "jobs", "g", "--from", "3", "-y", "--accept-loss"))
    assert good(run("consume", "jobs", "-g", "g")) == "3\n"
    assert "keeps no messages until it has a group" in good(run("group", "rm", "jobs", "g", "-y"))


STEPS = [("CONSUMER.DURABLE.CREATE", 2), ("CONSUMER.DELETE", 1), ("CONSUMER.DURABLE.CREATE", 3), ("CONSUMER.DELETE", 2), ("CONSUMER.DURABLE.CREATE", 4), ("CONSUMER.DELETE", 3), ("CONSUMER.DELETE", 4)]


def test_an_interrupted_reset_keeps_messages_and_settings(run, server, started):
    """The connection breaks before each changing request of a reset but the first. A message is produced after each break."""
    good(run("station", "add", "jobs", "--no-needs-group", "--no-protect", "--retention", "ack", "--partitions", "2"))
    good(run("group", "add", "jobs", "g", "--ack-wait", "7m"))
    for number, step in enumerate(STEPS):
        process, gate = reset_until(server, started, *step)
        gate.cut()
        assert process.wait(60) == 1 and "group g of station jobs" in process.stderr.read()
        good(run("produce", "jobs", input=f"{number}a\n{number}b\n"))
        until(lambda: "interrupted; complete it with `thebes group reset jobs g --from first -y`" in good(run("group", "ls")), "the remark")
        if step == ("CONSUMER.DURABLE.CREATE", 3):  # partition 1 has no group
            server.again()
            bad(run("consume", "jobs", "-g", "g"), 1, "thebes group reset jobs g --from first")
            bad(run("group", "add", "jobs", "g"), 1, "thebes group reset jobs g --from first")
    (state,) = lines(run("group", "reset", "jobs", "g", "--from", "first", "-y", "-j"))
    assert (state["lag"], state["ack_wait"], "reset" in state) == (2 * len(STEPS), 420 * SECOND, False)
    assert sorted(good(run("consume", "jobs", "-g", "g")).split()) == [f"{number}{half}" for number in range(len(STEPS)) for half in "ab"]
    assert stored(run, "jobs") == 0


def test_a_running_reset_excludes_others_and_outlasts_ctrl_c(run, server, started):
    good(run("station", "add", "jobs", "--no-needs-group", "--no-protect", "--retention", "ack", "--group", "g"))
    good(run("produce", "jobs", "kept"))
    process, gate = reset_until(server, started, "CONSUMER.DURABLE.CREATE", 2)
    for words in (("reset", "--from", "first", "-y"), ("rm", "-y"), ("set", "--ack-wait", "1s")):
        bad(run("group", words[0], "jobs", "g", *words[1:]), 1, "a reset is running")
    process.send_signal(signal.SIGINT)
    gate.open()
    assert process.wait(60) == -signal.SIGINT and "is reset" in process.stdout.read()
    assert good(run("consume", "jobs", "-g", "g")) == "kept\n"


def test_members_survive_a_reset_and_end_with_their_group(run, started):
    good(run("station", "add", "jobs", "--partitions", "2", "--group", "g"))
    member = started(run.spawn("consume", "jobs", "-g", "g", "--follow", stderr=subprocess.PIPE))
    good(run("produce", "jobs", input="1\n2\n"))
    assert sorted(member.stdout.readline() for _ in range(2)) == ["1\n", "2\n"]
    until(lambda: info(run, "jobs", "g")["members"] == 1, "a waiting member")
    good(run("group", "reset", "jobs", "g", "--from", "first", "-y"))
    assert sorted(member.stdout.readline() for _ in range(2)) == ["1\n", "2\n"]
    good(run("group", "rm", "jobs", "g", "-y"))
    assert member.wait(60) == 1
    err = member.stderr.read()
    assert "group g of station jobs was reset" in err and "group g of station jobs was removed" in err.splitlines()[-1]
    assert lines(run("group", "ls", "-j")) == []


def test_members_end_when_a_reset_is_killed(run, server, started):
    good(run("station", "add", "jobs", "--group", "g"))
    member = started(run.spawn("consume", "jobs", "-g", "g", "--follow", stderr=subprocess.PIPE))
    until(lambda: info(run, "jobs", "g")["members"] == 1, "a waiting member")
    process, gate = reset_until(server, started, "CONSUMER.DURABLE.CREATE", 2)
    process.kill()
    gate.cut()
    assert member.wait(60) == 1 and "interrupted; complete it with `thebes group reset jobs g --from first -y`" in member.stderr.read()
    good(run("group", "rm", "jobs", "g", "-y"))
    assert lines(run("station", "info", "jobs", "-j"))[0]["state"]["consumer_count"] == 0


# ---- permissions ----


def test_the_documented_permissions_are_sufficient_and_necessary(make_server, started):
    page = (ROOT / "docs/operate/permissions.md").read_text().split("### The command line\n")[1].split("\n#")[0]
    config = re.search(r"```\n(authorization.*?)```", page, re.S)[1]
    passwords = dict(re.findall(r'user: (\w+), password: "(.*?)"', config))
    publish = {user: re.findall(r'"(.*?)"', subjects) for user, subjects in re.findall(r"user: (\w+),[^\n]*\n *publish: \[(.*?)\]", config, re.S)}
    create, guard = re.findall(r"^\| .* \| `(\$JS\S+)` \|$", page, re.M)
    others = {f"{user}-{i}": subjects[:i] + subjects[i + 1:] for user, subjects in publish.items() for i in range(len(subjects))}
    lacking = list(others)
    others |= {"creator": [*publish["consumer"], create], "patient": [*publish["consumer"], guard], "lister": ["$JS.API.STREAM.LIST"]}
    users = "".join(f'{{ user: "{user}", password: "x", permissions: {{ publish: {json.dumps(subjects)}, subscribe: "_INBOX.>" }} }}\n' for user, subjects in others.items())
    server = make_server(config=config.replace("users = [\n", "users = [\n" + users), jetstream=True)

    def login(user):
        return "-s", server.url(), "--user", user, "--password", passwords.get(user, "x")

    consume = ("consume", "orders", "--group", "billing")
    good(thebes("station", "add", "orders", *login("admin")))
    bad(thebes(*consume, *login("consumer")), 1, "Permissions Violation", "CONSUMER.DURABLE.CREATE")
    good(thebes(*consume, *login("creator")))
    members = [started(spawn(*consume, "--follow", "--exec", "cat; echo", *login(user), stderr=subprocess.DEVNULL)) for user in ("consumer", "patient")]

    def next_line():
        return select.select([member.stdout for member in members], [], [], 60)[0][0].readline()

    assert "1 stored" in good(thebes("produce", "orders", "one", *login("producer")))
    assert next_line() == "one\n"
    good(thebes("group", "reset", "orders", "billing", "--from", "first", "-y", *login("admin")))
    assert next_line() == "one\n"
    for member in members:
        member.terminate()
        assert member.wait(60) == -signal.SIGTERM
    good(thebes("produce", "orders", "two", *login("producer")))
    for user in lacking:
        bad(thebes(*(("produce", "orders", "x") if user.startswith("producer") else consume), *login(user)), 1, "Permissions Violation")
    bad(thebes(*consume, *login("producer")), 1, "Permissions Violation")
    bad(thebes("produce", "orders", "x", *login("consumer")), 1, "Permissions Violation")
    assert "lag" not in lines(thebes("station", "ls", "--json", *login("lister")))[0]
