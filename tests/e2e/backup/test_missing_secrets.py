# SPDX-License-Identifier: Apache-2.0
"""A backup without `backup_key` lacks the secrets. Everything is restored all the same, and waits for them."""
import json
import re

import pytest

from connectors.connector_tools import CERTS, Receiver
from support.cli_run import bad, good
from support.harness import until
from support.replicas import Nodes
from support.web_client import WEB, Web
from test_whole_backup import HOOK_KEY, KEY, SMALL, USERS, Admin, names

pytestmark = pytest.mark.thebes

MAIL = "--email a@example.com --from b@example.com --smtp smtps://127.0.0.1:1 --login ann"
TLS = f"--tls-cert-file {CERTS}/server.pem --tls-key-file {CERTS}/server-key.pem"
# The command that adds an object, and the options that the restore has to name.
OBJECTS = {
    "connector add hook http://127.0.0.1:1/path --secret-file KEY --token-file KEY --secret-headers-file HEADERS":
        "URL --secret-file FILE --token-file FILE --secret-headers-file FILE",
    f"connector add cache rediss://127.0.0.1:1 --secret-file KEY {TLS}": "--secret-file FILE --tls-key-file FILE",
    "tier add cold s3://lake --endpoint http://127.0.0.1:1 --access-key a --secret-file KEY": "--secret-file FILE",
    "alert add slack --on backup --slack http://127.0.0.1:1/path": "--slack @FILE",
    "alert add teams --on backup --teams http://127.0.0.1:1/path": "--teams @FILE",
    "alert add signed --on backup --webhook http://127.0.0.1:1/path": "--webhook @FILE --secret-file FILE",
    "alert add pager --on backup --pagerduty abc --events-url http://127.0.0.1:1/in": "--pagerduty @FILE",
    f"alert add mail --on backup {MAIL} --secret-file KEY": "--secret-file FILE",
    f"alert add oauth --on backup {MAIL} --token-url https://127.0.0.1:1/t --client-id c --refresh-token-file KEY":
        "--refresh-token-file FILE",
}


@pytest.fixture
def start(make_server):
    return lambda config="": Admin(make_server(*WEB, config=SMALL + USERS + config, jetstream=True), "root", "secret")


def waiting(admin):
    lists = [admin.api(f"THEBES.OBJECT.LIST.{kind}")["objects"] for kind in ("connector", "tier", "alert")]
    return sorted(f"{o['kind']} {o['name']}" for objects in lists for o in objects if "missing_secrets" in o)


def test_every_object_waits_for_its_secrets_and_the_named_command_gives_them(start, tmp_path):
    files = {"KEY": HOOK_KEY, "HEADERS": "X-Key: abc", "URL": "http://127.0.0.1:1/path", "PAGER": "abc"}
    for name, text in files.items():
        (tmp_path / name).write_text(text + "\n")
    old, new, third = start(), start(), start()
    for command in OBJECTS:
        old(*(tmp_path / word if word in files else word for word in command.split()))
    everything = sorted(" ".join(command.split()[0:3:2]) for command in OBJECTS)
    advice = {"thebes {0} set {2} ".format(*command.split()) + options for command, options in OBJECTS.items()}
    old("backup", tmp_path / "first")

    new("restore", tmp_path / "first")
    new("backup", tmp_path / "second")
    for admin, place, outcome in (new, "first", "present"), (third, "second", "restored"):
        code, out, err = admin.run("restore", tmp_path / place, "--json")
        assert code == 0 and set(re.findall("`(.*?)`", err)) == advice
        assert names(json.loads(out)[outcome]) == names(json.loads(out)["needs_secrets"]) == everything
    findings = json.loads(new.run("doctor", "--json")[1])["findings"]
    assert names(f["details"] for f in findings if f["check"] == "secret_missing") == everything
    assert "thebes alert set slack --slack @FILE" in new("alert", "ls")
    for kind, name in ("connector", "cache"), ("tier", "cold"), ("alert", "mail"):
        bad(new.run(kind, "test", name), 1, f"thebes {kind} set {name} --secret-file FILE")
    assert "thebes tier set cold" in new("tier", "info", "cold")
    assert Web(new.server, "root", "secret").get("connectors/cache").json["missing_secrets"] == ["secret", "tls_key"]

    new("connector", "set", "hook", "--option", "timeout_s=7")
    new("alert", "set", "pager", "--for", "1m")
    good(new.run("apply", "-f", "-", "-y", input=new("export")))
    assert waiting(new) == everything, "other changes keep the marks"
    values = {"--secret-headers-file": tmp_path / "HEADERS", "--pagerduty": f"@{tmp_path}/PAGER",
              "--tls-key-file": CERTS / "server-key.pem"}
    for command in advice:
        words = command.split()[1:]
        for at, word in enumerate(words):
            usual = {"FILE": tmp_path / "KEY", "@FILE": f"@{tmp_path}/URL", "URL": files["URL"]}
            words[at] = values.get(words[at - 1], usual[word]) if word in usual else word
        new(*words)
    assert waiting(new) == []
    third("connector", "set", "cache", "--secret-file", "", "--tls-key-file", "", "--tls-cert-file", "")
    assert "connector cache" not in waiting(third)
    refusal = third.api("THEBES.OBJECT.PUT.connector.other", {"fields": {"url": {"missing": True}}})
    assert "only a secret" in refusal["error"]["description"]


def test_a_flow_sends_nothing_until_its_webhook_has_all_its_secrets(start, make_server, tmp_path):
    old, new = start(), Admin(Nodes(make_server, config=USERS).start()[1], "root", "secret")
    (tmp_path / "token").write_text("bearer-1\n")
    with Receiver() as hook:
        old.connector("hook", hook.url + "/in", "--token-file", tmp_path / "token", secret=HOOK_KEY)
        old("station", "add", "orders")
        old("flow", "add", "f", "--from", "orders", "--to", "hook:", "--paused")
        old.produce("orders", range(3))
        old("backup", tmp_path / "backup")
        new("restore", tmp_path / "backup")
        new("flow", "resume", "f")
        new.waits("f", "`thebes connector set hook URL --secret-file FILE --token-file FILE`")

        new("connector", "set", "hook", hook.url + "/in", "--secret-file", "-", input=HOOK_KEY)
        new.waits("f", "`thebes connector set hook --token-file FILE`")
        assert hook.accepted == []
        new("connector", "set", "hook", "--token-file", tmp_path / "token")
        until(lambda: len(hook.accepted) >= 3, "the messages")
        sent = [(request.path, request.headers["Authorization"], request.body) for request in hook.accepted]
        assert sent == [("/in", "Bearer bearer-1", b"%d" % n) for n in range(3)]


@pytest.mark.parametrize("way", ["backup_key", "apply"])
def test_the_key_or_a_file_completes_a_restored_webhook(start, tmp_path, way):
    old, new = start(KEY), start()
    with Receiver() as hook:
        hook.answer = lambda request: 200 if request.path == "/in" else 500
        old.connector("hook", hook.url + "/in", secret=HOOK_KEY)
        old("backup", tmp_path / "backup")
        assert "this server's backup_key does not open them" in new.run("restore", tmp_path / "backup")[2]
        if way == "apply":
            env = {"CONNECTOR_HOOK_URL": hook.url + "/in", "CONNECTOR_HOOK_SECRET": HOOK_KEY}
            good(new.run("apply", "-f", "-", "-y", input=old("export"), env=env))
        else:
            assert new.server.stop() == 0
            config = new.server.directory / "server.conf"
            config.write_text(f"{config.read_text()}\n{KEY}")
            new.server.start()
            assert "restored connector hook" in new("restore", tmp_path / "backup")
        assert waiting(new) == [] and "works" in new("connector", "test", "hook")
