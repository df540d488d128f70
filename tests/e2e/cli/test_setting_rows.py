# SPDX-License-Identifier: Apache-2.0
"""Takes every row of station_settings.def and group_settings.def through the command, REST, apply and export."""
import json
import re
from types import SimpleNamespace

import pytest

from functions.function_bed import running
from support.cli_run import bad, good, lines, thebes
from support.harness import ROOT, Server
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
UNITS = {"": 1, "MILLIS": 10**6, "SECONDS": 10**9, "DAYS": 86400 * 10**9}
NUMBERS = {"NUMBER": 3, "SIZE": 5000, "DURATION": 45 * 10**9}
# Values that do not follow from the type and the bounds, and the settings that they need.
SAMPLES = {
    "replicas": {"replicas": 1}, "retention": {"retention": "messages", "max_msgs": 3}, "tier": {"tier": "cold", "max_age": 10**12},
    "schema": {"schema": "order"}, "mirror": {"mirror": "origin"}, "sources": {"sources": ["origin"]},
    "origin_domain": {"mirror": "far", "origin_domain": "hub"}, "origin_api": {"mirror": "far", "origin_api": "other.api"},
    "origin_filter": {"mirror": "origin", "origin_filter": "origin$1.a"}, "origin_seq": {"mirror": "origin", "origin_seq": 3},
    "dls_full": {"dead_letters": "failed", "dls_full": "hold"},
    "ordered_by": {"ordered_by": "subject"}, "where": {"where": "payload.total > 1"}, "rate": {"rate": "100/s"}}


def rows_of(noun):
    text = (ROOT / f"include/storage/thebes/{noun}_settings.def").read_text()
    found = re.findall(r'^SETTING\((\w+), "(\S+)", (\w+), "(\S*)", "\S*", (\w+),(.*(?:\n\t.*)*)', text, re.M)
    assert len(found) == text.count("\nSETTING(")
    for key, option, kind, words, change, rest in found:
        assert option == key.replace("_", "-")
        more = dict(re.findall(r'\.(\w+) = (?:{ )?"([^"]*)"', rest))
        more |= {name: UNITS[unit] * int(count) for name, unit, count in re.findall(r"\.(min|max) = (?:(\w+)\()?(\d+)", rest)}
        yield SimpleNamespace(noun=noun, key=key, kind=kind, words=words.split("|"), more=more, is_changeable=change in ("FREE", "KEPT", "LIMIT"),
                              is_origin=key.startswith(("mirror", "sources", "origin_")))


ROWS = {row.key: row for noun in ("station", "group") for row in rows_of(noun)}


def needed_by(row, name):
    if "needs_word" in row.more:
        return {row.more["needs"]: row.more["needs_word"]}
    return sample(ROWS[row.more["needs"]], name) if "needs" in row.more else {}


def sample(row, name):
    if row.kind in NUMBERS:
        value = min(max(NUMBERS[row.kind], row.more.get("min", 0)), row.more.get("max", 2**62))
    elif row.kind == "WORD":
        value = row.words[1]
    else:
        value = {"FLAG": True, "TEXT": "text", "TEXTS": [f"of.{name}"], "DURATIONS": [10**9]}[row.kind]
    return SAMPLES.get(row.key) or needed_by(row, name) | {row.key: value}


def typed(key, value):
    if isinstance(value, list):
        return [typed(key, item) for item in value]
    return f"{value}ns" if ROWS[key].kind.startswith("DURATION") else value


def options(settings):
    for key, value in settings.items():
        yield "--" + key.replace("_", "-")
        if value is not True:
            yield ",".join(typed(key, value)) if isinstance(value, list) else typed(key, value)


def cli(server, *words):
    return thebes(*words, "--server", server.url(), "--timeout", "30s")


def apply(server, document):
    good(thebes("apply", "-f", "-", "-y", "--server", server.url(), "--timeout", "30s", input=json.dumps(document)))


def collection(row):
    return "stations" if row.noun == "station" else "stations/origin/groups"


def by_command(server, row, name, settings, is_new):
    names = [name] if row.noun == "station" else ["origin", name]
    good(cli(server, row.noun, "add" if is_new else "set", *names, *options(settings), *["-y"] * (not is_new)))


def by_rest(server, row, name, settings, is_new):
    web = Web(server)
    answer = web.post(collection(row), json={"name": name, **settings}) if is_new else web.patch(f"{collection(row)}/{name}", json={**settings, "accept_loss": True})
    assert answer.status < 300, answer


def by_apply(server, row, name, settings, is_new):
    entry = {name: {key: typed(key, value) for key, value in settings.items()}}
    apply(server, {"stations": entry if row.noun == "station" else {"origin": {"groups": entry}}})


@pytest.fixture(scope="module")
def node(module_path):
    with running(Server(module_path, *WEB, config='outbound_allow: ["127.0.0.1"]\n', jetstream=True)) as server:
        # No message is stored, so the tier needs no real service.
        apply(server, {"schemas": {"order": {"type": "json", "content": "{}"}}, "stations": {"origin": {}},
                       "tiers": {"cold": {"url": "s3://lake/rows", "endpoint": server.web}}})
        yield server


def check_row(node, row, is_new):
    names = []
    for write in [by_rest, by_apply] + ([] if row.key.startswith("schema") else [by_command]):
        name = f"{row.key}-{write.__name__}-{int(is_new)}"
        settings = sample(row, name)
        if not is_new:
            by_rest(node, row, name, {} if row.key in ("max_age", "max_msgs", "max_bytes") else needed_by(row, name), True)
        write(node, row, name, settings, is_new)
        shown = Web(node).get(f"{collection(row)}/{name}").json
        if not row.is_origin:
            assert shown.get("settings", shown)[row.key] == settings[row.key], name
        names.append(name)
    export = good(cli(node, "export"))
    (entry,) = {re.search(rf"^( +){name}:.*\n((?:\1 .*\n)*)", export, re.M)[2].replace(name, "") for name in names}
    assert f" {row.key}: " in entry or row.key == "replicas"  # one node has only the default
    if "info" in row.more:
        assert f"\n  {row.more['info']} " in good(cli(node, "station", "info", names[0]))


@pytest.mark.parametrize("key", ROWS)
def test_each_front_end_creates_the_same(node, key):
    check_row(node, ROWS[key], is_new=True)


@pytest.mark.bulk
@pytest.mark.parametrize("key", [key for key, row in ROWS.items() if row.is_changeable])
def test_each_front_end_changes_the_same(node, key):
    check_row(node, ROWS[key], is_new=False)


def test_each_row_is_in_help_openapi_console_and_reference(node):
    schemas = Web(node).get("openapi.json").json["components"]["schemas"]
    console = Web(node).get("/lib/setting-rows.js").body.decode()
    reference = (ROOT / "docs/reference/settings.md").read_text()
    helps = {noun: good(thebes("help", noun, "set")) for noun in ("station", "group")}
    for key, row in ROWS.items():
        assert (key in schemas[f"{row.noun.title()}Change"]["properties"]) == row.is_changeable, key
        assert (key in schemas["StationSettings" if row.noun == "station" else "Group"]["properties"]) != row.is_origin, key
        assert (f"  --{key.replace('_', '-')} " in helps[row.noun]) == (row.is_changeable and not key.startswith("schema")), key
        assert (f'name: "{key}"' in console) == ("label" in row.more), key
        assert f"| `{key}` |" in reference


def test_each_changeable_flag_can_be_switched_off(node):
    for key in (key for key, row in ROWS.items() if row.kind == "FLAG" and row.is_changeable and row.noun == "station"):
        option = key.replace("_", "-")
        good(cli(node, "station", "add", key, *options(sample(ROWS[key], key))))
        bad(cli(node, "station", "set", key, f"--{option}", f"--no-{option}"), 2, f"give either --{option} or --no-{option}")
        good(cli(node, "station", "set", key, f"--no-{option}", "-y"))
        assert not Web(node).get(f"stations/{key}").json["settings"].get(key)


def test_storage_has_the_defaults_that_rest_shows(node):
    settings = Web(node).get("stations/origin").json["settings"]
    (info,) = lines(cli(node, "dls", "info", "origin", "--json"))
    for limit in ("max_age", "max_count", "max_bytes"):
        assert info[limit] == settings[f"dls_{limit}"]
