# SPDX-License-Identifier: Apache-2.0
"""Reads /metrics, and runs Prometheus and promtool."""
import json
import re
import subprocess
import urllib.parse
import urllib.request

from support.harness import BUILD, ROOT, free_port, until

TOOLS = BUILD / "tools/bin"
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
RULES = ROOT / "monitoring/prometheus-rules.yaml"
# Series of the rules that only flows from other systems have. The tests of these connectors look for them.
RULE_SERIES_OF_SOURCES = {"amqp": "thebes_flow_source_lag", "postgres": "thebes_flow_source_held_bytes"}


def promtool(*words, input=None):
    done = subprocess.run([TOOLS / "promtool", *words], input=input, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=100)
    assert done.returncode == 0, done.stdout
    return done.stdout


class Scrape:
    def __init__(self, server, query=""):
        with urllib.request.urlopen(f"{server.monitoring}/metrics{query}", timeout=60) as answer:
            self.type, self.text = answer.headers["Content-Type"], answer.read().decode()
        self.samples = []
        for line in self.text.split("\n"):
            if line and not line.startswith("#"):
                series, _, value = line.rpartition(" ")
                labels = {name: re.sub(r"\\(.)", r"\1", text) for name, text in LABEL.findall(series)}
                self.samples.append((series.partition("{")[0], labels, float(value)))

    def find(self, name, **labels):
        return [(has, value) for found, has, value in self.samples if found == name and labels.items() <= has.items()]

    def value(self, name, **labels):
        """Returns the value of the only series that matches, or None."""
        found = self.find(name, **labels)
        assert len(found) <= 1, found
        return found[0][1] if found else None


class Prometheus:
    def __init__(self, directory, servers, rules):
        self.url = f"http://127.0.0.1:{free_port()}"
        targets = [server.monitoring.removeprefix("http://") for server in servers]
        (directory / "prometheus.yml").write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(rules)],
            "scrape_configs": [{"job_name": "thebes", "static_configs": [{"targets": targets}]}]}))
        with open(directory / "prometheus.log", "w") as log:
            self.process = subprocess.Popen([TOOLS / "prometheus", f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/tsdb",
                                             f"--web.listen-address={self.url.removeprefix('http://')}"], stdout=log, stderr=log)

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.process.kill()
        self.process.wait()

    def api(self, path, **parameters):
        def ask():
            assert self.process.poll() is None, "Prometheus has ended"
            try:
                with urllib.request.urlopen(f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=30) as answer:
                    return json.load(answer)
            except OSError as e:
                assert getattr(e, "code", 503) == 503, (parameters, e.read())
        return until(ask, "an answer of Prometheus", pause=0.1)["data"]

    def query(self, expression):
        """Returns the values that are numbers."""
        return [float(row["value"][1]) for row in self.api("query", query=expression)["result"] if row["value"][1] != "NaN"]
