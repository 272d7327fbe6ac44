"""Throttles an uplink while its line is slow or its data budget is running out."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.config.keys.publish import Publish
from gateway.config.keys.slow_lines import SlowReport
from gateway.core.point import Priority
from gateway.pipeline.delivery.deliveries import Delivery
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.plan.subscriptions import to_replay

REPLAY_SHARE: Final = 1 / 3  # fraction of the normal replay share that a backlog gets while throttled


class ThrottlingLevel(enum.IntEnum):
    """Throttling level of an uplink. Alarms are always sent."""

    NOTHING = 0
    AS_RULES_SAY = 1  # each rule follows its `on_slow_line` setting
    ALL_BUT_ALARMS = 2  # the budget is used up


def has_slow_line_rule(deliveries: Iterable[Delivery]) -> bool:
    """Return whether any of an uplink's rules sends less while it is throttled."""
    rules = (delivery.kept.rule for delivery in deliveries if delivery.lane is not Priority.ALARM)
    return any(rule is not None and rule.model.on_slow_line is not None for rule in rules)


def apply_throttling(
    deliveries: Iterable[Delivery], sparing: ThrottlingLevel, closed: Iterable[str], hub: Hub
) -> None:
    """Apply a throttling level to all deliveries of one uplink.

    `closed` lists the traffic classes that are outside their sending hours.
    """
    closed = frozenset(closed)
    least_ns: dict[str, int] = {}  # minimum report interval, by stream
    for delivery in deliveries:
        if delivery.lane is Priority.ALARM or delivery.kept.rule is None:
            continue
        model: Publish = delivery.kept.rule.model
        is_sparing = sparing is not ThrottlingLevel.NOTHING
        action = model.on_slow_line if is_sparing else None
        replay = to_replay(delivery.kept.buffer)
        if is_sparing:
            replay = msgspec.structs.replace(replay, share=replay.share * REPLAY_SHARE)
        delivery.outbox.set_replay(replay)
        report = action if isinstance(action, SlowReport) else None
        least_ns[delivery.stream.name] = (report and report.min_ns) or 0
        delivery.outbox.is_compressing = report is not None and report.compress
        delivery.outbox.pause(
            is_paused=action == "wait" or sparing is ThrottlingLevel.ALL_BUT_ALARMS or model.traffic in closed
        )
    if least_ns:
        hub.throttle(least_ns)
