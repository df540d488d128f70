# SPDX-License-Identifier: Apache-2.0
"""On an I/O thread every write is pending at first. A client that reads must not be taken for a slow one."""
from collections.abc import Callable

import pytest

from mqtt_wire import port_config

pytestmark = pytest.mark.thebes


def test_qos_0_is_not_dropped_behind_a_write_that_the_kernel_accepts(make_server: Callable, join: Callable) -> None:
    server = make_server(jetstream=True, config="io_threads: 2, max_pending: 8KB, max_payload: 8KB\n" + port_config())
    reader, sender = join(server), join(server)
    reader.subscribe("t", options=0)
    for _ in range(10):
        burst = [f"{number:5000}" for number in range(4)]
        sender.send(b"".join(sender.message("t", payload) for payload in burst))
        assert reader.payloads(sender) == burst
