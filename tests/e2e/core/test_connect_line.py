# SPDX-License-Identifier: Apache-2.0
"""max_connect_line: CONNECT may be longer than other lines, and has room for a large JWT where JWTs are used."""
from pathlib import Path
from typing import Any

import pytest

from support.cli_run import bad, thebes
from support.harness import until
from support.jwt_tools import Account, Operator, Raw, User
from support.leaf_sites import Sites, leafs, page, remotes

pytestmark = pytest.mark.thebes
TOO_LONG = "maximum control line exceeded"


def large_user(account: Account) -> User:
    user = User(account, pub={"allow": [f"orders.{n:030}" for n in range(1100)]})
    assert 56 * 1024 < len(user.jwt) < 63 * 1024
    return user


@pytest.mark.parametrize(("config", "limit"), [
    ("", 4096), ("max_control_line: 8192", 8192), ("max_connect_line: 20000", 20000), ("max_connect_line: 500", 500)])
def test_connect_has_a_limit_of_its_own(make_server: Any, config: str, limit: int) -> None:
    server = make_server("-m", "-1", config=config)
    assert page(server, "/varz")["max_connect_line"] == limit
    with Raw(server, name="n" * (limit - 100)) as fits, Raw(server, name="n" * limit) as exceeds:
        assert (fits.error, exceeds.error) == (None, TOO_LONG)
        assert fits.sync(f"PUB {'a' * 4000} 0\r\n\r\n") == []
        assert fits.sync(f"PUB {'a' * 9000} 0\r\n\r\n")[0] == TOO_LONG


@pytest.mark.parametrize(("config", "error"), [
    ("", None), ("max_control_line: 2048", TOO_LONG), ("max_connect_line: 8192", TOO_LONG)])
def test_a_large_jwt_needs_no_setting(make_server: Any, config: str, error: str | None) -> None:
    operator = Operator()
    account = Account(operator)
    server = make_server(config=operator.config(account) + config)
    with Raw(server, large_user(account)) as client:
        assert client.error == error


def test_the_command_and_the_log_name_the_limit_that_a_jwt_exceeds(make_server: Any, tmp_path: Path) -> None:
    operator = Operator()
    account = Account(operator)
    server = make_server(config=operator.config(account) + "max_connect_line: 500")
    login = "--creds", User(account).creds(tmp_path), "--server", server.url()
    bad(thebes("station", "ls", *login), 1, "needs a larger max_connect_line")
    until(lambda: "is longer than max_connect_line" in server.log_text(), "the line in the log")


def test_a_spoke_logs_in_with_a_large_jwt(make_server: Any, tmp_path: Path) -> None:
    operator, sites = Operator(), Sites(make_server)
    account = Account(operator)
    hub = sites.hub(config=operator.config(account))
    spoke = sites.start("thebes", "spoke", remotes(hub, more=f'credentials: "{large_user(account).creds(tmp_path)}"'))
    until(lambda: leafs(hub) and leafs(spoke), "the leaf connection")
