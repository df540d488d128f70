# SPDX-License-Identifier: Apache-2.0
"""Which streams have early acknowledgements, how the operator forbids them, and what the lists show."""

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.plain_client import Client
from support.region_sites import Region
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


class Site:
    """A server, its command line, and the reloadable part of its map `jetstream`."""

    def __init__(self, server, settings=None):
        self.server, self.settings = server, settings

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(), "--timeout", "30s", **how)

    def api(self, subject, body=b""):
        return Client(self.server.port).request(f"$JS.API.{subject}", body)

    def create(self, name, **config):
        return self.api(f"STREAM.CREATE.{name}", {"name": name, **config})

    def early_streams(self):
        return {info["config"]["name"] for info in self.api("STREAM.LIST")["streams"] if info.get("thebes_acks") == "early"}

    def reload(self, settings, early_streams):
        self.settings.write_text(f"jetstream {{ {settings} }}")
        self.server.reload()
        until(lambda: self.early_streams() == early_streams, f"early acknowledgements of exactly {early_streams}", pause=0.05)

    def modes(self, station):
        """Returns the mode in effect as each list and page shows it."""
        web, listed = Web(self.server), lines(self.run("station", "ls", "--json"))
        rows = [row for row in good(self.run("station", "ls", "--wide")).splitlines() if row.startswith(f"{station} ")]
        return {web.get(f"stations/{station}").json["acks"],
                *(row["acks"] for row in web.get("stations").json["stations"] + listed if row["station"] == station),
                *(row["acks"] for row in lines(self.run("station", "info", station, "--json"))),
                *("early" if row.endswith("  early acks") else "synced" for row in rows),
                "early" if "acks         early" in good(self.run("station", "info", station)) else "synced"}


@pytest.fixture
def site(make_server, tmp_path):
    settings = tmp_path / "settings.conf"
    settings.write_text("jetstream {}")
    return Site(make_server(*WEB, config=f'include "{settings}"', jetstream=True), settings)


def test_a_station_gets_early_acks_only_on_request_and_on_every_partition(site):
    good(site.run("station", "add", "orders"))
    good(site.run("station", "add", "clicks", "--acks", "early", "--partitions", "2"))
    assert site.early_streams() == {"clicks$1", "clicks$2"}
    assert (site.modes("orders"), site.modes("clicks")) == ({"synced"}, {"early"})
    assert good(site.run("station", "ls")).count("early acks") == 2

    good(site.run("station", "add", "orders", "--acks", "synced"))
    bad(site.run("station", "add", "clicks", "--acks", "synced", "--partitions", "2"), 1, "already exists with other settings")
    good(site.run("station", "set", "clicks", "-y", "--max-age", "2h"))
    good(site.run("station", "set", "orders", "--acks", "early", "-y"))
    assert site.early_streams() == {"orders$1", "clicks$1", "clicks$2"}

    good(site.run("station", "set", "clicks", "--acks", "synced"))
    assert site.modes("clicks") == {"synced"}
    good(site.run("apply", "-f", "-", input="stations: {orders: }"))
    assert site.early_streams() == set()


def test_nats_clients_ask_with_metadata(site):
    assert site.create("E", metadata={"thebes.acks": "early"})["thebes_acks"] == "early"
    assert "thebes_acks" not in site.create("S", metadata={"thebes.acks": "synced"})
    for wrong in ("Early", "on", "async"):
        with pytest.raises(RuntimeError, match="thebes.acks must be synced or early"):
            site.create("W", metadata={"thebes.acks": wrong})

    assert site.api("STREAM.UPDATE.E", {"name": "E", "max_msgs": 5})["thebes_acks"] == "early"  # a client that knows no metadata
    assert "thebes_acks" not in site.api("STREAM.UPDATE.E", {"name": "E", "metadata": {"thebes.acks": "synced"}})


def test_the_operator_forbids_early_acks_and_existing_stations_keep_their_setting(site, tmp_path):
    good(site.run("station", "add", "clicks", "--acks", "early"))
    good(site.run("station", "add", "orders"))
    good(site.run("station", "add", "cache", "--storage", "memory"))
    assert site.modes("cache") == {"early"}
    assert good(site.run("station", "ls")).count("early acks") == 1  # the row of `cache` keeps its five columns

    site.reload("early_acks: false", set())
    assert site.modes("clicks") == site.modes("cache") == {"synced"}
    assert "does not allow the requested mode" in good(site.run("station", "info", "clicks"))
    assert Web(site.server).get("stations/clicks").json["settings"]["acks"] == "early"
    bad(site.run("station", "add", "new", "--acks", "early"), 1, "jetstream.early_acks")
    bad(site.run("station", "set", "orders", "--acks", "early", "-y"), 1, "jetstream.early_acks")

    good(site.run("station", "set", "clicks", "-y", "--max-age", "2h"))
    good(site.run("station", "add", "clicks", "--partitions", "2"))
    good(site.run("backup", tmp_path / "saved"))
    for name in ("clicks", "orders", "cache"):
        good(site.run("station", "rm", name, "-y"))
    good(site.run("restore", tmp_path / "saved"))
    site.reload("", {"clicks$1", "clicks$2", "cache$1"})


def test_persist_mode_async_counts_only_if_the_operator_enables_it(site):
    for name in ("A", "B"):
        assert "thebes_acks" not in site.create(name, persist_mode="async")
    site.reload("early_acks_for_async: true", {"A", "B"})
    with pytest.raises(RuntimeError, match="only supported on file storage"):
        site.create("M", persist_mode="async", storage="memory")

    good(site.run("station", "set", "B", "--acks", "synced"))
    assert site.early_streams() == {"A"}
    site.reload("early_acks_for_async: true, early_acks: false", set())


def test_in_a_cluster_a_station_in_memory_is_synced_and_each_node_shows_the_mode(make_server):
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }').start()
    first, last = Site(nodes[0]), Site(nodes[2])
    good(first.run("station", "add", "clicks", "--acks", "early", "--replicas", "3"))
    good(first.run("station", "add", "cache", "--storage", "memory"))
    until(lambda: (last.modes("clicks"), last.modes("cache")) == ({"early"}, {"synced"}), "the modes on another node", pause=0.1)


def test_in_a_cluster_a_new_memory_stream_is_early_unless_it_or_the_operator_declines(make_server, tmp_path):
    settings = tmp_path / "settings.conf"
    settings.write_text("jetstream {}")
    nodes = Nodes(make_server, config=f'include "{settings}"').start()
    site, memory = Site(nodes[0]), {"storage": "memory", "num_replicas": 3}

    def reload(text, early_streams):
        settings.write_text(f"jetstream {{ {text} }}")
        for node in nodes.nodes:
            node.reload()
        until(lambda: site.early_streams() == early_streams, f"early acknowledgements of exactly {early_streams}", pause=0.05)

    created = site.create("M", **memory)
    assert created["thebes_acks"] == "early" and "early" not in str(created["config"])
    assert site.create("M", **memory)["config"] == created["config"]
    site.create("DECLINES", **memory, metadata={"thebes.acks": "synced"})
    site.create("forged$1", **memory, thebes_early_by_default=True)
    site.api("STREAM.UPDATE.M", {"name": "M", "max_msgs": 5, **memory})
    reload("", {"M"})

    reload("early_acks: false", set())
    assert "thebes_acks" not in site.create("LATER", **memory)
    reload("", {"M", "LATER"})
    good(site.run("station", "set", "LATER", "--acks", "synced"))
    reload("", {"M"})

    good(site.run("backup", tmp_path / "saved"))
    for name in ("M", "LATER"):
        site.api(f"STREAM.DELETE.{name}")
    good(site.run("restore", tmp_path / "saved"))
    assert "thebes_acks" not in site.api("STREAM.INFO.LATER") and site.api("STREAM.INFO.M")["thebes_acks"] == "early"


async def test_a_region_copies_the_setting(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    await east.add("E", metadata={"thebes.acks": "early"})
    await west.follow(east)
    await west.promote()
    assert (await west.do("STREAM.INFO.E"))["thebes_acks"] == "early"
