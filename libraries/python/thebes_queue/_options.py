# SPDX-License-Identifier: Apache-2.0
"""The options of nats-py. As in the command line, arguments take precedence over the URL, and then the environment."""

import os
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote, urlsplit

DEFAULTS = {"reconnect_time_wait": 0.5, "max_reconnect_attempts": -1, "ping_interval": 5, "max_outstanding_pings": 2}
OTHER_LOGINS = ("token", "user_credentials", "user_jwt_cb", "nkeys_seed", "nkeys_seed_str")


def client_options(given: Mapping[str, Any]) -> dict[str, Any]:
    given = {name: value for name, value in given.items() if value is not None}
    servers = given.get("servers") or _variable("URL") or "nats://127.0.0.1:4222"
    servers = [url.strip() for url in servers.split(",")] if isinstance(servers, str) else list(servers)
    return {**DEFAULTS, **_login(given, servers[0]), **given, "servers": servers}


def wants_tls(options: Mapping[str, Any]) -> bool:
    return bool(options.get("tls")) or any(url.startswith("tls://") for url in options["servers"])


def _variable(name: str) -> str | None:
    return os.getenv(f"THEBES_{name}") or os.getenv(f"NATS_{name}")


def _login(given: Mapping[str, Any], server: str) -> dict[str, str]:
    if any(given.get(name) for name in OTHER_LOGINS):
        return {}

    url = urlsplit(server if "://" in server else f"//{server}")
    user, password, token = _variable("USER"), _variable("PASSWORD"), _variable("TOKEN")
    if given.get("user"):
        user, token = given["user"], None
    elif url.username:
        user, password, token = unquote(url.username), unquote(url.password or ""), None
    password = given.get("password") or password

    if user and password and not token:
        return {"user": user, "password": password}
    return {"token": token} if (token := token or user) else {}
