# SPDX-License-Identifier: Apache-2.0
"""A hub, and a spoke that is played by the test and ignores what it is told. Also what operators see of leaf connections."""
import json
import socket
import subprocess
import urllib.request

import pytest

from support.harness import free_port, until
from support.leaf_sites import drain, leafs, logged, page, reconfigure, settle

pytestmark = pytest.mark.thebes
ACCOUNTS = """system_account: SYS
accounts {
    A { jetstream: enabled, users: [{ user: a, password: a }, { user: all, password: all },
        { user: writer, password: writer, permissions: { write_stations: ["drop"] } },
        { user: few, password: few, permissions: { publish: ["up.>"], subscribe: { allow: ["down.>"], deny: ["down.secret"] } } }] }
    SYS { users: [{ user: sys, password: sys }] }
}"""


class Spoke:
    def __init__(self, hub, user=None):
        self.socket = socket.create_connection(("127.0.0.1", hub.leaf_port), timeout=30)
        self.input = self.socket.makefile("rb")
        self.input.readline()
        if user:
            self.send("CONNECT " + json.dumps({"name": user, "cluster": user, "user": user, "pass": user, "headers": True}))
            self.greeting = self.sync()

    def send(self, *lines):
        self.socket.sendall("".join(f"{line}\r\n" for line in lines).encode())

    def sync(self):
        """Returns the lines before the answer to a PING."""
        self.send("PING")
        lines = []
        while (line := self.input.readline().decode()) not in ("PONG\r\n", ""):
            lines.append(line.strip())
        return [line for line in lines if line not in ("PING", "")]

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.input.close()
        self.socket.close()


async def test_a_spoke_has_the_permissions_of_its_login(sites, connect):
    hub = sites.hub(config=ACCOUNTS, domain="hub")
    client = await connect(hub, user="a", password="a")
    everything = await client.subscribe(">")
    await client.subscribe("private.inbox")
    await client.flush()
    with Spoke(hub, "few") as spoke:
        assert [line for line in spoke.greeting if line.startswith("LS+") and "$LDS." not in line] == ["LS+ >"]
        spoke.send("LS+ >", "LS+ down.secret q 1", "LMSG other 0", "", "LMSG $JS.hub.API.INFO down.r 0", "", "LMSG up.a 0", "")
        assert spoke.sync() == []
        for subject in ("other", "down.secret", "down.a"):
            await client.publish(subject)
        await client.flush()
        assert spoke.sync() == ["LMSG down.a 0"]
    assert [m.subject for m in await drain(everything)] == ["up.a", "other", "down.secret", "down.a"]


async def test_a_spoke_cannot_claim_the_acks_of_a_consumer_that_it_may_not_reach(sites, connect, tmp_path):
    hub = sites.hub(config=f'jetstream {{ store_dir: "{tmp_path}/store" }}\n{ACCOUNTS}')  # without a domain
    client = await connect(hub, user="a", password="a")
    js = client.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"])
    await js.publish("s", b"job")
    job, = await (await js.pull_subscribe("s", "w")).fetch(1, timeout=30)
    with Spoke(hub, "all") as spoke:
        spoke.send("LS+ _GR_.acks.return.$JS.ACK.S.w.>", f"LMSG {job.reply} 4", "+ACK")
        spoke.sync()
    assert (await js.consumer_info("S", "w")).num_ack_pending == 1


async def test_a_spoke_with_rights_on_stations_receives_only_its_own_inboxes(sites, connect):
    hub = sites.hub(config=ACCOUNTS, domain="hub")
    client = await connect(hub, user="a", password="a")
    with Spoke(hub, "writer") as spoke:
        spoke.send("LS+ >", "LS+ _INBOX.>", "LS+ *.*.*", "LS+ _INBOX.* q 1", "LS+ _INBOX.own.*")
        spoke.sync()
        for subject in ("_INBOX.other", "_INBOX.other.1", "_INBOX.own.1"):
            await client.publish(subject)
        await client.flush()
        assert spoke.sync() == ["LMSG _INBOX.own.1 0"]


async def test_a_spoke_reaches_no_reserved_subject_and_no_consumer_that_did_not_deliver_to_it(sites, connect):
    hub = sites.hub(config=ACCOUNTS, domain="hub")
    client = await connect(hub, user="a", password="a")
    js = client.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"])
    await js.publish("s")
    [pending] = await (await js.pull_subscribe("s", "c")).fetch(1, timeout=30)
    everything = await client.subscribe(">")
    await client.flush()
    user = json.dumps({"name": "intruder", "password": "intruder-password"})
    forged = "NATS/1.0\r\nNats-Request-Info: {}\r\nKept: 1\r\n\r\n"
    with Spoke(hub, "all") as spoke:
        assert not [line for line in spoke.greeting if any(word in line for word in ("LS+ $JS.API", "$JS.ACK", "_GR_"))]
        spoke.send("LS+ r", "LS+ _GR_.>", "LS+ $JS.API.>", "LS+ x _sys_ 1")
        for subject in ("$JS.API.STREAM.DELETE.S", "_GR_.report.self.varz", "$NRG.x", "$KV.b.k"):
            spoke.send(f"LMSG {subject} r 0", "")
        spoke.send(f"LMSG $JS.hub.API.USER.ADD r {len(user)}", user, "LMSG x $JS.API.STREAM.DELETE.S 0", "",
                   f"LMSG delivery $JS.ACK.1.2.3.4.5.6.7@$JS.API.USER.ADD {len(user)}", user, f"LMSG {pending.reply} 0", "",
                   f"HMSG last {len(forged)} {len(forged)}", forged)
        assert spoke.sync() == []
        assert leafs(hub, "?subs=true")[0]["subscriptions_list"] == ["r"]
    await client.flush()
    assert [(m.subject, m.headers) for m in await drain(everything)] == [("$JS.API.USER.ADD", None), (pending.reply, None), ("last", {"Kept": "1"})]
    assert (await js.consumer_info("S", "c")).num_ack_pending == 1
    assert b"intruder" not in (await client.request("$JS.API.USER.LIST", timeout=30)).data


def test_input_before_the_login_is_limited(sites):
    config = ACCOUNTS.replace("jetstream: enabled,", "")
    hub = sites.hub(leafnodes='authorization { timeout: 60 }\nmin_version: "2.10.0"', config=config)
    for lines, error in [(["LS+ >"], "Authorization Violation"), (["LMSG a 999999999"], "Authorization Violation"), (["CONNECT {"], "invalid CONNECT"),
                         (["CONNECT " + "x" * 20_000], "maximum control line exceeded"),
                         (['CONNECT {"user":"a","pass":"b"}'], "Authorization Violation"), (['CONNECT {"lang":"go"}'], "attempted to connect to leaf node port"),
                         (['CONNECT {"user":"a","pass":"a","version":"2.9.25"}'], 'connection rejected since minimum version required is "2.10.0"')]:
        with Spoke(hub) as spoke:
            spoke.send(*lines)
            assert spoke.input.read().decode() == f"-ERR '{error}'\r\n"

    reconfigure(hub, 'authorization { timeout: 0.1 }\nmin_version: "2.10.0"', config)
    with Spoke(hub) as silent:
        assert silent.input.read() == b"-ERR 'Authentication Timeout'\r\n"
    assert hub.stop() == 0


async def test_a_spoke_that_does_not_read_is_closed_and_one_that_is_silent_too(sites, connect):
    hub = sites.hub(config="max_pending: 2MB")
    client = await connect(hub)
    with Spoke(hub, "slow") as slow:
        slow.send("LS+ data")
        slow.sync()
        for _ in range(200):
            if "Slow Consumer" not in hub.log_text():
                await client.publish("data", b"x" * 500_000)
                await client.flush()
        until(lambda: not leafs(hub), "the end of the slow spoke")

    reconfigure(hub, config='max_pending: 2MB\nping_interval: "100ms"')
    with Spoke(hub, "silent"):
        until(lambda: not leafs(hub), "the end of the silent spoke")
    varz = page(hub, "/varz")
    assert (varz["slow_consumer_stats"]["leafs"], varz["stale_connection_stats"]["leafs"]) == (1, 1)


async def test_operators_see_connections_events_and_remotes_that_are_down(sites, connect):
    hub = sites.hub(config=ACCOUNTS, domain="hub")
    system, client = await connect(hub, user="sys", password="sys"), await connect(hub, user="a", password="a")
    events = await system.subscribe("$SYS.ACCOUNT.A.*")
    await system.flush()
    nowhere = free_port()
    spoke = sites.start("thebes", "spoke", f"""remotes: [{{ url: "nats://all:all@127.0.0.1:{hub.leaf_port}" }},
        {{ url: "nats://sys:sys@127.0.0.1:{hub.leaf_port}", account: "$SYS" }}, {{ url: "nats://u:hidden@127.0.0.1:{nowhere}" }}]""")
    event = json.loads((await events.next_msg(30)).data)
    assert (event["client"]["kind"], event["client"]["name"], event["client"]["user"]) == ("Leafnode", "spoke", "all")
    await settle(await connect(spoke), client)
    only_hub = b'{"server_name": "hub"}'  # the spoke shares the system account, and would answer too
    answer = json.loads((await system.request("$SYS.REQ.ACCOUNT.A.LEAFZ", only_hub, timeout=30)).data)["data"]
    assert [(leaf["name"], leaf["in_msgs"] > 0) for leaf in answer["leafs"]] == [("spoke", True)]

    def listed(user, *flags):
        return subprocess.run([hub.binary, "leaf", "ls", "--server", hub.url(user, user), *flags], capture_output=True, text=True, timeout=60)

    assert listed("a").stdout.splitlines()[1].split()[:3] == ["hub", "spoke", "spoke"]
    assert [(leaf["node"], leaf["account"]) for leaf in json.loads(listed("a", "--json").stdout)["leafs"]] == [("hub", "A")]
    assert listed("few", "--timeout", "1s").returncode != 0

    subject = f"$SYS.REQ.SERVER.{spoke.info()['server_id']}.VARZ"
    until(lambda: any(subject.replace("VARZ", "*") in leaf["subscriptions_list"] for leaf in leafs(hub, "?subs=true&acc=SYS")), "the system account")
    varz = (await system.request(subject, timeout=30)).data
    assert json.loads(varz)["data"]["leafnodes"] == 2 and b"hidden" not in varz
    logged(spoke, f"127.0.0.1:{nowhere}")
    assert f"has no leaf connection for account $G to 127.0.0.1:{nowhere}" in json.dumps(page(spoke, "/doctor"))
    with urllib.request.urlopen(spoke.monitoring + "/metrics", timeout=30) as metrics:
        assert [line.split()[-1] for line in metrics.read().decode().splitlines() if line.startswith("thebes_leaf_remotes_down")] == ["1"]
    assert spoke.stop() == 0
    while (event := json.loads((await events.next_msg(30)).data))["client"]["kind"] != "Leafnode":
        pass
    assert (event["client"]["name"], event["reason"]) == ("spoke", "Client Closed")
