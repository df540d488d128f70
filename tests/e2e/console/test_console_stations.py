# SPDX-License-Identifier: Apache-2.0
"""The first run, the overview, stations and subjects, as a user drives them."""
import base64
import re
import shutil
import sys

import pytest
from playwright.sync_api import expect

from console_site import check_accessibility, run_in_shell, run_shown, settled
from shop import PASSWORD
from support import harness


def click(place, name):
    place.get_by_role("button", name=name, exact=True).click()


def shown_code(page, language):
    click(page, language)
    return page.get_by_role("group", name=f"Code for {language}").text_content()


def test_first_run_ends_with_a_message_and_code_that_works(make_site, visit):
    site = make_site(users=False)
    page = visit(site)
    expect(page.get_by_role("heading", name="Welcome to Thebes")).to_be_visible()
    page.get_by_role("link", name="start with a station").click()
    click(page, "Create station")
    expect(page.get_by_text("Waiting for the first message")).to_be_visible()
    click(page, "Send message")
    arrived = page.get_by_role("log")
    expect(arrived).to_contain_text('{"order": 1, "total": 49.90}')

    assert "49.90" in run_in_shell(site, shown_code(page, "curl"))
    expect(arrived).to_contain_text('{"hello": "world"}')
    assert "hello" in run_in_shell(site, shown_code(page, "thebes"))
    check_accessibility(page)

    page.get_by_role("link", name="Go to the overview").click()
    expect(page.get_by_role("table", name="Busiest stations")).to_contain_text("orders")


PROGRAMS = {"Python": ("program.py", sys.executable), "JavaScript": ("program.mjs", "node"), "Go": ("main.go", "go run")}


def run_sample(site, page, language, folder):
    """Runs the code that the page shows for a language, and returns its output."""
    code = shown_code(page, language)
    assert PASSWORD not in code
    if language not in PROGRAMS:
        return run_in_shell(site, code)
    file, command = PROGRAMS[language]
    (folder / file).write_text(code)
    if not (folder / "go.mod").exists():
        (folder / "node_modules").symlink_to(harness.BUILD / "e2e-node" / "node_modules")
        for module_file in ("go.mod", "go.sum"):
            shutil.copy(harness.ROOT / "examples" / "go" / module_file, folder)
    return run_in_shell(site, f"cd '{folder}' && {command} {file}")


def connect_dialog(site, visit, name, **settings):
    site.api("POST", "stations", {"name": name, **settings})
    page = visit(site, f"/stations/{name}")
    click(page, "Connect")
    return page


@pytest.mark.parametrize("language", ["curl", "thebes", "Python", *(pytest.param(name, marks=pytest.mark.bulk) for name in ("JavaScript", "Go"))])
def test_code_to_copy_keeps_its_message_without_a_group_and_reads_all_partitions(demo, visit, tmp_path, language):
    name = f"code-{language.lower()}"
    page = connect_dialog(demo, visit, name, retention="ack", partitions=2)
    assert run_sample(demo, page, language, tmp_path).count("hello") == 1
    demo.cli("produce", f"{name}$2", "from the second")
    output = run_sample(demo, page, language, tmp_path)
    assert output.count("hello") == output.count("from the second") == 1


@pytest.mark.parametrize("language", ["curl", "Python", *(pytest.param(name, marks=pytest.mark.bulk) for name in ("thebes", "JavaScript", "Go"))])
def test_code_to_copy_takes_the_jobs_of_a_queue_only_on_request(demo, visit, tmp_path, language):
    name = f"queue.{language.lower()}"
    page = connect_dialog(demo, visit, name, queue=True, partitions=2)
    demo.cli("produce", name, "a real job")
    assert "real" not in run_sample(demo, page, language, tmp_path)
    group = demo.api("GET", f"stations/{name}/groups/workers")
    assert (group["lag"], group["deliveries"]) == (2, 0)

    click(page, "Produce and consume")
    expect(page.get_by_role("dialog")).to_contain_text("Its other members will not get them")
    output = run_sample(demo, page, language, tmp_path)
    assert (output.count("a real job"), output.count("hello")) == (1, 2)


@pytest.mark.bulk
@pytest.mark.parametrize("first", ["curl", "JavaScript"])
def test_code_to_copy_shares_its_group_and_leaves_the_settings(demo, visit, tmp_path, first):
    name = f"after-{first.lower()}"
    page = connect_dialog(demo, visit, name)
    settings = []
    for language in (first, "JavaScript", "Go", "Python", "thebes", "curl"):
        assert run_sample(demo, page, language, tmp_path).count("hello") == 1, language
        group = demo.api("GET", f"stations/{name}/groups/workers")
        settings.append((group["max_deliveries"], group["ack_wait"]))
    assert all(each == settings[0] for each in settings)


def test_create_dialog_makes_a_queue(demo, visit):
    page = visit(demo, "/stations")
    click(page, "Create station")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name", exact=True).fill("thumbnails")
    dialog.get_by_label("Work queue").check()
    expect(dialog.get_by_label("Keep messages")).to_have_count(0)
    expect(dialog).to_contain_text("thebes station add thumbnails --queue")
    click(dialog, "Create")
    expect(dialog).to_have_count(0)
    station = demo.api("GET", "stations/thumbnails")
    assert (station["settings"]["needs_group"], [group["group"] for group in station["groups"]]) == (True, ["workers"])

    assert "each group runs every job" in demo.api("POST", "stations/thumbnails/groups", {"name": "wokers"})["warning"]
    assert "warning" not in demo.api("POST", "stations/thumbnails/groups/wokers/consume", {})


def test_create_dialog_explains_names_and_drops_an_outdated_error(demo, visit):
    page = visit(demo, "/stations")
    click(page, "Create station")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("Größe")
    click(dialog, "Create")
    expect(dialog).to_contain_text("A name has only the letters a to z")

    page.allowed.append("status of 409")
    dialog.get_by_label("Name").fill("orders")
    click(dialog, "Create")
    expect(dialog.get_by_role("alert")).to_be_visible()
    dialog.get_by_label("Name").fill("sizes")
    dialog.get_by_label("Groups", exact=True).fill("small, large-")
    click(dialog, "Create")
    expect(dialog).to_contain_text("A name begins and ends with")
    expect(dialog.get_by_role("alert")).to_have_count(0)


def test_command_in_a_sentence_wraps_only_between_words(demo, visit):
    demo.cli("station", "add", "wrapping")
    demo.cli("produce", "wrapping", "x")
    page = visit(demo, "/stations/wrapping/messages/1/journey")
    broken_at = page.locator("code", has_text="--lineage").evaluate("""(code) => {
        const texts = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
        while (!texts.nextNode().data.includes("--lineage"));
        const option = new Range();
        option.selectNodeContents(texts.currentNode);
        option.setStart(texts.currentNode, texts.currentNode.data.indexOf("--lineage"));
        code.style.display = "block";
        return Array.from({ length: 40 }, (_, index) => `${10 + index}ch`).filter((width) => {
            code.style.width = width;
            return option.getClientRects().length > 1;
        });
    }""")
    assert broken_at == []


def test_overview_shows_rates_lag_findings_and_nodes(demo, visit):
    page = visit(demo, "/?findings=all")
    expect(page.get_by_role("table", name="Groups that are behind")).to_contain_text("analytics of orders")
    expect(page.locator(".node-row")).to_contain_text("Disk")
    demo.cli("station", "add", "burst")

    def shows_a_rate():
        demo.cli("produce", "burst", "x", "--count", 100)  # the rate of one burst is shown for only a few seconds
        return re.match("[1-9]", page.locator(".tile", has_text="Stored").locator(".tile-value").text_content())

    harness.until(shows_a_rate, "the rate of stored messages", pause=0.5)
    expect(page.locator(".doctor-row", has_text="stuck at message 4")).to_contain_text("ledger")
    page.get_by_role("img", name="Lag over time").hover()
    expect(page.locator(".plot-cursor")).to_be_visible()
    check_accessibility(page)


@pytest.mark.bulk
def test_a_station_has_several_limits_or_none_and_shows_early_acks(demo, visit):
    page = visit(demo, "/stations")
    click(page, "Create station")
    dialog, header = page.get_by_role("dialog").last, page.locator(".page-header")
    dialog.get_by_label("Name").fill("taps")
    dialog.get_by_label("Keep messages").select_option("age")
    dialog.get_by_label("Maximum age", exact=True).fill("1h")
    dialog.get_by_label("Maximum size", exact=True).fill("1GiB")
    dialog.get_by_label("One stream for NATS clients").uncheck()
    dialog.get_by_text("More settings").click()
    dialog.get_by_label("Acknowledge messages").select_option("early")
    expect(dialog.locator(".command")).to_have_text("thebes station add taps --retention age --max-age 1h --max-bytes 1GiB --acks early")
    click(dialog, "Create")
    expect(header).to_contain_text("retention: 1h, at most 1 GiB")
    expect(header).to_contain_text("Early acks")

    page.get_by_role("link", name="Settings").click()
    expect(page.get_by_text("a crash can lose the last acknowledged messages")).to_be_visible()
    click(page, "Change")
    dialog.get_by_label("Maximum size", exact=True).fill("")
    dialog.get_by_label("Maximum number").fill("500")
    expect(dialog.locator(".command")).to_have_text("thebes station set taps --max-msgs 500 --max-bytes 0")
    click(dialog, "Save")
    expect(dialog).to_contain_text("keeps only 500 messages in a partition")
    dialog.get_by_label("Type taps to confirm").fill("taps")
    click(dialog, "Change")
    expect(header).to_contain_text("retention: 1h, at most 500 messages")

    click(page, "Change")
    dialog.get_by_label("Keep messages").select_option("forever")
    expect(dialog.locator(".command")).to_have_text("thebes station set taps --retention forever")
    click(dialog, "Save")
    expect(header).to_contain_text("retention: for ever")
    row = visit(demo, "/stations?search=taps").get_by_role("row").filter(has_text="taps")
    expect(row).to_contain_text(re.compile("Early acks.*For ever"))
    demo.cli("station", "rm", "taps", "-y")


def test_a_lower_limit_of_dead_letters_needs_consent(demo, visit):
    demo.cli("station", "add", "faxes", "--no-protect", "--dls-full", "discard", "--group", "workers")
    demo.cli("produce", "faxes", "page", "--count", 2)
    demo.cli("consume", "faxes", "--group", "workers", "--no-ack")
    for seq in 1, 2:
        demo.cli("group", "give-up", "faxes", "workers", seq)

    page = visit(demo, "/stations/faxes")
    page.get_by_role("link", name="Settings").click()
    click(page, "Change")
    dialog = page.get_by_role("dialog").last
    dialog.locator("summary").click()
    dialog.get_by_label("Dead letters of a partition").fill("1")
    page.allowed.append("status of 409")
    click(dialog, "Save")
    expect(dialog).to_contain_text("Remove dead letters?")
    assert demo.api("GET", "stations/faxes/dead-letters/info")["count"] == 2
    click(dialog, "Change and remove")
    harness.until(lambda: demo.api("GET", "stations/faxes/dead-letters/info")["count"] == 1, "the discard")
    demo.cli("station", "rm", "faxes", "-y")


def test_station_is_created_changed_purged_and_removed(demo, visit):
    page = visit(demo, "/stations")
    check_accessibility(page)
    click(page, "Create station")
    dialog = page.get_by_role("dialog").last
    dialog.get_by_label("Name").fill("returns")
    expect(dialog.get_by_label("Keep messages")).to_have_value("forever")
    dialog.get_by_label("Keep messages").select_option("age")
    dialog.get_by_label("Maximum age").fill("soon")
    dialog.get_by_label("Groups", exact=True).fill("refunds, stock")
    click(dialog, "Create")
    expect(dialog.get_by_label("Maximum age")).to_be_focused()
    expect(dialog).to_contain_text("Give a time such as")
    check_accessibility(page)
    dialog.get_by_label("Maximum age").fill("2d")
    expect(dialog.locator(".command")).to_have_text("thebes station add returns --retention age --max-age 2d --by-name --group refunds,stock")
    click(dialog, "Create")
    expect(page.locator(".page-header")).to_contain_text("retention: 2d")
    expect(page.locator(".targets")).to_contain_text("refunds")

    demo.cli("produce", "returns", "parcel", "--count", 5)
    expect(page.locator(".message-row")).to_have_count(5)
    page.get_by_role("link", name="Settings").click()
    click(page, "Change")
    dialog.get_by_label("Keep messages").select_option("messages")
    dialog.get_by_label("Maximum number").fill("2")
    page.allowed.append("status of 409")
    click(dialog, "Save")
    expect(dialog.locator(".command")).to_have_text("thebes station set returns --retention messages --max-msgs 2 --yes")
    assert demo.api("GET", "stations/returns")["messages"] == 5
    dialog.get_by_label("Type returns to confirm").fill("returns")
    click(dialog, "Change and remove")
    expect(page.get_by_role("link", name="Messages 2")).to_be_visible()
    check_accessibility(page)

    click(page, "Purge…")
    dialog.get_by_label("Type returns to confirm").fill("returns")
    click(dialog, "Purge")
    expect(page.get_by_role("link", name="Messages 0")).to_be_visible()
    demo.cli("produce", "returns", "last")
    expect(page.get_by_role("link", name="Messages 1")).to_be_visible()
    click(page, "More actions")
    click(page, "Remove station")
    click(dialog, "Remove")
    expect(dialog).to_contain_text("This is not the name.")
    dialog.get_by_label("Type returns to confirm").fill("returns")
    click(dialog, "Remove")
    expect(page.get_by_role("heading", name="Stations")).to_be_visible()
    assert demo.api("GET", "stations?search=returns")["total"] == 0


def test_station_shows_producers_left_messages_in_the_middle_and_groups_right(demo, visit):
    page = visit(demo, "/stations/orders")
    parts = [page.locator(".sources").get_by_text("checkout-eu"), page.locator(".message-row").first, page.locator(".targets").get_by_text("analytics")]
    left, middle, right = (part.bounding_box()["x"] for part in parts)
    assert left < middle < right
    check_accessibility(page)

    page.allowed.append("status of 400")
    page.goto(f"{demo.base}#/stations/payments")
    expect(page.locator(".message-row").first).to_contain_text('"card"')
    click(page, "Produce")
    page.get_by_label("Payload").fill("no protobuf")
    page.keyboard.press("Control+Enter")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("schema")


def test_shown_commands_do_what_the_dialog_does(demo, visit):
    page = visit(demo, "/stations")
    dialog = page.get_by_role("dialog")
    click(page, "Create station")
    dialog.get_by_label("Name").fill("quoting")
    dialog.get_by_text("More settings").click()
    dialog.get_by_label("Additional subjects").fill("quoting.>, q.*.$x")
    dialog.get_by_label("Record the producer").check()
    run_shown(demo, dialog)
    settings = demo.api("GET", "stations/quoting")["settings"]
    assert settings["subjects"] == ["quoting.>", "q.*.$x"] and settings["lineage"]
    demo.cli("station", "rm", "quoting", "-y")
    click(dialog, "Create")
    expect(dialog).to_have_count(0)
    assert demo.api("GET", "stations/quoting")["settings"] == settings

    for payload in ["it's \"$HOME\" `id` $(id) ; | & > * \\n !! ~", "--count\n\ttwo lines \u202e\x1b[2J é'\\", ""]:
        click(page, "Produce")
        dialog.get_by_label("Payload").fill(payload)
        dialog.get_by_label("Key").fill("a key's $1")
        dialog.get_by_label("Headers").fill("Note: it's #1\nNote: (two)")
        run_shown(demo, dialog)
        click(dialog, "Copy the command")
        assert page.evaluate("navigator.clipboard.readText()") == dialog.locator(".command code").text_content()
        click(dialog, "Produce")
        expect(dialog).to_have_count(0)
        by_console, by_command = demo.api("GET", "stations/quoting/messages?limit=2")["messages"]
        assert by_console["payload"] == by_command["payload"]
        assert by_console["payload"] in (payload, base64.b64encode(payload.encode()).decode())
        assert by_console["key"] == by_command["key"] == "a key's $1"
        assert by_console["headers"]["Note"] == by_command["headers"]["Note"] == ["it's #1", "(two)"]

    page.allowed.append("status of 404")
    for action in ("Purge messages", "Remove station"):
        click(page, "More actions")
        click(page, action)
        run_shown(demo, dialog)
        page.keyboard.press("Escape")
    expect(page.get_by_text("Not found", exact=True)).to_be_visible()


def test_plain_stream_is_listed_and_takes_a_test_message(demo, visit):
    page = visit(demo, "/stations")
    page.get_by_label("Kind").select_option("stream")
    expect(page.get_by_role("link", name="orders", exact=True)).to_have_count(0)
    page.get_by_role("link", name="CLICKS").click()
    click(page, "Produce")
    expect(page.get_by_label("Subject", exact=True)).to_have_value("clicks.test")
    page.get_by_label("Payload").fill("a test click")
    run_shown(demo, page.get_by_role("dialog"))
    click(page.get_by_role("dialog"), "Produce")
    expect(page.locator(".message-row", has_text="a test click")).to_have_count(2)


def test_subjects_publish_subscribe_and_request(demo, visit):
    page = settled(visit(demo, "/subjects"))
    page.get_by_label("Subscribe to").fill("prices.>")
    click(page, "Subscribe")
    expect(page.get_by_text("Listening")).to_be_visible()
    page.get_by_label("Subject", exact=True).fill("prices.tea")
    page.get_by_label("Payload").fill('{"cents": 420}')
    click(page, "Publish")
    page.locator("summary", has_text="prices.tea").click()
    expect(page.get_by_role("group", name="Payload")).to_have_text('{\n  "cents": 420\n}')
    check_accessibility(page)

    page.get_by_label("Subject", exact=True).fill("$JS.API.STREAM.INFO.CLICKS")
    page.get_by_label("Payload", exact=True).first.fill("")
    click(page, "Request")
    expect(page.get_by_role("status").filter(has_text="Reply after")).to_contain_text('"name": "CLICKS"')

    page.allowed.append("status of 404")
    page.get_by_label("Subject", exact=True).fill("nobody.here")
    click(page, "Request")
    expect(page.locator(".notice.bad")).to_be_visible()


def test_the_form_for_a_queue_leaves_the_defaults_to_the_server(demo, visit):
    page = visit(demo, "/stations")
    click(page, "Create queue")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name", exact=True).fill("newsletters")
    dialog.get_by_label("Rate").fill("100/s")
    dialog.get_by_label("Attempts").fill("5")
    expect(dialog).to_contain_text("thebes queue add newsletters --max-deliveries 5 --rate 100/s")
    check_accessibility(page)
    click(dialog, "Create")
    expect(dialog).to_have_count(0)
    settings = demo.api("GET", "queues/newsletters")["settings"]
    assert [settings[key] for key in ("rate", "max_deliveries", "protect", "auto_renew")] == ["100/s", 5, True, 1800 * 10**9]
