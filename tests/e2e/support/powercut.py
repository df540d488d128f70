# SPDX-License-Identifier: Apache-2.0
"""Simulates a power cut for a process that ran with powercut/powercut.c preloaded. A seed decides which unsynced data is lost, kept or torn.

    rig = Rig(store, directory); Server(..., env=rig.env()); server.kill(); rig.cut(seed)
"""
import os
import random
import re
import shutil
import struct
import subprocess
from collections import defaultdict
from pathlib import Path

SOURCES = Path(__file__).parents[1] / "powercut"
LIBRARY = Path(__file__).resolve().parents[3] / "build" / "tools" / "powercut.so"

# enum kind and struct record of powercut.c
WRITE, TRUNCATE, SYNC, SYNC_ONE, SYNC_DIR, CREATE, UNLINK, RENAME, MKDIR, RMDIR, VOID, SYNC_FS, SYNC_RANGE = range(1, 14)
RECORD = struct.Struct("<IIQQQQQIIII")
MAGIC = 0x43575031
FILE_SYSTEMS = {"ext4": "ef53", "FUSE": "65735546", "NFS": "6969", "overlayfs": "794c7630", "SMB": "fe534d42", "9p": "1021997"}  # f_type of statfs(2)


def build_library():
    if not LIBRARY.exists() or LIBRARY.stat().st_mtime < max(source.stat().st_mtime for source in SOURCES.iterdir()):
        LIBRARY.parent.mkdir(parents=True, exist_ok=True)
        new = LIBRARY.with_suffix(f".{os.getpid()}")  # parallel tests must not load half of a file
        subprocess.run(["gcc", "-std=gnu23", "-D_GNU_SOURCE", "-O2", "-g", "-Wall", "-Wextra", "-Werror", "-fPIC", "-shared",
                        "-o", new, *SOURCES.glob("*.c"), "-ldl", "-lpthread"], check=True)
        new.replace(LIBRARY)
    return LIBRARY


def with_call_names(text: str) -> str:
    """Replaces "system call 162" by "system call sync"."""
    macros = subprocess.run(["gcc", "-E", "-dM", "-"], input="#include <sys/syscall.h>", capture_output=True, text=True, check=True).stdout
    names = {number: name for name, number in re.findall(r"#define __NR_(\w+) (\d+)", macros)}
    return re.sub(r"(?<=system call )\d+", lambda number: names.get(number[0], number[0]), text)


class Record:
    def __init__(self, position, fields, path, to, data):
        _, self.kind, self.ino, self.offset, self.length, self.old_size, self.upto, *_, self.op = fields
        self.position, self.path, self.to, self.data = position, path, to, data
        self.durable = self.kind == SYNC_RANGE  # covered by a sync, although an older one of the file is not
        self.open_ops = {op for op, in struct.iter_unpack("<I", data)} if self.kind in (SYNC, SYNC_DIR, SYNC_FS) else ()

    def covers(self, other):
        """For a sync: returns whether the other operation had ended when it began."""
        return other.position < self.upto and other.op not in self.open_ops

    @property
    def parents(self):
        return {os.path.dirname(self.path), os.path.dirname(self.to or self.path)}


def read_log(path):
    """Returns the records. An incomplete one belongs to an operation that never started."""
    with open(path, "rb") as f:
        while True:
            position = f.tell()
            head = f.read(RECORD.size)
            if len(head) < RECORD.size:
                return
            fields = RECORD.unpack(head)
            path_n, to_n, data_n = fields[7:10]
            if fields[0] != MAGIC:
                raise ValueError(f"no record at {position} of {path}")
            rest = f.read(path_n + to_n + data_n)
            if len(rest) < path_n + to_n + data_n:
                return
            yield Record(position, fields, rest[:path_n].decode(), rest[path_n:path_n + to_n].decode(), rest[path_n + to_n:])


class Rig:
    """The directory for the log and the shadow names of one store. It is beside the store, on the same file system.
    `second_device` is a directory in the store whose names are kept or lost independently of the others."""

    def __init__(self, store, directory, second_device=None):
        self.second_device = second_device
        self.store, self.log, self.shadow = Path(store), Path(directory) / "undo.log", Path(directory) / "shadow"
        self.store.mkdir(parents=True, exist_ok=True)
        self.shadow.mkdir(parents=True, exist_ok=True)

    def env(self, ignore_sync: bool = False, ignore_syncfs: bool = False, kill: str = "", file_system: str = "ext4",
            sync_us: int = 0) -> dict[str, str]:
        """The options are the variables that powercut.c describes."""
        env = {"LD_PRELOAD": str(build_library()), "POWERCUT_DIR": str(self.store), "POWERCUT_LOG": str(self.log),
               "POWERCUT_SHADOW": str(self.shadow), "POWERCUT_FILE_SYSTEM": FILE_SYSTEMS[file_system]}
        options = {"POWERCUT_IGNORE_SYNC": "1" * ignore_sync, "POWERCUT_IGNORE_SYNCFS": "1" * ignore_syncfs, "POWERCUT_KILL": kill,
                   "POWERCUT_SYNC_US": str(sync_us or "")}
        return env | {name: value for name, value in options.items() if value}

    def is_on_second_device(self, path: str) -> bool:
        return bool(self.second_device and Path(path).is_relative_to(self.second_device))

    def unsynced(self) -> tuple[dict[int, list[Record]], list[Record]]:
        """Returns the operations that a cut may revert: those on bytes by inode, and those on names. Fails if the library has ended a process."""
        stopped = Path(f"{self.log}.stopped")
        if stopped.exists():
            raise AssertionError(f"powercut: {with_call_names(stopped.read_text())}")
        records = list(read_log(self.log)) if self.log.exists() else []
        return unsynced_bytes(records, self.is_on_second_device), unsynced_names(records, self.is_on_second_device)

    def cut(self, seed, keep=None):
        """Cuts the power. Returns the numbers of unsynced operations on bytes and on names. keep: "nothing" or "all" instead of a random choice."""
        rng = random.Random(seed)
        pending_bytes, pending_names = self.unsynced()
        inodes = self._inodes()
        for ino, undo in pending_bytes.items():
            if ino in inodes:
                revert_bytes(inodes[ino], undo, rng, keep)
        for is_second in (False, True):
            names = [r for r in pending_names if self.is_on_second_device(r.path) == is_second]
            kept = {"nothing": 0, "all": len(names)}.get(keep, rng.randint(0, len(names)))
            for record in reversed(names[kept:]):
                self._revert_name(record)
        shutil.rmtree(self.shadow)
        self.shadow.mkdir()
        self.log.unlink(missing_ok=True)
        return sum(not r.durable for undo in pending_bytes.values() for r in undo), len(pending_names)

    def _inodes(self):
        found = {}
        for root in (self.shadow, self.store):
            for directory, _, files in os.walk(root):
                for name in files:
                    path = os.path.join(directory, name)
                    found[os.lstat(path).st_ino] = path
        return found

    def _revert_name(self, record):
        """Reverts one operation on names, if it happened: the process may have died between the record and the operation."""
        kept = self.shadow / str(record.ino)
        if not os.path.isdir(os.path.dirname(record.path)):  # the removal of its directory is durable
            return
        if record.kind == CREATE and os.path.exists(record.path):
            os.unlink(record.path)
        elif record.kind == UNLINK and not os.path.exists(record.path) and kept.exists():
            os.link(kept, record.path)
        elif record.kind == RENAME and os.path.exists(record.to) and not os.path.exists(record.path):
            os.rename(record.to, record.path)
            if record.ino and kept.exists():
                os.link(kept, record.to)
        elif record.kind == MKDIR and os.path.isdir(record.path):
            shutil.rmtree(record.path)
        elif record.kind == RMDIR and not os.path.exists(record.path):
            os.mkdir(record.path)


def unsynced_bytes(records, device_of):
    """Returns {inode: [record, oldest first]}, from the first one that no sync of the file covers. Later ones that a sync covers are marked durable."""
    pending = defaultdict(list)
    for r in records:
        if r.kind in (WRITE, TRUNCATE, SYNC_RANGE):
            pending[r.ino].append(r)
        elif r.kind in (SYNC, SYNC_ONE, SYNC_FS):
            files = [pending[r.ino]] if r.kind != SYNC_FS else [
                undo for undo in pending.values() if undo and device_of(undo[0].path) == device_of(r.path)]
            for of_file in files:
                for w in of_file:
                    w.durable |= w.op == r.op if r.kind == SYNC_ONE else r.covers(w)
                while of_file and of_file[0].durable:
                    del of_file[0]
    return {ino: undo for ino, undo in pending.items() if undo}


def unsynced_names(records, device_of):
    """Returns operations on names that are not covered by syncs of all their directories or by one of their device, oldest first."""
    syncs, device_syncs = defaultdict(list), defaultdict(list)
    for r in records:
        if r.kind == SYNC_DIR:
            syncs[r.path].append(r)
        elif r.kind == SYNC_FS:
            device_syncs[device_of(r.path)].append(r)
    void = {r.upto for r in records if r.kind == VOID}
    return [r for r in records if CREATE <= r.kind < VOID and r.position not in void
            and not all(any(s.covers(r) for s in syncs[p]) for p in r.parents)
            and not any(s.covers(r) for s in device_syncs[device_of(r.path)])]


def revert_bytes(path, undo, rng, keep=None):
    """Restores old bytes, newest record first. Each unit (the amount that a disk writes atomically) is reverted up to one record, so it has the
    content of some moment since the last sync, independent of other units."""
    unit = rng.choice([512, 4096])
    mood = {"nothing": "all lost", "all": "all kept"}.get(keep) or rng.choice(
        ["all lost", "all lost", "all kept", "tail lost", "tail lost", "torn", "torn", "mixed"])
    tail = rng.randint(0, len(undo))

    def stays(index):
        if mood == "all lost":
            return False
        if mood == "all kept":
            return True
        if mood == "tail lost":
            return index < tail
        return rng.random() < 0.5

    settled, size_settled, torn = set(), False, {}
    with open(path, "r+b", buffering=0) as f:
        size = os.fstat(f.fileno()).st_size
        for index in range(len(undo) - 1, -1, -1):
            r = undo[index]
            if not size_settled:
                size_settled = r.durable or stays(index)
                size = size if size_settled else r.old_size
            old = r.data
            for number in range(r.offset // unit, (r.offset + r.length + unit - 1) // unit if r.length else 0):
                if number in settled:
                    continue
                if r.durable:
                    stay = True
                elif mood == "torn":  # a unit is new or as it was synced, nothing in between
                    stay = torn.setdefault(number, rng.random() < 0.5)
                else:
                    stay = stays(index)
                if stay:
                    settled.add(number)
                    continue
                start, end = max(number * unit, r.offset), min((number + 1) * unit, r.offset + r.length)
                piece = old[start - r.offset:end - r.offset]
                os.pwrite(f.fileno(), piece + bytes(end - start - len(piece)), start)
        f.truncate(size)
