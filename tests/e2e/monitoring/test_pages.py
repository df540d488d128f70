# SPDX-License-Identifier: Apache-2.0
"""The monitoring pages of nats-server: options, long pages, HTTPS, and their fields beside those of nats-server 2.15."""
import asyncio
import json
import re
import socket
import ssl
import subprocess
import urllib.request
from urllib.parse import urlparse

import pytest

from pages import ACCOUNTS, fill, get, page
from support.differences import MONITORING_FIELDS
from support.harness import BUILD, ROOT, eventually, free_port, until

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

CONFIG = 'server_name: one\nhttp: "127.0.0.1:-1"\n' + ACCOUNTS
CERTS = ROOT / "tests/wire/certs"


async def test_connections_are_filtered_sorted_and_paged(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    quiet = await connect(server, user="shop", password="secret", name='a "quiet", {one}\\')
    busy = await connect(server, user="shop", password="secret", name="busy")
    other = await connect(server, user="bank", password="secret", name="other")
    await quiet.subscribe("news.*", queue="readers")
    await quiet.flush()
    for _ in range(3):
        await busy.publish("news.today", b"12345")
    await busy.flush()

    def names(query):
        return [c["name"] for c in page(server, f"/connz?{query}")["connections"]]

    assert names("") == ['a "quiet", {one}\\', "busy", "other"]
    assert names("sort=msgs_from&limit=1") == names("offset=1&limit=1") == names(f"cid={busy.client_id}") == ["busy"]
    assert names("acc=BANK") == names("user=bank") == ["other"]
    assert names("acc=NONE") == names("offset=99") == names(f"acc=BANK&cid={busy.client_id}") == []
    [reader] = page(server, "/connz?acc=SHOP&filter_subject=news.sport&subs=detail&auth=1")["connections"]
    assert (reader["authorized_user"], reader["account"], reader["out_msgs"], reader["out_bytes"]) == ("shop", "SHOP", 3, 15)
    assert [(s["subject"], s["qgroup"], s["msgs"]) for s in reader["subscriptions_list_detail"]] == [("news.*", "readers", 3)]
    assert "authorized_user" not in page(server, "/connz")["connections"][0]
    assert page(server, "/subsz?subs=1&test=news.x")["total"] == 1 and page(server, "/subsz?subs=1&acc=BANK")["total"] == 0

    await busy.close()
    await other.close()
    until(lambda: names("state=closed") == ["busy", "other"], "the closed connections")
    assert page(server, "/connz?state=closed&sort=reason")["connections"][0]["reason"] == "Client Closed"
    assert len(names("state=any")) == 3
    [shop] = page(server, "/accstatz")["account_statz"]
    assert (shop["acc"], shop["conns"]) == ("SHOP", 1) and [(shop[way]["msgs"], shop[way]["bytes"]) for way in ("received", "sent")] == [(3, 15)] * 2
    assert {a["acc"] for a in page(server, "/accstatz?unused=1")["account_statz"]} == set(page(server, "/accountz")["accounts"]) == {"$G", "SYS", "SHOP", "BANK"}
    assert page(server, "/accountz?acc=SHOP")["account_detail"]["client_connections"] == 1

    for path, words in [("/connz?sort=x", "invalid sorting option"), ("/connz?sort=stop", "closed connections"), ("/connz?state=x", "state"),
                        ("/connz?limit=x", "limit"), ("/connz?filter_subject=a", "account filtering"), ("/subsz?test=a.*", "invalid test subject"),
                        ("/jsz?streams=x", "streams"), ("/accountz?acc=%ff", "does not exist")]:
        with pytest.raises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(server.monitoring + path, timeout=60)
        assert refusal.value.code == 400 and words.encode() in refusal.value.read(), path


async def test_a_long_page_is_complete_and_its_slow_reader_delays_no_message(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    nc = await connect(server, user="shop", password="secret")
    count, long = 6000, "x" * 1000
    with socket.create_connection(("127.0.0.1", server.port)) as client, socket.socket() as reader:
        client.sendall(b'CONNECT {"user":"bank","pass":"secret","verbose":false}\r\n' + "".join(f"SUB {long}.{i} {i}\r\n" for i in range(count)).encode())
        until(lambda: page(server, "/varz")["subscriptions"] == count, "the subscriptions")
        reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        reader.connect(("127.0.0.1", urlparse(server.monitoring).port))
        reader.sendall(b"GET /connz?subs=detail HTTP/1.1\r\nHost: x\r\n\r\n")
        assert reader.recv(12) == b"HTTP/1.1 200"
        await fill(nc)
        _, text = get(server, "/connz?subs=1&acc=BANK")
        assert sorted(json.loads(text)["connections"][0]["subscriptions_list"]) == sorted(f"{long}.{i}" for i in range(count))
        assert text == json.dumps(json.loads(text), indent=2)
        listed = page(server, "/subsz?subs=1&acc=BANK&offset=5990")
        assert (listed["total"], len(listed["subscriptions_list"])) == (count, 10)
        assert server.stop() == 0


async def test_streams_and_consumers_follow_the_options(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    await fill(await connect(server, user="shop", password="secret"))
    plain = page(server, "/jsz")
    assert (plain["streams"], plain["consumers"], plain["messages"], plain["total"]) == (1, 1, 5, 2) and "account_details" not in plain
    assert [a["name"] for a in page(server, "/jsz?accounts=1&offset=1")["account_details"]] == ["SHOP"]
    bank, shop = page(server, "/jsz?streams=1")["account_details"]
    assert "stream_detail" not in bank and not {"config", "consumer_detail"} & set(shop["stream_detail"][0])
    [consumer] = page(server, "/jsz?acc=SHOP&consumers=1")["account_details"][0]["stream_detail"][0]["consumer_detail"]
    assert (consumer["num_pending"], consumer["num_ack_pending"]) == (3, 1) and "config" not in consumer
    assert page(make_server("-m", "-1"), "/jsz?consumers=1")["disabled"] is True


def test_pages_are_served_over_tls_without_a_client_certificate(make_server):
    tls = f"tls {{ cert_file: '{CERTS}/server.pem', key_file: '{CERTS}/server-key.pem', ca_file: '{CERTS}/ca.pem', verify: true }}"
    server = make_server(config=f'https: "127.0.0.1:-1"\n{tls}')
    server.monitoring = server.monitoring.replace("127.0.0.1", "localhost")
    trust = ssl.create_default_context(cafile=CERTS / "ca.pem")
    varz = page(server, "/varz", context=trust)
    assert (varz["https_port"], varz["http_port"]) == (urlparse(server.monitoring).port, 0)
    server.reload()
    until(lambda: "Reloaded server configuration" in server.log_text(), "the reload")
    assert page(server, "/connz", context=trust)["connections"] == []


def fields(value, path=""):
    """Returns the JSON type of each field by its path. Configurations have tests of their own."""
    if isinstance(value, list):
        return {k: v for item in value for k, v in fields(item, path).items()}
    if not isinstance(value, dict):
        return {path: "number" if type(value) in (int, float) else type(value).__name__}
    found = {}
    for key, member in value.items():
        is_opaque = key in ("thebes", "http_req_stats") or (key == "config" and "_detail" in path) or member == {}
        found |= {f"{path}.{key}": "object"} if is_opaque else fields(member, f"{path}.{key}")
    return found


@pytest.mark.other_client
async def test_the_manual_lists_every_field_that_differs_from_nats_server(make_server, connect):
    servers = [make_server(config=CONFIG, jetstream=True, binary=binary) for binary in (None, BUILD / "tools/bin/nats-server-2.15")]
    for server in servers:
        nc = await connect(server, user="shop", password="secret", name="shop")
        await fill(nc)
        await (await connect(server, user="bank", password="secret", name="gone")).close()
        await eventually(lambda: asyncio.to_thread(page, server, "/connz"), lambda connz: "rtt" in connz["connections"][0], "the first PING")
    unlisted = []
    for path in ["/varz", "/connz?state=any&auth=1&subs=detail", "/subsz?subs=1&acc=SHOP&test=_INBOX.a.b", "/jsz?consumers=1&config=1&raft=1", "/accountz",
                 "/accountz?acc=SHOP", "/accstatz", "/routez", "/leafz", "/gatewayz"]:
        ours, theirs = (fields(page(server, path)) for server in servers)
        row = "".join(re.findall(rf"^\| [^|]*`{path.partition('?')[0]}`.*", MONITORING_FIELDS, re.M))
        assert {k: ours[k] for k in ours.keys() & theirs} == {k: theirs[k] for k in ours.keys() & theirs}
        unlisted += [f"{path} {'has' if field in ours else 'lacks'} {field}" for field in sorted(ours.keys() ^ theirs)
                     if not any(f"`{part}`" in row for part in field.split("."))]
    assert not unlisted, "\n".join(unlisted)

    def figures(server):
        jsz, connection = page(server, "/jsz?acc=SHOP&consumers=1"), page(server, "/connz")["connections"][0]
        stream = jsz["account_details"][0]["stream_detail"][0]
        return ([jsz[k] for k in ("streams", "consumers", "messages", "bytes", "storage", "accounts", "total")], stream["cluster"],
                [stream["consumer_detail"][0][k] for k in ("num_pending", "num_ack_pending", "num_redelivered")], connection["in_msgs"], connection["subscriptions"])

    assert figures(servers[0]) == figures(servers[1])


@pytest.mark.bulk
async def test_the_exporter_of_nats_reports_streams_and_lag(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    await fill(await connect(server, user="shop", password="secret"))
    port = free_port()
    collectors = ["-varz", "-connz_detailed", "-subz", "-routez", "-healthz", "-accountz", "-accstatz", "-leafz", "-gatewayz", "-jsz=all"]
    exporter = subprocess.Popen([BUILD / "tools/bin/prometheus-nats-exporter", "-a", "127.0.0.1", "-p", str(port), *collectors, server.monitoring])

    def scrape():
        try:
            return urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=60).read().decode()
        except OSError:
            return None

    try:
        values = {name: float(value) for name, value in re.findall(r"^(\w+)\{.*\} (\S+)$", until(scrape, "the exporter"), re.M)}
    finally:
        exporter.kill()
        exporter.wait()
    expected = {"jetstream_stream_total_messages": 5, "jetstream_consumer_num_pending": 3, "jetstream_consumer_num_ack_pending": 1,
                "jetstream_server_total_streams": 1, "gnatsd_varz_connections": 1, "gnatsd_connz_num_connections": 1}
    assert {name: values.get(name) for name in expected} == expected
