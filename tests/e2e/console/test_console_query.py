# SPDX-License-Identifier: Apache-2.0
"""The page that runs a query."""
import json
import socket

import pytest
from playwright.sync_api import expect

from console_site import PASSWORD, check_accessibility, run_shown
from steps import MARKUP, expect_text_only, fill, press, produce, rows
from support.harness import until

pytestmark = [pytest.mark.console, pytest.mark.bulk]


def test_a_query_shows_exact_rows_or_why_it_has_none(make_site, visit):
    site = make_site()
    site.cli("station", "add", "sales")
    produce(site, "sales", [*(json.dumps({"shop": shop, "n": n}) for shop, n in ((MARKUP, 2**63), (MARKUP, 1), ("paris", 0.5))), "{}"])
    page = visit(site, "/query?from=sales")
    page.allowed.append("400")
    main = page.get_by_role("main")
    fill(page, {"Select": "n = count(*)\ntotal = sum(payload.n)", "Group by": "payload.shop", "Order by": "total desc", "Since": "24h"})
    press(page, "Run")
    expect(rows(page, "Rows")).to_contain_text([str(2**63 + 1), "paris", "NULL"])
    expect_text_only(page, MARKUP)
    check_accessibility(page)
    assert str(2**63 + 1) in run_shown(site, main)
    with page.expect_download() as saved:
        press(page, "Export JSON")
    assert json.loads(saved.value.path().read_text().splitlines()[0]) == {"key": MARKUP, "n": 2, "total": 2**63 + 1}

    page.reload()
    expect(page.get_by_label("Group by")).to_have_value("payload.shop")
    for select, problem in (("total = summ(1)", "column 9"), ("total = count(*) + 1e400", "cannot be computed")):
        fill(page, {"Select": select})
        press(page, "Run")
        expect(main).to_contain_text(problem)
    page.route("**/query/events", lambda route: None)
    press(page, "Run")
    press(page, "Stop")
    expect(main).to_contain_text("You have stopped it")
    expect(rows(page, "Rows")).to_have_count(0)


def test_the_export_has_the_bytes_of_the_command_for_spreadsheets(make_site, visit):
    site = make_site()
    site.cli("station", "add", "cells")
    produce(site, "cells", [json.dumps({"a": value}) for value in ("=1+1", -5, "-5", " @a", "\t1", "\uff1d1", 'a;"b"', 'a;=1; "@\n\n+', ["a;-1"], "", None, True, {"b": [1, 2]}, 2**70, "007", "1" * 16, "12")])
    page = visit(site, "/query?from=cells")
    fill(page, {"Select": "a = payload.a"})
    press(page, "Run")
    with page.expect_download() as saved:
        press(page, "Export CSV")
    exported = saved.value.path().read_text()
    assert exported.startswith("\ufeffa\n'=1+1\n-5\n'-5\n") and exported.endswith(f"\n{2**70}\n'007\n'{'1' * 16}\n12\n")
    assert exported == site.cli("query", "cells", "--select", "a = payload.a", "--spreadsheet")
    expect(page.locator(".toasts")).to_contain_text("numbers of more than 15 digits")

    page.goto(f"{site.base}#/stations")
    page.goto(f"{site.base}#/query?from=cells&select=a%20%3D%20payload.a&limit=2")
    press(page, "Run")
    with page.expect_download() as saved:
        press(page, "Export CSV")
    assert (saved.value.suggested_filename, saved.value.path().read_text()) == ("query-partial.csv", "a\n'=1+1\n-5\n")
    expect(page.locator(".toasts")).to_contain_text("Only a part: exported 2 rows")


def test_replaced_bytes_and_too_many_rows_are_reported(make_site, visit):
    site = make_site()
    site.cli("station", "add", "images")
    with socket.create_connection(("127.0.0.1", site.server.port), timeout=30) as client:
        client.sendall(f'CONNECT {{"user":"root","pass":"{PASSWORD}"}}\r\n'.encode() + b"PUB images$1.final 2\r\n\xff\xfe\r\n")
        until(lambda: site.api("GET", "stations/images")["messages"], "the message")
    page = visit(site, "/query?from=images&select=p%20%3D%20payload&limit=10001")
    press(page, "Run")
    expect(page.get_by_role("main")).to_contain_text("at most 10,000 rows")
    fill(page, {"Most rows": "10000"})
    press(page, "Run")
    expect(page.get_by_role("main")).to_contain_text("Some values are not text")
    with page.expect_download():
        press(page, "Export JSON")
    expect(page.locator(".toasts")).to_contain_text("Each byte that is not text")
