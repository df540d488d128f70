# SPDX-License-Identifier: Apache-2.0
"""The advice of the doctor's critical findings about stations and limits. The other files have that about damage and lost nodes."""
import socket
import time

import pytest

from connectors.connector_tools import PASSWORD, Redis
from remedies.printed import Operator
from remedies.remedy_sites import SINGLE, payloads, remedy
from support.authority import DAY, Authority
from support.harness import free_port, nth_seq, until
from support.identity_provider import Provider
from support.shifted_clock import Clock
from support.small_disk import server_on_tmpfs
from tiering.test_tiers import events, fill
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
MIB = 1 << 20


@remedy("group_stuck")
@pytest.mark.bulk
async def test_a_group_continues_after_its_stuck_message_is_given_up(make_site, connect):
    site, seq = make_site(), nth_seq(1)
    orders = site.station("orders", count=2)
    site.run("nats consumer add 'orders$1' billing --pull --max-pending 1 --defaults")
    pull = await (await connect(site.nodes[0])).jetstream(timeout=60).pull_subscribe_bind("billing", "orders$1")
    for _ in range(2):
        await (await pull.fetch(1, timeout=60))[0].nak()
    await pull.fetch(1, timeout=60)
    with site.obeys(site.awaits_finding("group_stuck")["remedy"]) as step:
        step(f"thebes trace orders {seq}")
        step("thebes group info orders billing")
        step(f"thebes group give-up orders billing {seq}")
        step("thebes group set orders billing --max-deliveries 3")
    site.awaits_clean_doctor()
    assert (await pull.fetch(1, timeout=60))[0].data.decode() == orders[1]


@remedy("group_stopped")
async def test_a_group_that_has_stopped_for_full_dead_letters_goes_on_when_they_are_resent(make_site, connect):
    site, count = make_site(), 1100
    site.station("orders", "--retention ack --group billing --dls-max-count 10 --dls-full hold", count=count)
    nc = await connect(site.nodes[0])
    pull = await nc.jetstream(timeout=60).pull_subscribe_bind("billing", "orders$1")

    async def take(left):
        while left:
            for message in await pull.fetch(min(left, 100), timeout=60):
                left -= 1
                yield message
    async for message in take(1010):
        await message.term()
    await nc.request(message.reply, b"+TERM", timeout=60)  # also sends those that the client has buffered
    advice = site.awaits_finding("group_stopped")["remedy"]
    site.awaits_finding("dead_letters_full", "warning")
    assert "1000 failed messages wait for room" in site.run("thebes group info orders billing")
    with site.obeys(advice) as step:
        step("thebes dlq ls orders")
        step("thebes dlq resend orders --all")
    for part in (10, 90):  # the resent ones, and those that it had not got
        async for message in take(part):
            await message.ack_sync(60)
    site.run("thebes station set orders --dls-max-count 2000")
    site.awaits_clean_doctor()
    until(lambda: site.api("DLS.INFO.orders$1")["count"] == 1000, "all dead letters", 60, 0.1)


@remedy("retention_unread")
@pytest.mark.parametrize("limit, option, value", [
    ("messages --max-msgs 10", "--max-msgs N", "100"),
    pytest.param("bytes --max-bytes 64KiB", "--max-bytes SIZE", "1MiB", marks=pytest.mark.bulk),
    pytest.param("age --max-age 1h", "--max-age TIME", "1d", marks=pytest.mark.bulk)])
def test_retention_spares_unread_messages_once_its_limit_is_raised(make_site, tmp_path, limit, option, value):
    clock = Clock(tmp_path / "clock")
    site = make_site(env=clock.env)
    site.run(f"thebes station add orders --retention {limit} --group billing")
    site.produce("orders", ["x" * 1000] * 100)
    clock.shift(3450 if "age" in option else 0)
    with site.obeys(site.awaits_finding("retention_unread")["remedy"], {option.split()[1]: value}) as step:
        step(f"thebes station set orders {option}")
    if "age" not in option:  # the limit has removed some already
        with site.obeys(site.awaits_finding("group_missed", "warning")["remedy"]) as step:
            step("thebes group ack-missed orders billing")
    site.awaits_clean_doctor("group_unread")


@remedy("retention_unread")
@pytest.mark.bulk
def test_retention_spares_the_messages_of_a_paused_flow_once_its_limit_is_raised(make_site):
    site = make_site()
    site.run("thebes station add orders --retention messages --max-msgs 10 && thebes station add copy && thebes flow add f --from orders --to copy")
    site.produce("orders", ["first"])
    until(lambda: site.read("copy"), "the flow", 180)
    site.run("thebes flow pause f")
    until(lambda: '"state":"paused"' in site.run("thebes flow info f --json").replace(" ", ""), "the pause", 180)
    site.produce("orders", payloads(20))
    with site.obeys(site.awaits_finding("retention_unread")["remedy"], {"N": 100}) as step:
        assert "paused" in step("thebes flow info f")
        step("thebes station set orders --max-msgs N")
    site.awaits_clean_doctor()


@remedy("flow_keys_full")
@pytest.mark.bulk
def test_an_aggregate_takes_new_keys_once_its_limit_is_raised(make_site):
    site = make_site()
    site.run("thebes station add orders && thebes station add sales")
    site.run("thebes flow add f --from orders --group-by payload.shop --window 1d --select 'n = count(*)' --max-keys 2 --to sales")
    site.produce("orders", ['{"shop":1}', '{"shop":2}'])
    with site.obeys(site.awaits_finding("flow_keys_full")["remedy"], {"N": 100}) as step:
        step("thebes flow set --max-keys N f")
    site.awaits_clean_doctor()


@remedy("flow_source_lags")
@pytest.mark.bulk
def test_the_advice_about_a_lagging_source_shows_that_the_flow_is_paused(make_site, tmp_path):
    """The finding is critical only at 10 GiB of WAL, with the same command."""
    site = make_site(1, 'outbound_allow: ["127.0.0.1"]')
    with Redis(tmp_path) as redis:
        Admin(site.nodes[0]).connector("cache", redis.url)
        redis.add("in", [0])
        site.run("thebes station add copy && thebes flow add f --from cache:in --to copy")
        until(lambda: site.read("copy"), "the flow", 180)
        site.run("thebes flow pause f")
        until(lambda: '"state":"paused"' in site.run("thebes flow info f --json").replace(" ", ""), "the pause", 180)
        redis.add("in", range(1, 1501))
        with site.obeys(site.awaits_finding("flow_source_lags", "warning", options="--stuck-after 1ms")["remedy"]) as step:
            assert "paused" in step("thebes flow info f")
        site.run("thebes flow resume f")
        until(lambda: len(site.read("copy")) == 1501, "the other messages", 180)
        site.awaits_clean_doctor()


@remedy("tier_failing")
@pytest.mark.bulk
def test_the_test_of_a_tier_fails_as_long_as_its_bucket_is_down(make_site, tmp_path):
    clock = Clock(tmp_path / "clock")
    site = make_site(env=clock.env)
    admin = Admin(site.nodes[0])
    with Bucket() as bucket:
        lines = events(admin, bucket, count=1500)
        bucket.is_down = True
        lines += fill(admin, 1000, 1501)
        until(lambda: "trouble" in admin.info()["tier"], "the failure", 180)
        clock.shift(601)
        with site.obeys(site.awaits_finding("tier_failing")["remedy"]) as step:
            step("thebes tier test cold", code=1)
            bucket.is_down = False
            step("thebes tier test cold")
        site.awaits_clean_doctor()
        assert admin.all("all") == lines


@remedy("source_stopped")
@pytest.mark.bulk
@pytest.mark.parametrize("partitions", [1, 2])
def test_a_mirror_whose_origin_was_created_again_is_promoted(make_site, partitions):
    site = make_site()
    orders = site.station("orders", f"--partitions {partitions}")
    site.run("thebes station add copy --mirror orders")
    until(lambda: site.read("copy") == orders, "the copy", 180)
    site.run("thebes station rm orders")
    site.station("orders", f"--partitions {partitions}", count=20)
    with site.obeys(site.awaits_finding("source_stopped")["remedy"]) as step:
        step("thebes station set copy --promote -y")
    site.awaits_clean_doctor()
    site.serves("copy", orders)


@remedy("storage_limit")
@pytest.mark.bulk
def test_a_full_store_takes_messages_again_after_retention_is_shortened(make_site):
    site = make_site(1, "jetstream { max_file_store: 100KB }")
    site.run("thebes station add orders")
    site.run("for i in $(seq 200); do printf '%01000d\\n' $i; done | thebes produce orders", code=1)
    with site.obeys(site.awaits_finding("storage_limit")["remedy"]) as step:
        assert "orders" in step("thebes station ls")
    site.run("thebes station set orders --max-msgs 10 -y")
    site.awaits_clean_doctor("retention_unread")
    site.run("thebes produce orders new")


@remedy("disk_full")
@pytest.mark.bulk
@pytest.mark.parametrize("way", ["enlarge", "purge", "keep"])
@pytest.mark.store_files
def test_a_full_disk_takes_messages_again(tmp_path, way):
    with server_on_tmpfs(tmp_path, SINGLE) as server:
        operator = Operator(tmp_path, server.url())
        operator.run("thebes station add orders")
        server.leave_free(400 * MIB)
        operator.run("yes $(printf '%060000d' 1) | head -n 10000 | thebes produce orders", code=1)
        with operator.follows(operator.awaits_finding("disk_full", having="is full")["remedy"],
                              {"NAME": "orders", "COUNT": "10"}) as step:
            assert "orders" in step("thebes station ls")
            if way == "enlarge":
                server.leave_free(2048 * MIB)
            elif way == "keep":
                step("thebes station purge NAME --keep COUNT")
            else:
                step("thebes station purge NAME")
        operator.awaits_clean_doctor()
        until(lambda: operator.attempt("thebes produce orders new")[0] == 0, "a new message", 180)


@remedy("certificate_expires")
@pytest.mark.bulk
def test_a_new_certificate_is_served_after_a_reload(make_site, tmp_path):
    authority = Authority(tmp_path)
    authority.issue("server", until=time.time() + DAY)
    site = make_site(1, f'tls {{ cert_file: "{tmp_path}/server.pem", key_file: "{tmp_path}/server.key" }}')
    site.env["NATS_CA"] = str(tmp_path / "ca.pem")
    advice = site.awaits_finding("certificate_expires")["remedy"]
    authority.issue("server")
    # Without the process id, the command would look at all servers of this machine.
    with site.obeys(advice, {"reload": f"reload={site.nodes[0].process.pid}"}) as step:
        step("thebes server --signal reload")
    site.awaits_clean_doctor()


@remedy("clock_differs")
@pytest.mark.bulk
def test_a_clock_that_is_set_right_ends_its_finding(make_site, tmp_path):
    site, clock = make_site(3), Clock(tmp_path / "clock", 600)
    site.nodes[2].env = clock.env
    site.nodes[2].again()
    with site.obeys(site.awaits_finding("clock_differs")["remedy"]):
        clock.shift(0)
    site.awaits_clean_doctor()


@remedy("port_not_served")
@pytest.mark.bulk
def test_the_mqtt_port_is_served_after_its_address_is_freed(make_site):
    with socket.create_server(("127.0.0.1", free_port())) as taken:
        site = make_site(1, f'mqtt {{ listen: "127.0.0.1:{taken.getsockname()[1]}" }}')
        advice = site.awaits_finding("port_not_served", having="free the address")["remedy"]
    with site.obeys(advice):
        assert site.nodes[0].again().mqtt
    site.awaits_clean_doctor()


@remedy("oidc_failing")
@pytest.mark.bulk
def test_the_node_keeps_trying_until_its_identity_provider_answers(make_site, tmp_path):
    with Provider(tmp_path) as provider:
        provider.is_down = True
        site = make_site(1, "accounts { SYS { users: [{user: admin, password: p}] } }\nsystem_account: SYS\n" + provider.config())
        site.url = site.nodes[0].url("admin", "p")
        with site.obeys(site.awaits_finding("oidc_failing")["remedy"]):
            provider.is_down = False
        site.awaits_clean_doctor()


@remedy("leaf_down", "gateway_down")
@pytest.mark.bulk
@pytest.mark.parametrize("check, near, far", [
    ("leaf_down", 'leafnodes { remotes: [{url: "nats://127.0.0.1:FAR"}] }', 'leafnodes { listen: "127.0.0.1:FAR" }'),
    ("gateway_down", 'gateway { name: a, listen: "127.0.0.1:NEAR", gateways: [{name: b, url: "nats://127.0.0.1:FAR"}] }',
     'gateway { name: b, listen: "127.0.0.1:FAR" }')], ids=["leaf", "gateway"])
def test_a_link_comes_up_when_the_other_server_is_started(make_site, make_server, check, near, far):
    """The advice is the same after a minute, when the finding becomes critical."""
    port = str(free_port())
    site = make_site(1, near.replace("FAR", port).replace("NEAR", str(free_port())))
    with site.obeys(site.awaits(lambda answer: [f for f in answer["findings"] if f["check"] == check], check)[0]["remedy"]):
        make_server(config=far.replace("FAR", port))
    site.awaits_clean_doctor()


@remedy("account_removed")
def test_the_stations_of_a_removed_account_have_no_advice_but_the_purge(make_site):
    site = make_site(1, "accounts { SYS { users: [{user: admin, password: p}] } }\nsystem_account: SYS")
    node = site.nodes[0]
    admin, site.url = Operator(site.directory, node.url("admin", "p")), node.url("ann", PASSWORD)
    admin.run(f"thebes account add departed && echo {PASSWORD} | thebes user add ann --account departed --management")
    site.station("orders", "--retention messages --max-msgs 5 --group billing")
    admin.awaits_finding("retention_unread")
    admin.run("thebes account rm departed")
    advice = admin.awaits_finding("account_removed", "warning")["remedy"]
    assert [found for found in admin.doctor()["findings"] if "station" in found] == []
    with admin.obeys(advice) as step:
        step("thebes account purge departed")
    admin.awaits_clean_doctor()
