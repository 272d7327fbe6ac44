"""The status shows each member's version, the store's size, and a duplicate of a member."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.host.software_version import software_version
from gateway.cluster.cli.store import _status_lines
from gateway.cluster.config import ClusterSection
from gateway.cluster.embedded import status
from gateway.cluster.membership.duplicates import ACTIVE_NS, Duplicates
from gateway.cluster.wire.frames import VERSION, Hello
from gateway.pipeline.views.source import ClusterView
from tests.cluster.in_process_cluster import GROUP, NAME, InProcessCluster


def report(members: InProcessCluster, number: int, *, without: int = 0) -> tuple[ClusterView, str]:
    """Return a member's status and its health warnings. Its configuration omits the member `without`."""
    addresses = {node: f"{at.host}:{at.port}" for node, at in members.addresses.items() if node != without}
    section = ClusterSection.model_validate({"name": NAME, "member": number, "members": addresses})
    service = members.running[number]
    view = status.member_view(section, service, service.member(GROUP), SystemClock().monotonic_ns())
    return view, "; ".join(status.member_health(section, service, view).warnings)


@pytest.mark.integration
def test_the_status_has_versions_and_the_size_and_warns_near_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(status, "SUPPORTED_BYTES", 1_000_000)

    async def go() -> None:
        async with InProcessCluster(tmp_path) as members:
            members.start()
            leader = await members.wait_for_leader()
            for key, size, expected in (
                ("a", 890_000, ""),
                ("b", 20_000, "over 90 % of"),
                ("c", 95_000, "more than"),
            ):
                await members.put(leader, key, "x" * size)
                view, warnings = report(members, leader)
                assert (f"the store holds {expected}" in warnings) == bool(expected)
            assert view.size_bytes == 1_005_003
            text = "\n".join(_status_lines(view))
            assert "size: 1.0 MB" in text
            assert text.count(f"version {software_version()}") == 3

    asyncio.run(go())


@pytest.mark.integration
def test_health_names_a_duplicate_and_the_original_keeps_its_connection(tmp_path: Path) -> None:
    async def go() -> None:
        async with InProcessCluster(tmp_path) as members:
            members.start()
            leader = await members.wait_for_leader()
            twin = leader % 3 + 1
            members.copy(twin)
            for number in range(3):
                await members.put(twin, "key", str(number))
            members.start_twin(twin)
            warning = f"member {twin} is running twice, and its duplicate at 127.0.0.1 is rejected"
            await members.until(lambda: warning in report(members, leader)[1], "the warning")
            service, reconnections = members.running[leader], []
            service.peers.reconnect = reconnections.append
            attempts = service.incoming.duplicates._rejected[twin]
            first_ns = attempts.at_ns
            await members.until(lambda: attempts.at_ns > first_ns, "another attempt of the duplicate")
            assert reconnections == []
            assert "forgotten" not in str(report(members, leader))
            await members.put(twin, "key", "the original writes")

    asyncio.run(go())


@pytest.mark.integration
def test_a_voter_that_was_only_deleted_from_the_configuration_is_named(tmp_path: Path) -> None:
    async def go() -> None:
        async with InProcessCluster(tmp_path) as members:
            members.start()
            leader = await members.wait_for_leader()
            deleted = leader % 3 + 1
            remedy = f"`gateway cluster remove {deleted}`"
            assert remedy not in report(members, leader)[1]
            view, warnings = report(members, leader, without=deleted)
            assert remedy in warnings
            assert remedy in "\n".join(_status_lines(view))

    asyncio.run(go())


def test_a_member_that_lost_its_state_is_no_duplicate_and_a_stopped_duplicate_is_forgotten() -> None:
    duplicates, hello = Duplicates(), Hello(VERSION, "plant", 2, 1)
    duplicates.on_report(hello, 0)
    duplicates.on_rejected(2, 77, "10.0.0.9", 1)
    assert duplicates.host_of(2, 2) == ""
    duplicates.on_report(hello, 3)
    assert duplicates.host_of(2, 4) == "10.0.0.9"
    duplicates.on_report(hello, ACTIVE_NS)
    assert duplicates.host_of(2, ACTIVE_NS + 1) == ""
