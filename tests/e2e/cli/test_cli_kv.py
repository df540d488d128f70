# SPDX-License-Identifier: Apache-2.0
"""`thebes kv` and the NATS clients use the same buckets."""
import json
import subprocess
from pathlib import Path

import pytest
from nats.js.errors import KeyNotFoundError

from support.cli_run import bad, good, lines, thebes
from support.cli_run import run as run  # fixture
from support.harness import BUILD, nth_seq, until
from support.replicas import Nodes
from test_cli_text import CONTROLS, SHOWN, on_terminal

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
BINARY = bytes(range(256))


@pytest.mark.parametrize("binary", [None, Path("/usr/sbin/nats-server")], ids=["thebes", "nats-server"])
async def test_clients_and_the_command_see_each_others_keys(make_server, connect, binary):
    server = make_server(jetstream=True, binary=binary)
    js = (await connect(server)).jetstream(timeout=30)

    def kv(*words, **how):
        return thebes("kv", *words, "-s", server.url(), "--timeout", "30s", **how)

    def nats_kv(*words):
        return subprocess.run([BUILD / "tools/bin/nats", "-s", server.url(), "--timeout", "30s", "kv", *words], capture_output=True, check=True).stdout

    assert kv("put", "ours", "a", "1") == (0, "a stored, revision 1\n", "thebes: created the bucket ours, which did not exist\n")
    good(kv("put", "ours", "bin.b", input=BINARY, text=False))
    good(kv("put", "ours", "empty", input=""))
    ours = await js.key_value("ours")
    assert (await ours.get("bin.b")).value == BINARY == nats_kv("get", "ours", "bin.b", "--raw")
    assert lines(kv("rm", "ours", "a", "-j")) == [{"key": "a", "revision": 4}]
    with pytest.raises(KeyNotFoundError):
        await ours.get("a")
    assert sorted(await ours.keys()) == good(kv("ls", "ours")).split() == ["bin.b", "empty"]
    assert kv("get", "ours", "empty") == (0, "", "")

    nats_kv("add", "theirs", "--history", "5")
    theirs = await js.key_value("theirs")
    for key in ("z", "deleted", "purged", "eu.x", "eu.x"):
        await theirs.put(key, BINARY)
    await theirs.delete("deleted")
    nats_kv("purge", "theirs", "purged", "--force")
    assert good(kv("get", "theirs", "z", input=b"", text=False)) == BINARY
    assert good(kv("ls", "theirs")) == "eu.x\nz\n"
    assert [(key["key"], key["revision"], key["size"]) for key in lines(kv("ls", "theirs", "eu.*", "-j"))] == [("eu.x", 5, 256)]
    for key in ("deleted", "purged", "never"):
        bad(kv("get", "theirs", key), 1, f"has no key {key}")
        bad(kv("rm", "theirs", key), 1, f"has no key {key}")
    good(kv("rm", "theirs", "deleted", "--purge"))
    assert [entry.operation for entry in await theirs.history("deleted")] == ["PURGE"]

    assert [(bucket["name"], bucket["history"]) for bucket in lines(kv("ls", "-j"))] == [("ours", 1), ("theirs", 5)]
    good(kv("rm", "theirs", "-y"))
    assert nats_kv("ls", "--names").split() == [b"ours"]


def test_settings_and_mistakes(server, run):
    assert "no buckets" in good(run("kv", "ls"))
    settings = ("--history", 3, "--ttl", "1m", "--max-bytes", "1MiB", "--max-value-size", 100, "--description", "é")
    (bucket,) = lines(run("kv", "add", "b", *settings, "-j"))
    assert [bucket[key] for key in ("history", "ttl", "max_bytes", "max_value_size", "description")] == [3, 60 * 10**9, 2**20, 100, "é"]
    good(run("kv", "create", "b", *settings))
    bad(run("kv", "add", "b", "--history", 4), 1, "exists with another --history")
    assert good(run("kv", "list")).splitlines()[1].split() == ["b", "0", "0", "3", "1m", "1"]

    good(run("kv", "put", "b", "k", CONTROLS))
    assert on_terminal(server, "kv", "get", "b", "k") == f"{SHOWN}\n"
    good(run("kv", "put", "b", "k", "--file", "-", input=b"\xff", text=False))
    assert [(entry["payload"], entry["encoding"], entry["revision"]) for entry in lines(run("kv", "get", "b", "k", "-j"))] == [("/w==", "base64", nth_seq(2))]
    bad(run("kv", "put", "b", "k", "x" * 101), 1, "bucket b", "10054")

    for words in (("get", "none", "k"), ("ls", "none"), ("rm", "none", "k"), ("rm", "none", "-y")):
        bad(run("kv", *words), 1, "there is no bucket none")
    for words, hint in ((("put", "new", "a b", "v"), "a key has"), (("get", "b", "*"), "a key has"), (("rm", "b", "", "-y"), "a key has"),
                        (("put", "a.b", "k", "v"), "name of a bucket"), (("ls", "b", "a..b"), "PATTERN"), (("rm", "b"), "give -y"),
                        (("rm", "b", "--purge", "-y"), "needs a KEY"), (("add", "new", "--history", 65), "1 to 64")):
        bad(run("kv", *words), 2, hint)
    assert [bucket["name"] for bucket in lines(run("kv", "ls", "-j"))] == ["b"]


async def test_more_keys_than_one_request_lists(run, nc):
    good(run("kv", "add", "b", "--history", 2))
    for n in range(5000):
        await nc.publish(f"$KV.b.{n}", b"v")
    for n in range(1000, 3500):
        await nc.publish(f"$KV.b.{n}", headers={"KV-Operation": "DEL"})
    await nc.request("$KV.b.1000", b"again", timeout=30)
    assert good(run("kv", "ls", "b")).split() == sorted(str(n) for n in range(5000) if not 1000 < n < 3500)


def test_users_with_few_rights(make_server):
    server = make_server(jetstream=True, config="""authorization { users: [{ user: admin, password: x }
        { user: lookup, password: x, permissions: { read_stations: KV_b } }
        { user: writer, password: x, permissions: { publish: "$KV.b.>" } }
        { user: eu, password: x, permissions: { publish: ["$JS.API.STREAM.INFO.KV_b", "$JS.API.DIRECT.GET.KV_b.$KV.b.eu.>"] } }] }""")

    def kv(user, *words):
        return thebes("kv", *words, "-s", server.url(user, "x"))

    good(kv("admin", "put", "secret", "k", "v"))
    assert "or none that this user may see" in good(kv("lookup", "ls"))
    good(kv("admin", "add", "b"))
    for key in ("eu.a", "eu.gone", "us.b"):
        good(kv("writer", "put", "b", key, key))
    good(kv("writer", "rm", "b", "eu.gone"))
    assert good(kv("lookup", "get", "b", "us.b")) == "us.b" and good(kv("eu", "get", "b", "eu.a")) == "eu.a"
    assert good(kv("eu", "ls", "b")) == "eu.a\n"
    assert [bucket["name"] for bucket in lines(kv("lookup", "ls", "-j"))] == ["b"]
    bad(kv("eu", "get", "b", "eu.gone"), 1, "has no key")
    for user, *words in (("lookup", "put", "b", "k", "v"), ("lookup", "rm", "b", "us.b"), ("lookup", "get", "secret", "k"), ("lookup", "ls", "b"),
                         ("eu", "get", "b", "us.b"), ("eu", "ls", "b", "us.>"), ("writer", "ls", "b"), ("writer", "rm", "b", "-y")):
        bad(kv(user, *words), 1, "Permissions Violation")


def test_a_flow_looks_up_a_replicated_bucket(make_server):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }").start()

    def run(node, *words):
        return thebes(*words, "-s", nodes[node].url(), "--timeout", "30s")

    for n in range(3):
        good(run(n, "kv", "put", f"b{n}", "c1", json.dumps({"tier": n})))
        assert json.loads(good(run((n + 1) % 3, "kv", "get", f"b{n}", "c1"))) == {"tier": n}
    good(run(0, "kv", "add", "one", "--replicas", 1))
    buckets = until(lambda: len(found := lines(run(1, "kv", "ls", "-j"))) == 4 and found, "the answers of all leaders")
    assert [bucket["replicas"] for bucket in buckets] == [3, 3, 3, 1]

    for station in ("orders", "gold"):
        good(run(0, "station", "add", station))
    good(run(0, "produce", "orders", '{"customer":"c1"}'))
    good(run(0, "flow", "add", "f", "--from", "orders", "--to", "gold", "--set", "payload.tier = lookup('b2', payload.customer).tier"))
    assert json.loads(good(run(0, "consume", "gold", "-g", "g", "-f", "-n", 1))) == {"customer": "c1", "tier": 2}
