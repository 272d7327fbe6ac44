"""The journal keeps its directory while something waits in it."""

from __future__ import annotations

import pytest

from gateway.change.backlog import why_journal_stays
from gateway.change.snapshot import ComponentSnapshot, GatewaySnapshot, UplinkSnapshot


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
