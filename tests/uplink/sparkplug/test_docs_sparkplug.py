"""The examples in docs/send/sparkplug.md are valid, and its names and times match the code."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, COMM_LOST, GOOD, OUT_OF_RANGE, UNCERTAIN
from gateway.kit.sparkplug.wire.columns import DETAIL, TIME_ORIGIN
from gateway.kit.sparkplug.wire.commands import REBIRTH
from gateway.kit.sparkplug.wire.node import EdgeNode
from gateway.kit.sparkplug.wire.topics import Address
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.costs import uplink_lines
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.sparkplug.uplink import CHECK_INTERVAL_NS, HOST_WAIT_CHECKS
from tests.uplink.sparkplug.node_peer import node_peer

ROOT = Path(__file__).parents[3]
TEXT = (ROOT / "docs/send/sparkplug.md").read_text()
BASE_CONFIG = """\
version: 1
gateway: {name: gw1}
links: {plc: {driver: modbus, host: 10.0.0.11}}
devices:
  bay-1:
    link: plc
    unit: 1
    tags: {limit: {at: "hr:0", type: uint16, write: {}}, current: {at: "hr:1", type: int16}}
"""


def test_example_configures_a_sparkplug_node(tmp_path: Path) -> None:
    [example] = re.findall(r"```yaml\n(.*?)```", TEXT, re.DOTALL)
    (tmp_path / "gateway.yaml").write_text(BASE_CONFIG + example)
    compiled = compile_site(load(tmp_path, kinds()))
    [line] = uplink_lines(compiled)
    assert "Sparkplug node north/gw1, 1 devices, 2 metrics" in line


@pytest.mark.interop
def test_example_message_matches_what_a_host_decodes() -> None:
    kinds = {"current": ValueType.FLOAT, "limit": ValueType.INT, "closed": ValueType.BOOL}
    points = [Point(device="bay-1", tag=tag, type=kind) for tag, kind in kinds.items()]
    layout = Layout(device="bay-1", scan="fast", points=points)
    node = EdgeNode(Address("north", "gw1"), primary_host=None, layouts={layout: range(3)})
    batch = Batch(
        layout=layout,
        values=(412.5, 630, None),
        received_ns=1_700_000_000_123_000_000,
        quality=(UNCERTAIN | OUT_OF_RANGE, GOOD, BAD | COMM_LOST),
    )
    metrics = node.metrics(batch, historical=False)
    with node_peer("peer.js") as peer:
        decoded = peer.request(op="raw", hex=metrics.hex())
    [documented] = re.findall(r"```json\n(.*?)```", TEXT, re.DOTALL)
    assert "\n".join(json.dumps(metric) for metric in decoded["metrics"]) == documented.strip()


def test_documented_names_and_times_match_the_code() -> None:
    assert all(f"`{name}`" in TEXT for name in (DETAIL, TIME_ORIGIN, REBIRTH))
    assert (HOST_WAIT_CHECKS, CHECK_INTERVAL_NS) == (6, 10**9)
    assert "for six seconds" in " ".join(TEXT.split())
