"""The journal keeps its directory while something waits in it."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gateway.change.backlog import why_journal_stays
from gateway.change.snapshot import ComponentSnapshot, GatewaySnapshot, Probing, UplinkSnapshot
from gateway.change.transaction import ReloadRefused, Transaction
from tests.change.test_transaction import Gateway
from tests.virtual_time import run


@pytest.mark.parametrize(
    ("uplink", "destination", "named"),
    [
        (UplinkSnapshot(trouble="refused"), ComponentSnapshot(), ""),
        (UplinkSnapshot(backlog=3, backlog_age_s=1), ComponentSnapshot(), ""),
        (UplinkSnapshot(backlog=3, trouble="refused"), ComponentSnapshot(), "3 batches for uplink cloud"),
        (UplinkSnapshot(backlog=3, backlog_age_s=60), ComponentSnapshot(), "3 batches for uplink cloud"),
        (UplinkSnapshot(), ComponentSnapshot(pending=2), "2 documents for destination lab"),
        (UplinkSnapshot(), ComponentSnapshot(state="down"), "the documents for destination lab"),
    ],
)
def test_what_waits_is_named(uplink: UplinkSnapshot, destination: ComponentSnapshot, named: str) -> None:
    components = {"destination/lab": destination}
    now = GatewaySnapshot(
        pid=1, started="", configuration="", uplinks={"cloud": uplink}, components=components
    )
    why = why_journal_stays(now)
    assert named in why if named else not why


class Disconnected(Gateway):
    async def _snapshot(self, probing: Probing) -> GatewaySnapshot:
        uplinks = {"cloud": UplinkSnapshot(backlog=3, trouble="refused")}
        return msgspec.structs.replace(await super()._snapshot(probing), uplinks=uplinks)


def test_the_transaction_refuses_to_move_a_journal_with_a_backlog(tmp_path: Path) -> None:
    async def main() -> None:
        gateway = Disconnected(tmp_path)
        gateway.pending = ("journal",)
        ports = msgspec.structs.replace(gateway.transaction._ports, is_journal_moved=lambda: True)
        gateway.transaction = Transaction(ports)
        with pytest.raises(ReloadRefused, match="3 batches for uplink cloud"):
            await gateway.begin(restart_for=["journal"])
        assert "would abandon" in gateway.outcome()
        assert not gateway.restarts

    run(main())
