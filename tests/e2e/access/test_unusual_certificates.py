# SPDX-License-Identifier: Apache-2.0
"""Thebes accepts a certificate exactly if Go does. go/certificates makes the cases, and gives Go's verdicts."""
import json
import socket
import ssl
import subprocess

import pytest

from support.cli_run import thebes
from support.harness import BUILD, free_port, until
from support.leaf_sites import leafs
from support.replicas import Nodes

pytestmark = pytest.mark.thebes


@pytest.fixture(scope="module")
def verdicts(module_path):
    return json.loads(subprocess.run([BUILD / "tools/bin/nats_go_certificates", module_path], capture_output=True, check=True).stdout)


def files(path, name):
    return f'cert_file: "{path}/{name}.pem", key_file: "{path}/{name}.key", ca_file: "{path}/{name}.ca"'


def logs_in(server, path, name):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(path / f"{name}.pem", path / f"{name}.key")
    try:
        with socket.create_connection(("127.0.0.1", server.port), 60) as plain:
            plain.makefile("rb", 0).readline()
            with context.wrap_socket(plain) as secure:
                secure.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
                return secure.recv(4) == b"PONG"
    except (ssl.SSLError, ConnectionError):
        return False


@pytest.mark.parametrize("only", [["plain-", "forged-", "expired-", "other-host-", "extended-server-", "middle-no-authority-", "revoked-other-key-id-"],
                                  pytest.param(None, marks=pytest.mark.costly)], ids=["some", "all"])
def test_the_port_and_the_command_agree_with_go(make_server, module_path, verdicts, only):
    """One server takes each case by a reload."""
    server, found = make_server(config=f"tls {{ {files(module_path, 'plain-peer')} }}"), {}

    def reload(text):
        count = server.log_text().count("Reloaded server configuration")
        (server.directory / "server.conf").write_text(f"tls {{ {text} }}")
        server.reload()
        until(lambda: server.log_text().count("Reloaded server configuration") > count, f"the reload of {text}")

    def command_accepts(name, host):
        return thebes("pub", "a", "b", "--server", f"tls://{host}:{server.port}", "--tlscacert", str(module_path / f"{name}.ca"))[0] == 0

    for name in only or verdicts:
        is_revoked = name.startswith("revoked")
        reload(files(module_path, name) + ", verify: true" + is_revoked * f', crl_file: "{module_path}/{name}.crl"')
        found[name] = verdicts[name] | {"client": logs_in(server, module_path, name)}
        if not is_revoked:  # the command has no lists
            reload(files(module_path, name))
            found[name] |= {"server": command_accepts(name, "127.0.0.1"), "localhost": command_accepts(name, "localhost")}
    assert {name: found[name] for name in found if found[name] != verdicts[name]} == {}
    assert 20 < sum(verdict["client"] for verdict in verdicts.values()) < len(verdicts) - 20


def test_routes_and_leaf_connections_take_a_certificate_with_the_subject_of_its_authority(make_server, module_path, verdicts):
    tls, port = f"tls {{ {files(module_path, 'usage-cert-sign-')} }}", free_port()

    class Secured(Nodes):
        def text(self, index):
            return super().text(index).replace("cluster {", f"cluster {{ {tls},") + (index == 0) * f'leafnodes {{ listen: "127.0.0.1:{port}", {tls} }}'

    nodes = Secured(make_server).start()
    make_server(config=f'leafnodes {{ remotes: [{{ url: "tls://127.0.0.1:{port}", {tls} }}] }}')
    until(lambda: leafs(nodes[0]), "the leaf connection")
    stranger = make_server(config=f'leafnodes {{ remotes: [{{ url: "tls://127.0.0.1:{port}", tls {{ {files(module_path, "plain-")} }} }}] }}')
    until(lambda: "certificate verify failed" in stranger.log_text(), "the refusal of another authority with the same subject")
