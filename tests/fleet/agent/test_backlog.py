"""The backlog that the agent reports covers every queue of the gateway once."""

from __future__ import annotations

import msgspec
import pytest

from gateway.features.documents.delivery.router import QueueStatus
from gateway.features.documents.views import queue_view
from gateway.fleet.agent.backlog import Component, RejectedMessages
from gateway.fleet.agent.observation import Status, _condition_of
from gateway.fleet.condition import Condition
from gateway.fleet.condition_text import format_condition
from gateway.pipeline.views.rejected import RejectedList, RejectedTopicView

NOW = "2026-01-01T12:00:00.123456789Z"


def documents(waiting: int, refused: int, held: str | None = None) -> dict[str, object]:
    queue = QueueStatus(
        name="lab",
        is_configured=True,
        waiting=waiting,
        waiting_bytes=100 * waiting,
        oldest_ns=0 if waiting else None,
        delivered=5,
        refused=refused,
        lost=0,
        held=held,
        last_error="",
    )
    return {"documents": {"destinations": [queue_view(queue, driver="hl7", now_ns=10**12, counters={})]}}


def condition(*topics: RejectedTopicView, **fields: object) -> Condition:
    status = msgspec.json.decode(msgspec.json.encode({"time": NOW, **fields}), type=Status)
    rejected = msgspec.json.decode(msgspec.json.encode(RejectedList(topics=topics)), type=RejectedMessages)
    return _condition_of(status, rejected)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"services": documents(0, 0)}, "none"),
        ({"services": documents(20, 0)}, "2.0 kB, "),
        ({"services": documents(20, 0, held="maintenance")}, "2.0 kB, "),
        ({"services": documents(0, 3)}, "3 items"),
        ({"servers": [{"backlog": 1}]}, "1 item"),
        ({"components": [{"kind": "recipient", "pending": 2}]}, "2 items"),
        ({"components": [{"kind": "link", "pending": 2}]}, "none"),
    ],
)
def test_each_queue_is_shown(fields, text) -> None:
    assert format_condition(condition(**fields)).backlog.startswith(text)


def test_nothing_is_counted_twice() -> None:
    since = "2026-01-01T11:00:00Z"
    topic = RejectedTopicView(
        uplink="cloud", topic="a", messages=4, size_bytes=40, since=since, reason="", is_resending=False
    )
    pending = {"uplink": 5, "destination": 20, "server": 300, "journal": 1}
    result = condition(
        topic,
        uplinks=[{"name": "cloud", "backlog": 1, "backlog_bytes": 7, "backlog_age_s": 2}],
        servers=[{"backlog": 300}],
        services=documents(20, 5000),
        components=[{"kind": kind, "pending": count} for kind, count in pending.items()],
    )
    assert (result.backlog, result.backlog_bytes, result.backlog_age_s) == (5325, 2047, 3600)
    assert "backlog" in result.problems()


def test_rejected_messages_are_requested_only_if_there_may_be_any() -> None:
    assert Component("uplink", "degraded").may_have_rejected_messages
    assert Component("uplink", "down", 2, "batches and messages").may_have_rejected_messages
    assert not Component("uplink", "ok", 2, "batches").may_have_rejected_messages
    assert format_condition(_condition_of(Status(), None)).backlog == "unknown"
