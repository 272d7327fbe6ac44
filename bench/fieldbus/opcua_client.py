"""Benchmark: the gateway's CPU time per value received from an OPC UA server, compared with asyncua's own
handler.
"""

from __future__ import annotations

from bench.harness.rows import Figures, Plan
from tests.drivers.opcua.client_costs import POINTS, measure_clients


def measure_opcua_clients(plan: Plan) -> Figures:
    """Measure both clients against the same server in one run."""
    ours_us, theirs_us = measure_clients(min(plan.window_s, 5.0))
    figures = Figures(row="opcua client")
    figures.extra["notification x"] = ours_us / theirs_us
    figures.lines.append(
        f"CPU per value, {POINTS:,} items every 100 ms: {ours_us:.1f} us; asyncua {theirs_us:.0f} us"
    )
    return figures
