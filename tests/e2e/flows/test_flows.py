# SPDX-License-Identifier: Apache-2.0
"""Flows between stations, through the command line and the REST API."""
import json
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from support.cli_run import bad, good, thebes
from support.harness import nth_seq, until
from support.web_client import WEB, Web

USERS = """authorization { users: [{user: root, password: secret}] }"""


class Shop:
    def __init__(self, server):
        self.server = server

    def run(self, *words, user=None, **how):
        url = self.server.url(user, "secret-enough") if user else self.server.url("root", "secret")
        return thebes(*words, "--server", url, **how)

    def flow(self, name):
        return json.loads(good(self.run("flow", "info", name, "--json")))

    def reaches(self, name, **wanted):
        return until(lambda: wanted.items() <= (flow := self.flow(name)).items() and flow, f"{wanted} of flow {name}",
                     pause=0.05)

    def stations(self, *names, partitions=1):
        for name in names:
            good(self.run("station", "add", name, "--partitions", partitions))

    def produce(self, station, *payloads):
        good(self.run("produce", station, input="".join(json.dumps(p) + "\n" for p in payloads)))

    def payloads(self, station):
        return [json.loads(line) for line in good(self.run("consume", station)).splitlines()]


@pytest.fixture
def shop(make_server):
    return Shop(make_server(*WEB, "-m", "-1", config=USERS, jetstream=True))


def test_a_flow_writes_to_its_source_only_with_a_condition(shop):
    shop.stations("orders")
    for target in ("orders", "Orders", "orders$1"):
        bad(shop.run("flow", "add", "f", "--from", "orders", "--to", target), 1, "its target is also its source")
    good(shop.run("flow", "add", "f", "--from", "orders", "--to", "orders", "--where", "payload.seen IS NULL", "--set", "payload.seen = true"))
    bad(shop.run("flow", "set", "f", "--where", ""), 1, "its target is also its source")
    shop.produce("orders", {})
    shop.reaches("f", read=2, written=1, lag=0)


def test_a_message_whose_computed_target_is_the_source_becomes_a_dead_letter(shop):
    shop.stations("d6", "d7")
    good(shop.run("flow", "add", "f", "--from", "d6", "--to", "d{payload.n}"))
    shop.produce("d6", {"n": 6}, {"n": 7})
    shop.reaches("f", read=2, written=1, failed=1, lag=0)


def test_flow_is_tried_added_changed_and_removed(shop):
    shop.stations("orders", "big", partitions=2)
    shop.stations("other")
    shop.produce("orders", *({"total": total} for total in (50, 150, 250, 20)))
    code, _, err = shop.run("flow", "add", "f", "--from", "orders", "--to", "big", "--where", "payload.total > AND 1")
    assert code == 2 and "column 17" in err and "^" in err
    options = ("--from", "orders", "--where", "payload.total > 100", "--set", "payload.vip = true", "--to", "big", "--else", "other")
    tried = good(shop.run("flow", "test", *options))
    assert tried.count("match, to big, partition") == 2 and tried.count("no match, to other") == 2 and '"vip":true' in tried
    assert good(shop.run("flow", "add", "f", *options)) == "added flow f\n"
    shop.reaches("f", read=4, written=4, unmatched=2, lag=0, state="running")
    assert sorted(p["total"] for p in shop.payloads("big") if p["vip"]) == [150, 250]
    assert "orders -> big, else other" in good(shop.run("flow", "ls")) and "runs as root" in good(shop.run("flow", "info", "f"))
    assert "(flow)" in good(shop.run("trace", "other", nth_seq(1)))
    with urllib.request.urlopen(f"{shop.server.monitoring}/metrics") as page:
        assert 'thebes_flow_read_total{account="$G",flow="f",stream="orders$1"} 2' in page.read().decode()
    code, _, err = shop.run("group", "rm", "orders", "flow~f", "-y")
    assert code == 1 and "belongs to a flow" in err

    web = Web(shop.server, "root", "secret")
    assert web.post("flows/f/pause").json["state"] == "paused"
    shop.produce("orders", {"total": 300, "region": "eu"})
    assert web.patch("flows/f", json={"to": "big-{payload.region}", "else": "", "paused": False}).status == 200
    assert "there is no station or stream big-eu" in shop.reaches("f", dead_letters=1)["last_error"]["text"]
    assert "is a dead letter" in good(shop.run("flow", "logs", "f"))
    shop.stations("big-eu")
    good(shop.run("dls", "resend", "orders", "--all"))
    shop.reaches("f", dead_letters=0)
    assert shop.payloads("big-eu") == [{"total": 300, "region": "eu", "vip": True}]
    good(shop.run("flow", "rm", "f", "-y"))
    assert web.get("flows").json["flows"] == [] and web.get("flows/f").status == 404


def test_flow_has_the_rights_of_whoever_changed_it_last(shop):
    shop.stations("mine", "mine-out", "payroll")
    good(shop.run("user", "add", "ann", "--read", "mine", "--write", "mine*", input="secret-enough\n"))
    good(shop.run("flow", "add", "pay", "--from", "payroll", "--to", "mine-out"))
    good(shop.run("flow", "add", "copy", "--from", "mine", "--to", "payroll"))
    for words in (("add", "f", "--from", "payroll", "--to", "mine-out"), ("add", "f", "--from", "mine", "--to", "payroll"), ("test", "--from", "payroll"),
                  ("info", "pay"), ("logs", "copy"), ("pause", "copy"), ("set", "copy", "--to", "mine-out"), ("rm", "copy", "-y")):
        code, _, err = shop.run("flow", *words, user="ann")
        assert code == 1 and "is not allowed to" in err, (words, err)
    assert [json.loads(line)["name"] for line in good(shop.run("flow", "ls", "--json", user="ann")).splitlines()] == ["copy"]
    good(shop.run("flow", "rm", "copy", "-y"))
    good(shop.run("flow", "pause", "pay"))

    good(shop.run("flow", "add", "f", "--from", "mine", "--to", "{payload.to}", user="ann"))
    shop.produce("mine", {"to": "payroll"})
    assert "user ann is not allowed to write station payroll" in shop.reaches("f", state="waiting", lag=1)["trouble"]
    assert shop.payloads("payroll") == []
    good(shop.run("flow", "resume", "f"))
    shop.reaches("f", state="running", lag=0, changed_by="root")
    assert shop.payloads("payroll") == [{"to": "payroll"}]


@pytest.mark.bulk
def test_partitions_that_are_added_take_part(shop):
    shop.stations("in", "out")
    good(shop.run("flow", "add", "f", "--from", "in", "--to", "out", "--key", "payload.n"))
    shop.produce("in", *({"n": n} for n in range(10)))
    shop.reaches("f", written=10, lag=0)
    for name in ("in", "out"):
        good(shop.run("station", "add", name, "--partitions", 3))
    shop.produce("in", *({"n": n} for n in range(10, 40)))
    assert len(shop.reaches("f", written=40, lag=0)["partitions"]) == 3
    assert sorted(p["n"] for p in shop.payloads("out")) == list(range(40))


@pytest.mark.bulk
def test_alerts_report_a_flow_that_waits_and_one_that_misses_messages(make_server):
    received = []

    class Hook(BaseHTTPRequestHandler):
        def do_POST(self):
            received.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Hook) as hook:
        threading.Thread(target=hook.serve_forever, daemon=True).start()
        shop = Shop(make_server(config=USERS + '\noutbound_allow: ["127.0.0.1"]', jetstream=True))
        shop.stations("in", "out")
        good(shop.run("alert", "add", "a", "--on", "flow-waits,flow-missed", "--interval", "1s", "--webhook", f"http://127.0.0.1:{hook.server_port}/"))
        good(shop.run("flow", "add", "f", "--from", "in", "--to", "out", "--paused"))
        shop.produce("in", 1, 2)
        good(shop.run("station", "purge", "in", "-y"))
        good(shop.run("station", "rm", "out", "-y"))
        shop.produce("in", 3)
        good(shop.run("flow", "resume", "f"))
        for text in ("flow f has missed messages", "flow f waits, and is 1 message behind"):
            until(lambda: text in "".join(received), text, seconds=60, pause=0.1)
        assert "missed 1 to 2" in good(shop.run("flow", "info", "f"))
        hook.shutdown()
