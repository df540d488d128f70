"""A small HTTP client for the web port, which sends exactly the headers that a test gives it."""

import base64
import http.client
import json
from urllib.parse import urlencode, urlparse

WEB = ("--web", "127.0.0.1:-1")


def web_url(server):
    return server.web


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


class Answer:
    def __init__(self, response):
        self.status, self.headers, self.body = response.status, response.headers, response.read()

    @property
    def json(self):
        return json.loads(self.body)

    @property
    def message(self):
        return self.json["error"]["message"]

    def __repr__(self):
        return f"{self.status} {self.body[:2000]!r}"


class Web:
    """Each request has a connection of its own. `server` may be a URL. Paths without a leading slash are below /api/v1/."""

    def __init__(self, server, user=None, password=None, token=None, headers=None, context=None, source=None):
        self.server, self.context, self.source = server, context, source
        self.headers = dict(headers or {})
        if user is not None:
            self.headers["Authorization"] = basic(user, password)
        if token is not None:
            self.headers["Authorization"] = f"Bearer {token}"

    @property
    def url(self):
        return self.server if isinstance(self.server, str) else self.server.web

    def connect(self):
        url, options = urlparse(self.url), {"timeout": 60, "source_address": (self.source, 0) if self.source else None}
        if url.scheme == "https":
            return http.client.HTTPSConnection(url.hostname, url.port, context=self.context, **options)
        return http.client.HTTPConnection(url.hostname, url.port, **options)

    def send(self, connection, method, path, json=None, data=None, headers=None, params=None):
        """Sends a request without reading its answer."""
        headers = {**self.headers, **(headers or {})}
        if json is not None:
            data = encode(json)
            headers.setdefault("Content-Type", "application/json")
        path = urlparse(self.url).path.rstrip("/") + (path if path.startswith("/") else "/api/v1/" + path)
        connection.request(method, path + ("?" + urlencode(params, doseq=True) if params else ""), data, headers)

    def open(self, path, method="GET", **options):
        """Returns the response with its body unread, for streams. Closing it closes the connection."""
        connection = self.connect()
        self.send(connection, method, path, **options)
        response = connection.getresponse()
        if connection.sock:
            connection.sock.close()  # the response keeps the socket open
        return response

    def request(self, method, path, **options):
        with self.open(path, method, **options) as response:
            return Answer(response)

    def get(self, path, **options):
        return self.request("GET", path, **options)

    def post(self, path, **options):
        return self.request("POST", path, **options)

    def put(self, path, **options):
        return self.request("PUT", path, **options)

    def patch(self, path, **options):
        return self.request("PATCH", path, **options)

    def delete(self, path, **options):
        return self.request("DELETE", path, **options)


def encode(value):
    return json.dumps(value).encode()
