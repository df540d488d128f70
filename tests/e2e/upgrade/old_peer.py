# SPDX-License-Identifier: Apache-2.0
"""A mock of the route port of an earlier version, for runs that lack its binary (src/messaging/routes/protocol.h)."""
import json
import socketserver
import struct
import threading

from support.checksums import crc32c
from support.releases import ARCHIVE_LEVELS

HELLO, DATA = 1, 9
RAFT_CHANNEL, STATUS = 1, 1


def frame(kind, route_version, body):
    rest = struct.pack("<IBBH", len(body), kind, route_version, 0) + body
    return struct.pack("<I", crc32c(0, rest)) + rest


def text(value):
    return struct.pack("<H", len(value)) + value.encode()


class OldPeer(socketserver.ThreadingTCPServer):
    """The node n1 of the cluster c. It greets each node that dials. With a `level`, it also sends a STATUS."""
    daemon_threads = allow_reuse_address = True

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            peer = self.server
            info = {"server_id": "OLD", "server_name": "n1", "thebes": peer.release,
                    "route_version": peer.route_version}
            self.wfile.write(b"INFO %s\r\n" % json.dumps(info).encode())
            if self.rfile.read(4) and peer.level:  # the preamble
                self.send_status(peer)
            self.rfile.read()

        def send_status(self, peer):
            version = peer.route_version
            names = text("c") + text("OLD") + text("n1") + text("") * 3
            hello = struct.pack("<HHH", version, version, RAFT_CHANNEL) + names + struct.pack("<HHH", peer.port, 0, 0)
            binary_level = ARCHIVE_LEVELS[peer.release]
            status = struct.pack("<BBBBIQ16x16s", STATUS, 0, peer.level, binary_level, 0, 1, b"cluster").ljust(107, b"\0")
            self.wfile.write(frame(HELLO, version, hello) + frame(DATA, version, status))

    def __init__(self, port, release, route_version, level=None):
        super().__init__(("127.0.0.1", port), self.Handler)
        self.port, self.release, self.route_version, self.level = port, release, route_version, level
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *_):
        """A node closes its routes without warning."""

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
