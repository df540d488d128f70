# SPDX-License-Identifier: Apache-2.0
"""The checksum of stored rows and of route frames."""


def crc32c(seed, data):
    crc = ~seed & 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return ~crc & 0xffffffff
