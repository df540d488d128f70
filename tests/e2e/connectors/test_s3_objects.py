# SPDX-License-Identifier: Apache-2.0
"""Objects that appear late or are archived, the lag of an S3 source, and computed prefixes. The bucket is a mock, which can set times."""
import json
import time
from urllib.parse import unquote

import pytest

from support.harness import until
from support.replicas import Nodes
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
SMALL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
NOON = 1_700_000_000


class TimedBucket(Bucket):
    """`allowance` is the number of PUTs that it accepts before it refuses one."""

    class Handler(Bucket.Handler):
        def serve(self):
            bucket = self.server
            if self.command == "GET" and unquote(self.path).removeprefix("/lake/") in bucket.archived:
                return self.answer(403, b"<Error><Code>InvalidObjectState</Code></Error>")
            if self.command == "PUT" and bucket.allowance and next(bucket.puts) % (bucket.allowance + 1) == bucket.allowance:
                self.rfile.read(int(self.headers["Content-Length"]))
                return self.answer(503)
            return super().serve()

        def list(self, query):
            after, bucket = query.get("continuation-token") or query.get("start-after", ""), self.server
            left = [row for row in sorted(bucket.listed.items()) if row[0] > after]
            page = left[:bucket.page_size]
            rows = "".join(f"<Contents><Key>{key}</Key><ETag>1</ETag><Size>{size}</Size><LastModified>{stamp}</LastModified></Contents>"
                           for key, (size, stamp) in page)
            more = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{page[-1][0]}</NextContinuationToken>" if page != left else ""
            bucket.listings += not more
            bucket.queries.append(query)
            self.answer(200, f"<ListBucketResult>{rows}{more}</ListBucketResult>".encode())

        do_GET = do_PUT = serve

    def __init__(self):
        self.listed, self.archived, self.allowance, self.puts = {}, set(), 0, iter(range(10**9))
        self.page_size, self.queries = 1000, []
        super().__init__()

    def complete(self, names, began):
        """Each object has its name as its only line."""
        self.objects |= {f"in/{name}": f"{name}\n".encode() for name in names}
        stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(NOON + began))
        self.listed = self.listed | {f"in/{name}": (len(name) + 1, stamp) for name in names}

    def listed_again(self):
        before = self.listings
        until(lambda: self.listings > before + 2, "further listings")


@pytest.fixture
def bucket():
    with TimedBucket() as made:
        yield made


def connect(admin, bucket, folder=""):
    admin.connector("lake", f"s3+http://key@127.0.0.1:{bucket.port}/lake{folder}", "--option", "interval_ms=50")
    return admin


@pytest.fixture
def admin(make_server):
    made = Admin(make_server(config=SMALL, jetstream=True))
    made("station", "add", "events")
    return made


def missed(admin):
    return admin.json("flow", "info", "f")["missed"]


def test_slow_uploads_are_read_once_and_an_archived_object_is_a_gap(admin, bucket):
    bucket.complete(["frozen", "small"], 1000)
    bucket.archived.add("in/frozen")
    connect(admin, bucket)("flow", "add", "f", "--from", "lake:in/", "--to", "events")
    assert admin.read("events", 1) == ["small"]
    bucket.complete(["slow"], 500)
    assert admin.read("events", 1) == ["slow"]

    admin.server.kill()
    bucket.complete(["slower"], -500_000)
    bucket.complete(["same-second"], 1000)
    del bucket.listed["in/slow"]
    admin.server.start()
    assert admin.read("events", 2) == ["slower", "same-second"]
    bucket.listed_again()
    bucket.complete(["last"], 2000)
    assert admin.read("events", 1) == ["last"]
    until(lambda: missed(admin) == 1, "the gap")
    assert "in/frozen was found archived" in admin("flow", "info", "f") + admin("flow", "logs", "f")


@pytest.mark.bulk
def test_what_a_stopped_source_cannot_find_is_a_gap(admin, bucket):
    old, late = [f"old{n:03}" for n in range(300)], [f"late{n:03}" for n in range(300)]
    bucket.complete(old, -500_000)
    bucket.complete(["new"], 1000)
    connect(admin, bucket)("flow", "add", "f", "--from", "lake:in/", "--to", "events")
    assert admin.read("events", 301) == [*old, "new"]
    bucket.listed_again()
    bucket.complete(["newer"], 1001)  # its position has the old objects apart
    assert admin.read("events", 1) == ["newer"]

    admin.server.kill()
    bucket.listed = {key: row for key, row in bucket.listed.items() if not "in/old0" < key < "in/old290"}
    bucket.complete(["slow"], 900)
    bucket.complete(["slowest"], -400_000)
    admin.server.start()
    assert admin.read("events", 1) == ["slow"]
    until(lambda: missed(admin) == 1, "the gap that may hide the slowest")
    assert "cannot tell whether an upload was completed late" in admin("flow", "info", "f") + admin("flow", "logs", "f")

    admin.server.kill()
    bucket.complete(late, 800)
    admin.server.start()
    until(lambda: missed(admin) == 2, "the gap")
    until(lambda: "were completed late" in admin("flow", "logs", "f"), "its reason")


@pytest.mark.bulk
def test_order_by_name_reads_earlier_names_once_and_no_replaced_object(admin, bucket):
    names, bucket.page_size = [f"m{n:02}" for n in range(20)], 3
    bucket.complete(names, -500_000)
    bucket.complete(["n"], 1000)
    connect(admin, bucket)("flow", "add", "f", "--from", "lake:in/?order=name", "--to", "events")
    assert admin.read("events", 21) == [*names, "n"]
    bucket.complete(["m01"], 1100)
    bucket.complete(["m10-slow"], 900)
    assert admin.read("events", 1) == ["m10-slow"]

    admin.server.kill()
    bucket.complete(["a", "m02", "m19-slow", "n"], 1200)
    admin.server.start()
    assert admin.read("events", 2) == ["a", "m19-slow"]
    bucket.queries.clear()
    until(lambda: len(bucket.queries) >= 60, "further listings")
    assert sum("start-after" in query for query in bucket.queries[:60]) >= 25, "about half of the requests are short listings"
    bucket.complete(["z"], 2000)
    assert admin.read("events", 1) == ["z"] and missed(admin) == 0

    admin.server.kill()
    bucket.page_size = 1000
    bucket.complete([f"b{n}" for n in range(300)], 1500)
    admin.server.start()
    until(lambda: missed(admin) == 1, "the gap")


@pytest.mark.bulk
def test_a_new_leader_finds_slow_uploads(make_server, bucket):
    nodes = Nodes(make_server).start()
    first = Admin(nodes[0])
    first("station", "add", "events", "--replicas", "3")
    bucket.complete(["small"], 1000)
    connect(first, bucket)("flow", "add", "f", "--from", "lake:in/", "--to", "events")
    until(lambda: first.json("station", "info", "events")["state"]["messages"], "the first line")
    for step, node in enumerate(nodes.nodes):
        node.kill()
        bucket.complete([f"slow{step}"], step)
        node.start()
        nodes.ready()
    assert first.read("events", 4) == ["small", "slow0", "slow1", "slow2"]


@pytest.mark.bulk
def test_neither_an_empty_listing_nor_another_suffix_makes_objects_late(admin, bucket):
    bucket.complete(["a.txt", "b.json"], 0)
    connect(admin, bucket)("flow", "add", "f", "--from", "lake:in/?suffix=.json", "--to", "events")
    assert admin.read("events", 1) == ["b.json"]
    listed, bucket.listed = bucket.listed, {}
    bucket.listed_again()
    bucket.listed = listed
    bucket.listed_again()
    admin("flow", "set", "f", "--from", "lake:in/")
    bucket.complete(["c.txt"], 10)
    assert admin.read("events", 1) == ["c.txt"]
    bucket.complete(["slow.txt"], 5)
    assert admin.read("events", 1) == ["slow.txt"]


@pytest.mark.bulk
@pytest.mark.parametrize("order, expected", [("time", len("a\nwaiting\n")), ("name", len("waiting\n"))])
def test_the_lag_of_a_paused_source_is_measured(admin, bucket, order, expected):
    def lag_is(size):
        until(lambda: [s.get("source_lag_bytes") for s in admin.json("flow", "info", "f").get("sources", [])] == [size], f"a lag of {size} bytes", 120, 0.3)

    bucket.complete(["first"], 10)
    connect(admin, bucket)("flow", "add", "f", "--from", f"lake:in/?order={order}", "--to", "events")
    assert admin.read("events", 1) == ["first"]
    lag_is(0)
    admin("flow", "pause", "f")
    bucket.complete(["a"], 0)
    bucket.complete(["waiting"], 20)
    lag_is(expected)
    admin("flow", "resume", "f")
    lag_is(0)


def stored_lines(bucket):
    """Returns the payloads by the folder of their objects."""
    folders = {}
    for key, body in sorted(dict(bucket.objects).items()):
        folders.setdefault(key.rpartition("/f/")[0], []).extend(map(json.loads, body.splitlines()))
    return folders


def test_computed_prefixes_keep_their_values_in_one_segment(admin, bucket):
    folders = {"de": "de", "..": "%2E%2E", "../x": "..%2Fx", "50%\\": "50%25%5C", "kö ln?": "kö ln?"}
    messages = [{"at": value, "n": n} for n in range(3) for value in folders]
    admin.produce("events", map(json.dumps, [*messages, {"at": "x" * 795}, {}]))
    connect(admin, bucket, "/own")("flow", "add", "f", "--from", "events", "--start", "all", "--to", "lake:/{payload.at}/?format=payload")
    expected = {f"own/{folder}": [m for m in messages if m["at"] == value] for value, folder in folders.items()}
    until(lambda: stored_lines(bucket) == expected, "the objects")
    until(lambda: len(admin("dls", "ls", "events", "--group", "flow~f", "--json").splitlines()) == 2, "the dead letters")


@pytest.mark.bulk
def test_a_write_with_many_prefixes_passes_a_rate_limit_without_repeats(admin, bucket):
    bucket.allowance = 100
    messages = [{"at": n % 300, "n": n} for n in range(600)]
    admin.produce("events", map(json.dumps, messages))
    connect(admin, bucket)("flow", "add", "f", "--from", "events", "--start", "all", "--to", "lake:{payload.at}/?format=payload")
    expected = {str(at): messages[at::300] for at in range(300)}
    until(lambda: stored_lines(bucket) == expected, "the objects", 180, 0.2)
