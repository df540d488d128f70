# SPDX-License-Identifier: Apache-2.0
"""Buckets and object stores over REST hold the same data as those of the NATS clients."""
import base64
import hashlib
import http.client
import json
import random
import socket
from urllib.parse import quote, urlsplit

import nats.js.api
import nats.js.errors
import pytest

from support.harness import BUILD, eventually, nth_seq, run_client
from support.replicas import Nodes
from support.web_client import Web, web_url

WEB = 'web { listen: "127.0.0.1:-1" }\n'
NATS = BUILD / "tools/bin/nats"
USERS = """authorization { users: [
  { user: root, password: secret }
  { user: part, password: secret, permissions: { subscribe: "_INBOX.>", publish: [
      "$JS.API.STREAM.NAMES", "$JS.API.STREAM.INFO.KV_settings", "$JS.API.DIRECT.GET.KV_settings.$KV.settings.open.>", "$KV.settings.open.>"] } }
  { user: reader, password: secret, permissions: { read_stations: "orders" } }
] }"""


@pytest.fixture
def server(make_server):
    return make_server(config=WEB, jetstream=True)


@pytest.fixture
def web(server):
    return Web(server)


def ok(answer, status=200):
    assert answer.status == status, answer.body
    return answer.json


def refused(answer, status):
    assert answer.status == status, answer.body
    return answer.json["error"]["message"]


def content(size):
    return random.Random(size).randbytes(size)


def all_pages(web, path, member, **params):
    found, after = [], ""
    while after is not None:
        page = ok(web.get(path, params={**params, "after": after}))
        found += page[member]
        after = page["next"]
    return found


# ---- buckets ----


async def test_keys_are_those_of_a_nats_client(web, nc):
    made = ok(web.post("buckets", json={"name": "settings", "history": 3, "description": "of the shop"}), 201)
    assert (made["history"], made["keys"], made["description"]) == (3, 0, "of the shop")
    kv = await nc.jetstream().key_value("settings")
    assert ok(web.put("buckets/settings/keys/db/main.url", data=b"first")) == {"key": "db/main.url", "revision": nth_seq(1)}
    assert (await kv.get("db/main.url")).value == b"first"
    await kv.put("db/main.url", b"\xff\x00")
    entry = ok(web.get("buckets/settings/keys/db%2Fmain.url"))
    assert (entry["revision"], entry["encoding"], base64.b64decode(entry["payload"])) == (nth_seq(2), "base64", b"\xff\x00")
    assert ok(web.get("buckets/settings/keys/db/main.url", params={"revision": nth_seq(1)}))["payload"] == "first"
    download = web.get("buckets/settings/values/db/main.url")
    assert download.body == b"\xff\x00" and download.headers["Content-Disposition"].startswith("attachment")

    assert f"is not {nth_seq(1)}" in refused(web.put("buckets/settings/keys/db/main.url", data=b"late", params={"revision": nth_seq(1)}), 409)
    assert "has a value" in refused(web.put("buckets/settings/keys/db/main.url", data=b"new", params={"revision": 0}), 409)
    ok(web.delete("buckets/settings/keys/db/main.url", params={"revision": nth_seq(2)}))
    with pytest.raises(nats.js.errors.KeyNotFoundError):
        await kv.get("db/main.url")
    assert "no key db/main.url" in refused(web.get("buckets/settings/keys/db/main.url"), 404)
    ok(web.put("buckets/settings/keys/db/main.url", data=b"again", params={"revision": 0}))
    history = ok(web.get("buckets/settings/history/db/main.url"))["entries"]
    assert [(e["revision"], e["operation"]) for e in history] == [(nth_seq(4), "put"), (nth_seq(3), "delete"), (nth_seq(2), "put")]
    ok(web.delete("buckets/settings/keys/db/main.url", params={"purge": "true"}))
    assert [e["operation"] for e in ok(web.get("buckets/settings/history/db/main.url"))["entries"]] == ["purge"]

    refused(web.delete("buckets/settings"), 409)
    ok(web.delete("buckets/settings?accept_loss=true"))
    for answer in (web.get("buckets/settings"), web.get("buckets/settings/keys"), web.get("buckets/settings/keys/a"),
                   web.put("buckets/settings/keys/a", data=b"")):
        assert refused(answer, 404) == "there is no bucket settings"


@pytest.mark.parametrize("direct", [True, False])
async def test_keys_are_listed_in_pages(web, nc, direct):
    kv = await nc.jetstream().create_key_value(bucket="users", direct=direct)
    keys = [f"{group}.{number}" for group in ("staff", "Guest") for number in range(15)]
    for key in keys:
        await kv.put(key, key.encode() * 100)
    await kv.delete("staff.3")
    listed = all_pages(web, "buckets/users/keys", "keys", limit=7)
    assert [e["key"] for e in listed] == sorted(set(keys) - {"staff.3"})
    assert all(e["truncated"] and e["size"] == 100 * len(e["key"]) and len(e["payload"]) == 256 for e in listed)
    assert len(all_pages(web, "buckets/users/keys", "keys", deleted="true", pattern="staff.*")) == 15
    assert [e["key"] for e in all_pages(web, "buckets/users/keys", "keys", search="guest.2")] == ["Guest.2"]


async def test_pages_of_a_large_bucket_pass_deleted_keys_and_follow_changes(web, nc):
    kv = await nc.jetstream().create_key_value(bucket="users")
    keys = sorted(f"user.{number}" for number in range(9000))
    for key in random.Random(1).sample(keys, len(keys)):
        await nc.publish(f"$KV.users.{key}", b"x")
    for key in keys[10:2500]:
        await nc.publish(f"$KV.users.{key}", headers={"KV-Operation": "DEL"})
    await kv.put("admin", b"x")

    def page(**params):
        answer = ok(web.get("buckets/users/keys", params=params))
        return [entry["key"] for entry in answer["keys"]], answer["next"]

    assert page(limit=20) == (["admin", *keys[:10]], keys[1998])  # a page reads at most 2,000 names
    assert page(limit=20, after=keys[1998]) == (keys[2500:2520], keys[2519])
    assert page(pattern="user.*", search="8999") == (["user.8999"], None)
    await kv.put(keys[-3] + "0", b"x")
    await nc.jetstream().purge_stream("KV_users", subject=f"$KV.users.{keys[-2]}")
    assert page(limit=3, after=keys[-4]) == ([keys[-3], keys[-3] + "0", keys[-1]], None)

    body = {"subjects_filter": "$KV.users.>", "thebes_page": {"after": f"$KV.users.{keys[5000]}", "limit": 2}}
    info = json.loads((await nc.request("$JS.API.STREAM.INFO.KV_users", json.dumps(body).encode(), timeout=30)).data)
    assert list(info["state"]["subjects"]) == [f"$KV.users.{key}" for key in keys[5001:5003]] and info["thebes_has_more"]


async def test_objects_are_listed_in_the_order_of_their_names(web, nc):
    store = await nc.jetstream().create_object_store("files")
    names = ["a", "a/b", "aa", "A", "0", "~", "z?>", "zz>>", "é", "报告.pdf", "Report.PDF"]
    for name in names:
        await store.put(name, b"x")
    await store.delete("aa")
    listed = all_pages(web, "object-stores/files/objects", "objects", limit=2)
    assert [entry["name"] for entry in listed] == sorted(set(names) - {"aa"})
    found = all_pages(web, "object-stores/files/objects", "objects", limit=1, search=".pdf")
    assert [entry["name"] for entry in found] == ["Report.PDF", "报告.pdf"]


def test_names_cannot_reach_other_subjects(web):
    ok(web.post("buckets", json={"name": "a", "max_value_size": 10}), 201)
    ok(web.put("buckets/a/keys/b.c", data=b"kept"))
    for key in ("*.c", ">", "b..c", "b c"):
        for send in (web.get, web.put, web.delete):
            assert "a key is" in refused(send(f"buckets/a/keys/{quote(key)}"), 400)
    assert "name of the bucket" in refused(web.get("buckets/a.b/keys/c"), 400)
    assert "pattern" in refused(web.get("buckets/a/keys", params={"pattern": "a..b"}), 400)
    refused(web.put("buckets/a/keys/large", data=b"x" * 11), 413)
    refused(web.put("buckets/a/keys/large", data=b"x" * (2**20 + 1)), 413)
    assert ok(web.get("buckets/a/keys/b.c"))["payload"] == "kept"


def test_a_user_gets_only_its_buckets_and_keys(make_server):
    server = make_server(config=WEB + USERS, jetstream=True)
    root, part, reader = (Web(server, user=name, password="secret") for name in ("root", "part", "reader"))
    for name in ("settings", "salaries"):
        ok(root.post("buckets", json={"name": name}), 201)
    ok(root.post("object-stores", json={"name": "files"}), 201)
    ok(root.put("object-stores/files/objects/plan", data=b"secret"), 201)
    ok(root.put("buckets/settings/keys/closed.key", data=b"secret"))
    assert [b["name"] for b in ok(root.get("buckets"))["buckets"]] == ["salaries", "settings"]
    page = ok(root.get("buckets", params={"offset": 1, "limit": 1}))
    assert ([b["name"] for b in page["buckets"]], page["total"]) == (["settings"], 2)

    ok(part.put("buckets/settings/keys/open.colour", data=b"blue"))
    assert ok(part.get("buckets/settings/keys/open.colour"))["payload"] == "blue"
    assert [e["key"] for e in ok(part.get("buckets/settings/keys"))["keys"]] == ["open.colour"]
    assert [b["name"] for b in ok(part.get("buckets"))["buckets"]] == ["settings"]
    assert ok(reader.get("buckets"))["total"] == 0 and ok(reader.get("object-stores"))["total"] == 0
    for web in (part, reader):
        for path in ("buckets/settings/keys/closed.key", "buckets/settings/history/closed.key", "object-stores/files/objects/plan"):
            refused(web.get(path), 403)
        refused(web.get("buckets/settings/keys/closed.key", params={"revision": 1}), 403)
        refused(web.put("buckets/settings/keys/closed.key", data=b""), 403)
        refused(web.put("object-stores/files/objects/plan", data=b""), 403)
        refused(web.delete("buckets/salaries"), 403)


# ---- objects ----


async def test_objects_are_those_of_a_nats_client(server, web, nc, tmp_path):
    ok(web.post("object-stores", json={"name": "files"}), 201)
    store = await nc.jetstream().object_store("files")
    name = "reports/März ???>.pdf"  # its base64 has characters that differ in URLs
    path = f"object-stores/files/objects/{quote(name)}"
    for size in (0, 1, 128 * 1024, 3_000_001):
        stored = ok(web.put(path, data=content(size), params={"description": "monthly"}), 201)
        assert (stored["size"], stored["digest"]) == (size, "SHA-256=" + base64.urlsafe_b64encode(hashlib.sha256(content(size)).digest()).decode())
        assert ((await store.get(name)).data or b"") == content(size) == web.get(path).body
    assert ok(web.get("object-stores/files"))["bytes"] < 3_020_000  # the older chunks are gone
    run_client([NATS, "object", "get", "files", name, "-O", tmp_path / "got", "--no-progress"], server)
    assert (tmp_path / "got").read_bytes() == content(3_000_001)

    await store.put("by nats", content(300_000))
    download = web.get("object-stores/files/objects/by%20nats")
    assert download.body == content(300_000) and download.headers["Content-Type"] == "application/octet-stream"
    assert [o["name"] for o in all_pages(web, "object-stores/files/objects", "objects", limit=1)] == ["by nats", name]
    assert [o["description"] for o in all_pages(web, "object-stores/files/objects", "objects", search="März")] == ["monthly"]

    ok(web.delete(path))
    assert [info.name for info in await store.list(ignore_deletes=True)] == ["by nats"]
    assert ok(web.get("object-stores/files"))["bytes"] < 320_000
    assert "has no object" in refused(web.get(path), 404) and "has no object" in refused(web.delete(path), 404)
    assert refused(web.put("object-stores/nosuch/objects/a", data=b"x"), 404) == "there is no object store nosuch"


async def test_an_upload_that_breaks_off_leaves_the_old_object_and_no_chunks(server, web, nc):
    ok(web.post("object-stores", json={"name": "files", "max_bytes": 2_000_000}), 201)
    ok(web.put("object-stores/files/objects/a", data=b"old"), 201)
    address = urlsplit(web_url(server))

    async def messages():
        return (await nc.jetstream().stream_info("OBJ_files")).state.messages

    for size, is_refused in ((500_000, False), (2_300_000, True)):
        with socket.create_connection((address.hostname, address.port), timeout=60) as raw:
            raw.sendall(b"PUT /api/v1/object-stores/files/objects/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n" + content(size))
            if is_refused:
                assert raw.recv(4096).startswith(b"HTTP/1.1 507")
            else:
                await eventually(messages, lambda count: count == 5, "three chunks")
        await eventually(messages, lambda count: count == 2, "the removal of the chunks")
        assert web.get("object-stores/files/objects/a").body == b"old"


async def test_a_download_with_wrong_chunks_does_not_end(web, nc):
    js = nc.jetstream()
    store = await js.create_object_store("files")
    info = await store.put("a", content(400_000))
    await store.put("other", b"kept")

    async def describe(name, **changes):
        description = {"name": name, "bucket": "files", "nuid": info.nuid, "size": info.size, "chunks": info.chunks, "digest": info.digest, **changes}
        await js.publish("$O.files.M." + base64.urlsafe_b64encode(name.encode()).decode(), json.dumps(description).encode())

    await describe("link", nuid="x", size=0, options={"link": {"bucket": "files", "name": "a"}})
    assert web.get("object-stores/files/objects/link").body == content(400_000)
    await describe("wide", nuid=">")
    refused(web.get("object-stores/files/objects/wide"), 409)
    ok(web.delete("object-stores/files/objects/wide"))
    assert web.get("object-stores/files/objects/other").body == b"kept"
    await describe("a", digest="SHA-256=" + "A" * 43 + "=")
    with pytest.raises((http.client.IncompleteRead, ConnectionError)):
        web.get("object-stores/files/objects/a")


def test_three_replicas_serve_on_each_node(make_server):
    nodes = Nodes(make_server, config=WEB).start()
    first, second, third = (Web(node) for node in nodes.nodes)
    assert ok(first.post("buckets", json={"name": "settings", "replicas": 3}), 201)["replicas"] == 3
    ok(first.post("object-stores", json={"name": "files", "replicas": 3}), 201)
    for number, (writer, reader) in enumerate(((first, second), (second, third), (third, first))):
        ok(writer.put("buckets/settings/keys/turn", data=str(number).encode()))
        assert ok(reader.get("buckets/settings/keys/turn"))["payload"] == str(number)
        ok(writer.put("object-stores/files/objects/a", data=content(700_000 + number)), 201)  # max_payload is below the usual chunk
        assert reader.get("object-stores/files/objects/a").body == content(700_000 + number)
