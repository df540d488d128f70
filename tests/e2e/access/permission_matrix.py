# SPDX-License-Identifier: Apache-2.0
"""The task that each request performs, with an example. The manual's table gives the permissions for each task.

In subjects and bodies, <S> is a station, <P> its partition, and <NEW> a free name that the same permissions cover. The
station has the groups `billing` and `audit`, and these messages:

    1  a dead letter of `billing` (id 1) and of `audit` (id 2)
    2  delivered to `billing`, and not acknowledged
    3  waiting
    4  delayed
"""
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Any

from support.harness import ROOT, nth_seq

# The columns of the manual's table. `group` is --read STATION/billing.
PERMISSIONS = ("write", "read", "group", "manage")

SEE, PRODUCE, CREATE, CANCEL, ATTACH = "See a station", "Produce", "Create a station", "Cancel jobs", "Attach schemas"
JOB_STATE, CONSUME, DECLARE, REDRIVE = "Get a job's state", "Consume", "Declare a group", "List dead letters"
READ_DEAD, ALL_GROUPS, READ, FLOWS = "Read dead letters", "List groups", "Read any message", "Use flows"
RETRY, RESET, CHANGE = "Retry jobs", "Reset a group", "Change a station"


def manual_table():
    """Returns, for each task, the cells that are not empty."""
    page = (ROOT / "docs/operate/permissions.md").read_text().split("### Permissions by task\n")[1].split("\n#")[0]
    rows = re.findall(r"^\| \*\*(.*?)\*\*[^|]*\|(.*)\|$", page, re.M)
    return {task: {name: cell.strip() for name, cell in zip(PERMISSIONS, cells.split("|"), strict=True) if cell.strip()}
            for task, cells in rows}


@dataclass
class Operation:
    tasks: tuple  # it needs the permissions for all of them
    subject: str
    body: dict | None = None
    headers: dict = field(default_factory=dict)
    changes: bool = False
    is_other_group: bool = False  # it concerns `audit`, which the user has not created and `group` does not cover
    needs: str = ""  # "queue" if the station must be one; "schema" or "flow" if it must have one, with its own name
    is_list: bool = False  # it succeeds for everybody, and names the station only with the permission
    error: int = 0  # with the permission it still fails with this code, because the example does not apply
    unseen: str = ""  # the refusal for a user who may not see the station; it has no command
    without: tuple = ()  # permissions for the task that this request does not accept

    def __str__(self):
        return f"{self.subject} {self.body or ''}"

    @property
    def request(self):
        return re.sub(r"\.<.*", "", self.subject.removeprefix("$JS.API."))


def reads(tasks, request, body=None, **more):
    subject = request if request.startswith(("<", "$")) else f"$JS.API.{request}"
    return Operation(tasks if isinstance(tasks, tuple) else (tasks,), subject, body, **more)


def changes(*arguments, **more):
    return reads(*arguments, changes=True, **more)


def station(**members):
    return {"station": "<S>", "timeout": 30 * 10**9, **members}


def group(**members):
    return station(group="billing") | members


def consumer(name=None, **config):
    durable = {"durable_name": name} if name else {}
    return {"stream_name": "<P>", "config": {"ack_policy": "explicit", **durable, **config}}


LOSS = {"accept_loss": True}
AT_END = {"deliver_policy": "new"}
HOUR_NS = 3600 * 10**9
FUTURE = "2200-01-01T00:00:00Z"
STREAM = {"name": "<P>", "subjects": ["<P>.>"], "allow_msg_schedules": True, "allow_rollup_hdrs": True}
FLOW = {"from": ["<S>"], "to": "sink"}
QUEUE = {"thebes.by_name": "on", "thebes.needs_group": "on"}


@dataclass
class Step:
    sender: str  # "admin", "creator" or "other"
    subject: str
    body: object = None
    headers: dict[str, str] = field(default_factory=dict)
    setting: str = ""  # the next step waits until the stream's metadata has this key


def stream_config(name: str, **members: object) -> dict[str, Any]:
    return {"name": f"{name}$1", "subjects": [f"{name}$1.>"], "metadata": {"thebes.dead_letters": "on"},
            "allow_direct": True, "allow_msg_schedules": True, "allow_rollup_hdrs": True, **members}


def station_steps(name: str, needs: Collection[str], **members: object) -> Iterator[Step]:
    """Yields the requests that make the station of the examples. `members` are further settings of its stream."""
    stream = f"{name}$1"
    config = stream_config(name, **members) | ({"retention": "interest"} if "queue" in needs else {})
    yield Step("creator", f"$JS.API.STREAM.CREATE.{stream}", config)
    for sender, durable in ("creator", "billing"), ("other", "audit"):
        settings = {"durable_name": durable, "ack_policy": "explicit", "ack_wait": HOUR_NS}
        yield Step(sender, f"$JS.API.CONSUMER.CREATE.{stream}.{durable}", {"stream_name": stream, "config": settings})
    if "queue" in needs:  # a creator would need the permission to subscribe to the name
        queue = config | {"subjects": [f"{stream}.>", name], "metadata": config["metadata"] | QUEUE}
        yield Step("admin", f"$JS.API.STREAM.UPDATE.{stream}", queue, setting="thebes.by_name")

    delay = {"Nats-Schedule": f"@at {FUTURE}", "Nats-Schedule-Target": f"{stream}.final"}
    yield from [Step("admin", f"{stream}.final", {})] * 3
    yield Step("admin", f"{stream}.later", {}, delay)
    for durable in "billing", "audit":
        yield Step("admin", f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{durable}", 1)
        yield Step("admin", f"$JS.API.DLS.REFUSE.{stream}.{durable}", {"seq": nth_seq(1), "reason": "invalid"})
    yield Step("admin", f"$JS.API.CONSUMER.MSG.NEXT.{stream}.billing", 1)

    if "schema" in needs:
        yield Step("admin", f"$JS.API.SCHEMA.ADD.{name}", {"schema_type": "json", "content": '{"type": "object"}'})
        yield Step("admin", f"$JS.API.SCHEMA.ATTACH.{name}", {"schema": name, "mode": "observe"},
                   setting="thebes.schema")
    if "flow" in needs:
        yield Step("admin", f"$JS.API.THEBES.FLOW.ADD.{name}", {"from": [name], "to": "sink", "paused": True})


OPERATIONS = [
    reads(SEE, "STREAM.INFO.<P>"),
    reads(SEE, "THEBES.STATION.INFO", station()),
    reads(SEE, "THEBES.STATION.LIST", is_list=True),
    reads(SEE, "THEBES.CLUSTER.INVENTORY", {"view": "stations"}, is_list=True),
    reads(SEE, "SCHEMA.INFO.<S>", unseen="read or write a station with the schema"),
    reads(SEE, "DLS.INFO.<P>"),
    reads(SEE, "THEBES.STATION.DLS_INFO", station()),
    reads(SEE, "THEBES.SCHEDULE.LIST.<P>"),
    reads(SEE, "THEBES.STATION.QUEUE_INFO", station(), needs="queue"),
    reads(SEE, "THEBES.STATION.QUEUE_LIST", is_list=True, needs="queue"),

    changes(PRODUCE, "<P>.final", {}),
    changes(PRODUCE, "<S>", {}, needs="queue"),
    changes(PRODUCE, "DLS.REJECT.<P>", {"subject": "<P>.final", "data_hex": "78", "reason": "invalid"}),
    changes(PRODUCE, "THEBES.SCHEDULE.SET.<P>", {"name": "yearly", "cron": "0 0 29 2 *", "payload": "{}"}),

    changes(CREATE, "STREAM.CREATE.<NEW>$1", {"name": "<NEW>$1", "subjects": ["<NEW>$1.>"]}),
    changes(CREATE, "THEBES.STATION.CREATE", station(station="<NEW>", partitions=2, config={"num_replicas": 1})),

    changes(CANCEL, "THEBES.JOB.CANCEL.<P>", {"seq": nth_seq(3)}),
    changes(CANCEL, "THEBES.STATION.CANCEL", station(job=f"1:{nth_seq(3)}")),
    changes(CANCEL, "THEBES.SCHEDULE.CANCEL.<P>", {"seq": nth_seq(4)}),

    changes(ATTACH, "SCHEMA.ADD.<NEW>", {"schema_type": "json", "content": '{"type": "object"}'}),
    changes(ATTACH, "SCHEMA.ACTIVATE.<S>", {"version": 1}, needs="schema"),
    changes(ATTACH, "SCHEMA.ATTACH.<S>", {"schema": "<S>", "mode": "enforce"}, needs="schema"),
    changes(ATTACH, "SCHEMA.DETACH.<S>", needs="schema"),

    reads(JOB_STATE, "THEBES.STATION.JOB_GET", station(job=f"1:{nth_seq(3)}")),
    reads(JOB_STATE, "THEBES.JOB.STATUS.<P>", {"seq": nth_seq(3)}, without=("read",)),  # a reader gets more from JOB.GET

    changes(CONSUME, "CONSUMER.MSG.NEXT.<P>.billing", {"batch": 1}),
    changes(CONSUME, "CONSUMER.MSG.NEXT.<P>.audit", {"batch": 1}, is_other_group=True),
    changes(CONSUME, f"$JS.ACK.<P>.billing.1.{nth_seq(2)}.2.0.0"),
    changes(CONSUME, "DLS.REFUSE.<P>.billing", {"seq": nth_seq(2), "reason": "invalid"}),
    changes(CONSUME, "THEBES.GROUP.GIVE_UP", group(message=f"1:{nth_seq(2)}", **LOSS)),

    changes(DECLARE, "CONSUMER.DURABLE.CREATE.<P>.billing", consumer("billing", description="updated")),
    changes(DECLARE, "CONSUMER.DURABLE.CREATE.<P>.new", consumer("new"), is_other_group=True),
    changes(DECLARE, "CONSUMER.CREATE.<P>.billing", consumer("billing", description="updated")),
    changes(DECLARE, "CONSUMER.CREATE.<P>.audit", consumer("audit", description="updated"), is_other_group=True),
    changes(DECLARE, "THEBES.GROUP.CREATE", group(changes={"description": "updated"})),
    changes(DECLARE, "THEBES.GROUP.CREATE", group(group="new"), is_other_group=True),
    changes(DECLARE, "THEBES.GROUP.JOIN", group(group="new", config={"ack_policy": "explicit"}), is_other_group=True),
    changes(DECLARE, "THEBES.GROUP.UPDATE", group(changes={"description": "updated"})),
    changes(DECLARE, "CONSUMER.PAUSE.<P>.billing", {"pause_until": FUTURE}),
    changes(DECLARE, "THEBES.GROUP.PAUSE", group(until=FUTURE)),
    changes(DECLARE, "THEBES.GROUP.PAUSE", group(group="audit", until=FUTURE), is_other_group=True),
    reads(DECLARE, "CONSUMER.UNPIN.<P>.billing", {"group": "none"}, error=10160),
    reads(DECLARE, "THEBES.CONSUMER.ACK_MISSED.<P>.billing"),
    reads(DECLARE, "THEBES.GROUP.ACK_MISSED", group()),
    reads(DECLARE, "CONSUMER.INFO.<P>.billing"),
    reads(DECLARE, "CONSUMER.INFO.<P>.audit", is_other_group=True),
    reads(DECLARE, "THEBES.GROUP.INFO", group()),
    reads(DECLARE, "THEBES.CONSUMER.UNACKNOWLEDGED.<P>.billing"),

    reads(REDRIVE, "DLS.LIST.<P>", {"group": "billing"}),
    reads(REDRIVE, "DLS.LIST.<P>", is_other_group=True),
    reads(REDRIVE, "THEBES.STATION.DLS_LIST", group()),
    changes(REDRIVE, "DLS.RESEND.<P>", {"id": 1}),
    changes(REDRIVE, "DLS.RESEND.<P>", {"id": 2}, is_other_group=True),
    changes(REDRIVE, "DLS.RESEND.<P>", {"all": True}, is_other_group=True),
    changes(REDRIVE, "THEBES.STATION.DLS_RESEND", group(all=True)),
    changes((REDRIVE, PRODUCE), "DLS.RESEND.<P>", {"id": 1, "to": "station"}),

    reads(READ_DEAD, "DLS.GET.<P>", {"id": 1}),
    reads(READ_DEAD, "DLS.GET.<P>", {"id": 2}, is_other_group=True),
    reads(READ_DEAD, "THEBES.STATION.DLS_GET", station(id="1:1")),

    reads(ALL_GROUPS, "CONSUMER.NAMES.<P>"),
    reads(ALL_GROUPS, "CONSUMER.LIST.<P>"),
    reads(ALL_GROUPS, "THEBES.GROUP.LIST", station()),
    reads(ALL_GROUPS, "THEBES.GROUP.LIST", is_list=True),
    reads(ALL_GROUPS, "DLS.CANCEL.<P>"),
    reads(ALL_GROUPS, "THEBES.STATION.DLS_CANCEL", station()),
    changes(ALL_GROUPS, "THEBES.JOB.RETRY.<P>", {"seq": nth_seq(1)}),
    changes(ALL_GROUPS, "THEBES.STATION.JOB_RETRY", station(jobs=[f"1:{nth_seq(1)}"])),

    changes(RETRY, "THEBES.JOB.RETRY.<P>", {"seq": nth_seq(1)}, needs="queue"),
    changes(RETRY, "THEBES.STATION.JOB_RETRY", station(jobs=[f"1:{nth_seq(1)}"]), needs="queue"),

    reads(READ, "STREAM.MSG.GET.<P>", {"seq": nth_seq(1)}),
    reads(READ, "DIRECT.GET.<P>", {"seq": nth_seq(1)}),
    reads(READ, "DIRECT.GET.<P>.<P>.final"),
    reads(READ, "THEBES.JOB.GET.<P>", {"seq": nth_seq(3)}),
    reads(READ, "THEBES.JOB.LIST.<P>", {"seqs": [nth_seq(3)]}),
    reads(READ, "THEBES.STATION.JOBS", group(state="waiting")),
    reads(READ, "THEBES.SCHEDULE.DEFINITIONS.<P>"),
    reads(READ, "THEBES.TRACE.JOURNEY.<P>", {"seq": nth_seq(1)}),
    reads(READ, "THEBES.TRACE.MESSAGE.<P>", {"seq": nth_seq(1)}),
    reads(READ, "THEBES.TRACE.SEARCH.<P>", {"via": "flow", "from": 1}),
    changes(READ, "CONSUMER.CREATE.<P>", consumer()),
    changes(READ, "DLS.COPY.<P>", {"id": 1, "subject": "sink$1.final"}),
    changes((READ, PRODUCE), "DLS.COPY.<P>", {"id": 1, "subject": "<NEW>$1.final"}),
    changes(READ, "THEBES.STATION.DLS_COPY", station(ids=["1:1"], target="sink")),

    changes(FLOWS, "THEBES.FLOW.ADD.<NEW>", FLOW | {"paused": True}),
    reads(FLOWS, "THEBES.FLOW.TEST", {"flow": FLOW}),
    reads(FLOWS, "THEBES.FLOW.LIST", is_list=True),
    reads(FLOWS, "THEBES.FLOW.INFO.<S>"),
    reads(FLOWS, "THEBES.FLOW.LOGS.<S>"),
    reads(FLOWS, "THEBES.FLOW.STATUS.<P>.<S>"),
    reads(FLOWS, "THEBES.FLOW.RECOPY.<S>", {"table": "none"}, error=15704),
    reads(FLOWS, "THEBES.FLOW.GIVE_UP.<P>.flow~<S>", {"seq": nth_seq(1)}, error=15200),
    changes(FLOWS, "THEBES.FLOW.SET.<S>", {"description": "updated"}, needs="flow"),
    changes(FLOWS, "THEBES.FLOW.DELETE.<S>", LOSS, needs="flow"),

    changes(RESET, "CONSUMER.DELETE.<P>.billing"),
    changes(RESET, "CONSUMER.DELETE.<P>.audit", is_other_group=True),
    changes(RESET, "CONSUMER.RESET.<P>.billing", {"seq": nth_seq(3)}),
    changes(RESET, "THEBES.CONSUMER.RESET.<P>.billing", AT_END),
    changes(RESET, "THEBES.GROUP.RESET", group(start=AT_END, **LOSS)),
    changes(RESET, "THEBES.GROUP.RESET", group(group="audit", start=AT_END, **LOSS), is_other_group=True),
    changes(RESET, "THEBES.GROUP.DELETE", group(**LOSS)),
    changes((DECLARE, RESET), "CONSUMER.CREATE.<P>.billing", consumer("billing", inactive_threshold=HOUR_NS)),

    changes(CHANGE, "STREAM.UPDATE.<P>", STREAM | {"max_msgs": 1}),
    changes(CHANGE, "THEBES.STATION.UPDATE", station(changes={"max_msgs": 1}, **LOSS)),
    changes((CREATE, CHANGE), "STREAM.CREATE.<S>$2", {"name": "<S>$2", "subjects": ["<S>$2.>"]}),
    changes((CREATE, CHANGE), "THEBES.STATION.GROW", station(partitions=2), unseen="there is no station"),
    changes(CHANGE, "THEBES.JOB.PAUSE_IDS.<P>", {"partitions": 2}),
    changes(CHANGE, "STREAM.PURGE.<P>"),
    changes(CHANGE, "THEBES.STATION.PURGE", station(**LOSS)),
    changes(CHANGE, "THEBES.STATION.QUEUE_PURGE", station(**LOSS), needs="queue"),
    changes((CHANGE, PRODUCE), "<P>.final", {}, headers={"Nats-Rollup": "all"}),
    changes(CHANGE, "STREAM.DELETE.<P>"),
    changes(CHANGE, "THEBES.STATION.DELETE", station(**LOSS)),
    changes(CHANGE, "STREAM.MSG.DELETE.<P>", {"seq": nth_seq(1)}),
    changes(CHANGE, "DLS.DROP.<P>", {"id": 1}),
    changes(CHANGE, "THEBES.STATION.DLS_DROP", station(ids=["1:1"])),
    changes(CHANGE, "THEBES.JOB.REMOVE.<P>", {"seq": nth_seq(1)}),
    changes(CHANGE, "THEBES.STATION.JOB_REMOVE", station(job=f"1:{nth_seq(1)}")),
]

# Every user may send these. They change nothing.
FOR_EVERYBODY = {"INFO", "STREAM.NAMES"} | {f"THEBES.{name}" for name in """
    STATION.QUEUE_DEFAULTS FUNCTION.LIST CONNECTOR.LIST STAN.LIST CLIENTS.LIST DOCTOR HISTORY.EVENTS HISTORY.SERIES
    """.split()}

# No permission on a station allows these, so their refusals name a kind of user, and no command.
FOR_THE_ACCOUNT = set("""
    STREAM.LIST STREAM.SNAPSHOT STREAM.RESTORE STREAM.PEER.REMOVE STREAM.LEADER.STEPDOWN CONSUMER.LEADER.STEPDOWN
    SCHEMA.LIST SCHEMA.DELETE ACCOUNT.PURGE SERVER.EVACUATE SERVER.REMOVE META.LEADER.STEPDOWN META.RESCUE
    USER.ADD USER.LIST USER.UPDATE USER.PASSWORD USER.WORK USER.DELETE USER.TOKEN.REVOKE
    """.split()) | {f"THEBES.{name}" for name in """
    AUDIT.LIST CLIENTS.KICK LEAF.LIST OIDC.TEST STREAM.SURVEY STREAM.RECOVER CATALOGUE.INFO CATALOGUE.RECOVER
    CLUSTER.INFO CLUSTER.LINKS CLUSTER.ACCOUNTS CLUSTER.SETTINGS CLUSTER.GATEWAYS CLUSTER.FINISH_UPGRADE CLUSTER.BALANCE
    CLUSTER.DRAIN CLUSTER.RECOVER CLUSTER.INIT CLUSTER.SCRUB_STATUS CLUSTER.SCRUB_START
    CONNECTOR.INFO CONNECTOR.TEST
    FUNCTION.ADD FUNCTION.INFO FUNCTION.TEST FUNCTION.ACTIVATE FUNCTION.LOGS FUNCTION.DELETE
    MQTT.LIST MQTT.INFO MQTT.QUEUE MQTT.REMOVE MQTT.PRUNE MQTT.RETAINED MQTT.SHOW MQTT.CLEAR
    OBJECT.PUT OBJECT.DELETE OBJECT.GET OBJECT.LIST OBJECT.STATUS OBJECT.TEST QUOTA.SET QUOTA.LIST QUOTA.DELETE
    REGION.FOLLOW REGION.STATUS REGION.PROMOTE REGION.FORGET REGION.STREAM
    REGION.LINK.DESCRIBE REGION.LINK.FENCE REGION.LINK.SCHEMA REGION.LINK.OBJECT REGION.LINK.READ
    TAG.ATTACH TAG.LIST TAG.DETACH TIER.INFO TIER.TEST TIER.CLAIM
    """.split()}
