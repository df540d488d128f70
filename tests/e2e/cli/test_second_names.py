# SPDX-License-Identifier: Apache-2.0
"""Words and members that have two names."""
import pytest

from support.cli_run import good, lines, thebes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def test_both_names_of_the_start_and_of_the_payload_work(make_server):
    server = make_server(*WEB, jetstream=True)
    web = Web(server)
    for name in ("a", "b"):
        assert web.post("stations", json={"name": name}).status == 201
    assert web.post("stations/a/messages/batch", json={"messages": [{"payload": "one"}, {"data": "/w==", "encoding": "base64"}]}).status < 300
    for start in (["--from", "all"], ["--start", "first"], ["--start", "24h"]):
        text, binary = lines(thebes("consume", "a", "-j", *start, "-s", server.url()))
        assert text["payload"] == "one"
        assert (binary["payload"], binary["encoding"]) == ("/w==", "base64")
    good(thebes("flow", "add", "f", "--from", "a", "--to", "b", "--start", "first", "-s", server.url()))
    assert web.get("flows/f").json["definition"]["start"] == "all"
