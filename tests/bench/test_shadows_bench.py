"""The shadow benchmark has no wrong values, and costs far less than a CRDT that stores every change."""

from __future__ import annotations

import pytest

from bench.gateways import shadows
from bench.harness.rows import Plan
from tests.support.peers import require


@pytest.mark.interop
def test_a_shadow_costs_at_most_half_of_a_crdt_that_keeps_every_change() -> None:
    require("pycrdt")
    figures = shadows.measure_sync_bytes(Plan(window_s=0.4, settle_s=0.0))
    assert figures.wrong == 0
    assert figures.extra["pycrdt x"] <= 1 / 2
