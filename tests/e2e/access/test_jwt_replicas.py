# SPDX-License-Identifier: Apache-2.0
"""The storage limit in an account's JWT counts every replica, and the limit of a tier counts one."""
import pytest

from support.harness import until
from support.jwt_tools import JETSTREAM, Account, Operator, Raw, User
from support.replicas import Nodes


@pytest.mark.thebes
def test_three_replicas_use_three_times_the_bytes(make_server):
    operator, limits = Operator(), {**JETSTREAM, "disk_storage": 90_000}
    plain, tiered = Account(operator, "plain", limits), Account(operator, "tiered", {"tiered_limits": {"R3": limits}})
    nodes = Nodes(make_server, config=operator.config(plain, tiered)).start()
    for account, fitting in [(plain, 2), (tiered, 8)]:
        with Raw(nodes[0], User(account)) as user:
            def create(user=user, **more):
                return user.request("$JS.API.STREAM.CREATE.S", {"name": "S", "num_replicas": 3, **more})

            assert create(max_bytes=(fitting + 2) * 10_000)["error"]["err_code"] == 10047
            until(lambda: "error" not in create(), "the stream")
            answers = [user.request("S", "x" * 10_000) for _ in range(fitting + 1)]
            assert [answer["seq"] for answer in answers] == [*range(1, fitting + 1), 0] and answers[-1]["error"]["err_code"] == 10002
