# SPDX-License-Identifier: Apache-2.0
"""Receivers of alerts on loopback: an HTTP server in the place of Slack and of webhooks, and aiosmtpd."""
import base64
import email
import email.policy
import hashlib
import hmac
import json
import ssl
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

from support.harness import ROOT, free_port, until

CERTS = ROOT / "tests" / "wire" / "certs"
TRUST = {"SSL_CERT_FILE": str(CERTS / "ca.pem")}  # the environment of a server that trusts them


def tls(name="server"):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(CERTS / f"{name}.pem", CERTS / f"{name}-key.pem")
    return context


@dataclass
class Post:
    path: str
    headers: dict
    body: bytes
    status: int
    time: float

    @property
    def json(self):
        return json.loads(self.body)

    def is_signed_with(self, key):
        content = f"{self.headers['webhook-id']}.{self.headers['webhook-timestamp']}.".encode() + self.body
        mac = hmac.digest(base64.b64decode(key.removeprefix("whsec_")), content, hashlib.sha256)
        return self.headers["webhook-signature"] == "v1," + base64.b64encode(mac).decode()


class Hooks(ThreadingHTTPServer):
    """Records each POST. answers[path] lists the next answers as (status, headers, body); after them it is 200."""

    def __init__(self, certificate=None):
        super().__init__(("127.0.0.1", free_port()), HookHandler)
        self.scheme = "https" if certificate else "http"
        if certificate:
            self.socket = tls(certificate).wrap_socket(self.socket, server_side=True)
        self.posts, self.answers = [], {}
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *error):
        self.shutdown()
        self.server_close()

    def url(self, path):
        return f"{self.scheme}://127.0.0.1:{self.server_port}/{path}"

    def at(self, path, count=0):
        """Waits for so many posts to the path, and returns all."""
        def found():
            return [post for post in self.posts if post.path == f"/{path}"]
        until(lambda: len(found()) >= count, f"{count} posts to {path}", pause=0.02)
        return found()

    def changes(self, path, count=0):
        """Waits for so many changes in the accepted messages of a webhook, and returns all. A repeated id counts once."""
        def found():
            messages = {post.json["id"]: post.json for post in self.at(path) if post.status == 200}
            return [change for message in messages.values() for change in message["data"]["changes"]]
        until(lambda: len(found()) >= count, f"{count} changes at {path}", pause=0.02)
        return found()


class HookHandler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, headers, answer = (self.server.answers.get(self.path[1:]) or [(200, {}, "ok")]).pop(0)
        self.server.posts.append(Post(self.path, dict(self.headers), body, status, time.monotonic()))
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(answer)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer.encode())

    def log_message(self, *_):
        pass


class Mailbox:
    """A mail server. With STARTTLS, the default, it demands the login `ann`. `refusals` are its next replies to a mail."""
    PASSWORD = "pä55 word"

    def __init__(self, **options):
        self.mails, self.refusals, self.port = [], [], free_port()
        starttls = {"tls_context": tls(), "require_starttls": True, "auth_required": True, "authenticator": self.log_in}
        self.controller = Controller(self, hostname="127.0.0.1", port=self.port, server_hostname="mail.test", ready_timeout=60,
                                     **(options if "ssl_context" in options else starttls | options))

    def __enter__(self):
        self.controller.start()
        return self

    def __exit__(self, *error):
        self.controller.stop()

    def log_in(self, server, session, envelope, mechanism, given):
        self.mechanism = mechanism
        return AuthResult(success=(given.login, given.password) == (b"ann", self.PASSWORD.encode()), handled=False)

    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("nobody"):
            return "550 5.1.1 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        if self.refusals:
            return self.refusals.pop(0)
        mail = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        mail.recipients, mail.raw = envelope.rcpt_tos, envelope.content
        self.mails.append(mail)
        return "250 OK"

    def received(self, count):
        until(lambda: len(self.mails) >= count, f"{count} mails", pause=0.02)
        return self.mails
