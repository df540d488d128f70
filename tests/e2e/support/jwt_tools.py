# SPDX-License-Identifier: Apache-2.0
"""Keys, JWTs and credentials as nsc makes them, and a raw connection that logs in with them. OpenSSL signs."""
import base64
import binascii
import ctypes
import ctypes.util
import json
import os
import socket
import time

CRYPTO = ctypes.CDLL(ctypes.util.find_library("crypto") or "libcrypto.so.3")
CRYPTO.EVP_PKEY_new_raw_private_key.restype = CRYPTO.EVP_MD_CTX_new.restype = ctypes.c_void_p
ED25519 = 1087
LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
UNLIMITED = {"subs": -1, "data": -1, "payload": -1}
JETSTREAM = {"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1}


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def base32_with_crc(raw):
    return base64.b32encode(raw + binascii.crc_hqx(raw, 0).to_bytes(2, "little")).rstrip(b"=").decode()


def claims_of(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


class Key:
    """An nkey; `letter` is O, A, U or N."""

    def __init__(self, letter, raw=None):
        raw, kind = raw or os.urandom(32), LETTERS.index(letter) << 3
        self.pkey = ctypes.c_void_p(CRYPTO.EVP_PKEY_new_raw_private_key(ED25519, None, raw, ctypes.c_size_t(32)))
        public = ctypes.create_string_buffer(32)
        assert CRYPTO.EVP_PKEY_get_raw_public_key(self.pkey, public, ctypes.byref(ctypes.c_size_t(32))) == 1
        self.public = base32_with_crc(bytes([kind]) + public.raw)
        self.seed = base32_with_crc(bytes([18 << 3 | kind >> 5, (kind & 31) << 3]) + raw)

    def sign(self, data):
        context, signature = ctypes.c_void_p(CRYPTO.EVP_MD_CTX_new()), ctypes.create_string_buffer(64)
        assert CRYPTO.EVP_DigestSignInit(context, None, None, None, self.pkey) == 1
        assert CRYPTO.EVP_DigestSign(context, signature, ctypes.byref(ctypes.c_size_t(64)), data, ctypes.c_size_t(len(data))) == 1
        CRYPTO.EVP_MD_CTX_free(context)
        return b64(signature.raw)

    def issue(self, kind, subject, nats, **claims):
        """Returns a JWT that this key has signed."""
        body = {"jti": os.urandom(8).hex(), "iat": int(time.time()), "iss": self.public, "sub": subject, **claims,
                "nats": {**nats, **({"type": kind} if kind else {}), "version": 2}}
        signed = b64(b'{"typ":"JWT","alg":"ed25519-nkey"}') + "." + b64(json.dumps(body, separators=(",", ":")).encode())
        return f"{signed}.{self.sign(signed.encode())}"


class Operator(Key):
    def __init__(self, **nats):
        super().__init__("O")
        self.system = Account(self, "SYS")
        self.jwt = self.issue("operator", self.public, {"system_account": self.system.public, **nats}, name="O")

    def config(self, *accounts, resolver="MEMORY"):
        preload = "\n".join(f'{account.public}: "{account.jwt}"' for account in (self.system, *accounts))
        return f'operator: "{self.jwt}"\nresolver: {resolver}\nresolver_preload {{\n{preload}\n}}\n'


class Account(Key):
    """`nats` are the members of the claim of that name; `limits` are added to those of an account without any."""

    def __init__(self, signer, name="A", limits=None, claims=None, **nats):
        super().__init__("A")
        self.signer, self.name = signer, name
        self.edit(limits, claims, **nats)

    def edit(self, limits=None, claims=None, **nats):
        """Replaces the JWT with one that has these settings alone."""
        limits = {**UNLIMITED, "imports": -1, "exports": -1, "wildcards": True, "conn": -1, "leaf": -1, **(limits or {})}
        self.jwt = self.signer.issue("account", self.public, {"limits": limits, **nats}, name=self.name, **(claims or {}))
        return self


class User(Key):
    """With is_scoped the JWT has no limits, as the scope of `signer` demands."""

    def __init__(self, account, name="u", signer=None, is_scoped=False, claims=None, **nats):
        super().__init__("U")
        self.account, self.name = account, name
        self.edit(signer, is_scoped, claims, **nats)

    def edit(self, signer=None, is_scoped=False, claims=None, **nats):
        nats = {**({} if is_scoped else UNLIMITED), **({"issuer_account": self.account.public} if signer else {}), **nats}
        self.jwt = (signer or self.account).issue("user", self.public, nats, name=self.name, **(claims or {}))
        return self

    def creds(self, directory):
        """Writes the file of credentials, and returns its path."""
        path = directory / f"{self.public[:8]}.creds"
        path.write_text(f"-----BEGIN NATS USER JWT-----\n{self.jwt}\n------END NATS USER JWT------\n\n"
                        f"-----BEGIN USER NKEY SEED-----\n{self.seed}\n------END USER NKEY SEED------\n")
        return path

    def options(self):
        """Returns the options of nats-py."""
        return {"user_jwt_cb": lambda: self.jwt.encode(), "signature_cb": lambda nonce: self.sign(nonce.encode()).encode()}


class Raw:
    """A connection that has sent CONNECT. `who` is a User, a Key or None. `error` is the -ERR of a refused login.

    It begins with the bytes of `proxy_header`."""

    def __init__(self, server, who=None, waits=True, proxy_header=b"", **fields):
        self.socket = socket.create_connection(("127.0.0.1", server.port), timeout=30)
        self.socket.sendall(proxy_header)
        self.file = self.socket.makefile("rb")
        self.info = self.greeting = json.loads(self.file.readline()[5:])
        self.messages = []
        if who:
            proof = {"jwt": who.jwt} if isinstance(who, User) else {"nkey": who.public}
            fields = {**proof, "sig": who.sign(self.info.get("nonce", "").encode()), **fields}
        self.send(f"CONNECT {json.dumps({'verbose': False, 'protocol': 1, **fields})}\r\n")
        self.error = next(iter(self.sync()), None) if waits else None

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.close()

    def close(self):
        self.file.close()
        self.socket.close()

    def send(self, text):
        try:
            self.socket.sendall(text.encode())
        except OSError:
            pass  # the next read reports it

    def read(self):
        """Returns the next line; empty at the end. A message is added to `messages` as (subject, reply, payload)."""
        try:
            line = self.file.readline().decode().rstrip()
        except ConnectionError:
            return ""
        words = line.split()
        if line.startswith("MSG "):
            self.messages.append((words[1], words[3] if len(words) == 5 else None, self.file.read(int(words[-1]) + 2)[:-2].decode()))
        if line == "PING":
            self.send("PONG\r\n")
        if line.startswith("INFO "):
            self.info = json.loads(line[5:])
        return line

    def sync(self, text=""):
        """Sends the text, and returns the errors up to the next PONG, with "closed" if the connection ends."""
        errors = []
        self.send(text + "PING\r\n")
        while (line := self.read()) != "PONG":
            if not line:
                return errors + ["closed"]
            if line.startswith("-ERR"):
                errors.append(line[6:-1])
        return errors

    def next_error(self):
        while not (line := self.read()).startswith("-ERR"):
            assert line, "closed without an error"
        return line[6:-1]

    def next_message(self):
        while not self.messages:
            assert self.read(), "closed without a message"
        return self.messages.pop(0)

    def publish(self, subject, text="", reply=""):
        self.send(f"PUB {subject} {reply} {len(text)}\r\n{text}\r\n")

    def request(self, subject, text="", count=1):
        """Returns the JSON of the answer; a list of them if count is above 1."""
        inbox = f"_INBOX.{os.urandom(6).hex()}"
        self.send(f"SUB {inbox} {inbox}\r\n")
        self.publish(subject, text if isinstance(text, str) else json.dumps(text), inbox)
        answers = []
        while len(answers) < count:
            to, _, payload = self.next_message()
            answers += [json.loads(payload)] if to == inbox else []
        return answers if count > 1 else answers[0]


def login_error(server, who=None, **fields):
    """Returns None if the login passes."""
    with Raw(server, who, **fields) as connection:
        return connection.error
