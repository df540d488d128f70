# SPDX-License-Identifier: Apache-2.0
"""The console's pages for consumer groups."""
from playwright.sync_api import expect

from steps import MARKUP, answer, choose, expect_text_only, fill, press, produce, rows, run_instead, submit, take, tile


def test_group_is_created_changed_paused_reset_and_removed(demo, visit):
    demo.api("POST", "stations", {"name": "parcels", "partitions": 2})
    produce(demo, "parcels", "abc", partition=1)
    produce(demo, "parcels", "de", partition=2)
    route = "stations/parcels/groups/sorter"
    page = visit(demo, "/groups")

    press(page, "New group")
    submit(page, "Create", {"Station": "parcels", "Name": "sorter", "Start at": ["new"]}, "thebes group add parcels sorter --from new")
    expect(page.get_by_role("heading", level=1)).to_have_text("sorter")
    expect(tile(page, "Lag")).to_have_text("0")

    press(page, "Settings")
    submit(page, "Save", {"Maximum deliveries": "4", "One message at a time": ["key"]},
           "thebes group set parcels sorter --max-deliveries 4 --ordered-by key")
    press(page, "Settings")
    run_instead(demo, page, {"Backoff": "10s, 1m"}, "--backoff 10s,1m")
    group = demo.api("GET", route)
    assert (group["max_deliveries"], group["backoff"]) == (4, [10**10, 6 * 10**10])

    press(page, "Settings")
    submit(page, "Save", {"Retry delays": "5s, 1h"}, "thebes group set parcels sorter --retry-delay 5s,1h")
    expect(page.locator(".facts")).to_contain_text("5s, 1h")
    press(page, "Settings")
    run_instead(demo, page, {"Retry delays": ""}, "--retry-delay ''")
    assert "retry_delay" not in demo.api("GET", route)

    press(page, "Settings")
    submit(page, "Save", {"Only messages where": "payload.total > 100"}, "thebes group set parcels sorter --where 'payload.total > 100'")
    expect(page.locator(".facts")).to_contain_text("payload.total > 100")
    press(page, "Settings")
    run_instead(demo, page, {"Only messages where": ""}, "--where ''")
    assert "where" not in demo.api("GET", route)

    press(page, "Reset")
    submit(page, "Reset", {"Continue at": ["seq"], "Sequence": "2", "Partition": ["parcels$1"]}, "thebes group reset 'parcels$1' sorter --from 2 --yes")
    expect(tile(page, "Lag")).to_have_text("2")
    press(page, "Reset")
    submit(page, "Reset", {"Continue at": ["ago"]})
    expect(rows(page, "Partitions").locator(".with-meter")).to_have_text(["3", "2"])

    press(page, "Pause")
    submit(page, "Pause")
    expect(page.get_by_role("heading", name="The group is paused")).to_be_visible()
    assert demo.api("GET", route)["paused"]
    press(page, "Resume now")
    expect(page.get_by_role("heading", name="The group is paused")).to_have_count(0)
    assert not demo.api("GET", route).get("paused")

    choose(page, "More actions", "Remove group")
    expect(page.get_by_role("dialog")).to_contain_text("5 unfinished jobs")
    submit(page, "Remove", {"Type sorter to confirm": "sorter"})
    assert demo.api("GET", "stations/parcels/groups")["total"] == 0


def test_jobs_are_counted_and_listed_by_their_state(demo, visit):
    demo.api("POST", "stations", {"name": "postcards"})
    demo.api("POST", "stations/postcards/groups", {"name": "post", "ack_wait": "1h"})
    produce(demo, "postcards", "abc")
    take(demo, "postcards", "post", 1)
    answer(demo, "postcards", "post", "nak", take(demo, "postcards", "post", 1), delay="1h", reason=MARKUP)
    page = visit(demo, "/stations/postcards")
    expect(tile(page, "Running")).to_have_text("1")
    tile(page, "Retrying").click()
    expect(rows(page, "Jobs")).to_have_count(1)
    expect(rows(page, "Jobs")).to_contain_text("Due in")
    expect_text_only(page, MARKUP)
    page.get_by_role("combobox", name="State").select_option("")
    expect(rows(page, "Jobs")).to_contain_text(["Running", "Retrying", "Waiting"])


def test_stuck_group_names_the_message_and_what_to_do(demo, visit):
    demo.api("POST", "stations", {"name": "refunds"})
    demo.api("POST", "stations/refunds/groups", {"name": "bank", "retry_delay": []})
    produce(demo, "refunds", ["fine", MARKUP])
    answer(demo, "refunds", "bank", "ack", take(demo, "refunds", "bank", 1))
    for _ in range(3):
        answer(demo, "refunds", "bank", "nak", take(demo, "refunds", "bank", 1))
    held = take(demo, "refunds", "bank", 1)
    page = visit(demo, "/stations/refunds/groups/bank")

    finding = page.locator(".finding").filter(has_text="A message keeps failing")
    expect(finding).to_contain_text("essage 2")
    expect(finding).to_contain_text("What to do")
    expect_text_only(page, MARKUP)
    expect(rows(page, "Unacknowledged messages").locator(".badge")).to_have_text("4")

    answer(demo, "refunds", "bank", "ack", held)
    expect(finding).to_have_count(0)
    expect(page.get_by_text("Every delivered message is acknowledged")).to_be_visible()


def test_list_shows_an_abandoned_group_and_a_waiting_flow(demo, visit):
    demo.api("POST", "stations", {"name": "postcards", "groups": ["forgotten"]})
    demo.api("POST", "stations", {"name": "outbox", "retention": "ack"})
    produce(demo, "postcards", "a")
    demo.api("POST", "flows/post", {"from": ["postcards"], "to": "outbox"})
    page = visit(demo, "/groups?search=postcards")
    expect(rows(page, "Groups")).to_contain_text(["Waiting", "No members"])
    demo.api("DELETE", "flows/post")


def test_reset_that_would_remove_messages_needs_consent(demo, visit):
    demo.api("POST", "stations", {"name": "jobs", "retention": "ack", "groups": ["workers"]})
    produce(demo, "jobs", "abc")
    page = visit(demo, "/stations/jobs/groups/workers")
    page.allowed.append("409")

    press(page, "Reset")
    fill(page.get_by_role("dialog"), {"Continue at": ["new"]})
    press(page.get_by_role("dialog"), "Reset")
    question = page.get_by_role("dialog", name="Skip the messages that workers has not finished?")
    expect(question).to_contain_text("3 unfinished jobs")
    expect(question.locator(".command code")).to_have_text("thebes group reset jobs workers --from new --accept-loss --yes")
    assert demo.api("GET", "stations/jobs/groups/workers")["lag"] == 3
    produce(demo, "jobs", "d")
    fill(question, {"Type workers to confirm": "workers"})
    press(question, "Skip")
    expect(tile(page, "Lag")).to_have_text("1")


def test_age_of_a_message_that_cannot_be_read_is_shown_as_unknown(demo, visit):
    demo.api("POST", "stations", {"name": "archive", "groups": ["indexer"]})
    produce(demo, "archive", "a")
    group = demo.api("GET", "stations/archive/groups/indexer")
    del group["oldest_unacknowledged"]["time"], group["oldest_unacknowledged"]["age"]  # as while its tier is unreachable
    page = visit(demo, None)
    page.route("**/v1/stations/archive/groups/indexer", lambda route: route.fulfill(json=group))
    page.goto(f"{demo.base}#/stations/archive/groups/indexer")
    expect(tile(page, "Oldest without an ack")).to_have_text("Unknown")
