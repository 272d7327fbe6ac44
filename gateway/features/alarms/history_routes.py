"""Alarms for people who look back, and who is told of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol

import msgspec

from gateway.api.request import Answer, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.alarms import AlarmPriority
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.core.role import Role
from gateway.features.alarms.payloads import AlarmCounts, NotificationWarnings, RecipientStatus

TEN_MINUTES_MS: Final = 600_000
CHANGES_MAX: Final = 1000  # in one answer, the newest
FREQUENT: Final = 10


class AlarmChangeView(msgspec.Struct, frozen=True, kw_only=True):
    """An alarm became active, or was over."""

    time_ms: int
    name: str
    active: bool
    priority: str
    text: str
    value: bool | int | float | str | None
    unit: str


class FrequentAlarm(msgspec.Struct, frozen=True, kw_only=True):
    """How often one became active."""

    name: str
    text: str
    count: int


class AlarmHistoryView(msgspec.Struct, frozen=True, kw_only=True):
    """Newest first."""

    hours: float
    count: int  # of alarms that became active in that time
    most_in_ten_minutes: int
    last_ten_minutes: int  # that became active then
    frequent: tuple[FrequentAlarm, ...]
    changes: tuple[AlarmChangeView, ...]


class HornView(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a console should sound its horn."""

    sounding: bool  # an alarm is unacknowledged, and neither shelved nor out of service
    unacknowledged: int | None  # how many are; null for a locked session


class _Asked(msgspec.Struct, frozen=True, kw_only=True):
    hours: float = 24.0


class _Change(Protocol):
    """One line of the history."""

    time_ms: int
    name: str
    active: bool
    priority: int
    text: str
    value: bool | int | float | str | None
    unit: str


class AlarmRecords(Protocol):
    """The history and the counts of the alarm service."""

    async def past(self, since_ms: int) -> Sequence[_Change]:
        """Every change since then, oldest first."""
        ...

    def status(self) -> object:
        """Return its `AlarmCounts`."""
        ...


class Notifier(Protocol):
    """The service that tells people."""

    def recipients(self) -> Sequence[msgspec.Struct]:
        """All of them, with how it went."""
        ...

    async def test(self, name: str) -> str:
        """Send a test and return why it failed, or "". Raises `KeyError`, or `ConfigError` if filtered."""
        ...

    def warnings(self) -> Sequence[str]:
        """Return the warnings about the configuration of recipients."""
        ...


class AlarmRoutes:
    """`/alarms/history`, `/alarms/horn` and `/notifications`."""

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
        """Of both."""
        return (
            Route(
                method="GET",
                path="/alarms/history",
                role=Role.VIEWER,
                handle=self._history,
                summary="What alarms did, and which came most often.",
                query=_Asked,
                gives=AlarmHistoryView,
            ),
            Route(
                method="GET",
                path="/alarms/horn",
                role=Role.VIEWER,
                for_locked=True,
                handle=self._horn,
                summary="Whether an alarm is unacknowledged. A locked session may ask too.",
                gives=HornView,
            ),
            Route(
                method="GET",
                path="/notifications",
                role=Role.VIEWER,
                handle=self._recipients,
                summary="Who is told of alarms, and whether that works.",
                gives=tuple[RecipientStatus, ...],
            ),
            Route(
                method="GET",
                path="/notifications/warnings",
                role=Role.VIEWER,
                handle=self._warnings,
                summary="Alarms that can reach no recipient, and recipients that match no alarm.",
                gives=NotificationWarnings,
            ),
            Route(
                method="POST",
                path="/notifications/{name}/test",
                role=Role.ENGINEER,
                handle=self._test,
                summary="Send somebody a message to see whether it arrives.",
            ),
        )

    async def _history(self, request: Request) -> Answer:
        hours = request.fields(_Asked).hours
        if not 0 < hours <= 24 * 366:
            raise Refused(400, f"hours: found {hours:g}, expected more than 0, and at most 8784 (a year)")
        alarms = self._alarms()
        since_ms = self._clock.wall_ns() // 1_000_000 - int(hours * 3_600_000)
        changes = () if alarms is None else await alarms.past(since_ms)
        return answer(summed_up(changes, hours, now_ms=self._clock.wall_ns() // 1_000_000))

    async def _horn(self, request: Request) -> Answer:
        alarms = self._alarms()
        counts = None if alarms is None else alarms.status()
        count = counts.unacknowledged if isinstance(counts, AlarmCounts) else 0
        return answer(
            HornView(sounding=count > 0, unacknowledged=None if request.caller.is_locked else count)
        )

    async def _recipients(self, _request: Request) -> Answer:
        notifying = self._notifying()
        return answer([] if notifying is None else notifying.recipients())

    async def _warnings(self, _request: Request) -> Answer:
        notifying = self._notifying()
        warnings = () if notifying is None else notifying.warnings()
        return answer(NotificationWarnings(warnings=tuple(warnings)))

    async def _test(self, request: Request) -> Answer:
        notifying, name = self._notifying(), request.variables["name"]
        if notifying is None:
            raise Refused(404, "nobody is told of alarms: `notify:` in the configuration says who is")
        try:
            fault = await notifying.test(name)
        except KeyError:
            raise Refused(404, f"`notify: to:` has no {name}") from None
        except ConfigError as error:
            raise Refused(409, str(error)) from None
        if fault:
            raise Refused(502, fault)
        return Answer(204, b"")


def summed_up(changes: Iterable[_Change], hours: float, *, now_ms: int) -> AlarmHistoryView:
    """For people: what is worth a look first."""
    changes = list(changes)
    onsets = [one for one in changes if one.active]
    texts = {one.name: one.text for one in onsets}
    counts = Counter(one.name for one in onsets)
    return AlarmHistoryView(
        hours=hours,
        count=len(onsets),
        most_in_ten_minutes=_most_within(sorted([one.time_ms for one in onsets]), TEN_MINUTES_MS),
        last_ten_minutes=sum(one.time_ms > now_ms - TEN_MINUTES_MS for one in onsets),
        frequent=tuple(
            [
                FrequentAlarm(name=name, text=texts[name], count=count)
                for name, count in counts.most_common(FREQUENT)
            ]
        ),
        changes=tuple(
            [
                AlarmChangeView(
                    time_ms=one.time_ms,
                    name=one.name,
                    active=one.active,
                    priority=AlarmPriority(one.priority).name.lower(),
                    text=one.text,
                    value=one.value,
                    unit=one.unit,
                )
                for one in reversed(changes[-CHANGES_MAX:])
            ]
        ),
    )


def _most_within(times_ms: Sequence[int], span_ms: int) -> int:
    """The most of them in any span of that length. `times_ms`: in order."""
    most = first = 0
    for last, time_ms in enumerate(times_ms):
        while times_ms[first] <= time_ms - span_ms:
            first += 1
        most = max(most, last + 1 - first)
    return most
