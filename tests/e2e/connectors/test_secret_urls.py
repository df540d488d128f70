# SPDX-License-Identifier: Apache-2.0
"""The URL of a webhook is a secret: no output has it, and everything works without it at hand."""
import json

import pytest

from connector_tools import Operator, Receiver
from support.cli_run import good
from support.harness import until
from support.store_bytes import read_unpacked
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

CONFIG = 'authorization { users: [{user: root, password: secret}] }\noutbound_allow: ["127.0.0.1"]\n'
BACKUP_KEY = f'backup_key: "{"k" * 32}"\n'
KEY = "geheim-signing-key"
TAIL = "/services/geheimXpath?token=geheimXquery"


@pytest.fixture
def start(make_server):
    return lambda config="": Operator(make_server(*WEB, config=CONFIG + config, jetstream=True), "root", "secret")


@pytest.fixture
def hook():
    with Receiver() as receiver:
        receiver.paths = []
        receiver.answer = lambda request: receiver.paths.append(request.path) or 200
        yield receiver


def path_of_test(root, hook):
    root("connector", "test", "hook")
    return hook.paths.pop()


def apply(root, text, *flags, **env):
    return root.run("apply", "-f", "-", *flags, input=text, env=env)


def test_no_output_has_the_url_of_a_webhook(start, hook):
    root = start()
    web = Web(root.server, "root", "secret")
    root.connector("hook", hook.url + TAIL, secret=KEY)
    root("station", "add", "s")
    root("flow", "add", "f", "--from", "s", "--to", "hook:")
    hook.answer = lambda request: 422
    root("produce", "s", "1")
    until(lambda: "HTTP status 422" in root("flow", "logs", "f"), "the dead letter", pause=0.1)

    commands = ("connector info hook", "connector ls", "connector test hook", "flow info f", "flow logs f", "dls ls s",
                "audit", "doctor", "export")
    results = [root.run(*words.split(), *flags) for words in commands for flags in ((), ("--json",))]
    assert [err for code, _, err in results if code == 2] == [], "no usage errors"
    shown = [out + err for _, out, err in results]
    shown += [web.get(path).body.decode() for path in ("connectors", "connectors/hook", "flows/f", "export")]
    shown += [root("request", f"$JS.API.THEBES.OBJECT.{verb}", "") for verb in ("GET.connector.hook", "LIST.connector")]
    assert [text for text in (*shown, root.server.log_text()) if "geheim" in text] == []
    assert f"{hook.url}/…" in shown[0] and f"{hook.url}/…" in shown[-1]


def test_a_change_keeps_the_url_and_the_signing_key(start, hook):
    root = start()
    web = Web(root.server, "root", "secret")
    root.connector("hook", hook.url + TAIL, secret=KEY)
    assert "signed with" not in root("connector", "set", "hook", "--option", "timeout_s=7")
    assert "signed with" not in root("connector", "set", "hook", hook.url + TAIL)
    fields = web.get("connectors/hook").json["fields"]
    assert web.put("connectors/hook", json={"fields": fields | {"users": ["ann"]}}).status == 200
    assert path_of_test(root, hook) == TAIL

    elsewhere = fields["url"].replace("127.0.0.1", "localhost")
    for name, url in (("hook", elsewhere), ("copy", fields["url"])):
        refused = web.put(f"connectors/{name}", json={"fields": {"url": url, "secret": KEY}})
        assert refused.status == 400 and "give the whole url" in refused.body.decode()


def test_an_export_has_a_reference_and_applies_without_it(start, hook):
    root, other = start(), start()
    root.connector("hook", hook.url + TAIL, "--option", "timeout_s=7", secret=KEY)
    exported = root("export")
    assert "url: {env: CONNECTOR_HOOK_URL}" in exported
    released = exported.replace("{env: CONNECTOR_HOOK_URL}", hook.url + TAIL)
    for text, env in ((exported, {}), (exported, {"CONNECTOR_HOOK_URL": hook.url + TAIL}), (released, {})):
        assert apply(root, text, **env) == (0, "the server matches the file: 1 unchanged\n", "")
    assert "timeout_s: 8" in good(apply(root, exported.replace("'7'", "'8'")))
    assert path_of_test(root, hook) == TAIL

    code, _, err = apply(other, exported)
    assert code == 1 and "CONNECTOR_HOOK_URL is not set" in err and "CONNECTOR_HOOK_SECRET is not set" in err
    env = {"CONNECTOR_HOOK_URL": f"{hook.url}/geheim", "CONNECTOR_HOOK_SECRET": KEY}
    for site in (other, root):
        plan = good(apply(site, exported, "--dry-run", **env)) + good(apply(site, exported, "--json", **env))
        assert "url: (secret)" in plan and "geheim" not in plan
        assert path_of_test(site, hook) == "/geheim"


def test_a_backup_has_the_url_only_among_its_sealed_secrets(start, hook, tmp_path):
    old, same, keyless = start(BACKUP_KEY), start(BACKUP_KEY), start()
    old.connector("hook", hook.url + TAIL, secret=KEY)
    old("backup", tmp_path / "backup")
    assert not any(b"geheim" in read_unpacked(path) for path in (tmp_path / "backup").rglob("*") if path.is_file())

    code, out, err = keyless.run("restore", tmp_path / "backup")
    assert code == 0 and "thebes connector set hook URL" in err and "geheim" not in out + err
    assert f"{hook.url}/…" in keyless("connector", "info", "hook")
    assert "restored connector hook" in same("restore", tmp_path / "backup")
    assert path_of_test(same, hook) == TAIL
    assert json.loads(same("restore", tmp_path / "backup", "--json"))["present"] == [{"kind": "connector", "name": "hook"}]
