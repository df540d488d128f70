# SPDX-License-Identifier: Apache-2.0
"""A neighbour that takes space: an account that was removed with its station."""
from .connection import PASSWORD
from .neighbour import Neighbour, Outcome
from .probes import Probe, StoredPublish

VIEWS = ("cluster accounts", "account ls", "doctor")


class RemovedAccount(Neighbour):
    title = "a removed account has reserved 80 of the server's 100 MiB"

    def config(self) -> str:
        return super().config() + "jetstream { max_file_store: 100MiB }\n"

    async def prepare(self) -> list[Probe]:
        await self.servers.add_stream("quiet", "orders")
        return [StoredPublish(self.servers.port)]

    async def start(self) -> None:
        await self.servers.command("account add departed")
        await self.servers.command("user add ann --account departed --management", text=f"{PASSWORD}\n")
        await self.servers.add_stream("ann", "logs", max_bytes=80 << 20)
        connection = await self.servers.connect("ann")
        await connection.store(["logs.line"] * self.size(1000), b"x" * 5000)
        self.held_bytes = (await connection.request("$JS.API.STREAM.INFO.logs"))["state"]["bytes"]
        await self.servers.command("account rm departed -y")

    async def finish(self) -> Outcome:
        """The server may keep the space, if the operator can find out who has it."""
        can_reserve = (await self.servers.command("station add large --retention bytes --max-bytes 50MiB", "quiet", check=False)).returncode == 0
        views = [view for view in VIEWS if "departed" in (await self.servers.command(view, check=False)).stdout]
        text = (f"{self.held_bytes / 1e6:.1f} MB left behind; named by: {', '.join(views) or 'no view'}; "
                f"the quiet tenant {'gets' if can_reserve else 'is refused'} a station of 50 MiB")
        return Outcome(text, self.held_bytes > 0, "" if views or can_reserve else "no view names the account that holds the space")
