"""Sample tags and batches for payload translation."""

from __future__ import annotations

from typing import Any

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.translate.plans.plan import Plan, compile_rule
from gateway.pipeline.translate.rule import RuleSpec

DEVICE = "plant/{site}/{device}"
TAG = "plant/{site}/{device}/{tag}"
RECEIVED = 1_700_000_000_123_456_789


def points(*tags: str, device: str = "pump-07") -> list[Point]:
    units = {"speed": "rpm", "temp": "°C"}
    return [
        Point(
            device=device,
            tag=tag,
            type=ValueType.FLOAT,
            unit=units.get(tag, ""),
            labels=((0, "off"), (1, "auto")) if tag == "mode" else (),
        )
        for tag in tags
    ]


LAYOUT = Layout(
    device="pump-07", scan="fast", points=points("speed", "mode", "temp"), attributes={"link": "plc1"}
)


def plan(rule: RuleSpec, layout: Layout = LAYOUT) -> Plan:
    compiled = compile_rule(rule, layout, gateway="gw1", site="north")
    assert compiled is not None
    return compiled


def batch(*values: Value, **columns: Any) -> Batch:
    fields = {"layout": LAYOUT, "received_ns": RECEIVED, "epoch": 3, "seq": 41} | columns
    return Batch(values=values, **fields)
