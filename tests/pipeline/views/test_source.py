"""The external view of a point never shows an old value with a bad quality."""

from __future__ import annotations

import pytest

from gateway.core.formatting import rfc3339
from gateway.core.point import Point, Value, ValueType
from gateway.core.quality import BAD, COMM_LOST, GOOD, OUT_OF_RANGE, UNCERTAIN, Quality
from gateway.pipeline.views.source import point_view

POINT = Point(device="boiler", tag="state", type=ValueType.INT, unit="K", labels=((0, "off"), (3, "heating")))
AT_NS = 1_777_636_800_123_456_789  # 2026-05-01T12:00:00.123456789Z


def view(
    value: Value, quality: Quality = GOOD, *, source_ns: int | None = None, received_ns: int | None = AT_NS
):  # type: ignore[no-untyped-def]  # parametrized
    return point_view(
        POINT, value, quality, source_time_ns=source_ns, received_ns=received_ns, age_s=0.12345, changed=7
    )


def test_a_good_value_with_its_label() -> None:
    point = view(3)
    assert (point.name, point.value, point.text, point.unit) == ("boiler/state", 3, "heating", "K")
    assert (point.quality, point.age_s, point.changed) == ("good", 0.123, 7)
    assert (point.time, point.time_origin) == ("2026-05-01T12:00:00.123Z", "gateway")


def test_a_bad_value_is_null_whatever_was_read_before() -> None:
    point = view(3, BAD | COMM_LOST)
    assert (point.value, point.text, point.quality) == (None, None, "bad/comm-lost")


def test_uncertain_value_is_shown_with_its_quality() -> None:
    point = view(99, UNCERTAIN | OUT_OF_RANGE)
    assert (point.value, point.text, point.quality) == (99, None, "uncertain/out-of-range")


def test_device_time_takes_precedence_and_a_missing_time_stays_null() -> None:
    assert view(1, source_ns=AT_NS - 10**9).time == "2026-05-01T11:59:59.123Z"
    assert view(1, source_ns=AT_NS).time_origin == "device"
    never = view(None, BAD, received_ns=None)
    assert (never.time, never.time_origin) == (None, None)


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (b"\x01\xff", "01ff"),
        (float("nan"), None),
        (float("inf"), None),
        ({"phases": [230.5, float("nan")], "id": b"\x01"}, {"phases": [230.5, None], "id": "01"}),
    ],
)
def test_values_that_json_cannot_represent_are_converted(value: Value, shown: object) -> None:
    assert view(value).value == shown


def test_times_before_1970_and_far_ahead() -> None:
    assert rfc3339(-1) == "1969-12-31T23:59:59.999Z"
    assert rfc3339(4_102_444_800_000_000_000) == "2100-01-01T00:00:00.000Z"
