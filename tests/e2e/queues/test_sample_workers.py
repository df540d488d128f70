# SPDX-License-Identifier: Apache-2.0
"""The workers of the README, the manual and examples/ run each job once. Their text is read from those files."""

import pytest

from support.cli_run import good, thebes
from support.harness import ROOT, free_port
from support.sample_workers import QUEUE_OPTIONS, Workers, block, edited, readme_program

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

RUN_IN_PYTHON = 'import os, subprocess; subprocess.run([os.environ["JOB"], {}])'
NO_PUBLISH = (r'^.*js\.publish\("jobs".*\n', "")
NO_IMAGES = ("number <= 3", "number <= 0")
NO_END = ("done < 3", "done < 99")


def readme():
    text = edited(block(ROOT / "README.md", "python", "fetch"), NO_PUBLISH)
    return "py", readme_program(text, f"def resize(data): {RUN_IN_PYTHON.format('data')}")


def manual():
    work = (r"print\(job\.data\.decode\(\)\)", RUN_IN_PYTHON.format("job.data"))
    return "py", edited(block(ROOT / "docs/use/queues.md", "python", "fetch"), NO_PUBLISH, work)


def command():
    return "sh", edited(block(ROOT / "docs/use/messages.md", "sh", "--exec"), ("'convert .*'", "./resize"))


def rest():
    return "sh", edited(block(ROOT / "docs/use/rest.md", "sh", "consume"), ("sleep 10", "sleep 0.3"))


def python():
    work = (r'^    if image == "image 2"', rf"    {RUN_IN_PYTHON.format('image')}\n\g<0>")
    return "py", edited((ROOT / "examples/jobs.py").read_text(), (r"range\(1, 4\)", "()"), NO_END, work)


def javascript():
    work = (r'if \(image === "image 2"',
            r'(await import("child_process")).execFileSync(process.env.JOB, [image]); \g<0>')
    return "mjs", edited((ROOT / "examples/jobs.mjs").read_text(), NO_IMAGES, NO_END, work)


def go():
    work = ('if image == "image 2"', r'exec.Command(os.Getenv("JOB"), image).Run(); \g<0>')
    imports = ('"os"', '"os"; "os/exec"')
    return "go", edited((ROOT / "examples/go/main.go").read_text(), NO_IMAGES, NO_END, work, imports)


def c():
    work = (r"return strcmp\(image", r'setenv("IMAGE", image, 1); system("$JOB $IMAGE"); \g<0>')
    return "c", edited((ROOT / "examples/jobs.c").read_text(), NO_IMAGES, NO_END, work)


OTHER_CLIENTS = [pytest.param(sample, marks=[pytest.mark.other_client, pytest.mark.costly])
                 for sample in (javascript, go, c, rest)]
SAMPLES = [readme, manual, command, python, *OTHER_CLIENTS]


@pytest.fixture
def workers(make_server, tmp_path, sample):
    server = make_server("--web", f"127.0.0.1:{free_port()}", jetstream=True, config="journal { slot_size: 8MiB }")
    # Only the README's worker relies on lease renewal. The others send heartbeats.
    is_renewed = sample is readme
    add = ["queue", "add", "jobs", *([] if is_renewed else ["--auto-renew", "0s"])]
    good(thebes(*add, *QUEUE_OPTIONS, "--server", server.url()))
    return Workers(server, tmp_path, *sample(), is_renewed=is_renewed)


@pytest.mark.parametrize("sample", SAMPLES)
def test_slow_jobs_run_once_although_they_end_during_an_outage(workers):
    workers.check_slow_jobs_and_outage()


@pytest.mark.costly
@pytest.mark.parametrize("sample", SAMPLES)
def test_idle_workers_outlast_an_outage_and_then_take_one_job_each(workers):
    workers.check_empty_queue_and_outage()
