# SPDX-License-Identifier: Apache-2.0
"""What goes on over a new leaf connection: acks of earlier deliveries, and logins with renewed files."""
import json
import shutil
import time

import pytest

from support.harness import ROOT, eventually, until
from support.jwt_tools import Account, Operator, User
from support.leaf_sites import cluster_of, leafs, logged, remotes, settle

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests" / "wire" / "certs"
BULK = pytest.mark.bulk


async def api(client, subject, body=None):
    async def once():
        try:
            return json.loads((await client.request(subject, json.dumps(body).encode() if body else b"", timeout=2)).data)
        except Exception as e:  # noqa: BLE001 - no responder or no leader yet
            return {"error": repr(e)}
    return await eventually(once, lambda answer: "error" not in answer, subject, pause=0.05)


async def take_job(owner, worker, domain, replicas=1):
    """Returns the ack subject of the only job of a new work queue."""
    await api(owner, "$JS.API.STREAM.CREATE.JOBS", {"name": "JOBS", "subjects": ["jobs"], "retention": "workqueue", "num_replicas": replicas})
    await api(owner, "$JS.API.CONSUMER.CREATE.JOBS.w",
              {"stream_name": "JOBS", "config": {"durable_name": "w", "ack_policy": "explicit", "ack_wait": 3600 * 10**9}})
    await owner.request("jobs", b"job", timeout=30)
    await api(worker, f"$JS.{domain}.API.CONSUMER.INFO.JOBS.w")
    inbox = await worker.subscribe(worker.new_inbox())
    await settle(owner, worker)
    await worker.publish(f"$JS.{domain}.API.CONSUMER.MSG.NEXT.JOBS.w", b"1", inbox.subject)
    return (await inbox.next_msg(30)).reply


async def finish_job(owner, worker, reply):
    await api(owner, "$JS.API.CONSUMER.INFO.JOBS.w")
    await settle(worker, owner)
    await worker.request(reply, b"+ACK", timeout=30)
    await eventually(lambda: api(owner, "$JS.API.STREAM.INFO.JOBS"), lambda info: info["state"]["messages"] == 0, "the end of the job")


@pytest.mark.parametrize("hub_kind, spoke_kind, owner", [
    ("thebes", "nats", "hub"), pytest.param("thebes", "thebes", "hub", marks=BULK),
    pytest.param("nats", "thebes", "spoke", marks=BULK), pytest.param("nats", "thebes", "hub", marks=BULK)])
async def test_an_ack_counts_after_the_other_server_has_come_back(sites, connect, hub_kind, spoke_kind, owner):
    hub = sites.hub(hub_kind, domain="hub")
    spoke = sites.spoke(spoke_kind, hub, domain="spoke")
    near, far = (hub, spoke) if owner == "hub" else (spoke, hub)
    at_owner = await connect(near)
    reply = await take_job(at_owner, await connect(far), owner)
    far.again()
    await finish_job(at_owner, await connect(far), reply)


@pytest.mark.parametrize("owner", ["hub", pytest.param("spoke", marks=BULK)])
async def test_an_ack_counts_after_the_server_of_its_consumer_has_restarted(sites, connect, owner):
    hub = sites.hub(domain="hub")
    spoke = sites.spoke("thebes", hub, domain="spoke")
    near, far = (hub, spoke) if owner == "hub" else (spoke, hub)
    worker = await connect(far)
    reply = await take_job(await connect(near), worker, owner)
    await settle(worker, await connect(near))
    assert near.stop() == 0
    await finish_job(await connect(near.start()), worker, reply)


async def test_an_ack_counts_through_another_node_of_the_hub(sites, connect):
    hubs = [sites.hub(name=f"h{i}", domain="hub", config=text) for i, text in enumerate(cluster_of("centre", 3))]
    spoke = sites.spoke("nats", hubs[0])
    owner, worker = await connect(hubs[1]), await connect(spoke)
    reply = await take_job(owner, worker, "hub", replicas=3)
    await settle(await connect(hubs[0]), owner)
    spoke.kill()
    (spoke.directory / "server.conf").write_text(spoke.text(remotes(hubs[1]), ""))
    await finish_job(owner, await connect(spoke.start()), reply)


async def test_the_acks_of_one_spoke_are_not_accepted_from_another(sites, connect):
    hub = sites.hub(domain="hub")
    owner = await connect(hub)
    reply = await take_job(owner, await connect(sites.spoke("thebes", hub)), "hub")
    stranger = await connect(sites.spoke("thebes", hub, name="stranger"))
    await settle(stranger, owner)
    await stranger.publish(reply, b"+ACK")
    await settle(stranger, owner)
    assert (await api(owner, "$JS.API.CONSUMER.INFO.JOBS.w"))["num_ack_pending"] == 1


async def test_answers_to_flow_control_are_expected_over_the_next_connection(sites, connect):
    hub = sites.hub(domain="hub")
    spoke = sites.spoke("thebes", hub)
    owner, reader = await connect(hub), await connect(spoke)
    await api(owner, "$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    for _ in range(25):  # more than half of the window
        await owner.jetstream(timeout=30).publish("s", b"x" * 50_000)
    sub = await reader.subscribe("feed")
    await api(owner, "$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": {
        "durable_name": "c", "deliver_subject": "feed", "ack_policy": "none", "flow_control": True, "idle_heartbeat": 10**11}})
    await eventually(lambda: api(owner, "$JS.API.CONSUMER.INFO.S.c"), lambda info: info["num_pending"] == 0, "the deliveries")
    await settle(owner, reader)
    assert sub.pending_msgs >= 25
    spoke.again()
    await settle(await connect(spoke), owner)
    assert "$JS.FC.S.c.>" in leafs(spoke, "?subs=true")[0]["subscriptions_list"]


async def test_renewed_credentials_are_read_without_a_reload(sites, tmp_path):
    operator = Operator()
    account = Account(operator)
    path = User(account, claims={"exp": int(time.time()) - 60}).creds(tmp_path)
    hub = sites.hub(config=operator.config(account))
    spoke = sites.spoke("thebes", hub, remote=f'credentials: "{path}"', waits=False)
    logged(spoke, "Error trying to connect as leafnode")
    path.unlink()
    logged(spoke, "the remote uses what was read before")
    User(account).creds(tmp_path).rename(path)
    until(lambda: leafs(hub), "the connection")
    assert spoke.stop() == 0


async def test_a_renewed_certificate_and_authority_are_read_without_a_reload(sites, tmp_path):
    def install(**files):
        for name, source in files.items():
            shutil.copy(CERTS / f"{source}.pem", tmp_path / name)

    install(cert="stranger", key="stranger-key", ca="stranger")
    hub = sites.hub(leafnodes=f'tls {{ cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem", '
                              f'ca_file: "{CERTS}/ca.pem", verify: true, timeout: 30 }}')
    spoke = sites.spoke("thebes", hub, waits=False,
                        remote=f'tls {{ cert_file: "{tmp_path}/cert", key_file: "{tmp_path}/key", ca_file: "{tmp_path}/ca", timeout: 30 }}')
    logged(spoke, "TLS handshake error")
    install(ca="ca", cert="client")
    logged(spoke, "the remote uses what was read before")  # the key does not fit
    install(key="client-key")
    until(lambda: leafs(hub), "the connection")
    assert spoke.stop() == 0
