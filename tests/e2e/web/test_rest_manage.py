# SPDX-License-Identifier: Apache-2.0
"""The REST routes about stations, groups, dead letters, schemas, users, alerts and the cluster."""
import asyncio
import itertools
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import quote
from urllib.request import urlopen

import pytest

from support.cli_run import good, thebes
from support.harness import Server, until
from support.replicas import Nodes, request
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.web_client import WEB, Web
from test_doubt import flip

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\n"
USERS = """authorization { users: [
    { user: ann, password: secret }
    { user: reader, password: secret, permissions: { read_stations: mine } }
    { user: writer, password: secret, permissions: { write_stations: mine } } ] }"""
S = 10**9


def ok(answer, status=200):
    assert answer.status == status, answer
    return answer.json


def refused(answer, status, *words):
    assert answer.status == status and all(word in answer.message for word in words), answer
    return answer.json["error"].get("code")


class Admin(Web):
    def __init__(self, server, user="ann"):
        super().__init__(server, user, "secret")
        self.user = user

    def run(self, *words, **how):
        return good(thebes(*words, "--server", self.server.url(self.user, "secret"), "--timeout", "30s", **how))

    def api(self, subject, body):
        answer = json.loads(ok(self.post(f"subjects/{quote('$JS.API.' + subject)}/request", json=body))["payload"])
        assert "error" not in answer, answer

    def station(self, name, **settings):
        ok(self.post("stations", json={"name": name, **settings}), 201)
        return f"stations/{name}"

    def produce(self, station, *payloads, **fields):
        ok(self.post(f"{station}/messages/batch", json={"messages": [{"payload": p, **fields} for p in payloads]}))

    def take(self, group, count):
        taken = []
        while len(taken) < count:
            taken += ok(self.post(f"{group}/consume", json={"limit": count - len(taken), "wait": "1s"}))["messages"]
        return [m["handle"] for m in taken]

    def refuse(self, group, count):
        ok(self.post(f"{group}/refuse", json={"handles": self.take(group, count), "reason": "no such customer"}))

    def walk(self, path, key, **params):
        while True:
            page = ok(self.get(path, params=params))
            yield from page[key]
            if not page["next"]:
                return
            params["cursor"] = page["next"]

    def names(self, **params):
        return [row["station"] for row in ok(self.get("stations", params=params))["stations"]]

    def findings(self, group):
        return {f["check"]: f for f in ok(self.get(group))["findings"]}


@pytest.fixture(scope="module")
def web(module_path):
    server = Server(module_path, *WEB, config=f'{JOURNAL}outbound_allow: ["127.0.0.1"]\n{USERS}', jetstream=True).start()
    yield Admin(server)
    assert server.stop() == 0 and "Sanitizer" not in server.log_text() and "runtime error" not in server.log_text(), server.log_text()[-5000:]


# ---- stations ----


def test_a_station_has_the_same_configuration_as_one_from_the_command_line(web):
    settings = {"retention": "bytes", "max_bytes": "1MiB", "dedup": "10s", "dedup_content": "1d", "lineage": True, "dead_letters": "all", "dls_max_count": 5}
    web.station("by.rest", partitions=2, groups=["billing"], subjects=["rest.>"], **settings)
    web.run("station", "add", "by.cli", "--partitions", 2, "--group", "billing", "--subjects", "cli.>", "--retention", "bytes", "--max-bytes", "1MiB",
            "--dedup", "10s", "--dedup-content", "1d", "--lineage", "--dead-letters", "all", "--dls-max-count", 5)
    mine, theirs = ok(web.get("stations/by.rest")), ok(web.get("stations/by.cli"))
    assert json.dumps(mine["partitions"]).replace("rest", "cli") == json.dumps(theirs["partitions"])
    assert mine["groups"] == [{"group": "billing", "lag": 0, "unacknowledged": 0}] and mine["rights"] == {"read": True, "write": True, "manage": True}
    assert mine["settings"].items() >= {**settings, "max_bytes": 1 << 20, "dedup": 10 * S, "dedup_content": 86400 * S, "subjects": ["rest.>"]}.items()
    again = {key: value for key, value in mine["settings"].items() if key not in ("partitions", "storage")}
    assert ok(web.patch("stations/by.rest", json=again))["settings"] == mine["settings"]


def test_a_station_is_created_once_grows_changes_and_goes(web):
    path = web.station("life", max_age="2h")
    ok(web.post("stations", json={"name": "life", "max_age": "2h"}), 200)
    refused(web.post("stations", json={"name": "life", "max_age": "3h"}), 409)
    assert len(ok(web.post("stations", json={"name": "life", "partitions": 2}))["partitions"]) == 2
    web.produce(path, "a", "b", "c", partition=2)
    change = {"retention": "messages", "max_msgs": 2}
    assert refused(web.patch(path, json=change), 409) == 15630 and ok(web.get(path))["messages"] == 3
    assert ok(web.patch(path, json={**change, "accept_loss": True}))["settings"]["max_msgs"] == 2
    until(lambda: ok(web.get(path))["messages"] == 2, "the new limit")
    assert ok(web.post(f"{path}/purge?accept_loss=true")) == {"station": "life", "purged": 2}
    ok(web.delete(f"{path}?accept_loss=true"))
    refused(web.get(path), 404, "life")


@pytest.mark.parametrize("body, words", [
    ({"retention": "age"}, "wants max_age"), ({"retention": "bytes"}, "wants max_bytes"), ({"max_age": "soon"}, "max_age"),
    ({"subjects": ["a b"]}, "not a subject"), ({"dedup_content": "1ms"}, "dedup_content is"), ({"replicas": 3}, "replicas"), ({"colour": 1}, "colour")])
def test_a_wrong_setting_is_named(web, body, words):
    refused(web.post("stations", json={"name": "wrong", **body}), 400, words)
    assert web.names(search="wrong") == []


def test_a_plain_stream_is_listed_and_changed(web):
    web.api("STREAM.CREATE.Plain", {"name": "Plain", "subjects": ["plain"]})
    web.api("STREAM.CREATE.KV_plain", {"name": "KV_plain"})
    assert [web.names(search="PLAIN", **kind) for kind in ({}, {"kind": "station"}, {"kind": "bucket"})] == [["Plain"], [], ["KV_plain"]]
    changed = ok(web.patch("stations/Plain", json={"max_msgs": 7, "max_age": "1d", "accept_loss": True}))
    assert not changed["is_station"] and (changed["settings"]["max_msgs"], changed["settings"]["subjects"]) == (7, ["plain"])


def test_the_list_adds_up_partitions_and_is_sorted_and_paged(web):
    for name, count in (("sorted-b", 3), ("sorted-a", 1), ("sorted-c", 2)):
        path = web.station(name, partitions=2, groups=["g", "h"])
        for partition in (1, 2):
            web.produce(path, *"x" * count, partition=partition)
    assert web.names(search="sorted") == ["sorted-a", "sorted-b", "sorted-c"] == web.names(search="sorted", order="desc")[::-1]
    page = ok(web.get("stations", params={"search": "sorted", "sort": "lag", "order": "desc", "offset": 1, "limit": 1}))
    (row,) = page["stations"]
    assert (page["total"], page["is_complete"]) == (3, True)
    assert row.items() >= {"station": "sorted-c", "partitions": 2, "messages": 4, "lag": 4, "groups": 2, "status": "ok", "retention": "none"}.items()
    groups = ok(web.get("groups", params={"search": "sorted", "sort": "lag", "order": "desc", "limit": 3}))
    assert groups["total"] == 6 and [(g["station"], g["group"], g["lag"]) for g in groups["groups"]] == [
        ("sorted-b", "g", 6), ("sorted-b", "h", 6), ("sorted-c", "g", 4)]


def test_pages_by_name_have_all_partitions_although_their_streams_are_in_another_order(web):
    """The streams of `paged.a` are `paged#a$N`, which precede `paged$N`. The plain `paged$1x` lies between those."""
    for name in ("paged.a", "paged-a", "paged"):
        web.produce(web.station(name, partitions=2), "x", partition=2)
    web.api("STREAM.CREATE.paged$1x", {"name": "paged$1x"})
    wanted = [("paged", 2, 1), ("paged$1x", 1, 0), ("paged-a", 2, 1), ("paged.a", 2, 1)]

    for order, rows in (("asc", wanted), ("desc", wanted[::-1])):
        for limit, offset in itertools.product((1, 2, 3), range(6)):
            page = ok(web.get("stations", params={"search": "paged", "order": order, "limit": limit, "offset": offset}))
            found = [(row["station"], row["partitions"], row["messages"]) for row in page["stations"]]
            assert found == rows[offset:offset + limit]
            assert (page["total"], page["offset"], page["is_complete"]) == (4, min(offset, 4), True)


@pytest.mark.parametrize("name", ["*", ">", "safe.*", "safe$1.g", "safe $1", "safe$1.>"])
def test_a_name_in_a_path_selects_no_other_request(web, name):
    assert web.post("stations", json={"name": "safe", "groups": ["g"]}).status in (200, 201)
    name = quote(name, safe="")
    for path in (f"stations/{name}", f"stations/safe/groups/{name}", f"schemas/{name}", f"alerts/{name}", f"users/{name}",
                 f"stations/safe/dead-letters/{name}", f"stations/{name}?exact=true"):
        assert web.delete(path).status in (400, 404), path
    ok(web.get("stations/safe/groups/g"))


@pytest.mark.holds_checkpoint
@pytest.mark.store_files
def test_a_damaged_station_is_shown_and_recovered(make_server):
    server = make_server(*WEB, config=USERS, jetstream=True)
    web = Admin(server)
    path = web.station("hurt")
    for number in range(9):
        web.produce(path, f"<{number}>")
    server.kill()
    assert flip(server, "journal/*", b"<4>") == 1
    server.start()
    assert ok(web.get("stations"))["stations"][0]["status"] == ok(web.get(path))["status"] == "damaged"
    (loss,) = ok(web.post(f"{path}/recover"))["partitions"]
    assert loss["lost_ranges"] == [{"first": 5, "last": 5}] and ok(web.get("overview"))["totals"]["damaged"] == 1
    ok(web.post(f"{path}/recover", json={"accept_loss": True}))
    assert ok(web.get(path))["status"] == "ok" and ok(web.post(f"{path}/recover"))["partitions"] == []
    assert "doubt" not in ok(web.get("catalogue"))


# ---- groups ----


def test_a_group_is_created_changed_reset_and_removed(web):
    path = web.station("grouped")
    web.produce(path, *"abcd")
    body = {"name": "Billing.EU", "from": 3, "backoff": ["10s", 60 * S], "max_deliveries": 5}
    added = ok(web.post(f"{path}/groups", json=body), 201)
    assert (added["group"], added["lag"], added["backoff"]) == ("billing.eu", 2, [10 * S, 60 * S])
    ok(web.post(f"{path}/groups", json=body), 200)
    group = f"{path}/groups/billing.eu"
    assert ok(web.patch(group, json={"ack_wait": "1m"})).items() >= {"ack_wait": 60 * S, "backoff": [], "max_deliveries": 5}.items()
    assert ok(web.post(f"{group}/reset", json={"from": 3}))["lag"] == 2
    for skipping in ({"from": "new"}, {"from": 4}):
        assert web.post(f"{group}/reset", json=skipping).json["loss"]["unfinished_jobs"] == 2
    starts = ({"from": "new", "accept_loss": True}, {"from": "new"}, {"since": "1h"}, {"from": 4, "accept_loss": True})
    assert [ok(web.post(f"{group}/reset", json=start))["lag"] for start in starts] == [0, 0, 4, 1]
    for wrong in ({}, {"from": "last"}, {"from": 1, "since": "1h"}, {"since": "yesterday"}, {"from": 99}):
        refused(web.post(f"{group}/reset", json=wrong), 400)
    assert ok(web.get(f"{path}/groups"))["total"] == 1
    refused(web.delete(group), 409)
    ok(web.delete(f"{group}?accept_loss=true"))
    refused(web.get(group), 404)


def test_a_paused_group_gets_nothing_until_it_is_resumed(web):
    path = web.station("resting", partitions=2, groups=["g"])
    group = f"{path}/groups/g"
    web.produce(path, "a")
    assert list(web.findings(group)) == ["no_members"]
    assert "paused_until" in ok(web.post(f"{group}/pause", json={"for": "1h"}))
    assert "thebes group resume resting g" in web.run("group", "pause", "resting", "g")
    assert ok(web.post(f"{group}/consume"))["messages"] == [] and ok(web.get("groups?search=resting"))["groups"][0]["paused"]
    assert list(web.findings(group)) == ["paused"] and "paused until it is resumed" in web.run("group", "info", "resting", "g")
    assert "paused" not in ok(web.post(f"{group}/resume")) and web.take(group, 1)
    assert "is paused until 20" in web.run("group", "pause", "resting", "g", "--for", "1h")
    assert "paused" not in json.loads(web.run("group", "resume", "resting", "g", "--json"))


async def test_the_findings_name_the_message_and_the_member_that_hold_a_group_back(web, connect):
    path = web.station("stuck")
    ok(web.post(f"{path}/groups", json={"name": "g", "ordered_by": "key", "ack_wait": "1h", "retry_delay": []}), 201)
    web.produce(path, "a", "b", "c", key="customer-7")
    nc = await connect(web.server, url=web.server.url("ann", "secret"), name="worker-1")
    sub = await nc.jetstream().pull_subscribe_bind("g", "stuck$1")
    for delivery in range(3):
        (message,) = await sub.fetch(5, timeout=30)
        if delivery < 2:
            await message.nak()
    found = web.findings(f"{path}/groups/g")
    assert set(found) == {"key_blocked", "failing_message"}
    assert found["key_blocked"].items() >= {"seq": 1, "deliveries": 3, "blocks": 2}.items() and found["key_blocked"]["member"]["client"] == "worker-1"
    assert "message 1 was delivered 3 times" in found["failing_message"]["summary"] and "to worker-1 of user ann" in found["failing_message"]["summary"]
    assert [f["check"] for f in json.loads(web.run("group", "info", "stuck", "g", "--json"))["findings"]] == list(found)

    await request(nc, "CONSUMER.DURABLE.CREATE.stuck$1.narrow", {"stream_name": "stuck$1", "config": {
        "durable_name": "narrow", "ack_policy": "explicit", "max_ack_pending": 1, "ack_wait": 3600 * S}})
    web.take(f"{path}/groups/narrow", 1)
    assert "so 2 more cannot be delivered" in web.findings(f"{path}/groups/narrow")["limit_reached"]["summary"]


def test_unacknowledged_messages_are_paged_over_the_partitions(web):
    path = web.station("held", partitions=3)
    group = f"{path}/groups/g"
    ok(web.post(f"{path}/groups", json={"name": "g", "ack_wait": "1h"}), 201)
    web.produce(path, *"abc", partition=1)
    web.produce(path, *"de", partition=3)
    web.take(group, 5)
    for limit in (2, 3, 100):
        listed = [(m["partition"], m["seq"], m["deliveries"]) for m in web.walk(f"{group}/unacknowledged", "messages", limit=limit)]
        assert listed == [(1, 1, 1), (1, 2, 1), (1, 3, 1), (3, 1, 1), (3, 2, 1)]
    assert ok(web.get(f"{group}/unacknowledged?limit=1"))["total"] == 5
    refused(web.get(f"{group}/unacknowledged?cursor=x"), 400, "cursor")


# ---- dead letters ----


def failed_station(web, name):
    """Has three dead letters in each of two partitions."""
    path = web.station(name, partitions=2, groups=["billing.eu", "other"])
    for partition in (1, 2):
        web.produce(path, *(f'{{"id":900719925474099{n}}}' for n in range(3)), partition=partition, headers={"Kind": "order"})
    web.refuse(f"{path}/groups/billing.eu", 6)
    return path, f"{path}/dead-letters"


def test_a_partition_without_a_group_confirms_no_message(web):
    path = web.station("half", partitions=2, retention="ack", protect=False, groups=["g"])
    web.api("CONSUMER.DELETE.half$2.g", None)
    refused(web.post(f"{path}/messages?partition=2", data="dropped"), 409)
    web.produce(path, "kept", partition=1)


def job_ends(web, letters):
    return until(lambda: (info := ok(web.get(f"{letters}/info")))["job"]["state"] == "done" and info, "the end of the job")


def test_dead_letters_are_listed_filtered_and_shown(web):
    path, letters = failed_station(web, "failing")
    for limit in (2, 3, 100):
        assert [d["ref"] for d in web.walk(letters, "dead_letters", limit=limit, group="billing.eu")] == ["1:1", "1:2", "1:3", "2:1", "2:2", "2:3"]
    assert [ok(web.get(letters, params=f))["total"] for f in ({}, {"group": "other"}, {"cause": "refused"}, {"cause": "schema"})] == [6, 0, 6, 0]
    shown = ok(web.get(f"{letters}/2:1"))
    assert shown.items() >= {"id": 1, "group": "billing.eu", "reason": "no such customer", "encoding": "utf8", "headers": {"Kind": ["order"]}}.items()
    assert web.get(f"{letters}/2:1/payload").body.decode() == shown["payload"] == f'{{"id":900719925474099{shown["seq"] - 1}}}'
    assert ok(web.get(f"{letters}/info")).items() >= {"count": 6, "enabled": True, "job": None}.items()
    refused(web.get(f"{letters}/1"), 400, "PARTITION:NUMBER")
    refused(web.get(f"{letters}/1:9"), 404)
    journey = ok(web.get(f"{path}/messages/2:1/journey"))["messages"]
    assert [g["state"] for g in journey[0]["groups"]] == ["dead_letter", "waiting"]
    assert ok(web.get(f"{path}/messages/1/journey?partition=2"))["messages"] == journey


def test_dead_letters_are_resent_copied_and_dropped(web):
    path, letters = failed_station(web, "mended")
    target = web.station("copies")
    for wrong in ({}, {"all": False}, {"ids": ["1:1"], "all": True}, {"ids": ["1:1"], "cause": "refused"}, {"ids": ["1:1", "3:1"]}):
        refused(web.post(f"{letters}/drop", json=wrong), 400)
    assert ok(web.post(f"{letters}/copy", json={"target": "copies", "all": True}))["done"] == 6
    assert all(r["duplicate"] for r in ok(web.post(f"{letters}/copy", json={"target": "copies", "all": True}))["results"])
    assert ok(web.get(target))["messages"] == 6
    some = ok(web.post(f"{letters}/resend", json={"ids": ["1:1", "1:9"], "to": "station"}))
    assert (some["done"], some["results"][0]["seq"], some["results"][1]["error"]["status"]) == (1, 4, 404)
    ok(web.delete(f"{letters}/1:2"))
    refused(web.delete(f"{letters}/1:2"), 404)
    seq = ok(web.get(f"{letters}/1:3"))["seq"]
    ok(web.post(f"{letters}/drop", json={"ids": ["1:3"], "erase": True, "accept_loss": True}))
    refused(web.get(f"{path}/messages/{seq}?partition=1"), 404)
    assert ok(web.post(f"{letters}/resend", json={"all": True, "group": "billing.eu"}), 202)["job"]["total"] == 3
    assert job_ends(web, letters)["job"]["done"] == 3 and ok(web.get(f"{path}/groups/billing.eu"))["lag"] == 4
    ok(web.post(f"{letters}/drop", json={"all": True, "accept_loss": True}), 202)
    assert job_ends(web, letters)["count"] == 0 and ok(web.post(f"{letters}/cancel"))["job"]["state"] == "done"


# ---- schemas, users, clients, alerts and the audit log ----


def test_a_schema_gets_versions_and_stations(web):
    first, second = '{"type":"object","required":["id"]}', '{"type":"object"}'
    assert ok(web.post("schemas/Shop.Order/versions", json={"schema_type": "json", "content": first}))["did_create"]
    schema = "schemas/shop.order"
    refused(web.post(f"{schema}/versions", json={"content": '{"type":"array"}'}), 409, "compatible")
    assert ok(web.post(f"{schema}/versions", json={"content": second}))["version"] == 2
    path = web.station("checked", schema="shop.order", partitions=2)
    assert web.post(f"{path}/messages", data="{}").json["error"]["code"] == 15100 and ok(web.get(path))["schema"]["invalid"] == 1
    ok(web.post(f"{schema}/activate", json={"version": 2}))
    info = ok(web.get(f"{schema}?version=1"))
    assert (info["content"], info["active_version"], {s["station"] for s in info["streams"]}) == (first, 2, {"checked"})
    assert [ok(web.get("schemas", params={"search": text}))["total"] for text in ("ORDER", "x")] == [1, 0]
    ok(web.put(f"{path}/schema", json={"schema": "shop.order", "mode": "observe"}))
    assert ok(web.get(path))["settings"]["schema_mode"] == "observe"
    assert ok(web.patch(path, json={"schema": ""}))["schema"] is None
    assert ok(web.patch(path, json={"schema": "shop.order", "schema_mode": "dead-letter"}))["schema"]["mode"] == "dead-letter"
    refused(web.delete(schema), 409, "detach")
    ok(web.delete(f"{path}/schema"))
    ok(web.delete(schema))
    refused(web.get(schema), 404)


def test_users_are_managed_and_the_audit_log_names_who_did_it(web):
    added = web.post("users", json={"name": "bob", "password": "first password", "read_stations": ["a*"]})
    assert ok(added, 201)["read_stations"] == ["a*"] and b"first" not in added.body
    assert ok(web.patch("users/bob", json={"write_stations": ["b"]})).items() >= {"read_stations": ["a*"], "write_stations": ["b"]}.items()
    ok(web.put("users/bob/password", json={"password": "second password"}))
    refused(Web(web.server, "bob", "second password").get("users"), 403)
    assert [user["name"] for user in ok(web.get("users"))["users"]] == ["bob"]
    ok(web.delete("users/bob"))
    entries = ok(web.get("audit", params={"kind": "user", "name": "bob", "since": "1h"}))["entries"]
    assert (entries[0]["action"], entries[-1]["action"], {e["user"] for e in entries}) == ("remove", "create", {"ann"})
    assert ok(web.get("audit", params={"until": "1h"}))["entries"] == []
    refused(web.get("audit?since=then"), 400, "since")


async def test_a_producer_is_on_the_map_and_can_be_kicked(web, connect):
    web.station("map-copies")
    nc = await connect(web.server, url=web.server.url("ann", "secret"), name="checkout")
    await request(nc, "STREAM.CREATE.MAP", {"name": "MAP", "subjects": ["map"], "republish": {"src": "map", "dest": "map-copies$1.final"},
                                            "metadata": {"thebes.dead_letters": "on", "thebes.dead_letters.copy_to": "map-copies$1.dead"}})
    await nc.jetstream().publish("map", b"x")
    ok(web.post("stations/MAP/groups", json={"name": "g"}), 201)
    drawn = ok(web.get("map?search=map"))
    assert drawn["edges"] == [{"from": "MAP", "to": "map-copies", "via": via} for via in ("republish", "copy_to")] and drawn["is_complete"]
    assert [(p["station"], p["name"], p["connections"]) for p in drawn["producers"]] == [("MAP", "checkout", 1)]
    assert [(g["station"], g["group"], g["lag"]) for g in drawn["groups"]] == [("MAP", "g", 1)]
    assert not ok(web.get("map?search=map&limit=1"))["is_complete"]
    (client,) = ok(web.get("clients?station=MAP"))["clients"]
    assert ok(web.delete(f"clients/{client['id']}"))["kicked"]["name"] == "checkout"
    assert not ok(web.get("stations/MAP"))["producers"][0]["connected"]


def test_an_alert_is_stored_without_showing_its_secrets_and_tested(web):
    class Hook(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(200 if self.path == "/hidden" else 400)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Hook) as hook:
        threading.Thread(target=hook.serve_forever, args=(0.01,), daemon=True).start()
        fields = {"triggers": ["lag"], "target": "webhook", "lag": 10**9, "for": "2m"}
        url = f"http://127.0.0.1:{hook.server_port}/hidden"
        key = ok(web.put("alerts/backlog", json={**fields, "url": url}))["signing_key"]
        refused(web.put("alerts/backlog", json={**fields, "expected_revision": 0}), 409)
        assert "signing_key" not in ok(web.put("alerts/backlog", json=fields))
        listed = web.get("alerts")
        assert ok(listed)["alerts"][0]["fields"]["for"] == 120 * S and b"hidden" not in listed.body and key.encode() not in listed.body
        ok(web.post("alerts/backlog/test"))
        ok(web.put("alerts/backlog", json={**fields, "target": "slack", "url": url + "-not"}))
        assert ok(web.get("alerts/backlog"))["secrets"] == ["url"]
        refused(web.post("alerts/backlog/test"), 502, "400")
        hook.shutdown()
    ok(web.delete("alerts/backlog"))
    refused(web.get("alerts/backlog"), 404)


# ---- the overview, rights, a full disk and a cluster ----


def test_the_overview_has_counters_for_rates_and_the_busiest_station(web):
    path = web.station("busy", groups=["g"])
    before = ok(web.get("overview"))
    web.produce(path, *"x" * 500)
    web.take(f"{path}/groups/g", 100)
    after = ok(web.get("overview"))
    assert [after["totals"][key] - before["totals"][key] for key in ("stored", "delivered", "lag", "unacknowledged")] == [500, 100, 400, 100]
    assert after["lagging"][0]["station"] == after["lagging_groups"][0]["station"] == "busy" and after["is_complete"] and not after["degraded"]

    def busiest():
        web.produce(path, *"x" * 50)
        row = ok(web.get("overview"))["busiest"][0]
        return row["station"] == "busy" and row["rate"] > 0
    until(busiest, "a rate", pause=0.2)
    cluster = ok(web.get("cluster"))
    assert not cluster["is_cluster"] and cluster["nodes"][0]["disk_total"] > 0
    refused(web.post(f"{path}/step-down"), 409)
    refused(web.post("cluster/init"), 409)


async def test_a_user_with_one_station_learns_nothing_of_the_others_by_any_route(make_server, connect):
    web = Admin(make_server(*WEB, config=JOURNAL + USERS, jetstream=True))
    ok(web.post("schemas/payroll-form/versions", json={"schema_type": "json", "content": "{}"}))
    nc = await connect(web.server, url=web.server.url("ann", "secret"), name="payroll-run")
    for name, settings in (("mine", {}), ("payroll", {"schema": "payroll-form"})):
        web.produce(web.station(name, groups=["g", f"{name}-group"], **settings), "1", "2")
        web.refuse(f"stations/{name}/groups/g", 1)
    await nc.jetstream().publish("payroll$1.final", b"3")
    ok(web.post("stations/mine/dead-letters/copy", json={"target": "payroll", "ids": [1]}))
    document = ok(web.get("openapi.json"))
    paths = [path.split("/api/v1/")[1] for path, methods in document["paths"].items()
             if "get" in methods and "/api/v1/" in path and not path.endswith(("events", "channel", "openapi.json"))]
    reader = Admin(web.server, "reader")

    def get(path, station):
        values = {"station": station, "queue": station, "schema": f"{station}-form", "group": "g", "id": 1, "seq": 1}
        others = ("account", "alert", "connector", "function", "flow", "bucket", "store", "key", "name", "tier", "node", "user")
        return reader.get(path.format_map({**dict.fromkeys(others, "x"), **values}))
    for path in paths:
        assert b"payroll" not in get(path, "mine").body, path
        if "{station}" in path or "{queue}" in path or "{schema}" in path:
            hidden, missing = get(path, "payroll"), get(path, "nowhere")
            assert hidden.status == 403 and hidden.body.replace(b"payroll", b"nowhere") == missing.body, path
    hidden, missing = (reader.get(f"stations/{name}/groups/g/channel") for name in ("payroll", "nowhere"))  # with the right it does not end
    assert hidden.status == 403 and hidden.body.replace(b"payroll", b"nowhere") == missing.body
    totals = ok(reader.get("overview"))["totals"]
    assert (totals["stations"], totals["messages"], totals["groups"], totals["dead_letters"]) == (1, 2, 2, 1)
    assert ok(reader.get("stations?search=payroll"))["total"] == 0 and set(ok(reader.get("cluster"))["nodes"][0]) == {"name", "online", "disk_full", "memory_full"}
    assert ok(reader.get("stations/mine"))["rights"] == {"read": True, "write": False, "manage": False}
    for answer in (reader.post("stations/mine/purge?accept_loss=true"), reader.delete("stations/mine/dead-letters/1"), reader.post("stations/payroll/groups/g/pause"),
                   reader.post("stations/mine/dead-letters/copy", json={"target": "payroll", "ids": [1]}), reader.post("stations", json={"name": "new"})):
        refused(answer, 403)
    writer = Admin(web.server, "writer")
    assert writer.names() == ["mine"] and ok(writer.get("groups"))["total"] == 0 and ok(writer.get("stations/mine"))["groups"] == []
    refused(writer.get("stations/mine/dead-letters"), 403)


@pytest.mark.store_files
def test_a_full_disk_is_shown_and_a_purge_works(on_tmpfs):
    on_tmpfs.stop()
    on_tmpfs.flags += WEB
    web = Admin(on_tmpfs.start())
    web.headers = {}
    path, letters = failed_station(web, "full")
    on_tmpfs.leave_free(128 << 20)  # messages are refused, removals are not
    until(lambda: ok(web.get("overview"))["disk_full"], "the full disk", pause=0.1)
    for page in ("stations", path, "groups", f"{path}/groups/other", letters, f"{letters}/1:1", "map", "cluster", "doctor", "audit", "schemas"):
        ok(web.get(page))
    refused(web.post("stations", json={"name": "more"}), 507)
    assert ok(web.post(f"{path}/purge?accept_loss=true"))["purged"] == 6
    ok(web.delete(f"{path}?accept_loss=true"))


def test_three_nodes_add_up_their_figures_and_show_what_a_lost_node_takes_away(make_server):
    config = 'web { listen: "127.0.0.1:-1" }\nsystem_account: SYS\naccounts { SYS { users: [{user: root, password: secret}] }\n' \
             "shop { jetstream: enabled, users: [{user: ann, password: secret}] } }"
    nodes = Nodes(make_server, config=config).start()
    webs = [Admin(node) for node in nodes.nodes]
    safe, spread = webs[0].station("safe", replicas=3, groups=["g"]), webs[1].station("spread", partitions=3, replicas=1, groups=["g"])
    for partition in (1, 2, 3):
        webs[2].produce(spread, "a", "b", partition=partition)
    webs[0].refuse(f"{spread}/groups/g", 2)
    for web in webs:
        overview = until(lambda: (o := ok(web.get("overview")))["is_complete"] and not o["degraded"] and o, "health")
        assert overview["totals"].items() >= {"stations": 2, "messages": 6, "dead_letters": 2, "groups": 2}.items()
        assert len(list(web.walk(f"{spread}/dead-letters", "dead_letters", limit=1))) == 2
    until(lambda: webs[0].post(f"{safe}/step-down", json={"node": "n1"}).status == 200 and ok(webs[2].get(safe))["partitions"][0]["leader"] == "n1",
          "the new leader", pause=0.1)
    refused(webs[0].delete("cluster/nodes/n2"), 403)
    root = Admin(nodes[0], "root")
    assert [node["name"] for node in ok(root.get("cluster"))["nodes"]] == ["n0", "n1", "n2"] and ok(root.post("cluster/recover"))["groups"] == []
    assert refused(root.delete("cluster/nodes/n9"), 400) == 10044
    assert ok(root.post("cluster/finish-upgrade"))["format"]["level"] > 0

    lost = nodes[ok(webs[0].get(spread))["partitions"][0]["leader"]]
    lost.kill()
    web = Admin(nodes.others(lost)[0])
    until(lambda: [row["status"] for row in ok(web.get("stations"))["stations"]] == ["ok", "no_leader"], "the election", pause=0.1)
    assert not ok(web.get("stations?limit=1"))["is_complete"], "a station of another page has no leader"
    overview = ok(web.get("overview"))
    assert overview["degraded"] and not overview["is_complete"] and sum(node["online"] for node in overview["nodes"]) == 2
    assert [r["online"] for r in ok(web.get("cluster/streams?search=safe"))["streams"][0]["replicas"]].count(False) == 1
    assert [f["check"] for f in ok(web.get(f"{spread}/groups/g/findings"))["findings"]] == ["no_leader"]
    assert ok(web.post(f"{safe}/groups/g/pause"))["paused"]


@pytest.mark.bulk
async def test_over_a_thousand_partitions_are_each_counted_once(make_server, connect):
    """They fill several buckets of the inventory."""
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }\n' + USERS, journal="slot_size: 8MB, slot_count: 4").start()
    nc = await connect(nodes[0], url=nodes[0].url("ann", "secret"))
    names = [f"s{number:04}" for number in range(550)]

    async def create(name):
        while "error" in (answer := await request(nc, "THEBES.STATION.CREATE", {"station": name, "partitions": 2, "timeout": 60 * S}, 240)):
            assert answer["error"]["code"] in (503, 504), answer  # a change of leader
    for at in range(0, len(names), 50):
        await asyncio.gather(*map(create, names[at:at + 50]))
    web = Admin(nodes[1])
    until(lambda: ok(web.get("stations"))["is_complete"], "all leaders", pause=0.2)
    rows = [row for offset in (0, 300) for row in ok(web.get("stations", params={"offset": offset, "limit": 300}))["stations"]]
    assert [(row["station"], row["partitions"]) for row in rows] == [(name, 2) for name in names]
    by_lag = ok(web.get("stations", params={"sort": "lag", "offset": 100, "limit": 20}))
    assert (by_lag["total"], [row["station"] for row in by_lag["stations"]]) == (len(names), names[100:120])
    assert ok(web.get("overview"))["totals"]["stations"] == len(names)

    def route_bytes() -> int:
        with urlopen(nodes[1].monitoring + "/routez") as page:
            return sum(route["in_bytes"] for route in json.load(page)["routes"])

    def cost(**params: object) -> int:
        before = route_bytes()
        assert len(web.names(limit=5, offset=200, **params)) == 5
        return route_bytes() - before
    assert cost(sort="lag") > 8000
    until(lambda: cost() < 2000, "a page by name for which the other nodes report only its rows", pause=0.1)
