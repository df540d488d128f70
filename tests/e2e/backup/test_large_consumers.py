# SPDX-License-Identifier: Apache-2.0
"""The archive of a stream with a group that is too large for one entry. queues/test_retry_storm.py has `thebes backup`."""
import pytest

from support.cli_run import good, thebes
from support.retry_storm import QueueClient
from test_restore import PEERS, backup, restore

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.costly]

RETRYING, FINISHED = 36000, 500


def test_thebes_restores_the_retries_and_nats_server_repeats_jobs_instead_of_skipping(make_server, tmp_path):
    origin = make_server(jetstream=True)
    client = QueueClient(origin.port)
    client.request("$JS.API.STREAM.CREATE.mails", {"name": "mails", "subjects": ["mails"]})
    config = {"durable_name": "workers", "ack_policy": "explicit", "max_ack_pending": -1}
    client.request("$JS.API.CONSUMER.CREATE.mails.workers", {"stream_name": "mails", "config": config})
    client.run("mails", FINISHED)
    client.run("mails", RETRYING, b"-NAK 24h", b"e" * 480)
    client.run("mails", FINISHED)
    backup(origin, "mails", tmp_path / "backup")

    def restored_progress(server):
        restore(server, tmp_path / "backup")
        info = QueueClient(server.port).request("$JS.API.CONSUMER.INFO.mails.workers")
        return info["ack_floor"]["stream_seq"], info["num_ack_pending"], info["num_pending"]

    target = make_server(jetstream=True)
    assert restored_progress(target) == (FINISHED, RETRYING, 0)
    assert target.stop() == 0
    good(thebes("check", target.store))
    assert restored_progress(make_server(jetstream=True, binary=PEERS["2.15"])) == (FINISHED, 0, RETRYING + FINISHED)
