# SPDX-License-Identifier: Apache-2.0
"""Fixtures of the end-to-end tests, and the selection of tests for the server under test."""
import contextlib
import inspect
import os
import shutil
import tomllib
import zoneinfo

import nats
import pytest
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.js import JetStreamContext, JetStreamManager
from nats.js.kv import KeyValue
from nats.js.object_store import ObjectStore

from support import harness, tls_errors
from support.cli_run import run as run  # a fixture
from support.sampling import mark_omitted_variants

pytest_plugins = ["support.case_times"]
tls_errors.isolate_sockets()
zoneinfo.reset_tzpath(["/usr/share/zoneinfo"])  # the server's time zones; this Python may bring those of another release


@pytest.hookimpl(tryfirst=True)  # before -m reads the marks, and before xdist appends groups to the ids
def pytest_collection_modifyitems(config, items):
    mark_features(items)
    mark_changed(items)
    mark_omitted_variants(items)
    skip_at_high_sequences(items)
    select_part(config, items)
    select_for_server(config, items)


def mark_features(items):
    features = tomllib.loads((harness.ROOT / "tests/e2e/features.toml").read_text())
    smoke = {case for feature in features.values() for case in feature["cases"]}
    named = smoke | {case for feature in features.values() for case in feature.get("ci", [])}

    for item in items:
        names = {item.nodeid, item.nodeid.partition("[")[0]}
        if names & named:
            item.add_marker("feature")
        if names & smoke:
            item.add_marker("smoke")


def mark_changed(items):
    """THEBES_E2E_CHANGED has the files that test what has changed (scripts/list-changed)."""
    files = os.environ.get("THEBES_E2E_CHANGED", "").split()
    for item in items:
        if item.nodeid.partition("::")[0] in files:
            item.add_marker("changed")


def skip_at_high_sequences(items):
    for item in items if harness.nth_seq(1) > 1 else ():
        if mark := item.get_closest_marker("begins_at_one"):
            item.add_marker(pytest.mark.skip(reason=f"needs streams that begin at 1: {mark.args[0]}"))


def select_part(config, items):
    """THEBES_E2E_PART=k/n selects every n-th test, beginning with the k-th (from 1)."""
    if part := os.environ.get("THEBES_E2E_PART"):
        k, n = map(int, part.split("/"))
        config.hook.pytest_deselected(items=[item for at, item in enumerate(items) if at % n != k - 1])
        items[:] = items[k - 1::n]


def select_for_server(config, items):
    """Selects tests that need JetStream if the server's INFO announces it. THEBES_E2E_REQUIRE=jetstream makes its absence an error."""
    if not harness.is_thebes():
        drop(config, items, "thebes", "the server under test is a nats-server")
    if not any(item.get_closest_marker("jetstream") for item in items):
        return
    if harness.says_jetstream():
        return
    if "jetstream" in os.environ.get("THEBES_E2E_REQUIRE", ""):
        raise pytest.UsageError(f"{harness.binary_under_test()} does not say jetstream:true in its INFO")
    drop(config, items, "jetstream", "the server's INFO does not say jetstream:true")


def drop(config, items, marker, reason):
    dropped = [item for item in items if item.get_closest_marker(marker)]
    if dropped:
        items[:] = [item for item in items if item not in dropped]
        config.hook.pytest_deselected(items=dropped)
        config.stash.setdefault(notes, []).append(f"{len(dropped)} tests marked {marker} not selected: {reason}")


notes = pytest.StashKey[list]()


def pytest_report_collectionfinish(config):
    return [f"binary under test: {harness.binary_under_test()}"] + config.stash.get(notes, [])


@pytest.hookimpl(tryfirst=True)  # before the fixtures start servers
def pytest_runtest_setup(item: pytest.Item) -> None:
    """On a slow disk a server begins to pack, so its files and their sizes would differ from run to run."""
    harness.Server.case_failpoints = ("packing_only_on_request",) if item.get_closest_marker("store_files") else ()


@pytest.fixture(scope="session", autouse=True)
def long_default_timeouts():
    """A busy machine exceeds nats-py's default timeouts. A test that expects a timeout passes its own."""
    functions = [nats.NATS.connect, nats.NATS.request, nats.NATS.flush, Subscription.next_msg, Msg.ack_sync,
                 JetStreamManager.__init__, JetStreamContext.__init__, JetStreamContext.PushSubscription.next_msg,
                 JetStreamContext.PullSubscription.fetch, KeyValue.KeyWatcher.updates,
                 ObjectStore.ObjectWatcher.updates]

    with pytest.MonkeyPatch.context() as patch:
        for function in functions:
            defaults = tuple(harness.ANSWER_SECONDS if name in ("timeout", "connect_timeout") else parameter.default
                             for name, parameter in inspect.signature(function).parameters.items()
                             if parameter.default is not parameter.empty)
            assert len(defaults) == len(function.__defaults__) and defaults != function.__defaults__, function
            patch.setattr(function, "__defaults__", defaults)
        yield


@pytest.fixture(scope="session", autouse=True)
def flush_waits_for_the_server(long_default_timeouts):
    """nats-py sends the PING of flush() ahead of its buffered commands, so only a second PONG proves that the server has read them."""
    flush = nats.NATS.flush

    async def flush_twice(*arguments, **options):
        await flush(*arguments, **options)
        await flush(*arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(nats.NATS, "flush", flush_twice)
        yield


@pytest.fixture(scope="module")
def module_path(tmp_path_factory, request):
    """A directory for the server that the tests of a file share. Its store takes 400 MiB in each process, so it stays only after a failure."""
    path, failed_before = tmp_path_factory.mktemp(request.path.stem), request.session.testsfailed
    yield path
    if request.session.testsfailed == failed_before:
        shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def make_server(tmp_path, request):
    """make_server(*flags, config=None, jetstream=False): starts servers, and stops them after the test. A sanitizer report in a log fails the test."""
    made = []

    def make(*flags, **options):
        directory = tmp_path / f"server{len(made)}"
        directory.mkdir(exist_ok=True)
        if request.node.get_closest_marker("holds_checkpoint"):
            options["config"] = f"failpoints: true\n{options.get('config') or ''}"
            options["env"] = {"THEBES_FAILPOINT": "catalogue_stays_in_journal", **options.get("env", {})}
        server = harness.Server(directory, *flags, **options)
        made.append(server)
        return server.start()

    yield make
    for server in made:
        server.end()
    for server in made:
        assert "runtime error:" not in server.log_text() and "ERROR: AddressSanitizer" not in server.log_text(), server.log_text()[-5000:]


@pytest.fixture
def server(make_server, request):
    """A server with default settings; with JetStream if the test has that mark."""
    return make_server(jetstream=request.node.get_closest_marker("jetstream") is not None)


@pytest.fixture
async def connect():
    """connect(server, **options): opens nats-py connections, and closes them after the test."""
    made = []

    async def make(server, **options):
        options.setdefault("allow_reconnect", False)
        client = await nats.connect(options.pop("url", server.url()), **options)
        made.append(client)
        return client

    yield make
    for client in made:
        if not client.is_closed:
            with contextlib.suppress(ConnectionError):  # the test may have just stopped its server
                await client.close()


@pytest.fixture
async def nc(server, connect):
    return await connect(server)
