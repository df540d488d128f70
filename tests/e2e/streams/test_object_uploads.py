# SPDX-License-Identifier: Apache-2.0
"""An upload that has lost chunks, as it does when the leader changes, leaves the previous version of its object."""
import base64
import json

import pytest
from nats.js.errors import APIError

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def test_a_description_replaces_an_object_only_with_all_its_chunks(server, connect):
    js = (await connect(server)).jetstream(timeout=60)
    store = await js.create_object_store("files")
    await store.put("report", b"old")
    subject = "$O.files.M." + base64.urlsafe_b64encode(b"report").decode()
    description = json.dumps({"name": "report", "bucket": "files", "nuid": "NEW", "size": 2, "chunks": 2}).encode()

    await js.publish("$O.files.C.NEW", b"a")
    with pytest.raises(APIError, match="only 1 of the object's 2 chunks"):
        await js.publish(subject, description, headers={"Nats-Rollup": "sub"})
    assert (await store.get("report")).data == b"old"

    await js.publish("$O.files.C.NEW", b"b")
    await js.publish(subject, description, headers={"Nats-Rollup": "sub"})
    assert (await store.get_info("report")).nuid == "NEW"
    await store.delete("report")
