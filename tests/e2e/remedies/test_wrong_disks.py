# SPDX-License-Identifier: Apache-2.0
"""A store that is deleted, moved, an older copy or on the wrong file system never looks healthy."""
import contextlib
import os
import shutil
import signal
import subprocess

import pytest

from remedies.remedy_sites import payloads, procedure, remedy
from support.harness import until
from support.replicas import trouble, wipe

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@contextlib.contextmanager
def paused(node):
    """Keeps the server from creating files in a folder that is half removed or half copied."""
    node.process.send_signal(signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def awaits_end(node, words):
    until(lambda: not node.is_running(), "the end of the server", 60)
    assert node.process.returncode == 1 and words in node.log_text()


@procedure("recovery.md", "Files deleted under a running server")
def test_a_node_whose_store_is_deleted_stops_and_is_refilled(make_site):
    site = make_site(3)
    jobs = site.station("jobs", "--replicas 3")
    node = site.holders("jobs$1")[0]
    site.avoid(node)
    with paused(node):
        wipe(node)
    awaits_end(node, "start this node with an empty store")
    site.info("jobs$1")
    jobs += site.produce("jobs", payloads(2, 6))

    shutil.rmtree(node.store, ignore_errors=True)
    node.start()
    site.awaits_health()
    site.serves("jobs", jobs)


@pytest.mark.parametrize("folder", ["store", "fast"])
def test_a_server_stops_when_its_folder_is_replaced_by_a_copy(make_site, tmp_path, folder):
    (tmp_path / "fast").mkdir()
    site = make_site(1, f'journal {{ dir: "{tmp_path}/fast" }}')
    (node,), jobs = site.nodes, site.station("jobs")
    path, moved = node.store if folder == "store" else tmp_path / "fast", tmp_path / "moved"
    with paused(node):
        path.rename(moved)
        shutil.copytree(moved, path)
    awaits_end(node, "was moved, unmounted or mounted over")

    shutil.rmtree(path)
    path.symlink_to(moved)
    site.url = node.start().url()
    site.serves("jobs", jobs)


def put_store(node, store):
    node.kill()
    wipe(node)
    shutil.copytree(store, node.store)
    node.start()


@remedy("stream_damaged")
@pytest.mark.parametrize("way", ["newest store", "accepted loss"])
def test_the_only_replica_on_an_older_copy_is_read_only(make_site, tmp_path, way):
    site = make_site(3)
    jobs = site.station("jobs", "--queue --replicas 1")
    safe = site.station("safe", "--replicas 3")
    (node,) = site.holders("jobs$1")
    site.avoid(node)
    assert node.stop() == 0
    shutil.copytree(node.store, tmp_path / "older")
    site.cluster.ready([node.start()])
    later = site.produce("jobs", payloads(3, 6))
    assert node.stop() == 0
    shutil.copytree(node.store, tmp_path / "newest")

    put_store(node, tmp_path / "older")
    site.awaits_finding("stream_damaged", having="older copy")
    site.holders("safe$1")
    # A leader steps down for a follower that has forgotten entries, and the command needs the catalogue.
    until(lambda: "the catalogue of streams: has caught up" in node.log_text(), "the catalogue's election")
    for line in payloads(30, 6):  # the copy gets further than the newest store
        safe += site.produce("safe", [line])
    node.kill()
    node.start()
    site.info("jobs$1")
    advice = site.awaits_finding("stream_damaged", having="older copy")["remedy"]
    until(lambda: all(words in (trouble(node) or "") for words in ("jobs$1", "older copy")), "the stream in /healthz")
    site.run("thebes produce jobs refused", code=1)

    if way == "newest store":
        assert "stop the node and put that back" in advice
        put_store(node, tmp_path / "newest")
        jobs += later
    else:
        with site.obeys(advice) as step:
            assert "unknown number of messages after sequence 5" in step("thebes station recover jobs", code=1)
            step("thebes station recover jobs --accept-loss")
        assert node.stop() == 0
        node.start()
    site.cluster.ready()
    site.awaits_health()
    site.serves("jobs", jobs)
    site.serves("safe", safe)
    assert (site.info("jobs$1")["state"]["last_seq"] == 9) == (way == "newest store")


@pytest.fixture
def layer(tmp_path):
    """An overlay, like the root of a container."""
    lower, upper, work, merged = folders = [tmp_path / name for name in ("lower", "upper", "work", "merged")]
    for folder in folders:
        folder.mkdir()
    options = f"lowerdir={lower},upperdir={upper},workdir={work}"
    if subprocess.run(["mount", "-t", "overlay", "-o", options, "overlay", merged], capture_output=True).returncode:
        pytest.skip("this user cannot mount an overlay")
    yield merged
    subprocess.run(["umount", "--lazy", merged], check=True)


@remedy("unsafe_file_system")
def test_a_store_in_a_containers_layer_is_moved_to_a_volume(make_site, layer, tmp_path):
    def layers():
        return [f for f in site.doctor()["findings"] if f["details"].get("file_system") == "overlayfs"]

    site = make_site()
    (node,), jobs = site.nodes, site.station("jobs")
    if layers():
        pytest.skip("the tests themselves run in an overlay")
    assert node.stop() == 0
    shutil.move(node.store, layer / "store")
    node.store.symlink_to(layer / "store")
    site.url = node.start().url()
    (found,) = layers()
    assert f"stop the node and move {node.store} to a volume" in found["remedy"]

    assert node.stop() == 0
    node.store.unlink()
    shutil.move(layer / "store", node.store)
    site.url = node.start().url()
    assert not layers()
    site.serves("jobs", jobs)
