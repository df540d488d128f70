# SPDX-License-Identifier: Apache-2.0
"""Checks that a node serves MQTT, without a client library."""
import socket
from urllib.parse import urlparse

from support.harness import ANSWER_SECONDS


def accepts_device(node):
    """Connects with MQTT 3.1.1 and a persistent session."""
    with socket.create_connection(("127.0.0.1", urlparse(node.mqtt).port), ANSWER_SECONDS) as device:
        device.sendall(b"\x10\x0d\x00\x04MQTT\x04\x00\x00\x3c\x00\x01d")
        return device.recv(4, socket.MSG_WAITALL)[3:] == b"\x00"
