# SPDX-License-Identifier: Apache-2.0
"""A rejected reload shows in the exit code of `--signal reload`, in the doctor, the timeline and the metrics."""
import json
import re
import signal
import subprocess
import urllib.request

import pytest

from support.cli_run import thebes
from support.harness import IO_THREADS, until

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CONFIG = """http: "127.0.0.1:-1", journal { slot_size: 1MB, slot_count: 4 }, history { interval: "100ms" }, system_account: SYS
    accounts { SYS { users: [{user: root, password: p}] }, shop { jetstream: enabled, users: [{user: ann, password: p}, {user: bob, password: p}] } }
"""


def reload(server):
    code, _, err = thebes("server", "--signal", f"reload={server.process.pid}")
    return code, err


def answer(server, user, *words):
    _, out, err = thebes(*words, "--json", "--server", server.url(user, "p"), "--timeout", "30s")
    return json.loads(out or err)


def rejections(server, user="root"):
    return [f for f in answer(server, user, "doctor")["findings"] if f["check"] == "reload_rejected"]


def events(server):
    out = thebes("history", "events", "--json", "--server", server.url("root", "p"), "--timeout", "30s")[1]
    return [e for e in map(json.loads, out.splitlines()) if e.get("check") == "reload_rejected"]


def metrics(server):
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as page:
        return dict(re.findall(r"^thebes_(config_\w+) (\d+)$", page.read().decode(), re.M))


@pytest.mark.parametrize("line, error", [
    ("max_paylod: 2MB", "max_paylod"),
    ('busy_poll: "10us"', "not supported for busy_poll"),
    pytest.param("io_threads: 1", "not supported for io_threads", marks=pytest.mark.skipif(bool(IO_THREADS), reason="--io_threads overrides the file")),
    ("tls {", ".conf:"),
])
def test_a_rejected_file_is_reported_until_a_reload_succeeds(make_server, line, error):
    server = make_server(config=CONFIG, jetstream=True)
    good = (server.directory / "server.conf").read_text().replace(", {user: bob, password: p}", "")
    (server.directory / "server.conf").write_text(good + line)
    code, err = reload(server)
    assert code == 1 and error in err
    (finding,) = rejections(server)
    assert error in finding["remedy"] and not rejections(server, "bob")
    assert metrics(server) == {"config_rejected": "1", "config_reloads_rejected_total": "1"}
    (event,) = until(lambda: events(server), "the event")
    assert (event["kind"], event["severity"]) == ("problem", "warning") and error not in json.dumps(event)

    (server.directory / "server.conf").write_text(good)
    assert reload(server) == (0, "")
    assert thebes("station", "ls", "--server", server.url("bob", "p"))[0] != 0
    assert not rejections(server) and metrics(server) == {"config_rejected": "0", "config_reloads_rejected_total": "1"}
    until(lambda: "problem_ended" in [e["kind"] for e in events(server)], "the end of the problem")


def test_each_of_several_senders_gets_the_result(make_server):
    server = make_server(config=CONFIG, jetstream=True)
    (server.directory / "server.conf").write_text("port: none")
    argv = [server.process.args[0], "server", "--signal", f"reload={server.process.pid}"]
    senders = [subprocess.Popen(argv, stderr=subprocess.PIPE, text=True) for _ in range(8)]
    assert all("port" in sender.communicate()[1] and sender.returncode == 1 for sender in senders)


def test_a_server_without_a_file_refuses_and_has_no_finding(make_server):
    server = make_server(jetstream=True)
    code, err = reload(server)
    assert code == 1 and "-c or --config" in err and not rejections(server, None)


async def test_a_server_in_lame_duck_mode_refuses(make_server, connect):
    server = make_server(config="lame_duck_grace_period: '100s'")
    await connect(server)
    server.process.send_signal(signal.SIGUSR2)
    until(lambda: "lame duck mode" in server.log_text(), "lame duck mode")
    code, err = reload(server)
    assert code == 1 and "shutting down" in err
