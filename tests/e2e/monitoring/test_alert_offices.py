# SPDX-License-Identifier: Apache-2.0
"""Alerts to Teams and PagerDuty, mail with OAuth, and a full mailbox. Every receiver is a mock on loopback: each alert to PagerDuty has --events-url."""
import base64
import json
from urllib.parse import parse_qsl

import pytest
from aiosmtpd.smtp import AuthResult

from support.cli_run import bad, good
from support.harness import until
from targets import Hooks, Mailbox
from test_alerts import add, cli, lagging_station, mail_options, status
from test_alerts import hooks as hooks
from test_alerts import server as server

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
LAG = ["--on", "lag", "--lag", "2"]
KEY = "0123456789abcdef0123456789abcdef"


def catch_up(server, station="orders"):
    good(cli(server, "consume", station, "--group", "billing"))


def test_teams_gets_a_card_and_pagerduty_an_incident_that_is_resolved(server, hooks, tmp_path):
    hooks.answers = {"events": [(429, {}, ""), (202, {}, '{"status":"success"}')], "teams": [(202, {}, "")]}
    add(server, "chat", *LAG, "--teams", "@-", input=hooks.url("teams"))
    add(server, "pager", *LAG, "--pagerduty", KEY, "--events-url", hooks.url("events"))
    lagging_station(server)
    (attachment,) = hooks.at("teams", 1)[0].json["attachments"]
    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive" and attachment["content"]["type"] == "AdaptiveCard"
    runs = [run for block in attachment["content"]["body"] for run in block["inlines"]]
    assert {run["type"] for run in runs} == {"TextRun"} and runs[0]["text"].startswith("[FIRING] chat: group billing of station orders")

    refused, trigger = (post.json for post in hooks.at("events", 2)[:2])
    assert refused == trigger and (trigger["routing_key"], trigger["event_action"]) == (KEY, "trigger")
    assert trigger["payload"].items() >= {"severity": "error", "component": "orders", "class": "lag"}.items() and trigger["payload"]["source"]
    catch_up(server)
    resolve = until(lambda: [post.json for post in hooks.at("events") if post.json["event_action"] == "resolve"], "the end")[0]
    assert (resolve["routing_key"], resolve["dedup_key"]) == (KEY, trigger["dedup_key"])
    exported = good(cli(server, "export"))
    assert KEY not in good(cli(server, "alert", "ls", "--json")) + exported + server.log_text()
    (tmp_path / "all.yaml").write_text(exported.replace("lag: 2", "lag: 3"))
    good(cli(server, "apply", "-f", tmp_path / "all.yaml"))
    assert (status(server, "pager")["fields"]["lag"], status(server, "pager")["secrets"]) == (3, ["routing_key"])


@pytest.mark.bulk
def test_pagerduty_gets_each_change_of_a_flood(server, hooks):
    def keys(action):
        return {post.json["dedup_key"] for post in hooks.at("events") if post.json["event_action"] == action}

    lagging_station(server)
    for n in range(29):
        good(cli(server, "group", "add", "orders", f"g{n}"))
    add(server, "pager", *LAG, "--pagerduty", KEY, "--events-url", hooks.url("events"))
    add(server, "pager", *LAG, "--replace")
    until(lambda: len(keys("trigger")) == 30, "30 incidents", 180)
    good(cli(server, "station", "rm", "orders", "--yes"))
    until(lambda: keys("resolve") == keys("trigger"), "their ends", 180)


class FullMailbox(Mailbox):
    full = frozenset({"away@example.com"})

    async def handle_RCPT(self, server, session, envelope, address, options):
        return "452 4.2.2 over quota" if address in self.full else await super().handle_RCPT(server, session, envelope, address, options)

    def states(self, address):
        return [mail["Subject"].split()[0] for mail in {mail["Message-ID"]: mail for mail in list(self.mails) if address in mail.recipients}.values()]


def test_a_full_mailbox_delays_only_its_own_mails(server):
    with FullMailbox() as mailbox:
        add(server, "backlog", *LAG, *mail_options(mailbox, "away@example.com,oncall@example.com"), input=Mailbox.PASSWORD)
        lagging_station(server)
        mailbox.received(1)
        catch_up(server)
        until(lambda: mailbox.states("oncall@example.com") == ["[FIRING]", "[RESOLVED]"], "both mails")
        until(lambda: "away@example.com: 452" in status(server, "backlog").get("trouble", ""), "the reason")
        mailbox.full = frozenset()
        until(lambda: mailbox.states("away@example.com") == ["[FIRING]", "[RESOLVED]"], "the delayed mails", 180)
        until(lambda: "trouble" not in status(server, "backlog"), "the end of the trouble")


@pytest.mark.bulk
@pytest.mark.parametrize("recipients", [None, "new@example.com,away@example.com", "away@example.com"])
def test_waiting_mails_survive_a_kill_and_a_replaced_alert(server, recipients):
    with FullMailbox() as mailbox:
        add(server, "backlog", *LAG, *mail_options(mailbox, "away@example.com,oncall@example.com"), input=Mailbox.PASSWORD)
        lagging_station(server)
        mailbox.received(1)
        catch_up(server)
        until(lambda: mailbox.states("oncall@example.com") == ["[FIRING]", "[RESOLVED]"], "both mails")
        server.kill()
        server.start()
        if recipients:
            add(server, "backlog", *LAG, "--replace", *mail_options(mailbox, recipients), input=Mailbox.PASSWORD)
        lagging_station(server, "returns")
        until(lambda: status(server, "backlog")["conditions"], "the next condition")
        until(lambda: "away@example.com: 452" in status(server, "backlog").get("trouble", ""), "the reason")
        mailbox.full = frozenset()
        until(lambda: len(mailbox.states("away@example.com")) == 3, "the delayed mails", 180)
        assert mailbox.states("away@example.com") == ["[FIRING]", "[RESOLVED]", "[FIRING]"]
        until(lambda: "trouble" not in status(server, "backlog"), "the end of the trouble")
    assert "has dropped" not in server.log_text()


class TokenMailbox(Mailbox):
    """Refuses a token as Gmail does: with a challenge that needs an empty response."""
    token = "short"

    async def auth_XOAUTH2(self, server, words):
        given = base64.b64decode(words[1]) if len(words) > 1 else await server.challenge_auth("")
        if given == f"user=ann@example.com\1auth=Bearer {self.token}\1\1".encode():
            return AuthResult(success=True)
        assert await server.challenge_auth('{"status":"401"}') == b""
        return AuthResult(success=False, handled=False)


@pytest.mark.bulk
def test_mail_logs_in_with_a_token(server, tmp_path):
    def attempt(status_code, **answer):
        issuer.answers["token"] = [(status_code, {}, json.dumps(answer))]
        return cli(server, "alert", "test", "a")

    def form():
        return dict(parse_qsl(issuer.at("token")[-1].body.decode()))

    with Hooks("server") as issuer, TokenMailbox() as mailbox:
        target = ["--email", "ops@example.com", "--from", "ann@example.com", "--smtp", f"smtp://127.0.0.1:{mailbox.port}", "--login", "ann@example.com",
                  "--token-url", issuer.url("token"), "--client-id", "app"]
        add(server, "a", *LAG, *target, "--scope", "https://mail/.default", "--secret-file", "-", input="s3cret &=+")
        add(server, "a", *LAG, "--replace")
        good(attempt(200, access_token="short"))
        assert form() == {"grant_type": "client_credentials", "client_id": "app", "client_secret": "s3cret &=+", "scope": "https://mail/.default"}
        bad(attempt(200, access_token="another"), 1, "refuses the login: 535")
        bad(attempt(200, access_token="a\r\nb"), 1, "no OAuth token")
        bad(attempt(401, error="invalid_client", error_description="s3cret &=+ is wrong"), 1, "HTTP status 401 (invalid_client)")

        fields = status(server, "a")["fields"]
        for changed in ({"smtp": "smtp://127.0.0.1:1"}, {"token_url": issuer.url("other")}):
            assert "needs a client_id, and a client_secret" in good(cli(server, "request", "$JS.API.THEBES.OBJECT.PUT.alert.a", json.dumps({"fields": fields | changed}), "--raw"))

        (tmp_path / "refresh").write_text("1//refresh\n")
        add(server, "a", *LAG, "--replace", *target, "--refresh-token-file", tmp_path / "refresh")
        mailbox.token = "long" * 150
        good(attempt(200, access_token=mailbox.token))
        assert form() == {"grant_type": "refresh_token", "client_id": "app", "refresh_token": "1//refresh"}
        assert len(mailbox.received(2)) == 2
    assert "1//refresh" not in good(cli(server, "alert", "ls", "--json")) + server.log_text()
