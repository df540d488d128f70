# SPDX-License-Identifier: Apache-2.0
"""Installs the built libraries outside the checkout, and runs applications of them."""
import json
import shutil
import signal
import subprocess
import sys
import textwrap
from pathlib import Path

from support.cli_run import default_signals, environment
from support.harness import BUILD, ROOT, START_SECONDS, until

HERE = Path(__file__).parent
LANGUAGES = ["python", "javascript"]


def check(*argv, **how):
    done = subprocess.run([*map(str, argv)], capture_output=True, text=True, **how)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def install(folder):
    """The folder first gets the NATS clients, so that pip and npm need no registry to check the dependencies."""
    check(ROOT / "scripts/build-libraries", folder / "packages")
    [wheel], [tarball] = folder.glob("packages/*.whl"), folder.glob("packages/*.tgz")

    check(sys.executable, "-m", "venv", "--without-pip", folder / "venv")
    [site] = folder.glob("venv/lib/*/site-packages")
    for path in BUILD.glob("libraries-venv/lib/*/site-packages/nats*"):
        shutil.copytree(path, site / path.name)
    check(BUILD / "libraries-venv/bin/pip", "--python", folder / "venv/bin/python", "install", "--no-index", wheel)

    (folder / "package.json").write_text("{}")
    for name in ("@nats-io", "tweetnacl"):
        shutil.copytree(BUILD / "libraries-javascript/node_modules" / name, folder / "node_modules" / name)
    check("npm", "install", "--offline", "--no-audit", "--no-fund", tarball, cwd=folder)

    for name in ("application.py", "application.mjs"):
        shutil.copy(HERE / name, folder)
    return folder


def interpreter(folder, language):
    return folder / "venv/bin/python" if language == "python" else shutil.which("node")


def is_running(pid):
    """A zombie does not count, because a container may have no process that reaps orphans."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


def run(folder, language, url, source):
    """Runs a program, and returns its output."""
    words = ["-c"] if language == "python" else ["--input-type=module", "-e"]
    return check(interpreter(folder, language), *words, textwrap.dedent(source), cwd=folder, timeout=4 * START_SECONDS,
                 env=environment({"THEBES_URL": url}), preexec_fn=default_signals)


class Application:
    """A process of application.py or application.mjs. Its output goes to files."""

    def __init__(self, folder, language, verb, path, variables=None, **options):
        self.output, self.log = path.with_suffix(".out"), path.with_suffix(".log")
        program = folder / ("application.py" if language == "python" else "application.mjs")
        argv = [interpreter(folder, language), program, verb, json.dumps({"queue": "jobs", **options})]
        with open(self.output, "w") as output, open(self.log, "w") as log:
            self.process = subprocess.Popen(argv, cwd=folder, env=environment(variables), stdin=subprocess.PIPE,
                                            stdout=output, stderr=log, text=True, preexec_fn=default_signals)
        self.call_count, self.read_bytes, self.read_events = 0, 0, []

    def events(self, kind):
        with open(self.output, "rb") as output:
            output.seek(self.read_bytes)
            complete = b"".join(output.read().rpartition(b"\n")[:2])
        self.read_bytes += len(complete)
        self.read_events += map(json.loads, complete.splitlines())
        return [event for event in self.read_events if event["event"] == kind]

    def awaits(self, kind, count=1, seconds=START_SECONDS):
        until(lambda: self.process.poll() is not None or len(self.events(kind)) >= count, f"{count} of {kind}", seconds)
        assert len(self.events(kind)) >= count, self.log.read_text()[-3000:]
        return self.events(kind)

    def send(self, method, *arguments, **options):
        self.call_count += 1
        print(json.dumps([method, arguments, options]), file=self.process.stdin, flush=True)

    def results(self, seconds=START_SECONDS):
        return [event["value"] for event in self.awaits("result", self.call_count, seconds)]

    def call(self, method, *arguments, **options):
        self.send(method, *arguments, **options)
        return self.results()[-1]

    def terminate(self):
        self.process.send_signal(signal.SIGTERM)
        return self

    def exit_code(self):
        return self.process.wait(START_SECONDS)

    def end(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
