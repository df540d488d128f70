# SPDX-License-Identifier: Apache-2.0
"""Drawn settings of all ports, the logins that are tried at them, and whom the manual admits (docs/operate/logins.md)."""
import dataclasses
import itertools
import ssl
import subprocess

from support.jwt_tools import JETSTREAM, Account, Key, Operator, User

PORTS = ("client", "websocket", "mqtt", "leaf")
# The port that a connection reaches, and the port whose protocol it speaks.
WAYS = {"client": ("client", "client"), "websocket": ("websocket", "websocket"), "mqtt": ("mqtt", "mqtt"), "leaf": ("leaf", "leaf"),
        "mqtt in websocket": ("websocket", "mqtt"), "leaf in websocket": ("websocket", "leaf"), "web": (None, "client")}
HASH = "$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"  # of "secret"
DEVICE, OPERATOR, STRANGER = "CN=device", "CN=operator", "CN=stranger"
LISTED = {"ann": ("secret", "staff"), "bob": ("secret", "staff"), "guest": ("", "guests"), DEVICE: ("", "devices"), OPERATOR: ("secret", "devices")}
STORED = {"billing": "staff", "clerk": "$G"}
STORED_PASSWORD = "long-secret"
BRANCHES = {"office": "branch", DEVICE: ""}  # of the leaf port, with their passwords


def password_of(port):
    """Too short for a stored user, so that no server hashes it."""
    return f"pw-{port[0]}"


class Authorities:
    """Each port has an authority, and each authority issues the same three names."""

    def __init__(self, directory):
        self.directory, self.contexts = directory, {}
        self.issue("server", "CN=localhost", None)
        for port in PORTS:
            self.issue(port, f"CN=authority of {port}", None)
            for name in DEVICE, OPERATOR, STRANGER:
                self.issue(f"{port}-{name}", name, port)
        (directory / "all.pem").write_text("".join((directory / f"{port}.pem").read_text() for port in PORTS))

    def issue(self, file, subject, issuer):
        signed = ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key", "-addext", "basicConstraints=CA:FALSE"] if issuer else []
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-days", "2", "-subj", f"/{subject}", "-keyout", f"{file}.key",
                        "-out", f"{file}.pem", *signed], cwd=self.directory, check=True, capture_output=True)

    def client_context(self, certificate):
        if certificate not in self.contexts:
            context = self.contexts[certificate] = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.load_verify_locations(self.directory / "server.pem")
            if certificate:
                context.load_cert_chain(*(self.directory / f"{'-'.join(certificate)}.{kind}" for kind in ("pem", "key")))
        return self.contexts[certificate]


class Keys:
    def __init__(self, provider):
        self.authorities = Authorities(provider.directory)
        self.user, self.issuer, self.operator, self.provider = Key("U"), Key("A"), Operator(), provider
        self.account = Account(self.operator, "staff", JETSTREAM)
        self.jwt_user = User(self.account, bearer_token=True)
        self.forged_user = User(Account(Key("O")), bearer_token=True)
        self.token, self.expired_token = provider.token(), provider.token(seconds=-3600)


@dataclasses.dataclass(frozen=True)
class Login:
    """`proof` is "key", "wrong key", "jwt", "wrong jwt", "provider" or "expired provider". `certificate` is an authority and a name."""
    way: str
    user: str = ""
    password: str = ""
    token: str = ""
    proof: str = ""
    certificate: tuple = ()

    @property
    def is_anonymous(self):
        return not (self.user or self.password or self.token or self.proof)


SECRETS = [{}, {"user": DEVICE}, {"user": "guest"}, {"user": "ann"}, {"password": "secret"}, {"user": "nobody", "password": "secret"},
           *({"user": user, "password": password} for user in ("ann", "bob", OPERATOR, "outsider") for password in ("secret", "wrong")),
           *({"user": user, "password": STORED_PASSWORD} for user in STORED), {"user": "billing", "password": "long-wrong"},
           *({"user": f"{port}-user", "password": password} for port in PORTS for password in (password_of(port), "secret")),
           *({"token": f"{port}-token"} for port in PORTS[:3]), {"user": "office", "password": "branch"},
           *({"proof": proof} for proof in ("key", "wrong key", "jwt", "wrong jwt", "provider", "expired provider"))]
FEW_SECRETS = [{}, {"user": "ann", "password": "secret"}]
MAIN_SECRETS = [*FEW_SECRETS, {"user": DEVICE}, {"user": "billing", "password": STORED_PASSWORD}, {"token": "websocket-token"}, {"proof": "provider"}]


@dataclasses.dataclass(frozen=True)
class Port:
    tls: str = ""  # "", "encrypt", "verify" or "map"
    login: str = ""  # "", "user", "token" or "guest"; for the leaf port "", "user" or "users"
    trusts_all: bool = False  # instead of its own authority
    is_past_handshake: bool = dataclasses.field(default=False, repr=False)  # for a connection that was open before `verify` came

    @property
    def verifies(self):
        return self.tls in ("verify", "map")


@dataclasses.dataclass(frozen=True)
class Site:
    """`users` is "none", "user", "token", "list", "callout" or "operator"."""
    users: str = "list"
    has_provider: bool = False
    client: Port = Port()
    websocket: Port = Port()
    mqtt: Port = Port()
    leaf: Port = Port()

    @classmethod
    def draw(cls, random, kinds, encrypted):
        users = random.choice(kinds)
        logins = {"list": (["", "guest"], ["", "guest", "user", "token"], ["", "guest"]), "callout": ([""], ["", "user"], [""]),
                  "operator": ([""], [""], [""])}.get(users, ([""], ["", "user", "token"], ["", "user", "token"]))
        ports = {}
        for name, choices in zip(PORTS, (*logins, [""] if users == "operator" else ["", "", "user", "users"]), strict=True):
            login = random.choice(["", *choices])
            modes = ["encrypt", "verify", "verify" if name == "leaf" and login != "users" else "map"]
            ports[name] = Port(random.choice(modes) if name in encrypted else "", login, random.random() < (0.7 if name == "websocket" else 0.1))
        return cls(users, users == "list" and random.random() < 0.5, **ports)

    def port(self, name):
        return getattr(self, name)

    @property
    def has_list(self):
        return self.users in ("list", "callout")

    def logins(self, secrets):
        """Yields the secrets at each way in, with each name of the right authority. Other authorities try fewer."""
        for way, (outer, inner) in WAYS.items():
            shown = [(port, name) for port in PORTS for name in (DEVICE, OPERATOR, STRANGER)] if outer and self.port(outer).verifies else []
            own = [c for c in shown if c[0] == (inner if self.port(outer).trusts_all else outer)]
            others = [(), *(c for c in shown if c not in own and c[1] == DEVICE)] if shown else []
            for certificate, secret in [*itertools.product(own or [()], secrets), *itertools.product(others, FEW_SECRETS)]:
                if "key" not in secret.get("proof", "") or (inner != "mqtt" and way != "web"):
                    yield Login(way, certificate=certificate, **secret)

    # ---- the file ----

    def tls_text(self, name, directory):
        port = self.port(name)
        if not port.tls:
            return "no_tls: true" if name == "websocket" else ""
        return f"""tls {{ cert_file: "{directory}/server.pem", key_file: "{directory}/server.key", timeout: 60
            ca_file: "{directory}/{"all" if port.trusts_all else name}.pem"
            {({"verify": "verify: true", "map": "verify_and_map: true"}.get(port.tls, ""))} }}"""

    def login_text(self, name, kind, more=""):
        account = ", account: branches" * self.has_list
        branches = ", ".join(f'{{ user: "{user}"{account}{f", password: {word}" * bool(word)} }}' for user, word in BRANCHES.items())
        own = {"user": f'user: "{name}-user", password: "{password_of(name)}"', "token": f'token: "{name}-token"', "users": f"users: [{branches}]"}
        return f"authorization {{ timeout: 60\n{own.get(kind, '')}\n{more} }}\n" + "no_auth_user: guest" * (kind == "guest")

    def accounts_text(self, keys):
        if self.users == "operator":
            return keys.operator.config(keys.account)
        if not self.has_list:
            return ""
        members = {"branches": [], "staff": [f"{{ nkey: {keys.user.public} }}"], "services": ["{ user: service, password: secret }"]}
        for user, (password, account) in LISTED.items():
            word = f'"{HASH}"' if user == "bob" else password
            members.setdefault(account, []).append(f'{{ user: "{user}"{f", password: {word}" * bool(word)} }}')
        accounts = "\n".join(f"{name} {{ jetstream: true, users: [{', '.join(users)}] }}" for name, users in members.items())
        return f"accounts {{\n{accounts}\n}}"

    def config(self, keys, addresses, is_thebes):
        directory = keys.authorities.directory
        callout = f"auth_callout {{ issuer: {keys.issuer.public}, account: services, auth_users: [service] }}" * (self.users == "callout")
        text = "\n".join((f'server_name: guarded\nhttp: "127.0.0.1:{addresses["monitoring"]}"', self.accounts_text(keys), self.tls_text("client", directory),
                          self.login_text("client", self.client.login or self.users, callout),
                          *(f'{block} {{ listen: "127.0.0.1:{addresses[name]}"\n{self.tls_text(name, directory)}\n{self.login_text(name, self.port(name).login)} }}'
                            for block, name in (("websocket", "websocket"), ("mqtt", "mqtt"), ("leafnodes", "leaf")))))
        if not is_thebes:
            return text
        provider = keys.provider.config("{ name: all, when: \"true\", account: staff, management: true }") if self.has_provider else ""
        text += '\nping_interval: "1h"'  # visitors answer no PING, and a silent leaf connection is closed after seconds
        return f'{text}\n{provider}web {{ listen: "127.0.0.1:{addresses["web"]}" }}\njournal {{ slot_size: 1MB, slot_count: 4 }}\nmax_payload: 64KB\n'

    # ---- the manual's rules ----

    def accepts_certificate(self, name, certificate):
        port = self.port(name)
        return not port.verifies or port.is_past_handshake or bool(certificate and (port.trusts_all or certificate[0] == name))

    def accepts_certificates(self, login):
        return login.way == "web" or all(self.accepts_certificate(name, login.certificate) for name in WAYS[login.way])

    def maps(self, name):
        return self.port(name).tls == "map" and (name == "leaf" or self.has_list)

    def guarding_port(self, way):
        """Returns the port whose logins count."""
        outer, inner = WAYS[way]
        return outer if way == "mqtt in websocket" and not self.mqtt.login and self.mqtt.tls != "map" else inner

    def account_of(self, login):
        """Returns the account that the login gets, or None if it is refused."""
        if not self.accepts_certificates(login):
            return None
        name = self.guarding_port(login.way)
        if name == "leaf" and self.leaf.login:
            return self.account_of_branch(login)
        if self.users == "operator":
            return "staff" if login.proof == "jwt" else None
        if self.users == "callout":
            is_renamed = self.maps(name) and login.certificate and login.certificate[1] in LISTED
            return "staff" if (login.user, login.password) == ("outsider", "secret") and not is_renamed else None
        own = self.port(name).login if name != "client" else ""
        if own in ("user", "token"):
            return None if own == "user" and self.maps(name) else account_of_single(login, name, own)
        if self.users == "list":
            return self.account_of_listed(login, name)
        if self.users == "user" and (login.user, login.password) == ("clerk", STORED_PASSWORD):
            return "$G"
        if self.users == "none":  # the web port takes a bearer token for one that it has issued
            return None if login.way == "web" and not login.user and not login.is_anonymous else "$G"
        return account_of_single(login, "client", self.users)

    def needs_certificate(self):
        return any(self.maps(name) for name in PORTS)

    def account_of_branch(self, login):
        if self.leaf.login == "user":
            return account_of_single(login, "leaf", "user")
        user = login.certificate and login.certificate[1] if self.maps("leaf") else login.user
        if BRANCHES.get(user) != login.password or (not login.password and not self.maps("leaf") and self.needs_certificate()):
            return None
        return "branches" if self.has_list else "$G"

    def account_of_listed(self, login, name):
        selects = self.maps(name)
        proves = selects or (WAYS[login.way][0] == "websocket" and self.maps("websocket"))
        named = login.certificate[1] if proves and login.certificate else None
        guests = (self.client.login, self.port(name).login, self.websocket.login if login.way == "leaf in websocket" else "")
        has_guest = "guest" in guests and not selects
        if login.proof == "provider" and self.has_provider and (name == "client" or not selects):
            return None if name == "leaf" else "staff"
        if login.proof == "expired provider" and self.has_provider and (name == "client" or not selects):
            return None
        if login.proof in ("key", "wrong key"):
            return "staff" if login.proof == "key" else None
        password = password_on_the_wire(login)
        if has_guest and not (login.user or password or login.token or "provider" in login.proof):
            return "guests"
        gives_name = login.user or (password and WAYS[login.way][1] == "mqtt")
        user = named if selects or not gives_name else login.user
        if user == "billing":
            return "staff" if password == STORED_PASSWORD and not self.maps("client") else None
        if user not in LISTED or LISTED[user][0] != password:
            return None
        is_proven = password or user == named or (user == "guest" and has_guest) or not self.needs_certificate()
        return LISTED[user][1] if is_proven else None


def has_only_password(login):
    """MQTT and HTTP send a token or a JWT in the place of the password, and the server takes each password for a token too."""
    return WAYS[login.way][1] == "mqtt" or login.way == "web"


def password_on_the_wire(login):
    return login.password or ((login.token or login.proof) if has_only_password(login) else "")


def account_of_single(login, port, kind):
    is_right = (login.user, login.password) == (f"{port}-user", password_of(port)) if kind == "user" else login.token == f"{port}-token"
    return "$G" if is_right else None
