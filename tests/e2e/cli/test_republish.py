# SPDX-License-Identifier: Apache-2.0
"""`thebes republish` and its REST route store the same message once more, or report why they do not."""
import json

import pytest

from support.cli_run import bad, good, thebes
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CONFIG = """journal { slot_size: 1MB, slot_count: 4 }
    web { listen: "127.0.0.1:-1" }
    authorization { users: [{user: admin, password: p}, {user: clerk, password: p, permissions: {read_stations: "*", write_stations: "*"}},
        {user: reader, password: p, permissions: {read_stations: "*"}}, {user: writer, password: p, permissions: {write_stations: "*"}}] }"""


@pytest.fixture
def server(make_server):
    return make_server(config=CONFIG, jetstream=True)


def cli(server, *words, user="admin"):
    return thebes(*words, "--server", server.url(user, "p"), "--timeout", "30s")


def by_command(server, station, seq, user="admin"):
    code, out, err = cli(server, "republish", station, seq, "--json", user=user)
    return json.loads(out if code == 0 else err)


def by_route(server, station, seq, user="admin"):
    partition, _, seq = seq.rpartition(":")
    return Web(server, user, "p").post(f"/api/v1/stations/{station}/messages/{seq}/republish", params={"partition": partition} if partition else {}).json


@pytest.mark.parametrize("republish", [by_command, by_route])
async def test_instructions_to_the_server_are_left_out_and_the_rest_stays(server, connect, republish):
    nc = await connect(server, user="admin", password="p")
    js = nc.jetstream()
    await nc.request("$JS.API.STREAM.CREATE.PLAIN", json.dumps({"name": "PLAIN", "subjects": ["plain.>"], "allow_rollup_hdrs": True, "allow_msg_ttl": True}).encode(), 30)
    kept = {"Type": "a: b", "Nats-TTL": "1h"}
    await js.publish("plain.a.b", b"\x00\xff", headers={**kept, "Nats-Msg-Id": "a", "Nats-Rollup": "all", "Nats-Expected-Last-Sequence": "0"})
    assert republish(server, "PLAIN", "1") == {"partition": 0, "seq": 2, "duplicate": False}
    again = await js.get_msg("PLAIN", 2)
    assert (again.subject, again.data, again.headers) == ("plain.a.b", b"\x00\xff", {**kept, "Thebes-Original-Msg-Id": "a"})
    assert (await js.stream_info("PLAIN")).state.messages == 2

    # Neither another stream nor another subject may get the message.
    for change, problem in (({"subjects": ["other"]}, "takes no messages on the subject"), ({"subject_transform": {"src": "plain.>", "dest": "plain.x.>"}}, "transforms")):
        await nc.request("$JS.API.STREAM.UPDATE.PLAIN", json.dumps({"name": "PLAIN", "subjects": ["plain.>"], "allow_rollup_hdrs": True, "allow_msg_ttl": True, **change}).encode(), 30)
        assert problem in str(republish(server, "PLAIN", "1")["error"])


@pytest.mark.parametrize("republish", [by_command, by_route])
def test_keys_duplicates_and_rights_apply_as_to_any_message(server, republish):
    good(cli(server, "station", "add", "prices", "--retention", "key", "--partitions", "3"))
    stored = Web(server, "admin", "p").post("/api/v1/stations/prices/messages", params={"key": "green tea"}, data=b"3.20").json
    place = f"{stored['partition']}:1"
    assert ["error" in republish(server, "prices", place, user) for user in ("reader", "writer")] == [True, True]
    assert republish(server, "prices", place, "clerk") == {**stored, "seq": 2}
    assert "error" in republish(server, "prices", place)  # it was replaced

    good(cli(server, "station", "add", "once", "--dedup-content", "1h"))
    good(cli(server, "produce", "once", "x"))
    assert republish(server, "once", "1") == {"partition": 1, "seq": 1, "duplicate": True}


def test_command_names_the_outcome_and_explains_a_wrong_reference(server):
    good(cli(server, "station", "add", "orders", "--partitions", "2"))
    good(cli(server, "produce", "orders", "x", "-n", "2"))
    outcomes = [good(cli(server, "republish", "orders", "2:1", "--id", "retry")) for _ in range(2)]
    assert outcomes == ["stored as message 2:2\n", "not stored: it is a duplicate of message 2:2\n"]
    for wrong in ("1", "3:1", "x"):
        bad(cli(server, "republish", "orders", wrong), 2, "PARTITION:SEQ")
