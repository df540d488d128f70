# SPDX-License-Identifier: Apache-2.0
"""Waits for a flow."""
from support.harness import until


def await_drained(info):
    """Returns the first result of info() in which the flow runs and has no lag.

    The lag alone proves nothing: it is also 0 while the flow is starting, or its leader does not answer in time."""
    def drained():
        flow = info()
        return flow["state"] == "running" and flow["lag"] == 0 and flow

    return until(drained, "the end of the flow's backlog", pause=0.05)
