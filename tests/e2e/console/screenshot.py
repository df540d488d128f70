# SPDX-License-Identifier: Apache-2.0
"""Retakes docs/images/console.png, or the file that is named: a queue with jobs in every state, and its workers.

The console uses the system's fonts. The picture has those of Debian's packages fonts-inter and fonts-jetbrains-mono.
"""
import contextlib
import json
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from console_site import Site, open_browser, open_page, settled, web_config
from support import harness
from support.cli_run import spawn

PICTURE = harness.ROOT / "docs/images/console.png"
BYTES_MAX = 200_000
QUEUE = "videos"
WORKER = """case $(cat) in
*keynote*) echo "moov atom not found" >&2; exit 65;;
*webinar*) echo "upload failed: 503 Slow Down" >&2; exit 1;;
*podcast*) echo "source download timed out" >&2; exit 1;;
*clip*) ;;
*) sleep 600;;
esac"""
FAILING = ["keynote", "webinar", "podcast"]
SLOW = ["product-tour", "interview", "onboarding", "town-hall", "trailer"]
WORKER_COUNT = 3


def add_jobs(site: Site) -> None:
    def payload(name: str) -> str:
        return json.dumps({"file": f"{name}.mov", "height": 1080}, separators=(",", ":"))

    site.cli("queue", "add", QUEUE, "--retry-delay", "5m,30m")
    site.cli("job", "add", QUEUE, input="".join(payload(f"clip-{number}") + "\n" for number in range(128)))
    for number, name in enumerate(FAILING + SLOW, 4211):
        site.cli("job", "add", QUEUE, payload(name), "--id", f"video-{number}")
    site.cli("job", "add", QUEUE, payload("launch"), "--id", "video-4219", "--delay", "45m")


@contextlib.contextmanager
def worker(site: Site) -> Iterator[None]:
    with spawn("--server", site.url, "work", QUEUE, "--drain", "1s", "--", "sh", "-c", WORKER) as process:
        try:
            yield
        finally:
            process.terminate()
            process.communicate(timeout=60)


def take_picture(site: Site) -> bytes:
    def are_workers_busy() -> bool:
        return SLOW[WORKER_COUNT - 1] in site.cli("job", "ls", QUEUE, "--state", "running")

    with contextlib.ExitStack() as stack:
        for _ in range(WORKER_COUNT):
            stack.enter_context(worker(site))
        harness.until(are_workers_busy, "busy workers")

        browser = stack.enter_context(open_browser())
        viewport = {"width": 1440, "height": 856}
        page = settled(open_page(browser, site.base, f"/queues/{QUEUE}/jobs", "root", viewport=viewport))
        page.wait_for_timeout(5000)
        picture = page.screenshot()
        assert not page.problems, page.problems
    return picture


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        server = harness.Server(directory, config=web_config(), jetstream=True).start()
        try:
            site = Site(server)
            add_jobs(site)
            picture = take_picture(site)
        finally:
            server.end()

    assert len(picture) <= BYTES_MAX, f"the picture has {len(picture)} bytes"
    path = Path(sys.argv[1]) if len(sys.argv) > 1 else PICTURE
    path.write_bytes(picture)
    print(f"{path}: {len(picture)} bytes")


if __name__ == "__main__":
    main()
