# SPDX-License-Identifier: Apache-2.0
"""`thebes backup` over a link that loses chunks, with erasures on the way, and to a bucket that is slow or busy."""
import contextlib
import re
import socket
import subprocess
import threading

import pytest

from support.cli_run import spawn, thebes
from support.harness import until
from test_whole_backup import SMALL, Admin, fill, manifest
from tiering.tier_tools import Bucket

pytestmark = pytest.mark.thebes


@pytest.fixture
def start(make_server):
    return lambda: Admin(make_server(config=SMALL, jetstream=True))


@contextlib.contextmanager
def link(server, passes=lambda number: True, loses=lambda body: False):
    """Yields the URL of a link for one client. passes(number) decides about each chunk of a snapshot, and loses(body)
    about other messages."""

    def upstream(client, remote):
        with contextlib.suppress(OSError):
            while data := client.recv(65536):
                remote.sendall(data)
            remote.shutdown(socket.SHUT_RDWR)

    def serve():
        with gate.accept()[0] as client, socket.create_connection(("127.0.0.1", server.port)) as remote, remote.makefile("rb") as incoming:
            threading.Thread(target=upstream, args=(client, remote), daemon=True).start()
            with contextlib.suppress(OSError):
                while line := incoming.readline():
                    body = incoming.read(int(line.split()[-1]) + 2) if re.match(rb"H?MSG ", line) else b""
                    chunk = re.search(rb" \$JS\.SNAPSHOT\.ACK\.\S+\.(\d+) \d+\r", line)
                    if passes(int(chunk[1])) if chunk else not loses(body):
                        client.sendall(line + body)

    with socket.create_server(("127.0.0.1", 0)) as gate:
        threading.Thread(target=serve, daemon=True).start()
        yield f"nats://127.0.0.1:{gate.getsockname()[1]}"


@pytest.mark.parametrize("lost", [{2}, range(1, 100)], ids=["one", "all"])
def test_backup_that_always_loses_chunks_fails(start, tmp_path, lost):
    admin = start()
    admin("station", "add", "orders")
    fill(admin, "orders", 30)
    with link(admin.server, lambda number: number not in lost) as url:
        code, _, err = thebes("backup", tmp_path / "place", "--server", url)
    assert code == 1 and "lost on the way" in err
    assert manifest(tmp_path / "place", 1)["missing"] == ["orders$1"]


def test_backup_is_repeated_after_a_lost_chunk_and_after_an_erasure(start, tmp_path):
    old, new, attempts = start(), start(), []
    old("station", "add", "orders", "--no-protect")
    lines = fill(old, "orders", 800)  # more than the window

    def passes(number):
        attempts.extend([number] * (number == 1))
        if (len(attempts), number) == (2, 1):
            old.produce("orders", ["successor"])
            assert old.api("STREAM.MSG.DELETE.orders$1", {"seq": 800})["success"]
        return (len(attempts), number) != (1, 2)

    with link(old.server, passes) as url:
        code, _, err = thebes("backup", tmp_path / "place", "--server", url)
    assert (code, len(attempts)) == (0, 3), err
    new("restore", tmp_path / "place")
    assert new.all("orders") == [*lines[:-1], "successor"]


@pytest.mark.parametrize("refusals", [3, pytest.param(12, marks=pytest.mark.bulk)])
def test_commands_outlast_a_busy_bucket_and_end_with_their_work(start, refusals):
    old, new = start(), start()
    old.produce("orders", range(3))
    with Bucket() as bucket:
        env = {"AWS_ACCESS_KEY_ID": "shop", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_ENDPOINT_URL": f"http://127.0.0.1:{bucket.port}"}

        def outlast(count, *words):
            bucket.is_down, wanted = True, len(bucket.keys) + count
            with spawn(*words, env=env, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as running:
                until(lambda: len(bucket.keys) >= wanted or running.poll() is not None, "the attempts", 120, 0.05)
                bucket.is_down = False
                err = running.communicate(timeout=120)[1]
            assert running.returncode == 0, err
            return err

        assert "trying again for up to 10 minutes" in outlast(refusals, "backup", "s3://lake/shop", "--server", old.server.url())
        outlast(1, "backups", "verify", "s3://lake/shop")
        outlast(1, "restore", "s3://lake/shop", "--server", new.server.url())
    assert new.state("orders$1")["messages"] == 3


def test_a_request_without_an_answer_is_repeated(start, tmp_path):
    admin, lists = start(), []
    admin.produce("orders", range(3))

    def loses(body):
        is_list = b"stream_list_response" in body or b"stream_names_response" in body
        lists.extend([body] * is_list)
        return is_list and len(lists) == 1

    with link(admin.server, loses=loses) as url:
        code, _, err = thebes("backup", tmp_path / "place", "--timeout", "2s", "--server", url)
    assert code == 0 and len(lists) > 1, err


def test_a_refusal_of_the_bucket_is_final():
    class Refusing(Bucket):
        class Handler(Bucket.Handler):
            def answer(self, *_, **headers):
                super().answer(400, b"<Error><Code>InvalidArgument</Code></Error>")

    with Refusing() as bucket:
        env = {"AWS_ACCESS_KEY_ID": "shop", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_ENDPOINT_URL": f"http://127.0.0.1:{bucket.port}"}
        code, _, err = thebes("backups", "verify", "s3://lake/shop", env=env)
    assert (code, len(bucket.keys)) == (1, 1) and "InvalidArgument" in err, err
