# SPDX-License-Identifier: Apache-2.0
"""What lets one file serve several installations: references, and the versions that flows are pinned to."""
import json

import pytest

from support.cli_run import good, lines
from support.harness import until
from test_apply import apply, cli, new_server, steps

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def source(word):
    return f"def handler(payload, headers, inputs):\n    return '{word}'\n"


@pytest.fixture
def server(tmp_path):
    with new_server(tmp_path) as running:
        yield running


def test_urls_and_inputs_come_from_variables_and_files(server, tmp_path):
    (tmp_path / "limit.txt").write_bytes(b"5\r\n")
    (tmp_path / "thebes.yaml").write_text(f"""
stations: {{in: , out: }}
functions: {{copy: {{language: python, source: {json.dumps(source("x"))}}}}}
connectors: {{db: {{url: {{env: DATABASE_URL}}}}}}
flows: {{f: {{from: in, to: out, paused: true, function: copy, inputs: {{stage: {{env: STAGE}}, limit: {{file: limit.txt}}}}}}}}
""")
    words = ("apply", "-f", str(tmp_path / "thebes.yaml"))
    env = {"DATABASE_URL": "postgres://shop:geheim%21@127.0.0.1:1/shop", "STAGE": "test"}
    code, _, err = cli(server, *words)
    assert code == 1 and all(f"variable {name} is not set" in err for name in env)
    assert "geheim" not in good(cli(server, *words, env=env))
    exported = good(cli(server, "export"))
    assert "url: postgres://shop@127.0.0.1:1/shop\n    secret: {env: CONNECTOR_DB_SECRET}" in exported
    assert "limit: '5'\n      stage: test\n" in exported
    assert steps(cli(server, *words, "--json", env=env)) == []
    assert steps(cli(server, *words, "--json", env=env | {"STAGE": "live"})) == ["update flow f"]
    assert "the url has a password" in apply(server, f"connectors: {{other: {{url: '{env['DATABASE_URL']}'}}}}")[2]


def test_json_means_what_it_means_to_other_readers(server):
    text = "🎉 \\ud83d\\ude00 \u2028 \u0085 \x7f ü"
    for name, is_ascii in (("escaped", True), ("raw", False)):
        flows = {name: {"from": "in", "to": "out", "paused": True, "function": "copy", "inputs": {"text": text}}}
        file = {"stations": {"in": {}, "out": {}}, "functions": {"copy": {"language": "python", "source": source("🎉")}}, "flows": flows}
        good(apply(server, json.dumps(file, ensure_ascii=is_ascii, indent="\t")))
        assert json.loads(good(cli(server, "flow", "info", name, "--json")))["definition"]["inputs"] == {"text": text}


def test_exported_flow_keeps_the_code_of_its_version(server, tmp_path):
    def add(to, word):
        (tmp_path / "f.py").write_text(source(word))
        good(cli(to, "function", "add", "f", str(tmp_path / "f.py")))

    def pinned_source(of):
        (flow,) = lines(cli(of, "flow", "info", "pinned", "--json"))
        return good(cli(of, "function", "info", *flow["definition"]["function"].split("@"), "--raw"))

    good(apply(server, "stations: {in: , out: }"))
    for word in ("one", "two", "three"):
        add(server, word)
    good(cli(server, "flow", "add", "pinned", "--from", "in", "--to", "out", "--function", "f@2"))
    exported = good(cli(server, "export"))
    assert "'one'" not in exported and steps(apply(server, exported, "--json")) == []

    (tmp_path / "other").mkdir()
    with new_server(tmp_path / "other") as other:
        good(apply(other, exported))
        assert pinned_source(other) == source("two") and good(cli(other, "function", "info", "f", "--raw")) == source("three")
        assert steps(apply(other, exported, "--json")) == []
        good(cli(other, "produce", "in", input="x\n"))
        until(lambda: "two" in cli(other, "consume", "out", "--count", "1")[1], "the output of version 2")
        # the number is taken here, by another source
        changed = exported.replace("'two'", "'four'")
        assert steps(apply(other, changed, "--json")) == ["update function f", "update flow pinned"]
        assert pinned_source(other) == source("four") and good(cli(other, "function", "info", "f", "--raw")) == source("three")
        assert "function f: versions: " in apply(other, exported.replace("return 'two'", "return ("))[2]
