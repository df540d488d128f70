# SPDX-License-Identifier: Apache-2.0
import pytest

from stan_wire import CLUSTER, Client
from support.harness import is_thebes


@pytest.fixture
def streaming(make_server, tmp_path):
    """streaming(*flags, config=""): starts Thebes, or nats-streaming-server if THEBES_BIN names it and begins with nats-server."""
    def start(*flags, config=""):
        own = "journal { slot_size: 1MB, slot_count: 4 }" if is_thebes() else "debug: false"
        return make_server("-cid", CLUSTER, "-st", "file", "-dir", str(tmp_path / "store"), *flags, config=f"{own}\n{config}")
    return start


@pytest.fixture
def join(connect):
    """join(server, client id, user=None): connects a client. A user's password is its name."""
    async def make(server, client_id, user=None, answers_heartbeats=True, **options):
        return await Client(await connect(server, url=server.url(user, user), **options), client_id).connect(answers_heartbeats)
    return make
