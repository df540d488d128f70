# SPDX-License-Identifier: Apache-2.0
"""Hooks for test_web_openapi.py; they run inside schemathesis. Most generated requests get names that exist, and none waits long."""
import random

import schemathesis

NAMES = {"station": ["orders", "parts", "parts$2", "checked"], "group": ["workers"], "schema": ["order"], "seq": [1, 2], "id": [1], "user": ["bob"],
         "bucket": ["settings"], "key": ["a"], "store": ["files"], "name": ["a"], "alert": ["local"], "subject": ["echo", "orders$1.final"],
         "target": ["parts"], "queue": ["mails"]}
choices = random.Random(1)


def use_names(values, keys):
    for key in keys:
        if key in values and choices.random() < 0.85:
            values[key] = choices.choice(NAMES[key])


@schemathesis.hook
def before_call(ctx, case, kwargs):
    use_names(case.path_parameters or {}, NAMES)
    if isinstance(case.body, list) and (case.path_parameters or {}).get("station") == "checked":
        case.body = case.body[:20]  # with a schema, the gateway syncs each message before it sends the next
    if not isinstance(case.body, dict):
        return
    use_names(case.body, ("station", "schema", "group", "target"))
    for key, small in (("wait", 1000), ("batch_max_wait_time_ms", 1), ("partitions", 2)):
        if key in case.body:
            case.body[key] = small
    if case.path.endswith("/consume/batch"):
        case.body.setdefault("batch_max_wait_time_ms", 1)


@schemathesis.check
def no_server_error(ctx, response, case):
    """Two answers are right although they are 5xx: a request that nobody serves, and a size that the disk cannot reserve."""
    is_unserved = case.path.endswith("/request") and response.status_code in (503, 504)
    is_too_large = response.status_code == 507 and isinstance(case.body, dict) and "max_bytes" in case.body
    assert response.status_code < 500 or is_unserved or is_too_large, f"status {response.status_code}"
