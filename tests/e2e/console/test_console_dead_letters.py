# SPDX-License-Identifier: Apache-2.0
"""The console's pages for dead letters, the journey of a message, and the map."""
import json

from playwright.sync_api import expect

from steps import MARKUP, answer, choose, expect_text_only, fill, press, produce, rows, run_instead, submit, take


def failing_station(site, name, groups, payloads, reason):
    site.api("POST", "stations", {"name": name, "groups": groups, "lineage": True})
    produce(site, name, payloads)
    for group in groups:
        answer(site, name, group, "refuse", take(site, name, group, len(payloads)), reason=reason)


def letters(site, station):
    return site.api("GET", f"stations/{station}/dead-letters?limit=1000")["dead_letters"]


def test_resend_by_filter_reaches_only_the_matching_dead_letters(demo, visit):
    failing_station(demo, "labels", ["print", "archive"], [f"label {n}" for n in range(60)], "no paper")
    page = visit(demo, "/dead-letters")
    page.get_by_role("link", name="labels", exact=True).click()
    press(page, "Next")
    expect(rows(page, "Dead letters").first).to_contain_text("1:51")

    fill(page, {"Group": ["print"]})
    expect(rows(page, "Dead letters").first.get_by_role("link")).to_have_text("1:1")
    press(page, "Resend 60 matching")
    submit(page, "Resend", command="thebes dls resend labels --all --group print")
    expect(page.get_by_text("Resent 60 of 60 dead letters")).to_be_visible()
    assert {(letter["group"], "resent" in letter) for letter in letters(demo, "labels")} == {("print", True), ("archive", False)}

    answer(demo, "labels", "print", "ack", take(demo, "labels", "print", 60))
    page.get_by_role("link", name="Clear the filter").click()
    choose(page, "More actions on dead letters", "Drop all")
    submit(page, "Drop", {"Type labels to confirm": "labels"}, "thebes dls rm labels --all --yes")
    expect(page.get_by_text("No dead letters", exact=True)).to_be_visible()
    assert letters(demo, "labels") == []


def test_selection_and_scroll_position_survive_a_refresh(demo, visit):
    failing_station(demo, "stamps", ["post"], [MARKUP] * 30, MARKUP)
    page = visit(demo, "/stations/stamps/dead-letters")
    fill(page, {"Select 1:2": True, "Select 1:25": True})
    box = page.get_by_label("Select 1:25", exact=True)
    place = box.bounding_box()

    produce(demo, "stamps", ["late"])
    answer(demo, "stamps", "post", "refuse", take(demo, "stamps", "post", 1))
    expect(rows(page, "Dead letters")).to_have_count(31)
    expect(box).to_be_checked()
    expect(box).to_be_focused()
    assert box.bounding_box()["y"] == place["y"]

    choose(page, "More actions on dead letters", "Drop 2 selected")
    submit(page, "Drop", command="thebes dls rm stamps 1:2 1:25 --yes")
    assert set(range(1, 32)) - {letter["id"] for letter in letters(demo, "stamps")} == {2, 25}

    page.get_by_role("link", name="1:3", exact=True).click()
    detail = page.locator(".detail-pane")
    expect(detail.get_by_label("Payload", exact=True)).to_have_text(MARKUP)
    expect_text_only(page, MARKUP)
    press(detail, "Resend")
    run_instead(demo, page, {"Resend to": ["station"]}, "1:3 --to-station")
    assert demo.api("GET", "stations/stamps")["messages"] == 32


def test_journey_leads_from_the_producer_over_a_dead_letter_to_its_copy(demo, visit):
    failing_station(demo, "claims", ["insurer"], ["claim 1"], MARKUP)
    demo.api("POST", "stations", {"name": "appeals", "groups": ["court"]})
    page = visit(demo, "/stations/claims/dead-letters?id=1:1")
    press(page.locator(".detail-pane"), "Copy")
    submit(page, "Copy", {"To station": "appeals"}, "thebes dls copy claims appeals 1:1")

    page.get_by_role("link", name="Journey").click()
    picture = page.get_by_label("Picture of the journey")
    expect(picture.locator(".tree-kind")).to_have_text(["Producer", "Stored", "Group", "Dead letter, copied", "Group"])
    expect_text_only(page, f"Dead letter: {MARKUP}")
    picture.get_by_role("link", name="appeals").press("Enter")
    expect(picture.locator("[aria-current]")).to_contain_text("appeals")
    expect(picture).to_contain_text("claims")


def test_map_draws_each_station_once_also_in_a_circle(demo, visit):
    for name, target in (("ring_a", "ring_b"), ("ring_b", "ring_a")):
        config = {"name": name, "subjects": [f"{name}.*"], "republish": {"src": f"{name}.in", "dest": f"{target}.out"}}
        demo.cli("request", f"$JS.API.STREAM.CREATE.{name}", json.dumps(config))
    for n in range(8):
        demo.api("POST", "stations/ring_b/groups", {"name": f"g{n}"})
    page = visit(demo, "/map?search=ring_")

    boxes = page.locator(".tree-box")
    expect(boxes.locator(".tree-title")).to_have_text(["None seen lately", "ring_a", "ring_b", "g0", "g1", "g2", "g3", "g4", "3 more", "ring_a"])
    places = [box.bounding_box() for box in boxes.all()]
    assert not any(abs(a["x"] - b["x"]) < a["width"] and abs(a["y"] - b["y"]) < a["height"] for a in places for b in places if a is not b)
    page.get_by_role("link", name="g3").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("g3")
