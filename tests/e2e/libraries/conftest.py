# SPDX-License-Identifier: Apache-2.0
import pytest

from libraries.installed import Application, install


@pytest.fixture(scope="session")
def installed(tmp_path_factory):
    return install(tmp_path_factory.mktemp("application"))


@pytest.fixture
def start(installed, tmp_path):
    """start(language, verb, **options): starts applications, and ends them after the test."""
    started = []

    def make(language, verb, **options):
        started.append(Application(installed, language, verb, tmp_path / f"{verb}{len(started)}", **options))
        return started[-1]

    yield make
    for application in started:
        application.end()
