# SPDX-License-Identifier: Apache-2.0
"""The settings of a station do not undo what the configuration file revokes, at a reload or across a start."""
import json
import re
from pathlib import Path
from typing import Any

import pytest

from support.cli_run import bad, good, thebes
from support.harness import Server, until
from support.identity_provider import Provider, role
from support.replicas import Nodes
from support.tenants import Tenant

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
STATIONS = "read_stations: [tap, own], write_stations: [tap, own]"
SUBSCRIBER = f'{STATIONS}, subscribe: "pay.>"'
REJECTED = "would not take the access away"


def users(bob: str) -> str:
    return f"""authorization {{ users: [{{ user: root, password: pw }},
        {{ user: bob, password: pw, permissions: {{ {bob} }} }},
        {{ user: ann, password: pw, permissions: {{ read_stations: "*" }} }}] }}\n"""


def run(server: Server, user: str, line: str) -> Any:
    return thebes(*[word.replace("''", "") for word in line.split()], "-s", server.url(user, "pw"), input="long-enough")


def do(server: Server, user: str, *lines: str) -> str:
    return [good(run(server, user, line)) for line in lines][-1]


def edit(server: Server, before: str, after: str) -> None:
    path = server.directory / "server.conf"
    assert before in path.read_text()
    path.write_text(path.read_text().replace(before, after))


def reload(server: Server) -> str:
    """Returns what the reload has logged."""
    start = len(server.log_text())
    server.reload()
    until(lambda: re.search("Reloaded server|Failed to reload", server.log_text()[start:]), "the reload")
    return server.log_text()[start:]


def restart(server: Server, before: str, after: str) -> None:
    do(server, "root", "audit")  # waits until the entries are stored
    server.kill()
    edit(server, before, after)
    server.start()


def reads(server: Server, user: str, station: str = "tap") -> bool:
    code, _, error = run(server, user, f"tail {station}")
    assert code == 0 or "permission" in error.lower(), error
    return code == 0


def add_forwarding(server: Server, setting: dict[str, Any]) -> None:
    do(server, "bob", "station add own")
    with Tenant(server, "bob") as bob:
        config = {"name": "tap$1", "subjects": ["tap$1.>"], **setting}
        assert "error" not in bob.ask("$JS.API.STREAM.CREATE.tap$1", config)


REPUBLISH = {"republish": {"src": "tap$1.>", "dest": "own$1.>"}}
COPY_TO = {"metadata": {"thebes.dead_letters": "on", "thebes.dead_letters.copy_to": "own$1.final"}}
TO_SUBJECT = {"republish": {"src": "tap$1.>", "dest": "out.>"}}
FORWARDER = f'{STATIONS}, publish: "out.>", subscribe: "out.>"'


# ---- a reload ----

@pytest.mark.parametrize("after", [STATIONS, f'{STATIONS}, subscribe: {{ allow: "pay.>", deny: "pay.cards" }}',
                                   "read_stations: tap/group", "view_stations: tap, view_payloads: true"])
def test_a_reload_does_not_revoke_a_subject_that_the_user_reads_through_a_station(make_server, after: str) -> None:
    server = make_server(config=JOURNAL + users(SUBSCRIBER), jetstream=True)
    do(server, "bob", "station add tap --subjects pay.>")
    edit(server, SUBSCRIBER, after)
    log = reload(server)
    assert REJECTED in log and 'user "bob"' in log and "pay.> through station tap" in log

    do(server, "root", "station set tap --subjects '' -y")
    assert "Reloaded server" in reload(server)


@pytest.mark.parametrize("setting, after", [
    (REPUBLISH, "read_stations: own, write_stations: [tap, own]"), (COPY_TO, "read_stations: own"),
    (REPUBLISH, "read_stations: [tap, own], write_stations: tap"),
    (TO_SUBJECT, 'read_stations: own, subscribe: "out.>"'), (TO_SUBJECT, STATIONS)])
def test_a_reload_does_not_revoke_what_a_station_passes_on(make_server, setting: dict[str, Any], after: str) -> None:
    server = make_server(config=JOURNAL + users(FORWARDER), jetstream=True)
    add_forwarding(server, setting)
    edit(server, FORWARDER, after)
    assert "station tap passes messages to" in reload(server)

    edit(server, after, "read_stations: other")
    assert "Reloaded server" in reload(server)


def test_a_reload_checks_roles_and_default_permissions(make_server, tmp_path: Path) -> None:
    defaults = f"authorization {{ default_permissions: {{ {SUBSCRIBER} }}, users: [{{ user: bob, password: pw }}] }}"
    server = make_server(config=JOURNAL + defaults, jetstream=True)
    do(server, "bob", "station add tap --subjects pay.>")
    edit(server, SUBSCRIBER, STATIONS)
    assert REJECTED in reload(server)

    with Provider(tmp_path) as provider:
        roles = provider.config(role("tappers", f"permissions: {{ {SUBSCRIBER} }}"))
        server = make_server(config=JOURNAL + users(STATIONS) + roles, jetstream=True)
        do(server, "root", "station add tap --subjects pay.>")
        edit(server, SUBSCRIBER, STATIONS)
        assert f'role "tappers" {REJECTED}' in reload(server)


# ---- a start ----

def test_a_start_suspends_the_user_from_its_station_and_keeps_storing_for_others(make_server) -> None:
    server = make_server(config=JOURNAL + users(SUBSCRIBER), jetstream=True)
    do(server, "bob", "station add tap --subjects pay.>", "station add own")
    do(server, "root", "station set tap --subjects pay.>,more --max-age 30d -y")
    restart(server, SUBSCRIBER, STATIONS)

    do(server, "root", "request pay.new card")
    assert not reads(server, "bob") and reads(server, "bob", "own") and "card" in do(server, "ann", "tail tap")
    bad(run(server, "bob", "station set tap --subjects '' -y"), 1)
    assert 'user "bob" is suspended from station tap' in server.log_text()
    findings = json.loads(run(server, "root", "doctor --json")[1])["findings"]
    assert [f["details"]["user"] for f in findings if f["check"] == "owner_lacks_rights"] == ["bob"]
    assert "Reloaded server" in reload(server) and not reads(server, "bob")

    bad(run(server, "root", "station set tap --subjects more -y"), 1, 'the suspension of user "bob"')
    do(server, "root", "station set tap --subjects pay.> -y")
    edit(server, STATIONS, "read_stations: own")
    assert "Reloaded server" in reload(server)
    do(server, "root", "station set tap --subjects '' -y", "station purge tap -y")
    edit(server, "read_stations: own", STATIONS)
    assert "Reloaded server" in reload(server) and "card" not in do(server, "bob", "tail tap")


def test_a_suspension_ends_with_its_station(make_server) -> None:
    server = make_server(config=JOURNAL + users(SUBSCRIBER), jetstream=True)
    do(server, "bob", "station add tap --subjects pay.>")
    restart(server, SUBSCRIBER, STATIONS)
    do(server, "root", "station rm tap -y", "station add tap")
    until(lambda: reads(server, "bob"), "the end of the suspension")


def test_a_start_suspends_the_author_of_a_subject_until_its_permission_is_back(make_server) -> None:
    manager = 'manage_stations: tap, read_stations: tap, subscribe: "pay.>"'
    server = make_server(config=JOURNAL + users(manager), jetstream=True)
    do(server, "root", "station add tap")
    do(server, "bob", "station set tap --subjects pay.>")
    restart(server, '"pay.>"', '"other"')
    assert not reads(server, "bob")

    edit(server, '"other"', '"pay.>"')
    assert "Reloaded server" in reload(server) and reads(server, "bob")


def test_a_start_leaves_what_an_administrator_has_set_up(make_server) -> None:
    server = make_server(config=JOURNAL + users(STATIONS), jetstream=True)
    do(server, "bob", "station add tap")
    do(server, "root", "station set tap --subjects pay.>", "station add own --subjects more")
    restart(server, STATIONS, STATIONS)
    assert reads(server, "bob") and reads(server, "bob", "own") and "suspended" not in server.log_text()


def test_a_start_suspends_nobody_for_what_a_truncated_audit_entry_leaves_open(make_server) -> None:
    server = make_server(config=JOURNAL + users(STATIONS), jetstream=True)
    subjects = [f"{'long' * 20}.{number}" for number in range(20)]
    do(server, "bob", "station add tap")
    do(server, "root", f"station set tap --subjects {','.join(subjects)} -y")
    do(server, "bob", f"station set tap --subjects {','.join(subjects[1:])} -y")
    restart(server, STATIONS, STATIONS)
    assert reads(server, "bob")


@pytest.mark.parametrize("setting", [REPUBLISH, COPY_TO])
def test_a_start_suspends_the_user_from_what_its_station_passes_on(make_server, setting: dict[str, Any]) -> None:
    server = make_server(config=JOURNAL + users(STATIONS), jetstream=True)
    add_forwarding(server, setting)
    restart(server, "read_stations: [tap, own]", "read_stations: [own]")
    assert not reads(server, "bob", "own")
    bad(run(server, "root", "station rm tap -y"), 1, 'the suspension of user "bob"')

    restart(server, "[own], write_stations: [tap, own]", "[tap, own], write_stations: tap")
    assert reads(server, "bob") and reads(server, "bob", "own")
    bad(run(server, "bob", "produce tap forged"), 1, "write station tap")
    do(server, "root", "station rm tap -y")
    until(lambda: 'user "bob" from tap has ended' in server.log_text(), "the end of the suspension")


def test_a_start_follows_a_revoked_subject_through_the_settings_of_the_user(make_server) -> None:
    before = FORWARDER.replace('subscribe: "out.>"', 'subscribe: ["out.>", "pay.>"]')
    server = make_server(config=JOURNAL + users(before), jetstream=True)
    add_forwarding(server, {"subjects": ["tap$1.>", "pay.>"], "republish": {"src": "pay.>", "dest": "out.>"}})
    restart(server, before, FORWARDER)
    with Tenant(server, "bob") as bob:
        assert "Permissions Violation" in bob.sync("SUB out.new 1\r\n")[0]


def test_each_node_of_a_cluster_checks_its_own_file(make_server) -> None:
    nodes = Nodes(make_server, config=users(SUBSCRIBER)).start()
    nodes[2].kill()  # it learns of the station only after its start
    until(lambda: run(nodes[0], "bob", "station add tap --subjects pay.> --replicas 1")[0] == 0, "the station")
    for node in nodes:
        edit(node, SUBSCRIBER, STATIONS)
    nodes[2].start()
    until(lambda: "is suspended" in nodes[2].log_text(), "the suspension")
    assert not reads(nodes[2], "bob")
    assert REJECTED in reload(nodes[0]) and REJECTED in reload(nodes[1])
