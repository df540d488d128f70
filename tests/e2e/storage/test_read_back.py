# SPDX-License-Identifier: Apache-2.0
"""The check that ends each benchmark."""
import pytest

from support import read_back
from support.cli_run import good
from support.harness import until
from support.store_bytes import damage_text, read_unpacked

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]


def test_a_benchmark_fails_if_a_message_is_missing_or_unreadable(server, run, monkeypatch):
    monkeypatch.setattr(read_back, "ATTEMPTS", 1)
    good(run("station", "add", "load"))
    good(run("produce", "load", input="".join(f"{'.' * 50}<{n}>\n" for n in range(2500))))
    read_back.read_back(server.port, 2500)
    with pytest.raises(SystemExit, match="have 2,500 messages, but 2,501 were acknowledged"):
        read_back.read_back(server.port, 2501)

    good(run("station", "add", "other"))  # causes a checkpoint, which a stop alone does not
    segment, = until(lambda: [path for path in server.store.rglob("*.seg") if b"<1700>" in read_unpacked(path)], "the checkpoint")
    assert server.stop() == 0
    assert damage_text(segment, b"<1700>")
    with pytest.raises(SystemExit, match="cannot be read back.*load"):
        read_back.read_back(server.start().port)
