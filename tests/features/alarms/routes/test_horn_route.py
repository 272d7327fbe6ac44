"""A locked session can read whether the horn is sounding, and nothing else."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from gateway.aio.clock import SystemClock
from gateway.api.management.router import Router
from gateway.api.request import Caller, Request
from gateway.core.role import Role
from gateway.features.alarms.payloads import AlarmCounts
from gateway.features.alarms.routes.history_routes import AlarmRoutes

LOCKED = Caller(name="otto", session="1", is_locked=True)


class Counts:
    """The part of the alarm service that the route reads."""

    def __init__(self, unacknowledged: int) -> None:
        self._counts = AlarmCounts(active=5, unacknowledged=unacknowledged)

    def status(self) -> AlarmCounts:
        return self._counts


def get(path: str, caller: Caller, alarms: Counts | None) -> tuple[int, Any]:
    routes = AlarmRoutes(
        alarms=lambda: alarms,
        notifying=lambda: None,
        clock=SystemClock(),
        zone=lambda: "UTC",
        labels=lambda _: {},
    ).routes()
    response = asyncio.run(Router(routes).respond(Request(caller=caller, method="GET", path=path)))
    return response.code, json.loads(response.body)


def test_locked_session_only_gets_the_horn_state() -> None:
    assert get("/alarms/horn", LOCKED, Counts(2)) == (200, {"sounding": True, "unacknowledged": None})
    assert get("/alarms/horn", LOCKED, Counts(0)) == (200, {"sounding": False, "unacknowledged": None})
    assert get("/alarms/history", LOCKED, Counts(2))[0] == 401


def test_viewer_gets_the_count_and_anonymous_caller_is_rejected() -> None:
    viewer = Caller(name="vera", role=Role.VIEWER)
    assert get("/alarms/horn", viewer, Counts(2)) == (200, {"sounding": True, "unacknowledged": 2})
    assert get("/alarms/horn", viewer, None) == (200, {"sounding": False, "unacknowledged": 0})
    assert get("/alarms/horn", Caller(), Counts(2))[0] == 401
