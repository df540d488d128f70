# SPDX-License-Identifier: Apache-2.0
"""Servers whose clock a test sets, so that it decides when windows close, and the calls that tests of aggregates share."""
import json
import time
from datetime import UTC, datetime
from decimal import Decimal

from model.sites import NO_ANSWER, PASSWORD, Retry, Site, patiently
from model.views import messages_of, pages_of
from support.harness import free_port

HOUR, DAY = 3600, 86_400
MIDNIGHT = (int(time.time()) // DAY + 1) * DAY
CHUNK = 1000
SALES = {"from": ["orders"], "to": "sales", "group_by": ["payload.shop"], "window": "1h", "select": ["n = count(*)", "total = sum(payload.total)"]}


def stamp(hours):
    return datetime.fromtimestamp(MIDNIGHT + round(hours * HOUR), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def hours_of(text):
    return (datetime.fromisoformat(text).timestamp() - MIDNIGHT) / HOUR


def brief(results):
    """Returns the results of SALES as sorted tuples of hour, key, count and total."""
    return sorted((hours_of(r["window_start"]), r["key"], r["n"], r["total"]) for r in results)


def sale(shop, total=1, **more):
    return {"shop": shop, "total": total, **more}


class Shop(Site):
    def __init__(self, directory, make_server, clock, config):
        super().__init__(directory)
        self.make_server, self.clock, self.config = make_server, clock, config

    def start_node(self, config, jetstream):
        self.leaf_ports.append(free_port())
        leaf = f'leafnodes {{ listen: "127.0.0.1:{self.leaf_ports[-1]}", no_advertise: true, reconnect: "100ms" }}'
        self.nodes.append(self.make_server("--web", "127.0.0.1:-1", config=f"{config}\n{leaf}\n{self.config}", jetstream=jetstream, env=self.clock.env))
        return self.nodes[-1]

    def set_clock(self, hours):
        """Moves the clock of all sites to just after this time."""
        self.clock.shift(int(MIDNIGHT + hours * HOUR - time.time()) + 60)

    async def stations(self, *names, partitions=1):
        for name in names:
            await self.command("station", "add", name, "--partitions", partitions, "--replicas", len(self.nodes), "--max-age", "30d")

    async def ask(self, subject, body):
        return json.loads((await self.request(f"$JS.API.THEBES.FLOW.{subject}", json.dumps(body).encode(), timeout=60)).data)

    async def add_flow(self, name="f", **fields):
        assert "error" not in (answer := await self.ask(f"ADD.{name}", SALES | fields)), answer

    async def change(self, **fields):
        await self.api("THEBES.FLOW.SET.f", fields)

    async def flow(self, is_so=lambda flow: True, name="f"):
        return await self.api_until(f"THEBES.FLOW.INFO.{name}", is_so, "the expected state of the flow")

    async def has_keys(self, count):
        return await self.flow(lambda flow: flow["lag"] == 0 and flow.get("aggregate", {}).get("open_keys") == count)

    async def last_seq(self, stream):
        return (await self.api(f"STREAM.INFO.{stream}"))["state"]["last_seq"]

    async def produce(self, *payloads, stream="orders$1"):
        """Stores each payload once, also during elections."""
        base = await self.last_seq(stream)

        async def send_rest():
            while (done := await self.last_seq(stream) - base) < len(payloads):
                end = min(done + CHUNK, len(payloads))
                try:
                    client = await self.connection()
                    for at in range(done, end):
                        text = payloads[at] if isinstance(payloads[at], bytes) else json.dumps(payloads[at]).encode()
                        send = self.request if at == end - 1 else client.publish
                        await send(f"{stream}.final", text, headers={"Nats-Expected-Last-Sequence": str(base + at)})
                except NO_ANSWER as error:
                    raise Retry(repr(error)) from None
        await patiently(send_rest)

    async def stored(self, target="sales"):
        return [json.loads(m.payload, parse_float=Decimal) for m in await messages_of(self, f"{target}$1")]

    async def results_at(self, hours, name="f", target="sales"):
        """Sets the clock, waits until the flow has written all windows that are due then, and returns what the target has."""
        def is_done(flow):
            next_close = flow.get("aggregate", {}).get("next_close")
            return flow["state"] == "running" and flow["lag"] == 0 and (not next_close or hours_of(next_close) > hours + 0.01)
        self.set_clock(hours)
        for _ in range(2):  # one answer adds up partitions that were asked at different moments
            await self.flow(is_done, name)
        return await self.stored(target)

    async def totals_become(self, wanted):
        async def attempt():
            if (found := {r["key"]: (r["n"], r["total"]) for r in await self.stored()}) != wanted:
                raise Retry(f"the totals are {found}, not {wanted}")
        await patiently(attempt)

    async def reasons(self, count):
        """Returns the reasons of the flow's dead letters by sequence."""
        await self.flow(lambda flow: flow["dead_letters"] == count and flow["lag"] == 0)
        return {row["seq"]: row["reason"] for row in await pages_of(self, "DLS.LIST.orders$1", "dead_letters")}

    async def stop_and_start(self):
        for node in self.nodes:
            node.stop()
        await self.restart(*self.nodes)

    async def follow(self, origin, url=None, *options):
        """Makes this site a copy of another region."""
        url = url or f"nats-leaf://127.0.0.1:{origin.leaf_ports[0]}"
        await self.command("region", "follow", url, *options, "--login", "admin", "--secret-file", "-", input=PASSWORD)
