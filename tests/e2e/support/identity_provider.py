# SPDX-License-Identifier: Apache-2.0
"""A small identity provider on loopback: discovery, keys, and tokens with any claims. The program openssl signs them."""
import base64
import http.server
import json
import secrets
import subprocess
import threading
import time

from support.harness import until
from support.jwt_tools import login_error

CURVES = {"ES256": ("P-256", 32), "ES384": ("P-384", 48), "ES512": ("P-521", 66)}


def base64url(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


def openssl(*words, data=None):
    return subprocess.run(["openssl", *map(str, words)], input=data, capture_output=True, check=True).stdout


class SigningKey:
    def __init__(self, directory, algorithm="ES256", bits=2048):
        self.algorithm, self.id = algorithm, secrets.token_hex(4)
        self.path = directory / f"{self.id}.pem"
        if algorithm in CURVES:
            curve, size = CURVES[algorithm]
            public = self.generate("EC", "-pkeyopt", f"ec_paramgen_curve:{curve}")
            self.jwk = {"kty": "EC", "crv": curve, "x": base64url(public[-2 * size:-size]), "y": base64url(public[-size:])}
        elif algorithm == "EdDSA":
            self.jwk = {"kty": "OKP", "crv": "Ed25519", "x": base64url(self.generate("ED25519")[-32:])}
        else:
            self.jwk = {"kty": "RSA", "e": "AQAB", "n": base64url(self.generate("RSA", "-pkeyopt", f"rsa_keygen_bits:{bits}")[-5 - bits // 8:-5])}
        self.jwk["kid"] = self.id

    def generate(self, *kind):
        openssl("genpkey", "-algorithm", *kind, "-out", self.path)
        return openssl("pkey", "-in", self.path, "-pubout", "-outform", "DER")

    def sign(self, data):
        if self.algorithm == "EdDSA":
            self.path.with_suffix(".in").write_bytes(data)
            return openssl("pkeyutl", "-sign", "-rawin", "-inkey", self.path, "-in", self.path.with_suffix(".in"))
        padding = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"] if self.algorithm.startswith("PS") else []
        signature = openssl("dgst", f"-sha{self.algorithm[2:]}", *padding, "-sign", self.path, data=data)
        if self.algorithm not in CURVES:
            return signature
        pair = signature[3 if signature[1] == 0x81 else 2:]  # a sequence of two integers in DER
        return b"".join(int.from_bytes(n, "big").to_bytes(CURVES[self.algorithm][1], "big") for n in (pair[2:2 + pair[1]], pair[4 + pair[1]:]))


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        provider = self.server.provider
        provider.requests.append((self.path, self.headers.get("Authorization")))
        provider.answers.wait()
        page = {"/.well-known/openid-configuration": provider.discovery, "/keys": {"keys": [key.jwk for key in provider.keys]}, **provider.pages}.get(self.path)
        self.answer(503 if provider.is_down else 404 if page is None else 200, page)

    def answer(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Provider:
    """`is_down` makes it answer with 503, and `answers.clear()` makes it hang. `pages` adds or replaces answers by path."""

    def __init__(self, directory, handler=Handler):
        self.directory, self.keys, self.pages, self.requests, self.is_down = directory, [], {}, [], False
        self.answers = threading.Event()
        self.answers.set()
        self.add_key()
        self.http = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
        self.http.provider = self
        self.issuer = f"http://127.0.0.1:{self.http.server_port}"
        self.discovery = {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys"}
        threading.Thread(target=self.http.serve_forever, args=[0.05], daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.answers.set()
        self.http.shutdown()
        self.http.server_close()

    def add_key(self, *arguments):
        self.keys.append(SigningKey(self.directory, *arguments))
        return self.keys[-1]

    def token(self, sub="ann", key=None, header=None, seconds=3600, **claims):
        """A claim or a member of the header that is None is left out."""
        key = key or self.keys[-1]
        parts = [{"alg": key.algorithm, "kid": key.id, **(header or {})},
                 {"iss": self.issuer, "aud": "thebes", "sub": sub, "exp": int(time.time()) + seconds, "groups": ["ops"], **claims}]
        covered = ".".join(base64url({name: value for name, value in part.items() if value is not None}) for part in parts)
        return f"{covered}.{base64url(key.sign(covered.encode()))}"

    def wait_for_keys(self, server):
        """A node fetches them after its start. Until then it closes the connections that bring a token."""
        token = self.token()
        until(lambda: login_error(server, auth_token=token) != "closed", "the provider's keys", pause=0.05)

    def config(self, roles=None, more=""):
        return f'oidc {{ providers: [{{ name: corp, issuer: "{self.issuer}", audience: thebes\n{more}\nroles: [{roles or role("ops")}] }}] }}\n'


def role(name, rights="management: true"):
    """Returns a role for the members of the group with its name."""
    return f"""{{ name: {name}, when: "'{name}' = ANY(payload.groups)", {rights} }}\n"""
