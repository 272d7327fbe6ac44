"""Work that advances without completing, such as a large document, is not a stall."""

from __future__ import annotations

from gateway.core.health.components import STALL_NS, Component, ComponentKind, ComponentState
from gateway.pipeline.status.verdicts import Tracker


def test_a_component_stalls_only_when_its_activity_stops():
    def facts(activity):
        return Component(
            kind=ComponentKind.DESTINATION, name="pacs", pending=1, progress=0, activity=activity
        )

    tracker, is_ok = Tracker(facts(0), 0), []
    for number, activity in enumerate((0, 1, 2, 2, 0)):
        tracker.observe(facts(activity), number * STALL_NS)
        verdict = tracker.evaluate(facts(activity), number * STALL_NS, crashes=())
        is_ok.append(verdict.state is ComponentState.OK)
    assert is_ok == [True, True, True, False, False]
