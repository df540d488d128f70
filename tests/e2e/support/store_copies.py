# SPDX-License-Identifier: Apache-2.0
"""Copies the store of a server, and puts the copy back."""
import re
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


def label(server, text, skip=None):
    """Changes the file for the next start. None removes the label."""
    path = server.directory / "server.conf"
    config = re.sub(r'restored: "[^"]*"(, restored_skip: \d+)?,', "", path.read_text())
    if not re.search(r"jetstream:? *{", config):
        config += "\njetstream { }"
    setting = "" if text is None else f'restored: "{text}"' + ("," if skip is None else f", restored_skip: {skip},")
    path.write_text(re.sub(r"jetstream:? *{", lambda found: f"{found[0]} {setting}", config, count=1))
    return server
