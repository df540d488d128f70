# SPDX-License-Identifier: Apache-2.0
"""Real servers for the drivers: Kafka, PostgreSQL, PgBouncer, Mosquitto and RabbitMQ, each on 127.0.0.1 with a directory of its own.

Each has a plain port and one with TLS, whose certificate is for localhost and 127.0.0.1, and a user `shop` with PASSWORD.
Their client libraries (requirements.txt) are imported late, because `scripts/test --quick` does not install them."""
import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from support.harness import BUILD, ROOT, free_port, until

CERTS = ROOT / "tests/wire/certs"
PASSWORD = "p4ss w'rd"
START_SECONDS = 240


def is_listening(port):
    with socket.socket() as s:
        return s.connect_ex(("127.0.0.1", port)) == 0


class Broker:
    """A server in a process group of its own. It runs as `nobody` if the tests run as root, which PostgreSQL demands."""

    def __init__(self):
        self.directory = Path(tempfile.mkdtemp(prefix=f"thebes-{type(self).__name__.lower()}-"))
        self.port, self.tls_port = free_port(), free_port()
        self.process = None
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "LANG": "C.UTF-8"}
        self.identity = {"user": "nobody", "group": "nogroup", "extra_groups": []} if os.geteuid() == 0 else {}
        self.give(self.directory)
        self.write("ca.pem", (CERTS / "ca.pem").read_text())
        self.present("server")

    def present(self, certificate):
        """Chooses the certificate for the next start."""
        for part in ("", "-key"):
            self.write(f"server{part}.pem", (CERTS / f"{certificate}{part}.pem").read_text())

    def give(self, path):
        if self.identity:
            shutil.chown(path, "nobody", "nogroup")

    def write(self, name, text):
        path = self.directory / name
        path.write_text(text)
        path.chmod(0o600)
        self.give(path)
        return path

    def spawn(self, argv):
        with open(self.directory / "output", "ab") as log:
            return subprocess.Popen([str(word) for word in argv], cwd=self.directory, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                    start_new_session=True, **self.identity)

    def prepare(self, *argv):
        assert self.spawn(argv).wait() == 0, self.output()

    def output(self):
        return (self.directory / "output").read_text(errors="replace")

    def is_ready(self):
        return is_listening(self.port) and is_listening(self.tls_port)

    def start(self):
        def has_started():
            assert self.process.poll() is None, self.output()[-3000:]
            return self.is_ready()

        self.process = self.spawn(self.argv())
        until(has_started, f"the start of {type(self).__name__}", START_SECONDS, 0.1)
        return self

    def kill(self):
        if self.process and self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def stop(self):
        self.process.terminate()
        self.process.wait(START_SECONDS)

    def __enter__(self):
        try:
            self.configure()
            return self.start()
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *_):
        self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)


class Kafka(Broker):
    """The TLS port demands a login, and `client_port` a certificate. `false_port` presents the certificate of another host.
    `other_port` advertises the address 127.0.0.2."""

    jars = BUILD / "tools/kafka"

    def configure(self):
        self.identity = {}  # the jars are under build/
        self.client_port, self.false_port, self.other_port, self.controller_port = (free_port() for _ in range(4))
        self.java = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", self.jars / "*"]
        ports = {"OPEN": self.port, "SAFE": self.tls_port, "CLIENT": self.client_port, "FALSE": self.false_port, "OTHER": self.other_port}
        hosts = {"SAFE": "localhost", "OTHER": "127.0.0.2"}
        login, scram = "org.apache.kafka.common.security", "scram.ScramLoginModule required;"
        self.write("kafka.properties", f"""
            process.roles=broker,controller
            node.id=1
            controller.quorum.voters=1@127.0.0.1:{self.controller_port}
            controller.listener.names=CONTROLLER
            inter.broker.listener.name=OPEN
            listeners={",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items())},CONTROLLER://127.0.0.1:{self.controller_port}
            advertised.listeners={",".join(f"{name}://{hosts.get(name, '127.0.0.1')}:{port}" for name, port in ports.items())}
            listener.security.protocol.map=OPEN:PLAINTEXT,SAFE:SASL_SSL,CLIENT:SSL,FALSE:SSL,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT
            listener.name.safe.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
            listener.name.safe.plain.sasl.jaas.config={login}.plain.PlainLoginModule required user_shop="{PASSWORD}";
            listener.name.safe.scram-sha-256.sasl.jaas.config={login}.{scram}
            listener.name.safe.scram-sha-512.sasl.jaas.config={login}.{scram}
            ssl.keystore.type=PEM
            ssl.keystore.location={self.keystore("server")}
            listener.name.false.ssl.keystore.location={self.keystore("elsewhere")}
            listener.name.client.ssl.client.auth=required
            ssl.truststore.type=PEM
            ssl.truststore.location=ca.pem
            log.cleaner.dedupe.buffer.size=4000000
            log.dirs=data
            auto.create.topics.enable=false
            broker.session.timeout.ms=4000
            broker.heartbeat.interval.ms=500
            offsets.topic.replication.factor=1
            offsets.topic.num.partitions=1
            transaction.state.log.replication.factor=1
            transaction.state.log.min.isr=1
            transaction.state.log.num.partitions=1
            """)
        users = [word for bits in (256, 512) for word in ("--add-scram", f"SCRAM-SHA-{bits}=[name=shop,password={PASSWORD}]")]
        self.format(*users)

    def format(self, *words):
        self.prepare(*self.java, "kafka.tools.StorageTool", "format", "-t", "dGhlYmVzLXRlc3RzLTAwMA", "-c", "kafka.properties", *words)

    def keystore(self, name):
        key = subprocess.check_output(["openssl", "pkey", "-in", CERTS / f"{name}-key.pem"], text=True)  # as PKCS #8
        return self.write(f"{name}-store.pem", key + (CERTS / f"{name}.pem").read_text())

    def argv(self):
        self.starts = self.output().count("Kafka Server started")
        return [*self.java, "kafka.Kafka", "kafka.properties"]

    def is_ready(self):
        return self.output().count("Kafka Server started") > self.starts


class SecondKafka(Kafka):
    """Joins the cluster of `first` as broker 2, with only the plain port."""

    def __init__(self, first):
        super().__init__()
        self.first, self.java, self.identity = first, first.java, {}

    def configure(self):
        self.write("kafka.properties", f"""
            process.roles=broker
            node.id=2
            controller.quorum.voters=1@127.0.0.1:{self.first.controller_port}
            controller.listener.names=CONTROLLER
            inter.broker.listener.name=OPEN
            listeners=OPEN://127.0.0.1:{self.port}
            listener.security.protocol.map=OPEN:PLAINTEXT,CONTROLLER:PLAINTEXT
            log.cleaner.dedupe.buffer.size=4000000
            log.dirs=data
            auto.create.topics.enable=false
            broker.heartbeat.interval.ms=500
            """)
        self.format()


class Postgres(Broker):
    """One port serves both. The user `client` logs in with its certificate, and `admin` without a password.

    Version 15 is Debian's, and 18 is conda-forge's."""

    def __init__(self, version=15):
        self.version, self.installation = version, (BUILD / f"tools/postgresql-{version}").resolve()
        if version != 15 and not (self.installation / "bin/postgres").exists():
            pytest.skip(f"PostgreSQL {version} from conda-forge is missing in {self.installation}")
        super().__init__()
        self.tls_port = self.port

    def install(self):
        """Returns the folder of the programs. `nobody` may be unable to enter the checkout, so it gets links or copies of the files."""
        def link_or_copy(source, target):
            try:
                os.link(source, target)
            except OSError:
                shutil.copy(source, target)

        if self.version == 15:
            return max(Path("/usr/lib/postgresql").glob("*/bin"))
        if not self.identity:
            return self.installation / "bin"
        home = self.directory / "installation"
        for part in ("bin", "lib", "share"):
            shutil.copytree(self.installation / part, home / part, symlinks=True, copy_function=link_or_copy,
                            ignore=shutil.ignore_patterns("*.a", "doc", "locale", "man", "terminfo", "zoneinfo"))
        for program in (home / "bin/postgres", home / "bin/initdb"):  # the path of the time zones is the only one that does not move with them
            code = re.sub(rb"/[ -~]*/share/zoneinfo(?=\0)", lambda path: b"/usr/share/zoneinfo".ljust(len(path[0]), b"\0"), program.read_bytes())
            program.unlink()
            program.write_bytes(code)
            program.chmod(0o755)
        return home / "bin"

    def configure(self):
        self.bin = self.install()
        self.prepare(self.bin / "initdb", "--no-sync", "-U", "admin", "-E", "UTF8", "data")
        self.write("data/pg_hba.conf", "host all,replication admin 127.0.0.1/32 trust\nhostssl all client 127.0.0.1/32 cert\n"
                   "host all shop 127.0.0.1/32 scram-sha-256\n")
        self.write("data/postgresql.conf", f"""
            listen_addresses = '127.0.0.1'
            port = {self.port}
            unix_socket_directories = ''
            wal_level = logical
            logical_decoding_work_mem = 64kB
            max_replication_slots = 20
            timezone = 'Asia/Tokyo'
            datestyle = 'German'
            shared_memory_type = mmap
            dynamic_shared_memory_type = mmap
            ssl = on
            ssl_ca_file = '{self.directory}/ca.pem'
            ssl_cert_file = '{self.directory}/server.pem'
            ssl_key_file = '{self.directory}/server-key.pem'
            """)

    def __enter__(self):
        super().__enter__()
        self.sql(f"CREATE ROLE shop LOGIN REPLICATION PASSWORD $${PASSWORD}$$; CREATE ROLE client LOGIN;"
                 "ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE ON TABLES TO shop")
        return self

    def argv(self):
        return [self.bin / "postgres", "-D", "data"]

    def psql(self, sql):
        return subprocess.run([self.bin / "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", f"host=127.0.0.1 port={self.port} user=admin dbname=postgres"],
                              input=sql, capture_output=True, text=True)

    def sql(self, sql):
        done = self.psql(sql)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def is_ready(self):
        return self.psql("SELECT 1").returncode == 0

    def kill(self):
        """Its children have process groups of their own. SIGQUIT ends them all without a checkpoint, as in a crash."""
        if self.process and self.process.poll() is None:
            self.process.send_signal(signal.SIGQUIT)
            self.process.wait()


class Standby(Postgres):
    """Follows `primary` through the physical slot `standby`."""

    def __init__(self, primary):
        super().__init__(primary.version)
        self.primary, self.bin = primary, primary.bin

    def configure(self):
        self.prepare(self.bin / "pg_basebackup", "-D", "data", "-d", f"host=127.0.0.1 port={self.primary.port} user=admin dbname=postgres",
                     "-R", "-C", "-S", "standby", "-c", "fast", "--no-sync")

    def __enter__(self):
        return Broker.__enter__(self)

    def argv(self):
        return [*super().argv(), "-p", self.port, "--hot_standby_feedback=on"]


class PgBouncer(Broker):
    """Pools the sessions of `shop` with `database` by transaction, without TLS. With `size` 1, each client gets the session that the last one left.

    It passes on no connection for replication, so a source needs the port of the database."""

    def __init__(self, database, size=1):
        super().__init__()
        self.database, self.size, self.tls_port = database, size, self.port

    def configure(self):
        self.write("users", f'"shop" "{PASSWORD}"\n')
        self.write("pgbouncer.ini", f"""[databases]\n* = host=127.0.0.1 port={self.database.port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {self.port}
            unix_socket_dir =\nauth_type = scram-sha-256\nauth_file = users\npool_mode = transaction\ndefault_pool_size = {self.size}
            server_login_retry = 1\n""".replace("    ", ""))

    def argv(self):
        return ["/usr/sbin/pgbouncer", "pgbouncer.ini"]

    def url(self, name="postgres"):
        return f"postgres://shop@127.0.0.1:{self.port}/{name}?sslmode=disable"

    def sql(self, sql, name="postgres"):
        """Runs statements as an application that shares the pool."""
        done = subprocess.run([self.database.bin / "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", self.url(name)], env=self.env | {"PGPASSWORD": PASSWORD},
                              input=sql, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()


class Mosquitto(Broker):
    """`shop` may not write below secret/."""

    def configure(self):
        passwords = self.write("passwords", f"shop:{PASSWORD}\n")
        self.prepare("mosquitto_passwd", "-U", passwords)
        self.write("acl", "user shop\ntopic deny secret/#\ntopic readwrite #\n")
        self.write("mosquitto.conf", f"""password_file passwords\nacl_file acl\npersistence true\nautosave_interval 1800\nmax_queued_messages 0
            max_packet_size 200000\nlog_type all\nlog_dest stderr\nlistener {self.port} 127.0.0.1\nlistener {self.tls_port} 127.0.0.1
            cafile ca.pem\ncertfile server.pem\nkeyfile server-key.pem\nrequire_certificate true\n""".replace("    ", ""))

    def argv(self):
        return ["/usr/sbin/mosquitto", "-c", "mosquitto.conf"]

    def save(self):
        """Mosquitto keeps its queues in memory, and writes them only from time to time."""
        saved = self.directory / "mosquitto.db"
        saved.unlink(missing_ok=True)
        self.process.send_signal(signal.SIGUSR1)
        until(saved.exists, "Mosquitto's file")


class RabbitMQ(Broker):
    """Version 3 is Debian's, and 4 is conda-forge's. The user `client` logs in with its certificate."""

    port_mapper = None

    def __init__(self, version=3, settings=""):
        tools = BUILD / "tools/rabbitmq-4"
        if version == 4 and not (tools / "bin/rabbitmq-server").exists():
            pytest.skip("RabbitMQ 4 is not installed: it comes from conda-forge")
        super().__init__()
        self.version, self.settings, self.script = version, settings, "/usr/lib/rabbitmq/bin/rabbitmq-server"
        if version == 4:
            self.identity = {}  # `nobody` may be unable to enter the checkout
            self.script = tools / "lib/rabbitmq/sbin/rabbitmq-server"
            self.env["PATH"] = f"{tools}/bin:{self.env['PATH']}"

    def configure(self):
        mapper_port = free_port()
        definitions = {"vhosts": [{"name": "/"}], "users": [{"name": name, "password": PASSWORD, "tags": ""} for name in ("shop", "client")],
                       "permissions": [{"user": name, "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"} for name in ("shop", "client")]}
        config = self.write("rabbitmq.conf", f"""
            listeners.tcp.1 = 127.0.0.1:{self.port}
            listeners.ssl.1 = 127.0.0.1:{self.tls_port}
            ssl_options.cacertfile = {self.directory}/ca.pem
            ssl_options.certfile = {self.directory}/server.pem
            ssl_options.keyfile = {self.directory}/server-key.pem
            ssl_options.verify = verify_peer
            ssl_cert_login_from = common_name
            auth_mechanisms.1 = PLAIN
            auth_mechanisms.2 = EXTERNAL
            load_definitions = {self.write("definitions.json", json.dumps(definitions))}
            {self.settings}
            """.replace("    ", ""))
        self.env |= {
            "RABBITMQ_CONFIG_FILE": str(config), "RABBITMQ_CONF_ENV_FILE": str(self.write("env.conf", "")), "RABBITMQ_NODENAME": "rabbit@localhost",
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self.write("plugins", "[rabbitmq_auth_mechanism_ssl].")), "RABBITMQ_LOGS": "-",
            "RABBITMQ_MNESIA_BASE": str(self.directory / "data"), "RABBITMQ_LOG_BASE": str(self.directory), "RABBITMQ_DIST_PORT": str(free_port()),
            "RUNNING_UNDER_SYSTEMD": "true",  # the script then becomes the server
            "ERL_EPMD_PORT": str(mapper_port), "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_FLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1} +sbwt none +sbwtdcpu none +sbwtdio none"}
        # Erlang would start its port mapper as a daemon.
        self.port_mapper = self.spawn(["epmd"])
        until(lambda: is_listening(mapper_port), "Erlang's port mapper")

    def argv(self):
        return [self.script]

    @contextlib.contextmanager
    def channel(self):
        import pika

        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.port, credentials=pika.PlainCredentials("shop", PASSWORD))) as connection:
            yield connection.channel()

    def __exit__(self, *_):
        super().__exit__()
        if self.port_mapper:
            self.port_mapper.kill()
            self.port_mapper.wait()
