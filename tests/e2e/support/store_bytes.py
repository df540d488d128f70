# SPDX-License-Identifier: Apache-2.0
"""Fills, searches and damages the files of a store, whether or not its batches are packed.

The server starts packing by itself while a disk or a link is the limit, unless the test has the mark store_files
(docs/internals/storage.md#packed-batches). The soak packs every batch, also in such a test.
"""
import base64
import ctypes
import os
import re
from collections.abc import Iterator
from pathlib import Path
from random import Random

ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
FRAME_CONTENT_BYTES_MAX = 1 << 27
BATCH_HEAD_BYTES = 16
WITHOUT_MARKS = bytes.maketrans(b"<[", b"()")  # tests search for short texts that begin with these

zstd = ctypes.CDLL("libzstd.so.1")
zstd.ZSTD_getFrameContentSize.restype = ctypes.c_ulonglong
zstd.ZSTD_findFrameCompressedSize.restype = zstd.ZSTD_decompress.restype = ctypes.c_ssize_t  # errors are negative


def filler(size: int, seed: str | int | None = None) -> bytes:
    """Returns bytes that do not compress: the same for the same seed, and new ones without a seed."""
    return (os.urandom(size) if seed is None else Random(seed).randbytes(size)).translate(WITHOUT_MARKS)


def filler_text(size: int, seed: str | int | None = None) -> str:
    """Returns text for lines, subjects and JSON, which compresses to no less than three quarters."""
    return base64.urlsafe_b64encode(filler(size, seed)).decode()[:size]


def frames_in(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yields the start, the end and the content of each intact zstd frame."""
    address = ctypes.cast(data, ctypes.c_void_p).value
    start = data.find(ZSTD_MAGIC)
    while start >= 0:
        source, left = ctypes.c_void_p(address + start), ctypes.c_size_t(len(data) - start)
        stored, size = zstd.ZSTD_findFrameCompressedSize(source, left), zstd.ZSTD_getFrameContentSize(source, left)
        end = start + 1
        if stored > 0 and size <= FRAME_CONTENT_BYTES_MAX:
            content = ctypes.create_string_buffer(size)
            if zstd.ZSTD_decompress(content, ctypes.c_size_t(size), source, ctypes.c_size_t(stored)) == size:
                end = start + stored
                yield start, end, content.raw
        start = data.find(ZSTD_MAGIC, end)


def parts_of(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yields the zstd frames like frames_in, and the bytes between them."""
    done = 0
    for start, end, content in frames_in(data):
        yield done, start, data[done:start]
        yield start, end, content
        done = end
    yield done, len(data), data[done:]


def unpacked(data: bytes) -> bytes:
    """Returns the data with each zstd frame replaced by its content."""
    return b"".join(content for _, _, content in parts_of(data))


def read_unpacked(path: Path) -> bytes:
    return unpacked(path.read_bytes())


def offsets_of(text: bytes, data: bytes) -> list[int]:
    """Returns where the data has the text. For a compressed text that is a corresponding byte of its frame."""
    return sorted({start + match.start() * (end - start) // len(content)
                   for start, end, content in parts_of(data) for match in re.finditer(re.escape(text), content)})


def flip_bit(path: Path, offset: int) -> None:
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)


def damage_text(path: Path, text: bytes, copies: int | None = None, at: int = 0) -> int:
    """Flips a bit in each copy of the text, or in the first copies, `at` bytes behind its start. Returns how many."""
    offsets = offsets_of(text, path.read_bytes())[:copies]
    for offset in offsets:
        flip_bit(path, offset + at)
    return len(offsets)


def varints(data: bytes, at: int, count: int) -> tuple[list[int], int]:
    """Returns so many numbers, and the offset behind them."""
    numbers = []
    for _ in range(count):
        size = next(i + 1 for i in range(10) if data[at + i] < 0x80)
        numbers.append(sum((byte & 0x7F) << 7 * i for i, byte in enumerate(data[at:at + size])))
        at += size
    return numbers, at


def packed_batches(data: bytes) -> Iterator[tuple[int, int]]:
    """Yields the start and the end of each packed batch."""
    for match in re.finditer(rb"(?s)..\0\0PACK", data):
        start, records_left = match.start(), int.from_bytes(match[0][:4], "little")
        try:
            (plain_bytes, _, _), at = varints(data, start + BATCH_HEAD_BYTES, 3)
            while records_left > 0:
                (records, _, heads, payloads, coding, compressed), at = varints(data, at, 6)
                at += compressed + (heads + payloads, payloads, 0)[coding]
                records_left -= records or records_left
        except (IndexError, StopIteration):  # a write was interrupted, or newer blocks overwrote the rest
            continue
        yield start, start + (max(at - start, plain_bytes // 32 + 1) + 7) // 8 * 8


def numbers_lost_with(path: Path, number: int) -> set[int]:
    """Returns the messages that damage to the text `<number>` costs: all of its batch if that is packed."""
    data = path.read_bytes()
    for start, end in packed_batches(data):
        if number in (numbers := set(map(int, re.findall(rb"<(\d+)>", unpacked(data[start:end]))))):
            return numbers
    return {number}
