# SPDX-License-Identifier: Apache-2.0
"""A small bucket in the test's process, which can fail on demand, and the command line for tiers."""
import http.server
import json
import re
import threading
from urllib.parse import parse_qs, unquote, urlsplit

from connectors.connector_tools import PASSWORD, Operator
from support.harness import nth_seq, until
from support.store_bytes import unpacked


class Bucket(http.server.ThreadingHTTPServer):
    """Serves one bucket under any name, and checks no signature. `keys` has the access key of each request.
    The methods in `refused` fail. A PUT is stored without an answer while it is in `unanswered`, and its key goes to `held`."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def serve(self):
            bucket, url = self.server, urlsplit(self.path)
            key, body = unquote(url.path)[1:].partition("/")[2], self.rfile.read(int(self.headers.get("Content-Length", 0)))
            bucket.keys.append(re.sub(r".*Credential=(.*?)/.*", r"\1", self.headers.get("Authorization", "")))
            if bucket.is_down or (key and self.command in bucket.refused):
                return self.answer(503)
            if self.command == "PUT":
                bucket.objects[key] = body
                return self.hold(key) if "PUT" in bucket.unanswered else self.answer(200, ETag='"1"', **bucket.version_headers["PUT"])
            if self.command == "DELETE":
                bucket.objects.pop(key, None)
                return self.answer(200, **bucket.version_headers["DELETE"])
            return self.read(bucket.objects.get(key)) if key else self.list({name: values[0] for name, values in parse_qs(url.query).items()})

        def hold(self, key):
            """Waits until the server has left. If the connection ended sooner, the server would give the object up and write another."""
            self.server.held.append(key)
            self.rfile.read()

        def read(self, stored):
            if stored is None:
                return self.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")
            first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
            part = stored[first:last + 1]
            if not part:
                return self.answer(416, b"<Error><Code>InvalidRange</Code></Error>")
            return self.answer(206, part, **{"Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(stored)}"})

        def list(self, query):
            """The first page is empty, as S3's may be after many deletions."""
            token = query.get("continuation-token")
            after = token[1:] if token else query.get("start-after", "")
            keys = sorted(key for key in list(self.server.objects) if key.startswith(query.get("prefix", "")) and key > after)
            page = keys[:3] if token else []
            rows = "".join(f"<Contents><Key>{key}</Key><ETag>1</ETag><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>" for key in page)
            more = f"<IsTruncated>true</IsTruncated><NextContinuationToken>t{page[-1] if page else after}</NextContinuationToken>" if len(keys) > len(page) else ""
            self.server.listings += not more
            self.answer(200, f"<ListBucketResult>{rows}{more}</ListBucketResult>".encode())

        def answer(self, status, body=b"", **headers):
            self.send_response(status)
            for name, value in {**headers, "Content-Length": len(body)}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

        do_GET = do_PUT = do_DELETE = serve

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.port, self.objects, self.keys, self.is_down = self.server_address[1], {}, [], False
        self.refused, self.unanswered, self.held, self.listings = set(), set(), [], 0
        self.version_headers: dict[str, dict[str, str]] = {"PUT": {}, "DELETE": {}}
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *_):
        """The server cancels requests."""

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def has(self, text):
        return any(text.encode() in unpacked(stored) for stored in list(self.objects.values()))


class Admin(Operator):
    def json(self, *words, **how):
        return json.loads(self(*words, "--json", **how))

    def api(self, subject, body=""):
        return json.loads(self("request", f"$JS.API.{subject}", json.dumps(body) if body else "", "--raw", "--timeout", "30s"))

    def tier(self, bucket, name="cold"):
        self("tier", "add", name, "s3://lake/thebes", "--endpoint", f"http://127.0.0.1:{bucket.port}", "--access-key", "shop", "--secret-file", "-", input=PASSWORD)

    def info(self, stream="events$1"):
        return self.api(f"STREAM.INFO.{stream}")

    def tiered(self, count, stream="events$1"):
        """Waits until the first `count` messages have left the disks."""
        until(lambda: self.info(stream).get("tier", {}).get("tiered_seq", 0) >= nth_seq(count), f"{count} messages in the tier", 120, 0.1)

    def all(self, group, station="events"):
        return self("consume", station, "--group", group, "--timeout", "30s").splitlines()
