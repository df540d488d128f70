"""Calls the module schema through schema_probe, and mutates texts."""

import os
import re
import struct
import subprocess

SEED = int(os.environ.get("THEBES_REFERENCE_SEED", "1"))
TIMES = float(os.environ.get("THEBES_REFERENCE_TIMES", "1"))
TOKEN = re.compile(r'"(?:[^"\\\n]|\\.)*"|\.\.\.|\d+\.\d+|\w+|\S')


class Probe:
    def __enter__(self):
        self.process = subprocess.Popen([os.environ["THEBES_PROBE"]], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        return self

    def __exit__(self, *_):
        self.process.communicate()
        assert self.process.returncode == 0

    def ask(self, letter, body):
        """Returns whether the request succeeded, and the descriptor or the error."""
        self.process.stdin.write(struct.pack("<cI", letter, len(body)) + body)
        self.process.stdin.flush()
        head = self.process.stdout.read(5)
        assert len(head) == 5, f"the probe ended at {body!r}"
        verdict, length = struct.unpack("<cI", head)
        return verdict == b"Y", self.process.stdout.read(length)

    def compare(self, letter, older, newer):
        """Returns whether the newer of two valid schemas is compatible, and the error."""
        for request in [(letter, older), (b"K", b""), (letter, newer)]:
            is_ok, reason = self.ask(*request)
            assert is_ok, (reason, request)
        return self.ask(b"C", b"")


def kind_of(token):
    return "9" if token[0].isdigit() else "A" if token[0].isupper() else "a" if token[0].isalpha() else token[0]


def mutate_text(rng, text, extra_tokens):
    """Changes one token, mostly into another of its kind, so that many results still parse."""
    tokens = TOKEN.findall(text)
    at = rng.randrange(len(tokens))
    choice = rng.random()
    if choice < 0.6:
        at = rng.choice([i for i, token in enumerate(tokens) if token[0].isalnum() or token[0] == '"'] or [at])
        tokens[at] = rng.choice([token for token in tokens + extra_tokens if kind_of(token) == kind_of(tokens[at])])
    elif choice < 0.72:
        del tokens[at : at + rng.choice([1, 1, 2, 3, 5])]
    elif choice < 0.8:
        tokens[at:at] = tokens[at : at + rng.randint(1, 6)]
    elif choice < 0.9:
        tokens.insert(at, rng.choice(extra_tokens))
    else:
        tokens[at] = rng.choice(extra_tokens)
    return " ".join(tokens).replace("- ", "-")


def conclude(counts, differences):
    """Prints the counts and the shortest differences, and fails if there are any."""
    print(dict(counts))
    for difference in sorted(differences, key=lambda item: len(str(item)))[:8]:
        print("DIFFERENCE", *difference, sep="\n  ")
    assert len(differences) == 0
