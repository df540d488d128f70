# SPDX-License-Identifier: Apache-2.0
"""The console's page of MQTT sessions."""
import socket
from urllib.parse import urlparse

from playwright.sync_api import expect

from console_site import Site, check_accessibility
from steps import rows

CONNECT = b"\x10\x12\x00\x04MQTT\x04\x00\x00\x00\x00\x06sensor"


def test_page_lists_and_ends_sessions(make_server, visit):
    server = make_server(config='web { listen: "127.0.0.1:-1" }, mqtt { listen: "127.0.0.1:-1" }, journal { slot_size: 1MB, slot_count: 4 }', jetstream=True)
    with socket.create_connection(("127.0.0.1", urlparse(server.mqtt).port), timeout=60) as s:
        s.sendall(CONNECT)
        assert s.recv(4) == b"\x20\x02\x00\x00"
        page = visit(Site(server, users=False), "/clients")
        expect(rows(page, "Clients").filter(has_text="sensor")).to_contain_text("MQTT 3.1.1")
        page.get_by_role("link", name="MQTT sessions").click()
        expect(rows(page, "MQTT sessions")).to_contain_text("sensor")
        check_accessibility(page)
        page.get_by_role("button", name="End session").click()
        page.get_by_role("dialog").get_by_role("button", name="End session").click()
        assert s.recv(4) == b""
    expect(page.get_by_text("No MQTT sessions")).to_be_visible()
