# SPDX-License-Identifier: Apache-2.0
"""The procedures of docs/operate/recovery.md, and the doctor's advice about damage."""
import json

import pytest

from connectors.connector_tools import Receiver
from remedies.printed import Operator, section
from remedies.remedy_sites import payloads, procedure, remedy
from support.harness import read_files, until
from support.store_bytes import damage_text, filler_text, read_unpacked
from test_missing import unpack
from test_restore_damage import archive as archive  # a fixture
from test_restore_damage import restore

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
PAGE = "recovery.md"
ON_REQUEST = 'scrub { enabled: false, rate: 64MB }\noutbound_allow: ["127.0.0.1"]'


def places(node, text, pattern):
    return [path for path, data in read_files(node.store, read_unpacked, pattern).items() if text.encode() in data]


def flip(node, text, pattern="*.seg"):
    found = places(node, text, pattern)
    assert found
    for path in found:
        damage_text(path, text.encode())


def checkpoint(site, nodes, text, pattern="*.seg"):
    """Fills the journals until these nodes have the text in such a file."""
    site.run(f"thebes station add filler --replicas {len(site.nodes)} --retention messages --max-msgs 1")
    until(lambda: site.produce("filler", [filler_text(50_000) for _ in range(8)]) and all(places(node, text, pattern) for node in nodes), "a checkpoint", 180)
    site.run("thebes station rm filler")


def jobs_in_segments(site, replicas=1):
    """Each message has an entry of its own. Returns the nodes that have them."""
    site.run(f"thebes station add jobs --replicas {replicas}")
    for line in payloads(3):
        site.produce("jobs", [line])
    nodes = site.holders("jobs$1")
    checkpoint(site, nodes, "<3>")
    return nodes


@procedure(PAGE, "Data corruption: detection, repair and recovery", "Recovering a read-only station")
@remedy("stream_damaged")
@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.bulk)])
def test_a_damaged_station_with_one_replica_is_recovered(make_site, count):
    site = make_site(count, ON_REQUEST)
    (node,) = jobs_in_segments(site)
    if count > 1:
        site.avoid(node)
    with Receiver() as hook, site.follows(section(PAGE, "Data corruption: detection, repair and recovery"), {"https://example.com/hook": hook.url}) as step:
        step("thebes alert add damage --on damage --webhook https://example.com/hook", more="--interval 100ms")
        flip(node, "<2>")
        site.run("thebes scrub start")
        until(lambda: hook.accepted, "the alert", 180)
    with site.obeys(site.awaits_finding("stream_damaged")["remedy"]) as step:
        assert "1 message" in step("thebes station recover jobs", code=1)
    with site.obeys(section(PAGE, "Recovering a read-only station")) as step:
        assert "damaged" in step("thebes station ls")
        step("thebes station recover jobs", code=1)
        step("thebes station recover jobs --accept-loss")
    site.awaits_health()
    site.serves("jobs", ["<1>", "<3>"])


@pytest.mark.bulk
@procedure(PAGE, "Data corruption: detection, repair and recovery")
def test_a_damaged_station_is_removed_and_restored(make_site):
    site = make_site(1, ON_REQUEST)
    (node,) = jobs_in_segments(site)
    site.run("thebes backup shop")
    flip(node, "<2>")
    site.run("thebes scrub start")
    site.awaits_finding("stream_damaged")
    site.run("thebes station rm jobs")
    site.run("thebes restore shop")
    site.awaits_clean_doctor()
    site.serves("jobs", payloads(3))


@pytest.mark.bulk
@pytest.mark.holds_checkpoint
@procedure(PAGE, "Recovering a damaged catalogue")
@remedy("store_damaged")
def test_a_damaged_catalogue_is_recovered_and_the_inbox_of_a_lost_flow_is_deleted(make_site):
    site = make_site(1, ON_REQUEST)
    node, orders = site.nodes[0], site.station("orders")
    site.station("sales", count=0)
    flow = "thebes flow add totals --from orders --window 1h --select 'lost_flow = count(*)' --to sales"
    site.run(flow)
    until(lambda: site.info("flow~totals")["state"]["messages"], "a message in the inbox", 180)
    first = site.info("flow~totals")["state"]["first_seq"]
    node.kill()
    flip(node, "lost_flow = count", "[0-9][0-9]")
    node.start()
    with site.obeys(site.awaits_finding("store_damaged")["remedy"]) as step:
        step("thebes catalogue recover", code=1)
    with site.obeys(section(PAGE, "Recovering a damaged catalogue"), {"NAME": "totals"}) as step:
        step("thebes catalogue recover", code=1)
        step("thebes catalogue recover --accept-loss")
        assert node.stop() == 0
        node.start()
        until(lambda: "flow~totals" in node.log_text().rpartition("accepts the loss")[2], "the inbox in the log", 180)
        step("nats stream get", more=f"'flow~totals' {first}")
        step("nats stream rm 'flow~NAME'", more="--force")
    site.run(flow)
    site.awaits_clean_doctor()
    site.serves("orders", orders)


@pytest.mark.holds_checkpoint
@remedy("store_damaged")
def test_the_system_account_recovers_the_catalogue_of_several_accounts(make_site):
    site = make_site(1, """system_account: SYS
        accounts { SYS { users: [{user: admin, password: p}] }, shop { jetstream: enabled, users: [{user: ann, password: p}] }, other { jetstream: enabled } }""")
    node = site.nodes[0]
    admin, site.url = Operator(site.directory, node.url("admin", "p")), node.url("ann", "p")
    orders = site.station("orders")
    site.run("thebes station add lost && thebes station add later")
    node.kill()
    flip(node, '"name":"lost$1"', "[0-9][0-9]")
    node.start()
    assert "system account" in site.run("thebes catalogue recover --accept-loss", code=1)
    with admin.obeys(admin.awaits_finding("store_damaged")["remedy"]) as step:
        assert "thebes catalogue recover --accept-loss" in step("thebes catalogue recover", code=1)
    admin.run("thebes catalogue recover --accept-loss")
    node.again()
    admin.awaits_clean_doctor()
    site.serves("orders", orders)
    site.serves("later", [])


@pytest.mark.bulk
@procedure(PAGE, "Lost stream state")
def test_a_station_whose_state_is_lost_gets_its_messages_back(make_site):
    site = make_site(1, ON_REQUEST)
    (node,) = jobs_in_segments(site)
    checkpoint(site, [node], "jobs$1.final", "state*.lmdb")
    assert node.stop() == 0
    flip(node, "jobs$1.final", "state*.lmdb")
    node.start()
    assert "its state is lost" in site.awaits_finding("stream_damaged")["details"]["reason"]
    site.run("thebes station recover jobs --accept-loss")
    site.awaits_clean_doctor()
    site.serves("jobs", payloads(3))


@pytest.mark.bulk
@procedure(PAGE, "Missing messages")
def test_messages_that_an_earlier_version_has_deleted_are_given_up(make_site, tmp_path):
    missing = [stream for stream, facts in unpack("single", tmp_path).items() if facts["missing"][0]]
    site = make_site(1, ON_REQUEST)
    node = site.nodes[0]
    with site.obeys(section(PAGE, "Missing messages")) as step:
        site.awaits(lambda answer: {f.get("stream") for f in answer["findings"]} >= set(missing), "the missing messages")
        assert "lacks" in step("thebes doctor", code=4)
        for found in site.doctor()["findings"]:
            if found["check"] == "stream_damaged":
                with site.obeys(found["remedy"]) as advice:
                    advice(f"thebes station recover {found['station']}", more="--accept-loss")
        site.awaits_clean_doctor("group_unread", "group_stuck", "retention_unread")
        assert node.stop() == 0
        step("thebes check", more=node.store)


@pytest.mark.bulk
@pytest.mark.holds_checkpoint
@procedure(PAGE, "Offline integrity check")
def test_the_check_of_a_store_passes_again_after_a_recovery_and_a_scrub(make_site):
    site = make_site(1, ON_REQUEST)
    node = site.nodes[0]
    site.station("jobs", count=0)
    for line in payloads(3):
        site.produce("jobs", [line])
    with site.obeys(section(PAGE, "Offline integrity check"), {"/var/lib/thebes": node.store}) as step:
        step("thebes check /var/lib/thebes", code=2)
        node.kill()
        flip(node, "<2>", "[0-9][0-9]")
        assert "damage:" in step("thebes check /var/lib/thebes", code=1)
        node.start()
        site.run("thebes station recover jobs --accept-loss")
        step("thebes scrub start")
        until(lambda: "scrub: verified" in node.log_text(), "the end of the pass", 180)
        site.awaits_clean_doctor()
        site.serves("jobs", ["<1>", "<3>"])
        assert node.stop() == 0
        step("thebes check /var/lib/thebes")


@pytest.mark.bulk
@procedure(PAGE, "Background scrubbing", "Automatic repair from replicas")
def test_a_scrub_repairs_a_damaged_replica(make_site):
    site = make_site(3, ON_REQUEST)
    node = jobs_in_segments(site, 3)[0]
    flip(node, "<2>")
    with site.obeys(section(PAGE, "Background scrubbing"), {"[NODE]": site.name(node)}) as step:
        step("thebes scrub start [NODE]")
        step.until("thebes scrub status", having=f"last finding on {site.name(node)}")
    until(lambda: places(node, "<2>", "*.seg"), "the repair", 180)
    site.awaits_clean_doctor()
    site.serves("jobs", payloads(3))


@pytest.mark.bulk
@procedure(PAGE, "Damage that cannot be repaired")
@remedy("stream_damaged")
def test_a_station_continues_without_a_message_that_every_replica_lacks(make_site):
    site = make_site(3, ON_REQUEST)
    for node in jobs_in_segments(site, 3):
        flip(node, "<2>")
    site.run("thebes scrub start")
    until(lambda: all("cannot be repaired now" in node.log_text() for node in site.nodes), "the failed repairs", 180)
    with site.obeys(site.awaits_finding("stream_damaged")["remedy"]) as step:
        step.until("thebes station recover jobs", code=1, having="1 message")
    with site.obeys(section(PAGE, "Damage that cannot be repaired")) as step:
        step.until("thebes doctor", code=4, having="stream_damaged")
        step.until("thebes station recover jobs", code=1, having="--accept-loss")
        step("thebes station recover jobs --accept-loss")
        site.awaits_clean_doctor()
        site.serves("jobs", ["<1>", "<3>"])

        survivor = site.holders("jobs$1")[0]
        site.url = survivor.url()
        site.replace_disks(*site.cluster.others(survivor))
        step.until("thebes cluster recover", code=1, having="Stream jobs$1 can continue")
        step("thebes cluster recover", more="--accept-loss")
    site.awaits_clean_doctor()
    assert site.read("jobs") == ["<1>", "<3>", "new"]


@pytest.mark.bulk
@procedure(PAGE, "Scrub settings")
@remedy("store_damaged")
def test_a_scrub_repairs_a_file_once_repairs_are_switched_on(make_site):
    site = make_site(1, "scrub { enabled: false, repair: false, rate: 64MB }")
    (node,) = jobs_in_segments(site)
    identity = node.store / "jetstream/identity.1"
    identity.write_bytes(bytes(len(identity.read_bytes())))
    site.run("thebes scrub start")
    advice = site.awaits_finding("store_damaged", having="set scrub.repair to true, reload")["remedy"]
    until(lambda: "scrub: verified" in node.log_text(), "the end of the pass")  # during a pass, `scrub start` begins no other
    site.reconfigure(ON_REQUEST)
    site.run(f"thebes server --signal reload={node.process.pid}")
    with site.obeys(advice) as step:
        step("thebes scrub start")
    site.awaits_clean_doctor()
    site.serves("jobs", payloads(3))


@pytest.mark.bulk
@procedure(PAGE, "A stream that was being restored")
@pytest.mark.parametrize("action", ["delete", "update"])
async def test_a_stream_whose_restore_a_recovery_has_interrupted_is_deleted_or_accepted(make_site, connect, archive, action):
    site = make_site(3)
    await restore(await connect(site.nodes[0]), archive, finishes=False)
    for node in site.nodes:
        node.kill()
    survivor = next(node for node in site.nodes if "restore of stream S begins" in node.log_text())
    site.url = survivor.start().url()
    site.replace_disks(*site.cluster.others(survivor))
    until(lambda: site.attempt("thebes cluster recover --accept-loss")[0] == 0, "the recovery", 180, 0.5)
    site.cluster.ready()
    until(lambda: "the restore of stream S may not have been finished" in survivor.log_text(), "the log line", 180)
    with site.follows(section(PAGE, "A stream that was being restored")) as step:
        if action == "delete":
            assert json.loads(step("thebes request '$JS.API.STREAM.DELETE.S' ''"))["success"]
            await restore(await connect(survivor), archive)
        else:
            assert "error" not in json.loads(step(
                """thebes request '$JS.API.STREAM.UPDATE.S' '{"name":"S","subjects":["s.>"],"num_replicas":3,"thebes_accept_partial":true}'"""))
    site.awaits_health()
    assert site.info("S")["config"]["num_replicas"] == (1 if action == "delete" else 3)
