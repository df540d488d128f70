# SPDX-License-Identifier: Apache-2.0
"""Reads from stores, backups and tiers with how many rounds of PBKDF2 their key was stretched."""
import hashlib
import hmac

ROUNDS = 600_000


def store_rounds(store):
    return {int.from_bytes((store / f"jetstream/identity.{copy}").read_bytes()[176:180], "little") for copy in (0, 1)}


def backup_rounds(place, key):
    """Returns the rounds of the manifests, after checking each against the key."""
    found = set()
    for path in place.glob("*/????????.encrypted"):
        head, sealed = path.read_bytes().split(b"\n", 1)
        rounds, sealed = (int.from_bytes(sealed[:4], "little"), sealed[4:]) if head.split()[1] == b"3" else (1, sealed)
        stretched = hashlib.pbkdf2_hmac("sha256", key.encode(), sealed[:16], rounds)
        assert hmac.digest(stretched, b"thebes backup check", "sha256")[:16] == sealed[16:32]
        found.add(rounds)
    return found


def tier_key_id(key, rounds):
    return hmac.digest(hashlib.pbkdf2_hmac("sha256", key.encode(), b"thebes tier objects", rounds), b"id", "sha256")[:8]


def key_ids(bucket):
    """Returns those of the encrypted objects, which have one part each."""
    return {stored[60:68] for stored in list(bucket.objects.values()) if stored[53]}
