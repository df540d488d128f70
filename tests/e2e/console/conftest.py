# SPDX-License-Identifier: Apache-2.0
"""Fixtures of the tests that drive the console in a browser."""
import contextlib
from pathlib import Path

import pytest

import shop
from console_site import Site, open_browser, open_page, unexpected, web_config
from support import harness

FOLDER = Path(__file__).parent
running = contextlib.ExitStack()
browsers = []


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Gives the tests of this folder their marks, and one process, so that they share the browser and the server."""
    for item in items:
        if item.path.parent == FOLDER:
            for mark in (pytest.mark.console, pytest.mark.costly, pytest.mark.thebes, pytest.mark.xdist_group("console")):
                item.add_marker(mark)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(nextitem):
    """Ends Playwright before a test of another folder, whose event loop cannot run beside Playwright's."""
    try:
        return (yield)
    finally:
        if not nextitem or nextitem.path.parent != FOLDER:
            browsers.clear()
            running.close()


@pytest.fixture
def browser():
    if not browsers:
        browsers.append(running.enter_context(open_browser()))
    return browsers[0]


@pytest.fixture(scope="session")
def demo(tmp_path_factory):
    """A server with the data and the clients of shop.py, and the user `reader`, who reads only `orders`. Tests add stations of their own."""
    server = harness.Server(tmp_path_factory.mktemp("demo"), config=web_config() + 'max_payload: 2MB, outbound_allow: ["127.0.0.1"]', jetstream=True).start()
    try:
        site = Site(server)
        shop.fill(site.url)
        site.cli("user", "add", "reader", "--read", "orders", input=shop.PASSWORD)
        with shop.Clients(site.url):
            yield site
    finally:
        server.end()
    assert "runtime error:" not in server.log_text() and "ERROR: AddressSanitizer" not in server.log_text(), server.log_text()[-5000:]


@pytest.fixture
def make_site(make_server):
    """make_site(users=True, config=""): starts an empty server with the console."""
    def make(users=True, config="", jetstream=True, **options):
        return Site(make_server(config=web_config(users) + config, jetstream=jetstream, **options), users)

    return make


@pytest.fixture
def visit(browser):
    """visit(site, route, user="root", dark=False, narrow=False): opens a page of the console; `user=None` does not log in. The test fails
    after an error in the browser's log or a request to another host, unless a pattern in `page.allowed` matches it.
    `watch_answers` describes the one exception."""
    pages = []

    def open_one(site, route="/", user="root", **options):
        pages.append(open_page(browser, site.base, route, user if site.has_users else None, **options))
        return pages[-1]

    yield open_one
    problems = [problem for page in pages for problem in unexpected(page)]
    for page in pages:
        page.context.close()
    assert not problems, "\n".join(problems)
