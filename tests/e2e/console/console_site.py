# SPDX-License-Identifier: Apache-2.0
"""A server with its console, and a browser that visits it."""
import base64
import contextlib
import json
import os
import platform
import re
import shutil
import subprocess
import urllib.error
import urllib.request

import pytest
from playwright.sync_api import expect, sync_playwright

from shop import PASSWORD
from support import harness
from support.cli_run import good, thebes

WAIT_MS = 60_000
USERS = f'authorization {{ users: [{{ user: root, password: "{PASSWORD}" }}] }}'
STATUS_LINE = "Failed to load resource: the server responded with a status of"
STATUSES_OF_CHANGE = (404, 409)  # the object was removed or has changed; a test that ends a session allows its 401 itself
AXE = harness.BUILD / "e2e-console" / "node_modules" / "axe-core" / "axe.min.js"
# Without these Chromium contacts its maker's servers.
BROWSER_FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
                 "--disable-sync"]

expect.set_options(timeout=WAIT_MS)


def web_config(users=True):
    """Returns settings for the console on a free port, which stays the same after a restart."""
    return f'web {{ listen: "127.0.0.1:{harness.free_port()}" }}\n{USERS if users else ""}\n'


class Site:
    """A running server that serves the console. If it has users, requests and commands are those of `root`."""

    def __init__(self, server, users=True):
        self.server = server
        self.has_users = users
        self.base = server._read_ports()["web"][0].rstrip("/") + "/"
        self.url = server.url("root", PASSWORD) if users else server.url()

    def api(self, method, path, body=None):
        """Returns the JSON of the answer. `body` is sent as it is if it is bytes, else as JSON."""
        is_json = body is not None and not isinstance(body, bytes)
        request = urllib.request.Request(f"{self.base}api/v1/{path}", json.dumps(body).encode() if is_json else body, method=method)
        if is_json:
            request.add_header("Content-Type", "application/json")
        if self.has_users:
            request.add_header("Authorization", "Basic " + base64.b64encode(f"root:{PASSWORD}".encode()).decode())
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{method} {path}: {error.code} {error.read().decode()}") from None

    def cli(self, *words, **how):
        """Runs a command of `thebes`, which must succeed, and returns its output."""
        return good(thebes(*words, "--server", self.url, **{"env": {"THEBES_TIMEOUT": "50s"}, **how}))


@contextlib.contextmanager
def open_browser():
    """Starts the program that THEBES_CHROMIUM names, else `chromium`."""
    program = shutil.which(os.environ.get("THEBES_CHROMIUM", "chromium"))
    if not program and platform.freedesktop_os_release()["ID"] != "debian":
        pytest.skip("this system has no package of Chromium: set THEBES_CHROMIUM")
    assert program, "chromium is not installed: run scripts/test, or set THEBES_CHROMIUM"
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=BROWSER_FLAGS)
        yield browser
        browser.close()


def watch_answers(page):
    """Adds each answer with an error to `page.problems`, except the refusal of a refresh that a change has overtaken.

    An open page repeats its GET requests, so it learns of a removal from a refusal, at a time that no test controls.
    Such a refusal follows a success of the same URL, and lasts: if the URL succeeds again, it is a problem after all.
    """
    refusals_of = {}  # of each URL that was loaded

    def on_answer(answer):
        is_read = answer.request.method == "GET"
        problem = f"{STATUS_LINE} {answer.status} ({answer.status_text}) at {answer.url}"
        if answer.status < 400:
            if is_read:
                page.problems.extend(refusals_of.get(answer.url, []))
                refusals_of[answer.url] = []
        elif is_read and answer.url in refusals_of and answer.status in STATUSES_OF_CHANGE:
            refusals_of[answer.url].append(problem)
        else:
            page.problems.append(problem)

    page.on("response", on_answer)


def open_page(browser, base, route="/", user=None, dark=False, narrow=False, **options):
    """Opens a page with cookies of its own. `page.problems` gets the errors of the browser's log, and requests to other hosts."""
    viewport = {"width": 390, "height": 780} if narrow else {"width": 1440, "height": 900}
    context = browser.new_context(**{"viewport": viewport, "color_scheme": "dark" if dark else "light", "reduced_motion": "reduce",
                                     "permissions": ["clipboard-read", "clipboard-write"], **options})
    context.set_default_timeout(WAIT_MS)
    if user:
        answer = context.request.post(f"{base}api/v1/login", data={"user": user, "password": PASSWORD, "cookie": True},
                                      headers={"X-Thebes-Console": "1"})
        assert answer.ok, answer.text()
    page = context.new_page()
    page.problems, page.allowed = [], []
    watch_answers(page)
    page.on("console", lambda line: line.type == "error" and not line.text.startswith(STATUS_LINE)
            and page.problems.append(f"{line.text} at {line.location['url']}"))
    page.on("pageerror", lambda error: page.problems.append(f"{error}\n{error.stack}"))
    page.on("dialog", lambda dialog: (page.problems.append(f"a script has opened {dialog.type}"), dialog.dismiss()))
    page.on("request", lambda request: request.url.startswith(base) or page.problems.append(f"request to {request.url}"))
    if route is not None:
        page.goto(f"{base}#{route}")
    return page


def unexpected(page):
    """Returns the problems of a page that match none of the patterns in `page.allowed`."""
    return [problem for problem in page.problems if not any(re.search(pattern, problem) for pattern in page.allowed)]


def settled(page):
    """Waits until the page has its heading, and nothing is loading."""
    expect(page.locator("h1")).to_be_visible()
    expect(page.locator(".skeleton")).to_have_count(0)
    return page


def check_accessibility(page):
    """Fails on a serious finding of axe-core. The dark theme differs only in its colours, so only they are checked twice."""
    settled(page)
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text())
    for scheme, options in [("dark", {"runOnly": ["color-contrast", "link-in-text-block"]}), ("light", {})]:
        page.emulate_media(color_scheme=scheme)
        found = page.evaluate("async (options) => (await axe.run({ ...options, resultTypes: ['violations'], preload: false })).violations", options)
        serious = [f"{each['id']}: {node['html'][:200]}: {node['failureSummary']}"
                   for each in found if each["impact"] in ("serious", "critical") for node in each["nodes"][:3]]
        assert not serious, f"{page.url}, {scheme}:\n" + "\n".join(serious)


def run_in_shell(site, text):
    """Runs shell code with the command `thebes` and the credentials of `root`, and returns its output."""
    environment = {**os.environ, "PATH": f"{harness.binary_under_test().parent}:{os.environ['PATH']}", "THEBES_URL": site.url,
                   "THEBES_TIMEOUT": "50s",
                   "no_proxy": "127.0.0.1", **({"THEBES_PASSWORD": PASSWORD} if site.has_users else {})}
    done = subprocess.run(["bash", "-e", "-c", text], env=environment, cwd=site.server.directory, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, f"{text}\n{done.stdout}{done.stderr}"
    return done.stdout


def run_shown(site, locator):
    """Runs the command that the console shows inside `locator`, and returns its output."""
    locator.page.evaluate("() => new Promise(requestAnimationFrame)")
    return run_in_shell(site, locator.locator(".command code").last.text_content())
