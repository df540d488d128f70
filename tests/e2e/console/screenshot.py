# SPDX-License-Identifier: Apache-2.0
"""Retakes docs/images/console.png: the station `orders` of shop.py, while its clients work.

The console uses the system's fonts. The picture has those of Debian's packages fonts-inter and fonts-jetbrains-mono.
"""
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import shop
from console_site import Site, open_browser, open_page, settled, web_config
from support import harness

PICTURE = harness.ROOT / "docs/images/console.png"
BYTES_MAX = 200_000
MEASURING_MS = 30_000  # the small charts need some points


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        server = harness.Server(directory, config=web_config(), jetstream=True).start()
        try:
            site = Site(server)
            shop.fill(site.url)
            with shop.Clients(site.url, orders_per_second=8), open_browser() as browser:
                page = settled(open_page(browser, site.base, "/stations/orders", "operations", viewport={"width": 1440, "height": 840}))
                page.wait_for_timeout(MEASURING_MS)
                picture = page.screenshot()
                assert not page.problems, page.problems
        finally:
            server.end()
    assert len(picture) <= BYTES_MAX, f"the picture has {len(picture)} bytes"
    PICTURE.parent.mkdir(exist_ok=True)
    PICTURE.write_bytes(picture)
    print(f"{PICTURE}: {len(picture)} bytes")


if __name__ == "__main__":
    main()
