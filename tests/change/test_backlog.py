"""The journal directory cannot be changed while the journal has a backlog."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import msgspec
import pytest

from gateway.change.backlog import JournalBacklog
from gateway.change.snapshot import ComponentSnapshot, GatewaySnapshot, Probing, UplinkSnapshot
from gateway.change.transaction import ReloadRejectedError, Transaction
from tests.change.gateway_rig import Gateway
from tests.support.virtual_time import run


@pytest.mark.parametrize(
    ("uplink", "destination", "named"),
    [
        (UplinkSnapshot(trouble="refused"), ComponentSnapshot(), ""),
        (UplinkSnapshot(backlog=3, backlog_age_s=1), ComponentSnapshot(), ""),
        (UplinkSnapshot(backlog=3, trouble="refused"), ComponentSnapshot(), "3 batches for uplink cloud"),
        (UplinkSnapshot(backlog=3, backlog_age_s=60), ComponentSnapshot(), "3 batches for uplink cloud"),
        (UplinkSnapshot(backlog=1, trouble="refused"), ComponentSnapshot(), "1 batch for uplink cloud"),
        (UplinkSnapshot(), ComponentSnapshot(pending=1), "1 document for destination lab"),
        (UplinkSnapshot(), ComponentSnapshot(pending=2), "2 documents for destination lab"),
        (UplinkSnapshot(), ComponentSnapshot(state="down"), "the documents for destination lab"),
    ],
)
def test_reason_names_the_backlog(uplink: UplinkSnapshot, destination: ComponentSnapshot, named: str) -> None:
    components = {"destination/lab": destination}
    now = GatewaySnapshot(
        pid=1, started="", configuration="", uplinks={"cloud": uplink}, components=components
    )
    reason = JournalBacklog(now).rejection_reason
    assert named in reason if named else not reason


class Disconnected(Gateway):
    async def _snapshot(self, probing: Probing) -> GatewaySnapshot:
        uplinks = {"cloud": UplinkSnapshot(backlog=3, trouble="refused")}
        return msgspec.structs.replace(await super()._snapshot(probing), uplinks=uplinks)


def test_moving_a_journal_with_a_backlog_is_rejected(tmp_path: Path) -> None:
    async def main() -> None:
        gateway = Disconnected(tmp_path)
        gateway.pending = ("journal",)
        ports = msgspec.structs.replace(gateway.transaction._ports, is_journal_moved=lambda: True)
        gateway.transaction = Transaction(ports)
        with pytest.raises(ReloadRejectedError, match="3 batches for uplink cloud"):
            await gateway.start_change(restart_for=["journal"])
        assert "would abandon" in gateway.outcome()
        assert not gateway.restarts

    run(main())


@pytest.mark.parametrize(("busy_snapshots", "outcome"), [(3, "open"), (100, "would abandon 1 document for")])
def test_a_document_in_flight_is_awaited(tmp_path: Path, busy_snapshots: int, outcome: str) -> None:
    pending = [0] + [1] * busy_snapshots

    class Busy(Gateway):
        async def _snapshot(self, probing: Probing) -> GatewaySnapshot:
            is_broken = self.reloads > 0  # by the new configuration
            components = {"destination/lab": ComponentSnapshot(pending=1 if is_broken else pending.pop())}
            return msgspec.structs.replace(await super()._snapshot(probing), components=components)

    async def main() -> None:
        gateway = Busy(tmp_path)
        gateway.pending = ("journal",)
        ports = msgspec.structs.replace(gateway.transaction._ports, is_journal_moved=lambda: True)
        gateway.transaction = Transaction(ports)
        with contextlib.suppress(ReloadRejectedError):
            await gateway.start_change(restart_for=["journal"])
        assert outcome in gateway.outcome()

    run(main())


def test_rollback_restart_waits_for_documents_in_flight(tmp_path: Path) -> None:
    class Sending(Gateway):
        in_flight = 1

        async def _snapshot(self, probing: Probing) -> GatewaySnapshot:
            components = {"destination/lab": ComponentSnapshot(pending=self.in_flight)}
            return msgspec.structs.replace(await super()._snapshot(probing), components=components)

    async def main() -> None:
        first = Gateway(tmp_path)
        first.pending = ("journal",)
        await first.start_change(restart_for=["journal"])
        _, pending = await first.restart_with_pending_change()
        gateway = Sending(tmp_path)
        gateway.pending = ("journal",)
        gateway.transaction.resume(pending)
        await gateway.transaction.roll_back("anna")
        await asyncio.sleep(2)
        before, gateway.in_flight = gateway.restarts, 0
        await asyncio.sleep(0.5)
        assert (before, gateway.restarts) == (0, 1)

    run(main())
