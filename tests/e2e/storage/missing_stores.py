# SPDX-License-Identifier: Apache-2.0
"""Writes the stores in tests/e2e/upgrade/stores/missing, in which version 0.4.0 has deleted live messages by itself. Run it in tests/e2e:

    PYTHONPATH=. ../../build/venv/bin/python storage/missing_stores.py BINARY-OF-0.4.0

Each archive has `expected.json`: for each stream the sequences that are in its index, and those of them that no file has."""
import json
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from support.harness import Server, until
from support.plain_client import Client
from support.replicas import Nodes
from support.store_bytes import filler, read_unpacked

FOLDER = Path(__file__).parents[1] / "upgrade/stores" / "missing"
JOURNAL = "slot_size: 1MB, slot_count: 4"
HIGH = 80_000_000
LARGE = 30_000


def payload(stream, number, size=0):
    return f"<{stream}:{number}>".encode().ljust(size, b".")


class Writer:
    """Fills streams on the servers of a test, and records which messages they must keep."""

    def __init__(self, servers):
        self.servers = servers
        self.client = Client(servers[0].port)
        self.kept = {}
        self.api("STREAM.CREATE.filler", {"name": "filler", "max_msgs": 1, "num_replicas": len(servers)})

    def api(self, name, body=b""):
        return self.client.request(f"$JS.API.{name}", body)

    def create(self, name, **config):
        self.api(f"STREAM.CREATE.{name}", {"name": name, "num_replicas": len(self.servers), **config})

    def keep(self, stream, subject, count=1, size=0):
        first = self.api(f"STREAM.INFO.{stream}")["state"]["last_seq"] + 1
        texts = [payload(stream, seq, size) for seq in range(first, first + count)]
        self.client.socket.sendall(b"".join(b"PUB %s %d\r\n%s\r\n" % (subject.encode(), len(text), text) for text in texts[:-1]))
        assert self.client.request(subject, texts[-1])["seq"] == first + count - 1
        self.kept.setdefault(stream, []).extend(range(first, first + count))

    def flood(self, subject, count, size):
        self.client.socket.sendall(b"PUB %s %d\r\n%s\r\n" % (subject.encode(), size, filler(size)) * (count - 1))
        self.client.request(subject, filler(size))

    def stored(self, server, stream):
        """Returns the sequences that a file of the server has."""
        found = set()
        for path in [*server.store.glob("jetstream/journal/[0-9]*"), *server.store.glob("jetstream/groups/*/*/*.seg")]:
            try:
                found |= {int(seq) for seq in re.findall(rb"<%s:(\d+)>" % re.escape(stream.encode()), read_unpacked(path))}
            except FileNotFoundError:
                continue
        return found

    def wait_for_loss(self, stream, seq, servers=None):
        def is_gone():
            self.flood("filler", 20, 50_000)
            return all(seq not in self.stored(server, stream) for server in servers or self.servers)
        until(is_gone, f"the loss of {seq} in {stream}", seconds=120, pause=0.2)

    def limited(self, name, **config):
        """A stream at its limit, whose oldest messages are lost."""
        self.create(name, max_msgs=3010, **config)
        if not config:
            self.api(f"STREAM.PURGE.{name}", {"seq": 5_000_000})
        self.keep(name, name, 3000, 1000)
        self.wait_for_loss(name, self.kept[name][0])
        self.keep(name, name, 10)

    def bucket(self, name):
        """Keys that are written once beside a busy one."""
        stream = f"KV_{name}"
        self.create(stream, subjects=[f"$KV.{name}.>"], max_msgs_per_subject=1, discard="new", allow_direct=True, allow_rollup_hdrs=True)
        for key in range(100):
            self.keep_in_batch(stream, f"$KV.{name}.key{key}", f"$KV.{name}.busy")
        self.wait_for_loss(stream, self.kept[stream][0])
        self.keep(stream, f"$KV.{name}.busy")

    def keep_in_batch(self, stream, subject, other_subject):
        """Publishes a message that stays in one entry with some that do not, and many more of these."""
        seq = self.api(f"STREAM.INFO.{stream}")["state"]["last_seq"] + 1
        text = payload(stream, seq)
        others = b"PUB %s %d\r\n%s\r\n" % (other_subject.encode(), LARGE, filler(LARGE)) * 3
        self.client.socket.sendall(b"PUB %s %d\r\n%s\r\n%s" % (subject.encode(), len(text), text, others))
        self.flood(other_subject, 1000, 0)
        self.kept.setdefault(stream, []).append(seq)

    def queue(self, name):
        """A work queue in which a few jobs wait for their retry, while all others are acknowledged."""
        stream = f"{name}$1"
        subprocess.run([self.servers[0].binary, "station", "add", name, "--retention", "ack", "--replicas", str(len(self.servers)),
                        "-s", self.servers[0].url()], check=True)
        subject = self.api(f"STREAM.INFO.{stream}")["config"]["subjects"][0].replace(">", "final")
        config = {"durable_name": "workers", "ack_policy": "explicit", "ack_wait": 3600 * 10**9, "max_ack_pending": -1}
        self.api(f"CONSUMER.CREATE.{stream}.workers", {"stream_name": stream, "config": config})
        worker = Client(self.servers[0].port)
        worker.socket.sendall(b"UNSUB 1\r\nSUB worker 2\r\n")
        for _ in range(100):
            self.keep_in_batch(stream, subject, subject)
            self.work(worker, stream)
        self.wait_for_loss(stream, self.kept[stream][0])
        self.keep(stream, subject, 3)

    def work(self, worker, stream):
        count = self.api(f"CONSUMER.INFO.{stream}.workers")["num_pending"]
        worker.socket.sendall(b"PUB $JS.API.CONSUMER.MSG.NEXT.%s.workers worker %d\r\n%d\r\n" % (stream.encode(), len(str(count)), count))
        while count:
            words = worker.lines.readline().split()
            if words[0] == b"PING":
                worker.socket.sendall(b"PONG\r\n")
            if words[0] == b"MSG":
                count -= 1
                if not worker.lines.read(int(words[-1]) + 2).startswith(b"<"):
                    worker.socket.sendall(b"PUB %s 0\r\n\r\n" % words[3])
        worker.ping_seconds()

    def restored(self, name, directory):
        self.create(name, first_seq=HIGH)
        self.keep(name, name, 1900, 1000)  # too few for a pass of compaction to look at them
        command = [self.servers[0].binary, "-s", self.servers[0].url()]
        subprocess.run([*command, "backup", directory / "backup"], check=True)
        for stream in (name, "filler"):
            self.api(f"STREAM.DELETE.{stream}")
        subprocess.run([*command, "restore", directory / "backup", "--skip-sequences", "0"], check=True)
        self.keep(name, name, 1100, 1000)
        self.wait_for_loss(name, self.kept[name][0])

    def overwrite_slots(self):
        """Their old uses would show messages that the log has lost."""
        for _ in range(50):
            self.flood("filler", 20, 50_000)

    def archive(self, name):
        self.overwrite_slots()
        for server in self.servers:
            assert not server.is_running() or server.stop() == 0
        expected = {stream: {"kept": kept, "missing": [sorted(set(kept) - self.stored(server, stream)) for server in self.servers]}
                    for stream, kept in self.kept.items()}
        path = self.servers[0].directory / "expected.json"
        path.write_text(json.dumps(expected))
        with tarfile.open(FOLDER / f"{name}.tar.xz", "w:xz") as tar:
            tar.add(path, path.name)
            for number, server in enumerate(self.servers):
                shutil.rmtree(server.store / "jetstream" / "history", ignore_errors=True)
                tar.add(server.store, f"server{number}/store")
        print(name, {stream: [len(missing) for missing in facts["missing"]] for stream, facts in expected.items()})


def write_single(make_server, directory):
    writer = Writer([make_server(config=f"journal {{ {JOURNAL} }}", jetstream=True)])
    writer.restored("restored", directory)
    writer.limited("limited", first_seq=HIGH)
    writer.limited("purged")
    writer.bucket("settings")
    writer.queue("jobs")
    writer.create("intact")
    writer.keep("intact", "intact")
    writer.archive("single")


def write_cluster(make_server):
    """All replicas lose messages of `jobs`. Node n2 is stopped while it has those of `saved` in its journal."""
    three = Nodes(make_server, journal="slot_size: 8MB, slot_count: 4").start()
    writer = Writer(three.nodes)
    writer.queue("jobs")
    writer.overwrite_slots()
    writer.create("saved", first_seq=HIGH)
    writer.keep("saved", "saved", 3000, 1000)
    until(lambda: writer.stored(three[2], "saved") == set(writer.kept["saved"]), "the messages on n2")
    assert three[2].stop() == 0
    until(lambda: has_leaders(writer), "leaders on the other nodes", pause=0.5)
    writer.wait_for_loss("saved", writer.kept["saved"][0], three.nodes[:2])
    writer.keep("saved", "saved", 5)
    writer.archive("cluster")


def has_leaders(writer):
    try:
        return all(writer.api(f"STREAM.INFO.{name}")["cluster"]["leader"] for name in ("saved", "filler"))
    except RuntimeError:
        return False


def main(binary):
    with tempfile.TemporaryDirectory() as name:
        servers = []

        def make_server(**options):
            directory = Path(name, str(len(servers)))
            directory.mkdir()
            servers.append(Server(directory, binary=Path(binary), **options))
            return servers[-1].start()
        try:
            write_single(make_server, Path(name))
            write_cluster(make_server)
        finally:
            for server in servers:
                server.end()


if __name__ == "__main__":
    main(sys.argv[1])
