# SPDX-License-Identifier: Apache-2.0
"""An encrypted store: nothing planted can be found in its files, a wrong key harms nothing, and the tools for damage work."""
import asyncio
import ctypes
import hashlib
import hmac
import json
import shutil
import subprocess
import urllib.request

import pytest

from support.cli_run import bad, good, thebes
from support.harness import read_files, until
from support.powercut import Rig
from support.replicas import Nodes, all_current, lead_at, read_all, request, wipe
from support.store_bytes import filler, flip_bit, offsets_of, unpacked
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

KEY, NEW_KEY = "first-key-" + "1" * 32, "second-key-" + "2" * 32
OPEN = 'http: "127.0.0.1:-1", max_payload: 16KB, journal { slot_size: 256KB, slot_count: 4 }, history { interval: "100ms" }'
SMALL = OPEN + ", functions { enabled: true }, authorization { user: root, password: root-password }"
PLANTED = "payload header subject station group schema function secret connector user".split()


def config(base=SMALL, **settings):
    return f"{base}\njetstream {json.dumps(settings, default=str)}\n"


def configure(server, *base, **settings):
    (server.directory / "server.conf").write_text(config(*base, **settings))
    return server


def cli(server, *words, **how):
    return thebes(*words, "--server", server.url("root", "root-password"), "--timeout", "60s", **how)


def offline(*words, key=KEY):
    return thebes(*map(str, words), "--key-file", "-", input=key + "\n")


def page(server, path):
    with urllib.request.urlopen(server.monitoring + path, timeout=60) as answer:
        return answer.read().decode()


def contents(store):
    return read_files(store, lambda path: path.read_bytes())


def readable(store):
    return [str(path) for path, data in contents(store).items() if b"planted" in unpacked(data) or "planted" in str(path.relative_to(store))]


def refusal(server):
    """Returns the only error of a start that must change no file."""
    def state():
        return read_files(server.store, lambda path: (path.stat().st_mtime_ns, hashlib.sha256(path.read_bytes()).digest()))
    before = state()
    ended = subprocess.run(server.argv(), capture_output=True, text=True, timeout=60)
    (line,) = [line for line in ended.stderr.splitlines() if "[FTL]" in line or "[ERR]" in line]
    assert ended.returncode == 1 and state() == before and "-key-" not in ended.stderr
    return line


def decrypt(cipher, key, iv, data):
    openssl, out = ctypes.CDLL("libcrypto.so.3"), ctypes.create_string_buffer(len(data))
    openssl.EVP_CIPHER_CTX_new.restype = openssl.EVP_get_cipherbyname.restype = ctypes.c_void_p
    context = ctypes.c_void_p(openssl.EVP_CIPHER_CTX_new())
    assert openssl.EVP_DecryptInit(context, ctypes.c_void_p(openssl.EVP_get_cipherbyname(cipher)), key, iv)
    assert openssl.EVP_DecryptUpdate(context, out, ctypes.byref(ctypes.c_int()), data, len(data))
    openssl.EVP_CIPHER_CTX_free(context)
    return out.raw


def places(server, text):
    """Returns the files and offsets of a text in the journal and the segments, read as docs/internals/encryption.md describes."""
    store, found = server.store / "jetstream", []
    wrapped = (store / "identity.1").read_bytes()[96:]
    store_key = decrypt(b"aes-256-ctr", hashlib.pbkdf2_hmac("sha256", KEY.encode(), wrapped[:16], int.from_bytes(wrapped[80:84], "little")), wrapped[16:28] + b"\0\0\0\2", wrapped[28:60])
    for path, data in contents(store).items():
        if path.suffix == ".seg" or path.parent.name == "journal":
            name = path.relative_to(store) if path.suffix else "journal/"
            key = b"".join(hmac.digest(store_key, f"{half} {name}".encode(), "sha256") for half in ("data", "tweak"))
            plain = b"".join(decrypt(b"aes-256-xts", key, (at // 4096).to_bytes(16, "little"), data[at:at + 4096]) for at in range(0, len(data), 4096))
            found += [(path, at) for at in offsets_of(text, plain)[:1]]
    return found


def payload(number):
    return filler(4000, number) + mark(number) + filler(3999, f"{number} end")


def mark(number):
    return b"plantedpayload %d." % number


async def fill(nc, count, first=1, stream="S", **settings):
    js = nc.jetstream(timeout=60)
    if first == 1:
        await js.add_stream(name=stream, subjects=[f"{stream}.>"], **settings)
    for number in range(first, first + count):
        await js.publish(f"{stream}.plantedsubject.{number}", payload(number), headers={"Nats-Msg-Id": f"plantedheader{number}"})


async def assert_has(nc, numbers, stream="S"):
    js = nc.jetstream(timeout=60)
    assert (await js.stream_info(stream)).state.messages == len(numbers)
    for number in numbers:
        assert (await js.get_msg(stream, subject=f"{stream}.plantedsubject.{number}")).data == payload(number)


@pytest.fixture
def root(connect):
    return lambda server: connect(server, user="root", password="root-password", allow_reconnect=False)


async def plant(server, nc):
    schema, function = server.directory / "schema.json", server.directory / "function.py"
    schema.write_text('{"title": "plantedschema"}')
    function.write_text("def handler(payload, headers, inputs):\n    return b'plantedfunction', headers\n")
    for words in (("station", "add", "plantedstation"), ("group", "add", "plantedstation", "plantedgroup"), ("schema", "add", "s", str(schema)),
                  ("function", "add", "f", str(function)), ("user", "add", "planteduser", "--read", "*"),
                  ("connector", "add", "plantedconnector", "postgres://shop@127.0.0.1:1/shop", "--secret-file", "-")):
        good(cli(server, *words, input="plantedsecret\n"))
    await fill(nc, 100)
    until(lambda: all((server.store / "history" / name).exists() for name in ("series", "events")), "the history", 60)


async def assert_planted(server, nc):
    await assert_has(nc, range(1, 101))
    assert "planteduser" in good(cli(server, "user", "ls")) and "plantedconnector" in good(cli(server, "connector", "ls"))
    assert "plantedstation" in good(cli(server, "history", "events"))
    assert "has a gap" not in server.log_text()


async def test_no_file_has_the_text_and_only_the_key_opens_the_store(make_server, root, tmp_path):
    server = make_server(jetstream=True, config=config(ek=KEY, cipher="chachapoly"))
    await plant(server, await root(server))
    assert "thebes_store_encrypted 1" in page(server, "/metrics")
    assert KEY not in server.log_text() + page(server, "/varz") + page(server, "/jsz") and "weak_encryption" not in page(server, "/doctor")
    server.stop()
    assert readable(server.store) == [] and any(path.suffix == ".seg" for path, _ in places(server, mark(1)))
    good(offline("check", server.store))
    bad(thebes("check", str(server.store)), 2, "is encrypted", "--key-file")
    bad(offline("check", server.store, key=NEW_KEY), 2, "another key")

    flip_bit(server.store / "jetstream/identity.0", 120)
    assert "is encrypted, but jetstream.key is not set" in refusal(configure(server))
    assert "another key" in refusal(configure(server, key=NEW_KEY))

    segments = {path: data for path, data in contents(server.store).items() if path.suffix == ".seg"}
    configure(server, key=NEW_KEY, prev_key=KEY).start().stop()
    largest = max(segments, key=lambda path: len(segments[path]))
    assert largest.read_bytes().startswith(segments[largest])
    assert "another key" in refusal(configure(server, key=KEY))
    (tmp_path / "key").write_text(NEW_KEY + "\n")
    (server.store / "jetstream/state.lmdb").unlink()
    await assert_planted(configure(server, key_file=tmp_path / "key").start(), await root(server))


def convert(server, *more, key=KEY):
    copy = server.directory / "copy"
    good(offline("encrypt", server.store, copy, *more, key=key))
    assert readable(copy) == []
    good(offline("check", copy, key=key))
    shutil.rmtree(server.store)
    copy.rename(server.store)


async def test_an_existing_node_is_encrypted_and_gets_a_new_store_key(make_server, root, tmp_path):
    server = make_server(jetstream=True, config=config())
    await plant(server, await root(server))
    bad(offline("encrypt", server.store, tmp_path / "copy"), 1, "in use")
    server.stop()
    everything = b"".join(map(unpacked, contents(server.store).values()))
    assert [word for word in PLANTED if f"planted{word}".encode() not in everything] == []
    assert "thebes encrypt" in refusal(configure(server, key=KEY))
    bad(offline("encrypt", server.store, server.store), 1, "exists already")
    bad(offline("encrypt", server.store, server.store / "jetstream/copy"), 1, "within the store")
    convert(server)
    (tmp_path / "old").write_text(KEY)
    convert(server, "--prev-key-file", tmp_path / "old", key=NEW_KEY)
    await assert_planted(configure(server, key=NEW_KEY).start(), await root(server))


@pytest.mark.bulk
@pytest.mark.parametrize("count", [1, 100])
async def test_the_copy_of_a_killed_node_survives_a_power_cut(make_server, root, tmp_path, count):
    server = make_server(jetstream=True, config=config())
    await fill(await root(server), count)
    server.kill()
    old = server.store.rename(tmp_path / "old")
    rig = Rig(server.store, tmp_path)
    good(thebes("encrypt", str(old), str(server.store), "--key-file", "-", input=KEY, env=rig.env()))
    rig.cut(1, keep="nothing")
    await fill(await root(configure(server, key=KEY).start()), 100, count + 1)
    server.again()
    await assert_has(await root(server), range(1, count + 101))


@pytest.mark.bulk
async def test_a_cluster_is_encrypted_node_by_node_repairs_damage_and_is_left(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    await fill(nc, 400, num_replicas=3)
    await request(nc, "STREAM.PURGE.S", {"seq": 200})  # so that the empty node gets an install
    await fill(nc, 400, 401)
    await nc.close()
    for index, (key, change) in enumerate([(KEY, convert), (NEW_KEY, wipe), (KEY, convert)]):
        nodes[index].stop()
        change(nodes[index])
        nodes.ready([configure(nodes[index], nodes.text(index), key=key).start()])
    nc = await connect(nodes[0])
    await all_current(nc)
    for place in places(nodes[2], mark(250)):
        flip_bit(*place)
    assert not places(nodes[2], mark(250))
    good(thebes("scrub", "start", "--server", nodes[2].url()))
    await asyncio.to_thread(until, lambda: places(nodes[2], mark(250)), "the repair", 120, 1)
    for name in ("n0", "n1", "n2"):
        await all_current(nc)
        await lead_at(nc, name)
        assert len(await read_all(nc)) == 601 and readable(nodes[name].store) == []
    for node in nodes:
        node.stop()
    bad(thebes("cluster", "leave", str(nodes[1].store)), 1, "--key-file")
    good(offline("cluster", "leave", nodes[1].store, "--accept-loss", key=NEW_KEY))
    await assert_has(await connect(configure(nodes[1], "max_payload: 64KB", key=NEW_KEY).start()), range(200, 801))


@pytest.mark.bulk
async def test_a_secure_delete_removes_the_message_also_for_the_owner_of_the_key(make_server, root):
    server = make_server(jetstream=True, config=config(key=KEY))
    nc = await root(server)
    await fill(nc, 100)
    for number in (1, 100):
        assert places(server, mark(number))
        await request(nc, "STREAM.MSG.DELETE.S", {"seq": number})
    until(lambda: not places(server, mark(1)) + places(server, mark(100)), "the erasure", 120, 0.5)
    await assert_has(nc, range(2, 100))


@pytest.mark.bulk
@pytest.mark.parametrize("count", [5, 150])
async def test_damage_is_reported_and_recovered(make_server, root, count):
    server = make_server(jetstream=True, config=config(OPEN, key=KEY))
    await fill(await root(server), count)
    server.kill()
    for place in places(server, mark(3)):
        flip_bit(*place)
    assert offline("check", server.store)[0] == 1
    good(cli(server.start(), "scrub", "start"))
    until(lambda: "damaged" in page(server, "/doctor"), "the finding", 60, 0.2)
    assert readable(server.store) == []
    server.again()
    good(cli(server, "station", "recover", "S", "--accept-loss"))
    await assert_has(await root(server), [1, 2, *range(4, count + 1)])


@pytest.mark.bulk
async def test_a_backup_of_a_plain_node_is_restored_under_a_short_key_that_the_log_does_not_show(make_server, root, tmp_path):
    plain = make_server(jetstream=True, config=config())
    server = make_server(*WEB, jetstream=True, config=config(OPEN, encryption_key="s3cr3t"))
    await fill(await root(plain), 50)
    good(cli(plain, "backup", str(tmp_path / "backup")))
    good(cli(server, "restore", str(tmp_path / "backup")))
    await assert_has(await root(server), range(1, 51))
    assert readable(server.store) == [] and "weak_encryption" in page(server, "/doctor")
    configure(server, OPEN, key="s3cr3t-2", prev_key="s3cr3t").reload()
    until(lambda: "jetstream.key" in server.log_text(), "the refused reload")
    assert Web(server).get("cluster").json["nodes"][0]["encrypted"]
    assert "s3cr3t" not in server.log_text()


@pytest.mark.bulk
def test_a_key_file_that_an_editor_has_saved_again_opens_the_store(make_server, tmp_path):
    lines, path = f"{KEY}\n{NEW_KEY}\n", tmp_path / "key"
    path.write_text("\ufeff" + lines)
    server = make_server(jetstream=True, config=config(key_file=path))
    server.stop()
    for text in (lines, lines.replace("\n", "\r\n"), f"\n {lines} \n"):
        good(offline("check", server.store, key=text))
    bad(offline("check", server.store, key=KEY), 2, "another key")
    configure(server, key=KEY + NEW_KEY).start()


@pytest.mark.parametrize("settings, error", [
    ({"key": 314159}, "expected a string"), ({"key_file": "/dev/null"}, "1 to 4096 bytes"), ({"key_file": "missing"}, "cannot be read"), ({"key": " "}, "empty"),
    ({"key": "314159x", "key_file": "/dev/null"}, "only one"), ({"prev_key": "314159x"}, "the new key too"), ({"cipher": "des"}, "expected aes")])
def test_a_bad_setting_is_refused_without_showing_the_key(tmp_path, settings, error):
    (tmp_path / "conf").write_text(config("", **settings))
    code, _, said = thebes("server", "-t", "-c", str(tmp_path / "conf"))
    assert code == 1 and error in said and "314159" not in said
