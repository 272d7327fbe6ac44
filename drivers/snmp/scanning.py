"""Reads the tags of a layout, and converts each response to a `Reading`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final, cast

from drivers.snmp.client import Client, Get
from drivers.snmp.gauges import GaugeCheck
from drivers.snmp.link_plan import UPTIME, Item, LinkPlan, group_items, speed_oid
from drivers.snmp.models import COUNTER_RANGES
from drivers.snmp.rates import Rate, Sample
from drivers.snmp.values import NoValueError, convert, error_of, unchanged_integers
from drivers.snmp.wire.syntax import ABSENT, COUNTER64, Failure, Raw
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.core.point import Layout, Value
from gateway.kit.polling import OnReading, Reading

_LOST: Final = q.BAD | q.COMM_LOST
_NARROW_BITS_PER_S: Final = 10**9
_NARROW_GAP_S: Final = 34  # a 32-bit counter of octets wraps in this time at that speed
_TOO_FAST: Final = (
    "found only a 32-bit counter for a port above 1 Gbit/s, expected a 64-bit one: use version 2c or 3"
)


class ObjectsTimeoutError(LinkError):
    """All objects of a scan time out, although the agent responds to others."""


class _Request:
    """Tags that are normally read with one request, and their objects' last results."""

    def __init__(self, items: list[Item], oids: list[str]) -> None:
        self.get: Final = Get(oids)
        self.entries: Final = [(item, item.oid, *unchanged_integers(item.tag)) for item in items]
        self.columns: Final = tuple(item.column for item in items)
        self.values: dict[str, Raw | Failure] = {}
        self.syntaxes: dict[str, int] = {}
        self.times_s: dict[str, float] = {}  # only if the objects arrive in several responses
        self.waiting = self.entries


class _Pass:
    """The state of one scan or named read."""

    def __init__(self, take: OnReading) -> None:
        self.take: Final = take
        self.has_result = False
        self.timeouts: list[Reading] = []  # withheld until another object shows that the device responds
        self.repeat: list[Item] = []  # tags whose fallback has just become necessary


class Scan:
    """Reads one layout."""

    def __init__(self, plan: LinkPlan, layout: Layout, client: Client, clock: Clock) -> None:
        self._items: Final = plan.items[layout]
        self._period_s: Final = plan.periods_ns[layout] / 1e9
        self._client: Final = client
        self._clock: Final = clock
        self._requests: list[_Request] = []
        self._planned_for = (0, 0)  # the request size and the number of fallbacks
        self._fallbacks: Final[set[str]] = set()  # the fallback OIDs that are requested
        self._rates: Final[dict[int, tuple[str, Rate]]] = {}  # by column, with the counter's OID
        self._gauge_checks: Final = {
            item.column: GaugeCheck(self._period_s) for item in self._items if item.tag.rate_ns is not None
        }

    def gauges(self, now_ns: int) -> list[Item]:
        """Return the tags with `rate` whose objects appear to be gauges."""
        checks = self._gauge_checks.items()
        return [self._items[column] for column, check in checks if check.is_gauge(now_ns / 1e9)]

    def last_value(self, column: int) -> Raw | None:
        """Return the value of the tag's object in the last scan."""
        item = self._items[column]
        values = next((request.values for request in self._requests if item.column in request.columns), {})
        raw = values.get(item.fallback if values.get(item.oid) is ABSENT else item.oid)
        return None if isinstance(raw, Failure) else raw

    async def read(self, columns: Sequence[int] | None, take: OnReading) -> None:
        """Read these columns, or all. Raises `LinkError`."""
        if columns is not None:
            requests = self._plan([self._items[column] for column in columns])
        else:
            if self._planned_for != (key := (self._client.size, len(self._fallbacks))):
                self._requests, self._planned_for = self._plan(self._items), key
            requests = self._requests
        state = _Pass(take)
        while True:
            for request in requests:
                request.times_s, request.waiting = {}, request.entries
                await self._client.read(request.get, partial(self._on_result, state, request))
            if not state.repeat:
                break
            requests, state.repeat = self._plan(state.repeat), []
        if state.timeouts:
            raise ObjectsTimeoutError(state.timeouts[0].reason)

    def _plan(self, items: Sequence[Item]) -> list[_Request]:
        return [_Request(*group) for group in group_items(items, self._client.size, self._fallbacks)]

    def _on_result(
        self,
        state: _Pass,
        request: _Request,
        oids: Sequence[str],
        results: Sequence[Raw | Failure],
        syntaxes: Sequence[int],
    ) -> None:
        """Deliver the tags whose objects are now all known."""
        known, entries, columns = request.values, request.entries, request.columns
        known.update(zip(oids, results, strict=True))
        if self._fallbacks or self._gauge_checks:
            request.syntaxes.update(zip(oids, syntaxes, strict=True))
        now_s = self._clock.monotonic_ns() / 1e9
        if oids is not request.get.oids:
            request.times_s.update(dict.fromkeys(oids, now_s))
            unread = set(request.get.oids).difference(request.times_s)
            waiting, entries, request.waiting = request.waiting, [], []
            for entry in waiting:
                is_ready = not unread or unread.isdisjoint(
                    (entry[1], *entry[0].fallback_oids, *entry[0].references)
                )
                (entries if is_ready else request.waiting).append(entry)
            columns = tuple([entry[0].column for entry in entries])
        values: list[Value] = []
        errors: dict[int, tuple[Item, NoValueError]] = {}  # by position in `values`
        for item, oid, start, stop, invalid in entries:
            raw = known[oid]
            if type(raw) is int and start <= raw < stop and raw not in invalid:
                values.append(raw)
            elif raw is ABSENT and any(other not in request.syntaxes for other in item.fallback_oids):
                self._fallbacks.add(item.fallback)
                state.repeat.append(item)
                columns = tuple(column for column in columns if column != item.column)
            else:
                try:
                    values.append(self._value(item, request, now_s))
                except NoValueError as error:
                    errors[len(values)] = item, error.with_traceback(None)
                    values.append(None)
        if values:
            _deliver(state, columns, values, errors)

    def _value(self, item: Item, request: _Request, now_s: float) -> Value:
        known = request.values
        oid = item.fallback if item.fallback and known[item.oid] is ABSENT else item.oid
        value = convert(item.tag, known[oid])
        if not item.references:
            return value
        is_narrow = item.tag.type != "counter64" or (oid != item.oid and request.syntaxes[oid] != COUNTER64)
        limit_per_s = _octets_per_s_max(known.get(speed_oid(oid), ABSENT)) if is_narrow else 0
        source, rate = self._rates.get(item.column, ("", None))
        if rate is None or source != oid:
            rate = self._new_rate(item, is_narrow=is_narrow)
            self._rates[item.column] = oid, rate
        uptime, is_split = known[UPTIME], False
        ticks = uptime if isinstance(uptime, int) else None
        if times_s := request.times_s:
            now_s = times_s[oid]
            is_split = any(times_s[other] > now_s for other in item.references)
            if ticks is not None:
                ticks -= round((times_s[UPTIME] - now_s) * 100)
        count, modulus = cast("int", value), COUNTER_RANGES["counter32" if is_narrow else "counter64"]
        self._gauge_checks[item.column].add(count, syntax=request.syntaxes[oid], modulus=modulus, now_s=now_s)
        marker = known.get(item.discontinuity)
        mean = rate.add(Sample(count, now_s, ticks, marker, is_split, limit_per_s))
        if mean is None:
            raise NoValueError(q.NOT_YET_READ, rate.problem)
        return mean

    def _new_rate(self, item: Item, *, is_narrow: bool) -> Rate:
        window_s = cast("int", item.tag.rate_ns) / 1e9
        modulus, gap_max_s = COUNTER_RANGES[item.tag.type], window_s + 3 * self._period_s
        if is_narrow and item.tag.type == "counter64":
            modulus, gap_max_s = COUNTER_RANGES["counter32"], min(gap_max_s, _NARROW_GAP_S)
        return Rate(
            modulus, window_s=window_s, gap_max_s=gap_max_s, latency_s=self._client.model.timeout_ns / 1e9
        )


def _octets_per_s_max(speed: Raw | Failure) -> float:
    """Return how fast a port's 32-bit counter can rise, or 0 if that is unknown.

    Raise `NoValueError` if it may wrap unnoticed even with a fast scan, because agents update their counters
    only every few seconds.
    """
    if isinstance(speed, Failure) and speed is not ABSENT:
        raise error_of(speed)
    if isinstance(speed, int) and not 0 <= speed <= _NARROW_BITS_PER_S:
        raise NoValueError(q.CONFIG_FAULT, _TOO_FAST)
    return speed / 8 if isinstance(speed, int) else 0


def _deliver(
    state: _Pass, columns: tuple[int, ...], values: list[Value], errors: dict[int, tuple[Item, NoValueError]]
) -> None:
    if not errors:
        reading = Reading(columns=columns, values=tuple(values))
    else:
        quality = [q.GOOD] * len(values)
        for position, (_, error) in errors.items():
            quality[position] = error.quality
        reason = ""
        if faults := [(item, error) for item, error in errors.values() if error.args[0]]:
            item, error = faults[0]
            reason = f"{item.name} at {error.describe(item.oid)}"
            reason += f"; and {len(faults) - 1} more" if faults[1:] else ""
        reading = Reading(columns=columns, values=tuple(values), quality=tuple(quality), reason=reason)
        if not state.has_result and quality.count(_LOST) == len(quality):
            state.timeouts.append(reading)
            return
    state.has_result = True
    while state.timeouts:
        state.take(state.timeouts.pop(0))
    state.take(reading)
