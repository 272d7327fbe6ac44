"""API routes for the alarm history, the horn and notification recipients."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Annotated, Final, Protocol
from zoneinfo import ZoneInfo

import msgspec

from gateway.api.query_types import about
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.core.role import Role
from gateway.features.alarms.history_views import (
    EVENTS_MAX,
    AlarmChangeView,
    Labels,
    change_view,
    history_table,
)
from gateway.features.alarms.payloads import AlarmCounts, NotificationWarnings, RecipientStatus
from gateway.features.alarms.saving.action_log import LoggedAction
from gateway.features.alarms.saving.history import AlarmLog

TEN_MINUTES_MS: Final = 600_000
FREQUENT_ALARMS_MAX: Final = 10


class FrequentAlarm(msgspec.Struct, frozen=True, kw_only=True):
    """How often an alarm was raised in the period."""

    name: str
    text: str
    count: int


class AlarmHistoryView(msgspec.Struct, frozen=True, kw_only=True):
    """The alarm history of a period, with statistics. Changes and actions are listed newest first."""

    hours: float
    count: int  # number of alarms raised in the period
    most_in_ten_minutes: int
    last_ten_minutes: int  # number of alarms raised in the last ten minutes
    frequent: tuple[FrequentAlarm, ...]
    changes: tuple[AlarmChangeView, ...]
    actions: tuple[LoggedAction, ...] = ()


class HornView(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a console should sound its horn."""

    sounding: bool  # an alarm is unacknowledged, and neither shelved nor out of service
    unacknowledged: int | None  # number of unacknowledged alarms; null for a locked session


class _Asked(msgspec.Struct, frozen=True, kw_only=True):
    hours: float = 24.0
    source: Annotated[str, about("Only the alarms of this tag, device or link: a name up to its colon.")] = ""


class AlarmRecords(Protocol):
    """The part of the alarm service that provides history and counts."""

    async def history_since(self, since_ms: int, *, source: str = "", newest: int | None = None) -> AlarmLog:
        """Return the events since `since_ms`."""
        ...

    def status(self) -> object:
        """Return the service's `AlarmCounts`."""
        ...


class Notifier(Protocol):
    """The interface of the service that sends alarm notifications."""

    def recipients(self) -> Sequence[RecipientStatus]:
        """Return the delivery status of every recipient."""
        ...

    async def test(self, name: str) -> str:
        """Send a test notification and return the error, or "" on success.

        Raises `KeyError` for an unknown recipient, or `ConfigError` if it is filtered out.
        """
        ...

    def warnings(self) -> Sequence[str]:
        """Return the warnings about the configuration of recipients."""
        ...


class AlarmRoutes:
    """The routes `/alarms/history`, `/alarms/horn` and `/notifications`."""

    def __init__(
        self,
        *,
        alarms: Callable[[], AlarmRecords | None],
        notifying: Callable[[], Notifier | None],
        clock: Clock,
        zone: Callable[[], str],
        labels: Labels,
    ) -> None:
        """`zone` and `labels` return the time zone and the labels of states for the CSV export."""
        self._zone: Final = zone
        self._labels: Final = labels
        self._alarms: Final = alarms
        self._notifying: Final = notifying
        self._clock: Final = clock

    def routes(self) -> tuple[Route, ...]:
        """Return the history, horn and notification routes."""
        return (
            Route(
                method="GET",
                path="/alarms/history",
                role=Role.VIEWER,
                handle=self._history,
                summary="Get the alarm history and the most frequent alarms.",
                query=_Asked,
                gives=AlarmHistoryView,
            ),
            Route(
                method="GET",
                path="/alarms/history.csv",
                role=Role.VIEWER,
                handle=self._table,
                summary="Export the alarm history as CSV, with operator actions and without a row limit.",
                query=_Asked,
            ),
            Route(
                method="GET",
                path="/alarms/horn",
                role=Role.VIEWER,
                for_locked=True,
                handle=self._horn,
                summary="Check whether any alarm is unacknowledged. Also available to locked sessions.",
                gives=HornView,
            ),
            Route(
                method="GET",
                path="/notifications",
                role=Role.VIEWER,
                handle=self._recipients,
                summary="List the notification recipients and their delivery status.",
                gives=tuple[RecipientStatus, ...],
            ),
            Route(
                method="GET",
                path="/notifications/warnings",
                role=Role.VIEWER,
                handle=self._warnings,
                summary="List the alarms that can reach no recipient, and the recipients that match "
                "no alarm.",
                gives=NotificationWarnings,
            ),
            Route(
                method="POST",
                path="/notifications/{name}/test",
                role=Role.ENGINEER,
                handle=self._test,
                summary="Send a test notification to a recipient.",
            ),
        )

    async def _read(self, query: _Asked) -> AlarmLog:
        hours = query.hours
        if not 0 < hours <= 24 * 366:
            raise ApiError(400, f"hours: found {hours:g}, expected more than 0, and at most 8784 (a year)")
        alarms = self._alarms()
        since_ms = self._clock.wall_ns() // 1_000_000 - int(hours * 3_600_000)
        return (
            AlarmLog([], []) if alarms is None else await alarms.history_since(since_ms, source=query.source)
        )

    async def _history(self, request: Request) -> Response:
        query = request.fields(_Asked)
        log = await self._read(query)
        return json_response(summarise_history(log, query.hours, now_ms=self._clock.wall_ns() // 1_000_000))

    async def _table(self, request: Request) -> Response:
        log = await self._read(request.fields(_Asked))
        table = await asyncio.to_thread(history_table, log, ZoneInfo(self._zone()), self._labels)
        headers = (("Content-Disposition", 'attachment; filename="alarm-history.csv"'),)
        return Response(200, table, "text/csv; charset=utf-8", headers)

    async def _horn(self, request: Request) -> Response:
        alarms = self._alarms()
        counts = None if alarms is None else alarms.status()
        count = counts.unacknowledged if isinstance(counts, AlarmCounts) else 0
        return json_response(
            HornView(sounding=count > 0, unacknowledged=None if request.caller.is_locked else count)
        )

    async def _recipients(self, _request: Request) -> Response:
        notifying = self._notifying()
        return json_response([] if notifying is None else notifying.recipients())

    async def _warnings(self, _request: Request) -> Response:
        notifying = self._notifying()
        warnings = () if notifying is None else notifying.warnings()
        return json_response(NotificationWarnings(warnings=tuple(warnings)))

    async def _test(self, request: Request) -> Response:
        notifying, name = self._notifying(), request.variables["name"]
        if notifying is None:
            raise ApiError(404, "no notifications are configured: add a `notify:` section")
        try:
            failure = await notifying.test(name)
        except KeyError:
            raise ApiError(404, f"there is no recipient {name} in `notify: to:`") from None
        except ConfigError as error:
            raise ApiError(409, str(error)) from None
        if failure:
            raise ApiError(502, failure)
        return Response(204, b"")


def summarise_history(log: AlarmLog, hours: float, *, now_ms: int) -> AlarmHistoryView:
    """Return the counts, the busiest ten minutes, the most frequent alarms and the newest events."""
    onsets = [onset for onset in log.changes if onset.active]
    texts = {onset.name: onset.text for onset in onsets}
    counts = Counter(onset.name for onset in onsets)
    return AlarmHistoryView(
        hours=hours,
        count=len(onsets),
        most_in_ten_minutes=_most_within(sorted([onset.time_ms for onset in onsets]), TEN_MINUTES_MS),
        last_ten_minutes=sum(onset.time_ms > now_ms - TEN_MINUTES_MS for onset in onsets),
        frequent=tuple(
            [
                FrequentAlarm(name=name, text=texts[name], count=count)
                for name, count in counts.most_common(FREQUENT_ALARMS_MAX)
            ]
        ),
        changes=tuple(map(change_view, reversed(log.changes[-EVENTS_MAX:]))),
        actions=tuple(reversed(log.actions[-EVENTS_MAX:])),
    )


def _most_within(times_ms: Sequence[int], span_ms: int) -> int:
    """Return the largest number of times in any window of `span_ms`. `times_ms` must be sorted."""
    most = first = 0
    for last, time_ms in enumerate(times_ms):
        while times_ms[first] <= time_ms - span_ms:
            first += 1
        most = max(most, last + 1 - first)
    return most
