# SPDX-License-Identifier: Apache-2.0
"""default_js_domain: clients that name no domain use the JetStream behind a leaf connection."""
import nats
import pytest

from support.cli_run import thebes
from support.harness import nth_seq
from support.jwt_tools import Account, Operator, Raw, User
from support.leaf_sites import PAIRS, settle

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def account(more="", default=None):
    text = f'accounts {{ A {{ users: [{{ user: a, password: p }}], {more} }} }}\nno_auth_user: a\n'
    return text if default is None else text + f'default_js_domain {{ A: "{default}" }}\n'


@pytest.mark.parametrize("hub_kind, spoke_kind", PAIRS)
@pytest.mark.parametrize("default, spoke_domain", [("hub", None), ("hub", "spoke"), ("", None)])
async def test_streams_and_buckets_of_the_hub_need_no_domain(sites, connect, hub_kind, spoke_kind, default, spoke_domain):
    hub = sites.hub(hub_kind, domain="hub", config=account("jetstream: enabled", None if default else ""))
    spoke = sites.spoke(spoke_kind, hub, "a:p@", "account: A", domain=spoke_domain, config=account(default=default))
    near, far = await connect(spoke), await connect(hub)
    await far.jetstream(timeout=60).add_stream(name="S", subjects=["s"])
    await far.jetstream(timeout=60).create_key_value(bucket="B")
    await settle(near, far)
    js = near.jetstream(timeout=60)
    await js.publish("s", b"job")
    (message,) = await (await js.pull_subscribe("s", "C")).fetch(1, timeout=60)
    await message.ack_sync(timeout=60)
    bucket = await js.key_value("B")
    await bucket.put("k", b"v")
    assert (await bucket.get("k")).value == b"v"
    floor = (await far.jetstream(timeout=60).consumer_info("S", "C")).ack_floor.stream_seq
    assert floor == (nth_seq(1) if hub_kind == "thebes" else 1)


async def test_requests_without_a_domain_cross_only_if_the_hub_agrees(sites, connect):
    hub = sites.hub(domain="hub", config=account("jetstream: enabled"))
    near = await connect(sites.spoke("thebes", hub, "a:p@", "account: A", config=account(default="")))
    await settle(near, await connect(hub))
    with pytest.raises(nats.errors.NoRespondersError):
        await near.request("$JS.API.INFO", timeout=60)


def test_the_account_of_a_jwt_gets_its_default_domain(make_server):
    operator = Operator()
    tenant = Account(operator)
    server = make_server(config=operator.config(tenant) + f'\ndefault_js_domain {{ {tenant.public}: hub }}')
    with Raw(server, User(tenant)) as client:
        client.sync("SUB $JS.hub.API.> 9\r\nPUB $JS.API.INFO 0\r\n\r\n")
        assert client.messages == [("$JS.hub.API.INFO", None, "")]


@pytest.mark.parametrize("text, error", [
    (account() + "default_js_domain { B: hub }", "there is no such account"),
    (account("jetstream: enabled", "hub"), "the account has JetStream here"),
    (account(default="a.b"), "without dots"),
    (account(default="hub") + "system_account: A", "the system account cannot have one")])
def test_a_wrong_default_domain_is_refused(tmp_path, text, error):
    (tmp_path / "f.conf").write_text(text)
    code, out, said = thebes("server", "-t", "-c", str(tmp_path / "f.conf"))
    assert code == 1 and error in out + said
