"""API routes for the alarm history, the horn and notification recipients."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol

import msgspec

from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.alarms import AlarmPriority
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.core.role import Role
from gateway.features.alarms.payloads import AlarmCounts, NotificationWarnings, RecipientStatus

TEN_MINUTES_MS: Final = 600_000
CHANGES_MAX: Final = 1000  # per response; the newest are returned
FREQUENT_ALARMS_MAX: Final = 10


class AlarmChangeView(msgspec.Struct, frozen=True, kw_only=True):
    """A history record of an alarm being raised or clearing."""

    time_ms: int
    name: str
    active: bool
    priority: str
    text: str
    value: bool | int | float | str | None
    unit: str
    removed_while: str = ""  # the last state of an alarm that was removed from the configuration


class FrequentAlarm(msgspec.Struct, frozen=True, kw_only=True):
    """How often an alarm was raised in the period."""

    name: str
    text: str
    count: int


class AlarmHistoryView(msgspec.Struct, frozen=True, kw_only=True):
    """The alarm history of a period, with statistics. Changes are listed newest first."""

    hours: float
    count: int  # number of alarms raised in the period
    most_in_ten_minutes: int
    last_ten_minutes: int  # number of alarms raised in the last ten minutes
    frequent: tuple[FrequentAlarm, ...]
    changes: tuple[AlarmChangeView, ...]


class HornView(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a console should sound its horn."""

    sounding: bool  # an alarm is unacknowledged, and neither shelved nor out of service
    unacknowledged: int | None  # number of unacknowledged alarms; null for a locked session


class _Asked(msgspec.Struct, frozen=True, kw_only=True):
    hours: float = 24.0


class _Change(Protocol):
    """The fields of an alarm history record."""

    time_ms: int
    name: str
    active: bool
    priority: int
    text: str
    value: bool | int | float | str | None
    unit: str
    removed_while: str


class AlarmRecords(Protocol):
    """The part of the alarm service that provides history and counts."""

    async def history_since(self, since_ms: int) -> Sequence[_Change]:
        """Return every alarm change since `since_ms`, oldest first."""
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
    ) -> None:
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

    async def _history(self, request: Request) -> Response:
        hours = request.fields(_Asked).hours
        if not 0 < hours <= 24 * 366:
            raise ApiError(400, f"hours: found {hours:g}, expected more than 0, and at most 8784 (a year)")
        alarms = self._alarms()
        since_ms = self._clock.wall_ns() // 1_000_000 - int(hours * 3_600_000)
        changes = () if alarms is None else await alarms.history_since(since_ms)
        return json_response(summarise_history(changes, hours, now_ms=self._clock.wall_ns() // 1_000_000))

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


def summarise_history(changes: Iterable[_Change], hours: float, *, now_ms: int) -> AlarmHistoryView:
    """Summarise alarm changes: counts, the busiest ten minutes, the most frequent alarms and the newest
    changes.
    """
    changes = list(changes)
    onsets = [onset for onset in changes if onset.active]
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
        changes=tuple(
            [
                AlarmChangeView(
                    time_ms=change.time_ms,
                    name=change.name,
                    active=change.active,
                    priority=AlarmPriority(change.priority).name.lower(),
                    text=change.text,
                    value=change.value,
                    unit=change.unit,
                    removed_while=change.removed_while,
                )
                for change in reversed(changes[-CHANGES_MAX:])
            ]
        ),
    )


def _most_within(times_ms: Sequence[int], span_ms: int) -> int:
    """Return the largest number of times in any window of `span_ms`. `times_ms` must be sorted."""
    most = first = 0
    for last, time_ms in enumerate(times_ms):
        while times_ms[first] <= time_ms - span_ms:
            first += 1
        most = max(most, last + 1 - first)
    return most
