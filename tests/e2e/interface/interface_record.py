# SPDX-License-Identifier: Apache-2.0
"""Observes the binary THEBES_BIN. As a program, adds the facts of a release to the record: see README.md."""
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import interface_declared
from interface_facts import HERE, RECORD, extend, render
from interface_tour import Tour
from support.harness import Server
from support.releases import RELEASE_COMMITS
from support.web_client import WEB, Web

CONFIG = """
outbound_allow: "127.0.0.1"
authorization {timeout: 60}
accounts {APP {jetstream: true, users: [{user: admin, password: pw}]}, SYS {users: [{user: sys, password: pw}]}}
system_account: SYS
"""
RUNS = 3
SAMPLES = {"true": "true", "array of maps": "[]", "map": "{}", "port": "4333", "duration": '"1m"', "size": "1MB", "number": "1"}


def observe(part, directory, candidates):
    if part == "commands":
        return set(interface_declared.commands())
    if part == "settings":
        return set(interface_declared.settings(directory, candidates))
    server = Server(directory, *WEB, "-m", "-1", jetstream=True, config=CONFIG).start()
    try:
        if part == "openapi":
            return set(interface_declared.openapi(Web(server, "admin", "pw").get("openapi.json").json))
        return set(Tour(server).run(part))
    finally:
        server.end()
        assert not re.search("runtime error:|ERROR: AddressSanitizer", server.log_text()), server.log_text()[-5000:]


def documented_settings(page):
    """Yields each key of the reference with a usual value, and with its bounds."""
    for title, table in re.findall(r"^## (Top level|`\S+`)\n(.*?)(?=^## |\Z)", page, re.M | re.S):
        section = re.sub("^permissions", "authorization.users[].permissions", title.strip("`").replace("Top level", "top"))
        for row in re.findall(r"^\| (`.*)", table, re.M):
            keys, kind, default, bounds = (cell.strip() for cell in row.split("|")[:4])
            values = [default.strip("`") or next((value for word, value in SAMPLES.items() if word in kind), '"x"')]
            if "…" in bounds:
                values += [f'"{bound}"' if "duration" in kind else bound for bound in bounds.replace(" ", "").split("…")]
            yield from ((section, f"valid {key}: {value}") for key in re.findall(r"`(\w+)`", keys) for value in values)


def record(version, settings_page, *parts):
    page = subprocess.check_output(["git", "show", f"{RELEASE_COMMITS[version]}:{settings_page}"], text=True, cwd=HERE)
    for part in parts or ["commands", "settings", "openapi", *sorted(path.stem for path in HERE.glob("tours/*.txt"))]:
        runs = []
        for _ in range(RUNS):
            with tempfile.TemporaryDirectory() as directory:
                runs.append(observe(part, Path(directory), documented_settings(page)))
        facts = set.intersection(*runs)
        print(f"{part}: left out because they vary:\n{render(set.union(*runs) - facts) or 'none'}")
        facts -= {(subject, "known" + line[5:]) for subject, line in facts if line.startswith("valid ")}
        extend(RECORD / f"{part}.facts", facts)


if __name__ == "__main__":
    record(*sys.argv[1:])
