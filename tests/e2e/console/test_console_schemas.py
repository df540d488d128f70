# SPDX-License-Identifier: Apache-2.0
"""The console's pages for schemas."""
import json

from playwright.sync_api import expect

from steps import MARKUP, choose, expect_text_only, fill, press, produce, rows, submit

LOOSE = json.dumps({"title": MARKUP, "type": "object", "properties": {"weight": {"type": "number"}}}, indent=2)
STRICT = LOOSE.replace('"number"', '"integer"')


def test_schema_is_written_tried_compared_attached_and_removed(demo, visit):
    demo.api("POST", "stations", {"name": "scales"})
    produce(demo, "scales", ['{"weight":1}', '{"weight":2.5}', '{"weight":3}'])
    page = visit(demo, "/schemas")
    page.allowed.append("400|409")

    page.get_by_role("link", name="New schema").click()
    fill(page, {"Name": "weight", "Text of the schema": '{\n  "type": "object",\n  oops\n}'})
    press(page, "Create")
    expect(page.locator(".editor-numbers mark")).to_have_text("3")
    fill(page, {"Text of the schema": LOOSE})
    press(page, "Validate")
    expect(page.get_by_text("would be version 1")).to_be_visible()
    assert demo.api("GET", "schemas?search=weight")["total"] == 0
    press(page, "Create")
    expect(rows(page, "Versions")).to_have_count(1)

    page.get_by_role("link", name="New version").click()
    expect(page.get_by_role("heading", name="Version 2")).to_be_visible()
    fill(page, {"Text of the schema": STRICT, "Station": "scales"})
    press(page, "Run the trial")
    expect(page.get_by_text("1 of 3 messages would be rejected")).to_be_visible()
    expect(page.locator(".violations li")).to_contain_text(["2.5"])
    press(page, "Add the version")
    expect(page.get_by_text("ot compatible with the active version")).to_be_visible()
    fill(page, {"Skip the check of compatibility": True})
    press(page, "Add the version")
    press(page, "Activate")
    submit(page, "Activate", command="thebes schema activate weight 2")

    press(page, "Attach")
    submit(page, "Attach", {"Station": "scales", "If a message does not match": ["observe"]}, "thebes schema attach weight scales --mode observe")
    attached = demo.api("GET", "stations/scales")["schema"]
    assert (attached["name"], attached["version"], attached["mode"]) == ("weight", 2, "observe")

    page.get_by_role("link", name="Compare").click()
    expect(page.locator("td.removed").last).to_contain_text('"type": "number"')
    expect(page.locator("td.added").last).to_contain_text('"type": "integer"')
    expect_text_only(page, MARKUP)

    page.get_by_role("link", name="Check messages").click()
    fill(page, {"Message": '{"weight":2.5}'})
    press(page, "Check")
    expect(page.get_by_text("The message does not match")).to_be_visible()
    fill(page, {"Version": ["1"]})
    press(page, "Check")
    expect(page.get_by_text("The message matches")).to_be_visible()

    page.get_by_role("main").get_by_role("link", name="Overview").click()
    choose(page, "Actions for scales", "Detach")
    submit(page, "Detach")
    choose(page, "More actions", "Remove schema")
    submit(page, "Remove")
    assert demo.api("GET", "schemas?search=weight")["total"] == 0


def test_comparison_keeps_every_line_and_marks_as_few_as_possible(demo, visit):
    """Compares random texts, and checks the result against the plain quadratic algorithm."""
    wrong = visit(demo, "/schemas").evaluate("""async () => {
        const { diffLines } = await import(new URL("lib/diff.js", document.baseURI));
        let seed = 1;
        const below = (n) => (seed = (seed * 48271) % 2147483647) % n;
        const lines = () => Array.from({ length: 1 + below(12) }, () => "abc"[below(3)]);
        const common = (a, b) => a.reduce(
            (above, x) => b.reduce((row, y, i) => [...row, x === y ? above[i] + 1 : Math.max(row[i], above[i + 1])], [0]),
            Array(b.length + 1).fill(0)).at(-1);
        const many = (prefix) => Array.from({ length: 20000 }, (_, n) => prefix + n).join("\\n");
        if (diffLines(many("a"), many("b")).length !== 20000) return "two long texts without a common line";
        return Array.from({ length: 2000 }, () => [lines(), lines()]).find(([a, b]) => {
            const rows = diffLines(a.join("\\n"), b.join("\\n"));
            const side = (name) => rows.flatMap((row) => row[name]?.text ?? []).join();
            const same = rows.filter((row) => !row.changed && row.before.text === row.after.text);
            return side("before") !== a.join() || side("after") !== b.join() || same.length !== common(a, b);
        });
    }""")
    assert wrong is None
