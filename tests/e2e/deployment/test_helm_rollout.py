# SPDX-License-Identifier: Apache-2.0
"""Upgrades and rollbacks of a cluster under the real StatefulSet controller. The chart's Jobs run with their own Roles."""
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from deployment_tools import output
from kube_api import Kubernetes
from support.harness import ROOT, until
from support.releases import RELEASE_COMMITS
from test_helm import CHART, TOOLS, render

pytestmark = [pytest.mark.chart, pytest.mark.thebes, pytest.mark.bulk, pytest.mark.timeout(3000),
              pytest.mark.xdist_group("rollout")]

PREVIOUS_RELEASE = output("bash", "-c", ". scripts/lib.sh; echo $PREVIOUS_RELEASE", cwd=ROOT).strip()
CLUSTER = ("--set", "config.cluster.enabled=true")
CRASHES = {"containerStatuses": [{"name": "nats", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]}


def tag_of(pod: dict) -> str:
    return pod["spec"]["containers"][0]["image"].rpartition(":")[2]


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubernetes]:
    with Kubernetes(tmp_path_factory.mktemp("kubernetes")) as made:
        made.is_broken = lambda pod: tag_of(pod) == "broken"
        made.start("--authorization-mode=RBAC")
        yield made


class Release:
    """The release `thebes` in a namespace of its own. The tag of the image tells its revisions apart."""

    def __init__(self, cluster: Kubernetes, namespace: str, tag: str, *words: str, chart: Path = CHART) -> None:
        self.cluster, self.namespace = cluster, namespace
        options = ("--create-namespace", "--set-string", f"container.image.tag={tag}", *words)
        assert self.helm("install", chart, *options).wait() == 0
        count = self.stateful_set()["spec"]["replicas"]
        self.wait(lambda: [pod["status"]["phase"] for pod in self.pods()] == ["Running"] * count, "the pods")

    def helm(self, verb: str, *words: object) -> subprocess.Popen:
        options = ["--kubeconfig", self.cluster.config, "--namespace", self.namespace, "--timeout", "40m"]
        process = subprocess.Popen([TOOLS / "bin/helm", verb, "thebes", *options, *words], stdout=subprocess.DEVNULL)
        self.cluster.callback(process.wait)
        self.cluster.callback(process.kill)
        return process

    def upgrade(self, tag: str, *words: str) -> subprocess.Popen:
        values = ("--set-string", f"container.image.tag={tag}", "--set", "config.login=anonymous")
        return self.helm("upgrade", CHART, *CLUSTER, *values, *words)

    def wait(self, test: object, what: str) -> None:
        until(test, what, seconds=600, pause=0.3)

    def stateful_set(self) -> dict:
        return self.cluster.objects(self.namespace, "apps/statefulsets")["thebes"]

    def strategy(self) -> str:
        return self.stateful_set()["spec"]["updateStrategy"]["type"]

    def pods(self) -> list[dict]:
        pods = self.cluster.objects(self.namespace, "pods").values()
        return [pod for pod in pods if pod["spec"]["restartPolicy"] != "Never"]

    def tags(self) -> list[str]:
        return [tag_of(pod) for pod in self.pods()]

    def set_ready(self, number: int, is_ready: bool) -> None:
        self.cluster.set_ready({"namespace": self.namespace, "name": f"thebes-{number}"}, is_ready)

    def log(self) -> str:
        """Returns the log of the newest Job that replaces pods."""
        logs = (self.cluster.directory / self.namespace).glob("thebes-rollout-*/log")
        newest = max(logs, key=lambda log: log.with_name("token").stat().st_mtime, default=None)
        return newest.read_text() if newest else ""

    def stalls(self, tags: list[str], *numbers: int) -> None:
        line = "Waiting until these pods are ready: " + " ".join(f"thebes-{number}" for number in numbers) + "\n"
        self.wait(lambda: self.log().endswith(line) and self.tags() == tags, line)

    def replaced(self) -> list[int]:
        return [int(line.rpartition("-")[2]) for line in self.log().splitlines() if line.startswith("Replacing")]


def abandon(helm: subprocess.Popen) -> None:
    """Ends a command as its timeout would: the release has failed, and the Job goes on."""
    helm.terminate()
    helm.wait()


def test_the_previous_release_is_upgraded_from_its_unready_pod_on(kubernetes: Kubernetes, tmp_path: Path) -> None:
    archive = subprocess.run(["git", "archive", RELEASE_COMMITS[PREVIOUS_RELEASE], "helm"], cwd=ROOT, capture_output=True)
    if archive.returncode:
        pytest.skip("this clone lacks the previous release")
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive.stdout, check=True)
    release = Release(kubernetes, "previous", "1", *CLUSTER, chart=tmp_path / "helm/thebes")
    release.set_ready(0, False)

    upgrade = release.upgrade("broken")
    release.stalls(["broken", "1", "1"], 0)
    abandon(upgrade)
    assert release.upgrade("2").wait() == 0
    assert (release.replaced(), release.tags(), release.strategy()) == ([0, 2, 1], ["2"] * 3, "RollingUpdate")

    upgrade = release.upgrade("broken")
    release.stalls(["2", "2", "broken"], 2)
    abandon(upgrade)
    assert release.helm("rollback", "1").wait() == 0
    release.wait(lambda: release.tags() == ["1"] * 3, "the pods of the previous release")


def test_a_rollout_waits_for_a_pod_that_fails_meanwhile(kubernetes: Kubernetes) -> None:
    release = Release(kubernetes, "meanwhile", "1", *CLUSTER)
    upgrade = release.upgrade("broken")
    release.stalls(["1", "1", "broken"], 2)
    release.set_ready(0, False)
    release.stalls(["1", "1", "broken"], 2, 0)
    release.set_ready(2, True)
    release.stalls(["broken", "1", "broken"], 0)
    abandon(upgrade)

    assert release.helm("rollback", "1").wait() == 0
    assert (release.replaced(), release.tags(), release.strategy()) == ([0, 2], ["1"] * 3, "RollingUpdate")

    release.set_ready(1, False)  # a change that needs no restart does not wait
    assert release.upgrade("1", "--set", "config.login=admin", "--set", "config.merge.max_connections=9").wait() == 0
    assert release.replaced() == []


def test_a_fix_reaches_pods_that_cannot_run(kubernetes: Kubernetes) -> None:
    release = Release(kubernetes, "fix", "broken", *CLUSTER)
    assert release.upgrade("1").wait() == 0 and release.tags() == ["1"] * 3

    for number in (0, 1):
        release.set_ready(number, False)
        kubernetes.set_status("pods", {"namespace": "fix", "name": f"thebes-{number}"}, CRASHES)
    assert release.upgrade("2").wait() == 0 and release.replaced() == [1, 0, 2]


def test_a_single_pod_is_replaced_before_the_new_ones_are_ready(kubernetes: Kubernetes) -> None:
    release = Release(kubernetes, "grown", "1")
    upgrade = release.upgrade("broken")
    release.stalls(["broken"] * 3, 2, 1, 0)
    for number in range(3):
        release.set_ready(number, True)
    assert upgrade.wait() == 0


def test_a_strategy_of_the_user_leaves_the_rollout_to_kubernetes() -> None:
    values = {"statefulSet": {"merge": {"spec": {"updateStrategy": {"type": "RollingUpdate"}}}}}
    assert render(*CLUSTER, hook="hold") and not render(*CLUSTER, values=values, hook="hold")
    assert not {"Job", "Role"} & {made["kind"] for made in render(*CLUSTER, values=values)}
