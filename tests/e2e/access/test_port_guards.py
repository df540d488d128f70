# SPDX-License-Identifier: Apache-2.0
"""Each kind of user at each port, with right, missing, wrong and another port's credentials, under drawn settings.

Thebes must admit exactly whom its manual names, into that account: after a start, and after a reload, also on open connections.
nats-server 2.15 gets the same file and the same logins, and may differ only where docs/reference/differences.md says so.
THEBES_SEED selects other settings."""
import collections
import contextlib
import dataclasses
import os
import random
import shutil
import threading

import pytest

from guard_sites import (
    DEVICE,
    MAIN_SECRETS,
    PORTS,
    SECRETS,
    STORED,
    STORED_PASSWORD,
    WAYS,
    Keys,
    Login,
    Port,
    Site,
    password_of,
)
from guard_wire import Visitor
from support.cli_run import good, thebes
from support.differences import intended
from support.harness import BUILD, free_port, until
from support.identity_provider import Provider
from support.jwt_tools import UNLIMITED, claims_of
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.other_client]


class Service(threading.Thread):
    """The authorization service, which admits only `outsider`."""

    def __init__(self, visitor, issuer):
        super().__init__(daemon=True)
        self.visitor, self.issuer = visitor, issuer
        visitor.send(b"SUB $SYS.REQ.USER.AUTH 1\r\n")
        assert visitor.answers()
        visitor.socket.settimeout(None)
        self.start()

    def run(self):
        with contextlib.suppress(OSError):
            while True:
                words = self.visitor.read_line().split()
                if words[0] == b"PING":
                    self.visitor.send(b"PONG\r\n")
                elif words[0] == b"MSG":
                    self.answer(words[3].decode(), claims_of(self.visitor.read(int(words[-1]) + 2).decode().strip())["nats"])

    def answer(self, reply, request):
        key, given = request["user_nkey"], request["connect_opts"]
        is_right = (given.get("user"), given.get("pass")) == ("outsider", "secret")
        verdict = {"jwt": self.issuer.issue("user", key, UNLIMITED, name="outsider", aud="staff")} if is_right else {"error": "unknown"}
        answer = self.issuer.issue("authorization_response", key, verdict, aud=request["server_id"]["id"])
        self.visitor.send(f"PUB {reply} {len(answer)}\r\n{answer}\r\n".encode())


class Guarded:
    """A server whose settings change."""

    def __init__(self, make_server, keys, site, binary=None):
        self.keys, self.site, self.is_thebes = keys, site, binary is None
        self.addresses = {name: free_port() for name in (*PORTS[1:], "web", "monitoring")}
        self.server = make_server(config=self.config(), jetstream=True, binary=binary)
        self.addresses["client"] = self.server.port
        self.wait_for_logins()

    def config(self):
        return self.site.config(self.keys, self.addresses, self.is_thebes)

    def change(self, site, by_restart=False):
        self.site = site
        before = self.server.log_text().count("Reloaded server configuration")
        (self.server.directory / "server.conf").write_text(self.config())
        if by_restart:
            self.server.kill()
            if not self.is_thebes:
                shutil.rmtree(self.server.store)  # it is not healthy with the streams of a removed account
            self.server.start()
        else:
            self.server.reload()
            until(lambda: self.server.log_text().count("Reloaded server configuration") > before, "the reload")
        self.wait_for_logins()

    def wait_for_logins(self):
        """Waits until the catalogue and the provider's keys are there."""
        until(lambda: Web(f"http://127.0.0.1:{self.addresses['monitoring']}").get("/healthz").status == 200, "a healthy server")
        if self.site.has_provider and self.is_thebes:
            until(lambda: Web(self.server, token=self.keys.token).get("session").status == 200, "the provider's keys")
        if self.site.users == "callout":
            Service(self.visit(Login("client", "service", "secret")), self.keys.issuer)

    def visit(self, login):
        return Visitor(self.site, login, self.keys, self.addresses)

    def visit_all(self, logins):
        """Returns the visitors, with the accounts that the monitoring port shows."""
        visitors = [self.visit(login) for login in logins]
        monitor = Web(f"http://127.0.0.1:{self.addresses['monitoring']}")
        listed = [*monitor.get("/connz?auth=1&limit=10000").json["connections"], *(monitor.get("/leafz").json["leafs"] or [])]
        accounts = {entry.get("mqtt_client") or entry.get("name"): entry.get("account", "$G") for entry in listed}
        for visitor in visitors:
            visitor.account = visitor.account or accounts.get(visitor.name)
            visitor.account = "staff" if visitor.account == self.keys.account.public else visitor.account
        return visitors


def close_all(visitors):
    for visitor in visitors:
        visitor.socket.close()


def report(site, wrong):
    return "\n".join([f"{len(wrong)} logins differ in {site}", *map(str, wrong[:20])])


def check_logins(ours, secrets):
    visitors = ours.visit_all(ours.site.logins(secrets))
    wrong = [(v.login, f"expected {account}, found {v.account or v.is_admitted}") for v in visitors for account in [ours.site.account_of(v.login)]
             if v.is_admitted != bool(account) or ((v.is_open or v.account) and v.account != account)]
    assert not wrong, report(ours.site, wrong)
    return visitors


def check_reload(ours, visitors, site):
    """A connection that stays could log in again, and one that could not is closed. The server checks certificates in later turns."""
    before = ours.site
    ours.change(site)
    wrong, kept = [], 0
    for visitor in filter(lambda v: v.is_open, visitors):
        outer = site.port(visitor.outer)
        has_none = not visitor.login.certificate and outer.verifies  # tls.md: it keeps the handshake that it has made
        judge = dataclasses.replace(site, **{visitor.outer: dataclasses.replace(outer, is_past_handshake=True)}) if has_none else site
        account = judge.account_of(visitor.login)
        if site.users == "callout" and judge.accepts_certificates(visitor.login) and not (visitor.inner == "leaf" and before.leaf != site.leaf):
            account = visitor.account  # the service is not asked again
        if account != visitor.account and not (account == "$G" and site.users == "none"):
            with contextlib.suppress(TimeoutError):
                until(lambda v=visitor: not v.answers(), "the end of the connection", seconds=0.1 if wrong else 30)
                continue
            wrong.append((visitor.login, f"stays in {visitor.account}"))
        elif has_same_guard(before, site, visitor.login):
            kept += 1
            if not visitor.answers():
                wrong.append((visitor.login, "was closed"))
    assert not wrong, report(f"a reload from {before}\nto {site}", wrong)
    close_all(visitors)
    return kept


def has_same_guard(before, after, login):
    """Returns true if the login has the same settings at its ports. Otherwise a server may ask for a new login."""
    def settings(site):
        return site.users, site.has_provider, site.client.login, site.leaf.login == "users", [site.port(name) for name in WAYS[login.way]]
    return settings(before) == settings(after)


def why_only_here(site, login):
    """Returns the manual's reason for a login that nats-server refuses."""
    if login.user in STORED:
        return intended("more-logins")
    if login.proof == "provider" and site.has_provider:
        return intended("more-logins")
    if login.way == "mqtt in websocket" and site.guarding_port(login.way) == "websocket" and (site.websocket.login or site.maps("websocket")):
        return intended("mqtt-websocket-logins")
    if login.way.endswith("in websocket") and site.maps("websocket") and login.certificate and login.user in ("", login.certificate[1]):
        return intended("websocket-certificate-login")
    return None


def why_only_there(site, login):
    """Returns the manual's reason for a login that only nats-server admits."""
    outer, inner = WAYS[login.way]
    if outer != inner and not site.accepts_certificate(inner, login.certificate):
        return intended("inner-port-certificate")
    if login.way == "mqtt in websocket" and site.guarding_port(login.way) == "websocket" and (site.websocket.login or site.maps("websocket")):
        return intended("mqtt-websocket-logins")
    if login.user in ("guest", DEVICE) and site.needs_certificate():
        return intended("login-by-name")
    if "provider" in login.proof and site.has_provider:
        return intended("more-logins")
    return None


def compare(theirs, site, visitors, counts):
    if site.has_list and site.websocket.login in ("user", "token"):
        return  # nats-server refuses the file
    theirs.change(site, by_restart=True)
    ours = [visitor for visitor in visitors if visitor.outer]
    others, wrong = theirs.visit_all(visitor.login for visitor in ours), []
    for here, there in zip(ours, others, strict=True):
        if here.is_admitted == there.is_admitted and (here.account == there.account or not (here.account and there.account)):
            counts["both admit" if here.is_admitted else "both refuse"] += 1
            continue
        why = (why_only_here if here.is_admitted else why_only_there)(site, here.login)
        counts[f"only {'Thebes' if here.is_admitted else 'nats-server'}: {why}"] += 1
        if not why:
            wrong.append((here.login, f"here {here.account or here.is_admitted}, there {there.account or there.is_admitted}"))
    close_all(others)
    assert not wrong, report(site, wrong)


@pytest.fixture
def world(make_server, tmp_path):
    """Returns a function that starts Thebes with stored users, and nats-server to compare, and tries the sites."""

    def add_stored_users(ours):
        for user, kind, login in ("billing", "list", ("ann", "secret")), ("clerk", "user", ("client-user", password_of("client"))):
            ours.change(Site(kind), by_restart=True)
            good(thebes("user", "add", user, "--server", ours.server.url(*login), "--timeout", "60s", input=STORED_PASSWORD))

    def run(sites, secrets, compares=True):
        counts = collections.Counter()
        ours = Guarded(make_server, keys, sites[0])
        theirs = Guarded(make_server, keys, Site(), BUILD / "tools/bin/nats-server-2.15") if compares else None
        if sites[0].users not in ("operator", "callout"):
            add_stored_users(ours)
            ours.change(sites[0], by_restart=True)
        for site, following in zip(sites, [*sites[1:], sites[-1]], strict=True):
            visitors = check_logins(ours, secrets)
            counts.update("admitted" if visitor.is_admitted else "refused" for visitor in visitors)
            if compares:
                compare(theirs, site, visitors, counts)
            counts["stay after a reload"] += check_reload(ours, visitors, following)
        print(*(f"{count:6} {what}" for what, count in sorted(counts.items())), sep="\n")
        assert counts["admitted"] and counts["refused"] and counts["stay after a reload"]
        assert not compares or (counts["both admit"] and counts["both refuse"])

    with Provider(tmp_path) as provider:
        keys = Keys(provider)
        yield run


@pytest.mark.parametrize("compares", [False, True], ids=["model", "nats"])
def test_the_guard_of_one_port_counts_at_no_other(world, compares):
    """The settings in which a guard has leaked."""
    world([Site("list", False, Port("map"), Port("verify", trusts_all=True), Port("map"), Port("verify")),
           Site("list", True, Port("encrypt"), Port("verify", "token"), Port("map"), Port("map", "users"))],
          MAIN_SECRETS, compares)


@pytest.mark.bulk
@pytest.mark.timeout(3600)  # thousands of handshakes
@pytest.mark.parametrize("kinds, encrypted, count", [
    pytest.param(["list"], PORTS, 8, id="lists"),
    pytest.param(["none", "user", "token", "list"], PORTS, 6, id="all-files"),
    pytest.param(["none", "user", "token", "list"], ["mqtt", "leaf"], 8, id="behind-a-proxy"),
    pytest.param(["operator"], PORTS, 2, id="operator"),
    pytest.param(["callout"], PORTS[1:], 2, id="callout")])
def test_nobody_gets_in_whom_the_manual_does_not_name(world, request, kinds, encrypted, count):
    draws = random.Random(f"{os.environ.get('THEBES_SEED', '1')} {request.node.callspec.id}")
    sites = [Site.draw(draws, kinds, encrypted)]
    while len(sites) < count:
        other, name = Site.draw(draws, kinds, encrypted), draws.choice(PORTS)
        # Half of the reloads change one port, so that connections at the others must stay.
        sites.append(dataclasses.replace(sites[-1], **{name: other.port(name)}) if other.users == sites[-1].users and draws.random() < 0.5 else other)
    world(sites, SECRETS)
