# SPDX-License-Identifier: Apache-2.0
"""nats-surveyor, unchanged, against three nodes."""
import asyncio
import json
import subprocess
from types import SimpleNamespace

import pytest

from exposition import TOOLS, Scrape
from pages import page
from support.harness import eventually, free_port, nth_seq
from tour import Tour

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.bulk]

NAMES = ["n0", "n1", "n2"]


def by_node(scrape, name, **labels):
    return {has["server_name"]: value for has, value in scrape.find(name, **labels)}


def on_each(value):
    return dict.fromkeys(NAMES, value)


def check_cluster(scrape, tour, leader):
    assert (scrape.value("nats_up"), scrape.value("nats_survey_surveyed_count")) == (1, 3)
    assert by_node(scrape, "nats_core_route_count") == on_each(2)
    assert by_node(scrape, "nats_core_account_conn_count", account="SHOP")["n0"] == 2  # the shop, and the surveyor's listener
    assert by_node(scrape, "nats_core_jetstream_cluster_raft_group_size") == on_each(3)
    assert by_node(scrape, "nats_core_jetstream_cluster_raft_group_leader") == {name: name == leader for name in NAMES}
    assert by_node(scrape, "nats_core_jetstream_api_pending") == on_each(0)
    assert by_node(scrape, "nats_core_jetstream_meta_snapshot_pending_entries").keys() == set(NAMES)
    assert sorted(by_node(scrape, "nats_core_jetstream_filestore_reserved_bytes").values()) == [100_000, 100_000, 107_000]
    used, size = (by_node(scrape, f"nats_core_jetstream_filestore_{kind}_bytes") for kind in ("used", "size"))
    assert used == {name: page(tour[name], "/jsz")["storage"] for name in NAMES} and all(0 < used[name] / size[name] < 1 for name in NAMES)

    assert by_node(scrape, "nats_stream_total_messages", stream="ORDERS", stream_leader=leader) == on_each(5)
    assert by_node(scrape, "nats_stream_last_seq", stream="ORDERS") == on_each(nth_seq(5))
    assert by_node(scrape, "nats_consumer_num_ack_pending", consumer_name="billing", consumer_leader=leader) == on_each(1)
    assert by_node(scrape, "nats_consumer_num_pending", consumer_name="billing")[leader] == 3
    assert len({has["raft_group"] for has, _ in scrape.find("nats_consumer_num_pending", consumer_name="billing")}) == 1
    assert scrape.value("nats_core_account_jetstream_stream_count", account="SHOP") == 2


async def test_the_surveyor_follows_a_cluster_through_elections_a_backup_and_the_loss_of_two_nodes(make_server, connect, tmp_path):
    tour = await Tour(make_server, connect).begin()
    await tour.fill()
    await tour.lead_at("n1")
    listeners, port = tmp_path / "listeners", free_port()
    listeners.mkdir()
    (listeners / "shop.json").write_text(json.dumps({"name": "SHOP", "username": "shop", "password": "secret"}))
    surveyor = subprocess.Popen([TOOLS / "nats-surveyor", "-s", tour[0].url(), "--user", "admin", "--password", "secret", "-a", "127.0.0.1", "-p", str(port), "-c", "3",
                                 "--timeout", "30s", "--accounts", "--accounts-detailed", "--gatewayz", "--jsz", "all", "--jetstream", listeners], cwd=tmp_path)

    async def scrape():
        assert surveyor.poll() is None
        try:
            return await asyncio.to_thread(Scrape, SimpleNamespace(monitoring=f"http://127.0.0.1:{port}"))
        except OSError:
            return None

    async def counted(name, **labels):
        return await eventually(scrape, lambda s: s and any(value > 0 for _, value in s.find(f"nats_jetstream_{name}", **labels)), name, pause=0.2)

    async def audited():
        await tour.api("INFO")
        return await scrape()

    try:
        check_cluster(await eventually(audited, lambda s: s and s.find("nats_jetstream_api_audit"), "the surveyor's listener", pause=0.2), tour, "n1")
        await tour.lead_at("n0")
        await counted("stream_leader_elected", stream="ORDERS")
        check_cluster(await counted("consumer_leader_elected", stream="ORDERS"), tour, "n0")

        await tour.fail_messages()
        archive_bytes = await tour.back_up_and_restore("JOBS")
        last = await counted("restore_size_bytes")
        assert [last.value(f"nats_jetstream_{name}", stream="JOBS") for name in ("snapshot_duration_count", "restore_created_count", "restore_size_bytes")] == [1, 1, archive_bytes]
        assert not last.find("nats_jetstream_advisory_parse_errors")

        await tour.lose_quorum()
        await counted("stream_quorum_lost", stream="ORDERS")
        assert (await counted("consumer_quorum_lost", stream="ORDERS")).value("nats_survey_surveyed_count") == 1
    finally:
        surveyor.kill()
        surveyor.wait()
