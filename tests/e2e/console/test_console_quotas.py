# SPDX-License-Identifier: Apache-2.0
"""The console's page for quotas, and slowed connections in its list of clients."""
import socket

import pytest
from playwright.sync_api import expect

from console_site import PASSWORD, check_accessibility
from steps import choose, fill, press, rows, submit


@pytest.mark.bulk
def test_quota_is_added_shows_its_slowed_client_and_is_removed(make_site, visit, tmp_path):
    users = ", ".join(f'{{ user: {name}, password: "{PASSWORD}" }}' for name in ("root", "importer"))
    site = make_site(users=False, config=f"authorization {{ users: [{users}], max_bytes_per_sec: 64MB }}")
    site.has_users = True
    page = visit(site, "/quotas")
    press(page, "New quota")
    submit(page, "Create", {"User": "importer", "Messages a second": "1"}, "thebes quota set importer --msgs-per-sec 1")
    press(page, "New quota")
    page.allowed.append("409")
    fill(page.get_by_role("dialog"), {"User": "importer", "Bytes a second": "2MiB"})
    press(page.get_by_role("dialog"), "Create")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("The quota of importer exists already.")
    press(page.get_by_role("dialog"), "Cancel")
    assert site.api("GET", "quotas")["quotas"][1]["msgs_per_sec"] == 1

    with socket.create_connection(("127.0.0.1", site.server.port), timeout=30) as importer:
        importer.sendall(f'CONNECT {{"verbose":false,"name":"nightly","user":"importer","pass":"{PASSWORD}"}}\r\n'.encode() + b"PUB a 0\r\n\r\n" * 3600)
        expect(rows(page, "Quotas")).to_contain_text(["Configuration file", "1 slowed"])
        check_accessibility(page)
        page.screenshot(path=tmp_path / "quotas.png")
        page.get_by_role("link", name="1 slowed").click()
        expect(rows(page, "Clients")).to_contain_text(["by the quota of its user"])
        page.screenshot(path=tmp_path / "clients.png")

    page.go_back()
    choose(page, "Actions for the quota of user importer", "Change")
    page.screenshot(path=tmp_path / "change.png")
    submit(page, "Save", {"Messages a second": "", "Bytes a second": "1MiB"}, "thebes quota set importer --msgs-per-sec 0 --bytes-per-sec 1MiB")
    assert site.api("GET", "quotas")["quotas"][1].items() >= {"user": "importer", "bytes_per_sec": 2**20}.items()
    expect(rows(page, "Quotas").last).to_contain_text("No limit")  # before that, the dialog would have the old rates
    for refuses, option, word in ((True, "--refuse", "Refuses"), (False, "--no-refuse", "Slows")):
        choose(page, "Actions for the quota of user importer", "Change")
        page.get_by_label("Refuse messages above it").set_checked(refuses)
        submit(page, "Save", command=f"thebes quota set importer --msgs-per-sec 0 --bytes-per-sec 1MiB {option}")
        expect(rows(page, "Quotas").last).to_contain_text(word)
    choose(page, "Actions for the quota of user importer", "Remove")
    submit(page, "Remove", command="thebes quota rm importer")
    expect(rows(page, "Quotas")).to_have_count(1)
