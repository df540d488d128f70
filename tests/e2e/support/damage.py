# SPDX-License-Identifier: Apache-2.0
"""Damages one file of a store, and determines which messages were in the damaged place.

Every message contains the name of its stream and its number, so that it can be found in any file. Apart from that this module uses only the names of
the store's files, the use number at the start of a journal slot, and the bounds of packed batches (docs/reference/formats.md).
"""
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from support.store_bytes import filler, packed_batches, parts_of

PAGE = 4096
HEAD_BYTES = 320  # more than the headers and the subject before a payload
MARK = re.compile(rb"\[([A-Z]+)-(\d+)\]")

DAMAGES = ["bit", "page", "half", "byte", "deleted"]


def body(stream, number):
    """Returns the payload of a message: 200 to 12,000 bytes. It does not compress, so it takes the same space in a packed batch."""
    mark = f"[{stream}-{number}]"
    return mark.encode() + filler(200 + number * 7919 % 11800 - len(mark), mark)


def messages_in(data):
    """Returns (offset, stream, number) of every complete payload in these bytes. In a zstd frame, the offset is the frame's."""
    for start, end, content in parts_of(data):
        for match in MARK.finditer(content):
            stream, number = match[1].decode(), int(match[2])
            if content.startswith(body(stream, number), match.start()):
                yield start + (match.start() if len(content) == end - start else 0), stream, number


def extents_in(data: bytes, found: list[tuple[int, str, int]]) -> Iterator[tuple[int, int]]:
    """Yields for each message the bytes whose damage costs it: its record, or the whole batch if that is packed."""
    packed = list(packed_batches(data))
    for at, stream, number in found:
        first, last = next(((a, b) for a, b in packed if a <= at < b), (at, at + len(body(stream, number))))
        yield first - HEAD_BYTES, last


def files_of(store):
    return sorted(path for path in Path(store).rglob("*") if path.is_file())


def use_of(slot):
    """Returns the use number of a journal slot."""
    with open(slot, "rb") as file:
        return int.from_bytes(file.read(16)[8:], "little")


def read_all(store):
    """Returns path -> (stream, number) of its messages. An idle server may remove files meanwhile."""
    while True:
        try:
            return {path: {(s, n) for _, s, n in messages_in(path.read_bytes())} for path in files_of(store)}
        except FileNotFoundError:
            pass


class Census:
    """The content of a store that is not in use: the messages in each file, and the files of each kind."""

    def __init__(self, store):
        self.messages = read_all(store)
        self.checkpointed = set().union(*(found for path, found in self.messages.items() if path.suffix == ".seg"))
        self.kinds = {}
        newest = max((path for path in self.messages if path.parent.name == "journal"), key=use_of)
        for path in self.messages:
            self.kinds.setdefault("journal-newest" if path == newest else self.kind(path), []).append(path)
        self.kinds["directory"] = sorted({path.parent.parent for path in self.messages if path.suffix == ".seg" and self.messages[path]})

    def kind(self, path):
        found = self.messages[path]
        if path.parent.name == "journal":
            return "journal-needed" if found - self.checkpointed else "journal-checkpointed"
        if path.suffix == ".seg":
            if not found:
                return "catalogue"
            return "segment-growing" if path == max(p for p in self.messages if p.parent == path.parent and p.suffix == ".seg") else "segment-sealed"
        if path.parent.name == "history":
            return "history"  # monitoring/test_history.py damages it
        if path.suffix == ".idx":
            return "index"
        known = {"identity.0": "identity", "identity.1": "identity", "state.lmdb": "state", "lock": "lock", "poison": "poison"}
        return known.get(path.name, "other")


@dataclass
class Damage:
    """A damage: the file, the action, and the messages that may be lost."""
    kind: str
    how: str
    path: Path
    first: int = 0
    last: int = 0  # end of the damaged bytes
    hit: set = field(default_factory=set)  # (stream, number) of messages that were there, and in no other intact file
    certain: set = field(default_factory=set)  # those of them in whose payload a byte is damaged
    batches: set = field(default_factory=set)  # in the journal: messages of a batch whose head may be damaged, which takes all of them
    takes_records: bool = False  # whether acknowledgements, deletions or settings may have been there, and nowhere else
    kept: Path = None  # a path of what is deleted, to read what a running server still writes to it
    held: BinaryIO | None = None  # keeps a deleted file open

    def __str__(self):
        return f"{self.how} in {self.path.name} ({self.kind}) at {self.first}..{self.last}"


def pick_bytes(data, how, found, random):
    """Selects the bytes to damage. A single bit or page is in a written part, and usually in a message."""
    if how == "half":
        return len(data) // 2, len(data)
    if how == "byte":
        return len(data) - 1, len(data)
    if how == "deleted":
        return 0, len(data)
    if found and random.random() < 0.75:
        offset, stream, number = random.choice(found)
        at = offset + random.randrange(len(body(stream, number)))
    else:
        pages = [at for at in range(0, len(data), PAGE) if data[at:at + PAGE].strip(b"\0")] or [0]
        page = random.choice(pages)
        written = [at for at in range(page, min(page + PAGE, len(data))) if data[at]] or [page]
        at = random.choice(written)
    if how == "bit":
        return at, at + 1
    return at // PAGE * PAGE, min(at // PAGE * PAGE + PAGE, len(data))


def batches_of(found, damage):
    """Returns messages of one stream in the journal, without a gap between them, at the damaged place."""
    runs = []
    for at, stream, number in sorted(found):
        end = at + len(body(stream, number))
        if runs and runs[-1]["stream"] == stream and at - runs[-1]["end"] < HEAD_BYTES:
            runs[-1]["end"] = end
        else:
            runs.append({"stream": stream, "from": at - HEAD_BYTES, "end": end, "messages": set()})
        runs[-1]["messages"].add((stream, number))
    return set().union(*(run["messages"] for run in runs if run["from"] < damage.last and run["end"] > damage.first))


def apply(damage, random):
    path, (first, last) = damage.path, (damage.first, damage.last)
    if path.is_dir():
        damage.kept = path.rename(damage.kept)
    elif damage.how == "deleted":
        damage.held = open(path, "rb")  # with a hard link the server would find that the file was moved, and stop
        damage.kept = Path(f"/proc/self/fd/{damage.held.fileno()}")
        path.unlink()
    elif damage.how in ("half", "byte"):
        with open(path, "r+b") as file:
            file.truncate(first)
    else:
        with open(path, "r+b") as file:
            file.seek(first)
            old = file.read(last - first)
            file.seek(first)
            file.write(bytes([old[0] ^ 1 << random.randrange(8)]) if damage.how == "bit" else bytes(last - first))


def inflict(census, kind, how, random, aside, checkpointed_before=None):
    """Damages a file of this kind. aside: a path outside of the store for a deleted directory. checkpointed_before: the messages in segments before a running
    server was started."""
    path = random.choice(census.kinds[kind])
    damage = Damage(kind, how, path, kept=aside)
    if path.is_dir():
        damage.hit = set().union(*(found for file, found in census.messages.items() if path in file.parents))
    else:
        data = path.read_bytes()
        found = list(messages_in(data))
        damage.first, damage.last = pick_bytes(data, how, found, random) if data else (0, 0)
        touched = [(first, last, message) for (first, last), message in zip(extents_in(data, found), found, strict=True)
                   if first < damage.last and last > damage.first]
        damage.hit = {(s, n) for _, _, (_, s, n) in touched}
        damage.certain = {(s, n) for _, _, (at, s, n) in touched if at < damage.last}
        if kind.startswith("journal"):
            # A checkpoint that meets damage is undone, together with the copies that it has made so far.
            may_be_undone = checkpointed_before is not None and damage.hit - census.checkpointed
            safe = checkpointed_before if may_be_undone else census.checkpointed
            damage.hit -= safe
            damage.batches = batches_of(found, damage) - safe
            is_in_one = any(first <= damage.first and damage.last <= last for first, last, _ in touched)
            damage.takes_records = kind != "journal-checkpointed" and not is_in_one
    apply(damage, random)
    return damage
