# SPDX-License-Identifier: Apache-2.0
"""The console's page for the cluster, on three nodes."""
import pytest
from playwright.sync_api import expect

from console_site import PASSWORD, Site, check_accessibility
from steps import choose, press, produce, rows, submit
from support.cli_run import thebes
from support.harness import until
from support.replicas import Nodes, wipe

ACCOUNTS = f"""web {{ listen: "127.0.0.1:-1" }}
    accounts {{ SHOP {{ jetstream: enabled, users: [{{ user: root, password: "{PASSWORD}" }}] }}
                SYS {{ users: [{{ user: operator, password: "{PASSWORD}" }}] }} }}
    system_account: SYS"""


def test_cluster_page_moves_a_leader_and_shows_a_killed_node(make_server, visit):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    site = Site(nodes[0])
    site.api("POST", "stations", {"name": "orders", "replicas": 3})
    page = visit(site, "/cluster?tab=replicas")
    states = page.get_by_role("list", name="Nodes").locator(".badge")
    expect(states).to_have_text(["Ready"] * 3)
    orders = rows(page, "Replicas")
    expect(orders).to_contain_text("In service")

    leader = orders.locator(".badge.accent")
    victim = "n1" if leader.text_content() == "n2" else "n2"
    page.allowed.append("503|504")  # during each election
    press(orders, "Move the leader")
    submit(page, "Move", {"New leader": [victim]}, f"thebes cluster step-down 'orders$1' {victim}")
    expect(leader).to_have_text(victim)

    nodes[victim].kill()
    expect(states).to_have_text(["Down" if name == victim else "Ready" for name in ("n0", "n1", "n2")])
    expect(orders).to_contain_text(f"{victim} is down")
    expect(leader).not_to_have_text(victim)
    check_accessibility(page)

    operator = visit(site, "/cluster", user="operator")
    operator.allowed.append("400|409|503|504")
    expect(operator.locator(".finding").filter(has_text="Node down")).to_contain_text(victim)
    choose(operator, f"Actions for {victim}", "Remove from the cluster")
    operator.get_by_label(f"Type {victim} to confirm").fill(victim)
    press(operator.get_by_role("dialog"), "Remove")
    expect(operator.get_by_role("dialog").get_by_role("alert")).to_contain_text("a cluster needs 3 nodes")
    press(operator.get_by_role("dialog"), "Cancel")

    nodes[victim].start()
    expect(states).to_have_text(["Ready"] * 3)
    choose(operator, "More actions", "Recover a lost majority")
    expect(operator.get_by_text("there is nothing to recover")).to_be_visible()


@pytest.mark.bulk
def test_operator_sees_the_loss_and_recovers_a_lost_majority(make_server, visit):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    site = Site(nodes[0])
    site.api("POST", "stations", {"name": "orders", "replicas": 3})
    produce(site, "orders", "abc")
    until(lambda: [(each["online"], each["lag"]) for each in site.api("GET", "cluster/streams")["streams"][0]["replicas"]] == [(True, 0)] * 2,
          "current replicas", pause=0.1)
    page = visit(site, "/cluster", user="operator")
    page.allowed.append("503|504")
    for node in nodes[1], nodes[2]:
        node.kill()
    expect(page.get_by_role("list", name="Nodes").get_by_text("Down", exact=True)).to_have_count(2)
    for node in nodes[1], nodes[2]:
        wipe(node)
        node.start()
    until(lambda: "orders$1 of account SHOP can continue" in thebes("cluster", "recover", "--server", nodes[0].url("operator", PASSWORD))[1], "a report", pause=0.2)

    choose(page, "More actions", "Recover a lost majority")
    expect(page.get_by_role("dialog")).to_contain_text("Messages after sequence 3 may be missing")
    submit(page, "Recover", {"I accept this loss": True}, "thebes cluster recover --accept-loss")
    nodes.ready()
    assert site.api("GET", "stations/orders")["messages"] == 3


@pytest.mark.bulk
def test_balance_page_drains_a_node_and_undoes_that(make_server, visit):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    site = Site(nodes[0])
    site.api("POST", "stations", {"name": "orders", "replicas": 3})
    page = visit(site, "/cluster?tab=balance", user="operator")
    page.allowed.append("503|504")
    node = rows(page, "Replicas and leaders of each node").filter(has_text="n1")
    press(node, "Drain")
    submit(page, "Drain", {}, "thebes cluster drain n1")
    expect(node).to_contain_text("draining, 1 left")
    expect(page.get_by_text("A replica of orders$1 (SHOP) has no place")).to_be_visible()
    check_accessibility(page)
    press(node, "Undo the drain")
    submit(page, "Undo the drain", {}, "thebes cluster undrain n1")
    expect(node).not_to_contain_text("draining")


@pytest.mark.bulk
def test_form_proposes_auto_replicas_and_sends_a_chosen_number(make_server, visit):
    site = Site(Nodes(make_server, config=ACCOUNTS).start()[0])
    for name, choice, replicas in (("orders", "auto", 3), ("logs", "1", 1)):
        page = visit(site, "/stations")
        page.get_by_role("button", name="Create station").first.click()
        form = page.get_by_role("dialog")
        expect(form.get_by_label("Replicas")).to_have_value("auto")
        form.get_by_label("Name", exact=True).fill(name)
        form.get_by_label("Replicas").select_option(choice)
        form.get_by_role("button", name="Create", exact=True).click()
        expect(form).to_be_hidden()
        assert site.api("GET", f"stations/{name}")["settings"]["replicas"] == replicas
