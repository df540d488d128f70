# SPDX-License-Identifier: Apache-2.0
"""`thebes consume` in batches, with --since and --from, with --exec, and across restarts of the server."""
import fcntl
import json
import signal
import socket
import struct
import subprocess
import termios

import pytest

from support.cli_run import bad, good, lines, spawn, thebes
from support.harness import nth_seq, until
from support.replicas import Nodes
from test_cli_groups import info, stored
from test_cli_groups import started as started  # a fixture

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def until_acknowledged(run, station, group):
    until(lambda: info(run, station, group)["oldest_unacknowledged"] is None, "all messages acknowledged")
    info(run, station, group)  # answered when those acknowledgements are on disk


# ---- batches ----


async def test_a_batch_needs_one_confirmed_ack_for_each_partition(run, server, connect):
    good(run("station", "add", "s", "--partitions", "2", "--group", "g"))
    texts = [str(number) for number in range(2000)]
    good(run("produce", "s", input="\n".join(texts)))
    observer = await connect(server)
    acks = await observer.subscribe("$JS.ACK.>")
    await observer.flush()
    assert sorted(good(run("consume", "s", "-g", "g")).split(), key=int) == texts
    seen = [await acks.next_msg(30) for _ in texts]
    assert 0 < sum(bool(ack.reply) for ack in seen) < len(texts) / 4
    assert info(run, "s", "g")["oldest_unacknowledged"] is None


@pytest.mark.parametrize("size", [100, 20_000])
def test_a_blocked_run_has_acknowledged_what_it_has_written_and_returns_the_rest(run, server, started, size):
    good(run("station", "add", "s", "--group", "g"))
    texts = [str(number).zfill(size) for number in range(300_000 // size)]
    good(run("produce", "s", input="\n".join(texts)))
    process = started(spawn("consume", "s", "-g", "g", "--server", server.url()))

    def is_blocked_after_its_acks():
        [unread_bytes] = struct.unpack("i", fcntl.ioctl(process.stdout, termios.FIONREAD, bytes(4)))
        group = info(run, "s", "g")
        return unread_bytes > 50_000 and len(texts) - group["lag"] - group["unacknowledged"] == unread_bytes // (size + 1)
    until(is_blocked_after_its_acks, "the acks of all messages in the pipe")
    process.send_signal(signal.SIGINT)
    assert process.wait(60) == -signal.SIGINT
    *whole_lines, _ = process.stdout.read().split("\n")
    assert sorted(whole_lines + good(run("consume", "s", "-g", "g")).split()) == texts


# ---- --since, --from ----


def test_reading_from_a_position_leaves_groups_and_messages(run):
    good(run("station", "add", "s", "--retention", "ack", "--group", "g"))
    for text in "abc":
        good(run("produce", "s", text))
    messages = lines(run("consume", "s", "--since", "24h", "--json"))
    assert [(m["payload"], m["partition"], m["seq"], m["delivery"]) for m in messages] == [("a", 1, 1, 1), ("b", 1, 2, 1), ("c", 1, 3, 1)]
    assert good(run("consume", "s", "--since", messages[1]["time"], "-n", "1")) == "b\n"
    assert good(run("consume", "s", "--from", "3")) == "c\n"
    assert good(run("consume", "s", "--from", "9")) == ""
    assert [(g["group"], g["lag"]) for g in lines(run("group", "ls", "-j"))] == [("g", 3)] and stored(run, "s") == 3
    assert good(run("consume", "s", "--from", "2", "--group", "new", "-n", "1")) == "b\n"
    code, out, err = run("consume", "s", "--from", "2", "--group", "new")
    assert (code, out) == (0, "c\n") and "thebes group reset s new --from 2" in err


def test_a_count_uses_up_no_delivery_of_other_messages(run):
    good(run("station", "add", "s", "--partitions", "3"))
    good(run("group", "add", "s", "g", "--max-deliveries", "1"))
    good(run("produce", "s", input="1\n2\n3\n"))
    got = good(run("consume", "s", "-g", "g", "-n", "1", "--follow")) + good(run("consume", "s", "-g", "g", "-n", "1", "--exec", "cat; echo")) + good(run("consume", "s", "-g", "g"))
    assert sorted(got.split()) == ["1", "2", "3"]


# ---- --exec ----


def test_the_command_gets_the_message_as_data(run, tmp_path):
    good(run("station", "add", "Jobs.EU", "--group", "w"))
    payload = b"$(touch payload)\0\xff\r\n" + b"x" * 200_000
    good(run("produce", "jobs.eu", "--raw", "-H", "Content-Type: $(touch header); `touch header`", "-H", "content-type: second", input=payload, text=False))
    good(run("consume", "jobs.eu", "-g", "w", "--exec", "cat >input; env >environment", cwd=tmp_path, env={"THEBES_HEADER_OLD": "x", "THEBES_SEQUENCE": "7", "OTHER": "kept"}))
    environment = dict(line.partition("=")[::2] for line in (tmp_path / "environment").read_text().splitlines())
    assert environment["OTHER"] == "kept" and environment.pop("THEBES_TIMEOUT") and environment.pop("THEBES_TIME").endswith("Z")
    assert {name[7:]: value for name, value in environment.items() if name.startswith("THEBES_")} == {
        "STATION": "jobs.eu", "PARTITION": "1", "GROUP": "w", "SUBJECT": "jobs#eu$1.final", "SEQUENCE": str(nth_seq(1)), "DELIVERY": "1", "CAUSE": f"jobs#eu$1:{nth_seq(1)}",
        "HEADER_CONTENT_TYPE": "$(touch header); `touch header`"}
    assert (tmp_path / "input").read_bytes() == payload and not (tmp_path / "header").exists() and not (tmp_path / "payload").exists()
    assert info(run, "jobs.eu", "w")["oldest_unacknowledged"] is None


def test_a_failed_command_is_retried_after_the_backoff(run):
    good(run("station", "add", "s"))
    good(run("group", "add", "s", "g", "--backoff", "300ms,1h"))
    good(run("produce", "s", "x"))
    code, out, err = run("consume", "s", "-g", "g", "-f", "-n", "2", "--exec", 'date +%s.%N; [ "$THEBES_DELIVERY" != 1 ] || exit 3')
    first, second = map(float, out.split())
    assert code == 0 and second - first >= 0.3 and "message 1 of station s, delivery 1: the command ended with exit code 3; next delivery in 300ms" in err
    assert info(run, "s", "g")["unacknowledged"] == 0


def test_failures_do_not_stop_other_messages_and_set_the_exit_code(run):
    good(run("station", "add", "s", "--partitions", "2"))
    good(run("group", "add", "s", "once", "--max-deliveries", "1"))
    good(run("produce", "s", input="bad\na\nb\nc\n"))
    code, out, err = run("consume", "s", "-g", "g", "--exec", "grep -v bad")
    assert code == 1 and sorted(out.split()) == ["a", "b", "c"] and "next delivery after the retry delay" in err and "failed for 1 of the messages" in err and "thebes group info s g" in err
    assert info(run, "s", "g")["unacknowledged"] == 1
    code, out, err = run("consume", "s", "-g", "once", "--exec", "kill -9 $$", "-n", "1", "--json")
    warning, error = map(json.loads, err.splitlines())
    assert code == 1 and "by signal 9; that was its last delivery" in warning["warning"] and "error" in error
    code, out, err = run("consume", "s", "-g", "typo", "--follow", "--exec", "./no-such-program")
    assert code == 1 and "check --exec" in err and info(run, "s", "typo")["deliveries"] == 1
    for words in ((" ",), ("true", "--no-ack"), ("true", "--raw")):
        bad(run("consume", "s", "--exec", *words), 2, "--exec")


def waiting_command(run, started, tmp_path, *words):
    """Starts a member whose command prints the message, and runs until the file `go` exists or the member has ended."""
    command = "cat; echo; while [ ! -e go ] && kill -0 $PPID; do sleep 0.02; done"
    return started(run.spawn("consume", "s", "-g", "g", "--exec", command, *words, cwd=tmp_path, stderr=subprocess.PIPE))


async def test_a_long_command_keeps_its_message_and_finishes_after_sigterm(run, server, connect, started, tmp_path):
    nc = await connect(server)
    acks = await nc.subscribe("$JS.ACK.>")
    await nc.flush()
    good(run("station", "add", "s"))
    good(run("group", "add", "s", "g", "--ack-wait", "300ms"))
    good(run("produce", "s", input="1\n2\n"))
    member = waiting_command(run, started, tmp_path, "--follow")
    assert [(await acks.next_msg(60)).data for _ in range(4)] == [b"+WPI"] * 4
    member.terminate()
    assert "stopping when the running command ends" in member.stderr.readline()
    (tmp_path / "go").touch()
    assert member.wait(60) == -signal.SIGTERM and member.stdout.read() == "1\n"
    state = info(run, "s", "g")
    assert (state["deliveries"], state["unacknowledged"], state["lag"]) == (1, 0, 1)


def test_a_reset_during_a_command(run, started, tmp_path):
    """The acknowledgement is for a consumer that no longer exists, and gets no confirmation."""
    good(run("station", "add", "s", "--group", "g"))
    good(run("produce", "s", "x"))
    member = waiting_command(run, started, tmp_path, "--follow")
    assert member.stdout.readline() == "x\n"
    good(run("group", "reset", "s", "g", "--from", "first", "-y"))
    (tmp_path / "go").touch()
    assert member.stdout.readline() == "x\n"
    until_acknowledged(run, "s", "g")
    assert member.poll() is None


# ---- reconnecting ----


def test_a_command_outlasts_a_restart_of_the_server(run, server, started, tmp_path):
    good(run("station", "add", "s", "--group", "g"))
    good(run("produce", "s", "x"))
    member = waiting_command(run, started, tmp_path, "--follow")
    assert member.stdout.readline() == "x\n"
    server.stop()
    assert "reconnecting" in member.stderr.readline()
    (tmp_path / "go").touch()
    server.start()
    until_acknowledged(run, "s", "g")
    assert info(run, "s", "g")["deliveries"] == 1


def test_follow_reconnects(run, server, started):
    good(run("station", "add", "s", "--partitions", "2", "--group", "print,exec,once"))
    good(run("station", "add", "m", "--storage", "memory"))
    options = (("s", "-g", "print"), ("s", "-g", "exec", "--exec", "cat; echo"), ("s", "--from", "first"), ("m", "-g", "g"), ("s", "-g", "once", "--no-reconnect"))
    *members, once = [started(run.spawn("consume", *words, "--follow", stderr=subprocess.PIPE)) for words in options]
    for text, stop in (("1", server.stop), ("2", server.kill), ("3", None)):
        for station in "sm":
            good(run("produce", station, text))
        assert [member.stdout.readline() for member in members] == [f"{text}\n"] * len(members)
        if text == "1":
            assert once.stdout.readline() == "1\n"
        if not stop:
            break
        for group in ("print", "exec"):
            until_acknowledged(run, "s", group)
        stop()
        assert all("reconnecting" in member.stderr.readline() for member in members)
        server.start()
        assert all("reconnected" in member.stderr.readline() for member in members)
    assert once.wait(60) == 1 and "group once of station s" in once.stderr.read()
    server.kill()
    assert "reconnecting" in members[0].stderr.readline()
    members[0].send_signal(signal.SIGINT)
    assert members[0].wait(60) == -signal.SIGINT


def test_follow_ends_when_its_user_is_refused(make_server, started):
    server = make_server("--user", "ann", "--pass", "old", jetstream=True)
    login = ("-s", server.url("ann", "old"))
    good(thebes("station", "add", "s", *login))
    good(thebes("produce", "s", "x", *login))
    member = started(spawn("consume", "s", "--follow", *login, stderr=subprocess.PIPE))
    assert member.stdout.readline() == "x\n"
    server.flags[server.flags.index("old")] = "new"
    server.again()
    assert member.wait(60) == 1 and "cannot reconnect: the server refuses: Authorization Violation" in member.stderr.read()


def test_follow_outlasts_one_refusal(run, server, started):
    """A node without a leader for the partition answers a pull request with the status 503."""
    good(run("station", "add", "s", "--group", "g"))
    with socket.create_connection(("127.0.0.1", server.port), 60) as node, node.makefile("rb") as received:
        def next_line(start):
            return next(line for line in received if line.startswith(start)).split()

        node.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB $JS.API.CONSUMER.MSG.NEXT.> 1\r\nPING\r\n')
        next_line(b"PONG")
        member = started(run.spawn("consume", "s", "-g", "g", "--follow"))
        node.sendall(b"HPUB %s 16 16\r\nNATS/1.0 503\r\n\r\n\r\n" % next_line(b"MSG")[3])
        next_line(b"MSG")
    good(run("produce", "s", "x"))
    assert member.stdout.readline() == "x\n"


# ---- in a cluster ----


def test_members_in_a_cluster_miss_no_delivery_and_outlast_a_leader(make_server, started):
    nodes = Nodes(make_server).start()

    def run(*words, **how):
        return thebes(*words, "-s", nodes["n0"].url(), "--timeout", "30s", **how)

    def follow(*words):
        return started(spawn("consume", "s", *words, "--follow", "--timeout", "5m", "-s", nodes["n0"].url()))

    def leads(stream, node):
        code, out, _ = run("station", "info", stream, "-j")
        return (code == 0 and json.loads(out)["cluster"].get("leader") == node) or run("cluster", "step-down", stream, node)[0] == 0

    def deliver(station, texts):
        """After a change of leader, earlier messages may come again."""
        until(lambda: run("produce", station, "--id-prefix", texts[0], input="\n".join(texts))[0] == 0, "stored messages")
        for member in members:
            missing = set(texts)
            while missing:
                assert (line := member.stdout.readline())
                missing.discard(line.strip())

    good(run("station", "add", "s", "--partitions", "3", "--replicas", "3", "--group", "print"))
    good(run("group", "add", "s", "exec", "--ack-wait", "1h"))
    for partition in (1, 2, 3):
        until(lambda: leads(f"s${partition}", f"n{partition - 1}"), "a leader on each node")
    members = [follow("-g", "print"), follow("-g", "exec", "--exec", "cat; echo")]
    for n in range(15):  # each time, three leaders have a message for a member that waits
        deliver("s", [f"{n}{letter}" for letter in "abc"])

    def waits(group):
        code, out, _ = run("group", "info", "s", group, "-j")
        return code == 0 and all(part["members"] and not part["unacknowledged"] for part in json.loads(out)["partitions"])

    until(lambda: waits("print") and waits("exec"), "members that wait")
    nodes["n1"].kill()
    deliver("s$2", ["after"])
