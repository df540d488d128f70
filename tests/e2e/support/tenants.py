# SPDX-License-Identifier: Apache-2.0
"""Plain connections with headers, and accounts of the configuration file, for the tests of sharing."""
import json
from collections import namedtuple

from support.harness import until
from support.jwt_tools import Raw, login_error

Message = namedtuple("Message", "subject reply payload header")


class Tenant(Raw):
    """`who` is the name of a user whose password is `pw`, or a User."""

    def __init__(self, server, who, *subjects, **fields):
        login = {"user": who, "pass": "pw"} if isinstance(who, str) else {"who": who}
        super().__init__(server, headers=True, no_responders=True, **login, **fields)
        if not self.error:
            self.sync("".join(f"SUB {subject} s{sid}\r\n" for sid, subject in enumerate(subjects)))

    def read(self):
        try:
            line = self.file.readline().decode().rstrip()
        except ConnectionError:
            return ""
        words = line.split()
        if line.startswith(("MSG ", "HMSG ")):
            has_header = words[0] == "HMSG"
            body, header_bytes = self.file.read(int(words[-1]) + 2)[:-2].decode(), int(words[-2]) if has_header else 0
            reply = words[3] if len(words) == 5 + has_header else None
            self.messages.append(Message(words[1], reply, body[header_bytes:], body[:header_bytes]))
        if line == "PING":
            self.send("PONG\r\n")
        return line

    def put(self, subject, text="", reply="", header=""):
        """Publishes, and returns the server's errors."""
        block = f"NATS/1.0\r\n{header}\r\n\r\n" if header else ""
        head = f"HPUB {subject} {reply} {len(block)}" if header else f"PUB {subject} {reply}"
        return self.sync(f"{head} {len(block) + len(text)}\r\n{block}{text}\r\n")

    def take(self):
        """Returns all that a single server has sent so far."""
        self.sync()
        taken, self.messages = self.messages, []
        return taken

    def subjects(self):
        return [message.subject for message in self.take()]

    def ask(self, subject, body=""):
        """Returns the JSON of the answer; None for "no responders"."""
        self.sync("SUB _INBOX.ask ask\r\nUNSUB ask 1\r\n")
        self.publish(subject, body if isinstance(body, str) else json.dumps(body), "_INBOX.ask")
        while (message := self.next_message()).subject != "_INBOX.ask":
            pass
        return None if "503" in message.header else json.loads(message.payload)


def request_info(message):
    lines = [line for line in message.header.split("\r\n") if line.lower().startswith("nats-request-info:")]
    assert len(lines) == 1, message
    return json.loads(lines[0].partition(":")[2])


def accounts(**bodies):
    """Each account has a user with its name in lower case, unless its text has users."""
    def users(name, body):
        return "" if "users:" in body else f"users: [{{user: {name.lower()}, password: pw}}]"
    return "accounts {\n" + "".join(f"{name} {{\n{users(name, body)}\n{body}\n}}\n" for name, body in bodies.items()) + "}\n"


def wait_for_user(nodes, user, password):
    """A new user is confirmed after a second, even if a node has not applied the change yet."""
    until(lambda: not any(login_error(node, user=user, **{"pass": password}) for node in nodes), f"the user {user}")


def reload_with(server, config):
    before = server.log_text().count("Reloaded server configuration")
    (server.directory / "server.conf").write_text(config)
    server.reload()
    until(lambda: server.log_text().count("Reloaded server configuration") > before, "the reload", pause=0.01)
