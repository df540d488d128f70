# SPDX-License-Identifier: Apache-2.0
"""/metrics, and the dashboard and rules of monitoring/ with a real Prometheus."""
import asyncio
import gzip
import json
import re
import time
import urllib.error
import urllib.request

import pytest
import yaml

from exposition import RULE_SERIES_OF_SOURCES, RULES, Prometheus, Scrape, promtool
from support.cli_run import good, thebes
from support.harness import ROOT, eventually, until
from support.replicas import Nodes, all_current, leader_of, publish, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CERTS = ROOT / "tests/wire/certs"
CONFIG = 'http: "127.0.0.1:-1"\njournal { slot_size: 1MB, slot_count: 4 }\n'


@pytest.fixture
def server(make_server):
    return make_server(config=CONFIG, jetstream=True)


async def add_group(nc, stream, name, **config):
    body = {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit", **config}}
    assert "error" not in await request(nc, f"CONSUMER.CREATE.{stream}.{name}", body)


async def test_a_group_shows_its_lag_its_oldest_message_and_its_dead_letters(server, nc):
    good(thebes("station", "add", "orders.eu", "--group", "billing", "--server", server.url()))
    js, stream = nc.jetstream(timeout=30), "orders#eu$1"
    await js.publish(f"{stream}.final", b"first")
    before = time.time()
    await js.publish(f"{stream}.final", b"oldest")
    after = time.time()
    for _ in range(3):
        await js.publish(f"{stream}.final", b"more")
    await nc.request(f"{stream}.final", b"rejected", headers={"Nats-Expected-Last-Sequence": "1"}, timeout=30)
    first, _ = await (await js.pull_subscribe_bind("billing", stream)).fetch(2, timeout=30)
    await nc.request(first.reply, b"+TERM", timeout=30)

    begun = time.time()
    m, group = Scrape(server), {"account": "$G", "station": "orders.eu", "stream": stream, "group": "billing"}
    assert begun - after - 0.002 <= m.value("thebes_group_oldest_age_seconds", **group) <= time.time() - before
    assert [m.value(f"thebes_group_{name}", **group) for name in ("lag", "unacknowledged", "oldest_deliveries", "dead_letters")] == [4, 1, 1, 1]
    assert [m.value(f"thebes_stream_{name}") for name in ("messages", "stored_total", "rejected_total", "dead_letters", "failed_total")] == [5, 5, 1, 1, 1]
    assert sum(value for _, value in m.find("thebes_stage_messages_total", outcome="rejected")) == 1
    assert 0 < m.value("thebes_disk_usable_bytes") < m.value("thebes_disk_free_bytes") <= m.value("thebes_disk_size_bytes")
    for histogram in ("thebes_log_commit_seconds", "thebes_raft_commit_seconds"):
        buckets = [value for _, value in m.find(f"{histogram}_bucket")]
        assert buckets == sorted(buckets) and buckets[0] == 0 and buckets[-1] == m.value(f"{histogram}_count") >= 5

    info, names = await js.consumer_info(stream, "billing"), {"stream_name": stream, "consumer_name": "billing", "is_consumer_leader": "true"}
    assert m.value("jetstream_consumer_num_pending", **names) == info.num_pending == 3
    assert m.value("jetstream_consumer_ack_floor_stream_seq", **names) == info.ack_floor.stream_seq == 1
    assert m.value("jetstream_stream_total_bytes", stream_name=stream) == (await js.stream_info(stream)).state.bytes
    assert m.value("gnatsd_varz_connections", server_id=server.info()["server_id"]) >= 1
    assert m.type.startswith("text/plain; version=0.0.4")


@pytest.mark.store_files
async def test_the_oldest_message_of_a_filtered_group_is_read_from_the_disk_once(server, connect):
    nc = await connect(server)
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s.*"])
    for number in range(40):
        await add_group(nc, "S", f"g{number}", filter_subject=f"s.{number}")
        await js.publish(f"s.{number}", bytes(40_000))
    assert server.stop() == 0
    server.start()

    def ages():
        m = Scrape(server)
        found = [m.value("thebes_group_oldest_age_seconds", group=f"g{number}") for number in range(40)]
        return all(found) and m.value("thebes_log_reads_total")
    reads = until(ages, "the ages of all groups")
    assert ages() == reads


async def test_names_stay_text_and_promtool_accepts_everything(server, nc):
    names = ['a"b{c}=1,d', "grün", "x#1"]
    for number, name in enumerate(names):
        assert "error" not in await request(nc, f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"s{number}"]})
        await add_group(nc, name, name, description='one\n"} 1\nforged 1\\\x1b' + "ü" * 300)
    m = Scrape(server)
    assert promtool("check", "metrics", input=m.text) == ""
    assert [labels["group"] for labels, _ in m.find("thebes_group_lag")] == names and not m.find("forged")
    assert m.find("jetstream_consumer_num_pending")[0][0]["consumer_desc"] == 'one\\x0a"} 1\\x0aforged 1\\\\x1b' + "ü" * 119


async def test_the_number_of_series_has_the_bound_of_the_manual(server, nc):
    for number in range(5):
        await nc.jetstream(timeout=30).add_stream(name=f"S{4 - number}", subjects=[f"s{number}"])
        for group in "ba":
            await add_group(nc, f"S{4 - number}", group)
    manual = " ".join((ROOT / "docs/operate/monitoring.md").read_text().split())
    node, account, stream, group = map(int, re.search(r"at most (\d+) series for itself, (\d+) .*? (\d+) .*? (\d+) ", manual).groups())
    none, three = Scrape(server, "?limit=0"), Scrape(server, "?limit=3")
    assert len(none.samples) <= node and len(three.samples) - len(none.samples) == account + 3 * stream + 3 * (group - 2)  # no delivery, no ack
    assert [(labels["stream"], labels["group"]) for labels, _ in three.find("thebes_group_lag")] == [("S4", "b"), ("S4", "a"), ("S3", "b")]
    assert [three.value(name) for name in ("thebes_omitted_streams", "thebes_omitted_groups", "jetstream_server_total_streams")] == [2, 7, 5]


def test_the_prefix_of_the_exporter_can_be_changed_and_wrong_parameters_are_refused(make_server):
    server = make_server(config='http: "127.0.0.1:-1"')
    m = Scrape(server, "?prefix=nats")
    assert {name.partition("_")[0] for name, _, _ in m.samples} == {"nats", "thebes"}
    assert m.value("nats_varz_in_msgs") == 0 and m.value("nats_server_jetstream_disabled") == 1
    assert promtool("check", "metrics", input=m.text) == ""
    for query in ("prefix=a%0Ab", "prefix=thebes", "prefix=1", "limit=100001", "limit=-1", "groups=maybe", "exporter=2"):
        with pytest.raises(urllib.error.HTTPError) as e:
            Scrape(server, f"?{query}")
        assert e.value.code == 400 and query.partition("=")[0] in e.value.read().decode()


async def test_a_scrape_can_be_compressed_and_leave_out_the_exporter_and_the_groups(server, nc):
    await nc.jetstream(timeout=30).add_stream(name="S")
    await asyncio.gather(*(add_group(nc, "S", f"g{i}") for i in range(150)))

    def names(query):
        return {name for name, _, _ in Scrape(server, query).samples}
    every = names("")
    of_groups = {name for name in every if name.startswith(("thebes_group_", "jetstream_consumer_"))}
    assert names("?exporter=false") == {name for name in every if name.startswith("thebes_")} != every
    assert of_groups and names("?groups=false") == every - of_groups
    assert Scrape(server, "?groups=false&limit=0").value("thebes_omitted_groups") == 0

    def get(query, coding):
        with urllib.request.urlopen(urllib.request.Request(f"{server.monitoring}/metrics{query}", headers={"Accept-Encoding": coding}), timeout=60) as answer:
            return answer.headers["Content-Encoding"], answer.read()
    for query in ("", "?groups=false"):  # only the first is too large for one turn
        (coding, packed), (no_coding, plain) = get(query, "br, gzip"), get(query, "gzip;q=0")
        assert (coding, no_coding) == ("gzip", None) and len(packed) < len(plain) / 3
        assert re.sub(rb" \S+\n", b"\n", gzip.decompress(packed)) == re.sub(rb" \S+\n", b"\n", plain)


def test_promtool_accepts_the_rules_and_they_fire_as_intended():
    assert "SUCCESS" in promtool("check", "rules", RULES)
    assert "SUCCESS" in promtool("test", "rules", ROOT / "tests/e2e/monitoring/rule_cases.yaml")


async def test_prometheus_scrapes_three_nodes_and_every_query_of_the_dashboard_returns_data(make_server, connect, tmp_path):
    three = Nodes(make_server, config=f'allow_non_tls: true\ntls {{ cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem" }}').start()
    dashboard = json.loads((ROOT / "monitoring/grafana-dashboard.json").read_text())
    with Prometheus(tmp_path, three.nodes, RULES) as prometheus:
        nc = await connect(three[0])
        js = nc.jetstream(timeout=30)
        await js.add_stream(name="S", subjects=["s.*"], num_replicas=3)
        await add_group(nc, "S", "billing")
        await publish(js, "s.a", "first")
        await all_current(nc)
        leader = await leader_of(nc)
        for node in three.nodes:
            m, is_leader = Scrape(node), node is three[leader]
            assert promtool("check", "metrics", input=m.text) == ""
            assert m.value("thebes_group_lag") == (1 if is_leader else None) and m.value("thebes_members_online") == 3
            assert m.find("jetstream_stream_last_seq", stream_leader=leader, is_stream_leader=str(is_leader).lower(), cluster="c")

        flow = ["flow", "add", "f", "--from", "in", "--to", "out", "--select", "n = count(*)", "--window", "1m"]
        for words in (["station", "add", "in"], ["station", "add", "out"], flow, ["backup", tmp_path / "backup"]):
            code, _, error = await asyncio.to_thread(thebes, *words, "--server", three[0].url(), "--timeout", "30s")
            assert code == 0, error

        def filled(query):
            return re.sub(r"\$(job|instance|station)", ".+", query).replace("$__rate_interval", "1m")
        queries = [filled(target["expr"]) for panel in dashboard["panels"] for target in panel.get("targets", [])]

        async def without_data():
            await publish(js, "s.a", str(time.time()))
            return await asyncio.to_thread(lambda: [query for query in queries if not prometheus.query(query)])
        until(lambda: prometheus.query("count(thebes_start_time_seconds)") == [3], "three targets", pause=0.2)
        until(lambda: prometheus.query("count(thebes_flow_open_keys)"), "the state of the flow", pause=0.2)
        await eventually(without_data, lambda left: left == [], "data for every query", pause=0.5)
        assert len(queries) > 25 and prometheus.query("sum(scrape_samples_scraped) - count({job='thebes',__name__!~'up|scrape_.*|ALERTS.*'})") == [0]
        for variable in dashboard["templating"]["list"][1:]:
            series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", filled(variable["query"])).groups()
            assert prometheus.api(f"label/{label}/values", **{"match[]": series})

        rules = [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
        named = {name for rule in rules for name in re.findall(r"thebes_\w+", rule["expr"])}
        assert named - set(prometheus.api("label/__name__/values")) == set(RULE_SERIES_OF_SOURCES.values())
        three[2].kill()
        until(lambda: prometheus.query('count(ALERTS{alertname=~"ThebesNodeDown|ThebesMemberUnreachable"})') == [3], "the alerts", pause=0.2)
        assert {rule["health"] for group in prometheus.api("rules")["groups"] for rule in group["rules"]} == {"ok"}
