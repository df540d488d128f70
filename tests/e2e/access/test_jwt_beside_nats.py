# SPDX-License-Identifier: Apache-2.0
"""The same random accounts and users on Thebes and on nats-server 2.15: nobody gets more here than there.

THEBES_SEED selects other cases."""
import os
import random
import time

import pytest

from support.differences import intended
from support.harness import BUILD
from support.jwt_tools import UNLIMITED, Account, Key, Operator, Raw, User, claims_of

PATTERNS = ["a", "b", "a.*", "a.>", "*.b", ">", "*", "a.b", "ann.>", "red.x"]
TEMPLATES = ["{{name()}}.>", "{{tag(team)}}.x", "{{ account-name() }}.*", "{{account-tag(zone)}}.{{tag(team)}}", "{{tag(none)}}", "{{bad()}}"]
SUBJECTS = ["a", "b", "a.b", "a.b.c", "b.b", "ann.x", "red.x", "shop.x", "eu.red"]


class Cases(random.Random):
    def some(self, chance, **choices):
        return {key: self.choice(values) for key, values in choices.items() if self.random() < chance}

    def permissions(self, patterns):
        def lists(more):
            return {kind: self.sample(patterns + more, self.randint(0, 3)) for kind in ("allow", "deny") if self.random() < 0.6}
        return self.some(0.5, pub=[lists([])], sub=[lists(["a q", "* r"])]) | self.some(0.1, resp=[{"max": 1, "ttl": 0}])

    def rights(self, patterns):
        return self.permissions(patterns) | self.some(
            0.12, subs=[1, 3, -1], payload=[0, 2, -1], bearer_token=[True], src=[["127.0.0.0/8"], ["10.0.0.0/8"], "127.0.0.1/32", ["x"]],
            allowed_connection_types=[["STANDARD"], ["MQTT"], ["standard", "X"], ["X"]],
            times=[[{"start": "00:00:00", "end": "23:59:59"}], [{"start": "01:00:00", "end": "01:00:00"}], [{"start": "x"}]])

    def lifetime(self, chance):
        now = int(time.time())
        return self.some(chance, exp=[now - 900, now + 9000], nbf=[now - 900, now + 9000], iat=[now - 900])

    def account_with_users(self, operator, count):
        plain, scoped = Key("A"), Key("A")
        account = Account(operator if self.random() < 0.95 else Key("O"), "shop")
        users = []
        for _ in range(count):
            signer = self.choice([None, None, plain, scoped, scoped, Key("A")])
            rights = self.rights(PATTERNS) if signer is not scoped or self.random() < 0.1 else {}
            users.append(User(account, self.choice(["ann", "*", "a.b"]), signer, signer is scoped, self.lifetime(0.08),
                              tags=self.sample(["team:red", "team:a", "other:b"], self.randint(0, 2)), **rights))
        scope = {"kind": "user_scope", "key": scoped.public, "role": "r", "template": UNLIMITED | self.rights(PATTERNS + TEMPLATES)}
        revoked = {key: int(time.time()) - 100 * self.choice([-1, 1]) for key in ["*"] + [u.public for u in users] if self.random() < 0.08}
        account.edit(self.some(0.1, subs=[2], payload=[2], conn=[0], disallow_bearer=[True]), self.lifetime(0.05), tags=["zone:eu"],
                     signing_keys=[plain.public, scope], revocations=revoked, **self.some(0.4, default_permissions=[self.permissions(PATTERNS)]))
        return account, users


def abilities(server, user, signs):
    """Returns all that the user can do."""
    with Raw(server, user if signs else None, jwt=user.jwt) as c:
        if c.error:
            return set()
        publishes = "".join(f"PUB {subject} 0\r\n\r\n" for subject in SUBJECTS)
        errors = c.sync(publishes)
        if "closed" in errors:
            return set()
        able = {"login"} | {f"publish {subject}" for subject in SUBJECTS if not any(f'"{subject}"' in error for error in errors)}
        for wanted in [">", "a.*", "a q", "b r", *SUBJECTS]:
            if not c.sync(f"SUB {wanted} 1\r\n"):
                c.sync(publishes + "UNSUB 1\r\n")
                able |= {f"receive {subject}" for subject, _, _ in c.messages}
                if not (wanted == ">" and intended("wide-subscription")):
                    able.add(f"subscribe {wanted}")
                c.messages.clear()
        able |= {f"{sid} subscriptions" for sid in range(1, 5) if not c.sync(f"SUB a {sid}\r\n")}
        return able | (set() if c.sync("PUB a 3\r\nabc\r\n") else {"publish 3 bytes"})


@pytest.mark.other_client
@pytest.mark.parametrize("accounts", [25, pytest.param(150, marks=pytest.mark.bulk)])
def test_nobody_gets_more_than_on_nats_server(make_server, accounts):
    seed = int(os.environ.get("THEBES_SEED", "1"))
    cases, operator = Cases(seed), Operator()
    made = [cases.account_with_users(operator, 6) for _ in range(accounts)]
    config = operator.config(*(account for account, _ in made))
    ours, theirs = make_server(config=config), make_server(config=config, binary=BUILD / "tools/bin/nats-server-2.15")
    admitted = equal = 0
    for account, users in made:
        for user in users:
            signs = cases.random() < 0.9
            here, there = abilities(ours, user, signs), abilities(theirs, user, signs)
            assert here <= there, f"seed {seed}: {here - there}\n{claims_of(user.jwt)}\n{claims_of(account.jwt)}"
            admitted += bool(there)
            equal += bool(there) and here == there
    print(f"seed {seed}: {accounts * 6} users, {admitted} admitted by nats-server, {equal} of them with the same abilities here")
    assert admitted > accounts and equal > 0.8 * admitted  # Thebes must not pass by refusing everybody
