# SPDX-License-Identifier: Apache-2.0
"""The authorization callout, with and without an operator. The test is the service."""
import concurrent.futures
import time
from datetime import datetime

from support.harness import until
from support.jwt_tools import UNLIMITED, Account, Key, Operator, Raw, User, claims_of, login_error
from support.web_client import Web

REFUSED = "Authorization Violation"


class Service(Raw):
    def __init__(self, server, signer, who=None, **fields):
        super().__init__(server, who, **fields)
        self.signer = signer
        assert self.error is None and self.sync("SUB $SYS.REQ.USER.AUTH 1\r\n") == []

    def answer(self, user_signer=None, signer=None, nats=None, user=None, response=None, error=None):
        """Answers the next request, and returns its claims. `user` and `response` change the claims of the two JWTs."""
        _, reply, text = self.next_message()
        request = claims_of(text)
        key = request["nats"]["user_nkey"]
        token = (user_signer or self.signer).issue("user", key, {**UNLIMITED, **(nats or {})}, **{"name": "ann", **(user or {})})
        self.publish(reply, (signer or self.signer).issue("authorization_response", key, {"error": error} if error else {"jwt": token},
                                                          **{"aud": request["nats"]["server_id"]["id"], **(response or {})}))
        return request

    def login(self, server, who=None, fields=None, **answer):
        client = Raw(server, who, waits=False, **(fields or {}))
        client.request_claims = self.answer(**answer)
        client.error = next(iter(client.sync()), None)
        return client


def test_service_in_the_file_decides_account_and_rights(make_server):
    issuer, stranger = Key("A"), Key("A")
    server = make_server(jetstream=True, config=f"""
        web {{ listen: "127.0.0.1:-1" }}
        accounts {{ AUTH {{ users: [{{user: service, password: p}}], jetstream: true }}, SHOP {{ users: [{{user: listed, password: p}}] }},
                    OWN {{ users: [{{user: own, password: p}}] }} }}
        authorization {{ timeout: 30, auth_callout {{ issuer: {issuer.public}, account: AUTH, auth_users: [service], allowed_accounts: [SHOP] }} }}""")
    service = Service(server, issuer, user="service", **{"pass": "p"})
    shop = {"aud": "SHOP"}
    ann = service.login(server, fields={"user": "ann", "pass": "secret", "name": "app"}, user=shop, nats={"pub": {"allow": ["a"]}})
    request = ann.request_claims
    assert (request["iss"], request["sub"], request["aud"]) == (ann.info["server_id"], issuer.public, "nats-authorization-request")
    assert request["nats"]["connect_opts"] == {"user": "ann", "pass": "secret", "name": "app", "protocol": 1}
    assert request["nats"]["client_info"]["host"] == "127.0.0.1"
    assert ann.sync("PUB a 0\r\n\r\nPUB b 0\r\n\r\n") == ['Permissions Violation for Publish to "b"']
    assert login_error(server, user="own", **{"pass": "p"}) is None and login_error(server, user="service", **{"pass": "x"}) == REFUSED
    assert service.login(server, fields={"user": "listed", "pass": "p"}, error="not today").error == REFUSED
    for answer in [{"signer": stranger}, {"user_signer": stranger}, {"response": {"aud": Key("N").public}}, {"response": {"sub": Key("U").public}},
                   {"response": {"exp": 1}}, {"user": {**shop, "sub": Key("U").public}}, {"user": {"aud": "NONE"}}, {"user": {"aud": "$NODES"}},
                   {"user": {**shop, "exp": 1}}, {"user": {"aud": "OWN", "name": "own"}}, {"nats": {"src": ["10.0.0.0/8"]}},
                   {"nats": {"issuer_account": issuer.public}}]:
        assert service.login(server, **{"user": shop, **answer}).error == REFUSED, answer

    # A user beside the service sees no password, neither directly nor through a stream, and cannot answer.
    spy = service.login(server, user={"aud": "AUTH", "name": "spy"})
    assert "error" not in spy.request("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["$SYS.REQ.USER.AUTH"], "no_ack": True})
    assert len(spy.sync("SUB $SYS.> 1\r\nSUB $SYS.REQ.USER.AUTH 2\r\nPUB $SYS.REQ.USER.AUTH 0\r\n\r\nPUB $SYS._INBOX.a.b 0\r\n\r\n")) == 3
    brief = service.login(server, user={**shop, "exp": int(time.time()) + 2})
    assert (brief.error or brief.next_error()) in ("User Authentication Expired", REFUSED)
    assert spy.sync() == [] and spy.messages == [] and spy.request("$JS.API.STREAM.INFO.S")["state"]["messages"] == 0

    with concurrent.futures.ThreadPoolExecutor() as pool:
        session = pool.submit(Web(server, "ann", "secret").get, "session")
        assert service.answer(user=shop)["nats"]["connect_opts"]["pass"] == "secret"
        assert (session.result().json["user"], session.result().json["account"]) == ("ann", "SHOP")
        ends = int(time.time()) + 600
        login = pool.submit(Web(server).post, "login", json={"user": "ann", "password": "other", "lifetime_seconds": 86400})
        service.answer(user={**shop, "exp": ends})
        assert datetime.fromisoformat(login.result().json["expires"]).timestamp() <= ends + 1
    assert "not today" in server.log_text() and "secret" not in server.log_text()
    with Raw(server, waits=False):  # the server stops while a login waits
        service.next_message()
        assert server.stop() == 0


def test_login_is_refused_without_an_answer(make_server):
    server = make_server(config=f"""authorization {{ timeout: 0.5, users: [{{user: service, password: p}}],
        auth_callout {{ issuer: {Key("A").public}, auth_users: [service] }} }}""")
    until(lambda: login_error(server, auth_token="t") == REFUSED, "a refusal")
    until(lambda: "has not answered in time" in server.log_text(), "the reason in the log")


def test_service_of_an_account_places_users_only_in_its_allowed_accounts(make_server):
    operator, signer = Operator(), Key("A")
    shop, other, gate = Account(operator, "shop", signing_keys=[signer.public]), Account(operator), Account(operator)
    owner, sentinel = User(gate), User(gate, bearer_token=True, pub={"deny": [">"]}, sub={"deny": [">"]})
    gate.edit(authorization={"auth_users": [owner.public], "allowed_accounts": [shop.public]})
    server = make_server(config=operator.config(shop, other, gate) + f'default_sentinel: "{sentinel.jwt}"\nauthorization {{ timeout: 30 }}')
    service = Service(server, gate, owner)
    ann = service.login(server, fields={"auth_token": "t"}, user_signer=signer, nats={"issuer_account": shop.public})
    assert ann.request_claims["sub"] == gate.public and ann.request_claims["nats"]["connect_opts"]["jwt"] == sentinel.jwt
    assert ann.request("$SYS.REQ.USER.INFO")["data"] == {"user": "ann", "account": shop.public, "account_name": "shop"}
    brief = service.login(server, User(gate), user_signer=shop, user={"exp": int(time.time()) + 3600})
    assert 0 < brief.request("$SYS.REQ.USER.INFO")["data"]["expires"] <= 3600e9
    assert service.login(server, User(gate), user_signer=shop).error is None
    for answer in [{"user_signer": other}, {"user_signer": operator.system}, {"user_signer": shop, "signer": shop},
                   {"user_signer": gate, "nats": {"issuer_account": shop.public}}]:
        assert service.login(server, **answer).error == REFUSED, answer
    assert login_error(server, User(shop)) is None and login_error(server, jwt=User(gate).jwt) == REFUSED
    with Raw(server, User(operator.system)) as admin:
        admin.request(f"$SYS.REQ.ACCOUNT.{shop.public}.CLAIMS.UPDATE", shop.edit().jwt)
    assert ann.next_error() == REFUSED
