# SPDX-License-Identifier: Apache-2.0
"""What holds on every page: logins, rights, users' text, proxies, failures of the server, the keyboard, and narrow screens."""
import asyncio
import concurrent.futures
import contextlib
import http.client
import http.server
import re
import ssl
import subprocess
import threading
import types
from urllib.parse import quote, urlparse

import nats
import pytest
from playwright.sync_api import expect

from console_site import Site, check_accessibility, settled, web_config
from shop import PASSWORD
from support import harness
from support.replicas import Nodes
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from test_full_disk import MIB


def click(place, name):
    place.get_by_role("button", name=name, exact=True).click()


def log_in(page, user, password=PASSWORD):
    page.get_by_label("User", exact=True).fill(user)
    page.get_by_label("Password").fill(password)
    page.keyboard.press("Enter")


def navigation(page):
    return page.get_by_role("navigation", name="Main").get_by_role("link")


def test_login_leads_to_the_linked_page_and_ends_with_its_user(demo, visit):
    demo.cli("user", "add", "guest", "--read", "emails", input=PASSWORD)
    page = visit(demo, "/stations/emails/messages?seq=2", user=None)
    check_accessibility(page)
    assert not page.problems
    page.allowed.append("status of 401")
    log_in(page, "guest", "a wrong password")
    expect(page.get_by_role("alert")).to_be_visible()
    log_in(page, "guest")
    expect(page.get_by_role("heading", name="Message 2")).to_be_visible()

    demo.cli("user", "rm", "guest", "--yes")
    expect(page.get_by_text("Your login has ended")).to_be_visible()
    expect(page.locator("body")).not_to_contain_text("emails")
    log_in(page, "root")
    expect(page.get_by_role("heading", name="Message 2")).to_be_visible()
    click(page, "Log out")
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()
    page.reload()
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def test_user_with_one_readable_station_sees_nothing_of_the_others(demo, visit):
    page = visit(demo, None, user="reader")
    answers = []
    page.on("requestfinished", lambda request: "api/v1" in request.url and answers.append(request))
    page.goto(demo.base)
    settled(page)
    offered = [link.get_attribute("href") for link in navigation(page).all()]
    assert "#/stations" in offered and not {"#/users", "#/subjects", "#/audit", "#/alerts", "#/schemas"} & set(offered)
    for route in [*offered, "#/stations/orders", "#/stations/orders/settings", "#/stations/orders/messages?partition=1&seq=1&live=1"]:
        page.goto(demo.base + route)
        page.evaluate("() => new Promise(requestAnimationFrame)")
        expect(settled(page).get_by_role("button", name=re.compile("^(Create|Produce|Purge|Remove|Change|More actions)"))).to_have_count(0)
    expect(page.get_by_role("group", name="Payload")).to_contain_text("customer")
    page.keyboard.press("Control+k")
    expect(page.get_by_role("listbox").get_by_role("option").first).to_contain_text("orders")
    received = "".join(request.response().text() for request in list(answers))
    assert "orders" in received and not re.findall("payments|shipments|emails|failed-orders|CLICKS|invoices", received)

    page.goto(f"{demo.base}#/subjects")
    expect(page.get_by_text("You do not have permission to open this page")).to_be_visible()
    assert not page.problems
    page.allowed.append("status of 403")
    page.goto(f"{demo.base}#/stations/payments")
    expect(page.get_by_text("You do not have permission")).to_be_visible()


def test_markup_stays_text_and_hidden_characters_are_shown(demo, visit):
    name, subject = "<svg&onload=alert(1)#?%41'\"", "markup.<b>bold</b>"
    payload = "</pre><img src=x onerror=alert(2)><script>alert(3)</script>\u202egnp.exe\x1b[31m"

    async def store():
        nc = await nats.connect(demo.url, name="<i>producer</i>")
        await nc.jetstream(timeout=60).add_stream(name=name, subjects=["markup.>"])
        await nc.jetstream(timeout=60).publish(subject, b"<b>first</b>")
        await nc.close()

    with concurrent.futures.ThreadPoolExecutor() as thread:
        thread.submit(asyncio.run, store()).result()
    demo.cli("request", subject, payload, "--header", "<u>Name</u>:<a href=//x>link</a>", "--header", "Thebes-Key:<s>key</s>")
    page = visit(demo, None)
    assert "script-src 'self'" in page.goto(f"{demo.base}#/stations?search={quote('<svg')}").headers["content-security-policy"]
    injected = page.locator("main :is(img, script, b, i, u, s, [onload], a[href='//x'])")
    page.get_by_role("link", name=name).click()
    expect(page.locator("h1")).to_have_text(name)
    expect(page.locator(".sources")).to_contain_text("<i>producer</i>")
    expect(page.locator(".message-row").last).to_contain_text("<b>first</b>")
    expect(injected).to_have_count(0)
    page.locator(".message-row").first.click()
    expect(page.get_by_role("group", name="Payload")).to_have_text(payload.replace("\u202e", "⟨U+202E⟩").replace("\x1b", "⟨U+001B⟩"))
    for text in (subject, "<u>Name</u>", "<a href=//x>link</a>", "<s>key</s>"):
        expect(page.locator(".message-detail")).to_contain_text(text)
    expect(injected).to_have_count(0)
    page.close()
    demo.api("DELETE", f"stations/{quote(name, safe='')}?accept_loss=true")


@contextlib.contextmanager
def https_proxy(site, prefix, directory):
    """Serves the site with TLS below a path prefix, and nothing else."""
    class Forward(http.server.BaseHTTPRequestHandler):
        def forward(self):
            if not self.path.startswith(prefix):
                return self.send_error(404)
            with contextlib.closing(http.client.HTTPConnection(urlparse(site.base).netloc)) as upstream, contextlib.suppress(OSError):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                upstream.request(self.command, self.path[len(prefix) - 1:], body or None, {**self.headers, "X-Forwarded-Proto": "https"})
                answer = upstream.getresponse()
                self.send_response_only(answer.status)
                for name, value in answer.getheaders():
                    if name.lower() not in ("transfer-encoding", "connection"):
                        self.send_header(name, value)
                self.end_headers()
                while chunk := answer.read1():
                    self.wfile.write(chunk)

        do_GET = do_POST = forward

    pem = directory / "proxy.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=proxy",
                    "-keyout", pem, "-out", pem], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Forward) as proxy:
        proxy.socket = tls.wrap_socket(proxy.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield types.SimpleNamespace(base=f"https://127.0.0.1:{proxy.server_port}{prefix}", has_users=True)
        finally:
            proxy.shutdown()


def test_live_data_works_behind_https_and_a_path_prefix(demo, visit, tmp_path):
    demo.cli("station", "add", "proxied")
    with https_proxy(demo, "/tools/broker/", tmp_path) as proxy:
        page = visit(proxy, "/stations/proxied/messages?live=1", user=None, ignore_https_errors=True)
        log_in(page, "root")
        expect(page.get_by_text("Live", exact=True)).to_be_visible()
        demo.cli("produce", "proxied", "through the proxy")
        expect(page.get_by_role("table", name="Messages")).to_contain_text("through the proxy")
        click(page, "Connect")
        expect(page.get_by_role("dialog")).to_contain_text(f"{proxy.base}api/v1/stations/proxied/messages")
        page.close()


def test_first_page_is_small_and_a_hidden_tab_makes_no_requests(demo, visit):
    page = visit(demo)
    expect(settled(page).locator(".node-row")).to_be_visible()
    assert 0 < page.evaluate("performance.getEntries().reduce((sum, entry) => sum + (entry.transferSize ?? 0), 0)") < 300_000

    page.clock.install()
    page.reload()
    settled(page)
    hide = """(hidden) => {
        Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    }"""
    page.evaluate(hide, True)
    page.evaluate("() => { const { fetch } = window; window.asked = []; window.fetch = (url, how) => (asked.push(url), fetch(url, how)); }")
    page.clock.run_for(20_000)
    assert not [url for url in page.evaluate("asked") if "overview" in url or "login" in url]
    with page.expect_request(re.compile("api/v1/overview")):
        page.evaluate(hide, False)


def test_banner_reports_a_lost_connection_until_the_server_is_back(make_site, visit):
    site = make_site()
    site.cli("station", "add", "jobs")
    page = visit(site, "/stations/jobs/messages?live=1")
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    page.allowed.append("net::ERR_|status of 503")  # the port opens before the store is ready
    site.server.kill()
    expect(page.locator(".banner")).to_contain_text(re.compile("The server does not answer.*As of"))
    expect(page.locator("h1")).to_have_text("jobs")
    site.server.start()
    site.cli("produce", "jobs", "after the restart")
    expect(page.get_by_role("table", name="Messages")).to_contain_text("after the restart")
    expect(page.locator(".banner")).to_have_count(0)


@pytest.mark.bulk
@pytest.mark.store_files
def test_console_works_on_a_full_disk(on_tmpfs, visit):
    config = on_tmpfs.directory / "server.conf"
    config.write_text(f"{config.read_text()}\n{web_config()}")
    site = Site(on_tmpfs.again())
    site.cli("station", "add", "logs", "--no-protect")
    site.cli("produce", "logs", "stored in time")
    site.cli("queue", "add", "mails", "--no-protect")
    site.cli("job", "add", "mails", "added in time")
    on_tmpfs.leave_free(128 * MIB)  # between the two thresholds of docs/operate/storage.md
    harness.until(lambda: site.api("GET", "cluster")["disk_full"], "a full disk", pause=0.1)

    page = visit(site, "/", user=None)
    log_in(page, "root")
    expect(page.locator(".banner").first).to_contain_text("The disk is full")
    check_accessibility(page)
    page.get_by_role("link", name="logs", exact=True).click()
    expect(page.locator(".message-row")).to_contain_text("stored in time")
    page.allowed.append("status of 507")
    click(page, "Produce")
    click(page.get_by_role("dialog"), "Produce")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_be_visible()
    click(page, "Cancel")
    click(page, "More actions")
    click(page, "Purge messages")
    click(page, "Purge")
    expect(page.get_by_role("link", name="Messages 0")).to_be_visible()

    page.goto(f"{site.base}#/queues/mails/jobs")
    expect(page.get_by_role("table", name="Jobs")).to_contain_text("added in time")
    click(page, "Add job")
    click(page, "Add the job")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_be_visible()
    click(page.get_by_role("dialog"), "Cancel")
    click(page, "More actions")
    click(page, "Purge jobs")
    click(page, "Purge")
    expect(page.get_by_text("No jobs", exact=True)).to_be_visible()
    on_tmpfs.leave_free(900 * MIB)
    expect(page.locator(".banner")).to_have_count(0)


@pytest.mark.bulk
def test_console_goes_on_while_a_peer_of_its_node_is_killed(make_server, visit):
    nodes = Nodes(lambda config, **options: make_server(config=config + web_config(), **options)).start()
    site = Site(nodes["n0"])
    page = visit(site, "/stations")
    click(page, "Create station")
    page.get_by_label("Name", exact=True).fill("orders")
    click(page, "Create")
    expect(page.locator(".page-header")).to_contain_text("3 replicas")
    site.cli("produce", "orders", "before")
    if site.api("GET", "stations/orders")["partitions"][0]["leader"] != "n1":
        site.cli("cluster", "step-down", "orders", "n1")
    page.goto(f"{site.base}#/stations/orders/messages?live=1")
    expect(page.get_by_text("Live", exact=True)).to_be_visible()

    page.allowed.append("status of 50[34]")  # while the station has no leader
    nodes["n1"].kill()
    expect(page.locator(".banner").first).to_contain_text("1 node of 3 is down: n1")
    harness.until(lambda: site.api("GET", "stations")["stations"][0]["status"] == "ok", "a new leader", pause=0.1)
    site.cli("produce", "orders", "after")
    expect(page.get_by_role("table", name="Messages").locator(".preview")).to_have_text(["after", "before"])
    click(page, "Produce")
    page.get_by_label("Payload", exact=True).fill("from the console")
    click(page.get_by_role("dialog"), "Produce")
    expect(page.get_by_text("Stored as message 3")).to_be_visible()
    navigation(page).first.click()
    expect(page.locator(".node-row", has_text="n1")).to_contain_text("Down")
    nodes["n1"].start()
    expect(page.locator(".banner")).to_have_count(0)


@pytest.mark.costly
def test_pages_of_a_station_show_the_partitions_that_have_a_leader(make_server, visit):
    nodes = Nodes(lambda config, **options: make_server(config=config + web_config(), **options)).start()
    site = Site(nodes[0])
    site.cli("station", "add", "orders", "--partitions", "3", "--replicas", "1", "--dead-letters", "failed", "--group", "billing")
    for partition in 1, 2, 3:
        site.api("POST", f"stations/orders/messages?partition={partition}", f"order {partition}".encode())
    victim = nodes[site.api("GET", "stations/orders")["partitions"][0]["leader"]]
    victim.kill()
    nodes.ready(nodes.others(victim))  # the victim may have led the catalogue too
    page = visit(Site(nodes.others(victim)[0]), "/stations/orders")
    base = page.url.partition("#")[0]
    for route, text in ("", "order 3"), ("/messages", "order 3"), ("/dead-letters", "No dead letters"), ("/settings", "orders$3"):
        page.goto(f"{base}#/stations/orders{route}")
        expect(page.locator("main")).to_contain_text(text)
        expect(page.locator("main")).to_contain_text("No leader: partition 1 of orders")
    page.goto(f"{base}#/stations/orders/groups/billing")
    expect(page.get_by_role("table", name="Partitions")).to_contain_text("No leader")
    expect(page.locator("main")).to_contain_text("(stream orders$1) has no leader")


def test_keyboard_alone_reaches_pages_menus_and_dialogs(demo, visit):
    page = settled(visit(demo, "/stations"))
    keys = page.keyboard
    keys.press("Tab")
    expect(page.get_by_role("link", name="Skip to the content")).to_be_in_viewport()
    keys.press("Enter")
    keys.press("Tab")
    opener = page.get_by_role("button", name="Create station")
    expect(opener).to_be_focused()
    keys.press("Enter")
    expect(page.get_by_label("Name", exact=True)).to_be_focused()
    keys.press("Escape")
    expect(opener).to_be_focused()
    keys.press("/")
    expect(page.get_by_label("Search by name")).to_be_focused()

    keys.press("Control+k")
    expect(page.get_by_role("combobox", name="Object or page")).to_be_focused()
    check_accessibility(page)
    keys.type("shipm")
    keys.press("Enter")
    expect(page.locator("h1")).to_have_text("shipments")
    expect(page.get_by_role("main")).to_be_focused()
    expect(page).to_have_title("shipments · Thebes")
    expect(page.get_by_role("button", name="Pause")).to_be_visible()
    for key in ["Tab"] * 5 + ["Enter", "ArrowDown", "ArrowDown", "Enter"]:
        keys.press(key)
    expect(page.get_by_role("dialog", name="Purge shipments?").get_by_role("button", name="Cancel")).to_be_focused()
    keys.press("Enter")
    expect(page.get_by_role("button", name="More actions")).to_be_focused()


def test_theme_follows_the_system_until_the_user_chooses(demo, visit):
    page = visit(demo, "/no/such/page", dark=True)
    expect(page.get_by_text("The console has no such page")).to_be_visible()
    body = page.locator("body")
    dark = body.evaluate("(element) => getComputedStyle(element).backgroundColor")
    click(page, "Light theme")
    expect(body).not_to_have_css("background-color", dark)
    page.reload()
    expect(settled(page).locator("body")).not_to_have_css("background-color", dark)
    click(page, "Theme of the system")
    expect(body).to_have_css("background-color", dark)


def test_narrow_screen_has_a_menu_and_nothing_sticks_out(demo, visit):
    page = settled(visit(demo, "/", narrow=True))
    expect(navigation(page)).to_have_count(0)
    click(page, "Menu")
    check_accessibility(page)
    navigation(page).get_by_text("Stations").click()
    expect(page.locator("h1")).to_have_text("Stations")
    for route in ["/", "/start?station=emails", "/stations", "/subjects", "/stations/orders", "/stations/orders/settings",
                  "/stations/orders/messages?partition=1&seq=1"]:
        page.goto(f"{demo.base}#{route}")
        page.evaluate("() => new Promise(requestAnimationFrame)")
        assert settled(page).evaluate("document.documentElement.scrollWidth <= innerWidth"), route
    expect(page.get_by_role("group", name="Payload")).to_be_in_viewport()
    page.goto(f"{demo.base}#/queues/shipments")
    expect(page.get_by_role("navigation", name="Queue").get_by_role("link", name="Settings")).to_be_in_viewport(ratio=1)


@pytest.mark.bulk
def test_server_without_jetstream_offers_subjects(make_site, visit):
    page = visit(make_site(users=False, jetstream=False))
    expect(page.get_by_text("This server stores no messages")).to_be_visible()
    navigation(page).get_by_text("Subjects").click()
    expect(page.get_by_role("button", name="Publish")).to_be_visible()
