# SPDX-License-Identifier: Apache-2.0
"""The console loses no draft, leaves no dead end, and does not speak the API's language."""
import base64
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from console_site import PASSWORD, Site, run_shown, settled
from steps import fill, press, rows, submit

type Visit = Callable[..., Page]
OPERATIONS = Path(__file__).parents[3] / "include/base/thebes/operations"
ASKS_BEFORE_LEAVING = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))"


@pytest.mark.parametrize("route, label", [("/new-flow", "Where"), ("/new-function", "Source"), ("/new-schema", "Name"),
                                          ("/apply", "File")])
def test_draft_outlasts_back_until_it_is_discarded(demo: Site, visit: Visit, route: str, label: str) -> None:
    page = settled(visit(demo, "/tags"))
    page.evaluate("(route) => (location.hash = route)", route)
    fill(page, {label: "mine"})
    page.go_back()
    expect(page.locator("h1")).to_have_text("Tags")
    assert page.evaluate(ASKS_BEFORE_LEAVING)
    page.go_forward()
    expect(page.get_by_label(label, exact=True)).to_have_value("mine")
    press(page, "Discard the changes")
    expect(page.get_by_label(label, exact=True)).not_to_have_value("mine")
    assert not page.evaluate(ASKS_BEFORE_LEAVING)


def test_export_asks_before_it_replaces_an_edit_and_reports_its_failure(demo: Site, visit: Visit) -> None:
    page = visit(demo, "/apply")
    file = page.get_by_label("File", exact=True)
    file.fill("stations: {}")
    press(page, "Export")
    submit(page, "Cancel")
    expect(file).to_have_value("stations: {}")
    press(page, "Export")
    submit(page, "Replace")
    expect(file).to_have_value(re.compile("orders"))

    page.allowed.append("503")
    refusal = {"error": {"status": 503, "message": "no leader"}, "problems": [{"message": "no leader"}]}
    page.route("**/api/v1/export", lambda route: route.fulfill(status=503, json=refusal))
    press(page, "Export")
    expect(page.locator(".results")).to_contain_text("No leader.")
    expect(file).to_have_value(re.compile("orders"))


def test_binary_and_crlf_values_are_restored_and_edited_exactly(demo: Site, visit: Visit) -> None:
    def stored(key: str) -> bytes:
        entry = demo.api("GET", f"buckets/exact/keys/{key}")
        return base64.b64decode(entry["payload"]) if entry["encoding"] == "base64" else str(entry["payload"]).encode()

    demo.api("POST", "buckets", {"name": "exact", "history": 5})
    page = visit(demo, None)
    for key, value in {"binary": bytes(range(256)), "mixed": b"a\r\nb\n", "crlf": b"\xef\xbb\xbfa\r\nb\r\n"}.items():
        revision = demo.api("PUT", f"buckets/exact/keys/{key}", value)["revision"]
        demo.api("PUT", f"buckets/exact/keys/{key}", b"later")
        page.goto(f"{demo.base}#/buckets/exact?key={key}&revision={revision}")
        press(page.locator(".detail-pane").filter(has_text=f"kv history exact {key}"), "Restore this value")
        run_shown(demo, page.get_by_role("dialog"))
        assert stored(key) == value
        submit(page, "Cancel")
        demo.api("PUT", f"buckets/exact/keys/{key}", b"later")
        expect(rows(page, "History")).to_have_count(4)
        press(page, "Restore this value")
        submit(page, "Save")
        assert stored(key) == value
    expect(rows(page, "History")).to_have_count(5)
    press(page, "Edit")
    submit(page, "Save", {"Value": "c\nd\n"})
    assert stored("crlf") == b"c\r\nd\r\n"


def test_failed_upload_is_reported_on_another_page(demo: Site, visit: Visit) -> None:
    page = visit(demo, "/objects/invoices")
    page.allowed.append("ERR_FAILED")
    held = []
    page.route("**/objects/late.txt", lambda route: held.append(route))
    press(page, "Upload")
    with page.expect_request("**/objects/late.txt"):
        submit(page, "Upload", {"File": {"name": "late.txt", "mimeType": "text/plain", "buffer": b"text"}})
    page.get_by_role("link", name="Tags").click()
    expect(page.locator("h1")).to_have_text("Tags")
    held[0].abort()
    expect(page.locator(".toast")).to_contain_text("late.txt was not uploaded to invoices")


def test_station_page_attaches_a_schema_and_adds_partitions(demo: Site, visit: Visit) -> None:
    demo.cli("station", "add", "growing", "--max-age", "7d")
    page = visit(demo, "/stations/growing/settings")
    press(page, "Add partitions")
    submit(page, "Add partitions", {"Partitions in all": "3"}, "thebes station add growing --partitions 3")
    expect(rows(page, "Partitions")).to_have_count(3)
    press(page, "Attach a schema")
    submit(page, "Attach", {"Schema": "shipment"}, "thebes schema attach shipment growing --mode enforce")
    station = demo.api("GET", "stations/growing")
    assert (station["schema"]["name"], station["settings"]["max_age"]) == ("shipment", 7 * 86400 * 10**9)
    press(page, "Detach")
    submit(page, "Detach")
    assert not demo.api("GET", "stations/growing").get("schema")


def test_restricted_user_is_offered_what_it_may_create(demo: Site, visit: Visit) -> None:
    demo.cli("user", "add", "founder", "--read", "own", "--write", "own", "--subscribe", "own", input=PASSWORD)
    page = visit(demo, "/stations", user="founder")
    press(page, "Create queue")
    submit(page, "Create", {"Name": "own"})
    assert demo.api("GET", "queues/own")["queue"] == "own"
    page = settled(visit(demo, "/stations", user="billing"))
    expect(page.get_by_role("button", name=re.compile("^Create"))).to_have_text(["Create station"])


def test_group_of_a_flow_offers_only_its_flow(make_site: Callable[..., Site], visit: Visit) -> None:
    site = make_site()
    for name in ("orders", "copies"):
        site.cli("station", "add", name)
    site.cli("flow", "add", "copy", "--from", "orders", "--to", "copies")
    header = visit(site, "/stations/orders/groups/flow~copy").locator(".page-header")
    expect(header.locator(".badge").first).to_be_visible()
    expect(header.locator(".button")).to_have_text(["Open the flow"])


def test_form_gets_errors_with_its_labels_and_takes_printed_durations(demo: Site, visit: Visit) -> None:
    page = visit(demo, "/buckets")
    page.allowed.append("400")
    page.get_by_role("button", name="New bucket").evaluate("(button) => (button.click(), button.click())")
    expect(page.locator("dialog")).to_have_count(1)
    fill(page.get_by_role("dialog"), {"Name": "worded", "Values kept for each key": "100"})
    press(page.get_by_role("dialog"), "Create")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_have_text("Values kept for each key must be at most 64.")
    submit(page, "Cancel")

    demo.cli("station", "add", "later")
    page.goto(f"{demo.base}#/stations/later")
    press(page, "Produce")
    page.get_by_text("More settings").click()
    submit(page, "Produce", {"Payload": "x", "Delay": "1h 30m"}, "thebes produce later x --delay 1h30m")


def test_form_shows_the_label_of_a_setting_that_the_server_refuses(demo: Site, visit: Visit) -> None:
    page = visit(demo, "/stations")
    page.allowed.append("400")
    press(page, "Create station")
    dialog = page.get_by_role("dialog")
    dialog.get_by_text("More settings").click()
    fill(dialog, {"Name": "labelled", "Keep messages": ["For a time"], "Maximum age": "1ms"})
    press(dialog, "Create")
    expect(dialog.get_by_role("alert")).to_contain_text("Maximum age")
    expect(dialog.get_by_role("alert")).not_to_contain_text("max_age")


def test_server_messages_are_reworded(demo: Site, visit: Visit) -> None:
    cases = [
        ("invalid body: /partitions: minimum: 0 is less than 1", 0, False, "Partitions must be at least 1."),
        ("invalid body: /retry_delay/0: type: expected string", 0, False, "Retry delays cannot have this value."),
        ("the request would remove messages of a_b, and lacks accept_loss", 15605, False,
         "This would remove messages of a_b, so nothing was changed."),
        ("this change of a keeps less. To confirm it, give accept_loss", 15605, False,
         "This change of a keeps less, so nothing was changed."),
        ("another request has changed the object, whose revision is 51", 15404, True, "This name is in use already."),
    ]
    page = visit(demo, "/tags")
    texts = page.evaluate("""async (cases) => {
        const [{ ApiError }, { errorText }] = await Promise.all([import("./lib/api.js"), import("./lib/wording.js")]);
        return cases.map(([text, code, isOfCreation]) => errorText(Object.assign(new ApiError(400, text, code), { isOfCreation })));
    }""", [list(case) for case in cases])
    assert texts == [case[-1] for case in cases]
    durations = "async () => ['1h 30m', '10s 1m'].map((await import('./lib/format.js')).parseDuration).map(String)"
    assert page.evaluate(durations) == ["5400000000000", "NaN"]


def test_audit_log_finds_a_bucket_and_has_readable_details_and_all_filters(demo: Site, visit: Visit) -> None:
    demo.cli("station", "add", "audited", "--max-age", "7d")
    demo.cli("station", "set", "audited", "--max-age", "8d")
    page = visit(demo, "/audit?name=audited")
    expect(rows(page, "Audit log").first).to_contain_text("Maximum age: 7d → 8d")
    fill(page, {"Name": "carts"})
    expect(rows(page, "Audit log").first).to_contain_text("bucket carts")

    recorded = re.findall(r'AUDIT\(\w+, "([a-z-]+)", (\w+)', "".join(map(Path.read_text, OPERATIONS.glob("*.def"))))
    kinds = {kind.lower().replace("_", "-") for _, kind in recorded} - {"object"} | {"backup"}
    for label, wanted in {"Action": {action for action, _ in recorded}, "Kind": kinds}.items():
        offered = page.get_by_label(label, exact=True).evaluate("(list) => [...list.options].map(({ value }) => value)")
        assert len(wanted) > 10 and not wanted - set(offered)


def test_misspelt_station_gets_a_hint(demo: Site, visit: Visit) -> None:
    page = visit(demo, "/users")
    press(page, "New user")
    fill(page, {"May read": "orders/billing, pay*, emials"})
    expect(page.locator(".field-note.warning")).to_contain_text("There is no station named emials yet")
    submit(page, "Cancel")
    page.goto(f"{demo.base}#/alerts")
    press(page, "New alert")
    page.get_by_text("More settings").first.click()
    fill(page, {"Only this station": "order"})
    expect(page.locator(".field-note.warning")).to_contain_text("There is no station named order yet")


def test_long_name_leaves_the_actions_of_its_row_in_view(demo: Site, visit: Visit) -> None:
    name = "a" * 60
    demo.cli("user", "add", name, input=PASSWORD)
    page = visit(demo, "/users", narrow=True)
    expect(page.get_by_role("button", name=f"Actions for {name}")).to_be_in_viewport(ratio=1)
    demo.cli("user", "rm", name, "-y")
