# SPDX-License-Identifier: Apache-2.0
"""Damages one file of a store, while the server is stopped or running, and starts the server twice. Messages outside of the damage must be
served, nothing may be deleted, and clients, operators and monitoring must be informed exactly of the loss (see the list in damage_case.py).

Each test damages one kind of file in one way, in two copies of the same store: one that no server uses, and one under a running server.

    THEBES_DAMAGE_SEED=n   other places in the files (default 1)
    THEBES_DAMAGE_TIMES=n  repeats every case with the following seeds (default 1; 8 with THEBES_TEST_FULL)

A failure prints its seed. The damaged store remains in pytest's directory.
"""
import asyncio
import os
import shutil

import pytest

from support import damage_store
from support.damage import DAMAGES
from support.damage_case import Case
from support.harness import Server

pytestmark = [pytest.mark.costly, pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.damage,
              pytest.mark.store_files]

SEED = int(os.environ.get("THEBES_DAMAGE_SEED", 1))
TIMES = int(os.environ.get("THEBES_DAMAGE_TIMES", 8 if "THEBES_TEST_FULL" in os.environ else 1))

KINDS = ["identity", "state", "poison", "index", "catalogue", "segment-sealed", "segment-growing", "journal-newest", "journal-needed",
         "journal-checkpointed", "other"]
# Without the bulk, each kind of file gets one of the five damages, in turns.
CASES = [pytest.param(kind, how, marks=[] if (h - k) % len(DAMAGES) == 0 else [pytest.mark.bulk])
         for k, kind in enumerate(KINDS) for h, how in enumerate(DAMAGES)] + [("lock", "deleted"), ("directory", "deleted")]


@pytest.fixture(scope="session")
def store(tmp_path_factory):
    """The store that all cases copy, in the state after a kill, and its content."""
    directory = tmp_path_factory.mktemp("store")
    server = Server(directory, jetstream=True, config=damage_store.CONFIG).start()
    try:
        content = asyncio.run(damage_store.build(server))
    finally:
        server.kill()
    yield server.store, content
    shutil.rmtree(directory)


@pytest.fixture(scope="session")
def store_before_checkpoint(store, tmp_path_factory):
    """The same store, killed while a full slot of the journal was not copied to segments yet."""
    directory, content = tmp_path_factory.mktemp("store"), store[1].copy()
    server = Server(directory, jetstream=True, config=damage_store.CONFIG)
    shutil.copytree(store[0], server.store)
    server.start()
    try:
        asyncio.run(damage_store.fill_a_slot_without_checkpoint(server, content))
    finally:
        server.kill()
    yield server.store, content
    shutil.rmtree(directory)


@pytest.mark.parametrize("seed", range(SEED, SEED + TIMES))
@pytest.mark.parametrize("kind, how", CASES, ids=lambda part: part)
async def test_damage(store, store_before_checkpoint, tmp_path, kind, how, seed):
    base = store_before_checkpoint if kind == "journal-needed" else store
    cases = [Case(*base, tmp_path / when, kind, how, when, seed) for when in ("stopped", "running")]
    was_damaged = await asyncio.gather(*(case.run() for case in cases))
    assert any(was_damaged), f"the store has no {kind}"
    found = [f"{case.damage} while {case.when}: {what}: {details}" for case in cases for what, details in case.problems]
    assert not found, "\n".join([f"THEBES_DAMAGE_SEED={seed}", *found])


async def test_no_damage(store, tmp_path):
    """An intact store has no problems in the same checks."""
    case = Case(*store, tmp_path / "whole", "none", "none", "stopped", SEED)
    await case.run()
    assert not case.problems
