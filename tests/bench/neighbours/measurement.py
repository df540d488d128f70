# SPDX-License-Identifier: Apache-2.0
"""Measures the quiet tenant on new servers: first idle, then beside one neighbour."""
import asyncio
import contextlib
import dataclasses
from pathlib import Path

from support.read_back import read_back

from .connection import PASSWORD
from .neighbour import Neighbour, Outcome
from .probes import Probe
from .quiet import Sample, quiet_tenant
from .servers import Servers

SETUP_SECONDS_MAX = 120  # for everything but the two measurements


@dataclasses.dataclass
class Result:
    probes: list[Probe]
    idle: list[Sample]  # one for each probe
    beside: list[Sample]
    anonymous_mib: float  # the peaks of the largest node
    resident_mib: float
    outcome: Outcome


async def read_streams_back(neighbour: Neighbour, result: Result) -> None:
    expected = {"quiet": 0, "noisy": neighbour.stored}
    for probe, *samples in zip(result.probes, result.idle, result.beside):
        if probe.stores:
            expected["quiet" if probe.user == "quiet" else "noisy"] += sum(len(sample.times_ms) - sample.failures for sample in samples)
    for user, count in expected.items():
        await asyncio.to_thread(read_back, neighbour.servers.port, count, {"user": user, "pass": PASSWORD})


async def measure(kind: type[Neighbour], binary: Path, directory: Path, seconds: float, is_quick: bool) -> Result:
    with contextlib.ExitStack() as stack:
        servers = Servers(stack, binary, directory)
        neighbour = kind(servers, seconds, is_quick)
        servers.start(neighbour.config(), kind.node_count)
        async with asyncio.timeout(2 * seconds + SETUP_SECONDS_MAX):
            probes = await neighbour.prepare()
            async with quiet_tenant(probes) as sample_for, asyncio.TaskGroup() as group:
                idle = await sample_for(seconds / 2)
                await neighbour.start()
                noise, watch = group.create_task(neighbour.run()), group.create_task(servers.watch_memory())
                beside = await sample_for(seconds)
                if neighbour.runs_to_its_end:
                    await noise
                noise.cancel()
                watch.cancel()
            result = Result(probes, idle, beside, servers.anonymous_mib_max, servers.memory_mib("VmHWM"), await neighbour.finish())
            servers.close_connections()
            if not all(node.is_running() for node in servers.nodes):
                raise RuntimeError("a server has ended:\n" + "\n".join(node.log_text()[-2000:] for node in servers.nodes))
            await read_streams_back(neighbour, result)
            return result
