# SPDX-License-Identifier: Apache-2.0
"""Credentials from the roles of EKS, ECS and EC2, for tiers, the S3 connector and backups. Every endpoint is a mock on loopback."""
import os

import pytest

from support.cli_run import bad, thebes
from support.harness import until
from targets import CERTS
from tiering.role_mocks import GuardedBucket, Issuer
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
SMALL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
ACCOUNTS = """accounts {
    shop { jetstream: enabled, users: [{user: ann, password: password}] }
    other { jetstream: enabled, users: [{user: bob, password: password}] } }
"""
NO_GRANT = "aws_role_grants do not cover"
SOURCES = ["web identity", *(pytest.param(name, marks=pytest.mark.bulk) for name in ("pod identity", "task")), "instance"]


@pytest.fixture(autouse=True)
def no_real_cloud(monkeypatch, issuer):
    """Also a process that is started without the issuer's environment finds only the mock."""
    for name in list(os.environ):
        if name.startswith("AWS_") or name.upper().endswith("_PROXY"):
            monkeypatch.delenv(name)
    for name, value in issuer.environment("instance").items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def issuer(tmp_path, request):
    with Issuer(tmp_path / "token", secure="web identity" in request.node.name) as made:
        yield made


@pytest.fixture
def bucket(issuer):
    with GuardedBucket(issuer) as made:
        yield made


def grant(bucket, account="$G"):
    return f'aws_role_grants: [{{accounts: ["{account}"], buckets: [lake], endpoint: "{bucket.url}"}}]\n'


@pytest.fixture
def start(make_server, issuer, bucket):
    def started(source):
        admin = Admin(make_server(config=SMALL + grant(bucket), jetstream=True, env=issuer.environment(source)))
        admin("tier", "add", "cold", "s3://lake/cold", "--endpoint", bucket.url)
        return admin
    return started


def try_tier(admin, name="cold"):
    return admin.run("tier", "test", name, "--timeout", "60s")


@pytest.mark.parametrize("source", SOURCES)
def test_a_tier_a_connector_and_a_backup_sign_with_the_role(start, issuer, bucket, source):
    issuer.skew = -7200  # by the server's clock the credentials would have expired
    admin = start(source)
    admin("connector", "add", "lake", f"s3+http://127.0.0.1:{bucket.port}/lake")
    admin("station", "add", "orders")
    admin.produce("orders", ["for-the-archive"])
    assert issuer.requests == []
    admin("flow", "add", "archive", "--from", "orders", "--to", "lake:archive/")
    until(lambda: bucket.has("for-the-archive"), "the object")
    assert try_tier(admin)[0] == 0
    assert set(bucket.keys) == {"ASIA1"}

    backup, env = ["backup", "s3://lake/backups", "--endpoint", bucket.url, "--timeout", "60s"], issuer.environment(source)
    bad(admin.run(*backup, env=env), 1, "or give --aws-role")
    assert len(issuer.issued) == 1
    bucket.expired.add("ASIA2")
    admin(*backup, "--aws-role", env=env)
    assert bucket.keys[-1] == "ASIA3" and bucket.refusals == ["ExpiredToken"]
    assert admin.server.stop() == 0


def test_the_role_goes_only_to_granted_accounts_buckets_and_endpoints(make_server, issuer, bucket):
    def configured(grants):
        return SMALL + ACCOUNTS + 'outbound_allow: ["127.0.0.1"]\n' + grants

    server = make_server(config=configured(grant(bucket, "shop")), jetstream=True, env=issuer.environment("pod identity"))
    ann, bob = Admin(server, "ann", "password"), Admin(server, "bob", "password")
    with GuardedBucket(issuer) as own:
        for user, name, place, to in [(bob, "account", "lake", bucket), (ann, "bucket", "payroll", bucket), (ann, "endpoint", "lake", own)]:
            user("tier", "add", name, f"s3://{place}", "--endpoint", to.url)
            bad(try_tier(user, name), 1, NO_GRANT)
            user("connector", "add", name, f"s3+http://127.0.0.1:{to.port}/{place}")
            bad(user.run("connector", "test", name, "--timeout", "60s"), 1, NO_GRANT)
        assert own.refusals == ["AccessDenied"] * 2
    ann("tier", "add", "authorities", "s3://lake", "--endpoint", bucket.url, "--tls-ca-file", CERTS / "ca.pem")
    bad(try_tier(ann, "authorities"), 1, "AccessDenied")
    assert issuer.requests == []

    ann("connector", "add", "lake", f"s3+http://127.0.0.1:{bucket.port}/lake")
    ann("station", "add", "orders")
    ann("flow", "add", "archive", "--from", "orders", "--to", "lake:archive/?interval_ms=10")
    ann.produce("orders", ["while-granted"])
    until(lambda: bucket.has("while-granted"), "the object")
    (server.directory / "server.conf").write_text(configured(""))
    server.reload()
    until(lambda: "aws_role_grants" in server.log_text().partition("eload")[2], "the reload")
    ann.produce("orders", ["after-the-grant"])
    ann.waits("archive", NO_GRANT)
    assert not bucket.has("after-the-grant")


@pytest.mark.bulk
@pytest.mark.parametrize("source", ["web identity", "pod identity"])
def test_credentials_are_renewed_with_the_present_token_and_failures_are_explained(start, issuer, bucket, source):
    issuer.lifetime = 4
    admin = start(source)
    until(lambda: try_tier(admin)[0] == 0, "the first credentials")
    issuer.rotate("second")
    later = f"ASIA{len(issuer.issued) + 2}"
    until(lambda: try_tier(admin)[0] == 0 and later in bucket.keys, "renewed credentials")
    assert bucket.refusals == []

    issuer.token = "another"
    until(lambda: "gives no credentials: HTTP status 40" in (said := try_tier(admin)[2]) and "*** is old" in said, "the refusal")
    issuer.token_file.unlink()
    until(lambda: "TOKEN_FILE cannot be read" in try_tier(admin)[2], "the missing file")
    issuer.rotate("third")
    until(lambda: try_tier(admin)[0] == 0, "the recovery")
    log = admin.server.log_text()
    assert "gives credentials again" in log and not any(secret in log for secret in ("platform", "secret/of", "session/of"))
    assert admin.server.stop() == 0


@pytest.mark.parametrize("keys, expected", [('buckets: [a], endpoint: "https://s3.example"', "the accounts"),
                                            ('accounts: [a], endpoint: "https://s3.example"', "the buckets"),
                                            ('accounts: [a], buckets: [a], endpoint: "https://s3.example/a"', "an endpoint"),
                                            ("accounts: [a], buckets: [a]", "an endpoint")])
def test_a_grant_has_no_defaults(tmp_path, keys, expected):
    (tmp_path / "conf").write_text(f"aws_role_grants: [{{{keys}}}]")
    code, _, error = thebes("server", "-t", "-c", tmp_path / "conf")
    assert code == 1 and f"aws_role_grants[]: expected {expected}" in error


@pytest.mark.parametrize("has_grant, functions, is_refused", [(True, "enabled: true, allow_network: true", True),
                                                              (True, "enabled: true, allow_network: true, allow_aws_role: true", False),
                                                              (True, "enabled: true", False),
                                                              (True, "allow_network: true", False),
                                                              (False, "enabled: true, allow_network: true", False)])
def test_grants_beside_functions_with_a_network_need_consent(tmp_path, bucket, has_grant, functions, is_refused):
    (tmp_path / "conf").write_text(f"{grant(bucket) if has_grant else ''}functions {{ {functions} }}")
    code, _, error = thebes("server", "-t", "-c", tmp_path / "conf")
    assert (code, "functions.allow_aws_role" in error) == (int(is_refused), is_refused), error


def test_a_reload_gives_functions_no_network_beside_grants(make_server, issuer, bucket):
    def configured(more):
        return SMALL + grant(bucket) + f"require_landlock: false\nfunctions {{ enabled: true, {more} }}\n"

    server = make_server(config=configured("allow_network: false"), jetstream=True)
    for more, line in (("allow_network: true", "functions.allow_aws_role accepts"),
                       ("allow_network: true, allow_aws_role: true", "Reloaded server configuration")):
        assert "Reloaded server configuration" not in server.log_text()
        (server.directory / "server.conf").write_text(configured(more))
        server.reload()
        until(lambda line=line: line in server.log_text(), line, 60)
    assert server.log_text().count("Reloaded server configuration") == 1 and not issuer.issued
