# SPDX-License-Identifier: Apache-2.0
"""The same random exports, imports and mappings on Thebes and on nats-server 2.15: nobody gets more here than there.

THEBES_SEED selects other cases."""
import os
import random
import time
from collections import Counter

import pytest

from support.harness import BUILD
from support.jwt_tools import Account, Key, Operator, User
from support.tenants import Tenant, accounts

EXPORTS = ["a.>", "a.*", "a.*.*", "a.x", "b", "b.*", "u.*.*", ">"]
SUBJECTS = ["a.x", "a.y", "a.x.y", "b", "b.x", "l.x", "l.y.x", "l", "p.a.x", "p.b"]


class Cases(random.Random):
    def narrower(self, pattern, names):
        if self.random() < 0.1:
            return self.choice(EXPORTS)
        tokens = {"*": ["*", "*", "*", "x", *names * ("u." in pattern) * 5], ">": [">", ">", "x", "*", "x.y"]}
        return ".".join(self.choice(tokens.get(token, [token])) for token in (pattern if pattern != ">" else self.choice(EXPORTS)).split("."))

    def local(self, subject):
        references = [f"${number + 1}" for number in range(subject.split(".").count("*"))]
        self.shuffle(references)
        return ".".join(["l", *references] + [">"] * subject.endswith(">"))

    def mappings(self):
        return dict(self.sample([("l", "a.x"), ("b.*", "a.$1"), ("a.y", "b")], self.choice([0, 0, 1, 2])))

    def token(self, exporter, signer, importer, kind, subject):
        now, fault = int(time.time()), self.choice([None] * 14 + ["key", "expired", "early", "account", "kind", "subject", "none"])
        nats = {"subject": "other" if fault == "subject" else subject, "kind": {"stream": "service", "service": "stream"}[kind] if fault == "kind" else kind}
        key = Key("A") if fault == "key" else self.choice([exporter, signer])
        times = {"expired": {"exp": now - 900}, "early": {"nbf": now + 9000}}.get(fault, {})
        nats |= {"issuer_account": exporter.public} if key is not exporter else {}
        return {} if fault == "none" else {"token": key.issue("activation", (exporter if fault == "account" else importer).public, nats, iat=now - 100, **times)}

    def of_jwts(self, operator):
        """Returns three accounts, each of which imports from those before it."""
        made, signer = [], Key("A")
        for _ in range(3):
            account, imports, exports = Account(operator), [], []
            for exporter, export in [(other, export) for other, exported in made for export in exported if self.random() < 0.9]:
                subject = self.narrower(export["subject"], [account.public])
                rule = {"account": exporter.public, "subject": subject, "type": export["type"]}
                rule |= self.choice([{}, {"local_subject": self.local(subject)}, {"to": "p"} if export["type"] == "stream" else {}])
                imports.append(rule | (self.token(exporter, signer, account, export["type"], export["subject"]) if export.get("token_req") else {}))
            for kind in ("stream", "service"):
                for subject in self.sample(EXPORTS, self.choice([1] * 9 + [2])):
                    revoked = {"revocations": {"*": int(time.time()) - self.choice([0, 900, 900])}}
                    rights = self.choice([{}, {}, {"token_req": True}, {"token_req": True} | revoked])
                    rights |= {"account_token_position": 2} if subject == "u.*.*" else {}
                    rights |= {"response_type": "Stream"} if kind == "service" and self.random() < 0.3 else {}
                    exports.append({"subject": subject, "type": kind} | rights)
            limits = self.choice([{}] * 20 + [{"imports": 1}, {"exports": 2}, {"exports": 9, "wildcards": False}])
            mappings = {source: [{"subject": destination}] for source, destination in self.mappings().items()}
            made.append((account.edit(limits, imports=imports, exports=exports, mappings=mappings, signing_keys=[signer.public]), exports))
        return [account for account, _ in made]

    def of_file(self, names):
        """Returns valid accounts: nats-server does not start with others."""
        bodies, made = {}, []
        for name in names:
            imports = []
            for exporter, kind, pattern in [each for each in made if self.random() < 0.8]:
                subject = f"u.{name}.*" if pattern == "u.*.*" else ".".join(self.choice([t, "x"]) if t in "*>" else t for t in pattern.split("."))
                more = self.choice(["", f'to: "{self.local(subject)}"', "prefix: p" if kind == "stream" else ""])
                imports.append(f'{{{kind}: {{account: {exporter}, subject: "{subject}"}}, {more}}}')
            own = [(name, kind, self.choice(EXPORTS[:-1])) for kind in ("stream", "service")]
            exports = [f'{{{kind}: "{pattern}", {"account_token_position: 2" * (pattern == "u.*.*")}}}' for _, kind, pattern in own]
            mappings = ", ".join(f'"{source}": "{destination}"' for source, destination in self.mappings().items())
            bodies[name] = f"exports: [{', '.join(exports)}]\nimports: [{', '.join(imports)}]\nmappings {{ {mappings} }}"
            made += own
        return bodies


def deliveries(server, logins, names):
    """Each account requests each subject, and each receiver answers twice. Returns who got what."""
    clients = [Tenant(server, login, ">") for login in logins]
    live = [(index, client) for index, client in enumerate(clients) if not client.error]
    subjects = SUBJECTS + [f"u.{name}.x" for name in names]
    got = Counter(("login", index) for index, _ in live)
    for index, client in live:
        client.sync("".join(f"PUB {subject} back.{index}.{number} {len(f'{index} {subject}')}\r\n{index} {subject}\r\n" for number, subject in enumerate(subjects)))
    for index, client, messages in [(index, client, client.take()) for index, client in live]:
        got.update((index, m.subject, m.payload) for m in messages if m.payload)
        client.sync("".join(f"PUB {m.reply} 1\r\n!\r\n" * 2 for m in messages if m.reply and m.reply.startswith("_R_.")))
    for index, client in live:
        got.update((index, m.subject, "response") for m in client.take() if m.subject.startswith("back.") and m.payload)
    for client in clients:
        client.close()
    return got


@pytest.mark.other_client
@pytest.mark.parametrize("source", ["jwt", "file"])
@pytest.mark.parametrize("count", [12, pytest.param(300, marks=pytest.mark.bulk)])
def test_nobody_gets_more_than_on_nats_server(make_server, source, count):
    seed = int(os.environ.get("THEBES_SEED", "1"))
    cases, operator = Cases(seed), Operator()
    if source == "jwt":
        made = [cases.of_jwts(operator) for _ in range(count)]
        config = operator.config(*(account for case in made for account in case))
        groups = [([User(account) for account in case], [account.public for account in case]) for case in made]
    else:
        names = [[f"{letter}{number}" for letter in "ABC"] for number in range(count)]
        config = accounts(**{name: body for case in names for name, body in cases.of_file(case).items()})
        groups = [([name.lower() for name in case], case) for case in names]
    ours, theirs = make_server(config=config), make_server(config=config, binary=BUILD / "tools/bin/nats-server-2.15")
    equal = crossed = 0
    for number, (logins, names) in enumerate(groups):
        here, there = deliveries(ours, logins, names), deliveries(theirs, logins, names)
        assert not here - there, f"seed {seed}, case {number}: {here - there}"
        equal += here == there
        crossed += sum(n for key, n in here.items() if key[0] != "login" and not key[2].startswith(str(key[0])))
        if here != there:
            print(f"case {number}: only there: {there - here}")
    print(f"seed {seed}: {count} cases, {equal} equal, {crossed} messages between accounts")
    assert equal > 0.8 * count and crossed > count  # Thebes must not pass by sharing nothing
