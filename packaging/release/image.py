# SPDX-License-Identifier: Apache-2.0
"""Builds the last stage of the Dockerfile without a container engine, and writes an OCI image archive to standard output.

usage: image.py EXECUTABLE VERSION COMMIT [ARG=VALUE...]      as root, with SOURCE_DATE_EPOCH

mmdebstrap makes the base system and runs the stage's commands in it. umoci makes the layers and the configuration.
"""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

DOCKERFILE = Path(__file__).resolve().parents[2] / "Dockerfile"
SUITES = {"debian:12-slim": "bookworm"}
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"  # as in Debian's images
SLIM = [f"path-exclude=/usr/share/{name}/*" for name in ("doc", "info", "lintian", "locale", "man")]
SLIM += ["path-include=/usr/share/doc/*/copyright"]
WORD_OPTIONS = {"USER": "user", "WORKDIR": "workingdir", "VOLUME": "volume", "STOPSIGNAL": "stopsignal"}
HEALTH_TIMES = {"interval": "Interval", "timeout": "Timeout", "start-period": "StartPeriod"}


@dataclass
class Stage:
    suite: str = ""
    arguments: dict[str, str] = field(default_factory=dict)
    commands: list[str] = field(default_factory=list)
    files: dict[str, Path] = field(default_factory=dict)  # of the repository, by their paths in the image
    executable: str = ""  # its path in the image
    options: list[str] = field(default_factory=list)  # of `umoci config`
    health_check: dict[str, Any] = field(default_factory=dict)


def read_stage(dockerfile: str) -> Stage:
    """Returns the last stage. Exits at an instruction whose effect would differ from that in Docker."""
    text = re.sub(r"(?m)^\s*#.*\n", "", dockerfile).replace("\\\n", "")
    stage = Stage()
    for line in filter(None, text[text.rindex("\nFROM ") :].splitlines()):
        name, _, value = line.partition(" ")
        is_early = not stage.executable and not stage.options
        if name == "FROM" and value in SUITES:
            stage.suite = SUITES[value]
        elif name == "ARG" and not stage.commands:
            key, _, default = shlex.split(value)[0].partition("=")
            stage.arguments[key] = default
        elif name == "RUN" and is_early and not stage.files and not value.startswith(("[", "--")):
            stage.commands.append(value)
        elif name == "COPY" and is_early and (copy := re.fullmatch(r"--from=build \S+/thebes (/\S+/thebes)", value)):
            stage.executable = copy[1]
        elif name == "COPY" and is_early and (copy := re.fullmatch(r"([\w/]+/copyright) (/\S+/copyright)", value)):
            stage.files[copy[2]] = DOCKERFILE.parent / copy[1]
        elif name == "EXPOSE" and re.fullmatch(r"[\d ]+", value):
            stage.options += [f"--config.exposedports={port}/tcp" for port in value.split()]
        elif name == "ENV" and re.fullmatch(r"\w+=[\w/]+( \w+=[\w/]+)*", value):
            stage.options += [f"--config.env={setting}" for setting in value.split()]
        elif name in ("ENTRYPOINT", "CMD") and value.startswith("["):
            stage.options += [f"--config.{name.lower()}={word}" for word in json.loads(value)]
        elif name in WORD_OPTIONS and re.fullmatch(r"[\w/:.-]+", value):
            stage.options.append(f"--config.{WORD_OPTIONS[name]}={value}")
        elif name == "HEALTHCHECK" and (
            check := re.fullmatch(rf"((?:--(?:{'|'.join(HEALTH_TIMES)})=\d+s +)*)CMD (\[.*)", value)
        ):
            times = {HEALTH_TIMES[key]: int(n) * 10**9 for key, n in re.findall(r"--([\w-]+)=(\d+)s", check[1])}
            stage.health_check = {"Test": ["CMD", *json.loads(check[2])], **times}
        else:
            sys.exit(f"packaging/release/image.py cannot follow this line of the Dockerfile: {line}")
    return stage


def run(*argv: str | Path) -> None:
    subprocess.run(argv, stdout=sys.stderr, check=True)


def pack(folder: Path, archive: Path, *names: str) -> None:
    fixed = ["--sort=name", f"--mtime=@{os.environ['SOURCE_DATE_EPOCH']}", "--owner=0", "--group=0", "--numeric-owner"]
    run("tar", "-C", folder, *fixed, "--mode=u+rw,go=u-w", "-cf", archive, *names)


def make_system(stage: Stage, layer: Path) -> None:
    settings = [PATH, "DEBIAN_FRONTEND=noninteractive", f"SOURCE_DATE_EPOCH={os.environ['SOURCE_DATE_EPOCH']}"]
    settings += [f"{name}={value}" for name, value in os.environ.items() if name.lower().endswith("_proxy")]
    settings += [f"{name}={value}" for name, value in stage.arguments.items()]
    hooks = [f'chroot "$1" {shlex.join(["env", "-i", *settings, "sh", "-c", command])}' for command in stage.commands]
    # mmdebstrap has copied these files from this machine.
    hooks.append('cd "$1" && for name in hostname resolv.conf; do rm -f etc/$name && touch etc/$name; done')
    options = [f"--dpkgopt={option}" for option in SLIM] + [f"--customize-hook={hook}" for hook in hooks]
    run("mmdebstrap", "--variant=minbase", "--skip=output/dev", *options, stage.suite, layer)


def make_program(stage: Stage, executable: Path, layer: Path) -> None:
    root = layer.with_suffix("")
    files = {path[1:]: source for path, source in (stage.files | {stage.executable: executable}).items()}
    for path, source in files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / path)
    (root / "dev").mkdir()  # the system's layer has neither devices nor their folder
    pack(root, layer, "dev", *(str(Path(path).parent) for path in files))


def complete(layout: Path, stage: Stage, version: str) -> None:
    """Adds the health check, for which umoci has no option, and the name under which containerd imports the image."""

    def load(descriptor: dict[str, Any]) -> Any:
        return json.loads((layout / "blobs" / descriptor["digest"].replace(":", "/")).read_bytes())

    def store(descriptor: dict[str, Any], document: Any) -> None:
        data = json.dumps(document, sort_keys=True).encode()
        digest = hashlib.sha256(data).hexdigest()
        (layout / "blobs/sha256" / digest).write_bytes(data)
        descriptor.update(digest=f"sha256:{digest}", size=len(data))

    index = json.loads((layout / "index.json").read_bytes())
    (entry,) = index["manifests"]
    manifest = load(entry)
    config = load(manifest["config"])
    if stage.health_check:
        config["config"]["Healthcheck"] = stage.health_check
    store(manifest["config"], config)
    store(entry, manifest | {"mediaType": entry["mediaType"]})
    entry["annotations"]["io.containerd.image.name"] = f"docker.io/library/thebes:{version}"
    (layout / "index.json").write_text(json.dumps(index, sort_keys=True))


def main(executable: str, version: str, commit: str, *arguments: str) -> None:
    stage = read_stage(DOCKERFILE.read_text())
    for name, _, value in (argument.partition("=") for argument in arguments):
        if name not in stage.arguments:
            sys.exit(f"the last stage of the Dockerfile has no argument {name}")
        stage.arguments[name] = value
    created = datetime.fromtimestamp(int(os.environ["SOURCE_DATE_EPOCH"]), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    labels = {"title": "thebes", "version": version, "revision": commit, "created": created}
    with tempfile.TemporaryDirectory() as directory:
        work = Path(directory)
        layout, image = work / "layout", f"--image={work}/layout:{version}"
        make_system(stage, work / "system.tar")
        make_program(stage, Path(executable), work / "program.tar")
        run("umoci", "init", "--layout", layout)
        run("umoci", "new", image)
        for layer in ("system", "program"):
            history = [f"--history.created={created}", f"--history.created_by=scripts/release: {layer}"]
            run("umoci", "raw", "add-layer", image, *history, work / f"{layer}.tar")
        options = [f"--config.label=org.opencontainers.image.{name}={value}" for name, value in labels.items()]
        run("umoci", "config", image, "--no-history", f"--created={created}", f"--config.env={PATH}", *options, *stage.options)
        complete(layout, stage, version)
        run("umoci", "gc", "--layout", layout)
        pack(layout, work / "image.tar", "oci-layout", "index.json", "blobs")
        with open(work / "image.tar", "rb") as archive:
            shutil.copyfileobj(archive, sys.stdout.buffer)


if __name__ == "__main__":
    main(*sys.argv[1:])
