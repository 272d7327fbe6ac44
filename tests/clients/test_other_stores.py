"""The conformance cases with keys or objects in an external store, while servers or gateways fail."""

from __future__ import annotations

import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.clients.failing_site import FailingCluster, round_counts, run_conformance
from tests.clients.sdk_rig import etcd_section, nats_section, runner
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.engines.s3_store import garage, storage_section

pytestmark = [pytest.mark.long, pytest.mark.kills, pytest.mark.interop, pytest.mark.timeout(900)]


class StoreSite(FailingCluster):
    """A site whose gateways keep running while the servers of its store fail."""

    def __init__(self, folder: Path, servers: Any, **storage: Any) -> None:
        super().__init__(folder, **storage)
        self._servers = servers

    def kill(self, number: int) -> None:
        self._servers.kill(number - 1)

    def start(self, number: int) -> None:
        self._servers.start(number - 1)

    def send_signal(self, number: int, *, how: signal.Signals) -> None:
        (self._servers.stand_still if how is signal.SIGSTOP else self._servers.go_on)(number - 1)

    def stop(self) -> None:
        for number in self.platforms:
            super().kill(number)


@pytest.mark.parametrize(
    ("new_servers", "section_of"),
    [(EtcdMembers, etcd_section), (NatsServers, nats_section)],
    ids=["etcd", "nats"],
)
@round_counts
def test_programs_are_unaffected_by_the_store_engine_and_its_failures(
    new_servers: Callable[..., Any], section_of: Callable[[Any], dict[str, Any]], rounds: int, tmp_path: Path
) -> None:
    with new_servers(tmp_path, 3) as servers:
        site = StoreSite(tmp_path / "site", servers, **section_of(servers))
        try:
            run_conformance(site, runner("python", tmp_path), tmp_path / "output", rounds=rounds)
        finally:
            site.stop()


def test_programs_work_with_objects_in_an_s3_store(tmp_path: Path) -> None:
    folder = tmp_path / "store"
    folder.mkdir()
    with garage(folder) as store:
        site = FailingCluster(tmp_path / "site", **storage_section(store, tmp_path / "secret"))
        try:
            run_conformance(site, runner("python", tmp_path), tmp_path / "output")
        finally:
            site.stop()
