#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The server as a process: command line, files, log lines, signals, exit codes, monitoring.

    THEBES=build/dev/thebes python3 tests/wire/process_test.py
"""
import contextlib
import itertools
import json
import os
import re
import resource
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import unittest.mock

from run import Connection
from server import Server, until, wait_for_file

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
BINARY = os.environ.get("THEBES", "build/dev/thebes")
SECONDS = 60
LINGER_SECONDS = 1  # LINGER_NS
PRINT_WAIT_SECONDS = 2  # PRINT_WAIT_MS


def http(port, data, count=1):
    """Sends bytes and returns `count` replies as (status, headers, body), and whether the connection was closed after them."""
    answers = []
    with socket.create_connection(("127.0.0.1", port), timeout=SECONDS) as s:
        s.sendall(data)
        f = s.makefile("rb")
        for _ in range(count):
            status = f.readline()
            if not status:
                break
            headers = {}
            for line in iter(f.readline, b"\r\n"):
                key, value = line.decode().rstrip("\r\n").split(": ", 1)
                headers[key] = value
            body = b"" if data.startswith(b"HEAD") else f.read(int(headers["Content-Length"]))
            answers.append((int(status.split()[1]), headers, body))
        closed = headers.get("Connection") == "close" and f.read(1) == b""
    return answers, closed


def get(port, path):
    ((status, headers, body),), _ = http(port, f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    return status, headers, body


def ends_within(process, seconds):
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


class ProcessTest(unittest.TestCase):
    def setUp(self):
        self.tmp = tempfile.TemporaryDirectory()
        self.servers = []
        self.connections = []

    def tearDown(self):
        for connection in self.connections:
            connection.close()
        for server in self.servers:
            server.stop()
        self.tmp.cleanup()

    def start(self, config=None, flags=(), wait=True, stdin=None):
        server = Server(BINARY, self.tmp.name, config, flags, wait, stdin)
        self.servers.append(server)
        return server

    def connect(self, server, line=None):
        connection = Connection(server.port)
        self.connections.append(connection)
        if line:
            connection.send(line.encode() + b"\r\nPING\r\n")
            self.assertEqual(connection.line(), "PONG")
            if '"protocol":1' in line:
                self.assertTrue(json.loads(connection.line()[5:])["connect_info"])
        return connection

    def run_server(self, *arguments):
        name = os.path.join(self.tmp.name, "nats-server")
        if not os.path.exists(name):
            os.symlink(os.path.realpath(BINARY), name)
        done = subprocess.run([name, *arguments], capture_output=True, text=True, timeout=SECONDS, check=False)
        return done.returncode, done.stdout, done.stderr

    @contextlib.contextmanager
    def while_the_server_waits(self, seconds):
        """The server gives up after a fixed time. A failure is not its fault if this process was stopped for much of
        that time, which a thread measures independently of the server."""
        ticks, is_over = [time.monotonic()], threading.Event()

        def tick():
            while not is_over.wait(0.02):
                ticks.append(time.monotonic())

        threading.Thread(target=tick, daemon=True).start()
        try:
            yield
        except (AssertionError, ConnectionError):
            stall = max(later - earlier for earlier, later in itertools.pairwise([*ticks, time.monotonic()]))
            if stall < seconds / 2:
                raise
            self.skipTest(f"the machine stopped the test for {stall:.1f} s")
        finally:
            is_over.set()

    # ---- command line ----

    def test_version(self):
        code, out, _ = self.run_server("-v")
        self.assertEqual(code, 0)
        self.assertRegex(out, r"^nats-server: v2\.15\.\d+\n$")

    def test_unknown_word(self):
        code, _, err = self.run_server("foo")
        self.assertEqual((code, err), (1, 'nats-server: unrecognized command: "foo"\n'))

    def test_thebes_itself(self):
        done = subprocess.run([BINARY, "version"], capture_output=True, text=True, timeout=SECONDS, check=False)
        self.assertEqual(done.returncode, 0)
        self.assertRegex(done.stdout, r"^thebes: v\S+ \(NATS v2\.15\.\d+\) tzdata \d{4}[a-z]+\n$")
        self.assertNotEqual(subprocess.run([BINARY], capture_output=True, timeout=SECONDS, check=False).returncode, 0)

    def test_config_is_tested(self):
        good = os.path.join(self.tmp.name, "good.conf")
        bad = os.path.join(self.tmp.name, "bad.conf")
        with open(good, "w") as f:
            f.write("port: 4222\n")
        with open(bad, "w") as f:
            f.write("port: 4222\nfoo: 1\n")
        code, _, err = self.run_server("-t", "-c", good)
        self.assertEqual(code, 0)
        self.assertRegex(err, r"^nats-server: configuration file \S+ is valid \(sha256:[0-9a-f]{64}\)\n$")
        for arguments in (("-t", "-c", bad), ("-c", bad)):
            code, _, err = self.run_server(*arguments)
            self.assertEqual(code, 1)
            self.assertIn('bad.conf:2:1: unknown field "foo"', err)

    def test_config_through_a_pipe(self):
        """A configuration from `-c <(…)` can be read once. A reload finds nothing, logs this and changes nothing."""
        def through_a_pipe(text):
            read_end, write_end = os.pipe()
            self.addCleanup(os.close, read_end)
            os.write(write_end, text)
            os.close(write_end)
            return read_end
        for text, code, said in ((b"port: 4222\n", 0, "is valid"), (b"port: 4222\nfoo: 1\n", 1, ':2:1: unknown field "foo"')):
            pipe = through_a_pipe(text)
            done = subprocess.run([BINARY, "server", "-t", "-c", f"/dev/fd/{pipe}"], capture_output=True, text=True, timeout=SECONDS, check=False,
                                  pass_fds=[pipe])
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertIn(said, done.stderr)
        named = os.path.join(self.tmp.name, "fifo")
        os.mkfifo(named)
        writer = threading.Thread(target=lambda: open(named, "w", encoding="ascii").write("max_payload: 777\n"))
        writer.start()
        for path, stdin in (("/dev/stdin", through_a_pipe(b"max_payload: 777\n")), (named, None)):
            server = self.start(flags=("-c", path), stdin=stdin)
            server.signal(signal.SIGHUP)
            server.wait_line("can be read only once")
            self.assertEqual(self.connect(server).info["max_payload"], 777)
            server.signal(signal.SIGTERM)
            self.assertEqual(server.process.wait(SECONDS), 0)
        writer.join()

    def test_config_that_includes_a_pipe(self):
        """A reload does not wait for another writer of the pipe: otherwise the server could not stop either."""
        named = os.path.join(self.tmp.name, "secrets")
        os.mkfifo(named)
        writer = threading.Thread(target=lambda: open(named, "w", encoding="ascii").write("max_payload: 777\n"))
        writer.start()
        server = self.start(f'include "{named}"\n')
        writer.join()
        self.assertEqual(self.connect(server).info["max_payload"], 777)
        server.signal(signal.SIGHUP)
        server.wait_line("secrets can be read only once")
        server.signal(signal.SIGTERM)
        self.assertEqual(server.process.wait(SECONDS), 0)

    def test_no_config_at_all_is_reloaded(self):
        server = self.start(flags=("-c", "/dev/null"))
        server.signal(signal.SIGHUP)
        server.wait_line("Reloaded server configuration")

    def test_config_with_warnings_is_tested_and_fails(self):
        path = os.path.join(self.tmp.name, "warns.conf")
        with open(path, "w") as f:
            f.write("ping_interval: 120\n")
        code, _, err = self.run_server("-t", "-c", path)
        self.assertEqual(code, 1)
        self.assertIn("warns.conf:1:1: ping_interval: ", err)
        server = self.start("ping_interval: 120\n")  # starts anyway, and logs it
        self.assertRegex(server.log(), r"\[WRN\] .*ping_interval")

    def test_a_large_max_payload_is_a_line_in_the_log(self):
        path = os.path.join(self.tmp.name, "large.conf")
        with open(path, "w") as f:
            f.write("max_payload: 9mb\n")
        self.assertEqual(self.run_server("-t", "-c", path)[0], 0)
        server = self.start("max_payload: 9mb\n")
        self.assertRegex(server.log(), r"\[WRN\] Maximum payloads over")

    def test_flags_that_are_not_known(self):
        for flag, said in (("-x", "flag provided but not defined: -x"), ("--nope=1", "flag provided but not defined: -nope"),
                           ("-p", "flag needs an argument: -p"), ("-p=x", 'invalid value "x" for flag -p')):
            with self.subTest(flag):
                code, out, err = self.run_server(flag)
                self.assertEqual(code, 0)  # like nats-server
                self.assertIn(said, err)
                self.assertIn("Usage: nats-server [options]", out)
        for flag in ("-h", "help", "--help"):
            code, out, err = self.run_server(flag)
            self.assertEqual((code, err), (0, ""))
            self.assertIn("Usage: nats-server [options]", out)

    def test_flags_go_before_the_file(self):
        server = self.start("max_payload: 1000\ndebug: false\nserver_name: file\n", flags=["-n", "flag", "-D"])
        self.assertEqual(self.connect(server).info["server_name"], "flag")
        server.wait_line(r"\[DBG\]")  # the text after INFO

    # ---- signals from the command line ----

    def test_signal(self):
        pid_file = os.path.join(self.tmp.name, "pid")
        log = os.path.join(self.tmp.name, "log")
        server = self.start("max_payload: 1000\n", flags=["-P", pid_file, "-l", log], wait=False)
        wait_for_file(server.dir, ".ports")
        pid = str(server.process.pid)
        server.configure("max_payload: 2000\n")
        os.rename(log, log + ".old")
        for command in ("reopen=" + pid, "reload=" + pid_file, "quit=" + pid_file):
            self.assertEqual(self.run_server("--signal", command), (0, "", ""))
        self.assertEqual(server.wait(), 0)
        text = ""
        for path in (log + ".old", log):
            with open(path) as f:
                text += f.read()
        self.assertIn("Server Exiting..", text)
        for command, code in (("term", 0), ("ldm", 0), ("stop", -signal.SIGKILL)):
            server = self.start()
            self.assertEqual(self.run_server(f"-sl={command}={server.process.pid}"), (0, "", ""))
            self.assertEqual(server.wait(), code)

    def test_signal_to_nobody(self):
        server = self.start()
        self.assertEqual(server.stop(), 0)
        for command in ("foo", f"quit={server.process.pid}", "quit=/nonexistent", "quit=abc", f"quit={server.process.pid}*"):
            with self.subTest(command):
                code, _, err = self.run_server("--signal", command)
                self.assertEqual(code, 1)
                self.assertTrue(err.startswith("nats-server: "))

    # ---- start ----

    def test_lines_that_harnesses_read(self):
        server = self.start(flags=["-m", "-1", "-n", "alpha"])
        log = server.log()
        for pattern in (
            r"^\[\d+\] \d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6} \[INF\] Starting nats-server$",
            r"\[INF\]   Version:  2\.15\.\d+$",
            r"\[INF\]   Name:     alpha$",
            r"\[INF\]   ID:       N[A-Z2-7]{55}$",
            r"\[INF\] Starting http monitor on 127\.0\.0\.1:\d+$",
            rf"\[INF\] Listening for client connections on 127\.0\.0\.1:{server.port}$",
            r"\[INF\] Server is ready$",
        ):
            self.assertRegex(log, re.compile(pattern, re.MULTILINE))
        self.assertLess(log.index("Listening for client"), log.index("Server is ready"))

    def test_service_manager_is_notified_when_clients_can_connect(self):
        """With a socket in the file system, and with an abstract one, whose name begins with @."""
        for name, address in ((self.tmp.name + "/notify",) * 2, (f"@thebes-test-{os.getpid()}", f"\0thebes-test-{os.getpid()}")):
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager, unittest.mock.patch.dict(os.environ, NOTIFY_SOCKET=name):
                manager.bind(address)
                manager.settimeout(SECONDS)
                server = self.start()
                self.assertEqual(manager.recv(100), b"READY=1")
                self.connect(server)

    def test_missing_service_manager_does_not_stop_the_server(self):
        with unittest.mock.patch.dict(os.environ, NOTIFY_SOCKET=self.tmp.name + "/nobody"):
            self.connect(self.start())

    def test_plain_passwords_are_warned_of(self):
        hashed = "$2a$04$ECtW5Qm4Ro9Lq3cP0r9nC.JYqJmJdH0sI9r0x1d7KfXGxkWbL2X3a"
        cases = (
            ("", ["--user", "a", "--pass", "b"], True),
            ("", ["--user", "a", "--pass", hashed], False),
            ("", ["--auth", "token"], False),
            ("authorization { user: a, password: b }", [], True),
            (f"authorization {{ user: a, password: '{hashed}' }}", [], False),
            ("authorization { user: a }", [], False),
            ("authorization { token: b }", [], False),
            (f"authorization {{ users: [ {{ user: a, password: '{hashed}' }} ] }}", [], False),
            (f"authorization {{ users: [ {{ user: a, password: '{hashed}' }}, {{ user: b, password: c }} ] }}", [], True),
            ("authorization { users: [ { user: a } ] }", [], True),
            ("accounts { A { users: [ { user: a, password: b } ] } }", [], True),
            ("accounts { $SYS { users: [ { user: a, password: b } ] } }", [], True),
            (f"accounts {{ A {{ users: [ {{ user: a, password: '{hashed}' }} ] }} }}", [], False),
        )
        for config, flags, is_warned in cases:
            with self.subTest(config=config, flags=flags):
                server = self.start(config + "\n", flags=flags)
                warnings = [n for n, line in enumerate(server.lines) if line.endswith("[WRN] Plaintext passwords detected, use nkeys or bcrypt")]
                self.assertEqual(len(warnings), is_warned)
                for n in warnings:
                    self.assertRegex(server.lines[n - 1], r"\[INF\]   ID: ")
                    self.assertIn("Using configuration file: ", server.lines[n + 1])
                server.stop()

    def test_files(self):
        pid_file = os.path.join(self.tmp.name, "pid")
        server = self.start(flags=["-P", pid_file])
        with open(pid_file) as f:
            self.assertEqual(f.read(), str(server.process.pid))
        ports = [name for name in os.listdir(server.dir) if name.endswith(".ports")]
        self.assertEqual(ports, [f"nats-server_{server.process.pid}.ports"])
        self.assertEqual(server.stop(), 0)
        self.assertEqual([name for name in os.listdir(server.dir) if name.endswith(".ports")], [])

    def test_ids_and_addresses_in_info(self):
        server = self.start('client_advertise: "example.com:1234"\n')
        first, second = self.connect(server), self.connect(server)
        self.assertEqual([first.info["client_id"], second.info["client_id"]], [1, 2])
        self.assertEqual((first.info["host"], first.info["port"]), ("example.com", 1234))
        self.assertRegex(first.info["server_id"], r"^N[A-Z2-7]{55}$")
        self.assertEqual(first.info["server_name"], first.info["server_id"])
        for key in ("version", "go", "proto", "max_payload", "headers"):
            self.assertIn(key, first.info)

    def test_port_in_use(self):
        first = self.start()
        second = self.start(flags=["-p", str(first.port)], wait=False)
        self.assertEqual(second.wait(), 1)
        self.assertRegex(second.log(), rf"\[FTL\] Error listening on port: 127\.0\.0\.1:{first.port}, \"listen tcp .*in use")

    def test_config_file_that_is_not_there(self):
        code, _, err = self.run_server("-c", "/nonexistent/x.conf")
        self.assertEqual(code, 1)
        self.assertIn("/nonexistent/x.conf", err)
        self.assertNotIn("Parse error", err)

    def test_config_file_that_is_no_configuration(self):
        path = os.path.join(self.tmp.name, "x.conf")
        for text, is_syntax in (('{\n"port": : "x"\n}\n', True), ("port: [1", True), ('max_payload: "x"\n', False)):
            with self.subTest(text):
                with open(path, "w") as f:
                    f.write(text)
                code, _, err = self.run_server("-c", path)
                self.assertEqual(code, 1)
                self.assertEqual(err.startswith("nats-server: Parse error"), is_syntax, err)

    def test_file_where_the_store_should_be(self):
        path = os.path.join(self.tmp.name, "x")
        open(path, "w").close()
        server = self.start(flags=["-js", "-sd", path], wait=False)
        self.assertEqual(server.wait(), 1)
        self.assertRegex(server.log(), r"\[FTL\] Can't start JetStream: (could not create storage directory|storage directory is not a directory)")

    # ---- stop ----

    def test_interrupt_ends_connections(self):
        server = self.start()
        connection = self.connect(server, 'CONNECT {"verbose":false}')
        server.signal(signal.SIGINT)
        self.assertEqual(connection.line(), "EOF")
        self.assertEqual(server.wait(), 0)
        self.assertIn("Initiating Shutdown...", server.log())
        self.assertIn("Server Exiting..", server.log())

    def test_terminate(self):
        server = self.start()
        server.signal(signal.SIGTERM)
        self.assertEqual(server.wait(), 0)

    def test_signals_until_it_has_ended(self):
        for number in [signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1] * 4:
            server = self.start(flags=["-l", os.path.join(self.tmp.name, "log")], wait=False)
            wait_for_file(server.dir, ".ports")
            server.signal(signal.SIGTERM)
            while not ends_within(server.process, 1e-4):  # without a pause ThreadSanitizer would be busy with signals alone
                server.signal(number)
            self.assertIn(server.wait(), [0, -number])  # at the very end no handler is installed
            self.assertEqual(server.log(), "")

    def test_connection_that_does_not_read_does_not_hold_up_the_end(self):
        server = self.start()
        reader = self.connect(server, 'CONNECT {"verbose":false}\r\nSUB foo 1')
        writer = self.connect(server, 'CONNECT {"verbose":false}')
        writer.send((b"PUB foo 100000\r\n" + b"x" * 100000 + b"\r\n") * 200 + b"PING\r\n")
        self.assertEqual(writer.line(), "PONG")
        server.signal(signal.SIGINT)
        self.assertEqual(server.wait(), 0)
        reader.close()

    def test_lame_duck(self):
        server = self.start('lame_duck_duration: "30s"\nlame_duck_grace_period: "50ms"\n')
        told = self.connect(server, 'CONNECT {"verbose":false,"protocol":1}')
        old = self.connect(server, 'CONNECT {"verbose":false}')
        server.signal(signal.SIGUSR2)
        server.wait_line("Entering lame duck mode, stop accepting new clients")
        info = told.line()
        self.assertTrue(json.loads(info[5:])["ldm"])
        with self.assertRaises(OSError):
            socket.create_connection(("127.0.0.1", server.port), timeout=SECONDS)
        self.assertEqual(told.line(), "EOF")
        self.assertEqual(old.line(), "EOF")
        self.assertEqual(server.wait(), 0)

    def test_lame_duck_is_not_hurried_by_terminate(self):
        server = self.start('lame_duck_duration: "60s"\nlame_duck_grace_period: "40s"\n')
        connection = self.connect(server, 'CONNECT {"verbose":false}')
        server.signal(signal.SIGUSR2)
        server.wait_line("Entering lame duck mode")
        server.signal(signal.SIGTERM)
        connection.send(b"PING\r\n")
        self.assertEqual(connection.line(), "PONG")
        server.signal(signal.SIGINT)
        self.assertEqual(connection.line(), "EOF")
        self.assertEqual(server.wait(), 0)

    def test_lame_duck_without_clients(self):
        server = self.start()
        server.signal(signal.SIGUSR2)
        self.assertEqual(server.wait(), 0)

    def test_lame_duck_ends_with_its_last_client(self):
        server = self.start('lame_duck_duration: "60s"\nlame_duck_grace_period: "40s"\n')
        connection = self.connect(server, 'CONNECT {"verbose":false}')
        server.signal(signal.SIGUSR2)
        server.wait_line("Entering lame duck mode")
        connection.close()
        self.assertEqual(server.wait(), 0)

    # ---- reload ----

    def reload(self, server, config, line="Reloaded server configuration"):
        server.configure(config)
        seen = len(server.lines)
        server.signal(signal.SIGHUP)
        server.wait_line(line, seen)

    def test_reload_sends_away_who_is_no_longer_welcome(self):
        users = 'authorization {{ users = [ {{ user: a, password: {} }}, {{ user: b, password: b }} ] }}\n'
        server = self.start(users.format("one"))
        a = self.connect(server, 'CONNECT {"verbose":false,"user":"a","pass":"one"}')
        b = self.connect(server, 'CONNECT {"verbose":false,"user":"b","pass":"b"}')
        self.reload(server, users.format("two"))
        self.assertEqual(a.line(), "-ERR 'Authorization Violation'")
        self.assertEqual(a.line(), "EOF")
        b.send(b"PING\r\n")
        self.assertEqual(b.line(), "PONG")
        self.connect(server, 'CONNECT {"verbose":false,"user":"a","pass":"two"}')

    def test_reload_takes_subscriptions_away(self):
        users = 'authorization {{ users = [ {{ user: a, password: a, permissions: {{ subscribe: [{}] }} }} ] }}\n'
        server = self.start(users.format('"x", "y"'))
        a = self.connect(server, 'CONNECT {"verbose":false,"user":"a","pass":"a"}\r\nSUB x q 1\r\nSUB y 2')
        a.send(b"SUB z 3\r\n")
        self.assertEqual(a.line(), "-ERR 'Permissions Violation for Subscription to \"z\"'")
        server.wait_line(r'Subscription Violation - User "a", Subject "z", SID 3$')
        seen = len(server.lines)
        self.reload(server, users.format('"y"'))
        self.assertEqual(a.line(), "-ERR 'Permissions Violation for Subscription to \"x\" using queue \"q\" (sid \"1\")'")
        server.wait_line(r'Removed sub "x" using queue "q" \(sid "1"\) for User "a" - not authorized$', seen)
        a.send(b"PUB x 1\r\n1\r\nPUB y 1\r\n2\r\n")
        self.assertEqual([a.line(), a.line()], ["MSG y 2 1", "2"])

    def test_reload_takes_many_subscriptions_away(self):
        users = 'authorization {{ users = [ {{ user: a, password: a, permissions: {{ subscribe: {{ deny: "{}" }} }} }} ] }}\n'
        server = self.start(users.format("z"))
        subs = "".join(f"\r\nSUB {'ab'[n % 2]}.{n} {n}" for n in range(20000))
        a = self.connect(server, 'CONNECT {"verbose":false,"user":"a","pass":"a"}' + subs)
        self.reload(server, users.format("b.*"))  # no client is served meanwhile
        for _ in range(10000):
            self.assertRegex(a.line(), r"^-ERR 'Permissions Violation for Subscription to \"b\.\d+\" ")
        a.send(b"PUB b.1 0\r\n\r\nPUB a.2 0\r\n\r\n")
        self.assertEqual(a.line(), "MSG a.2 2 0")

    def test_many_accounts(self):
        accounts = "".join(f"ACC{n} {{ jetstream: enabled, users: [ {{ user: u{n}, password: p }} ] }}\n" for n in range(5000))
        config = "jetstream { store_dir: js }\naccounts {\n" + accounts + "}\n"
        server = self.start(config)
        a = self.connect(server, 'CONNECT {"verbose":false,"user":"u4999","pass":"p"}\r\nSUB x 1')
        self.reload(server, config)  # no client is served meanwhile
        a.send(b"PUB x 0\r\n\r\n")
        self.assertEqual(a.line(), "MSG x 1 0")

    def test_reload_tells_a_new_max_payload(self):
        server = self.start("max_payload: 1000\n")
        a = self.connect(server, 'CONNECT {"verbose":false,"protocol":1}')
        self.reload(server, "max_payload: 2000\n")
        self.assertEqual(json.loads(a.line()[5:])["max_payload"], 2000)
        a.send(b"PUB x 1500\r\n" + b"x" * 1500 + b"\r\nPING\r\n")
        self.assertEqual(a.line(), "PONG")

    def test_reload_of_what_cannot_change(self):
        server = self.start("max_payload: 1000\nhttp: '127.0.0.1:-1'\n")
        self.reload(server, "max_payload: 2000\nhttp: '127.0.0.1:1'\n",
                    "Failed to reload server configuration: config reload not supported for http: it changes at the next start")
        a = self.connect(server)
        self.assertEqual(a.info["max_payload"], 1000)

    def test_reload_while_it_starts(self):
        server = self.start("max_payload: 1000\n", flags=["-js", "-sd", self.tmp.name], wait=False)
        server.wait_line("Starting nats-server")
        server.configure("max_payload: 2000\n")
        server.signal(signal.SIGHUP)
        ready = server.wait_line("Server is ready")
        server.wait_line("Reloaded: max_payload = 2000", ready)

    def test_reload_of_where_its_files_are(self):
        name, config = os.path.join(self.tmp.name, "nats-server"), os.path.join(self.tmp.name, "config")
        os.symlink(os.path.realpath(BINARY), name)
        before, after = tempfile.mkdtemp(dir=self.tmp.name), tempfile.mkdtemp(dir=self.tmp.name)

        def configure(directory):
            with open(config, "w") as f:
                f.write(f'listen: "127.0.0.1:-1"\npid_file: "{directory}/pid"\nports_file_dir: "{directory}"\n')

        configure(before)
        with subprocess.Popen([name, "-c", config], stderr=subprocess.DEVNULL) as process:
            try:
                ports = wait_for_file(before, ".ports")
                configure(after)
                process.send_signal(signal.SIGHUP)
                self.assertEqual(wait_for_file(after, ".ports"), ports)
                with open(os.path.join(after, "pid")) as f:
                    self.assertEqual(f.read(), str(process.pid))
                self.assertEqual(os.listdir(before), ["pid"])  # another process may use it now
            finally:
                process.send_signal(signal.SIGINT)
            self.assertEqual(process.wait(SECONDS), 0)
        self.assertEqual(os.listdir(after), ["pid"])

    def test_reload_says_each_error_in_a_line(self):
        server = self.start("max_payload: 1000\n")
        self.reload(server, "max_payload: yes\nmax_pending: no\n", "Failed to reload server configuration: .*max_payload")
        server.wait_line(r"Failed to reload server configuration: \S+:2:1: max_pending: expected a size [^\\]*$")

    def test_reload_of_a_broken_file(self):
        server = self.start("max_payload: 1000\n")
        self.reload(server, "max_payload: {\n", "Failed to reload server configuration: .*server.conf:")
        self.assertEqual(self.connect(server, 'CONNECT {"verbose":false}').info["max_payload"], 1000)

    # ---- inherited descriptors and limits ----

    def start_with(self, *flags, limits=(), **streams):
        """Starts a process that is known only by its ports file. The caller sets its descriptors and limits."""
        self.run_server("-v")  # sets the name
        directory = tempfile.mkdtemp(dir=self.tmp.name)

        def before():
            for name, most in limits:
                resource.setrlimit(name, (most, most))
            for fd in (fd for fd, how in enumerate(streams.get(name, 0) for name in ("stdin", "stdout", "stderr")) if how is None):
                os.close(fd)

        process = subprocess.Popen([os.path.join(self.tmp.name, "nats-server"), "-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", directory, *flags],
                                   preexec_fn=before, **{name: how or subprocess.DEVNULL for name, how in streams.items()})
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        with open(os.path.join(directory, wait_for_file(directory, ".ports"))) as f:
            process.port = int(json.load(f)["nats"][0].rsplit(":", 1)[1])
        return process

    def test_without_standard_streams(self):
        for closed in (("stdin",), ("stderr",), ("stdin", "stdout", "stderr")):
            with self.subTest(closed):
                streams = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL) | dict.fromkeys(closed)
                process = self.start_with("-DV", **streams)
                a = self.connect(process, 'CONNECT {"verbose":false}')
                a.send(b"PUB x 0\r\n\r\n" * 5000 + b"PING\r\n")  # with trace: more than the size of a pipe
                self.assertEqual(a.line(), "PONG")
                process.send_signal(signal.SIGTERM)
                self.assertEqual(process.wait(SECONDS), 0)

    def test_signals_that_were_blocked_arrive(self):
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGHUP})
        try:
            process = self.start_with()
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        process.send_signal(signal.SIGTERM)
        self.assertEqual(process.wait(SECONDS), 0)

    def test_a_log_that_may_not_grow_does_not_end_the_server(self):
        log = os.path.join(self.tmp.name, "log")
        process = self.start_with("-DV", "-l", log, limits=[(resource.RLIMIT_FSIZE, 65536)])
        a = self.connect(process, 'CONNECT {"verbose":false}')
        for _ in range(3):
            a.send(b"PUB x 0\r\n\r\n" * 2000 + b"PING\r\n")
            self.assertEqual(a.line(), "PONG")
        process.send_signal(signal.SIGTERM)
        self.assertEqual(process.wait(SECONDS), 0)

    def test_a_limit_of_file_size_is_named_where_the_store_meets_it(self):
        path = os.path.join(self.tmp.name, "store")
        done = subprocess.run([BINARY, "server", "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", path], stderr=subprocess.PIPE, text=True, timeout=SECONDS,
                              preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (10**7, 10**7)), check=False)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, r"\[WRN\] Files may not grow beyond 10000000 bytes \(ulimit -f")

    def test_a_log_that_is_read_slowly_is_whole(self):
        """The parent process may have made the pipe non-blocking."""
        read_end, write_end = os.pipe()
        os.set_blocking(write_end, False)
        process = self.start_with("-DV", stderr=write_end)
        os.close(write_end)
        a = self.connect(process, 'CONNECT {"verbose":false}')
        with open(read_end, "rb") as log:
            with self.while_the_server_waits(PRINT_WAIT_SECONDS):
                a.send(b"".join(b"PUB line.%d 0\r\n\r\n" % n for n in range(5000)) + b"PING\r\n")
                self.assertFalse(select.select([a.socket], [], [], 0.5)[0])  # it waits for the reader
                for n in range(5000):
                    while b"<<- [PUB line." not in (line := log.readline()):
                        self.assertTrue(line)
                        self.assertNotIn(b"log lines are missing", line)
                    self.assertIn(b"line.%d 0]" % n, line)
            process.send_signal(signal.SIGTERM)
            self.assertIn(b"Server Exiting..", log.read())

    def test_a_log_that_nobody_reads_does_not_stop_the_server(self):
        read_end, write_end = os.pipe()
        os.set_blocking(write_end, False)
        process = self.start_with("-DV", stderr=write_end)
        os.close(write_end)
        a = self.connect(process, 'CONNECT {"verbose":false}')
        a.send(b"PUB x 0\r\n\r\n" * 5000 + b"PING\r\n")
        self.assertEqual(a.line(), "PONG")
        with open(read_end, "rb") as log:
            os.set_blocking(read_end, False)
            text = log.read()
            os.set_blocking(read_end, True)
            a.send(b"PING\r\n")
            self.assertEqual(a.line(), "PONG")
            process.send_signal(signal.SIGTERM)
            self.assertRegex(text + log.read(), rb"\n\d+ log lines are missing here: they were not read in time\n\[")

    # ---- log files ----

    def test_files_that_others_read(self):
        """Log files have the mode that nats-server sets, because a log shipper may be in the server's group."""
        log, pid = os.path.join(self.tmp.name, "log"), os.path.join(self.tmp.name, "pid")
        mask = os.umask(0o022)
        try:
            server = self.start(flags=["-l", log, "-P", pid], wait=False)
        finally:
            os.umask(mask)
        wait_for_file(server.dir, ".ports")
        self.assertEqual([oct(os.stat(path).st_mode & 0o777) for path in (log, pid)], ["0o640", "0o640"])

    def test_log_file_is_opened_again(self):
        path = os.path.join(self.tmp.name, "log")
        server = self.start(flags=["-l", path], wait=False)
        wait_for_file(server.dir, ".ports")
        os.rename(path, path + ".old")
        server.signal(signal.SIGUSR1)
        until(lambda: os.path.exists(path), "a new log file")  # pending signals have no order
        server.signal(signal.SIGINT)
        self.assertEqual(server.wait(), 0)
        with open(path) as f:
            self.assertIn("Server Exiting..", f.read())
        with open(path + ".old") as f:
            self.assertIn("Server is ready", f.read())

    def test_log_file_that_cannot_be_opened_is_not_taken(self):
        """A reload rejects such a file, because the server would continue without a log."""
        server = self.start("max_payload: 777\n")
        server.configure(f"log_file: '{self.tmp.name}/nowhere/log'\n")
        server.signal(signal.SIGHUP)
        server.wait_line("Failed to reload server configuration: error opening file .*/nowhere/log: not found")
        self.assertEqual(self.connect(server).info["max_payload"], 777)

    def test_log_file_is_rotated(self):
        path = os.path.join(self.tmp.name, "log")
        others = ["log.1.gz", "log.conf", "log.2026.11.22.06.05.30.431902123.gz"]  # start with the name of the log, but belong to another program
        for name in others:
            open(os.path.join(self.tmp.name, name), "w").close()
        server = self.start(f"log_file: '{path}'\nlog_size_limit: 2000\nlog_max_num: 3\ndebug: true\n", wait=False)
        ports = wait_for_file(server.dir, ".ports")
        with open(os.path.join(server.dir, ports)) as f:
            server.port = int(json.load(f)["nats"][0].rsplit(":", 1)[1])
        for _ in range(60):
            self.connect(server, 'CONNECT {"verbose":false}').close()
        self.assertEqual(server.stop(), 0)
        backups = [name for name in os.listdir(self.tmp.name) if name.startswith("log.")]
        for name in others:
            self.assertIn(name, backups)
            backups.remove(name)
        self.assertGreaterEqual(len(backups), 2)
        self.assertLessEqual(len(backups), 3)
        for name in backups:
            self.assertRegex(name, r"^log\.\d{4}(\.\d\d){5}\.\d{9}$")

    def test_log_file_may_be_a_stream_of_the_process(self):
        self.run_server("-t", "-c", "/dev/null")  # sets the name
        name = os.path.join(self.tmp.name, "nats-server")
        for path, stream in (("/dev/stdout", "stdout"), ("/dev/stderr", "stderr"), ("/proc/self/fd/1", "stdout")):
            server = subprocess.Popen([name, "-a", "127.0.0.1", "-p", "-1", "-l", path], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
            deadline = threading.Timer(SECONDS, server.kill)
            deadline.start()
            with server, getattr(server, stream) as log:
                lines = iter(log.readline, b"")
                self.assertTrue(any(b"Server is ready" in line for line in lines))
                server.send_signal(signal.SIGINT)
                self.assertTrue(any(b"Server Exiting.." in line for line in lines))
            deadline.cancel()

    def test_log_limits_are_reloaded(self):
        logs = os.path.join(self.tmp.name, "logs")  # there is nothing else, such as the server's directory, whose name may end in a digit
        os.mkdir(logs)
        path = os.path.join(logs, "log")
        server = self.start(f"log_file: '{path}'\nlog_size_limit: -1\n", wait=False)
        ports = wait_for_file(server.dir, ".ports")
        with open(os.path.join(server.dir, ports)) as f:
            server.port = int(json.load(f)["nats"][0].rsplit(":", 1)[1])
        server.configure(f"log_file: '{path}'\nlog_size_limit: 200\nlog_max_num: 2\ndebug: true\n")
        server.signal(signal.SIGHUP)
        backup = wait_for_file(logs, tuple("0123456789"))  # "log.<time>": the lines about the reload exceed the limit
        self.assertTrue(backup.startswith("log."))
        for _ in range(30):
            self.connect(server, 'CONNECT {"verbose":false}').close()
        self.assertEqual(server.stop(), 0)
        self.assertEqual(len([name for name in os.listdir(logs) if name.startswith("log.")]), 2)

    def test_syslog(self):
        log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            log.bind("/dev/log")
        except OSError:
            log.close()
            self.skipTest("/dev/log is somebody else's")  # possibly from another run of this test
        try:
            log.settimeout(SECONDS)
            server = self.start("syslog: true\n", wait=False)
            lines = []
            while not lines or "Server is ready" not in lines[-1]:
                lines.append(log.recv(65536).decode())
            self.assertRegex(lines[-1], rf"^<29>.*nats-server\[{server.process.pid}\]: Server is ready")  # daemon, notice
            self.assertEqual(server.stop(), 0)
            self.assertEqual(server.log(), "")
        finally:
            log.close()
            os.unlink("/dev/log")

    def test_trace(self):
        server = self.start("trace: true\nmax_traced_msg_len: 30\ntrace_headers: true\n")
        a = self.connect(server, 'CONNECT {"verbose":false,"headers":true,"user":"me","pass":"hidden","auth_token":"buried"}')
        a.send(b'SUB foo q 1\r\nPUB foo r 4\r\n"\r\n\x01\r\nHPUB foo 18 23\r\nNATS/1.0\r\nA: b\r\n\r\nhello\r\n'
               b"PUB foo 31\r\n" + b"x" * 31 + b"\r\nPUB foo\r\n")
        while a.line() != "EOF":
            pass
        self.assertEqual(server.stop(), 0)
        log = server.log()
        for line in ('<<- [SUB foo q 1]', '<<- [PUB foo r 4]', r'<<- MSG_PAYLOAD: ["\"\r\n\x01"]', '->> [MSG foo 1 r 4]',
                     '<<- [HPUB foo 18 23]', r'<<- MSG_PAYLOAD: ["NATS/1.0\r\nA: b\r\n\r\n"]', '->> [HMSG foo 1 18 23]',
                     '<<- MSG_PAYLOAD: ["' + "x" * 30 + '..."]', 'Protocol Violation: "PUB foo'):
            self.assertIn(line, log)
        for unwanted in ("hidden", "buried", "[DBG]"):
            self.assertNotIn(unwanted, log)

    # ---- limits ----

    def test_slow_consumer_is_closed(self):
        server = self.start('max_pending: 1MB\nmax_payload: 1MB\n')
        slow = self.connect(server, 'CONNECT {"verbose":false}\r\nSUB foo 1')
        fast = self.connect(server, 'CONNECT {"verbose":false}')
        message = b"PUB foo 65536\r\n" + b"x" * 65536 + b"\r\n"
        while "Slow Consumer Detected: MaxPending of 1048576 Exceeded" not in server.log():
            fast.send(message * 16 + b"PING\r\n")
            self.assertEqual(fast.line(), "PONG")
        while True:
            if not slow.socket.recv(1 << 20):
                break

    # ---- monitoring ----

    def start_http(self, config=None):
        server = self.start(config, flags=["-m", "-1"])
        return server, int(server.ports["monitoring"][0].rsplit(":", 1)[1])

    def test_pages(self):
        server, port = self.start_http()
        status, headers, body = get(port, "/healthz")
        self.assertEqual((status, body), (200, b'{"status":"ok"}'))
        self.assertEqual(headers["Content-Type"], "application/json")
        self.assertEqual(headers["Access-Control-Allow-Origin"], "*")
        a = self.connect(server, 'CONNECT {"verbose":false}\r\nSUB foo 1')
        a.send(b"PUB foo 5\r\nhello\r\n")
        self.assertEqual([a.line(), a.line()], ["MSG foo 1 5", "hello"])
        varz = json.loads(get(port, "/varz?x=y")[2])
        wanted = {"in_msgs": 1, "in_bytes": 5, "out_msgs": 1, "out_bytes": 5, "connections": 1, "total_connections": 1,
                  "subscriptions": 1, "port": server.port, "max_payload": 1048576, "proto": 1}
        self.assertEqual({key: varz[key] for key in wanted}, wanted)
        self.assertGreater(varz["mem"], 0)
        self.assertEqual(get(port, "/nope")[0], 404)
        self.assertEqual(get(port, "/varz/")[0], 404)
        self.assertEqual(get(port, "/")[0], 200)
        a.close()

    def test_varz_of_jetstream(self):
        server, port = self.start_http("jetstream { store_dir: js, max_mem: 1g, max_file: 2g }\n")
        a = self.connect(server, 'CONNECT {"verbose":false}\r\nSUB r 1')
        config = b'{"name":"S","subjects":["s"],"storage":"memory","max_bytes":1000}'
        a.send(b"PUB $JS.API.STREAM.CREATE.S r %d\r\n%s\r\n" % (len(config), config))
        self.assertTrue(a.line().startswith("MSG r 1 "))
        self.assertIn('"did_create":true', a.line())
        a.send(b"PUB s r 1\r\nx\r\n")
        self.assertEqual([a.line()[:8], json.loads(a.line())], ["MSG r 1 ", {"stream": "S", "seq": 1}])
        js = json.loads(get(port, "/varz")[2])["jetstream"]
        self.assertEqual((js["config"]["max_memory"], js["config"]["max_storage"]), (10 ** 9, 2 * 10 ** 9))
        self.assertTrue(js["config"]["store_dir"].endswith("js/jetstream"))
        self.assertGreater(js["stats"].pop("memory"), 0)
        self.assertEqual(js["stats"], {"storage": 0, "reserved_memory": 1000, "reserved_storage": 0, "accounts": 1, "ha_assets": 0,
                                       "api": {"level": 4, "total": 1, "errors": 0}})

    def test_varz_of_our_own(self):
        server, port = self.start_http("jetstream { store_dir: js }\n")
        a = self.connect(server, 'CONNECT {"verbose":false,"headers":true}\r\nSUB r 1')
        own = json.loads(get(port, "/varz")[2])["thebes"]
        self.assertEqual(list(own), ["version", "now", "counters", "histograms", "stages"])
        self.assertEqual(own["counters"]["log_rounds_failed"], 0)
        before = own["histograms"]["log_commit"]["count"]
        config = b'{"name":"S","subjects":["s"]}'
        a.send(b"PUB $JS.API.STREAM.CREATE.S r %d\r\n%s\r\n" % (len(config), config))
        self.assertTrue(a.line().startswith("MSG r 1 "))
        self.assertIn('"did_create":true', a.line())
        for head in (b"Nats-Msg-Id: a", b"Nats-Msg-Id: a", b"Nats-Expected-Last-Sequence: 7"):
            block = b"NATS/1.0\r\n" + head + b"\r\n\r\n"
            a.send(b"HPUB s r %d %d\r\n%sx\r\n" % (len(block), len(block) + 1, block))
            self.assertTrue(a.line().startswith("MSG r 1 "))
            a.line()
        varz = json.loads(get(port, "/varz")[2])
        counters, commit = varz["thebes"]["counters"], varz["thebes"]["histograms"]["log_commit"]
        self.assertEqual([counters["publishes_" + k] for k in ("duplicate", "rejected", "refused")], [1, 1, 0])
        self.assertGreater(counters["log_blocks"], own["counters"]["log_blocks"])
        self.assertGreater(commit["count"], before)
        self.assertTrue(0 < commit["p50"] <= commit["p99"] <= commit["max"], commit)
        self.assertEqual(commit["unit"], "ns")
        now = varz["thebes"]["now"]
        self.assertEqual((now["stations"], now["stations_in_doubt"]), (1, 0))
        self.assertIn(now["state_files"], (1, 2))
        self.assertLess(now["journal_full_permille"], 1000)
        self.assertGreater(now["memory_peak"], 0)
        # every field is documented
        with open(os.path.join(ROOT, "docs/reference/metrics.md"), encoding="utf-8") as f:
            text = f.read()
        for part in ("now", "counters", "histograms"):
            self.assertEqual([k for k in varz["thebes"][part] if "`%s`" % k not in text], [])

    def test_traffic_of_ended_sessions_is_kept(self):
        server, port = self.start_http()
        a = self.connect(server, 'CONNECT {"verbose":false}')
        a.send(b"PUB foo 5\r\nhello\r\nFOO\r\n")
        self.assertEqual([a.line(), a.line()], ["-ERR 'Unknown Protocol Operation'", "EOF"])
        varz = json.loads(get(port, "/varz")[2])
        self.assertEqual((varz["in_msgs"], varz["in_bytes"], varz["connections"]), (1, 5, 0))

    def test_base_path(self):
        _, port = self.start_http("http_base_path: /nats\n")
        self.assertEqual(get(port, "/nats/healthz")[0], 200)
        self.assertEqual(get(port, "/healthz")[0], 404)

    def test_pipelining_and_keep_alive(self):
        _, port = self.start_http()
        request = b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"
        answers, closed = http(port, request * 5 + request.replace(b"Host: x", b"Host: x\r\nConnection: close"), 6)
        self.assertEqual([answer[0] for answer in answers], [200] * 6)
        self.assertTrue(closed)

    def test_head_and_body(self):
        _, port = self.start_http()
        ((status, headers, body),), _ = http(port, b"HEAD /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
        self.assertEqual((status, headers["Content-Length"], body), (200, "15", b""))
        chunked = b"POST /varz HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
        answers, _ = http(port, chunked + b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n", 2)
        self.assertEqual([answer[0] for answer in answers], [405, 200])

    def test_requests_as_nats_server_takes_them(self):
        _, port = self.start_http("max_payload: 1000\n")
        moved = {"//varz": "/varz", "//varz?a=b": "/varz?a=b", "/varz/../healthz": "/healthz", "/./varz": "/varz", "///nope/": "/nope/",
                 "//": "/", "/..": "/", "/a/b/../../healthz/.": "/healthz", "http://x": "/", "http://x?a=b": "/?a=b",
                 "http://x//healthz": "/healthz", "//host/../varz": "/varz"}
        for path, location in moved.items():
            with self.subTest(path):
                status, headers, _ = get(port, path)
                self.assertEqual((status, headers.get("Location")), (301, location))
        for path, wanted in {"http://x/healthz": 200, "http://y:1/healthz?js-enabled-only=true": 200, "ftp://x/healthz": 200,
                             "http://x/nope": 404, "/varz/": 404}.items():
            with self.subTest(path):
                self.assertEqual(get(port, path)[0], wanted)
        for query, wanted in {"js-enabled-only=maybe": "maybe", "js-enabled=maybe": "maybe", "js-server-only=tRUE": "tRUE", "js%2denabled-only=%78": "x",
                              "js-server-only=2&js-enabled-only=3": "3", "js-enabled-only=": None, "js-enabled-only": None, "js-enabled-only=T": None,
                              "js-enabled-only=%74rue": None, "js-enabled-only=%zz": None, "js-enabled-only=false&js-enabled-only=x": None,
                              "js-enabled-only=x;a=b": None, "other=maybe": None}.items():
            with self.subTest(query):
                status, _, body = get(port, "/healthz?" + query)
                self.assertEqual(status, 400 if wanted else 200)
                self.assertIn(f'strconv.ParseBool: parsing "{wanted}": invalid syntax' if wanted else '{"status":"ok"}', body.decode())
        upgrade = b"GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
        answers, closed = http(port, upgrade + b"GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", 2)
        self.assertEqual(([answer[0] for answer in answers], closed), ([200, 200], True))

    def test_requests_that_are_refused(self):
        _, port = self.start_http()
        cases = {
            b"GET /healthz HTTP/1.1\r\n\r\n": 400,
            b"GET /healthz HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n": 400,
            b"GET /healthz HTTP/1.1\r\nHost: x\r\nA: b\r\n folded\r\n\r\n": 400,
            b"GET /healthz HTTP/1.1\r\nHost: x\r\nA: b\r\n\tfolded\r\n\r\n": 400,
            b"GET /healthz HTTP/1.1\nHost: x\r\n\r\n": 400,
            b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n": 400,
            b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\n": 400,
            b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: +3\r\n\r\nabc": 400,
            b"GARBAGE\r\n\r\n": 400,
            b"GET /healthz HTTP/1.1\r\nHost: x\r\nX: " + b"y" * 20000 + b"\r\n\r\n": 431,
            b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n" + b"x" * 100000: 413,
        }
        for data, wanted in cases.items():
            with self.subTest(data[:60]):
                answers, closed = http(port, data)
                self.assertEqual((answers[0][0], closed), (wanted, True))
        self.assertEqual(http(port, b"GET /healthz HTTP/1.0\r\n\r\n")[0][0][0], 200)

    def test_errors_reach_a_peer_that_is_still_sending(self):
        """The server closes its side after the error and reads the rest: a reset would discard the error."""
        server, http_port = self.start_http()
        cases = (
            (server.port, b"PUB foo 2000000\r\n", b"-ERR 'Maximum Payload Violation'\r\n"),
            (server.port, b"FOO\r\n", b"-ERR 'Unknown Protocol Operation'\r\n"),
            (http_port, b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n" + b"x" * 70000, b"HTTP/1.1 413 Content Too Large\r\n"),
        )
        for port, start, wanted in cases:
            with (self.subTest(start[:30]), self.while_the_server_waits(LINGER_SECONDS),
                  socket.create_connection(("127.0.0.1", port), timeout=SECONDS) as s):
                s.sendall(start)
                closed = select.poll()
                closed.register(s, select.POLLRDHUP)
                if not closed.poll(SECONDS * 1000):
                    raise TimeoutError("the server has not closed its side")
                for _ in range(10):
                    s.sendall(b"x" * 50000)
                self.assertIn(wanted, b"".join(iter(lambda: s.recv(65536), b"")))


if __name__ == "__main__":
    sys.exit(unittest.main())
