# SPDX-License-Identifier: Apache-2.0
"""A user with restrictions does not gain the rights of an import or a leaf connection."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.leaf_sites import Sites, cluster_of
from support.replicas import Nodes
from support.tenants import Tenant, accounts
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

DENIED = 15601
JOBS = {"station": "jobs"}
USERS = """users: [{ user: free, password: pw }
    { user: elsewhere, password: pw, permissions: { publish: { deny: "payroll.>" } } }
    { user: lister, password: pw, permissions: { read_stations: [jobs, "own*"], write_stations: "own*", manage_stations: "own*" } }
    { user: keeper, password: pw, permissions: { publish: { deny: [
        "*.API.*.DELETE.>", "$JS.*.API.*.DELETE.>", "$JS.*.API.DLS.GET.secret$1"] } } }]"""
IMPORTS = accounts(
    OWNER='jetstream: true, exports: [{ service: "$JS.API.>" }, { service: "payroll.>" }]',
    GUESTS=USERS + """
    exports: [{ service: "$JS.API.>" }]
    imports: [{ service: { account: OWNER, subject: "$JS.API.>" } }
              { service: { account: OWNER, subject: "payroll.>" } }
              { service: { account: OWNER, subject: "$JS.API.>" }, to: "far.API.>" }
              { service: { account: OWNER, subject: "$JS.API.THEBES.STATION.DELETE" }, to: remove }]""",
    THIRD="""imports: [{ service: { account: GUESTS, subject: "$JS.API.THEBES.STATION.*" } }
                       { service: { account: GUESTS, subject: "$JS.API.STREAM.INFO.*" } }]""")


def command_of(server, user):
    return lambda *words: thebes(*words, "-s", server.url(user, "pw"), "--timeout", "30s")


def fill(server, *options):
    for name in ("jobs", "secret"):
        good(command_of(server, "owner")("station", "add", name, "--no-protect", "--group", "g", *options))
    return server


def is_refused(tenant, subject):
    return "Permissions Violation" in "".join(tenant.put(subject, json.dumps(JOBS), "_INBOX.refused"))


def check_commands(server):
    keeper, lister = command_of(server, "keeper"), command_of(server, "lister")
    bad(keeper("station", "rm", "jobs", "-y"), 1, "STREAM.DELETE")
    bad(keeper("group", "rm", "jobs", "g", "-y"), 1, "CONSUMER.DELETE")
    bad(lister("station", "rm", "jobs", "-y"), 1, "manage station jobs")
    assert len(lines(lister("station", "ls", "-j"))) == 1
    good(keeper("group", "info", "jobs", "g"))
    good(lister("station", "add", "own", "--group", "g"))
    good(lister("group", "reset", "own", "g", "--from", "first", "-y"))
    good(lister("station", "rm", "own", "-y"))
    good(command_of(server, "free")("station", "rm", "jobs", "-y"))


@pytest.fixture
def importing(make_server):
    return fill(make_server(*WEB, config=IMPORTS, jetstream=True))


def test_commands_behind_an_import(importing):
    check_commands(importing)
    assert importing.stop() == 0


@pytest.mark.bulk
def test_commands_behind_an_import_in_a_cluster(make_server):
    nodes = Nodes(make_server, config=IMPORTS).start()
    nodes.ready()
    fill(nodes[0], "--replicas", 3)
    check_commands(nodes[2])


def test_rest_behind_an_import(importing):
    for user in ("keeper", "lister"):
        web = Web(importing, user, "pw")
        assert web.request("DELETE", "stations/jobs").status == 403
        assert web.get("stations/jobs").status == web.get("stations/jobs/groups/g").status == 200


def test_prefixes_other_names_and_chains_of_imports(importing):
    keeper = Tenant(importing, "keeper")
    assert is_refused(keeper, "far.API.THEBES.STATION.DELETE")
    assert is_refused(keeper, "far.API.THEBES.CONSUMER.RESET.jobs$1.g")
    assert keeper.ask("remove", JOBS)["error"]["err_code"] == DENIED
    assert keeper.ask("$JS.API.THEBES.CONSUMER.RESET.jobs$1.g", {})["error"]["err_code"] == DENIED
    assert Tenant(importing, "third").ask("$JS.API.THEBES.STATION.DELETE", JOBS)["error"]["err_code"] == DENIED
    lister = Tenant(importing, "lister")
    assert lister.ask("$JS.API.THEBES.CONSUMER.RESET.jobs$1.g", {"deliver_policy": "all"})["error"]["err_code"] == DENIED
    assert lister.ask("$JS.API.CONSUMER.DELETE.jobs$1.g", {})["error"]["err_code"] == DENIED
    assert "error" not in Tenant(importing, "elsewhere").ask("far.API.THEBES.STATION.INFO", JOBS)
    assert "error" not in Tenant(importing, "free").ask("remove", JOBS)


def test_a_user_stays_inside_its_stations_behind_an_import(importing):
    lister = Tenant(importing, "lister")

    def create(**config):
        return lister.ask("$JS.API.STREAM.CREATE.own$1", {"name": "own$1", **config})

    assert "error" in create(sources=[{"name": "secret$1"}])
    assert "outside the station" in create(subjects=["payroll.>"])["error"]["description"]
    assert lister.ask("$JS.API.STREAM.MSG.GET.flow~other", {"seq": 1})["error"]["err_code"] == DENIED
    assert "error" not in create(sources=[{"name": "jobs$1"}])


def test_a_republish_behind_an_import_needs_the_permission_of_the_user(importing):
    update = "$JS.API.THEBES.STATION.UPDATE", {**JOBS, "changes": {"republish": {"src": ">", "dest": "payroll.>"}}}
    assert "permission" in Tenant(importing, "elsewhere").ask(*update)["error"]["description"]
    assert "error" not in Tenant(importing, "free").ask(*update)


def check_domain(server):
    free, keeper = Tenant(server, "free"), Tenant(server, "keeper")
    until(lambda: free.ask("$JS.far.API.INFO"), "the other side's interest")
    for request in ("STATION.DELETE", "GROUP.DELETE", "CONSUMER.RESET.jobs$1.g", "TRACE.MESSAGE.secret$1", "TRACE.JOURNEY.jobs$1",
                    "FLOW.TEST", "DOCTOR", "CLIENTS.LIST"):
        assert is_refused(keeper, f"$JS.far.API.THEBES.{request}"), request
    assert not is_refused(keeper, "$JS.far.API.THEBES.TRACE.MESSAGE.jobs$1")
    assert not is_refused(keeper, "weather.THEBES.today")
    assert "error" not in keeper.ask("$JS.far.API.STREAM.INFO.jobs$1")
    elsewhere = Tenant(server, "elsewhere")
    assert is_refused(elsewhere, "$JS.far.API.THEBES.CLIENTS.KICK")
    assert "error" not in elsewhere.ask("$JS.far.API.THEBES.STATION.INFO", JOBS)
    assert "error" not in free.ask("$JS.far.API.THEBES.STATION.DELETE", JOBS)


def test_users_of_a_spoke(make_server):
    sites = Sites(make_server)
    spoke = sites.spoke("thebes", fill(sites.hub(domain="far")), config=f"authorization {{ {USERS} }}", domain="near")
    check_domain(spoke)
    added = Tenant(spoke, "free").ask("$JS.API.USER.ADD", {"name": "app", "password": "long enough", "user_type": "application"})
    assert "error" not in added
    app = Tenant(spoke, None, user="app", **{"pass": "long enough"})
    assert is_refused(app, "$JS.far.API.THEBES.CLIENTS.KICK")
    assert "error" not in app.ask("$JS.far.API.THEBES.STATION.INFO", {"station": "secret"})


@pytest.mark.bulk
def test_users_of_a_hub_whose_other_node_has_the_spoke(make_server):
    sites = Sites(make_server)
    hubs = [sites.hub(name=f"hub{i}", config=f"{cluster}\nauthorization {{ {USERS} }}") for i, cluster in enumerate(cluster_of("hubs", 3))]
    fill(sites.spoke("thebes", hubs[0], login="free:pw@", domain="far"))
    check_domain(hubs[2])


@pytest.mark.bulk
def test_commands_on_a_spoke_without_storage_that_imports_the_domain(make_server):
    sites = Sites(make_server)
    spoke = sites.spoke("thebes", fill(sites.hub(domain="far")), remote="account: LINK", config=accounts(
        LINK='exports: [{ service: "$JS.far.API.>" }]',
        GUESTS=USERS + '\nimports: [{ service: { account: LINK, subject: "$JS.far.API.>" }, to: "$JS.API.>" }]'))
    until(lambda: Tenant(spoke, "free").ask("$JS.API.INFO"), "the hub's interest")
    check_commands(spoke)


@pytest.mark.bulk
def test_commands_on_a_spoke_that_maps_the_api_to_the_domain(make_server):
    sites = Sites(make_server)
    spoke = sites.spoke("thebes", fill(sites.hub(domain="far")),
                        config=f'authorization {{ {USERS} }}\nmappings {{ "$JS.API.>": "$JS.far.API.>" }}')
    until(lambda: Tenant(spoke, "free").ask("$JS.API.INFO"), "the hub's interest")
    assert command_of(spoke, "keeper")("station", "rm", "jobs", "-y")[0] == 1
    good(command_of(spoke, "keeper")("station", "info", "jobs"))
