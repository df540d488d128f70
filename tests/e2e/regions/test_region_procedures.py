# SPDX-License-Identifier: Apache-2.0
"""The procedures of docs/operate/regions.md and the advice of the doctor about regions, run as they are printed. Stations have one replica."""
import ast
import re
import shutil
from pathlib import Path

import pytest

from remedies.printed import Operator, commands, section, sections
from support.authority import Authority
from support.harness import free_port, until
from support.region_sites import PASSWORD
from support.replicas import Nodes, wipe

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

PAGE = "regions.md"
FOLLOW_ADVICE = "thebes region follow URL --login USER --secret-file FILE"
LOGIN = "--login admin --secret-file password.txt"
USERS = f"""authorization {{ users: [{{ user: admin, password: "{PASSWORD}" }}] }}\nhttp: "127.0.0.1:-1" """
SMALL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB"
LITTLE_SPACE = "jetstream { max_file_store: 20KB }"


class Side(Operator):
    """A region with the settings that the page prints, and its operator."""

    def __init__(self, make_server, tmp_path, name, count):
        self.certificates, self.ports = tmp_path, [free_port() for _ in range(count)]
        env = {"SSL_CERT_FILE": str(tmp_path / "ca.pem")}
        if count == 1:
            self.nodes = [make_server(jetstream=True, config=f"server_name: {name}\n{SMALL}\n{USERS}\n{self.settings(0)}", env=env)]
        else:
            made = iter(range(count))
            self.nodes = Nodes(lambda config, **how: make_server(config=f"{config}\n{self.settings(next(made))}", env=env, **how), count,
                               USERS.partition("\n")[0]).start().nodes
        super().__init__(tmp_path / name, self.nodes[0].url("admin", PASSWORD))
        (self.directory / "password.txt").write_text(PASSWORD)

    def settings(self, index):
        text = re.search(r"```\n(leafnodes.*?)```", section(PAGE, "Multi-region disaster recovery and failover"), re.S)[1]
        for printed, own in (("port: 7422", f'listen: "127.0.0.1:{self.ports[index]}"'), ("10.1.0.0/16", "127.0.0.1"),
                             ("node.pem", f"{self.certificates}/node.pem"), ("node-key.pem", f"{self.certificates}/node.key")):
            assert printed in text
            text = text.replace(printed, own)
        return text

    @property
    def address(self):
        return f"127.0.0.1:{self.ports[0]}"

    @property
    def login(self):
        """The arguments with which another region follows this one."""
        return f"tls://{self.address} {LOGIN}"

    def stop(self):
        for node in self.nodes:
            node.kill()

    def start(self):
        for node in self.nodes:
            node.start()
        self.shows("")

    def reconfigure(self, old, new):
        for node in self.nodes:
            path = node.directory / "server.conf"
            path.write_text(path.read_text().replace(old, new))

    def save(self):
        self.stop()
        for node in self.nodes:
            shutil.copytree(node.store, node.directory / "copy")
        self.start()

    def put_back(self):
        self.stop()
        for node in self.nodes:
            shutil.rmtree(node.store)
            shutil.copytree(node.directory / "copy", node.store)
            (node.store / "jetstream/peers").unlink(missing_ok=True)

    def succeeds(self, command, is_so=lambda out: True):
        def attempt():
            code, out, _ = self.attempt(command)
            return code == 0 and is_so(out) and [out]
        return until(attempt, command, 180, pause=0.1)[0]

    def shows(self, text):
        return self.succeeds("thebes region status", lambda out: text in out)

    def produce(self, *texts):
        for text in texts:
            self.succeeds(f"thebes produce orders {text} --id {text}")

    def holds(self, *texts):
        self.succeeds("thebes tail orders --raw", lambda out: out == "".join(texts))

    def is_healthy(self):
        self.awaits_clean_doctor("single_replica", "stream_went_back")  # the second ends after a day

    def advice(self, check, severity="warning", other=None):
        names = {"URL": f"tls://{other.address}", "USER": "admin", "FILE": "password.txt"} if other else {}
        return self.follows(self.awaits_finding(check, severity)["remedy"], names)

    def merges_into(self, writable, *texts):
        """Follows the advice about a saved stream, which has these messages."""
        stream = self.awaits_finding("region_unmerged", "warning")["stream"]
        self.succeeds("thebes region status --json", lambda out: re.search(r'"up_to_date": ?true', out))
        with self.advice("region_unmerged") as step:
            read = step(f"thebes consume {stream}")
            assert all(text in read for text in texts)
            writable.produce(*texts)
            step(f"thebes station rm {stream}")


@pytest.fixture
def make_side(make_server, tmp_path):
    Authority(tmp_path).issue("node")
    return lambda name, count=1: Side(make_server, tmp_path, name, count)


def begin(make_side, count=1):
    """Returns east, with one message, and west, which follows it."""
    east, west = make_side("east", count), make_side("west", count)
    east.succeeds("thebes station add orders")
    east.produce("first")
    with west.follows(section(PAGE, "Multi-region disaster recovery and failover"), {"east.example.com:7422": east.address, "west.example.com": west.url}) as step:
        west.run(step.filled("export THEBES_URL=west.example.com") + "; " +
                 step.filled("thebes region follow tls://east.example.com:7422 --login admin --secret-file password.txt"), url=east.url)
        assert "read-only copy" in step("thebes region status")
    west.holds("first")
    return east, west


def afterwards(side):
    return side.follows(section(PAGE, "Failback and unreplicated messages"))


def end(writable, copy, *texts):
    writable.produce("last")
    for side in writable, copy:
        side.holds(*texts, "last")
        side.is_healthy()


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.bulk)])
def test_a_planned_switch_and_the_way_back(make_side, count):
    east, west = begin(make_side, count)
    with west.follows(section(PAGE, "Planned switchover and unplanned failover")) as step:
        assert "nothing is missing" in step("thebes region promote")
    west.produce("second")
    with east.follows(section(PAGE, "Failback and unreplicated messages"), {"west.example.com:7422": west.address}) as step:
        step("thebes region follow tls://west.example.com:7422 --login admin --secret-file password.txt")
        assert "nothing is missing" in step("thebes region promote")
    with west.advice("region_fenced", other=east) as step:
        step(FOLLOW_ADVICE)
    end(east, west, "first", "second")


@pytest.mark.bulk
@pytest.mark.parametrize("count", [1, 3])
def test_an_unplanned_switch_and_the_messages_of_the_old_side(make_side, count):
    east, west = begin(make_side, count)
    west.stop()
    east.produce("stranded")
    east.stop()
    west.start()
    with west.follows(section(PAGE, "Multi-region disaster recovery and failover")) as step:
        assert "unplanned" in step("thebes region promote --force")
    west.produce("second")
    east.start()
    with east.advice("region_fenced", other=west) as step:
        step(FOLLOW_ADVICE)
    stream = east.awaits_finding("region_unmerged", "warning")["stream"]
    east.holds("first", "second")
    with east.follows(section(PAGE, "Failback and unreplicated messages"), {"orders-1-unmerged-3fa2c41b": stream}) as step:
        assert stream in step("thebes region status")
        assert "stranded" in step("thebes consume orders-1-unmerged-3fa2c41b")
        west.produce("stranded")
        step("thebes station rm orders-1-unmerged-3fa2c41b")
    end(west, east, "first", "second", "stranded")


@pytest.mark.bulk
def test_a_copy_continues_after_a_new_address_and_password(make_side):
    east, west = begin(make_side)
    east.stop()
    east.reconfigure(PASSWORD, "another")
    east.url = east.nodes[0].url("admin", "another")
    east.start()
    with west.advice("region_cut_off", "critical") as step:
        assert "Authorization Violation" in step("thebes region status")
    east.stop()
    old, east.ports = east.address, [free_port()]
    east.reconfigure(old, east.address)
    east.start()
    (west.directory / "password.txt").write_text("another")
    with afterwards(west) as step:
        step("thebes region follow", more=east.login)
    end(east, west, "first")


def stall(east, west):
    """East gets a message for which west has no space. Returns it."""
    west.stop()
    west.reconfigure(SMALL, f"{SMALL}\n{LITTLE_SPACE}")
    west.start()
    (east.directory / "large").write_text("x" * 50_000 + "\n")
    east.run("thebes produce orders <large")
    west.shows("storage is full")
    return "x" * 50_000


def give_space(side):
    side.stop()
    side.reconfigure(LITTLE_SPACE, "")
    side.start()


@pytest.mark.bulk
def test_a_stopped_copy_continues_when_its_reason_has_ended(make_side):
    east, west = begin(make_side)
    large = stall(east, west)
    with west.advice("copy_stopped", "critical") as step:
        assert "storage is full" in step("thebes region status")
    give_space(west)
    end(east, west, "first", large)


@pytest.mark.bulk
@pytest.mark.parametrize("is_completed", [True, False])
def test_a_planned_switch_that_does_not_end(make_side, is_completed):
    east, west = begin(make_side)
    large = stall(east, west)
    west.run("thebes region promote --planned --no-wait")
    with afterwards(west) as step:
        west.shows("storage is full")
        assert "not fenced yet" in step("thebes region status")
        east.produce("second")
        if is_completed:
            step("thebes region promote --force")
        else:
            step("thebes region follow", more=east.login)
    give_space(west)
    if is_completed:
        east.shows("another has taken over")
        east.run(f"thebes region follow {west.login}")
        east.merges_into(west)
        end(west, east, "first")
    else:
        end(east, west, "first", large, "second")


@pytest.mark.bulk
@pytest.mark.parametrize("by_doctor", [True, False])
def test_the_new_region_is_lost_and_returns(make_side, by_doctor):
    east, west = begin(make_side)
    west.run("thebes region promote")
    west.produce("stranded")
    west.stop()
    with east.advice("region_fenced") if by_doctor else afterwards(east) as step:
        step("thebes region promote --force")
    east.produce("second")
    west.start()
    with west.advice("region_fenced", other=east) as step:
        step(FOLLOW_ADVICE)
    west.merges_into(east, "stranded")
    end(east, west, "first", "second", "stranded")


@pytest.mark.bulk
def test_two_regions_are_writable_with_the_same_epoch(make_side):
    east, west = begin(make_side)
    north = make_side("north")
    north.run(f"thebes region follow {east.login}")
    west.run("thebes region promote")
    for side in east, north:
        side.run(f"thebes region follow {west.login}")
        side.holds("first")
    west.stop()
    for side in east, north:
        side.run("thebes region promote --force")
    east.produce("second")
    north.produce("stranded")
    east.awaits_finding("region_two_writers")
    with north.advice("region_two_writers", "critical", east) as step:
        step(FOLLOW_ADVICE)
    north.merges_into(east, "stranded")
    end(east, north, "first", "second", "stranded")


@pytest.mark.bulk
@pytest.mark.parametrize("by_doctor", [True, False])
def test_the_other_region_is_gone_for_good(make_side, by_doctor):
    east, west = begin(make_side)
    east.stop()
    west.run("thebes region promote --force")
    with west.advice("region_not_followed") if by_doctor else afterwards(west) as step:
        assert "writable" in step("thebes region status")
        step("thebes region forget")
    west.produce("second")
    west.holds("first", "second")
    west.is_healthy()


@pytest.mark.bulk
@pytest.mark.parametrize("count", [1, 3])
def test_the_writable_region_has_lost_its_store(make_side, count):
    east, west = begin(make_side, count)
    east.stop()
    for node in east.nodes:
        wipe(node)
    east.start()
    west.shows("has lost its data")
    with afterwards(west) as step:
        step("thebes region promote --force")
    with afterwards(east) as step:
        step("thebes region follow", more=west.login)
    end(west, east, "first")
    west.shows("takes no writes")


@pytest.mark.bulk
@pytest.mark.parametrize("promotes", [True, False])
def test_the_writable_region_was_put_back(make_side, promotes):
    east, west = begin(make_side)
    east.save()
    east.produce("lost")
    west.holds("first", "lost")
    east.put_back()
    if promotes:
        with west.follows(section(PAGE, "The primary was restored from a snapshot")) as step:
            step("thebes region promote --force")
        east.start()
        east.run(f"thebes region follow {west.login}")
        end(west, east, "first", "lost")
    else:
        east.start()
        east.produce("second")
        west.merges_into(east, "lost")
        end(east, west, "first", "second", "lost")


@pytest.mark.bulk
@pytest.mark.parametrize("count, is_reached", [(1, True), (1, False), (3, True)])
def test_the_old_side_was_put_back(make_side, count, is_reached):
    east, west = begin(make_side, count)
    east.save()
    west.succeeds("thebes region promote --planned")
    west.produce("second")
    west.stop()
    east.put_back()
    if not is_reached:
        east.reconfigure(PASSWORD, "another")
        east.url = east.nodes[0].url("admin", "another")
    east.start()
    east.produce("stranded")
    west.start()
    east.awaits_finding("region_fenced" if is_reached else "region_not_followed", "warning")
    west.awaits_finding("region_not_followed", "warning")
    with west.follows(section(PAGE, "A former primary was restored from a pre-failover snapshot")) as step:
        west.shows("is fenced" if is_reached else "Authorization Violation")
        assert east.address in step("thebes region status")
    with east.follows(section(PAGE, "A former primary was restored from a pre-failover snapshot")) as step:
        step("thebes region follow", more=west.login)
    east.merges_into(west, "stranded")
    end(west, east, "first", "second", "stranded")


@pytest.mark.bulk
def test_the_alert_about_the_lag_belongs_to_the_copy(make_side):
    _, west = begin(make_side)
    with west.follows(section(PAGE, "Replication lag and RPO"), {"…": f"--webhook http://127.0.0.1:{free_port()}/"}) as step:
        step("thebes alert add copy --on region --region-lag 1m …")
    assert "alert copy belongs to this region alone" in west.shows("alert copy")


def test_every_command_of_the_page_is_run_here():
    """One section only names a command, in a sentence about something else."""
    texts = {node.value for node in ast.walk(ast.parse(Path(__file__).read_text())) if isinstance(node, ast.Constant)}
    left = {heading: found for heading, text in sections(PAGE).items() if (found := set(commands(text)) - texts)}
    assert {heading: len(found) for heading, found in left.items()} == {"Alerts, flows and mirrors after a failover": 1}, left
