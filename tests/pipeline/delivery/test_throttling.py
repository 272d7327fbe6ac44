"""While a network link is slow, each rule applies its `on_slow_line` setting, and alarms are
not throttled.
"""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from gateway.config.keys.publish import Publish
from gateway.core.driver import LinkState
from gateway.core.point import Priority
from gateway.pipeline.delivery.network_link_state import NetworkLinkState
from gateway.pipeline.delivery.sending_policy import SendingPolicy
from gateway.pipeline.delivery.throttling import ThrottlingLevel, apply_throttling
from gateway.pipeline.flow.uplink import UplinkReport
from tests.pipeline.flow.hub_rig import Rig, S, layout, stream


class Outbox:
    is_paused = is_compressing = False
    share = 0.0

    def pause(self, *, is_paused):
        self.is_paused = is_paused

    def set_replay(self, replay):
        self.share = replay.share


def delivery(of, lane, **keys):
    model = Publish.model_validate({"uplink": "u", "topic": "t", **keys})
    retained = SimpleNamespace(rule=SimpleNamespace(model=model), buffer=model.buffer)
    return SimpleNamespace(kept=retained, lane=lane, stream=of, outbox=Outbox())


def records_per_stream(rig, minutes=3):
    """Return the number of records per stream for a value that changes every second."""
    before = len(rig.journal.records)
    for second in range(60 * minutes):
        rig.put(LAYOUT, second)
        rig.run_until(rig.clock.now_ns + S)
    names = [(name, lane) for lane, name, _ in rig.journal.records[before:]]
    return {name: names.count(name) for name in names}


LAYOUT = layout(count=1)


def test_each_rule_is_throttled_as_configured_and_alarms_are_not():
    normal, alarm = stream("min", LAYOUT), stream("min", LAYOUT, lane=Priority.ALARM)
    other = stream("wait", LAYOUT)
    rig = Rig(normal, alarm, other, layouts=(LAYOUT,))
    deliveries = [
        delivery(normal, Priority.NORMAL, on_slow_line={"min": "1m"}),
        delivery(alarm, Priority.ALARM, on_slow_line={"min": "1m"}),
        delivery(other, Priority.NORMAL, on_slow_line="wait", traffic="bulk"),
        delivery(stream("small", LAYOUT), Priority.NORMAL, on_slow_line={"compress": True}),
    ]
    assert records_per_stream(rig)["min", Priority.NORMAL] == 180
    apply_throttling(deliveries, ThrottlingLevel.AS_RULES_SAY, (), rig.hub)
    counts = records_per_stream(rig)
    assert counts["min", Priority.NORMAL] in {3, 4}
    assert counts["min", Priority.ALARM] == counts["wait", Priority.NORMAL] == 180
    assert [item.outbox.is_paused for item in deliveries] == [False, False, True, False]
    assert [item.outbox.is_compressing for item in deliveries] == [False, False, False, True]
    assert deliveries[0].outbox.share < 0.3
    apply_throttling(deliveries, ThrottlingLevel.NOTHING, (), rig.hub)
    assert records_per_stream(rig)["min", Priority.NORMAL] >= 180
    assert not any(item.outbox.is_paused for item in deliveries)
    apply_throttling(deliveries, ThrottlingLevel.NOTHING, ("bulk",), rig.hub)
    assert [item.outbox.is_paused for item in deliveries] == [False, False, True, False]
    apply_throttling(deliveries, ThrottlingLevel.ALL_BUT_ALARMS, (), rig.hub)
    assert [item.outbox.is_paused for item in deliveries] == [True, False, True, True]


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ({}, "the line is bad: values wait in the buffer until it can carry them"),
        ({"on_slow_line": "wait"}, "throttled according to on_slow_line: the line is bad"),
    ],
)
def test_a_saturated_line_names_on_slow_line_only_if_a_rule_has_it(monkeypatch, keys, reason):
    rule = stream("all", LAYOUT)
    rig, budgets, deliveries = Rig(rule, layouts=(LAYOUT,)), MagicMock(), MagicMock()
    budgets.update.return_value = ThrottlingLevel.NOTHING, ()
    deliveries.lanes_of.return_value = [[]]
    deliveries.for_consumer.return_value = [delivery(rule, Priority.NORMAL, **keys)]
    policy = SendingPolicy(clock=rig.clock, hub=rig.hub, deliveries=deliveries, budgets=budgets)
    monkeypatch.setattr(
        policy._link_monitors, "for_uplink", lambda _name: MagicMock(state=NetworkLinkState.BAD)
    )
    policy.update("u", UplinkReport(state=LinkState.UP, address=""))
    assert policy.reason("u") == reason
