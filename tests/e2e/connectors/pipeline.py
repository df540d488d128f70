# SPDX-License-Identifier: Apache-2.0
"""A server with the station `s`, the connector `c` and the flow `f` between them, driven by the command line."""
import json
import signal

import pytest

from brokers import CERTS, PASSWORD
from support.cli_run import good, lines, thebes
from support.harness import until

SECONDS = 180
CA = ("--tls-ca-file", CERTS / "ca.pem")
WRONG_CA = ("--tls-ca-file", CERTS / "stranger.pem")
CERTIFICATE = ("--tls-cert-file", CERTS / "client.pem", "--tls-key-file", CERTS / "client-key.pem")


class Pipeline:
    def __init__(self, server, *station_options):
        self.server = server
        good(self.run("station", "add", "s", *station_options))

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(), "--timeout", "60s", timeout=SECONDS, **how)

    def connect(self, url, *words, secret=PASSWORD, name="c"):
        if secret:
            path = self.server.directory / "secret"
            path.write_text(secret)
            words += ("--secret-file", path)
        good(self.run("connector", "add", name, url, *words))

    def test(self, url, *words, resource=None, **how):
        """Returns whether `thebes connector test` accepts such a connector, and what it prints."""
        self.connect(url, *words, name="tried", **how)
        code, out, err = self.run("connector", "test", f"tried:{resource}" if resource else "tried")
        good(self.run("connector", "rm", "tried", "-y"))
        assert PASSWORD not in out + err
        return code == 0, out + err

    def accepts(self, url, *words, **how):
        is_accepted, text = self.test(url, *words, **how)
        assert is_accepted, text
        return text

    def refuses(self, reason, url, *words, **how):
        is_accepted, text = self.test(url, *words, **how)
        assert not is_accepted and reason in text, text

    def read_from(self, resource):
        good(self.run("flow", "add", "f", "--from", f"c:{resource}", "--to", "s"))

    def write_to(self, resource, *options):
        good(self.run("flow", "add", "f", "--from", "s", "--to", f"c:{resource}", *options))

    def pause(self):
        good(self.run("flow", "pause", "f"))

    def resume(self):
        good(self.run("flow", "resume", "f"))

    def produce(self, payloads, *words):
        good(self.run("produce", "s", *words, input="".join(f"{payload}\n" for payload in payloads)))

    def info(self):
        return json.loads(good(self.run("flow", "info", "f", "--json")))

    def story(self):
        return self.run("flow", "info", "f")[1] + self.run("flow", "logs", "f")[1]

    def until(self, happened, what):
        try:
            return until(happened, what, SECONDS, 0.1)
        except TimeoutError as e:
            raise AssertionError(f"{e}\n{self.story()}") from None

    def await_start(self):
        """`flow add` and `flow set` wait for the start of the flow's sources, but only for a few seconds."""
        def has_started():
            flow = self.info()
            return flow["state"] == "running" and all(p["revision"] >= flow["revision"] for p in flow["partitions"])

        self.until(has_started, "the start of the flow")

    def await_text(self, text):
        self.until(lambda: text in self.story(), f"the text {text!r}")

    def await_written(self, dead_letters=0):
        self.until(lambda: (info := self.info())["lag"] == 0 and info["state"] == "running" and info["dead_letters"] >= dead_letters, "the flow's end")
        assert self.info()["dead_letters"] == dead_letters, self.story()

    def await_missed(self, count, reason):
        self.until(lambda: self.info()["missed"] >= count, f"{count} missed messages")
        self.await_text(reason)
        assert self.info()["missed"] == count, self.story()

    def await_source_lag(self, count):
        self.until(lambda: self.info().get("source_lag") == count, f"a source lag of {count}")

    def count(self):
        return json.loads(good(self.run("station", "info", "s", "--json")))["state"]["messages"]

    def await_count(self, count):
        self.until(lambda: self.count() >= count, f"{count} messages")

    def messages(self, count=1):
        """Waits until the station has at least so many messages, and returns all."""
        self.await_count(count)
        return lines(self.run("consume", "s", "--from", "1", "--json"))

    def await_all(self, payloads):
        """For sources that may repeat messages."""
        wanted = {str(payload) for payload in payloads}
        self.until(lambda: wanted <= {m["payload"] for m in self.messages(len(wanted))}, "all messages")

    def freeze(self):
        """Stops the server but not its workers, which go on receiving while nothing is synced."""
        self.server.process.send_signal(signal.SIGSTOP)


@pytest.fixture
def pipeline(make_server):
    return Pipeline(make_server(jetstream=True))


def pipeline_that_allows(make_server, address):
    return Pipeline(make_server(jetstream=True, config=f'outbound_allow: ["{address}"]'))
