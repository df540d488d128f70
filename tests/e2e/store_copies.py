# SPDX-License-Identifier: Apache-2.0
"""Copies the store of a server, and puts the copy back."""
import shutil


def save(server, name="copy"):
    """Leaves the server stopped, like the next."""
    assert server.stop() == 0
    shutil.copytree(server.store, server.directory / name)


def put_back(server, name="copy"):
    server.kill()
    shutil.rmtree(server.store)
    shutil.copytree(server.directory / name, server.store)
    (server.store / "jetstream/peers").unlink(missing_ok=True)
