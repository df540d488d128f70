# SPDX-License-Identifier: Apache-2.0
"""The steps of a row. measurement.py calls them in the order in which they stand here."""
import abc
import dataclasses

from .probes import Delivery, Probe
from .servers import Servers, accounts_config


@dataclasses.dataclass
class Outcome:
    text: str  # what the neighbour achieved
    has_acted: bool  # a row whose neighbour did nothing proves nothing, and fails
    miss: str = ""  # a missed target that only this row has


class Neighbour(abc.ABC):
    title: str
    node_count = 1
    runs_on_nats_server = False
    runs_to_its_end = False  # for a fixed amount of work, which a slow machine must not cut short

    def __init__(self, servers: Servers, seconds: float, is_quick: bool) -> None:
        self.servers, self.seconds, self.is_quick = servers, seconds, is_quick
        self.stored = 0  # messages that the account `noisy` must have at the end, beside those of the probes

    def size(self, full: int) -> int:
        return full // 10 if self.is_quick else full

    def config(self) -> str:
        return accounts_config()

    async def prepare(self) -> list[Probe]:
        """Sets up what does not disturb anybody, and returns the quiet tenant's operations. Their idle times are measured next."""
        return [Delivery(self.servers.port)]

    async def start(self) -> None:  # noqa: B027
        """Does what must be complete before the second measurement."""

    async def run(self) -> None:  # noqa: B027
        """Runs beside the second measurement, and is cancelled at its end unless `runs_to_its_end` is set."""

    @abc.abstractmethod
    async def finish(self) -> Outcome:
        """Also removes the row's quota, so that the streams can be read back."""
