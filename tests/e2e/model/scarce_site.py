# SPDX-License-Identifier: Apache-2.0
"""The servers of the search `scarce`: default settings, a limit of memory and a volume for each."""
import asyncio
import collections
import contextlib
import json

from functions.function_bed import enabled
from model.age_sites import OldServer, OldSite
from model.devices import in_thread
from model.sites import PASSWORD
from support.harness import free_port
from support.memory_group import MIB
from support.pipeline import Pipeline
from support.replicas import wipe
from support.small_disk import Volume

VOLUME_BYTES = 4096 * MIB
LIMITS = {10023: "memory", 10047: "disk"}


class ScarceServer(OldServer):
    start_seconds = 900  # as the chart's startup probe: a state store that exceeds the page cache is read page by page

    def __init__(self, directory, config, jetstream):
        self.volume, self.is_wanted = Volume(directory / "volume", VOLUME_BYTES), False
        super().__init__(directory, "-js", "-sd", str(self.volume.path / "store"), config=f"{config}\n{enabled()}")
        self.store = self.volume.path / "store"

    def start(self):
        super().start()
        self.is_wanted = True
        return self

    def kill(self):
        self.is_wanted = False
        super().kill()

    def stop(self):
        self.is_wanted = False
        return super().stop()


class ScarceSite(OldSite):
    server_class = ScarceServer

    def __init__(self, directory, count):
        super().__init__(directory, count, free_port)
        self.refusals = collections.Counter()  # by the code and the text of the error

    async def end(self):
        await super().end()
        for node in self.nodes:
            node.volume.close()

    async def wipe(self, node):
        await self.stop(node)
        await asyncio.to_thread(wipe, node)

    def failures(self):
        yield from self.kills()
        for node in self.nodes:
            if node.is_wanted and not node.is_running():
                yield f"the server of {node.log_path} has exited with {node.process.returncode}"

    async def call(self, use, index=None):
        """Makes one attempt to run use(pipeline) on a new connection."""
        def attempt():
            port, login = self.nodes[self.entry if index is None else index].port, {"user": "admin", "pass": PASSWORD}
            with contextlib.closing(Pipeline(port, login)) as pipeline:
                return use(pipeline)
        return await in_thread(attempt)

    async def publish(self, messages, index=None):
        """Makes one attempt. Returns for each message its sequence, the name of the limit that refused it, or None."""
        def outcome(answer):
            ack = json.loads(answer) if answer else {}
            if error := ack.get("error"):
                self.refusals[error.get("err_code"), error["description"]] += 1
                return LIMITS.get(error.get("err_code"))
            return ack.get("seq")
        return [outcome(answer) for answer in await self.call(lambda pipeline: pipeline.ask_all(messages), index)]
