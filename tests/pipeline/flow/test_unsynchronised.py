"""What a device says of its own clock is in the quality; who uses the value alone is not disturbed."""

from __future__ import annotations

import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch, Kind
from gateway.core.point import Point, ValueType
from gateway.pipeline.bridges.route import Route
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.plan import compile_rule
from gateway.pipeline.translate.rule import RuleSpec
from gateway.uplink.sparkplug.wire.columns import MetricColumns
from tests.pipeline.flow.hub_rig import Rig, layout, stream

DOUBT = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED
WORDS = b"uncertain/clock-not-synchronised"
THEN = 1_700_000_000_000_000_000
WHERE = layout()


def passed_on(**more: object) -> tuple[Rig, Batch]:
    """Two values of a device, as the hub hands them to those who send them."""
    rig = Rig(stream("all", WHERE), layouts=(WHERE,))
    rig.hub.put(Batch(layout=WHERE, values=(1, 2), received_ns=THEN, kind=Kind.EVENT, **more))  # type: ignore[arg-type]  # by name
    return rig, rig.paper.records[-1][2]


@pytest.mark.parametrize(
    ("source_ns", "time_quality", "qualities"),
    [
        (THEN, DOUBT, (DOUBT, DOUBT)),
        (THEN, q.GOOD, (q.GOOD, q.GOOD)),
        (None, DOUBT, (q.GOOD, q.GOOD)),  # that is our own clock: the origin of the time says so
        ((THEN, None), DOUBT, (DOUBT, q.GOOD)),
        (THEN, (q.GOOD, DOUBT), (q.GOOD, DOUBT)),
        (THEN, q.UNCERTAIN | q.SUBSTITUTED, (q.GOOD, q.GOOD)),  # the time was substituted, not the value
    ],
)
def test_the_quality_says_that_the_device_doubts_its_clock(
    source_ns: object, time_quality: object, qualities: tuple[int, int]
) -> None:
    rig, batch = passed_on(source_time_ns=source_ns, time_quality=time_quality)
    assert batch.quality_column() == qualities
    assert tuple(one.quality for one in rig.hub.image.readings()) == qualities


def test_what_is_wrong_with_the_value_is_still_said() -> None:
    _, batch = passed_on(
        quality=(q.BAD | q.INVALID, q.UNCERTAIN | q.BLOCKED), source_time_ns=THEN, time_quality=DOUBT
    )
    assert [q.describe(one) for one in batch.quality_column()] == [
        "bad/invalid+clock-not-synchronised",
        "uncertain/blocked+clock-not-synchronised",
    ]


@pytest.mark.parametrize("form", [one for one in Format if one not in {Format.RAW, Format.TEMPLATE}])
@pytest.mark.parametrize("topic", ["{device}", "{device}/{tag}"])
def test_every_format_that_has_a_quality_says_so(form: Format, topic: str) -> None:
    rule = RuleSpec(topic=topic, format=form, fields=(("v", "value"), ("q", "quality")))
    plan = compile_rule(rule, WHERE, gateway="g", site="s")
    assert plan is not None
    _, doubted = passed_on(source_time_ns=THEN, time_quality=DOUBT)
    _, sure = passed_on(source_time_ns=THEN)
    assert all(WORDS in payload for _, payload in plan.messages(doubted))
    assert not any(b"uncertain" in payload for _, payload in plan.messages(sure))


def test_sparkplug_says_so() -> None:
    _, doubted = passed_on(source_time_ns=THEN, time_quality=DOUBT)
    assert MetricColumns(WHERE, (1, 2)).data(doubted, historical=False).count(WORDS) == 2


def test_a_bridge_carries_the_value_for_it_carries_no_time() -> None:
    target = Point(device="e", tag="x", type=ValueType.INT)
    route = Route(source=WHERE.points[0], target=target)
    assert route.wanted(1, DOUBT) == 1
    assert route.wanted(1, DOUBT | q.BLOCKED) is None
    assert Route(source=WHERE.points[0], target=target, shows_quality=True).wanted(1, DOUBT) == 0
