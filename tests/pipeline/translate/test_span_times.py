"""The start of a window's span is a time of the gateway's clock, in every shape of payload."""

import json

import pytest

from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, SPAN_START, UNCERTAIN
from gateway.pipeline.translate.rule import RuleSpec
from tests.pipeline.translate.payload_rig import DEVICE, TAG, batch, plan


@pytest.mark.parametrize("topic", [DEVICE, TAG])
@pytest.mark.parametrize("time_ns", [5_000_000, (5_000_000,) * 3])
@pytest.mark.parametrize(
    ("doubt", "origin"), [(0, "gateway"), (UNCERTAIN | CLOCK_NOT_SYNCHRONISED, "gateway-unsynchronised")]
)
def test_span_start_is_not_a_device_time(topic: str, time_ns: object, doubt: int, origin: str) -> None:
    span = batch(1.0, 1, 2.0, source_time_ns=time_ns, time_quality=SPAN_START | doubt)
    payloads = [json.loads(payload) for _, payload in plan(RuleSpec(topic=topic)).messages(span)]
    assert {(payload["t"], payload["ts"]) for payload in payloads} == {(5, origin)}
