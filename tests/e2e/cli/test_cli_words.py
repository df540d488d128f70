# SPDX-License-Identifier: Apache-2.0
"""Commands of one word: a verb in the place of their path, and the version."""
import json

import pytest

from support.cli_run import good, thebes

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def test_a_verb_is_not_taken_for_a_directory(make_server, tmp_path):
    env, here = {"THEBES_URL": make_server(jetstream=True).url()}, tmp_path / "here"
    here.mkdir()
    for line, hint in (("backup status", "thebes backups status"), ("backup verify dir", "thebes backups verify"), ("backup list", "./list"),
                       ("restore status", "./status"), ("check help", "thebes help check")):
        code, _, error = thebes(*line.split(), env=env, cwd=here)
        assert code == 2 and hint in error and not list(here.iterdir()), line
    assert [thebes("backup", path, env=env, cwd=here)[0] for path in ("./status", "status", "nightly")] == [0, 2, 0]


def test_version_as_json():
    for words in (("version", "--json"), ("-j", "version")):
        assert good(thebes("version")) == "thebes: v{version} (NATS v{nats_version}) tzdata {tzdata}\n".format(**json.loads(good(thebes(*words))))
