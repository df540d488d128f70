# SPDX-License-Identifier: Apache-2.0
"""The servers of a sample of store_samples.py, and the steps that samples share."""
import contextlib
import shutil
import time

import nats

from support.harness import Server, until
from support.replicas import request
from support.shifted_clock import Clock
from tiering.tier_tools import Admin

SMALL = "max_payload: 100KB\njournal { slot_size: 1MB, slot_count: 4 }\n"
USERS = "authorization { users: [{user: root, password: p}] }\naccounts { SYS { users: [{user: admin, password: p}] } }\nsystem_account: SYS\n"
KEY = "0123456789abcdef" * 4
HOUR = 3600


class Site(contextlib.ExitStack):
    """The servers of a sample, which are killed at its end. `notes` are archived with their stores."""

    def __init__(self, folder, notes):
        super().__init__()
        self.folder, self.notes, self.servers = folder, notes, []
        self.scratch = folder / "scratch"
        self.scratch.mkdir(parents=True)
        self.clock = Clock(self.scratch / "clock", int(notes["time"] - time.time()) + 2 if notes else 0)

    def start(self, config="", name="node", users=USERS, may_connect=True):
        """Stops the server of that name if it runs. An archived store has ports that are no longer ours, so it may not connect until they are changed."""
        for server in self.servers:
            if server.directory.name == name and server.is_running():
                assert server.stop() == 0, server.log_text()
        (self.folder / name).mkdir(exist_ok=True)
        allowed = 'outbound_allow: ["127.0.0.1"]\n' if may_connect else ""
        self.servers.append(Server(self.folder / name, jetstream=True, config=SMALL + users + allowed + config, env=self.clock.env).start())
        self.callback(self.servers[-1].end)
        return Admin(self.servers[-1], "root", "p")

    def discard(self, admin):
        admin.server.kill()
        shutil.rmtree(admin.server.directory)


def stations(admin, *names):
    for name in names:
        admin("station", "add", name, "--max-age", "30d")


def stored(admin, station, count):
    """Returns all payloads once there are at least so many."""
    return until(lambda: len(found := admin("consume", station, "--from", "1").splitlines()) >= count and found, f"{count} messages in {station}", pause=0.1)


def flow_shows(admin, name, **wanted):
    return until(lambda: wanted.items() <= (info := admin.json("flow", "info", name)).items() and info, f"{wanted} of the flow {name}", pause=0.1)


@contextlib.asynccontextmanager
async def connected(admin):
    nc = await nats.connect(admin.server.url(*admin.login), connect_timeout=30)
    try:
        yield nc
    finally:
        await nc.close()


async def do(nc, subject, body=None):
    assert "error" not in (answer := await request(nc, subject, body, timeout=30)), answer
    return answer


async def take(nc, stream, group, ack):
    """Answers the group's next message."""
    (message,) = await (await nc.jetstream(timeout=30).pull_subscribe_bind(group, stream)).fetch(1, timeout=30)
    await nc.request(message.reply, ack, timeout=30)
    return message.data
