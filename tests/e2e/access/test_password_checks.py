# SPDX-License-Identifier: Apache-2.0
"""Wrong passwords delay neither other accounts nor the right password, and guesses are slowed at every port."""
import time

import pytest

from support.jwt_tools import Raw
from support.web_client import Web

pytestmark = pytest.mark.thebes
SECRET_HASH = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"  # of "secret"
CONFIG = f'web {{ listen: "127.0.0.1:-1" }}\nauthorization {{ users: [{{ user: device, password: "{SECRET_HASH}" }}] }}'


def refusal(server, password):
    with Raw(server, user="device", **{"pass": password}) as connection:
        return connection.error


def test_devices_with_an_old_password_do_not_lock_out_the_new_one_at_their_address(make_server):
    server = make_server(config=CONFIG)
    for _ in range(100):
        assert "Authorization Violation" in refusal(server, "old")
    assert Web(server, "device", "secret").get("session").status == 200
    assert refusal(server, "secret") is None


def test_guesses_at_the_web_port_and_the_client_port_share_one_limit(make_server):
    server = make_server(config=CONFIG)
    began = time.monotonic()
    for number in range(5):
        assert Web(server, "device", f"web {number}").get("session").status == 401
    for number in range(6):
        assert "Authorization Violation" in refusal(server, f"guess {number}")
    assert time.monotonic() - began > 1.9
    assert refusal(server, "secret") is None
