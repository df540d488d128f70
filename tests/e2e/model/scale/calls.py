# SPDX-License-Identifier: Apache-2.0
"""A call for each request, route and monitoring page in the server's tables.

The requests about stations are those of permission_matrix.py, which also explains <S>, <P> and <NEW>. Any other row
is called without a body, unless it has an example here. <S> is also the name of the objects that the call needs."""
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from access.permission_matrix import FLOW, LOSS, OPERATIONS, stream_config
from support.operations import all_requests, all_routes, monitoring_pages, system_reports

PASSWORD = "Sesame-1!"


@dataclass(frozen=True)
class Call:
    target: str  # a subject, or a method and a path
    body: object = None
    headers: dict[str, str] = field(default_factory=dict)
    row: str = ""
    user: str = "admin"  # or "operator", of the system account; "monitor" sends it to the monitoring port
    needs: tuple[str, ...] = ()  # keys of OBJECTS, or "station", "queue", "schema", "flow"; see also `kinds`
    changes: bool = False  # each caller then has a station or object of its own
    refusal: str = ""  # a part of the error, if the search cannot make the call succeed
    nodes_min: int = 1  # fewer may refuse it
    moves_leaders: bool = False
    undo: tuple["Call", ...] = ()
    keeps: tuple[str, str] | None = None  # a placeholder, and the pattern that finds its value in the answer

    @property
    def is_http(self) -> bool:
        return " " in self.target

    @property
    def kinds(self) -> set[str]:
        """Returns what the call needs: also each kind of object that its subject or path names."""
        words = re.findall(r"[a-z-]+", self.target.partition("?")[0].lower())
        return {*self.needs, *(kind for kind in (*OBJECTS, "schema", "flow") if {kind, f"{kind}s"} & set(words))}

    def filled(self, values: dict[str, str]) -> "Call":
        text = json.dumps([self.target, self.body, self.headers]).replace("<P>", "<S>$1")
        target, body, headers = json.loads(re.sub(r"<[A-Z]+>", lambda name: values[name[0]], text))
        return replace(self, target=target, body=body, headers=headers)


def api(request: str, body: object = None, **more: object) -> Call:
    return Call(f"$JS.API.{request}", body, **more)


def change(request: str, body: object = None, **more: object) -> Call:
    return api(request, body, changes=True, **more)


def rest(method: str, path: str, body: object = None, **more: object) -> Call:
    return Call(f"{method} /api/v1/{path}", body, **more)


# <MOCK> is the URL of the search's own HTTP server, which accepts everything.
USER = {"name": "<S>", "password": PASSWORD}
NEW_USER = USER | {"name": "<NEW>"}
FUNCTION = {"language": "python", "source": "def handler(payload, headers, inputs):\n    return payload\n"}
CONNECTOR = {"fields": {"url": "<MOCK>/sink", "secret": "a-key-of-16-bytes"}}
TIER = {"fields": {"url": "s3://cold/<S>", "endpoint": "<MOCK>", "access_key": "key", "secret": "secret"}}
ALERT = {"triggers": ["lag"], "target": "webhook", "url": "<MOCK>/alert"}
QUOTA = {"user": "<S>", "msgs_per_sec": 1000}
TAGGED = {"stations": ["<S>"]}
SESSION = {"client_id": "device", "user": "admin"}
STATION, OPERATOR = {"needs": ("station",)}, {"user": "operator"}
CLUSTER = OPERATOR | {"nodes_min": 3}
LOGIN = {"user": "admin", "password": PASSWORD}

# The calls that make an object, and those that remove it. They are made in this order.
OBJECTS: dict[str, tuple[list[Call], list[Call]]] = {
    "user": ([api("USER.ADD", USER)], [api("USER.DELETE", {"name": "<S>"})]),
    "quota": ([api("THEBES.QUOTA.SET", QUOTA)], [api("THEBES.QUOTA.DELETE", {"user": "<S>"})]),
    "tag": ([api("THEBES.TAG.ATTACH.<S>")], [api("THEBES.OBJECT.DELETE.tag.<S>")]),
    "function": ([api("THEBES.FUNCTION.ADD.<S>", FUNCTION)], [api("THEBES.FUNCTION.DELETE.<S>")]),
    "connector": ([rest("PUT", "connectors/<S>", CONNECTOR)], [api("THEBES.OBJECT.DELETE.connector.<S>")]),
    "tier": ([rest("PUT", "tiers/<S>", TIER)], [api("THEBES.OBJECT.DELETE.tier.<S>")]),
    "alert": ([rest("PUT", "alerts/<S>", ALERT)], [api("THEBES.OBJECT.DELETE.alert.<S>")]),
    "account": ([rest("PUT", "accounts/<S>", {"fields": {}}, **OPERATOR)],
                [api("THEBES.OBJECT.DELETE.account.<S>", **OPERATOR)]),
    "bucket": ([rest("POST", "buckets", {"name": "<S>"}), rest("PUT", "buckets/<S>/keys/k", 1)],
               [api("STREAM.DELETE.KV_<S>")]),
    "object-store": ([rest("POST", "object-stores", {"name": "<S>"}), rest("PUT", "object-stores/<S>/objects/k", 1)],
                     [api("STREAM.DELETE.OBJ_<S>")]),
    "handle": ([rest("POST", "stations/<S>/groups/billing/consume", {"limit": 1, "wait": "30s"},
                     keeps=("<HANDLE>", r'"handle":"([^"]+)"'))], []),
    "token": ([rest("POST", "login", LOGIN, keeps=("<TOKEN>", r'"token":"([^"]+)"'))], []),
    "refresh": ([Call("POST /auth/authenticate", {"username": "admin", "password": PASSWORD},
                      keeps=("<REFRESH>", r'"jwt_refresh_token":"([^"]+)"'))], []),
}
STATION_REMOVAL = [api("THEBES.FLOW.DELETE.<S>", LOSS), api("THEBES.STATION.DELETE", {"station": "<S>", **LOSS}),
                   api("SCHEMA.DELETE.<S>")]

UNDRAIN = (api("THEBES.CLUSTER.DRAIN", {"peer": "<NODE>", "undo": True}, **OPERATOR),)
DRAINS = OPERATOR | {"nodes_min": 6, "moves_leaders": True, "undo": UNDRAIN}
STEPS_DOWN = STATION | {"nodes_min": 3}
NO_MEMBER, NO_ORIGIN, NO_PROVIDER = {"peer": "none"}, {"url": "none"}, {"token": "none"}

REQUESTS = [
    api("STREAM.NAMES"),
    api("STREAM.NAMES", {"subject": "crowd0$1.final"}),
    api("STREAM.NAMES", {"subject": "*.final"}),
    api("STREAM.LIST"),
    api("STREAM.LIST", {"offset": 5000}),
    api("STREAM.INFO.<P>", {"subjects_filter": ">", "deleted_details": True}, **STATION),
    change("STREAM.SNAPSHOT.<P>", {"deliver_subject": "<INBOX>"}, **STATION),
    change("STREAM.RESTORE.<NEW>$1", {"config": stream_config("<NEW>"), "state": {}}),
    change("STREAM.PEER.REMOVE.<P>", NO_MEMBER, refusal="peer", **STEPS_DOWN),
    change("STREAM.LEADER.STEPDOWN.<P>", **STEPS_DOWN),
    change("CONSUMER.LEADER.STEPDOWN.<P>.billing", **STEPS_DOWN),
    change("SCHEMA.DELETE.<S>", refusal="attached"),
    *(api("THEBES.CLUSTER.INVENTORY", {"view": view}) for view in ("groups", "streams", "overview")),
    api("THEBES.HISTORY.SERIES"),
    api("THEBES.CLIENTS.KICK", {"id": 2**40, "node": "<NODE>"}, refusal="no "),

    change("USER.ADD", NEW_USER),
    change("USER.UPDATE", {"name": "<S>", "read_stations": ["sink"]}),
    change("USER.PASSWORD", USER),
    api("USER.WORK", {"name": "<S>"}),
    change("USER.DELETE", {"name": "<S>"}),
    change("USER.TOKEN.REVOKE", {"token": "<TOKEN>"}),
    api("THEBES.OIDC.TEST", NO_PROVIDER, refusal="no oidc"),
    change("ACCOUNT.PURGE.<S>", refusal="not removed", **OPERATOR),
    change("THEBES.QUOTA.SET", QUOTA, needs=("user",)),
    change("THEBES.QUOTA.DELETE", {"user": "<S>"}, needs=("user",)),
    change("THEBES.TAG.ATTACH.<S>", TAGGED, **STATION),
    change("THEBES.TAG.DETACH.<S>", TAGGED, **STATION),
    change("THEBES.FUNCTION.ADD.<NEW>", FUNCTION),
    api("THEBES.FUNCTION.TEST.<S>", {"payload": "{}"}),
    change("THEBES.FUNCTION.ACTIVATE.<S>", {"version": 1}),
    change("THEBES.FUNCTION.DELETE.<S>"),
    change("THEBES.OBJECT.PUT.connector.<NEW>", CONNECTOR),
    api("THEBES.OBJECT.GET.connector.<S>"),
    api("THEBES.OBJECT.LIST.connector"),
    change("THEBES.OBJECT.DELETE.connector.<S>"),
    api("THEBES.OBJECT.STATUS.alert"),
    api("THEBES.OBJECT.TEST.alert.<S>"),
    change("THEBES.TIER.CLAIM.<S>", LOSS),

    api("THEBES.MQTT.LIST.mqtt~store"),
    api("THEBES.MQTT.INFO.mqtt~store", SESSION),
    api("THEBES.MQTT.QUEUE.mqtt~store", SESSION),
    api("THEBES.MQTT.REMOVE.mqtt~store", SESSION | {"client_id": "none"}, refusal="no "),
    api("THEBES.MQTT.PRUNE.mqtt~store", {"prefix": "none", **LOSS}),
    api("THEBES.MQTT.RETAINED.mqtt~store"),
    api("THEBES.MQTT.SHOW.mqtt~store", {"topic": "state"}),
    api("THEBES.MQTT.CLEAR.mqtt~store", {"filter": "none/#", **LOSS}),

    api("THEBES.STREAM.SURVEY.<P>", refusal="damaged", **STATION),
    api("THEBES.STREAM.RECOVER.<P>", refusal="in doubt", **STATION),
    api("THEBES.CATALOGUE.RECOVER", refusal="in doubt"),
    api("THEBES.REGION.PROMOTE", refusal="no copy"),
    api("THEBES.REGION.FOLLOW", NO_ORIGIN, refusal="url"),
    *(api(f"THEBES.REGION.{request}", refusal="regions need")  # only regions send them
      for request in ("STREAM.<P>", "LINK.READ.<P>", "LINK.DESCRIBE", "LINK.FENCE", "LINK.SCHEMA", "LINK.OBJECT")),

    api("THEBES.CLUSTER.INFO", **CLUSTER),
    api("THEBES.CLUSTER.BALANCE", **CLUSTER),
    api("THEBES.CLUSTER.INIT", refusal="already", **CLUSTER),
    api("THEBES.CLUSTER.RECOVER", **CLUSTER),
    api("META.RESCUE", refusal="cannot be lowered"),
    api("THEBES.CLUSTER.DRAIN", {"peer": "<NODE>"}, **DRAINS),
    api("SERVER.EVACUATE", {"peer": "<NODE>"}, **DRAINS),
    api("SERVER.REMOVE", NO_MEMBER, refusal="member", **CLUSTER),
    api("META.LEADER.STEPDOWN", moves_leaders=True, **CLUSTER),
]
# Examples of the matrix that differ from another one only in the permission that they need.
IS_REDUNDANT = re.compile(r"audit|DLS.COPY.*<NEW>")
OF_THE_OPERATOR = re.compile(r"CLUSTER\.(?!INVENTORY)|CATALOGUE\.|META\.|/(cluster|catalogue|accounts|scrub)\b")

HANDLES = {"body": {"handles": ["<HANDLE>"]}, "needs": ("handle",)}
JOB, IDS = {"body": {"job": "1:3"}}, {"body": {"ids": ["1:1"]}}
CONFIRMED = {"query": "accept_loss=true"}
# By the name of the route: fields of Call, a query, and `names` that replace those of NAMES.
ROUTES: dict[str, dict[str, object]] = {
    "queue_add": {"body": {"name": "<NEW>"}},
    "queue_purge": CONFIRMED,
    "jobs_list": {"query": "group=billing&state=waiting"},
    "job_get": JOB,
    "job_cancel": JOB,
    "job_retry": {"body": {"jobs": ["1:1"]}},
    "job_remove": {"body": {"job": "1:1"}},
    "station_add": {"body": {"name": "<NEW>"}},
    "station_change": {"body": {"max_age": "1h", **LOSS}},
    "station_remove": CONFIRMED,
    "station_purge": CONFIRMED,
    "station_step_down": {"nodes_min": 3},
    "message_produce": {"body": {}},
    "messages_produce": {"body": {"messages": [{"payload": "{}"}]}},
    "messages_consume": {"body": {"limit": 1}},
    "query_run": {"body": {"from": ["<S>"]}, "changes": False, **STATION},
    "query_events": {"body": {"from": ["<S>"]}, "changes": False, **STATION},
    **dict.fromkeys((f"messages_{verb}" for verb in ("ack", "nak", "release", "progress", "refuse")), HANDLES),
    "schedule_add": {"body": {"name": "yearly", "cron": "0 0 29 2 *", "payload": "{}"}},
    "group_add": {"body": {"name": "new"}},
    "group_change": {"body": {"max_deliveries": 7}},
    "group_remove": CONFIRMED,
    "group_reset": {"body": {"from": "new", **LOSS}},
    "group_give_up": {"body": {"message": "1:2", **LOSS}},
    "group_send": {"body": {}},
    "dead_letters_resend": IDS,
    "dead_letters_copy": {"body": {"ids": ["1:1"], "target": "sink"}},
    "dead_letters_drop": IDS,
    "schema_add": {"body": {"schema_type": "json", "content": '{"type": "object"}'}, "names": {"schema": "<NEW>"}},
    "schema_activate": {"body": {"version": 1}},
    "schema_remove": {"refusal": "attached"},
    "station_attach_schema": {"body": {"schema": "<S>"}},
    "schema_check": {"body": {}, "changes": False},
    "schema_trial": {"body": {"station": "<S>", "version": 1}, "changes": False},
    "tag_attach": {"body": TAGGED, **STATION},
    "tag_detach": {"body": TAGGED, **STATION},
    "client_kick": {"names": {"id": str(2**40)}, "query": "node=<NODE>", "refusal": "no "},
    "mqtt_info": {"query": "client_id=device&user=admin"},
    "mqtt_queue": {"query": "client_id=device&user=admin"},
    "mqtt_remove": {"query": "client_id=none&user=admin", "refusal": "no "},
    "mqtt_prune": {"query": "prefix=none&accept_loss=true"},
    "mqtt_show": {"query": "topic=state"},
    "mqtt_clear": {"query": "filter=none&accept_loss=true"},
    "region_follow": {"body": NO_ORIGIN, "refusal": "url"},
    "user_add": {"body": NEW_USER},
    "account_user_add": {"body": NEW_USER},
    "user_change": {"body": {"read_stations": ["sink"]}},
    "user_password": {"body": {"password": PASSWORD}},
    "region_promote": {"refusal": "no copy"},
    "oidc_test": {"body": NO_PROVIDER, "refusal": "no oidc"},
    "token_revoke": {"body": {"token": "<TOKEN>"}},
    "account_put": {"body": {"fields": {}}, "names": {"account": "<NEW>"}},
    "account_purge": CONFIRMED | {"refusal": "not removed"},
    "quota_set": {"body": QUOTA, "needs": ("user",)},
    "quota_remove": {"query": "user=<S>", "needs": ("user",)},
    "flow_add": {"body": FLOW | {"paused": True}, "names": {"flow": "<NEW>"}},
    "flow_change": {"body": {"description": "updated"}},
    "flow_remove": CONFIRMED,
    "flow_test": {"body": {"flow": FLOW}, "changes": False, **STATION},
    "flow_recopy": {"body": {"table": "none"}, "refusal": "table"},
    "function_add": {"body": FUNCTION, "names": {"function": "<NEW>"}},
    "function_test": {"body": {"payload": "{}"}, "changes": False},
    "function_version_remove": {"refusal": "is active"},
    "connector_put": {"body": CONNECTOR, "names": {"connector": "<NEW>"}},
    "apply": {"body": {"text": "stations: {<NEW>: {}}"}},
    "alert_put": {"body": ALERT, "names": {"alert": "<NEW>"}},
    "alert_change": {"body": {"triggers": ["dead-letters"]}},
    "subject_publish": {"body": {}},
    "subject_request": {"body": {}},
    "tier_put": {"body": TIER},
    "tier_claim": CONFIRMED,
    "catalogue_recover": {"refusal": "in doubt"},
    "cluster_balance": CLUSTER,
    "cluster_init": CLUSTER | {"refusal": "already"},
    "cluster_recover": CLUSTER,
    "cluster_drain": DRAINS,
    "cluster_drain_status": CLUSTER,
    "cluster_undrain": CLUSTER,
    "cluster_remove_node": {"names": {"node": "none"}, "refusal": "member", **CLUSTER},
    "bucket_add": {"body": {"name": "<NEW>"}},
    "bucket_remove": CONFIRMED,
    "key_put": {"body": 2},
    "object_store_add": {"body": {"name": "<NEW>"}},
    "object_store_remove": CONFIRMED,
    "object_upload": {"body": 2},
    "login": {"body": LOGIN},
    "logout": {"headers": {"Authorization": "Bearer <TOKEN>"}, "needs": ("token",)},
    "sign_in_start": {"body": {"provider": "none", "redirect_uri": "<MOCK>"}, "refusal": "provider"},
    "sign_in_finish": {"body": dict.fromkeys(("provider", "redirect_uri", "ticket", "state", "code"), "none"),
                       "refusal": "provider"},
    "gateway_authenticate": {"body": {"username": "admin", "password": PASSWORD}},
    "gateway_refresh": {"body": {"jwt_refresh_token": "<REFRESH>"}, "needs": ("refresh",)},
    "gateway_produce_single": {"body": {}},
    "gateway_produce_batch": {"body": [{}]},
    "gateway_consume": {"body": {"consumer_name": "new", "batch_size": 1}},
}
NAMES = {"group": "billing", "seq": "1", "id": "1", "ref": "4", "version": "1", "key...": "k", "name...": "k",
         "node": "<NODE>", "subject": "sink$1.final"}  # any other parameter is <S>

# The queries that make a page largest.
PAGE_QUERIES = {
    "/connz": ["subs=detail", "sort=subs"],
    "/subsz": ["subs=1"],
    "/jsz": ["accounts=true", "streams=true", "consumers=true&config=true&raft=true"],
    "/accountz": ["acc=shop"],
    "/leafz": ["subs=1"],
    "/routez": ["subs=detail"],
    "/healthz": ["details=true"],
}


def operator_if_needed(call: Call) -> Call:
    return replace(call, user="operator") if OF_THE_OPERATOR.search(call.target) else call


def request_calls() -> Iterator[Call]:
    requests = all_requests()

    def row_of(call: Call) -> str:
        subject = call.target.removeprefix("$JS.API.")
        return max((row for row in requests if f"{subject}.".startswith(f"{row}.")), key=len, default=subject)

    examples = [Call(each.subject, each.body, each.headers, needs=("station", each.needs), changes=each.changes,
                     refusal=str(each.error or "")) for each in OPERATIONS]
    examples = [call for call in examples if not IS_REDUNDANT.search(f"{call.target} {call.body}")]
    examples += REQUESTS
    covered = {row_of(call) for call in examples}
    examples += [api(row + ".<S>" * count) for row, count in requests.items() if row not in covered]
    return (operator_if_needed(replace(call, row=row_of(call))) for call in examples)


def route_calls() -> Iterator[Call]:
    routes = all_routes()
    assert ROUTES.keys() <= routes.keys()
    for row, (method, pattern) in routes.items():
        fields = {"changes": method != "GET", **ROUTES.get(row, {})}
        names, query = NAMES | fields.pop("names", {}), fields.pop("query", "")
        path = re.sub(r"{(.*?)}", lambda name, names=names: names.get(name[1], "<S>"), pattern)
        fields["needs"] = (*fields.get("needs", ()), *re.findall(r"{(station|queue)}", pattern))
        yield operator_if_needed(Call(f"{method} {path}{'?' * bool(query)}{query}", row=row, **fields))


def all_calls() -> list[Call]:
    pages = [Call(f"GET {page}{query}", row=page, user="monitor") for page in monitoring_pages()
             for query in ("", *(f"?{query}" for query in PAGE_QUERIES.get(page, ())))]
    reports = [Call(f"$SYS.REQ.SERVER.PING.{name.upper()}", row=name, user="operator") for name in system_reports()]
    calls = [*request_calls(), *route_calls(), *pages, *reports]
    return sorted(calls, key=lambda call: (call.moves_leaders, call.changes))  # moves go on for a while
