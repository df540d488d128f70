# SPDX-License-Identifier: Apache-2.0
"""A request does not act on messages that its connection sends after it, also if the client does not wait for it."""
import json
import socket
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from support.cli_run import good, thebes
from support.harness import ANSWER_SECONDS, Server, nth_seq, until
from support.replicas import Nodes

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

type Operation = tuple[str, str, str]  # subject, header line, payload


def api(subject: str, **body: Any) -> Operation:
    return f"$JS.API.{subject}", "", json.dumps(body) if body else ""


def messages(subject: str, count: int, header: str = "") -> list[Operation]:
    return [(subject, header, "x")] * count


class Pipeline:
    """A connection that sends several requests in one write."""

    def __init__(self, server: Server) -> None:
        self.socket = socket.create_connection(("127.0.0.1", server.port), ANSWER_SECONDS)
        self.input = self.socket.makefile("rb")
        self.inbox = f"_INBOX.{server.port}"
        self.answer_order: list[int] = []  # of the last operations, by their index
        self.socket.sendall(b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n')
        self.socket.sendall(f"SUB {self.inbox}.* 1\r\n".encode())

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def send(self, *operations: Operation) -> list[dict[str, Any]]:
        text, answers = "", {}
        for number, (subject, line, payload) in enumerate(operations):
            header = "NATS/1.0\r\n" + (line and f"{line}\r\n") + "\r\n"
            text += f"HPUB {subject} {self.inbox}.{number} {len(header)} {len(header + payload)}\r\n"
            text += f"{header}{payload}\r\n"
        self.socket.sendall(text.encode())

        while len(answers) < len(operations):
            verb, *words = self.input.readline().split()
            if verb in (b"MSG", b"HMSG"):
                body = self.input.read(int(words[-1]) + 2)[:-2]
                answer = json.loads(body) if verb == b"MSG" else {"error": body.decode()}
                answers[int(words[0].rpartition(b".")[2])] = answer
        self.answer_order = list(answers)
        return [answers[number] for number in range(len(operations))]

    def succeed(self, *operations: Operation) -> list[dict[str, Any]]:
        answers = self.send(*operations)
        assert not [answer for answer in answers if "error" in answer]
        return answers

    def create(self, name: str, replicas: int, **config: Any) -> None:
        self.succeed(api(f"STREAM.CREATE.{name}", name=name, subjects=[f"{name}.*"], num_replicas=replicas, **config))
        until(lambda: "error" not in self.send(api(f"STREAM.INFO.{name}"))[0], "the leader")

    def state(self, name: str) -> dict[str, Any]:
        return self.succeed(api(f"STREAM.INFO.{name}"))[0]["state"]


@pytest.fixture(params=[1, 3])
def pipelines(request: pytest.FixtureRequest, make_server: Callable[..., Server]) -> Iterator[list[Pipeline]]:
    """A connection to each node, of which one leads any given stream."""
    servers = Nodes(make_server).start().nodes if request.param == 3 else [make_server(jetstream=True)]
    made = [Pipeline(server) for server in servers]
    yield made
    for pipeline in made:
        pipeline.close()


def each_with_stream(pipelines: list[Pipeline], **config: Any) -> Iterator[Pipeline]:
    pipelines[0].create("S", len(pipelines), **config)
    return iter(pipelines)


@pytest.mark.parametrize("config", [{}, {"max_msgs_per_subject": 1300, "storage": "memory"}])
def test_a_purge_takes_the_earlier_messages_and_leaves_the_later_ones(pipelines: list[Pipeline],
                                                                      config: dict[str, Any]) -> None:
    """The messages fill more than one block of the index."""
    bodies = [{}, {"filter": "S.a"}, {"filter": "S.*"}, {"keep": 2}, {"keep": 2, "filter": "S.a"},
              {"keep": 2, "filter": "S.*"}, {"keep": 1100, "filter": "S.*"}, {"keep": 1200, "filter": "S.*"},
              {"seq": 2**40, "filter": "S.a"}]
    for pipeline in each_with_stream(pipelines, **config):
        for body in bodies:
            kept = body.get("keep", 0)
            pipeline.succeed(api("STREAM.PURGE.S"))
            answers = pipeline.succeed(*messages("S.a", 1200), api("STREAM.PURGE.S", **body), *messages("S.a", 5))
            state = pipeline.state("S")
            assert (answers[1200]["purged"], state["messages"]) == (1200 - kept, 5 + kept), body
            assert state["first_seq"] == answers[1201]["seq"] - kept, body


def test_a_purge_beyond_the_end_gives_its_sequence_to_the_next_message(pipelines: list[Pipeline]) -> None:
    for pipeline in each_with_stream(pipelines):
        seq = nth_seq(100) + pipeline.state("S")["last_seq"]
        answers = pipeline.succeed(*messages("S.a", 2), api("STREAM.PURGE.S", seq=seq), *messages("S.a", 3))
        assert answers[3]["seq"] == seq and pipeline.state("S")["messages"] == 3


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_a_deletion_does_not_find_a_later_message(pipelines: list[Pipeline], storage: str) -> None:
    for pipeline in each_with_stream(pipelines, storage=storage):
        seq = pipeline.succeed(*messages("S.a", 1))[0]["seq"] + 2
        _, deletion, cancellation, ack = pipeline.send(*messages("S.a", 1), api("STREAM.MSG.DELETE.S", seq=seq),
                                                       api("THEBES.JOB.CANCEL.S", seq=seq), *messages("S.a", 1))
        assert ack["seq"] == seq and "error" in deletion and cancellation["outcome"] == "unknown"
        pipeline.succeed(api("STREAM.MSG.GET.S", seq=seq))


@pytest.mark.parametrize("retention, policy, earlier", [
    ("limits", "new", 0), ("limits", "last", 1), ("interest", "new", 0), ("interest", "all", 0)])
def test_a_new_consumer_gets_the_later_messages(pipelines: list[Pipeline], retention: str, policy: str,
                                                earlier: int) -> None:
    for pipeline in each_with_stream(pipelines, retention=retention):
        config = {"durable_name": "c", "ack_policy": "explicit", "deliver_policy": policy}
        creation = api("CONSUMER.CREATE.S.c", stream_name="S", config=config)
        pipeline.succeed(*messages("S.a", 2), creation, *messages("S.a", 3))
        assert pipeline.succeed(api("CONSUMER.INFO.S.c"))[0]["num_pending"] == earlier + 3
        pipeline.succeed(api("CONSUMER.DELETE.S.c"), api("STREAM.PURGE.S"))


def test_requests_about_a_station_leave_the_later_jobs(pipelines: list[Pipeline]) -> None:
    address = "{}:{}".format(*pipelines[0].socket.getpeername())
    good(thebes("queue", "add", "jobs", "--partitions", 2, "--no-protect", "--server", address))

    def waiting(pipeline: Pipeline, group: str = "workers") -> int:
        return sum(pipeline.succeed(api(f"CONSUMER.INFO.jobs${n}.{group}"))[0]["num_pending"] for n in (1, 2))

    for pipeline in pipelines:
        for verb in "PURGE", "QUEUE_PURGE":
            pipeline.succeed(*messages("jobs", 2), api(f"THEBES.STATION.{verb}", station="jobs"), *messages("jobs", 4))
            assert waiting(pipeline) == 4, verb

        job, cancel = messages("jobs", 1, "Thebes-Job-Id: a"), api("THEBES.STATION.CANCEL", station="jobs", job_id="a")
        assert pipeline.succeed(cancel, *job)[0]["outcome"] == "unknown" and waiting(pipeline) == 5
        assert pipeline.succeed(cancel, *job)[0]["outcome"] == "cancelled" and waiting(pipeline) == 5

        delayed = messages("jobs", 1, "Thebes-Delay: 1h")
        for retry in (api("THEBES.STATION.JOB_RETRY", station="jobs", all=True, state="delayed"),
                      api("THEBES.JOB.RETRY.jobs$1", state="delayed")):
            pipeline.succeed(api("THEBES.STATION.QUEUE_PURGE", station="jobs"))
            assert pipeline.succeed(retry, *delayed, *delayed)[0]["retried"] == 0


@pytest.mark.parametrize("pipelines", [1], indirect=True)
def test_a_cancellation_does_not_hold_back_a_job_whose_id_only_contains_its_id(pipelines: list[Pipeline]) -> None:
    """The cancellation waits for the disk, and the job with the invalid id is refused as soon as it is read."""
    (pipeline,) = pipelines
    good(thebes("queue", "add", "jobs", "--server", "{}:{}".format(*pipeline.socket.getpeername())))
    _, cancellation, refusal = pipeline.send(*messages("jobs", 1, "Thebes-Job-Id: 1"),
                                             api("THEBES.STATION.CANCEL", station="jobs", job_id="1"),
                                             *messages("jobs", 1, "Thebes-Job-Id: @11"))
    assert cancellation["outcome"] == "cancelled" and "error" in refusal
    assert pipeline.answer_order[-1] == 1


def test_a_group_that_starts_at_the_end_of_a_station_gets_the_later_messages(pipelines: list[Pipeline]) -> None:
    address = "{}:{}".format(*pipelines[0].socket.getpeername())
    good(thebes("station", "add", "log", "--partitions", 2, "--by-name", "--no-protect", "--server", address))
    for number, pipeline in enumerate(pipelines):
        config = {"durable_name": f"g{number}", "ack_policy": "explicit", "deliver_policy": "new"}
        creation = api(f"CONSUMER.CREATE.log.g{number}", stream_name="log", config=config)
        pipeline.succeed(*messages("log", 2), creation, *messages("log", 4))
        assert pipeline.succeed(api(f"CONSUMER.INFO.log.g{number}"))[0]["num_pending"] == 4


@pytest.mark.parametrize("pipelines", [1], indirect=True)
def test_on_a_single_server_messages_follow_the_update_and_the_deletion_of_their_stream(
        pipelines: list[Pipeline]) -> None:
    (pipeline,) = each_with_stream(pipelines, max_msgs=1)
    pipeline.succeed(api("STREAM.UPDATE.S", name="S", subjects=["S.*"]), *messages("S.a", 3))
    assert pipeline.state("S")["messages"] == 3

    creation = api("STREAM.CREATE.S", name="S", subjects=["S.*"])
    pipeline.succeed(api("STREAM.DELETE.S"), creation, *messages("S.a", 2))
    assert pipeline.state("S")["messages"] == 2
