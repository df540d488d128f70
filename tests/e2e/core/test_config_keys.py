# SPDX-License-Identifier: Apache-2.0
"""Each key in the source of nats-server's parser is known here: it works, is ignored on purpose, or is refused by name."""
import itertools
import json
import re
import subprocess
from collections import defaultdict
from pathlib import Path

import pytest

from support.harness import BUILD, ROOT, binary_under_test

pytestmark = [pytest.mark.thebes, pytest.mark.other_client]

TLS = ["tls", "resolver_tls", "cluster.tls", "gateway.tls", "gateway.gateways[].tls", "leafnodes.tls",
       "leafnodes.remotes[].tls", "websocket.tls", "mqtt.tls"]
PERMISSIONS = "authorization.users[].permissions"
VALUES = REFUSED_MAP = FLAGS = []

# The maps whose keys a switch selects, by its function and its depth. Depth 0 stands for keys that are looked up.
MAPS = {
    ("configureSystemAccount", 0): [""],
    ("processConfigFileLine", 0): ["resolver"],
    ("processConfigFileLine", 1): [""],
    ("processConfigFileLine", 4): ["ocsp"],
    ("parseCluster", 2): ["cluster"],
    ("parseCompression", 3): ["cluster.compression", "leafnodes.compression", "leafnodes.remotes[].compression"],
    ("parseGateway", 2): ["gateway"],
    ("parseGateways", 3): ["gateway.gateways[]"],
    ("parseJetStream", 3): ["jetstream"],
    ("parseJetStreamLimits", 2): ["jetstream.limits"],
    ("parseJetStreamLimitsBatch", 2): ["jetstream.limits.batch"],
    ("parseJetStreamForAccount", 3): ["accounts.A.jetstream"],
    ("parseLeafNodes", 2): ["leafnodes"],
    ("parseLeafAuthorization", 2): ["leafnodes.authorization"],
    ("parseLeafUsers", 3): ["leafnodes.authorization.users[]"],
    ("parseRemoteLeafNodes", 0): ["leafnodes.remotes[].jetstream_cluster_migrate"],
    ("parseRemoteLeafNodes", 3): ["leafnodes.remotes[]"],
    ("parseAccounts", 4): ["accounts.A"],
    ("parseAccount", 2): ["accounts.A.imports[].stream", "accounts.A.imports[].service"],
    ("parseAccountMapDest", 2): ["mappings.a[]", "accounts.A.mappings.a[]"],
    ("parseAccountLimits", 2): ["accounts.A.limits"],
    ("parseAccountMsgTrace", 3): ["accounts.A.msg_trace"],
    ("parseExportStreamOrService", 2): ["accounts.A.exports[]"],
    ("parseServiceLatency", 0): ["accounts.A.exports[].latency"],
    ("parseImportStreamOrService", 2): ["accounts.A.imports[]"],
    ("parseAuthorization", 2): ["authorization", "cluster.authorization", "gateway.authorization"],
    ("parseUsers", 3): ["authorization.users[]", "accounts.A.users[]"],
    ("parseAuthCallout", 2): ["authorization.auth_callout"],
    ("parseUserPermissions", 2): [PERMISSIONS, "cluster.permissions"],
    ("parseAllowResponses", 2): [f"{PERMISSIONS}.allow_responses"],
    ("parseSubjectPermission", 2): [f"{PERMISSIONS}.publish", f"{PERMISSIONS}.subscribe"],
    ("parseTLS", 2): TLS,
    ("parseTLS", 5): ["tls.certs[]"],
    ("parseSimpleAuth", 2): ["websocket.authorization", "mqtt.authorization"],
    ("parseWebsocket", 2): ["websocket"],
    ("parseMQTT", 2): ["mqtt"],
    ("parseJetStreamTPM", 2): REFUSED_MAP,
    ("parseRemoteLeafNodes", 5): REFUSED_MAP,
    ("parseProxies", 2): REFUSED_MAP,
    ("parseProxiesTrusted", 3): REFUSED_MAP,
    ("parseWriteDeadlinePolicy", 1): VALUES,
    ("setJetStreamEkCipher", 1): VALUES,
    ("parseJetStream", 2): VALUES,
    ("parseJetStreamForAccount", 2): VALUES,
    ("parseJetStreamForAccount", 4): VALUES,
    ("parseExportStreamOrService", 3): VALUES,
    ("parseTLS", 4): VALUES,
    ("ConfigureOptions", 2): FLAGS,
    ("ConfigureOptions", 3): FLAGS,
}

# Words in the names of keys that protect something.
GUARD = re.compile(r"verify|auth|user|pass|token|key|cert|ocsp|tls|cipher|secure|permission|allow|deny|proxy|proxies|trust|"
                   r"pinned|algorithm|min_version|origin|encrypt|isolat|sync")
# Such keys that are ignored, and why the server is no less safe for it.
HARMLESS = {
    r"(cluster|gateway)(\.gateways\[\])?\.tls\.verify": "these peers are always verified",
    r"(resolver_tls|.*\[\]\.tls)\.verify(_and_map)?": "the server dials, and verifies unless `insecure` is set",
    r".*\.(insecure|allow_insecure_cipher_suites)": "they would weaken TLS",
    r"accounts\.NAME\.nkey": "it grants and denies nothing",
    r"ocsp_cache": "it serves ocsp_peer, which is refused",
    r"jetstream\.meta_compact_sync": "every write is synced",
}


def parser_keys():
    """Returns the words of each switch in opts.go, by the keys of MAPS."""
    version = subprocess.run([BUILD / "tools/bin/nats-server-2.15", "--version"], capture_output=True, text=True, check=True).stdout.split()[-1]
    module = subprocess.run(["go", "mod", "download", "-json", f"github.com/nats-io/nats-server/v2@{version}"], capture_output=True, check=True, cwd="/")
    keys, function = defaultdict(set), None
    for line in (Path(json.loads(module.stdout)["Dir"]) / "server/opts.go").read_text().splitlines():
        if found := re.match(r"func (?:\(.*?\) )?(\w+)", line):
            function = found[1]
        case = re.match(r'(\t+)case "', line)
        for key in re.findall(r'"([a-z0-9_]+)"' if case else r'\["([a-z0-9_]+)"\]', line):
            keys[function, len(case[1]) if case else 0].add(key)
    return keys


def check(directory, path, keys):
    """Returns the output of `server -t` for a file with these keys in one map."""
    text = "\n".join(f"{key}: 1" for key in keys)
    for name in reversed(path.split(".") if path else []):
        text = f"{name[:-2]}: [{{\n{text}\n}}]" if name.endswith("[]") else f"{name} {{\n{text}\n}}"
    (directory / "keys.conf").write_text(text)
    done = subprocess.run([binary_under_test(), "server", "-t", "-c", directory / "keys.conf"], capture_output=True, text=True, timeout=60)
    return done.stdout + done.stderr


def test_no_key_of_nats_server_is_unknown(tmp_path):
    switches = parser_keys()
    assert switches.keys() == MAPS.keys()
    unknown = []
    for switch, keys in switches.items():
        for path in MAPS[switch]:
            # An error in the map mqtt is a warning that names only the first one. Other reports end after 50 lines.
            for batch in itertools.batched(sorted(keys), 1 if path.startswith("mqtt") else 20, strict=False):
                unknown += [f"{path}.{key}" for key in re.findall(r'unknown field "(\w+)"', check(tmp_path, path, batch))]
    assert unknown == []


def test_a_wrong_key_is_noticed_in_each_map(tmp_path):
    """Otherwise the other test would prove nothing, and a misspelt guard would be ignored."""
    paths = {path for paths in MAPS.values() for path in paths if not path.endswith(("compression", "_migrate", "certs[]"))}
    assert [path for path in sorted(paths) if 'unknown field "misspelt"' not in check(tmp_path, path, ["misspelt"])] == []


def test_no_guard_is_ignored():
    rows = (ROOT / "src/base/conf/conf.def").read_text()
    reference = (ROOT / "docs/reference/config.md").read_text()
    ignored = [key for section in re.findall(r"^### (?!Rejected).*?(?=^##|\Z)", reference, re.MULTILINE | re.DOTALL)
               for key in re.findall(r"^- `(.+?)`:", section, re.MULTILINE)]
    assert len(ignored) >= len(re.findall(r"^LATER\(.*CONF_(?:WARNS|SILENT)", rows, re.MULTILINE))
    guards = [key for key in ignored if GUARD.search(key.split(".")[-1]) and not key.startswith("streaming.")]
    assert [key for key in guards if not any(re.fullmatch(pattern, key) for pattern in HARMLESS)] == []
