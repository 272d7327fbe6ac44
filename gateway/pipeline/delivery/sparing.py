"""What an uplink sends while its line is slow, or its budget will not last."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.config.publish import Publish
from gateway.config.slow_lines import SlowReport
from gateway.core.point import Priority
from gateway.pipeline.delivery.deliveries import Delivery
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.plan.subscriptions import replay_of

REPLAY_SHARE: Final = 1 / 3  # of what a backlog gets otherwise


class Sparing(enum.IntEnum):
    """How much is held back. Alarms always go."""

    NOTHING = 0
    AS_RULES_SAY = 1  # `on_slow_line`
    ALL_BUT_ALARMS = 2  # the budget is used up


def spare(deliveries: Iterable[Delivery], sparing: Sparing, closed: Iterable[str], hub: Hub) -> None:
    """Have all deliveries of one uplink do so. `closed`: classes of traffic that wait for their hours."""
    closed = frozenset(closed)
    least_ns: dict[str, int] = {}  # by stream
    for one in deliveries:
        if one.lane is Priority.ALARM or one.kept.rule is None:
            continue
        model: Publish = one.kept.rule.model
        is_sparing = sparing is not Sparing.NOTHING
        way = model.on_slow_line if is_sparing else None
        replay = replay_of(one.kept.buffer)
        if is_sparing:
            replay = msgspec.structs.replace(replay, share=replay.share * REPLAY_SHARE)
        one.outbox.set_replay(replay)
        report = way if isinstance(way, SlowReport) else None
        least_ns[one.stream.name] = (report and report.min_ns) or 0
        one.outbox.is_compressing = report is not None and report.compress
        one.outbox.pause(
            is_paused=way == "wait" or sparing is Sparing.ALL_BUT_ALARMS or model.traffic in closed
        )
    if least_ns:
        hub.spare(least_ns)
