# SPDX-License-Identifier: Apache-2.0
"""The servers of a sample of store_samples.py, and the steps that samples share."""
import collections
import contextlib
import re
import shutil
import time

import nats

from support.harness import Server, free_port, until
from support.releases import ARCHIVE_CONFIG
from support.replicas import request, trouble
from support.shifted_clock import Clock
from tiering.tier_tools import Admin

USERS = "authorization { users: [{user: root, password: p}] }\naccounts { SYS { users: [{user: admin, password: p}] } }\nsystem_account: SYS\n"
KEY = "0123456789abcdef" * 4
HOUR = 3600
READ_ONLY, RESERVED = 15950, 15601  # a copy in a region, and the stream of MQTT, which follows default_replicas


class Site(contextlib.ExitStack):
    """The servers of a sample, which are killed at its end. `notes` are archived with their stores."""

    def __init__(self, folder, notes):
        super().__init__()
        self.folder, self.notes, self.servers = folder, notes, []
        self.scratch = folder / "scratch"
        self.scratch.mkdir(parents=True)
        self.clock = Clock(self.scratch / "clock", int(notes["time"] - time.time()) + 2 if notes else 0)

    def start(self, config="", name="node", users=USERS, may_connect=True):
        """Stops the server of that name if it runs.

        An archived store has ports that are no longer ours, so it may not connect until they are changed."""
        self.stop(name)
        allowed = 'outbound_allow: ["127.0.0.1"]\n' if may_connect else ""
        return Admin(self.launch(name, ARCHIVE_CONFIG + users + allowed + config), "root", "p")

    def launch(self, name, config):
        (self.folder / name).mkdir(exist_ok=True)
        server = Server(self.folder / name, jetstream=True, config=config, env=self.clock.env).start()
        self.servers.append(server)
        self.callback(server.end)
        return server

    def stop(self, name):
        for server in self.servers:
            if server.directory.name == name and server.is_running():
                assert server.stop() == 0, server.log_text()

    def discard(self, admin):
        admin.server.kill()
        shutil.rmtree(admin.server.directory)


class RestartingSite(Site):
    """Kills each server after its first start, so the sample's check gets a store that was raised before."""

    def launch(self, name, config):
        is_first = all(server.directory.name != name for server in self.servers)
        server = super().launch(name, config)
        return server.again() if is_first else server


class GrowingSite(Site):
    """Gives each single server two empty nodes, as docs/operate/cluster.md describes.

    The streams get three replicas and a new node as their leader, so the check reads what that node has received."""

    def __init__(self, folder, notes):
        super().__init__(folder, notes)
        self.ports = collections.defaultdict(lambda: [free_port() for _ in range(3)])

    def names(self, name):
        return name, f"{name}-1", f"{name}-2"

    def launch(self, name, config):
        routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in self.ports[name])
        nodes = []
        for each, port in zip(self.names(name), self.ports[name]):
            nodes.append(super().launch(each, f"""{config}
                server_name: {each}
                http: "127.0.0.1:-1"
                stations {{ default_replicas: 3 }}
                healing {{ balance_leaders: false }}
                cluster {{ name: {name}, listen: "127.0.0.1:{port}", routes: [{routes}] }}"""))
            config = re.sub("leafnodes {.*}", "", config)

        for node in nodes:
            until(lambda: trouble(node) is None, "readiness", pause=0.05)
        if "user: root" in config:  # the accounts of an operator have no such login, and keep their replicas
            self.replicate(Admin(nodes[0], "root", "p"), f"{name}-1")
        return nodes[0]

    def replicate(self, admin, leader):
        def has_moved(stream):
            info = admin.info(stream)
            if "error" in info:
                return False
            cluster = info["cluster"]
            if [replica["current"] for replica in cluster.get("replicas", [])] != [True, True]:
                return False
            if cluster["leader"] != leader:
                admin.api(f"STREAM.LEADER.STEPDOWN.{stream}", {"placement": {"preferred": leader}})
            return cluster["leader"] == leader

        for info in admin.api("STREAM.LIST")["streams"] or []:
            stream = info["config"]["name"]
            error = admin.api(f"STREAM.UPDATE.{stream}", {**info["config"], "num_replicas": 3}).get("error")
            if error:
                assert error["err_code"] in (READ_ONLY, RESERVED), (stream, error)
                continue
            until(lambda: has_moved(stream), f"{leader} as leader of {stream}", pause=0.05)

    def stop(self, name):
        for each in self.names(name):
            super().stop(each)


def stations(admin, *names):
    for name in names:
        admin("station", "add", name, "--max-age", "30d")


def purge_before(admin, station, seq):
    answer = admin.api(f"STREAM.PURGE.{station}$1", {"seq": seq, "thebes_accept_loss": True})
    assert "error" not in answer, answer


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
