"""The two encoders that the benchmark compares produce the same content."""

from __future__ import annotations

import msgspec

from bench.pipeline.sparkplug import (
    METRICS,
    ProtobufEncoder,
    build_edge_node,
    build_payload_class,
    encode_with_gateway,
)
from gateway.core.point import ValueType


def test_protobuf_and_gateway_payloads_agree_and_a_difference_is_detected() -> None:
    node, batch, birth = build_edge_node((ValueType.FLOAT, ValueType.INT, ValueType.BOOL), whole=1234)
    objects = ProtobufEncoder(build_payload_class(), birth)
    payload = encode_with_gateway(node, batch)
    assert len(payload) > 10 * METRICS
    assert objects.count_differences(payload, batch) == 0
    assert (
        objects.count_differences(payload, msgspec.structs.replace(batch, values=(0.0, *batch.values[1:])))
        == 1
    )
