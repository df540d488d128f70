# SPDX-License-Identifier: Apache-2.0
"""Deletion protection and the preview of changes, on every way in."""
import json
import os
import pty
import re
import urllib.request

import pytest
from nats.js.errors import APIError

from support.cli_run import bad, good, lines, spawn, thebes
from support.harness import nth_seq, until
from support.memphis_sdks import MEMPHIS
from support.memphis_wire import log_in
from support.region_sites import Region
from support.replicas import Nodes
from support.web_client import Web

pytestmark = [pytest.mark.thebes]
PROTECTED, WOULD_REMOVE = 15630, 15605
WEB = 'web { listen: "127.0.0.1:-1" }\n'
CONFIRMED = {"thebes_accept_loss": True}
SHORT_FILE = "stations:\n  jobs:\n    partitions: 2\n    max_age: 1h\n    groups:\n      workers: {max_deliveries: 5}\n"


class Site:
    def __init__(self, server):
        self.server, self.web = server, Web(server)

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(), **how)

    def api(self, subject, body=None):
        text = "" if body is None else json.dumps(body)
        return json.loads(good(self.run("request", f"$JS.API.{subject}", text, "--raw")))

    def refusal(self, subject, body=None):
        error = self.api(subject, body).get("error", {})
        assert error.get("err_code") == PROTECTED and "thebes_accept_loss" in error["description"], (subject, error)
        return error["description"]

    def queue(self, *more, name="jobs", count=10):
        good(self.run("station", "add", name, "--queue", "--protect", *more))
        self.fill(name, count)

    def fill(self, name, count):
        good(self.run("produce", name, input="job\n" * count))

    def station(self, name="jobs"):
        return self.web.get(f"stations/{name}").json

    def loss(self, *words):
        return lines(self.run(*words, "--dry-run", "--json"))[0]["loss"]

    def answer(self, answer, *words):
        """Runs a command on a terminal, and returns its exit code and output."""
        ours, theirs = pty.openpty()
        try:
            os.write(ours, f"{answer}\n".encode())
            process = spawn(*words, "--server", self.server.url(), stdin=theirs)
            output = process.communicate(timeout=60)[0]
            return process.returncode, output
        finally:
            os.close(ours)
            os.close(theirs)

    def refusal_count(self):
        with urllib.request.urlopen(f"{self.server.monitoring}/metrics") as page:
            return int(re.search(r"^thebes_protection_refusals\w*(?:{.*})? (\d+)", page.read().decode(), re.M)[1])


@pytest.fixture
def site(make_server):
    return Site(make_server(config=WEB + 'http: "127.0.0.1:-1"', jetstream=True))


def test_jetstream_requests_need_a_confirmation(site):
    site.queue()
    config = site.api("STREAM.INFO.jobs$1")["config"]
    metadata = config["metadata"]
    assert "removes 10 messages" in site.refusal("STREAM.DELETE.jobs$1")
    assert "removes 10 messages" in site.refusal("STREAM.PURGE.jobs$1")
    site.refusal("STREAM.PURGE.jobs$1", {"keep": 1})
    site.refusal("STREAM.DELETE.jobs$1", {"thebes_accept_loss": False})
    site.refusal("STREAM.MSG.DELETE.jobs$1", {"seq": nth_seq(1)})
    site.refusal("DLS.DROP.jobs$1", {"all": True})
    assert "10 unfinished jobs" in site.refusal("CONSUMER.DELETE.jobs$1.workers")
    site.refusal("CONSUMER.DELETE.jobs.workers")
    site.refusal("CONSUMER.RESET.jobs$1.workers", {"seq": nth_seq(11)})
    site.refusal("THEBES.CONSUMER.RESET.jobs$1.workers", {"deliver_policy": "new"})
    changes = [{"max_age": 3600 * 10**9}, {"max_msgs": 5}, {"max_bytes": 1 << 30}, {"max_msgs_per_subject": 1},
               {"retention": "limits"}, {"sealed": True}, {"allow_rollup_hdrs": True}, {"subjects": ["jobs"]},
               {"max_msg_size": 1024}, {"consumer_limits": {"inactive_threshold": 10**9}},
               {"metadata": {key: value for key, value in metadata.items() if key != "thebes.protect"}}]
    for key, value in ("protect", "off"), ("needs_group", "off"), ("dead_letters", "off"), \
            ("dead_letters.max_age", "1h"), ("dead_letters.full", "discard"), ("acks", "early"):
        changes.append({"metadata": metadata | {f"thebes.{key}": value}})
    for change in changes:
        site.refusal("STREAM.UPDATE.jobs$1", config | change)
    assert site.refusal_count() == 10 + len(changes)
    assert (site.api("STREAM.INFO.jobs$1")["config"], site.station()["messages"]) == (config, 10)

    assert site.api("STREAM.MSG.DELETE.jobs$1", {"seq": nth_seq(1)} | CONFIRMED)["success"]
    assert site.api("STREAM.PURGE.jobs$1", CONFIRMED)["purged"] == 9
    assert site.api("CONSUMER.DELETE.jobs.workers", CONFIRMED)["success"]
    assert site.api("STREAM.DELETE.jobs$1", CONFIRMED)["success"]
    until(lambda: good(site.run("audit")).count("confirmed despite protection") == 4, "the audit log")
    assert "confirmed despite protection (removes 9 messages)" in good(site.run("audit"))


async def test_applications_declare_and_use_a_protected_station(site, connect):
    site.queue()
    good(site.run("station", "add", "jobs", "--queue"))
    js = (await connect(site.server)).jetstream()
    await js.add_stream(name="jobs", subjects=["jobs"])
    await js.update_stream(name="jobs", subjects=["jobs"], max_age=60)
    config = (await js.stream_info("jobs$1")).config
    await js.update_stream(config, description="kept", metadata=None)
    with pytest.raises(APIError, match="is protected"):
        await js.update_stream(name="jobs$1", subjects=config.subjects)
    assert site.station()["settings"]["protect"] is True

    reader = await js.subscribe("jobs$1.>", stream="jobs$1")
    await js.delete_consumer("jobs$1", (await reader.consumer_info()).name)
    good(site.run("cancel", "jobs", "1"))
    good(site.run("group", "reset", "jobs", "workers", "--from", "first", "-y"))
    good(site.run("group", "reset", "jobs", "workers", "--from", "2", "-y"))
    good(site.run("station", "set", "jobs", "--subjects", "more.>", "--dls-max-count", "200000"))
    assert len(good(site.run("consume", "jobs", "--group", "workers")).splitlines()) == 9
    until(lambda: site.station()["messages"] == 0, "the removal of the finished jobs")


async def test_a_protected_bucket_replaces_its_objects_and_refuses_a_rollup_of_everything(site, connect):
    js = (await connect(site.server)).jetstream()
    store = await js.create_object_store("files")
    good(site.run("station", "set", "OBJ_files", "--protect"))
    for content in b"old", b"new":
        await store.put("a", content)
    with pytest.raises(APIError, match="protected"):
        await js.publish("$O.files.M.x", b"", headers={"Nats-Rollup": "all"})
    site.refusal("STREAM.PURGE.OBJ_files", {"filter": "$O.files.>"})
    assert site.station("OBJ_files")["messages"] == 2
    assert site.web.delete("object-stores/files").status == 409
    assert site.web.delete("object-stores/files", params={"accept_loss": "true"}).status == 200

    good(site.run("kv", "add", "prices"))
    good(site.run("station", "set", "KV_prices", "--protect"))
    good(site.run("kv", "rm", "prices", "-y"))


def test_a_dry_run_counts_what_a_change_removes(site):
    good(site.run("station", "add", "log", "--no-protect"))
    site.fill("log", 7)
    assert site.api("STREAM.MSG.DELETE.log$1", {"seq": 3})["success"]
    assert site.loss("station", "set", "log", "--max-msgs", 4)["messages"] == 2
    assert site.loss("station", "set", "log", "--max-bytes", 100)["messages"] is None
    assert site.loss("station", "set", "log", "--max-age", "1d")["messages"] == 0
    assert site.loss("station", "set", "log", "--lineage") == {"text": "", "is_protected": False}
    good(site.run("schedule", "add", "log", "daily", "--cron", "@daily"))
    good(site.run("produce", "log", "later", "--delay", "1h"))
    assert site.loss("station", "rm", "log")["text"] == "removes 6 messages, 1 delayed message and 1 recurring job"
    assert good(site.run("station", "purge", "log", "--dry-run")) == (
        "This removes 6 messages; leaves 1 delayed message.\nnothing was changed\n")
    assert site.station("log")["messages"] == 6
    until(lambda: site.loss("station", "set", "log", "--max-age", "1s")["messages"] == 6, "the age of all messages")


def test_a_terminal_gets_a_question_and_a_script_needs_yes(site):
    good(site.run("station", "add", "plain", "--queue", "--no-protect"))
    site.queue()
    for name in "plain", "jobs":
        good(site.run("schedule", "add", name, "daily", "--cron", "@daily"))
        for words, loss in (("station", "set", name, "--no-by-name"), "releases the name"), \
                (("schedule", "rm", name, "--all"), "removes 1 recurring job"):
            code, output = site.answer("n", *words)
            assert code == 1 and loss in output and ("is protected" in output) == (name == "jobs"), output
            bad(site.run(*words), 2, loss, "-y", *["is protected"] * (name == "jobs"))
            good(site.run(*words, "-y"))

    bad(site.run("station", "set", "jobs", "--no-protect"), 2, "turns the protection off")
    assert "10 unfinished jobs" in site.answer("n", "group", "rm", "jobs", "workers")[1]
    assert site.answer("y", "dls", "rm", "jobs", "--all")[0] == 0
    code, output = site.answer("y", "station", "purge", "jobs")
    assert code == 0 and "station jobs is protected. This removes 10 messages." in output
    assert site.answer("y", "station", "set", "jobs", "--no-protect")[0] == 0
    assert site.api("STREAM.DELETE.jobs$1")["success"]


def test_rest_and_apply_need_a_confirmation_without_protection(site):
    good(site.run("station", "add", "jobs", "--queue", "--dls-full", "discard", "--no-protect"))
    site.fill("jobs", 3)
    file = "stations: {jobs: {queue: true, dls_max_age: 1d}}"
    bad(site.run("apply", "-f", "-", input=file), 2, "keeps dead letters only for 1d", "-y")
    changes = [("POST", "apply", {"text": file}), ("PATCH", "stations/jobs", {"by_name": False}),
               ("PATCH", "stations/jobs/groups/workers", {"where": "payload > 1"}),
               ("POST", "stations/jobs/dead-letters/drop", {"all": True}), ("POST", "queues/jobs/purge", None),
               ("DELETE", "stations/jobs/groups/workers", None), ("DELETE", "stations/jobs", None)]
    for method, path, body in changes:
        refused = site.web.request(method, path, json=body)
        assert (refused.status, refused.json["error"]["code"]) == (409, WOULD_REMOVE), (path, refused)
    assert site.station()["messages"] == 3 and site.refusal_count() == 0
    assert site.web.delete("stations/jobs", params={"accept_loss": "true"}).status == 200

    good(site.run("station", "add", "empty", "--no-protect"))
    assert site.web.post("stations/empty/purge").status == site.web.delete("stations/empty").status == 200


def test_rest_answers_with_the_loss(site):
    site.queue("--partitions", 2)
    dead = 2
    for pulled in site.web.post("stations/jobs/groups/workers/consume", json={"limit": 10}).json["messages"][:dead]:
        good(site.run("group", "give-up", "jobs", "workers", f"{pulled['partition']}:{pulled['seq']}"))
    until(lambda: site.station()["messages"] == 10 - dead, "the removal of the dead jobs")

    changes = [("POST", "stations/jobs/dead-letters/drop", {"all": True}, "dead_letters", dead),
               ("PATCH", "stations/jobs", {"by_name": False}, "name", True),
               ("DELETE", "stations/jobs/groups/workers", None, "unfinished_jobs", 10 - dead),
               ("POST", "stations/jobs/purge", None, "messages", 10 - dead),
               ("DELETE", "stations/jobs", None, "messages", 0)]
    for number, (method, path, body, key, count) in enumerate(changes, 1):
        def send(*flags, method=method, path=path, body=body):
            if body:
                return site.web.request(method, path, json=body | dict.fromkeys(flags, True))
            return site.web.request(method, path, params=dict.fromkeys(flags, "true"))

        refused, tried = send(), send("dry_run", "accept_loss")
        assert (refused.status, refused.json["error"]["code"], tried.status) == (409, PROTECTED, 200), (refused, tried)
        assert refused.json["loss"] == tried.json["loss"] and tried.json["loss"][key] == count, path
        assert site.refusal_count() == number
        done = send("accept_loss")
        assert done.status in (200, 202) and "loss" not in done.json, done
    assert site.web.get("stations/jobs").status == 404


def test_a_new_filter_of_a_group_that_would_drop_messages_needs_a_confirmation(site):
    good(site.run("station", "add", "acked", "--retention", "ack", "--group", "g", "--no-needs-group"))
    site.fill("acked", 3)
    bad(site.run("group", "set", "acked", "g", "--where", "payload.size > 9"), 1, "is protected", "new filter")
    good(site.run("group", "set", "acked", "g", "--ack-wait", "1m"))
    refused = site.web.post("stations/acked/groups/g/reset", json={"from": "new"}).json
    assert (refused["error"]["code"], refused["loss"]["messages"]) == (WOULD_REMOVE, 3)
    good(site.run("group", "set", "acked", "g", "--where", "payload.size > 9", "-y"))


def group_edit(site, name="jobs", group="workers", **changes):
    """Returns the subject and the body of a request that changes a group."""
    config = site.api(f"CONSUMER.INFO.{name}$1.{group}")["config"]
    return f"CONSUMER.DURABLE.CREATE.{name}$1.{group}", {"stream_name": f"{name}$1", "config": config | changes}


def test_a_delayed_job_outlives_a_lower_size_limit(site):
    good(site.run("queue", "add", "jobs"))
    good(site.run("station", "set", "jobs", "--pause-schedules"))
    good(site.run("job", "add", "jobs", "x" * 2000, "--delay", "1s"))
    config = site.api("STREAM.INFO.jobs$1")["config"]
    assert "error" not in site.api("STREAM.UPDATE.jobs$1", config | {"max_msg_size": 1024} | CONFIRMED)
    good(site.run("station", "set", "jobs", "--no-pause-schedules"))
    until(lambda: site.web.get("queues/jobs").json["jobs"]["waiting"] == 1, "the job")


def test_a_group_keeps_its_jobs_despite_filters_and_thresholds(site):
    site.queue()
    assert "hides jobs" in site.refusal(*group_edit(site, filter_subject="jobs$1.typo"))
    site.refusal(*group_edit(site, headers_only=True))
    assert "error" not in site.api(*group_edit(site, filter_subject="jobs$1.final"))
    assert "error" not in site.api(*group_edit(site, inactive_threshold=10**8))

    good(site.run("group", "add", "jobs", "second"))
    assert "lets a group expire" in site.refusal(*group_edit(site, group="second", inactive_threshold=10**8))
    bad(site.run("group", "set", "jobs", "second", "--where", "payload.a > 5"), 1, "another group has run them")
    site.api("CONSUMER.CREATE.jobs$1.clock", {"stream_name": "jobs$1", "config": {"inactive_threshold": 3 * 10**8}})
    until(lambda: "error" in site.api("CONSUMER.INFO.jobs$1.clock"), "the expiry of a temporary consumer")
    assert len(good(site.run("consume", "jobs", "--group", "workers", "-n", 10)).splitlines()) == 10
    until(lambda: "error" in site.api("CONSUMER.INFO.jobs$1.workers"), "the expiry of the finished group")


def test_a_subject_filter_that_hides_jobs_is_shown(site):
    good(site.run("station", "add", "jobs", "--queue", "--no-protect"))
    site.fill("jobs", 3)
    assert "error" not in site.api(*group_edit(site, filter_subject="jobs$1.typo"))
    assert "subject filter" in good(site.run("queue", "ls"))
    assert "jobs$1.typo" in good(site.run("group", "info", "jobs", "workers"))
    until(lambda: "subject filters of its groups exclude" in site.run("doctor")[1], "the finding")


def test_a_cancellation_is_confirmed_by_naming_it(site):
    site.queue(count=1)
    for name in "daily", "other":
        good(site.run("schedule", "add", "jobs", name, "--cron", "@daily"))
    for _ in range(4):
        good(site.run("job", "add", "jobs", "later", "--delay", "1h"))
    seqs = [row["seq"] for row in site.api("THEBES.SCHEDULE.LIST.jobs$1", {})["schedules"] if row["kind"] == "delayed"]
    for body, loss in ({"name": "daily"}, "1 recurring job"), ({"seq": seqs[0]}, "1 delayed message"), \
            ({"seqs": seqs}, "4 delayed messages"):
        assert loss in site.refusal("THEBES.SCHEDULE.CANCEL.jobs$1", body)

    good(site.run("schedule", "rm", "jobs", "daily", seqs[0]))
    good(site.run("job", "cancel", "jobs", f"@{seqs[1]}"))
    for ref in "other", seqs[2]:
        assert site.web.delete(f"stations/jobs/schedules/{ref}").status == 200
    good(site.run("queue", "purge", "jobs", "-y"))
    until(lambda: good(site.run("audit")).count("protection (removes 1 delayed message)") == 3, "the audit log")


def test_a_new_filter_of_a_queue_needs_dead_letters_that_stay(site):
    where = "--where", "payload.a > 5"
    good(site.run("queue", "add", "safe"))
    good(site.run("queue", "add", "small", "--dls-max-count", 3, "--dls-full", "discard"))
    for name, needs_yes in ("safe", False), ("small", True):
        file = good(site.run("export")).replace(f"  {name}:\n", f"  {name}:\n    where: payload.a > 5\n")
        file = file.replace(f"  {name}: {{}}", f"  {name}: {{where: payload.a > 5}}")
        plan = good(site.run("apply", "-f", "-", "--dry-run", input=file))
        assert "become dead letters" in plan and ("! protected" in plan) == needs_yes, (file, plan)
    good(site.run("queue", "set", "safe", *where))
    assert "limits discard" in site.loss("queue", "set", "small", *where)["text"]
    bad(site.run("queue", "set", "small", *where), 1, "is protected")
    assert site.answer("n", "queue", "set", "small", *where)[0] == 1
    assert site.answer("y", "queue", "set", "small", *where)[0] == 0


def test_a_new_filter_of_an_unprotected_group_needs_a_confirmation(site):
    good(site.run("station", "add", "acked", "--retention", "ack", "--group", "g", "--no-needs-group", "--no-protect"))
    words = "group", "set", "acked", "g", "--where", "payload.a > 5"
    code, output = site.answer("n", *words)
    assert code == 1 and "new filter skips" in output
    bad(site.run(*words), 2, "new filter skips", "-y")
    good(site.run(*words, "-y"))
    assert site.run(*words)[2] == ""


def test_the_printed_resets_of_a_queue_are_true_and_run_in_a_script(site):
    def run_printed(text):
        return good(site.run(*re.search(r"thebes (group reset [^`\n]*)", text)[1].split()))

    site.queue("--dead-letters", "off")
    code, _, refusal = site.run("group", "reset", "jobs", "workers", "--from", "new", "-y")
    assert code == 1 and "remove" not in refusal and "leaves the skipped jobs" in refusal
    run_printed(run_printed(refusal))
    until(lambda: re.search(r"despite protection .*, previous_seq 1\b", good(site.run("audit"))), "the audit log")

    good(site.run("queue", "set", "jobs", "--where", "subject = 'typo'"))
    site.web.post("stations/jobs/groups/workers/consume", json={"limit": 10})
    until(lambda: "10 dead" in good(site.run("queue", "info", "jobs")), "the dead jobs")
    good(site.run("queue", "set", "jobs", "--where", ""))
    run_printed(good(site.run("queue", "info", "jobs")))
    assert len(good(site.run("consume", "jobs", "--group", "workers", "-n", 10)).splitlines()) == 10


def test_apply_keeps_the_protection_and_needs_a_confirmation(site, tmp_path):
    site.queue("--partitions", 2)
    good(site.run("schedule", "add", "jobs", "daily", "--cron", "@daily"))
    whole, file = good(site.run("export")), tmp_path / "thebes.yaml"
    silent = whole.replace("    protect: true\n", "")
    assert silent != whole and "the server matches" in good(site.run("apply", "-f", "-", input=silent))

    no_job = re.sub(r"    schedules:\n(      .*\n)+", "    schedules: {}\n", whole)
    for text, prunes in (SHORT_FILE, False), (whole.replace("protect: true", "protect: false"), False), \
            ("stations: {}\n", True), (no_job, True):
        code, output, _ = site.run("apply", "-f", "-", *["--prune"] * prunes, input=text)
        assert code == 2 and "! protected: " in output, output
        refused = site.web.post("apply", json={"text": text, "prune": prunes})
        assert (refused.status, refused.json["error"]["code"]) == (409, PROTECTED), refused
    file.write_text(SHORT_FILE)
    assert "keeps messages only for 1h" in good(site.run("apply", "-f", file, "--dry-run"))
    assert site.answer("n", "apply", "-f", file)[0] == 1
    assert good(site.run("export")) == whole

    assert site.answer("y", "apply", "-f", file)[0] == 0
    settings = site.station()["settings"]
    assert (settings["retention"], settings["protect"]) == ("age", True)
    assert site.web.post("apply", json={"text": "stations: {}\n", "prune": True, "accept_loss": True}).json["applied"]


def test_three_replicas_refuse_on_each_node_and_no_partition_changes_alone(make_server):
    sites = [Site(node) for node in Nodes(make_server, config=WEB).start().nodes]
    first = sites[0]
    first.queue("--replicas", 3, "--partitions", 2)
    for site in sites:
        config = site.api("STREAM.INFO.jobs$2")["config"]
        assert "removes 2 replicas" in site.refusal("STREAM.UPDATE.jobs$2", config | {"num_replicas": 1})
        for request in "STREAM.DELETE.jobs$1", "STREAM.PURGE.jobs$2", "CONSUMER.DELETE.jobs.workers":
            site.refusal(request)
        site.refusal("STREAM.PEER.REMOVE.jobs$1", {"peer": "n1"})
    assert first.run("apply", "-f", "-", input=SHORT_FILE)[0] == 2
    assert first.loss("station", "set", "jobs", "--replicas", 1)["replicas"] == 2

    good(first.run("station", "set", "jobs$2", "--no-protect", "-y"))
    assert first.web.post("stations/jobs/purge").status == first.web.delete("stations/jobs").status == 409
    assert first.station()["messages"] == 10
    good(sites[1].run("station", "set", "jobs", "--replicas", 1, "-y"))
    good(sites[2].run("station", "rm", "jobs", "-y"))


async def test_memphis_neither_destroys_a_protected_station_nor_its_group(make_server, connect):
    server = make_server(config=MEMPHIS, jetstream=True)
    wire = await log_in(connect, server)
    await wire.station("s", retention_type="ack_based")
    await wire.consumer("s", group="g")
    config = (await wire.api("STREAM.INFO.s$1"))["config"]
    assert "error" not in await wire.api("STREAM.UPDATE.s$1", config | {"metadata": {"thebes.protect": "on"}})
    assert await wire.leave("s") == "" and await wire.groups("s$1") == ["g"]
    assert "is protected" in await wire.ask("station_destructions", {"station_name": "s"})
    assert await wire.streams() == ["s$1"]


async def test_protection_reaches_a_restore_and_another_region_which_still_follows(make_server, connect, tmp_path):
    east, west, restored = [await Region(make_server, connect, name).open() for name in ("east", "west", "new")]
    for name in "jobs", "gone":
        good(east.run("station", "add", name, "--queue", "--protect"))
    good(east.run("backup", tmp_path / "backup"))
    good(restored.run("restore", tmp_path / "backup"))
    assert (await restored.ask("STREAM.DELETE.jobs$1"))["error"]["err_code"] == PROTECTED

    await west.follow(east)
    until(lambda: west.run("station", "info", "gone")[0] == 0, "the copy")
    good(east.run("station", "rm", "gone", "-y"))
    until(lambda: west.run("station", "info", "gone")[0] == 1, "the deletion of the copy")
    await west.promote()
    assert (await west.ask("STREAM.DELETE.jobs$1"))["error"]["err_code"] == PROTECTED
