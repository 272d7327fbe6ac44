"""The two encoders that the benchmark compares produce the same content."""

from __future__ import annotations

import msgspec

from bench.sparkplug import METRICS, Objects, message_class, node_with, said
from gateway.core.point import ValueType


def test_protobuf_and_gateway_payloads_agree_and_a_difference_is_detected() -> None:
    node, batch, birth = node_with((ValueType.FLOAT, ValueType.INT, ValueType.BOOL), whole=1234)
    objects = Objects(message_class(), birth)
    payload = said(node, batch)
    assert len(payload) > 10 * METRICS
    assert objects.differences(payload, batch) == 0
    assert objects.differences(payload, msgspec.structs.replace(batch, values=(0.0, *batch.values[1:]))) == 1
