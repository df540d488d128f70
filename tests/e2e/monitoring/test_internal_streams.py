# SPDX-License-Identifier: Apache-2.0
"""The inboxes of flows and the store of MQTT are neither stations nor traffic, in any view."""
import json
import re
import urllib.request

import pytest

from mqtt.mqtt_wire import Client, port_config
from support.harness import nth_seq, until
from support.web_client import WEB, Web
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CONFIG = port_config() + """http: "127.0.0.1:-1", journal { slot_size: 1MB, slot_count: 4 }, max_payload: 64KB, history { interval: "100ms" }
    authorization { users: [{user: root, password: p}, {user: fenced, password: p, permissions: {publish: {deny: "secret"}}}] }
    accounts { SYS { users: [{user: admin, password: p}] } }, system_account: SYS"""
INTERNAL = {"flow~sums", "mqtt~store"}
PASSWORD = "long-enough"


@pytest.fixture
def root(make_server):
    """Two stations have 3 messages and 1 result. A flow aggregates, and a device has a session and a retained message."""
    root = Admin(make_server(*WEB, config=CONFIG, jetstream=True), "root", "p")
    for name in ("orders", "sums"):
        root("station", "add", name)
    root("user", "add", "app", input=PASSWORD)
    root.produce("orders", range(3))
    root("flow", "add", "sums", "--from", "orders", "--select", "n = count(*)", "--window", "none", "--to", "sums")
    device = Client(root.server)
    device.connect(user="root", password="p")
    device.publish("state", b"on", retain=True)
    device.disconnect()
    until(lambda: root.info("sums$1")["state"]["messages"] == 1, "the result", pause=0.05)
    return root


def test_lists_and_counts_leave_them_out(root):
    web = Web(root.server, "root", "p")
    for words in (("station", "ls"), ("group", "ls"), ("export",)):
        for user in (root, Admin(root.server, "app", PASSWORD), Admin(root.server, "fenced", "p")):
            assert not re.search(r"^\s*(flow|mqtt)~", user.run(*words)[1], re.M), words
    assert [json.loads(line)["station"] for line in root("station", "ls", "--json").splitlines()] == ["orders", "sums"]
    for path in ("stations", "map"):
        page = web.get(f"/api/v1/{path}").json
        assert ({row["station"] for row in page["stations"]}, page["total"], page["is_complete"]) == ({"orders", "sums"}, 2, True)
    assert [row["station"] for row in web.get("/api/v1/groups").json["groups"]] == ["orders"]
    overview, stored = web.get("/api/v1/overview").json, nth_seq(3) + nth_seq(1)  # the last sequences
    assert {"stations": 2, "messages": 4, "stored": stored, "groups": 1, "delivered": 3}.items() <= overview["totals"].items()
    assert {row["station"] for row in overview["busiest"]} == {"orders", "sums"}
    (tenant,) = [row for row in Admin(root.server, "admin", "p").api("THEBES.CLUSTER.ACCOUNTS")["accounts"] if row["name"] == "$G"]
    assert (tenant["streams"], tenant["measured_streams"], tenant["messages"]) == (2, 2, 4)

    def last_step():
        steps = [series["figures"] for series in web.get("/api/v1/history", params={"since": "5s"}).json["series"]]
        return [step for figures in steps for step in zip(figures.get("partitions", []), figures.get("messages", [])) if step[0]][-1:]
    until(lambda: last_step() == [(2, 4)], "the history of the account", pause=0.05)

    with urllib.request.urlopen(f"{root.server.monitoring}/metrics", timeout=30) as page:
        metrics = page.read().decode()
    assert "\nthebes_stations 2\n" in metrics and "\nthebes_internal_streams 2\n" in metrics
    assert sum(map(int, re.findall(r"^thebes_stream_stored_total\S* (\d+)", metrics, re.M))) == stored
    assert set(re.findall(r'^thebes_stream_bytes.*stream="(.*)",internal="true"', metrics, re.M)) == INTERNAL
    assert all(root.info(stream)["state"]["last_seq"] >= nth_seq(1) for stream in INTERNAL)


def test_they_are_found_with_the_replicas_by_name_and_on_request(root):
    web = Web(root.server, "root", "p")
    assert {row["station"] for row in web.get("/api/v1/stations", params={"kind": "internal"}).json["stations"]} == INTERNAL
    assert {row["stream"] for row in root.api("THEBES.CLUSTER.INVENTORY", {"view": "streams"})["streams"] if row.get("is_internal")} == INTERNAL
    assert INTERNAL < set(root.api("STREAM.NAMES")["streams"]) and "mqtt~store" in root("station", "info", "mqtt~store")
    assert "mqtt~store" not in Admin(root.server, "app", PASSWORD).api("STREAM.NAMES")["streams"]
    root("user", "add", "reader", "--read", "other", input=PASSWORD)
    assert not INTERNAL & set(Admin(root.server, "reader", PASSWORD).api("STREAM.NAMES")["streams"])


def test_the_dead_letters_of_an_inbox_are_counted_and_listed(root):
    web = Web(root.server, "root", "p")
    assert "error" not in root.api("STREAM.UPDATE.sums$1", root.info("sums$1")["config"] | {"max_msg_size": 1, "thebes_accept_loss": True})
    root.produce("orders", [3])
    until(lambda: web.get("/api/v1/overview").json["totals"]["dead_letters"] == 1, "the dead letter", pause=0.05)
    for path in ("stations", "groups"):
        assert web.get(f"/api/v1/{path}", params={"sort": "dead_letters", "order": "desc"}).json[path][0]["station"] == "flow~sums"


@pytest.mark.parametrize("login, saved", [(("app", PASSWORD), 2), (("fenced", "p"), 2), (("root", "p"), 4)])
def test_only_the_backup_of_a_management_user_has_them(root, make_server, tmp_path, login, saved):
    assert Admin(root.server, *login).json("backup", tmp_path / "backup")["streams"] == saved
    other = make_server(config=CONFIG, jetstream=True)
    if login[0] == "app":
        Admin(other, "root", "p")("user", "add", "app", input=PASSWORD)
    Admin(other, *login)("restore", tmp_path / "backup")
    assert len(Admin(other, "root", "p").api("STREAM.NAMES")["streams"]) == saved
