# SPDX-License-Identifier: Apache-2.0
"""Stored work runs as a stored user, outlasts the token of the person who set it up, and gives nobody more rights."""
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import until
from support.identity_provider import Provider, role
from support.region_sites import PASSWORD, Region
from support.replicas import Nodes, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

USERS = """outbound_allow: ["127.0.0.1"]
    accounts {
        shop { jetstream: enabled, users: [{ user: admin, password: p },
            { user: bob, password: p, permissions: { read_stations: "*", write_stations: "*" } }] }
        other { jetstream: enabled, users: [{ user: stranger, password: p }] } }
    """
FLOW = ("flow", "add", "f", "--from", "in", "--to", "out")
ALERT = ("alert", "add", "a", "--on", "lag", "--slack", "http://127.0.0.1:9/")  # no condition arises, so nothing is sent


class User:
    def __init__(self, server, name=None, password="p", token=None):
        self.words = ("--server", server.url(), "--token", token) if token else ("--server", server.url(name, password))

    def run(self, *words, **how):
        return thebes(*words, *self.words, "--timeout", "30s", **how)

    def __call__(self, *words, **how):
        return good(self.run(*words, **how))

    def flow(self, name="f"):
        return json.loads(self("flow", "info", name, "--json"))

    def prepare(self, *options):
        for station in "in", "out":
            self("station", "add", station, *options)
        self("user", "add", "etl", "--read", "in", "--write", "out", input=PASSWORD)
        return self


def run_briefly(server, provider, name, *words):
    """Runs a command with a token that expires soon after it, and returns its warnings."""
    for seconds in 4, 8, 16:
        code, _, err = User(server, token=provider.token(name, seconds=seconds)).run(*words)
        if code == 0:
            break
    assert code == 0, err
    return err


@pytest.fixture
def server(make_server):
    return make_server(*WEB, config=USERS, jetstream=True)


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as made:
        yield made


def test_only_management_users_name_a_user_and_change_its_flow(server):
    admin, bob = User(server, "admin").prepare(), User(server, "bob")
    User(server, "stranger")("user", "add", "foreign", input=PASSWORD)
    for name in "foreign", "bob", "nobody":
        bad(admin.run(*FLOW, "--run-as", name), 1, "a stored user of this account")
    bad(bob.run(*FLOW, "--run-as", "etl"), 1, "needs a management user")
    admin(*FLOW, "--run-as", "etl")
    bad(admin.run("flow", "set", "f", "--from", "out", "--to", "in"), 1, "cannot run as etl")
    bad(bob.run("flow", "set", "f", "--where", "true"), 1, "runs as etl")
    for user, verb in (bob, "pause"), (bob, "resume"), (admin, "resume"):
        user("flow", verb, "f")
    assert admin.flow()["changed_by"] == "etl"
    until(lambda: any("admin" in line and "create" in line and "run_as etl" in line for line in admin("audit").splitlines()), "the entry")
    bob("flow", "set", "f", "--where", "true", "--run-as", "")
    assert admin.flow()["changed_by"] == "bob"


async def test_a_bucket_is_readable_only_by_a_name_with_its_prefix(server, connect):
    admin = User(server, "admin").prepare()
    js = (await connect(server, user="admin", password="p")).jetstream()
    await (await js.create_key_value(bucket="Prices")).put("tea", b"3")
    flow = (*FLOW, "--set", "payload.price = lookup('Prices', payload.id)", "--run-as", "etl")
    for read, denied in ("*,KV_prices,kv_Prices", "x"), ("in,KV_*", "KV_P*"):
        admin("user", "set", "etl", "--read", read, "--deny-read", denied)
        bad(admin.run(*flow), 1, "bucket Prices")
    admin("user", "set", "etl", "--read", "in,KV_Prices", "--deny-read", "x")
    admin(*flow)
    admin("produce", "in", input='{"id":"tea"}')
    until(lambda: admin.flow()["written"], "the output")
    assert json.loads((await js.get_msg("out$1", 1)).data)["price"] == 3
    bucket = await (await connect(server, user="etl", password=PASSWORD)).jetstream().key_value("Prices")
    assert (await bucket.get("tea")).value == b"3"
    bad(User(server, "etl", PASSWORD).run("pub", "$KV.Prices.tea", "4"), 1)


@pytest.mark.bulk
async def test_the_user_stays_through_changes_files_and_a_restore(server, make_server, connect, tmp_path):
    admin, web = User(server, "admin").prepare(), Web(server, "admin", "p")
    assert web.post("flows/f", json={"from": ["in"], "to": "out", "run_as": "etl"}).json["changed_by"] == "etl"
    admin(*ALERT, "--run-as", "etl")
    admin(*ALERT[:-1], "http://127.0.0.1:9/other", "--replace")
    assert web.patch("alerts/a", json={"lag": 5000}).status == 200
    nc = await connect(server, user="admin", password="p")
    for name in 7, ["etl"], "x" * 5000:
        assert "stored user" in (await request(nc, "THEBES.FLOW.SET.f", {"run_as": name}))["error"]["description"]

    (tmp_path / "all.yaml").write_text(admin("export"))
    admin("backup", tmp_path / "backup")
    for words in ("apply", "-f", tmp_path / "all.yaml"), ("restore", tmp_path / "backup"):
        new = make_server(*WEB, config=USERS, jetstream=True)
        code, _, err = User(new, "admin").run(*words, env={"USER_ETL_PASSWORD": PASSWORD, "ALERT_A_URL": ALERT[-1]})
        assert code == 0, err
        flow = User(new, "admin").flow()
        assert flow["changed_by"] == flow["definition"]["run_as"] == "etl"
        assert Web(new, "admin", "p").get("alerts/a").json["changed_by"] == "etl"

    (tmp_path / "none.yaml").write_text("users: {}\n")
    code, out, err = admin.run("apply", "-f", tmp_path / "none.yaml", "--prune", "--yes")
    assert code and "user etl, which would be pruned" in out + err
    admin("user", "rm", "etl", "--yes")
    admin("flow", "resume", "f")
    until(lambda: '"etl" does not exist' in admin.flow().get("trouble", ""), "the reason")
    admin("alert", "set", "a", "--run-as", "")
    assert web.get("alerts/a").json["changed_by"] == "admin"


@pytest.mark.bulk
def test_work_outlasts_a_token_on_three_nodes(make_server, provider):
    nodes = Nodes(make_server, config=USERS + provider.config(role("ops", "account: shop, management: true"))).start()
    admin = User(nodes[0], "admin").prepare("--replicas", 3)
    for i, node in enumerate(nodes.nodes):
        ann, flow = User(node, token=provider.token()), ("flow", "add", f"f{i}", *FLOW[3:], "--run-as", "etl")
        bad(User(node, "bob").run(*flow), 1, "needs a management user")
        for words in flow, ("alert", "add", f"a{i}", *ALERT[3:], "--run-as", "etl"):
            assert ann.run(*words)[::2] == (0, "")
    for words in FLOW, ALERT:
        err = run_briefly(nodes[1], provider, "tim", *words)
        assert "stops at" in err and "--run-as" in err, err
    until(lambda: any("corp:ann" in line and "run_as etl" in line for line in admin("audit").splitlines()), "the entry")

    def ask(*words):
        return admin.run(*words)[1]

    until(lambda: "has ended" in ask("flow", "info", "f") and "has ended" in ask("alert", "ls"), "the expiry", pause=0.3)
    assert ask("alert", "ls").count("trouble") == 1
    admin("produce", "in", input="1\n2\n")
    until(lambda: all(admin.flow(f"f{i}")["written"] == 2 for i in range(3)), "the outputs")
    for node in nodes.nodes:
        node.kill()
    for node in nodes.nodes:
        node.start()
    admin = User(nodes.ready()[2], "admin")
    until(lambda: "has ended" in ask("flow", "info", "f"), "the reason", pause=0.3)
    assert admin.flow()["lag"] == 2
    admin("flow", "set", "f", "--run-as", "etl")
    admin("produce", "in", input="3\n")
    assert sorted(admin("consume", "out", "--group", "g", "--count", 12, "--follow").split()) == sorted("123" * 4)


@pytest.mark.bulk
def test_a_mirror_of_a_restricted_token_waits_for_the_next_login(make_server, provider):
    rights = 'account: shop, permissions: { read_stations: "*", write_stations: copy }'
    server = make_server(config=USERS + provider.config(role("ops", rights)), jetstream=True)
    admin, ann = User(server, "admin").prepare(), User(server, token=provider.token())
    assert "--take-over" in run_briefly(server, provider, "ann", "station", "add", "copy", "--mirror", "in")
    until(lambda: "not copying" in admin("station", "info", "copy"), "the expiry", pause=0.3)
    admin("produce", "in", "late")
    assert ann("consume", "copy", "--group", "g", "--count", 1, "--follow") == "late\n"
    admin("station", "set", "copy", "--take-over")
    assert "login" not in admin("station", "info", "copy")


@pytest.mark.bulk
def test_an_alert_sees_what_its_user_sees(server, provider):
    admin = User(server, "admin").prepare()
    for station in "hidden", "in":
        admin("station", "add", station, "--group", f"of-{station}")
        admin("produce", station, input="1\n2\n")
    admin(*ALERT[:-1], provider.issuer, "--lag", 1, "--interval", "100ms", "--run-as", "etl")
    until(lambda: "of-in" in admin("alert", "ls"), "the condition")
    assert "hidden" not in admin("alert", "ls")


@pytest.mark.bulk
async def test_a_region_is_copied_as_a_stored_management_user(make_server, connect, provider):
    east = await Region(make_server, connect, "east").open()
    west = await Region(make_server, connect, "west", more=provider.config()).open()
    ann = User(west.server, token=provider.token())
    follow = ("region", "follow", east.url, "--login", "admin", "--secret-file", "-")
    good(east.run("user", "add", "copier", "--management", input=PASSWORD))
    good(east.run("user", "add", "app", input=PASSWORD))
    assert "stops at" in ann.run(*follow, input=PASSWORD)[2]
    until(lambda: {"copier", "app"} <= set(ann("user", "ls").split()), "the users")
    bad(ann.run(*follow, "--run-as", "app", input=PASSWORD), 1, "must name a management user")
    assert ann.run(*follow, "--run-as", "copier", input=PASSWORD)[::2] == (0, "")
    ann("region", "promote", "--planned")
    assert "owner_expires" not in await west.status()
