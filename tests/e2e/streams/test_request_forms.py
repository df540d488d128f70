# SPDX-License-Identifier: Apache-2.0
"""Sends Thebes and nats-server each request in the forms that clients' encoders produce. Thebes must accept what nats-server accepts.

The exceptions are in REFUSED."""
import asyncio
import copy
import itertools
import json
import re
import socket

import pytest

from support import harness
from support.differences import intended

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
PEER = harness.BUILD / "tools" / "bin" / "nats-server-2.15"

# The values that are tried for a member of each type, besides null.
TEXT, NUMBER, FLAG = [""], [0, -1], [False]
SEQUENCE = [0, 2**64 - 1]
TIME = ["0001-01-01T00:00:00Z", "0001-01-01T00:00:00+00:00", "1970-01-01T00:00:00Z", "2020-01-02T03:04:05.1234567-07:00", "9999-12-31T23:59:59.9999999Z"]
LIST = [[], [None], [""]]
OBJECT = [{}, {"unknown": None}]
METADATA = [{}, {"a": ""}, {"a": None}, {"": ""}, {"a": "\0"}]


def choice(*names):
    return ["", *names, *(name.capitalize() for name in names)]


def typed(values, names, prefix=""):
    return {prefix + name: values for name in names.split()}


def source(at):
    return (typed(TEXT, "filter_subject external/api external/deliver consumer/name", at) | typed(OBJECT, "external consumer", at)
            | typed(TEXT, "subject_transforms/0/src subject_transforms/0/dest", at)
            | {at + "opt_start_seq": SEQUENCE, at + "opt_start_time": TIME,
               at + "subject_transforms": [[], [None], [{}], [{"src": "origin.*.a"}, {"src": "origin.a.*"}]]})


STREAM = (typed(TEXT, "description placement/cluster placement/preferred subject_transform/src subject_transform/dest republish/src republish/dest")
          | typed(NUMBER, "max_consumers max_msgs max_bytes max_age max_msgs_per_subject max_msg_size num_replicas duplicate_window first_seq "
                          "subject_delete_marker_ttl consumer_limits/inactive_threshold consumer_limits/max_ack_pending")
          | typed(FLAG, "no_ack allow_direct mirror_direct discard_new_per_subject sealed deny_delete deny_purge allow_rollup_hdrs allow_msg_ttl "
                        "allow_msg_counter allow_atomic allow_msg_schedules allow_batched pedantic republish/headers_only")
          | typed(LIST, "subjects sources placement/tags") | typed(OBJECT, "placement mirror subject_transform republish consumer_limits")
          | {"retention": choice("limits"), "discard": choice("old", "new"), "storage": choice("file"), "compression": choice("none"),
             "persist_mode": choice("default"), "metadata": METADATA, "template_owner": TEXT})
CONSUMER = (typed(TEXT, "durable_name name description filter_subject deliver_subject deliver_group", "config/")
            | typed(NUMBER, "opt_start_seq ack_wait max_deliver rate_limit_bps max_waiting max_ack_pending max_batch max_expires max_bytes idle_heartbeat "
                            "inactive_threshold num_replicas priority_timeout", "config/")
            | typed(FLAG, "flow_control headers_only mem_storage direct sourcing", "config/") | typed(TIME, "opt_start_time pause_until", "config/")
            | typed(LIST, "filter_subjects priority_groups", "config/")
            | {"config/deliver_policy": choice("all", "undefined"), "config/ack_policy": choice("none", "all"), "config/replay_policy": choice("instant"),
               "config/priority_policy": choice("none"), "config/backoff": [[], [None], [0]], "config/sample_freq": ["", "0", "0%", "100%", "200"],
               "config/metadata": METADATA, "config": OBJECT, "action": choice("create"), "pedantic": FLAG})
GET = (typed(TEXT, "last_by_subj next_by_subj") | typed(NUMBER, "seq max_bytes up_to_seq") | typed(TIME, "start_time up_to_time")
       | {"batch": [0], "multi_last": LIST, "no_hdr": FLAG})  # nats-server does not answer a negative batch
PULL = typed(NUMBER, "batch expires max_bytes idle_heartbeat min_pending min_ack_pending priority") | typed(TEXT, "group id") | {"no_wait": FLAG}
PAGE = {"offset": NUMBER, "subject": TEXT}

# The subject, a valid body, and the members. NEW is a name that no stream or consumer has. The stream OLD has two messages, and a consumer C.
STREAM_CONFIGS = [
    ("STREAM.CREATE.NEW", {"name": "NEW"}, STREAM),
    ("STREAM.CREATE.NEW", {"name": "NEW", "mirror": {"name": "origin"}}, source("mirror/") | typed(LIST, "subjects sources")),
    ("STREAM.CREATE.NEW", {"name": "NEW", "sources": [{"name": "origin"}]}, source("sources/0/")),
    ("STREAM.UPDATE.OLD", {"name": "OLD"}, STREAM),
]
CONSUMER_CONFIGS = [
    ("CONSUMER.CREATE.OLD", {"stream_name": "OLD", "config": {}}, CONSUMER),
    ("CONSUMER.CREATE.OLD.NEW", {"stream_name": "OLD", "config": {"ack_policy": "explicit", "deliver_subject": "nobody"}}, CONSUMER),
    ("CONSUMER.DURABLE.CREATE.OLD.NEW", {"stream_name": "OLD", "config": {"durable_name": "NEW", "ack_policy": "explicit"}}, CONSUMER),
]
OTHERS = [
    ("INFO", {}, {}),
    ("STREAM.INFO.OLD", {}, {"offset": NUMBER, "deleted_details": FLAG, "subjects_filter": ["", ">", "a..b"]}),
    ("STREAM.NAMES", {}, PAGE),
    ("STREAM.LIST", {}, PAGE),
    ("STREAM.PURGE.OLD", {}, {"seq": SEQUENCE, "keep": SEQUENCE, "filter": ["", ">", "a..b"]}),
    ("STREAM.DELETE.OLD", {}, {}),
    ("STREAM.SNAPSHOT.OLD", {"deliver_subject": "nobody"}, typed(FLAG, "no_consumers jsck") | typed(NUMBER, "chunk_size window_size")),
    ("STREAM.MSG.GET.OLD", {"seq": 1}, GET),
    ("STREAM.MSG.GET.OLD", {"last_by_subj": "OLD"}, GET),
    ("STREAM.MSG.DELETE.OLD", {"seq": 1}, {"no_erase": FLAG}),
    ("DIRECT.GET.OLD", {"seq": 1}, GET),
    ("DIRECT.GET.OLD", {"last_by_subj": "OLD"}, GET),
    ("DIRECT.GET.OLD", {"multi_last": ["OLD"]}, GET),
    ("DIRECT.GET.OLD.OLD", {}, GET),
    ("CONSUMER.INFO.OLD.C", {}, {}),
    ("CONSUMER.DELETE.OLD.C", {}, {}),
    ("CONSUMER.NAMES.OLD", {}, PAGE),
    ("CONSUMER.LIST.OLD", {}, PAGE),
    ("CONSUMER.PAUSE.OLD.C", {}, {"pause_until": TIME}),
    ("CONSUMER.RESET.OLD.C", {}, {"seq": NUMBER}),
    ("CONSUMER.MSG.NEXT.OLD.C", {"batch": 1}, PULL),
]
BODIES = ["", "{}", " { }\r\n", "null", "null\n", " ", "\n", '""', "[]", "0", "-1", "4294967296", "nil"]
CHANGES_OLD = ("STREAM.UPDATE", "STREAM.PURGE", "STREAM.DELETE", "STREAM.SNAPSHOT", "STREAM.MSG.DELETE", "CONSUMER.DELETE", "CONSUMER.PAUSE", "CONSUMER.MSG.NEXT")

# Patterns for the subjects and bodies that only nats-server accepts.
REFUSED = {
    intended("nul-in-string"): r"\\u0000",
    intended("purge-body"): r"^STREAM\.PURGE(\S* (?!\s*(\{|null|\Z))|\S* \s+\Z|.*a\.\.b)",
}


def with_member(body, path, value):
    """Returns a copy of the body with a value at a path such as sources/0/name."""
    body = at = copy.deepcopy(body)
    keys = path.split("/")
    for key, following in itertools.pairwise(keys):
        at = at[0] if key == "0" else at.setdefault(key, [{}] if following == "0" else {})
    at[keys[-1]] = value
    return body


def with_keys(value, change):
    if isinstance(value, dict):
        return {change(key): with_keys(member, change) for key, member in value.items()}
    return [with_keys(item, change) for item in value] if isinstance(value, list) else value


def forms(body, members):
    """Returns the texts of a request: with each value of each member, in other letter cases, with unknown members, and without an object."""
    varied = [with_member(body, path, value) for path, values in members.items() for value in [None, *values]]
    varied += [with_keys(body, change) for change in (str.upper, str.title)]
    varied += [body | {"unknown": value} for value in (None, 0, 2**64 - 1, 1.5, "", [], {"a": [{}]})]
    texts = [json.dumps(form) for form in varied] + [json.dumps(body, indent="\t") + "\r\n", *BODIES]
    return list(dict.fromkeys(texts))


async def refusal(nc, subject, body="", headers=None):
    """Returns None if the server accepts the request."""
    inbox = await nc.subscribe(nc.new_inbox())  # nc.request would miss a pulled message, which has its own subject
    await nc.publish(subject, body.encode(), inbox.subject, headers)
    answer = await inbox.next_msg(timeout=60)
    await inbox.unsubscribe()
    if answer.headers and "Status" in answer.headers:
        return None if answer.headers.get("Description") in ("EOB", "Request Timeout") else answer.headers
    return json.loads(answer.data or "{}").get("error")


async def make_stream(nc, name, **config):
    consumer = {"stream_name": name, "config": {"durable_name": "C", "ack_policy": "explicit"}}
    for subject, body in [(f"$JS.API.STREAM.CREATE.{name}", {"name": name, "allow_direct": True, **config}), (name, {}), (name, {}),
                          (f"$JS.API.CONSUMER.CREATE.{name}.C", consumer)]:
        assert await refusal(nc, subject, json.dumps(body)) is None


@pytest.fixture
def servers(make_server):
    """Thebes and nats-server, both of which ignore unknown members."""
    return [make_server(jetstream=True), make_server(jetstream=True, binary=PEER, config="jetstream { strict: false }")]


async def outcomes(nc, request, texts):
    old, results = None, []
    for number, text in enumerate(texts):
        if not old:
            await make_stream(nc, old := f"old{number}")
        subject, body = (part.replace("OLD", old).replace("NEW", f"new{number}") for part in (request, text))
        results.append(await refusal(nc, "$JS.API." + subject, body))
        if results[-1] is None and request.startswith("STREAM.CREATE"):
            await refusal(nc, f"$JS.API.STREAM.DELETE.new{number}")
        if results[-1] is None and request.startswith(CHANGES_OLD):
            await refusal(nc, f"$JS.API.STREAM.DELETE.{old}")
            old = None
    await refusal(nc, f"$JS.API.STREAM.DELETE.{old}")
    return results


@pytest.mark.costly
@pytest.mark.parametrize("requests", [STREAM_CONFIGS, CONSUMER_CONFIGS, OTHERS], ids=["streams", "consumers", "others"])
async def test_requests_that_nats_server_accepts_are_accepted(servers, connect, requests):
    clients, stricter = [await connect(server) for server in servers], []
    for request, body, members in requests:
        texts = forms(body, members)
        ours, theirs = await asyncio.gather(*(outcomes(nc, request, texts) for nc in clients))
        assert None in theirs, request
        for text, our, their in zip(texts, ours, theirs, strict=True):
            if our is not None and their is None and not any(re.search(known, f"{request} {text}") for known in REFUSED.values()):
                stricter.append(f"{request} {text!r}: {our}")
    assert not stricter, "\n".join(stricter)


HEADERS = ["Nats-Msg-Id", "Nats-Expected-Stream", "Nats-Expected-Last-Sequence", "Nats-Expected-Last-Subject-Sequence", "Nats-Expected-Last-Msg-Id",
           "Nats-Expected-Last-Subject-Sequence-Subject", "Nats-Rollup", "Nats-TTL", "Nats-Incr", "Nats-Batch-Id", "Nats-Batch-Sequence", "Nats-Batch-Commit",
           "Nats-Schedule", "Nats-Schedule-Target", "Nats-Schedule-TTL", "Nats-Schedule-Source", "Nats-Schedule-Time-Zone", "Nats-Required-Api-Level"]
ALLOWING = {"allow_rollup_hdrs": True, "allow_msg_ttl": True, "allow_msg_schedules": True}


@pytest.mark.parametrize("config", [{}, ALLOWING], ids=["plain", "allowing"])
async def test_headers_that_nats_server_accepts_are_accepted(servers, connect, config):
    clients, stricter = [await connect(server) for server in servers], []
    for nc in clients:
        assert await refusal(nc, "$JS.API.STREAM.CREATE.S", json.dumps({"name": "S", "subjects": ["s.*"], **config})) is None
    cases = [{spelling: value} for name in HEADERS for spelling in (name, name.lower()) for value in ("", "0", "-1", "0s", "null", "SUB", "Never")]
    for number, headers in enumerate(cases):
        our, their = [await refusal(nc, f"s.{number}", "{}", headers) for nc in clients]
        if our is not None and their is None:
            stricter.append(f"{headers}: {our}")
    assert not stricter, "\n".join(stricter)


CONNECT = (typed(FLAG, "verbose pedantic tls_required echo headers no_responders new_account") | {"protocol": [0, 1]}
           | typed(TEXT, "jwt nkey sig auth_token user pass account lang version proxy_sig") | {"name": ["", "\0", "\ud800", "é"]})
LINES = ["PUB a 0\r\n", "PUB a  0\r\n", "PUB a 0 \r\n", "PUB\ta\tb\t00\r\n", "pub a 0\n", "PUB a..b 0\r\n", "PUB * > 0\r\n", "PUB é 0\r\n",
         "HPUB a 0 0\r\n", "HPUB a  12 12\r\nNATS/1.0\r\n\r\n", "HPUB a 2 2\r\n\r\n", "HPUB a 15 15\r\nNATS/1.0\r\na\r\n\r\n", "HPUB a 16 16\r\nNATS/1.0\r\na:\r\n\r\n",
         "SUB a  1", "SUB a 1 ", "sub\ta\tq\tsid", "SUB a * 1", "SUB a* -1", "SUB a 1\r\nSUB a 1", "UNSUB 1", "UNSUB 1 ", "UNSUB 1 0", "UNSUB 1 -1",
         "UNSUB 1 18446744073709551615", "ping", "PING ", "PING a", "PONG", "pong ", "+OK", "INFO {}", "INFO null", "CONNECT{}", "connect\t{} "]


def accepts_lines(server, text):
    with socket.create_connection(("127.0.0.1", server.port), timeout=60) as s, s.makefile("rb") as lines:
        s.sendall(f"{text}\r\nSUB end end\r\nPUB end 0\r\n\r\n".encode())
        try:
            return next((line for line in lines if line.startswith((b"-ERR", b"MSG end"))), b"").startswith(b"MSG")
        except ConnectionResetError:
            return False


def test_protocol_lines_that_nats_server_accepts_are_accepted(servers):
    cases = ["CONNECT " + text.replace("\r", "").replace("\n", "") for text in forms({"verbose": False}, CONNECT) if '"echo": false' not in text]
    cases += ['CONNECT {"verbose":false,"pedantic":false,"headers":true}\r\n' + line for line in LINES]
    accepted = [text for text in cases if accepts_lines(servers[1], text)]
    assert len(accepted) > len(cases) * 0.8
    assert [text for text in accepted if not accepts_lines(servers[0], text)] == []
