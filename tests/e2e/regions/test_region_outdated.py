# SPDX-License-Identifier: Apache-2.0
"""Copying from and to a region that is too old. The link removes the marks of a supported region from what one side sends."""
import asyncio
import re

import pytest

from support.cli_run import good
from support.region_sites import OUTDATED, SlowLink, become_equal, expect_outdated_finding, messages_of

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

VERSION = rb'"thebes":"\d+\.\d+', b'"thebes":"0.5'
DESCRIPTION = rb'"last_deleted"', b'"last_dropped"'
CHUNK = rb"(?<=\r\nC)[\x04-\x07](?=\0{7})", b"\x02"
READ = rb"(?s)(?<=\r\nQ.{17})\x0e(?=\0{6})", b"\x02"
FENCE = rb'"has_checked_groups"', b'"has_skipped_groups"'


class AgingLink(SlowLink):
    """Replaces the patterns in `changes` in the bytes that it carries."""
    changes = ()

    async def carry(self, reader, writer, is_counted):
        write = writer.write

        def write_changed(data):
            for pattern, replacement in self.changes:
                data = re.sub(pattern, replacement, data)
            write(data)
        writer.write = write_changed
        await super().carry(reader, writer, is_counted)

    def change(self, *changes):
        """The next connection has these changes."""
        self.changes = changes
        for carrier in self.carriers:
            carrier.cancel()


def has_paused_streams(status):
    return sum(OUTDATED in row.get("trouble", "") for row in status["streams"]) == 2


@pytest.fixture
async def link(east, west):
    made = await AgingLink(east).open()
    for name in ("kept", "deleted"):
        await east.add(name)
        await east.send(f"{name}.a", "first")
    await west.follow(made)
    await become_equal(west, east, "kept", "deleted")
    yield made
    made.close()


@pytest.mark.parametrize("change", [VERSION, DESCRIPTION, CHUNK], ids=["version", "description", "chunk"])
async def test_a_copy_of_an_outdated_origin_deletes_nothing_and_continues_after_the_upgrade(east, west, link, change):
    link.change(change)
    if change == CHUNK:
        await west.status(has_paused_streams)
    await west.status(lambda s: OUTDATED in s.get("switch_refusal", ""))
    await expect_outdated_finding(west)
    await east.do("STREAM.DELETE.deleted")

    code, _, error = await asyncio.to_thread(west.run, "region", "promote")
    assert code == 1 and OUTDATED in error and "--force" in error
    assert (await east.status())["writable"]
    assert len(await messages_of(west.nc, "deleted")) == 1

    await east.send("kept.a", "second")
    link.change()
    await become_equal(west, east, "kept", "deleted")
    assert "nothing is missing" in good(await asyncio.to_thread(west.run, "region", "promote", "--planned"))


async def test_a_forced_switch_fences_an_outdated_origin(east, west, link):
    link.change(VERSION, CHUNK)
    await west.status(has_paused_streams)
    await east.send("kept.a", "second")

    await west.promote(force=True)
    await east.status(lambda s: s["role"] == "fenced")
    assert len(await messages_of(west.nc, "kept")) == 1


async def test_an_outdated_copy_gets_no_messages(east, west, link):
    link.change(READ)
    await west.status(has_paused_streams)
    await expect_outdated_finding(east)
    await east.send("kept.a", "second")
    assert len(await messages_of(west.nc, "kept")) == 1

    link.change()
    await become_equal(west, east, "kept")


async def test_only_a_forced_switch_of_an_outdated_copy_fences_the_origin(east, west, link):
    link.change(FENCE)
    await west.do("THEBES.REGION.PROMOTE", {"planned": True})
    await expect_outdated_finding(east)
    assert (await east.status())["writable"]

    await west.promote(force=True)
    await east.status(lambda s: s["role"] == "fenced")
