# SPDX-License-Identifier: Apache-2.0
"""The quiet tenant. It has a process of its own, so that it does not wait for the neighbour's Python code.

Operations begin at a fixed rate, whether or not earlier ones have ended. So a stall counts for each operation that it delays.
"""
import asyncio
import contextlib
import dataclasses
import math
import multiprocessing
import multiprocessing.connection
import time
from collections.abc import AsyncIterator, Awaitable, Callable

from .connection import Refused
from .probes import Probe

PATIENCE_SECONDS = 5


@dataclasses.dataclass
class Sample:
    times_ms: list[float]  # infinite for an operation that failed, or took longer than PATIENCE_SECONDS
    lost_connections: int

    @property
    def p99_ms(self) -> float:
        return sorted(self.times_ms)[math.ceil(0.99 * len(self.times_ms)) - 1]

    @property
    def failures(self) -> int:
        return self.times_ms.count(math.inf)


async def time_operation(probe: Probe) -> float:
    began = time.perf_counter()
    try:
        async with asyncio.timeout(PATIENCE_SECONDS):
            await probe.operate()
    except (OSError, Refused):
        return math.inf
    return (time.perf_counter() - began) * 1000


async def take_sample(probe: Probe, seconds: float) -> Sample:
    began, operations = time.monotonic(), []
    for number in range(math.ceil(seconds * probe.per_second)):
        await asyncio.sleep(began + number / probe.per_second - time.monotonic())
        operations.append(asyncio.create_task(time_operation(probe)))
    times_ms = [await operation for operation in operations]
    return Sample(times_ms, sum(connection.is_lost for connection in probe.connections))


def serve(pipe: multiprocessing.connection.Connection, probes: list[Probe]) -> None:
    """Answers each number of seconds from the pipe with a sample of each probe."""
    async def answer() -> None:
        for probe in probes:
            await probe.open()
        pipe.send("connected")
        with contextlib.suppress(EOFError):
            while seconds := await asyncio.to_thread(pipe.recv):
                pipe.send(await asyncio.gather(*(take_sample(probe, seconds) for probe in probes)))

    asyncio.run(answer())


@contextlib.asynccontextmanager
async def quiet_tenant(probes: list[Probe]) -> AsyncIterator[Callable[[float], Awaitable[list[Sample]]]]:
    """Yields a function that measures for some seconds. All its calls use the same connections."""
    async def measure(seconds: float) -> list[Sample]:
        pipe.send(seconds)
        samples: list[Sample] = await asyncio.to_thread(pipe.recv)
        return samples

    pipe, other_end = multiprocessing.Pipe()
    process = multiprocessing.get_context("spawn").Process(target=serve, args=(other_end, probes))
    with other_end:
        process.start()
    try:
        await asyncio.to_thread(pipe.recv)
        yield measure
    finally:
        process.kill()
        process.join()
        pipe.close()
