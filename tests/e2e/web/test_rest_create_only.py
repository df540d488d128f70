# SPDX-License-Identifier: Apache-2.0
"""A creation with `create_only` refuses an existing name, and changes nothing."""
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from support.harness import Server
from support.replicas import Nodes
from support.web_client import WEB, Answer, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
CONFIG = """journal { slot_size: 8MB, slot_count: 4 }, functions { enabled: true, timeout: 60s }, require_landlock: false
authorization { users: [{ user: ann, password: secret }] }"""


class Creation(NamedTuple):
    noun: str
    route: str
    shown_at: str
    body: dict[str, Any]
    other: dict[str, Any]
    method: str = "POST"

    def send(self, web: Web, **members: Any) -> Answer:
        answer: Answer = web.request(self.method, self.route, json=self.body | members)
        return answer


CREATIONS = [
    Creation("station orders", "stations", "stations/orders", {"name": "orders", "partitions": 2}, {"partitions": 3}),
    Creation("queue mails", "queues", "queues/mails", {"name": "mails"}, {"partitions": 3}),
    Creation("group billing", "stations/base/groups", "stations/base/groups/billing", {"name": "billing"},
             {"ack_wait": "5s"}),
    Creation("recurring job report", "stations/base/schedules", "stations/base/schedules?recurring=true",
             {"name": "report", "cron": "@yearly"}, {"payload": "other"}),
    Creation("bucket settings", "buckets", "buckets/settings", {"name": "settings"}, {"history": 5}),
    Creation("object store files", "object-stores", "object-stores/files", {"name": "files"}, {"max_bytes": 1 << 20}),
    Creation("schema order", "schemas/order/versions", "schemas/order", {"schema_type": "json", "content": "{}"},
             {"content": '{"title": "order"}'}),
    Creation("quota of ann", "quotas", "quotas", {"user": "ann", "msgs_per_sec": 10**6}, {"msgs_per_sec": 10**7}, "PATCH"),
    Creation("tag red", "tags/red/attach", "tags", {"color": "#ff0000"}, {"color": "#00ff00"}),
    Creation("function shout", "functions/shout/versions", "functions/shout",
             {"language": "python", "source": "handler = lambda *_: 1"}, {"source": "handler = lambda *_: 2"}),
]


@pytest.fixture(scope="module")
def web(module_path: Path) -> Iterator[Web]:
    server = Server(module_path, *WEB, config=CONFIG, jetstream=True).start()
    web = Web(server, "ann", "secret")
    assert web.post("stations", json={"name": "base", "partitions": 2}).status == 201
    yield web
    assert server.stop() == 0, server.log_text()


@pytest.mark.parametrize("creation", CREATIONS, ids=lambda creation: creation.noun)
def test_an_existing_name_is_refused_only_with_create_only(web: Web, creation: Creation) -> None:
    created = creation.send(web, create_only=True)
    assert created.status in (200, 201), created
    before = web.get(creation.shown_at)
    assert before.status == 200

    for members in ({}, creation.other):
        refusal = creation.send(web, **members, create_only=True)
        assert (refusal.status, refusal.message) == (409, f"the {creation.noun} exists already")
    assert web.get(creation.shown_at).json == before.json
    assert creation.send(web).status in (200, 201)


def test_an_object_that_must_not_exist_gets_the_same_refusal(web: Web) -> None:
    body = {"fields": {"url": "redis://127.0.0.1:9"}, "expected_revision": 0}
    assert web.put("connectors/hub", json=body).status in (200, 201)
    assert web.put("connectors/hub", json=body).message == "the connector hub exists already"


def test_one_of_simultaneous_creations_on_three_nodes_succeeds(make_server: Callable[..., Server]) -> None:
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }').start()
    webs = [Web(node) for node in nodes.nodes] * 2

    def winner(route: str, bodies: list[dict[str, Any]]) -> dict[str, Any]:
        with ThreadPoolExecutor(len(webs)) as pool:
            answers = list(pool.map(lambda web, body: web.post(route, json=body | {"create_only": True}), webs, bodies))
        statuses = [answer.status for answer in answers]
        assert sorted(statuses) == [201] + [409] * 5, answers
        return bodies[statuses.index(201)]

    created = winner("stations", [{"name": "orders", "partitions": 1 + number % 3} for number in range(6)])
    assert len(webs[0].get("stations/orders").json["partitions"]) == created["partitions"]
    winner("stations/orders/groups", [{"name": "billing"}] * 6)
    winner("buckets", [{"name": "settings"}] * 6)
