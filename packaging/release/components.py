# SPDX-License-Identifier: Apache-2.0
"""Lists the components of a release's files in FOLDER/thebes-VERSION.cdx.json (CycloneDX 1.6), and validates the list.

usage: components.py FOLDER VERSION COMMIT      on the machine that has built them, with SOURCE_DATE_EPOCH
"""

import hashlib
import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import quote

from cyclonedx.schema import SchemaVersion  # type: ignore[import-not-found]
from cyclonedx.spdx import fixup_id  # type: ignore[import-not-found]
from cyclonedx.validation.json import JsonStrictValidator  # type: ignore[import-not-found]

Component = dict[str, Any]

LIBRARIES = Path(__file__).resolve().parents[1] / "libraries.txt"
FIELDS = "${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}\n"
OWN_LICENCE = [{"license": {"id": "Apache-2.0"}}]


def output(*argv: str | Path) -> str:
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True).stdout


def describe_package(row: str, place: str) -> Component:
    """Converts a row of dpkg-query with FIELDS."""
    name, version, architecture, source, source_version = row.split()
    upstream = quote(f"{source}@{source_version}", safe="")  # scanners look up vulnerabilities by the source package
    purl = f"pkg:deb/debian/{quote(name)}@{quote(version, safe=':')}?arch={architecture}&distro=debian-12&upstream={upstream}"
    return {"type": "library", "bom-ref": f"{place}:{name}", "name": name, "version": version, "purl": purl}


def list_libraries() -> tuple[list[Component], list[Component]]:
    """Returns the libraries in every executable, and those that only the tarball's contains."""
    everywhere: list[Component] = []
    static: list[Component] = []
    for row in LIBRARIES.read_text().splitlines():
        if row.startswith("#"):
            continue
        name, _, package, licence, executables = row.split("|")
        found = describe_package(output("dpkg-query", "--show", f"--showformat={FIELDS}", package), "linked")
        listed = everywhere if executables == "all" else static
        listed.append(found | {"name": name, "licenses": [{"expression": licence}]})
    return everywhere, static


def name_licence(name: str) -> dict[str, str]:
    """Returns the SPDX id for a short name of Debian if that is unambiguous, else the name."""
    spelled = "MIT" if name.lower() == "expat" else name
    if gnu := re.fullmatch(r"(A?GPL|LGPL|GFDL)-(\d)(\.\d)?(\+?)", name):
        spelled = f"{gnu[1]}-{gnu[2]}{gnu[3] or '.0'}-{'or-later' if gnu[4] else 'only'}"
    return {"id": known} if (known := fixup_id(spelled)) else {"name": name}


def read_licences(copyright_file: Path) -> list[dict[str, Any]]:
    """Returns the licences of the upstream files. If the file is not machine-readable, returns its text."""
    text = copyright_file.read_text(errors="replace")
    names: set[str] = set()
    for paragraph in re.split(r"\n\s*\n", text) if text.startswith("Format:") else []:
        files = re.search(r"(?m)^Files:(.*(?:\n[ \t].*)*)", paragraph)
        licence = re.search(r"(?m)^License: *(\S.*)", paragraph)
        if files and licence and not all(path.startswith("debian/") for path in files[1].split()):
            names.add(licence[1].strip())
    if not names:
        return [{"license": {"name": "see the text of Debian's copyright file", "text": {"content": text}}}]
    distinct = {json.dumps(licence): licence for licence in map(name_licence, sorted(names))}
    return [{"license": licence} for licence in distinct.values()]


def list_image_packages(image: Path) -> list[Component]:
    with tempfile.TemporaryDirectory() as directory, tarfile.open(image) as archive:

        def read(name: str) -> bytes:
            member = archive.extractfile(name)
            assert member
            return member.read()

        def blob(descriptor: dict[str, str]) -> bytes:
            return read("blobs/" + descriptor["digest"].replace(":", "/"))

        system = json.loads(blob(json.loads(read("index.json"))["manifests"][0]))["layers"][0]
        subprocess.run(["tar", "-C", directory, "-xz", "./var/lib/dpkg", "./usr/share/doc"], input=blob(system), check=True)
        rows = output("dpkg-query", f"--admindir={directory}/var/lib/dpkg", "--show", f"--showformat={FIELDS}")
        packages = [describe_package(row, "image") for row in rows.splitlines()]
        return [p | {"licenses": read_licences(Path(directory, "usr/share/doc", p["name"], "copyright"))} for p in packages]


def describe_file(path: Path, kind: str, version: str) -> Component:
    hashes = [{"alg": "SHA-256", "content": hashlib.sha256(path.read_bytes()).hexdigest()}]
    return {"type": kind, "bom-ref": path.name, "name": path.name, "version": version, "hashes": hashes}


def main(folder: str, version: str, commit: str) -> None:
    (package,), (tarball,), (chart,), (image,) = (
        Path(folder).glob(pattern) for pattern in ("*.deb", "*.tar.gz", "*.tgz", "*.oci.tar")
    )
    everywhere, static = list_libraries()
    packages = list_image_packages(image)
    depends = [{"name": "debian:depends", "value": output("dpkg-deb", "--field", package, "Depends").strip()}]
    files = [
        (describe_file(package, "application", version) | {"properties": depends}, everywhere),
        (describe_file(tarball, "application", version), everywhere + static),
        (describe_file(chart, "application", version), []),
        (describe_file(image, "container", version), everywhere + packages),
        *((describe_file(path, "library", version), []) for path in sorted(Path(folder).glob("libraries/*"))),
    ]
    thebes = {"type": "application", "bom-ref": "thebes", "name": "thebes", "version": version, "licenses": OWN_LICENCE}
    graph = [(thebes, [file for file, _ in files]), *files]
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "timestamp": datetime.fromtimestamp(int(os.environ["SOURCE_DATE_EPOCH"]), UTC).isoformat(),
            "component": thebes | {"properties": [{"name": "git:commit", "value": commit}]},
        },
        "components": [file for file, _ in files] + everywhere + static + packages,
        "dependencies": [{"ref": whole["bom-ref"], "dependsOn": [p["bom-ref"] for p in parts]} for whole, parts in graph],
    }
    text = json.dumps(document, indent=1) + "\n"
    if error := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
        sys.exit(f"the list of components is not valid CycloneDX: {error}")
    Path(folder, f"thebes-{version}.cdx.json").write_text(text)
    print(f"valid CycloneDX 1.6: {len(everywhere + static)} linked libraries, {len(packages)} packages in the image")


if __name__ == "__main__":
    main(*sys.argv[1:])
