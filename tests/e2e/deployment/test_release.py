# SPDX-License-Identifier: Apache-2.0
"""scripts/release in a clone of the last commit, and its files as a user gets them. Needs root.

THEBES_RELEASE_DIR names the folder of an existing release, which is then tested instead of a new one."""
import hashlib
import json
import os
import re
import shutil
import signal
import sys
import tarfile
from pathlib import Path

import pytest
import yaml

from debian_13 import fresh as fresh  # a fixture
from deployment_tools import output
from image_runner import Container, Image, ImagePod
from support.harness import BUILD, ROOT, until
from test_helm import one, render
from test_install import VERSION, Machine, machine_of, run, script

pytestmark = [pytest.mark.thebes, pytest.mark.install, pytest.mark.bulk, pytest.mark.timeout(3600), pytest.mark.xdist_group("install"),
              pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

LAST_STAGE = (ROOT / "Dockerfile").read_text().split("\nFROM ")[-1].replace("\\\n", "")


def instruction(name):
    return re.search(f"(?m)^{name} (.*)$", LAST_STAGE)[1]


def make_clone(path):
    run("git", "clone", "--quiet", "--depth", "1", f"file://{ROOT}", path)
    (path / "build").mkdir()
    (path / "build/tools").symlink_to(BUILD / "tools")
    return path


def only(folder, pattern):
    (found,) = folder.glob(pattern)
    return found


@pytest.fixture(scope="module")
def release(module_path):
    if given := os.environ.get("THEBES_RELEASE_DIR"):
        script("release_tools")
        return Path(given).resolve()
    clone = make_clone(module_path / "clone")
    run(clone / "scripts/release", "out", cwd=module_path)
    return module_path / "out"


@pytest.fixture(scope="module")
def image(release, module_path):
    return Image(f"oci-archive:{only(release, '*.oci.tar')}:{VERSION}", module_path)


@pytest.fixture
def data(tmp_path):
    (tmp_path / "data").mkdir()
    return tmp_path / "data"


# ---- refusals ----


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new, 1))


def commit(clone):
    run("git", "-c", "user.name=test", "-c", "user.email=test@thebes.invalid", "commit", "--quiet", "--all", "--message", "change", cwd=clone)


def test_changes_other_versions_and_an_existing_folder_are_refused(tmp_path):
    clone = make_clone(tmp_path / "clone")

    def refusal(folder=tmp_path / "out"):
        return run(clone / "scripts/release", folder, expect=1)

    (clone / "notes").touch()
    assert "commit or remove these changes:\n?? notes" in refusal()
    (clone / "notes").unlink()
    edit(clone / "CMakeLists.txt", f"THEBES_VERSION {VERSION}", "THEBES_VERSION 9.8.7")
    assert " M CMakeLists.txt" in refusal()
    commit(clone)
    assert f"has version 9.8.7, but version in helm/thebes/Chart.yaml has {VERSION}: run the CMake target generate" in refusal()
    script("preset_build", "release", "generate_versions", cwd=clone)
    commit(clone)
    assert f"has version 9.8.7, but the first section of CHANGELOG.md has {VERSION}" in refusal()
    edit(clone / "CHANGELOG.md", f"## {VERSION}", "## 9.8.7")
    commit(clone)
    assert f"{tmp_path} exists" in refusal(tmp_path)
    edit(clone / "helm/thebes/Chart.yaml", "appVersion: 9.8.7", "appVersion: 9.8.6")
    commit(clone)
    assert "appVersion in helm/thebes/Chart.yaml has 9.8.6" in refusal()
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("line", ["ENV A=$PATH", "RUN touch /late", "COPY conf /etc/thebes", "CMD thebes version", "EXPOSE 53/udp"])
def test_an_instruction_that_would_have_another_effect_than_in_docker_is_refused(tmp_path, line):
    shutil.copytree(ROOT / "packaging/release", tmp_path / "packaging/release")
    (tmp_path / "Dockerfile").write_text((ROOT / "Dockerfile").read_text() + line + "\n")
    assert f"cannot follow this line of the Dockerfile: {line}" in run(sys.executable, tmp_path / "packaging/release/image.py", "thebes", "1", "c", expect=1)


# ---- files ----


def test_checksums_cover_all_files(release):
    verified = re.findall(r"(?m)^(\S+): OK$", run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=release))
    files = {str(path.relative_to(release)) for path in release.rglob("*") if path.is_file()}
    assert len(verified) == 7 and {*verified, "SHA256SUMS"} == files


def test_archives_have_the_time_of_the_commit(release):
    time = int(run("git", "log", "-1", "--format=%ct", json.loads(only(release, "*.cdx.json").read_text())["metadata"]["component"]["properties"][0]["value"], cwd=ROOT))
    for pattern in ("*.tar.gz", "*.tgz", "*.oci.tar"):
        with tarfile.open(only(release, pattern)) as archive:
            assert {(member.mtime, member.uid) for member in archive} == {(time, 0)}


def check_service(machine, log):
    assert machine.run("thebes", "version").split()[1] == f"v{VERSION}"
    machine.configure("#port: 4222", f"port: {machine.port}")
    try:
        machine.start(log)
        machine.run("thebes", "station", "add", "orders")
        machine.run("thebes", "produce", "orders", "first order")
        assert machine.run("thebes", "consume", "orders", "--group", "cli") == "first order\n"
    finally:
        machine.stop()


def test_package_installs_and_serves_on_debian_12(release, tmp_path):
    package = only(release, "*.deb")
    script("install_root_make", package)
    for machine in machine_of(tmp_path):
        machine.install(package)
        check_service(machine, tmp_path / "log")


def test_package_installs_and_serves_on_debian_13(release, fresh, tmp_path):
    """Some libraries have the suffix t64 there, and provide the names that the package depends on."""
    package = shutil.copy(only(release, "*.deb"), fresh.root / "thebes.deb")
    assert fresh.run("cat", "/etc/debian_version").startswith("13.")
    fresh.run("apt-get", "update")
    fresh.run("env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "--yes", "--no-install-recommends", "/thebes.deb")
    check_service(Machine(fresh.root), tmp_path / "log")
    optional = run("dpkg-deb", "--show", "--showformat=${Recommends}, ${Suggests}", package)
    fresh.run("apt-get", "satisfy", "--simulate", optional)


def test_tarball_serves(release, tmp_path, make_server):
    run("tar", "-C", tmp_path, "--strip-components=1", "-xf", only(release, f"thebes-{VERSION}-linux-*.tar.gz"))
    program = tmp_path / "bin/thebes"
    assert run(program, "version").split()[1] == f"v{VERSION}"
    at = ("--server", make_server(binary=program, jetstream=True, config="journal { slot_size: 8MiB }").url(), "--timeout", "60s")
    run(program, "station", "add", "orders", *at)
    run(program, "produce", "orders", "first order", *at)
    assert run(program, "consume", "orders", "--group", "cli", *at) == "first order\n"


def test_components_are_valid_and_match_the_files(release, image, tmp_path):
    path = only(release, f"thebes-{VERSION}.cdx.json")
    validate = ("import sys; from cyclonedx.schema import SchemaVersion; from cyclonedx.validation.json import JsonStrictValidator;"
                "sys.exit(JsonStrictValidator(SchemaVersion.V1_6).validate_str(sys.stdin.read()))")
    run(BUILD / "tools/release-venv/bin/python", "-c", validate, input=path.read_text())
    document = json.loads(path.read_text())
    components = {c["bom-ref"]: c for c in document["components"]}
    parts = {row["ref"]: {components[ref]["name"]: components[ref] for ref in row["dependsOn"]} for row in document["dependencies"]}
    assert len(parts["thebes"]) == 6
    for name, file in parts["thebes"].items():
        assert file["hashes"][0]["content"] == hashlib.sha256(only(release, f"**/{name}").read_bytes()).hexdigest()
        assert all(part["licenses"] for part in parts[name].values())

    # tzdata is both compiled into the executable and installed in the image, so names alone do not tell the two kinds apart.
    refs = {row["ref"]: set(row["dependsOn"]) for row in document["dependencies"]}
    of_image, of_executable = (refs[only(release, pattern).name] for pattern in ("*.oci.tar", "*.deb"))
    assert of_executable < of_image and "linked:libraft-dev" in of_executable
    in_image = {components[ref]["name"]: components[ref] for ref in of_image - of_executable}
    installed = dict(row.split() for row in run("chroot", image.root, "dpkg-query", "--show", "--showformat=${Package} ${Version}\n").splitlines())
    assert {name: part["version"] for name, part in in_image.items()} == installed
    assert {"license": {"id": "Apache-2.0"}} in in_image["libssl3"]["licenses"]

    tarball = only(release, "*.tar.gz")
    run("tar", "-C", tmp_path, "--strip-components=1", "-xf", tarball)
    linked = parts[tarball.name]
    assert set(linked) == set(re.findall(r"(?m)^\| \[(\w+)\]", (tmp_path / "share/doc/thebes/licences/README.md").read_text()))
    assert linked["OpenSSL"]["version"] == in_image["libssl3"]["version"]  # which has Debian's security updates
    assert linked["OpenSSL"]["version"].partition("-")[0].encode() + b"\0" in (tmp_path / "bin/thebes").read_bytes()


# ---- the image ----


def test_image_equals_that_of_the_dockerfile(image):
    config = image.config
    assert [config[key] for key in ("User", "WorkingDir", "StopSignal")] == [instruction(name) for name in ("USER", "WORKDIR", "STOPSIGNAL")]
    assert [config["Entrypoint"], config["Cmd"]] == [json.loads(instruction(name)) for name in ("ENTRYPOINT", "CMD")]
    assert set(config["ExposedPorts"]) == {f"{port}/tcp" for port in instruction("EXPOSE").split()} and list(config["Volumes"]) == [instruction("VOLUME")]
    assert config["Healthcheck"]["Test"] == ["CMD", *json.loads(instruction("HEALTHCHECK").partition(" CMD ")[2])]
    assert set(instruction("ENV").split()) < set(config["Env"])
    assert config["Labels"]["org.opencontainers.image.version"] == VERSION
    packages = re.search(r"--no-install-recommends (.*?)&&", instruction("RUN"))[1].replace("$RUNTIMES", "").split()
    assert run("chroot", image.root, "dpkg-query", "--show", "--showformat=${db:Status-Status}\n", *packages).split() == ["installed"] * len(packages)
    assert (image.root / "usr/share/doc/thebes/copyright").read_text() == (ROOT / "packaging/debian/copyright").read_text()
    volume = (image.root / "data").stat()
    assert (volume.st_uid, volume.st_gid, volume.st_mode & 0o777) == (*image.user, 0o700)
    assert (image.root / "etc/hostname").read_text() == (image.root / "etc/resolv.conf").read_text() == ""
    assert "bookworm-security" in (image.root / "etc/apt/sources.list").read_text()


def test_image_converts_to_the_format_of_docker(release, image, tmp_path):
    run("skopeo", "copy", f"oci-archive:{only(release, '*.oci.tar')}", f"docker-archive:{tmp_path}/docker.tar:thebes:{VERSION}")
    assert json.loads(output("skopeo", "inspect", "--config", "--raw", f"docker-archive:{tmp_path}/docker.tar"))["config"] == image.config


def test_entry_point_keeps_messages_in_the_volume_and_loads_the_libraries_of_connectors(image, data, tmp_path):
    with Container(image, {"/data": data}) as container:
        assert not container.is_healthy()
        server = container.start(tmp_path / "log")
        assert re.search(r"(?m)^Uid:\t(\d+)", Path(f"/proc/{server.pid}/status").read_text())[1] == instruction("USER").partition(":")[0]
        assert container.execute("thebes", "version").split()[1] == f"v{VERSION}"
        container.execute("thebes", "station", "add", "orders")
        container.execute("thebes", "produce", "orders", "first order")
        server.send_signal(signal.Signals[image.config["StopSignal"]])
        assert server.wait(60) == 0 and (data / "jetstream").exists()
        server = container.start(tmp_path / "log")
        assert container.execute("thebes", "consume", "orders", "--group", "billing") == "first order\n"
        server.terminate()
        assert server.wait(60) == 0

        (data / "thebes.conf").write_text('outbound_allow: ["127.0.0.1"]\n')
        container.start(tmp_path / "log", *image.config["Cmd"], "-c", "/data/thebes.conf")
        for kind, url in {"kafka": "kafka://127.0.0.1:9092", "postgres": "postgres://shop@127.0.0.1:5432/shop", "amqp": "amqp://shop@127.0.0.1:5672"}.items():
            container.execute("thebes", "connector", "add", kind, url)  # nothing listens in the container's network
            assert re.search("Connection refused|a socket error", container.execute("thebes", "connector", "test", kind, expect=1))


def test_chart_names_the_image_and_its_pod_runs_there(release, image, tmp_path):
    chart = release / f"thebes-{VERSION}.tgz"
    described = yaml.safe_load(output(BUILD / "tools/bin/helm", "show", "chart", chart))
    assert described["version"] == described["appVersion"] == VERSION
    objects = render(chart=chart)
    spec = one(objects, "StatefulSet")["spec"]["template"]["spec"]
    (entry,) = json.loads(output("tar", "-xOf", only(release, "*.oci.tar"), "index.json"))["manifests"]
    assert {f"docker.io/library/{c['image']}" for c in spec["containers"]} == {entry["annotations"]["io.containerd.image.name"]} == {f"docker.io/library/thebes:{VERSION}"}
    assert (spec["securityContext"]["runAsUser"], spec["securityContext"]["runAsGroup"]) == image.user

    pod = ImagePod(tmp_path, objects, {})
    with Container(image, {path: pod.volume(name) for path, name in pod.mounts.items()}) as container:
        pod.enter = container.enter
        try:
            container.await_health(pod.start("nats"), tmp_path / "nats.log")
            pod.start("reloader")
            assert container.execute("openssl", "version")  # for the Job that generates the password
            for words in (("station", "add", "orders"), ("produce", "orders", "first order"), ("consume", "orders", "--group", "cli")):
                done = pod.execute("nats", "thebes", *words)
                assert done.returncode == 0, done.stderr
            assert done.stdout == "first order\n"
            until(lambda: "Reloaded" in pod.log("nats"), "the signal of the reloader", pause=0.1)
            assert pod.terminate("nats") == 0 and pod.log("reloader") == ""
        finally:
            pod.end()


def test_image_with_runtimes_runs_functions(image, data, tmp_path):
    archive = tmp_path / "runtimes.oci.tar"
    run("sh", "-c", 'SOURCE_DATE_EPOCH=1 "$@" >"$0"', archive, sys.executable, ROOT / "packaging/release/image.py", image.root / "usr/bin/thebes", VERSION,
        "commit", "RUNTIMES=python3 nodejs")
    sources = {"upper.py": "def handler(payload, headers, inputs):\n    return payload.upper()\n",
               "upper.js": "exports.handler = payload => payload.toString().toUpperCase();\n"}
    for name, text in {**sources, "thebes.conf": 'http_port: 8222\njetstream { store_dir: "/data" }\nfunctions { enabled: true }\n'}.items():
        (data / name).write_text(text)
    with Container(Image(f"oci-archive:{archive}:{VERSION}", tmp_path), {"/data": data}) as container:
        container.start(tmp_path / "log", "-c", "thebes.conf")
        for name in sources:
            container.execute("thebes", "function", "add", name[-2:], name)
            assert "FIRST ORDER" in container.execute("thebes", "function", "test", name[-2:], "first order")
