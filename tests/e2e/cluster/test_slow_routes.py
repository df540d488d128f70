# SPDX-License-Identifier: Apache-2.0
"""Real clients and real sockets on routes with little bandwidth. tests/sim/test_slow_links.c has the variations."""
import asyncio
import random
import socket
from collections.abc import Callable
from functools import partial

import pytest

from support.harness import BUILD, free_port
from support.replicas import Nodes, all_current, lead_at, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.costly]


class NodesOnSlowRoutes(Nodes):
    """Each node reaches the others only through a proxy that limits every connection to `bytes_per_second`."""

    def __init__(self, make_server):
        super().__init__(make_server, journal="slot_size: 8MB, slot_count: 4")
        self.bytes_per_second = None
        self.proxies, self.carriers = [], set()

    def text(self, index):
        ports = [proxy.sockets[0].getsockname()[1] for proxy in self.proxies]
        routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
        return f"""server_name: n{index}
            http: "127.0.0.1:-1"
            journal {{ {self.journal} }}
            healing {{ balance_leaders: false }}
            accounts {{ shop {{ jetstream: enabled, users: [{{ user: shop, password: shop }}] }}
                        bulk {{ users: [{{ user: bulk, password: bulk }}] }} }}
            no_auth_user: shop
            cluster {{ name: c, listen: "127.0.0.1:{self.ports[index]}", advertise: "127.0.0.1:{ports[index]}",
                       routes: [{routes}] }}"""

    async def open(self):
        for port in self.ports:
            listener = small_socket()
            listener.bind(("127.0.0.1", free_port()))
            self.proxies.append(await asyncio.start_server(partial(self.serve, port), sock=listener))
        return await asyncio.to_thread(self.start)

    def close(self):
        for each in self.proxies:
            each.close()
        for each in self.carriers:
            each.cancel()

    async def serve(self, port, reader, writer):
        far = small_socket()
        try:
            await asyncio.get_running_loop().sock_connect(far, ("127.0.0.1", port))
        except OSError:
            far.close()
            writer.close()
            return
        far_reader, far_writer = await asyncio.open_connection(sock=far)
        for ends in (reader, far_writer), (far_reader, writer):
            self.carriers.add(asyncio.create_task(self.carry(*ends)))

    async def carry(self, reader, writer):
        try:
            while data := await reader.read(65536):
                await asyncio.sleep(len(data) / self.bytes_per_second if self.bytes_per_second else 0)
                writer.write(data)
                await writer.drain()
        except OSError:
            pass
        finally:
            writer.close()


def small_socket():
    """Its buffer hides little of a backlog."""
    made = socket.socket()
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    made.setblocking(False)
    return made


@pytest.fixture
async def nodes(make_server):
    made = NodesOnSlowRoutes(make_server)
    yield await made.open()
    made.close()


async def nats_object(node, *words):
    command = [BUILD / "tools/bin/nats", "--no-context", "-s", node.url(), "--timeout", "300s", "object", *words]
    process = await asyncio.create_subprocess_exec(*command, "--no-progress", stdout=asyncio.subprocess.DEVNULL)
    assert await process.wait() == 0


async def test_an_object_that_is_uploaded_at_a_follower_can_be_read_back(nodes, connect, tmp_path):
    nc = await connect(nodes["n0"])
    config = {"name": "OBJ_files", "subjects": ["$O.files.>"], "num_replicas": 3, "allow_rollup_hdrs": True}
    assert "error" not in await request(nc, "STREAM.CREATE.OBJ_files", config)
    await lead_at(nc, "n0", "OBJ_files")
    await all_current(nc, "OBJ_files")
    data = random.Random(1).randbytes(18_000_000)
    (tmp_path / "sent").write_bytes(data)

    nodes.bytes_per_second = 2_000_000
    await nats_object(nodes["n1"], "put", "files", tmp_path / "sent", "--name", "file")
    nodes.bytes_per_second = None

    await nats_object(nodes["n0"], "get", "files", "file", "-O", tmp_path / "received")
    assert (tmp_path / "received").read_bytes() == data


async def test_a_publish_passes_the_burst_of_another_account(nodes: NodesOnSlowRoutes, connect: Callable) -> None:
    shop = await connect(nodes["n1"])
    assert "error" not in await request(shop, "STREAM.CREATE.orders", {"name": "orders", "num_replicas": 3})
    await lead_at(shop, "n0", "orders")
    sender, receiver = [await connect(nodes[name], user="bulk", password="bulk") for name in ("n1", "n0")]
    frames = await receiver.subscribe("frames")
    while not frames.pending_msgs:
        await sender.publish("frames", b"")
        await sender.flush()

    nodes.bytes_per_second = 200_000
    for _ in range(200):
        await sender.publish("frames", bytes(50_000))
    await sender.flush(60)
    await shop.jetstream().publish("orders", b"order", timeout=120)

    assert frames.pending_bytes < 5_000_000
    nodes.bytes_per_second = None
