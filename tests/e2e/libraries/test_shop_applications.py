# SPDX-License-Identifier: Apache-2.0
"""The applications and the recipe of docs/use/celery-bullmq.md, as the page shows them."""
import contextlib
import json
import re
import shlex
import sqlite3
import subprocess
import threading
import urllib.error
import urllib.request
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from libraries.installed import LANGUAGES, check, interpreter, run
from libraries.test_queue_libraries import SMALL
from support.cli_run import default_signals, environment, good, lines, thebes
from support.harness import BUILD, ROOT, START_SECONDS, free_port, until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("libraries")]
PAGE = (ROOT / "docs/use/celery-bullmq.md").read_text()


def samples(language):
    return re.findall(f"(?s)```{language}\n(.*?)```", PAGE)


class Outside(ThreadingHTTPServer):
    """The mail service and the customers' endpoints. It answers no request whose path or recipient is held."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            target = body.get("to", self.path)
            self.server.requests.append((target, body))
            if release := self.server.held.get(target):
                release.wait()
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.url, self.requests, self.held = f"http://127.0.0.1:{self.server_port}", [], {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    @contextlib.contextmanager
    def holding(self, target):
        self.held[target] = threading.Event()
        try:
            yield
        finally:
            self.held.pop(target).set()

    def received(self, target):
        return [body for one, body in self.requests if one == target]


class Shop:
    def __init__(self, server, folder, outside, port):
        self.server, self.folder, self.outside, self.port = server, folder, outside, port

    def admin(self, *words):
        return thebes(*words, "--server", self.server.url())

    def jobs(self, name):
        return lines(self.admin("job", "ls", "shop", "--name", name, "--json"))

    def sql(self, script):
        with contextlib.closing(sqlite3.connect(self.folder / "shop.db", timeout=START_SECONDS)) as database, database:
            return [database.execute(statement).fetchall() for statement in script.split(";")][-1]

    def ask(self, method, path, body=None):
        """Returns the status, and the JSON of a successful answer."""
        kind, text = ("text/plain", body) if isinstance(body, str) else ("application/json", body and json.dumps(body))
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", text and text.encode(),
                                         {"Content-Type": kind}, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, None, 60) as answer:
                return answer.status, json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            with error:
                return error.code, None
        except urllib.error.URLError:
            return None, None


@pytest.fixture(params=LANGUAGES)
def shop(request, installed, make_server, tmp_path):
    language, folder, port = request.param, installed / f"shop-{request.param}", free_port()
    [packages], program = BUILD.glob("gunicorn-venv/lib/*/site-packages"), interpreter(installed, language)
    folder.mkdir()
    if language == "python":
        (folder / "app.py").write_text(samples("python")[0])
        commands = [["-m", "gunicorn", "--preload", "--bind", f"127.0.0.1:{port}", "app:app"], ["app.py"]]
    else:
        (folder / "app.mts").write_text(samples("typescript")[0])
        (folder / "node_modules").symlink_to(BUILD / "e2e-libraries/node_modules")
        tools = BUILD / "libraries-javascript/node_modules"
        check(tools / ".bin/tsc", "--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext", "--types", "node",
              "app.mts", cwd=folder)
        commands = [["app.mts"], ["app.mts", "work"]]

    with Outside() as outside, open(tmp_path / "shop.log", "w") as log:
        shop = Shop(make_server(config=SMALL.replace("64KB", "128KB"), jetstream=True), folder, outside, port)
        shop.sql(samples("sql")[0])
        for line in samples("sh")[0].replace("@every 5s", "@every 1s").splitlines():
            good(shop.admin(*shlex.split(line)[1:]))

        variables = environment({"THEBES_URL": shop.server.url(), "MAILER_URL": outside.url, "PORT": str(port),
                                 "PYTHONPATH": str(packages), "HOME": str(folder), "no_proxy": "127.0.0.1"})
        processes = [subprocess.Popen([program, *words], cwd=folder, env=variables, stdout=log, stderr=log,
                                      preexec_fn=default_signals) for words in commands]
        try:
            until(lambda: shop.ask("GET", "/")[0], "the web server")
            yield shop
        finally:
            outside.shutdown()
            for process in processes:
                process.terminate()
            codes = [process.wait(START_SECONDS) for process in processes]
    assert codes[1] == 0, (tmp_path / "shop.log").read_text()


def an_upload_shows_its_progress(shop):
    with shop.outside.holding("bob@example.com"):
        code, upload = shop.ask("POST", "/uploads", "ada@example.com\nbob@example.com\ncy@example.com\n")
        path = f"/uploads/{upload['id']}"
        until(lambda: shop.ask("GET", path)[1].get("progress") == {"done": 1, "total": 3}, "progress")
    until(lambda: shop.ask("GET", path)[1]["state"] == "completed", "the end of the upload")
    assert (code, shop.ask("GET", path)[1]["result"], shop.ask("GET", "/uploads/other")[0]) == (202, 3, 404)
    assert shop.ask("POST", "/uploads", " " * 110_000)[0] == 202  # above the default limit of Express


def a_reminder_is_rescheduled_until_it_is_being_sent(shop):
    def remind(to, days):
        at = datetime.now(UTC) + timedelta(days=days)
        return shop.ask("PUT", "/reminders/7", {"to": to, "at": at.isoformat()})[0]

    assert [remind("first@example.com", 2), remind("second@example.com", 5)] == [204, 204]
    assert [job["state"] for job in shop.jobs("remind")] == ["delayed"]
    with shop.outside.holding("last@example.com"):
        assert remind("last@example.com", 0) == 204
        until(lambda: shop.outside.received("last@example.com"), "the reminder")
        assert remind("late@example.com", 1) == 409
    until(lambda: not shop.jobs("remind"), "the end of the reminder")
    assert [to for to, body in shop.outside.requests if "cart" in body["text"]] == ["last@example.com"]


def committed_orders_become_webhooks_with_a_limit_for_each_customer(shop):
    shop.sql(f"INSERT INTO customers VALUES ('slow', '{shop.outside.url}/slow'), ('fast', '{shop.outside.url}/fast')")
    with shop.outside.holding("/slow"):
        shop.server.stop()
        slow = [shop.ask("POST", "/orders", {"customer": "slow", "total": 5})[1]["id"] for _ in range(10)]
        assert shop.ask("POST", "/orders", {"customer": "fast", "total": -1})[0] == 500  # is rolled back
        fast = shop.ask("POST", "/orders", {"customer": "fast", "total": 5})[1]["id"]
        shop.server.start()

        until(lambda: shop.outside.received("/fast") and len(shop.outside.received("/slow")) >= 2, "the webhooks", 120)
        until(lambda: not shop.sql("SELECT * FROM outbox"), "an empty outbox")
        shop.sql(f"INSERT INTO outbox VALUES ('{fast}', 'fast')")  # as if the relay had died before its deletion
        until(lambda: not shop.sql("SELECT * FROM outbox"), "an empty outbox")
        assert len(shop.outside.received("/slow")) == 2

    until(lambda: not shop.jobs("webhook"), "all webhooks")
    assert sorted(body["order"] for body in shop.outside.received("/slow")) == sorted(slow)
    assert shop.outside.received("/fast") == [{"order": fast}]


def a_slow_report_does_not_pile_up(shop):
    def next_run():
        return next(one["due"] for one in lines(shop.admin("schedule", "ls", "shop", "--json"))
                    if one["name"] == "report")

    with shop.outside.holding("owner@example.com"):
        good(shop.admin(*shlex.split(samples("sh")[0].splitlines()[1].replace("0 3 * * *", "@every 1s"))[1:]))
        until(lambda: shop.outside.received("owner@example.com"), "the report")
        for _ in range(2):
            due = next_run()
            until(lambda: next_run() != due, "the next run")
        assert [job["state"] for job in shop.jobs("report")] == ["running"]
    assert shop.outside.received("owner@example.com")[0]["text"] == "11 orders"


def test_the_shop_works(shop):
    an_upload_shows_its_progress(shop)
    a_reminder_is_rescheduled_until_it_is_being_sent(shop)
    committed_orders_become_webhooks_with_a_limit_for_each_customer(shop)
    a_slow_report_does_not_pile_up(shop)


def test_fan_in_waits_for_every_part_although_parts_run_twice(installed, make_server):
    url = make_server(config=SMALL, jetstream=True).url()
    good(thebes("queue", "add", "shop", "--retry-delay", "10ms", "--server", url))
    good(thebes(*shlex.split(re.search(r"`thebes (kv add .*?)`", PAGE)[1]), "--server", url))
    printed = run(installed, "python", url, samples("python")[1] + """
import asyncio, os, nats
from thebes_queue import Worker

async def main():
    client, jobs, done = await nats.connect(os.environ["THEBES_URL"]), Queue("shop"), set()
    bucket = await client.jetstream().key_value("batches")

    async def part(job):
        number = job.json()[1]
        if number == 7 and job.attempt < 4:
            raise OSError("the slowest part")
        done.add(number)
        await fan_in(jobs, bucket, job)
        if number % 2 == 0 and job.attempt == 1:
            raise OSError("after it has been counted")

    async def merge(job):
        print(job.text(), len(done))
        worker.stop()

    worker = Worker("shop", {"part": part, "merge": merge}, concurrency=8)
    await fan_out(jobs, bucket, "scan-1", 30)
    await worker.run()
    await client.close()

asyncio.run(main())
""")
    assert set(printed.splitlines()) == {"scan-1 30"}
