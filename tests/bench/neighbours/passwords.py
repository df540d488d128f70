# SPDX-License-Identifier: Apache-2.0
"""A neighbour that takes the time of password checks: devices that still have the old password."""
import asyncio
import ctypes
import functools
import math

from .connection import PASSWORD, connect
from .neighbour import Neighbour, Outcome
from .probes import Login, Probe
from .servers import accounts_config

PATIENCE_SECONDS = REST_SECONDS = 2  # the defaults of client libraries


@functools.cache
def bcrypt_hash(number: int) -> str:
    """Returns a hash of PASSWORD with the cost of stored users. Each number has its own salt."""
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    return str(crypt(PASSWORD.encode(), b"$2a$10$%021d." % number).decode())


class OldPassword(Neighbour):
    title = "600 devices try an old bcrypt password; one quiet user logs in again and again"
    runs_on_nats_server = True

    def quiet_users(self) -> list[str]:
        return ["ann"]

    def config(self) -> str:
        users = ", ".join(f'{{ user: {name}, password: "{bcrypt_hash(number)}" }}' for number, name in enumerate(self.quiet_users(), 1))
        return accounts_config(users, f'{{ user: device, password: "{bcrypt_hash(0)}" }}')

    async def prepare(self) -> list[Probe]:
        self.refused = self.unanswered = self.admitted = 0
        return [Login(self.servers.port, self.quiet_users())]

    async def run_device(self, delay: float) -> None:
        await asyncio.sleep(delay)
        while True:
            try:
                async with asyncio.timeout(PATIENCE_SECONDS):
                    (await connect(self.servers.port, "device", "the old password")).close()
                self.admitted += 1
            except TimeoutError:
                self.unanswered += 1
            except ConnectionError:
                self.refused += 1
            await asyncio.sleep(REST_SECONDS)

    async def run(self) -> None:
        count = self.size(600)
        await asyncio.gather(*(self.run_device(number / count * (PATIENCE_SECONDS + REST_SECONDS)) for number in range(count)))

    async def finish(self) -> Outcome:
        return Outcome(f"{self.refused:,} attempts refused, {self.unanswered:,} given up after {PATIENCE_SECONDS} s", self.refused + self.unanswered > 0,
                       "a wrong password was accepted" if self.admitted else "")


class OldPasswordBesideFirstLogins(OldPassword):
    """A server that remembers verified passwords still has to hash each of these."""

    title = "600 devices try an old bcrypt password; each quiet user logs in for the first time"

    def quiet_users(self) -> list[str]:
        return [f"user{number}" for number in range(1 + 2 * math.ceil(self.seconds * Login.per_second))]
