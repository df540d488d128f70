# SPDX-License-Identifier: Apache-2.0
"""Without ca_file, anybody can get a certificate that a port accepts. It must not be enough to join as a server."""
import subprocess

import pytest

from support.harness import ROOT, binary_under_test, until

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests" / "wire" / "certs"
OWN = f'cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem"'
CA = f'ca_file: "{CERTS}/ca.pem"'
PASSWORD = "authorization { user: peer, password: secret }"
USERS = "authorization { users: [{ user: ann, password: secret }] }\n"
REFUSAL = "a certificate of any public authority would be enough to join"


def port(block, tls="", more=""):
    name = "" if block == "leafnodes" else "name: c"
    return f'{block} {{\n{name}\nlisten: "127.0.0.1:-1"\n{more}\ntls {{ {OWN}, verify: true\n{tls} }}\n}}\n'


def check(tmp_path, text):
    (tmp_path / "checked.conf").write_text(text)
    command = [binary_under_test(), "server", "-t", "-c", tmp_path / "checked.conf"]
    done = subprocess.run(command, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("block", ["cluster", "gateway", "leafnodes"])
def test_a_port_for_servers_needs_its_own_authority_or_another_login(tmp_path, block):
    name_only = "authorization { users: [{ user: peer }] }" if block == "leafnodes" else "authorization { user: peer }"
    for text in (port(block), port(block, "verify_and_map: true", name_only)):
        code, said = check(tmp_path, text)
        assert code == 1 and f"{block}.tls: expected ca_file" in said and REFUSAL in said, said
    for text in (port(block, CA), port(block, more=PASSWORD), port(block, f'pinned_certs: ["{"ab" * 32}"]')):
        code, said = check(tmp_path, text)
        assert code == 0, said


def test_the_users_of_clients_are_a_login_for_leaves_only(tmp_path):
    assert check(tmp_path, USERS + port("leafnodes"))[0] == 0
    for block in ("cluster", "gateway"):
        assert REFUSAL in check(tmp_path, USERS + port(block))[1]
    for users in (USERS + "no_auth_user: ann\n", USERS.replace(", password: secret", "")):
        assert REFUSAL in check(tmp_path, users + port("leafnodes"))[1]


def test_outgoing_connections_and_the_port_for_clients_keep_the_authorities_of_the_system(tmp_path):
    assert check(tmp_path, f'leafnodes {{ remotes: [{{ url: "tls://127.0.0.1:1", tls {{ {OWN} }} }}] }}')[0] == 0
    code, said = check(tmp_path, f"tls {{ {OWN}, verify: true }}")
    assert code == 0 and "verify accepts certificates of any public authority" in said


def test_a_reload_cannot_remove_the_authority(make_server):
    server = make_server(config=port("leafnodes", CA))
    (server.directory / "server.conf").write_text(port("leafnodes"))
    server.reload()
    until(lambda: REFUSAL in server.log_text(), "the refusal")
    assert server.is_running()
