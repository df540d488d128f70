# SPDX-License-Identifier: Apache-2.0
"""Stored work keeps its owner when other users change it, and its owner cannot steer what others republish."""
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import eventually
from support.mirroring import add, contents, fill, holds, info_when, update
from support.replicas import request, stream_info

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

DENIED = 15420
EVENTS = {"src": ">", "dest": "events.>"}


def users(ann_reads=("orders", "ann*"), ann_manages=False):
    rights = "" if ann_manages else f'permissions: {{ read_stations: {json.dumps(ann_reads)}, write_stations: "ann*", manage_stations: "ann*" }}'
    return f"""authorization {{ users: [{{ user: admin, password: p }}, {{ user: ann, password: p, {rights} }},
        {{ user: bob, password: p, permissions: {{ read_stations: "*", write_stations: "*", manage_stations: "*" }} }}] }}"""


@pytest.fixture
def server(make_server):
    return make_server(config=users(), jetstream=True)


def cli(server, user, *words, **how):
    return good(thebes(*words, "--server", server.url(user, "p"), **how))


def set_users(server, **how):
    (server.directory / "server.conf").write_text(users(**how))
    server.reload()


def code_of(answer):
    return answer.get("error", {}).get("err_code")


async def is_stopped(nc, name):
    await info_when(nc, name, lambda i: all(code_of(s) == DENIED for s in i.get("sources") or [i["mirror"]]), "a denial")


async def test_mirrors_and_sources_keep_their_owner_until_they_are_taken_over(server, connect):
    admin = await connect(server, user="admin", password="p")
    cli(server, "admin", "station", "add", "orders")
    cli(server, "ann", "station", "add", "ann-copy", "--mirror", "orders")
    cli(server, "ann", "station", "add", "ann-all", "--sources", "orders")
    cli(server, "admin", "station", "add", "orders", "--partitions", 2)  # extends both copies
    config = (await stream_info(admin, "ann-all$1"))["config"]
    sources = [{"name": "orders$1", "filter_subject": "*.final"}, {"name": "orders$2"}]
    assert "error" not in await request(admin, "STREAM.UPDATE.ann-all$1", config | {"sources": sources})
    for user, age in ("admin", "2h"), ("bob", "3h"):
        cli(server, user, "station", "set", "ann-copy", "--max-age", age, "-y")
    copies = ["ann-copy$1", "ann-copy$2", "ann-all$1"]

    set_users(server, ann_reads=["ann*"])
    for name in copies:
        await is_stopped(admin, name)
    for station in "ann-copy", "ann-copy", "ann-all":  # the second one changes nothing
        cli(server, "admin", "station", "set", station, "--max-age", "4h", "-y")
    bad(thebes("station", "set", "ann-all", "--take-over", "--server", server.url("ann", "p")), 1, "may not read")
    for partition in 1, 2:
        await fill(admin, f"orders${partition}.final", [partition])
    admin = await connect(server.again(), user="admin", password="p")
    for name in copies:
        await is_stopped(admin, name)
        assert (await stream_info(admin, name))["state"]["messages"] == 0

    cli(server, "admin", "station", "set", "ann-copy", "--take-over")
    cli(server, "bob", "station", "set", "ann-all", "--take-over")
    for name, count in zip(copies, (1, 1, 2)):
        await holds(admin, name, count)


async def test_a_push_consumer_keeps_its_owner(server, connect):
    admin, ann = [await connect(server, user=name, password="p") for name in ("admin", "ann")]
    await add(admin, "orders$1", subjects=["orders$1.>"])
    inbox = ann.new_inbox()

    async def save(nc, **config):
        body = {"stream_name": "orders$1", "config": {"durable_name": "c", "deliver_subject": inbox, **config}}
        answer = await request(nc, "CONSUMER.CREATE.orders$1.c", body)
        assert "error" not in answer, answer
        return answer

    await save(ann)
    await save(admin, description="first", filter_subject="orders$1.final")
    set_users(server, ann_reads=["ann*"])
    await eventually(lambda: request(admin, "CONSUMER.INFO.orders$1.c"), lambda info: info.get("suspended"), "a suspension")
    assert (await save(admin, description="second")).get("suspended")
    assert "suspended" not in await save(admin, description="second")


def test_a_flow_keeps_its_owner(server, tmp_path):
    def owner_after(user, *words):
        cli(server, user, *words)
        return json.loads(cli(server, "admin", "flow", "info", "f", "--json"))["changed_by"]

    for station in "orders", "ann-a", "ann-b", "other":
        cli(server, "admin", "station", "add", station)
    assert owner_after("ann", "flow", "add", "f", "--from", "orders", "--to", "ann-a") == "ann"
    for user, *words in [("admin", "set", "f", "--where", "true"), ("admin", "set", "f", "--to", "ann-b"), ("admin", "pause", "f"),
                         ("admin", "resume", "f"), ("bob", "pause", "f"), ("bob", "resume", "f"), ("bob", "set", "f", "--description", "x")]:
        assert owner_after(user, "flow", *words) == "ann", words
    set_users(server, ann_reads=["ann*"])
    (tmp_path / "f.yaml").write_text("flows:\n  f: {from: [orders], to: ann-b, where: 'false'}\n")
    assert owner_after("admin", "apply", "-f", tmp_path / "f.yaml") == "ann"
    assert owner_after("bob", "flow", "set", "f", "--where", "true") == "bob"
    assert owner_after("admin", "flow", "resume", "f") == "admin"
    set_users(server)
    assert owner_after("ann", "flow", "set", "f", "--to", "ann-a") == "ann"
    assert owner_after("admin", "flow", "set", "f", "--to", "other") == "admin"


async def test_an_alert_keeps_the_owner_who_chose_its_receiver(make_server, connect):
    server = make_server(config=users(ann_manages=True), jetstream=True)
    admin, ann = [await connect(server, user=name, password="p") for name in ("admin", "ann")]

    async def owner_after(nc, **fields):
        answer = await request(nc, "THEBES.OBJECT.PUT.alert.a", {"fields": {"triggers": ["lag"], "target": "slack", **fields}})
        assert "error" not in answer, answer
        return (await request(admin, "THEBES.OBJECT.GET.alert.a"))["changed_by"]

    url = f"{server.url().replace('nats', 'http', 1)}/hook"  # no condition arises, so nothing is sent
    assert await owner_after(ann, url=url) == "ann"
    assert await owner_after(admin, lag=5) == "ann"
    assert await owner_after(admin, lag=6, url=url) == "ann"
    assert await owner_after(admin, lag=6, url=url + "2") == "admin"


async def test_a_user_cannot_steer_what_another_one_republishes(server, connect):
    admin, ann = [await connect(server, user=name, password="p") for name in ("admin", "ann")]
    shop = {"subjects": ["ann-shop$1.>"], "republish": EVENTS}
    drafts, forged = {"subjects": ["ann-drafts$1.>"]}, {"src": "ann-drafts$1.>", "dest": "payments.>"}
    await add(admin, "EVENTS", subjects=["events.>"])
    await add(admin, "ann-shop$1", **shop)
    assert "republish" in (await update(ann, "ann-shop$1", **shop, sources=[{"name": "ann-drafts$1", "subject_transforms": [forged]}]))["error"]["description"]

    # The origin has a message with a forged subject before it becomes a source.
    await add(ann, "ann-drafts$1", **drafts, subject_transform=forged)
    await fill(ann, "ann-drafts$1.final", [1])
    assert "error" not in await update(ann, "ann-drafts$1", **drafts)
    await fill(ann, "ann-drafts$1.final", [2])
    assert "error" not in await update(ann, "ann-shop$1", **shop, sources=[{"name": "ann-drafts$1"}])
    await holds(admin, "ann-shop$1", 2)
    await info_when(admin, "EVENTS", lambda i: i["state"]["messages"], "a republished message")
    assert [message[2] for message in await contents(admin, "EVENTS")] == ["events.ann-drafts$1.final"]

    # The administrator's own sources lead to a stream that republishes.
    await add(admin, "MIDDLE", sources=[{"name": "ann-notes$1"}])
    await add(admin, "END", sources=[{"name": "MIDDLE"}], republish={"src": ">", "dest": "other.>"})
    for steering in {"subject_transform": {"src": ">", "dest": "payments.>"}}, {"sources": [{"name": "ann-drafts$1"}]}:
        config = {"name": "ann-notes$1", "subjects": ["ann-notes$1.>"], **steering}
        assert "copies this one" in (await request(ann, "STREAM.CREATE.ann-notes$1", config))["error"]["description"]
    await add(ann, "ann-notes$1", subjects=["ann-notes$1.>"])
    assert "error" not in await update(ann, "ann-notes$1", subjects=["ann-notes$1.>"], max_msgs=5)


async def test_a_source_with_a_transform_keeps_its_owner_when_its_origin_grows(server, connect):
    cli(server, "admin", "station", "add", "orders")
    ann, admin = [await connect(server, user=user, password="p") for user in ("ann", "admin")]
    await add(ann, "ann-all$1", sources=[{"name": "orders$1", "subject_transforms": [{"src": ">", "dest": "copied.>"}]}])
    cli(server, "admin", "station", "add", "orders", "--partitions", "2")
    assert len((await stream_info(admin, "ann-all$1"))["config"]["sources"]) == 2
    set_users(server, ann_reads=["ann*"])
    await is_stopped(admin, "ann-all$1")
