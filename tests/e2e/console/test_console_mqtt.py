# SPDX-License-Identifier: Apache-2.0
"""The console's pages of MQTT sessions and retained messages, and MQTT producers on its map."""
import pytest
from playwright.sync_api import expect

from console_site import Site, check_accessibility
from mqtt.mqtt_wire import CONFIG, Client, port_config
from steps import rows
from support.cli_run import good, thebes


@pytest.fixture
def server(make_server):
    return make_server(config=CONFIG + port_config() + 'web { listen: "127.0.0.1:-1" }', jetstream=True)


def answer(page, button):
    page.get_by_role("dialog").get_by_role("button", name=button, exact=True).click()


def test_page_lists_and_ends_sessions(server, visit):
    sensor = Client(server, 4).connect("sensor", keep=True)
    page = visit(Site(server, users=False), "/clients")
    expect(rows(page, "Clients").filter(has_text="sensor")).to_contain_text("MQTT 3.1.1")
    page.get_by_role("link", name="MQTT sessions").click()
    expect(rows(page, "MQTT sessions")).to_contain_text("sensor")
    check_accessibility(page)
    page.get_by_role("button", name="End session").click()
    answer(page, "End session")
    assert sensor.last_words() is None
    expect(page.get_by_text("No MQTT sessions")).to_be_visible()


@pytest.mark.costly
def test_session_shows_its_queue_and_filters_and_many_are_ended(server, visit):
    for name in "lamp/1", "lamp/2", "valve":
        device = Client(server).connect(name, keep=True)
        device.subscribe("orders/+")
        device.disconnect()
    office = Client(server).connect("lamp/office")
    office.publish("orders/all", "switch off")
    page = visit(Site(server, users=False), "/mqtt")
    page.get_by_role("link", name="lamp/2").click()
    expect(rows(page, "Queued messages")).to_contain_text(["orders/allswitch off"])
    check_accessibility(page)
    page.get_by_role("link", name="Filters").click()
    expect(rows(page, "Filters")).to_contain_text(["orders/+"])

    page.get_by_role("link", name="MQTT sessions").click()
    page.get_by_role("button", name="End many sessions").click()
    page.get_by_label("Beginning of the client id").fill("lamp/")
    page.get_by_label("Offline for at least").fill("30d")
    answer(page, "Count sessions")
    expect(page.get_by_role("dialog")).to_contain_text("No session matches")
    page.get_by_label("Offline for at least").fill("")
    answer(page, "Count sessions")
    expect(page.get_by_role("dialog")).to_contain_text("End 2 sessions?")
    answer(page, "End sessions")
    expect(rows(page, "MQTT sessions")).to_contain_text(["lamp/office", "valve"])
    expect(rows(page, "MQTT sessions")).to_have_count(2)
    office.drop()


def test_retained_messages_are_shown_and_deleted_and_their_producer_is_on_the_map(server, visit):
    good(thebes("station", "add", "status", "--subjects", "plant.>", "--server", server.url()))
    gateway = Client(server).connect("gateway-7")
    for topic in "plant/a/status", "plant/b/status", "plant/c/status", "yard/status":
        gateway.publish(topic, f"online at {topic}", retain=True, content_type="text/plain")
    site = Site(server, users=False)
    expect(visit(site, "/map").get_by_role("link", name="gateway-7")).to_be_visible()

    page = visit(site, "/mqtt/retained")
    page.get_by_role("link", name="plant/a/status").click()
    expect(page.get_by_role("group", name="Payload")).to_have_text("online at plant/a/status")
    expect(page.get_by_text("text/plain")).to_be_visible()
    check_accessibility(page)
    page.get_by_role("button", name="Delete", exact=True).click()
    answer(page, "Delete")
    expect(rows(page, "Retained messages")).to_have_count(3)

    search = page.get_by_role("searchbox", name="Topic filter")
    search.fill("plant#")
    expect(page.get_by_text("This is not a filter")).to_be_visible()
    search.fill("plant/#")
    expect(rows(page, "Retained messages")).to_have_count(2)
    page.get_by_role("button", name="Delete these").click()
    answer(page, "Delete")
    expect(page.get_by_text("No topic matches")).to_be_visible()
    gateway.subscribe("#")
    assert [m.topic for m in gateway.drain()] == ["yard/status"]
    gateway.drop()
