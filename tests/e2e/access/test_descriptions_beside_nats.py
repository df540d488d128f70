# SPDX-License-Identifier: Apache-2.0
"""INFO, $SYS.REQ.USER.INFO and $JS.API.INFO describe a login as those of nats-server 2.15 do."""
import time

import pytest

from support.harness import BUILD, free_port, until
from support.jwt_tools import JETSTREAM, Account, Key, Operator, Raw, User
from support.leaf_sites import page
from support.replicas import Nodes

pytestmark = pytest.mark.thebes
PEER = BUILD / "tools/bin/nats-server-2.15"
OWN = {"server_id", "server_name", "version", "go", "port", "client_id", "nonce", "xkey", "api_lvl"}  # values that differ
RIGHTS = 'permissions { publish { deny: [a] }, subscribe { allow: ["_INBOX.>"] } }'


def comparable(info):
    return {key: None if key in OWN else value for key, value in info.items() if key not in ("thebes", "git_commit")}


def describe(server, who=None, **fields):
    with Raw(server, who, waits=False, **fields) as client:
        assert client.sync() == client.sync() == []
        user = client.request("$SYS.REQ.USER.INFO")
        if "expires" in user["data"]:
            user["data"]["expires"] = round(user["data"]["expires"] / 3600e9)
        client.info.pop("auth_required", None)  # nats-server considers no_auth_user in its first INFO only
        return comparable(client.greeting), comparable(client.info), user["data"], sorted(user["server"])


def both(make_server, config, **options):
    return [make_server(config=config, binary=binary, **options) for binary in (None, PEER)]


def test_logins_of_the_file(make_server):
    key = Key("U")
    ours, theirs = both(make_server, f"""jetstream {{ domain: d }}, system_account: SYS, no_auth_user: guest
        accounts {{ SYS {{ users: [{{user: sys, password: p}}] }}
            A {{ limits {{ max_payload: 2000 }}, users: [{{user: guest, password: p}}, {{user: few, password: p, {RIGHTS} }}, {{nkey: {key.public}}},
                {{user: one, password: p, permissions {{ publish: "$SYS.>", allow_responses: true }} }},
                {{user: many, password: p, permissions {{ publish: "$SYS.>", allow_responses {{ max: -1, expires: "5s" }} }} }}] }} }}""", jetstream=True)
    for login in [{}, {"who": key}, *({"user": user, "pass": "p"} for user in ("sys", "few", "one", "many"))]:
        assert describe(ours, **login) == describe(theirs, **login), login


@pytest.mark.parametrize("config, login", [("", {}), ("authorization { token: secret }", {"auth_token": "secret"})])
def test_logins_without_a_user(make_server, config, login):
    ours, theirs = both(make_server, config)
    assert describe(ours, **login) == describe(theirs, **login)


def test_logins_with_a_jwt(make_server):
    operator = Operator()
    shop = Account(operator, "shop", {"payload": 3000})
    ours, theirs = both(make_server, operator.config(shop))
    for user in [User(shop, "ann", claims={"exp": int(time.time()) + 7200}), User(operator.system, "root"),
                 User(shop, "bob", pub={"allow": [">"]}, sub={"deny": ["b q"]}, resp={"max": 3, "ttl": 10**9})]:
        assert describe(ours, user) == describe(theirs, user), user.name


def test_a_node_of_a_cluster(make_server):
    ours, theirs = (make_server(config=f'cluster {{ name: c, listen: "127.0.0.1:{free_port()}" }}', binary=binary) for binary in (None, PEER))
    assert describe(ours) == describe(theirs)


def create(user, name, **more):
    answer = user.request(f"$JS.API.STREAM.CREATE.{name}", {"name": name, **more})
    return answer.get("error", {}).get("err_code")


def test_tiers_of_limits(make_server):
    operator = Operator()
    shop = Account(operator, limits={"tiered_limits": {
        "R1": {"disk_storage": 90_000, "mem_storage": 5000, "streams": 2, "consumer": 9, "max_ack_pending": 70},
        "R3": {"disk_storage": 1000, "streams": 1, "consumer": 1, "max_bytes_required": True}}})
    answers = []
    for server in both(make_server, operator.config(shop), jetstream=True):
        with Raw(server, User(shop)) as user:
            codes = [create(user, "A", max_bytes=50_000), create(user, "B", max_bytes=50_000), create(user, "B"), create(user, "C")]
            seq = user.request("B", "x" * 2000)["seq"]
            consumers = [user.request(f"$JS.API.CONSUMER.CREATE.B.{name}", {"stream_name": "B", "config": {
                "durable_name": name, "ack_policy": "explicit"}})["config"]["max_ack_pending"] for name in "cd"]
            info = user.request("$JS.API.INFO")
            answers.append((codes, seq, consumers, {**info, "api": None}))
    assert answers[0] == answers[1]


def test_each_tier_counts_its_own_streams_and_only_the_leader_its_backlog(make_server):
    operator = Operator()
    shop = Account(operator, limits={"tiered_limits": {"R1": {**JETSTREAM, "disk_storage": 5000, "streams": 1},
                                                       "R3": {**JETSTREAM, "disk_storage": 50_000, "streams": 2, "max_ack_pending": 7}}})
    nodes = Nodes(make_server, config=operator.config(shop)).start()
    with Raw(nodes[0], User(shop)) as user:
        until(lambda: create(user, "WIDE", num_replicas=3) is None, "the stream")
        assert [create(user, "ONE"), create(user, "TWO")] == [None, 10027]
        assert [user.request(name, "x" * 3000)["seq"] for name in ("WIDE", "WIDE", "WIDE", "ONE", "ONE")] == [1, 2, 3, 1, 0]
        assert user.request("$JS.API.STREAM.UPDATE.WIDE", {"name": "WIDE", "num_replicas": 1})["error"]["err_code"] == 10027
        consumer = user.request("$JS.API.CONSUMER.CREATE.WIDE.c", {"stream_name": "WIDE", "config": {"durable_name": "c", "ack_policy": "explicit"}})
        assert consumer["config"]["max_ack_pending"] == 7

        def usage():
            return {name: (tier["streams"], tier["consumers"], tier["storage"] // 3000) for name, tier in user.request("$JS.API.INFO")["tiers"].items()}

        until(lambda: usage() == {"R1": (1, 0, 1), "R3": (1, 1, 3)}, "the usage of the tiers")

        def backlogs():
            return sorted(consumer["num_pending"] for node in nodes.nodes for account in page(node, "/jsz?consumers=true")["account_details"]
                          for stream in account.get("stream_detail", []) for consumer in stream.get("consumer_detail", []))

        assert until(lambda: len(found := backlogs()) == 3 and found, "the consumer on each node") == [0, 0, 3]

        assert "error" not in user.request("$JS.API.STREAM.UPDATE.ONE", {"name": "ONE", "num_replicas": 3})
        until(lambda: user.request("ONE", "x" * 3000).get("seq"), "the room of the other tier")
        assert create(user, "TWO") is None
