"""Builds the table of consumption from the history's results."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from functools import cache, partial
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from msgspec.structs import replace

from gateway.api.management.tags.catalogue import machine_zone
from gateway.api.request import ApiError
from gateway.core.consumption import Consumption, Doubt
from gateway.features.consumption.building import Building, BuildingSource
from gateway.features.consumption.figures import figures, portion
from gateway.features.consumption.meters import Meter, kinds_of, matching_meters
from gateway.features.consumption.model import FIRST_KIND, ConsumptionQuery, Figure, Kind, Row, Span, Table
from gateway.features.consumption.periods import local_time, requested_period
from gateway.features.consumption.tenants import Tenancy, billable_ns
from gateway.features.consumption.texts import entry_text
from gateway.features.consumption.totals import total_row

_ROWS_PER_STEP: Final = 10  # between two iterations of the event loop
_HIDDEN_MOVES: Final = frozenset({Doubt.JUMP, Doubt.STUCK, Doubt.OTHER_UNIT})  # despite equal readings
OTHER_TENANT: Final = "the meter had another tenant"
NO_HANDOVER: Final = "no reading separates this tenant from another one: enter one for the day of the move"
FEW_READINGS: Final = "the readings cover too little of the period"


async def build_table(query: ConsumptionQuery, building: Building, source: BuildingSource) -> Table:
    """Return the table for a query. Raises `ApiError`."""
    now_ns, named, read = building.now_ns, {*query.tag, *query.total}, partial(source.read, building)
    period = requested_period(query, building.zone, now_ns)
    since_ns = period.shifted(-1).start_ns
    meters = [
        m for m in building.meters if m.removed_ns is None or m.removed_ns > since_ns or m.point.name in named
    ]
    listed = _listed(query, meters)
    selected = {meter.point.name for meter in matching_meters("total", query.total, meters)}
    time_text = cache(partial(local_time, zone=period.zone))
    until_ns = min(period.end_ns, max(now_ns, period.start_ns + 1))
    bounds = period.step_bounds() if query.steps else []
    ends_ns = since_ns, period.start_ns, until_ns
    listed = listed if query.moved else _of_kind(query, listed)
    periods = await read(listed, ends_ns)
    idle = [
        m for m in listed if query.moved and m.point.name not in named and _is_idle(m, periods[m.point.name])
    ]
    hidden = {meter.point.name for meter in idle}
    listed = _of_kind(query, [meter for meter in listed if meter.point.name not in hidden])
    listed = [
        meter for meter in listed if meter.point.name in named or _has_row(meter, periods[meter.point.name])
    ]
    begun = [bound for bound in bounds if bound < until_ns]
    step_ends_ns = [*begun, until_ns] if begun else []
    steps = await read(listed, step_ends_ns) if begun else {}
    rows, in_totals = [], []
    for number, meter in enumerate(listed, start=1):
        name = meter.point.name
        known = _RowSource(
            meter, building.tenancies[name], ends_ns, periods[name], steps.get(name, ()), time_text
        )
        whole, *split = known.rows(len(begun), is_selected=name in selected, is_split=query.tenants)
        rows += split or [whole]
        in_totals += [(meter, whole)] * whole.is_in_total
        if not number % _ROWS_PER_STEP:
            await asyncio.sleep(0)
    groups = [list(group) for _, group in groupby(in_totals, lambda pair: pair[1].kind)]
    return Table(
        period="range" if period.length else period.unit,
        date=period.date,
        previous_date=period.shifted(-1).date,
        next_date=period.shifted(1).date if period.end_ns <= now_ns else None,
        time_zone=getattr(period.zone, "key", None) or machine_zone(),
        span=Span(time_text(period.start_ns), time_text(period.end_ns)),
        until=time_text(until_ns),
        now=time_text(now_ns),
        step=period.step,
        steps=[Span(time_text(start), time_text(end)) for start, end in pairwise(bounds)],
        kinds=_kinds(meters, idle),
        meters=sorted(rows, key=_tenant_order) if query.tenants and not query.kind else rows,
        totals=[total_row([meter for meter, _ in group], [row for _, row in group]) for group in groups],
    )


class _RowSource(NamedTuple):
    """Everything that is known about one meter."""

    meter: Meter
    tenancies: Sequence[Tenancy]
    ends_ns: tuple[int, int, int]  # of the previous and the current period
    periods: Sequence[Consumption] | str
    steps: Sequence[Consumption] | str
    time_text: Callable[[int], str]

    def rows(self, step_count: int, *, is_selected: bool, is_split: bool) -> list[Row]:
        """Return the row of the whole period, and then those of its tenants if they are wanted and differ."""
        previous_ns, start_ns, until_ns = self.ends_ns
        stays = [
            item._replace(start_ns=max(item.start_ns, previous_ns), end_ns=min(item.end_ns, until_ns))
            for item in self.tenancies
            if item.start_ns < until_ns and start_ns < item.end_ns
        ]
        tenant, description = (
            " / ".join(filter(None, dict.fromkeys(texts))) for texts in list(zip(*stays, strict=True))[2:4]
        )
        row = partial(self._row, step_count, is_selected=is_selected)
        whole = row(Tenancy(previous_ns, until_ns, tenant, description), stays)
        if not is_split or len(self.tenancies) == 1:
            return [whole]
        return [whole, *(row(stay, [stay], own_ns=billable_ns(self.tenancies, stay)) for stay in stays)]

    def _row(
        self,
        step_count: int,
        stay: Tenancy,
        sources: Sequence[Tenancy],
        *,
        is_selected: bool,
        own_ns: range | None = None,
    ) -> Row:
        """`own_ns` has the times of the readings on which the row's figures may rest."""
        meter, start_ns = self.meter, self.ends_ns[1]
        previous, current = self._figures(self.periods, 2, stay, own_ns)
        begun = [item.entry for item in sources if item.entry and item.start_ns >= start_ns]
        moves = [entry_text(item.entry) for item in begun if item.kind == "tenant"]
        return Row(
            tag=meter.point.name,
            description=stay.description,
            tenant=stay.tenant,
            flat=meter.flat.name,
            span=Span(self.time_text(max(stay.start_ns, start_ns)), self.time_text(stay.end_ns)),
            kind=meter.kind.key,
            unit=meter.kind.unit,
            is_in_total=is_selected,
            removed=None if meter.removed_ns is None else self.time_text(meter.removed_ns),
            current=replace(current, entries=moves + current.entries) if moves else current,
            previous=previous,
            steps=self._figures(self.steps, step_count, stay, own_ns) if step_count else [],
        )

    def _figures(
        self, periods: Sequence[Consumption] | str, count: int, stay: Tenancy, own_ns: range | None
    ) -> list[Figure]:
        if isinstance(periods, str):
            return [Figure(reason=periods)] * count
        parts = [portion(item, stay.start_ns, stay.end_ns) for item in periods]
        results = figures(self.meter, parts, self.time_text)
        for index, (period, part) in enumerate(zip(periods, parts, strict=True)):
            times_ns = [end.time_ns for end in (part.first, part.last) if end]
            has_moved = part.amount or results[index].first != results[index].last
            if not (stay.start_ns < period.end_ns and period.start_ns < stay.end_ns):
                results[index] = Figure(reason=OTHER_TENANT)
            elif own_ns and has_moved and not all(time_ns in own_ns for time_ns in times_ns):
                results[index] = Figure(reason=NO_HANDOVER)
            elif own_ns and _is_zero_for_lack_of_readings(part):
                results[index] = Figure(reason=FEW_READINGS, entries=results[index].entries)
        return results


def _is_zero_for_lack_of_readings(part: Consumption) -> bool:
    """Return whether an estimate of 0 rests on readings that span less than a tenth of its period."""
    if part.amount or not (part.doubt and part.first and part.last):
        return False
    return part.last.time_ns - part.first.time_ns < (part.end_ns - part.start_ns) // 10


def _tenant_order(row: Row) -> tuple[bool, list[str]]:
    """Sort `Flat 2` before `Flat 10`, and meters without a tenant last."""
    runs = ("".join(run) for _, run in groupby(row.tenant.casefold(), str.isdecimal))
    return not row.tenant, [*(run.zfill(12) if run.isdecimal() else run for run in runs), row.tenant]


def _has_row(meter: Meter, periods: Sequence[Consumption] | str) -> bool:
    """Return whether to show a meter. A removed one needs a figure."""
    if meter.removed_ns is None:
        return True
    return not isinstance(periods, str) and any(period.amount is not None for period in periods)


def _is_idle(meter: Meter, periods: Sequence[Consumption] | str) -> bool:
    """Return whether a register has never moved. The main meter of a vacant flat has, unless it shows 0."""
    if isinstance(periods, str) or (last := periods[-1].last) is None:
        return False
    if any(map(_may_have_moved, periods)):
        return False
    return last.value == 0 or meter.kind.direction not in {"", "import", "both"}


def _may_have_moved(period: Consumption) -> bool:
    """Return whether a register has counted, or may have. A new address or scaling alone is no sign."""
    if period.amount or period.first is None or period.last is None:
        return bool(period.amount)
    doubts = period.inner_doubts
    return bool(doubts & _HIDDEN_MOVES if period.first.value == period.last.value else doubts)


def _kinds(meters: Sequence[Meter], idle: Sequence[Meter]) -> list[Kind]:
    """Return the kinds, in which the hidden registers count as secondary ones."""
    hidden = Counter(meter.kind.key for meter in idle if not meter.is_detail)
    return [
        replace(kind, meters=kind.meters - hidden[kind.key], details=kind.details + hidden[kind.key])
        for kind in kinds_of(meters)
    ]


def _listed(query: ConsumptionQuery, meters: Sequence[Meter]) -> list[Meter]:
    """Return the meters that a query lists. A secondary register is listed if the query has its name."""
    matching, named = matching_meters("tag", query.tag or ["*/*"], meters), {*query.tag, *query.total}
    keys = [kind.key for kind in kinds_of(meters)]
    if query.kind not in {"", FIRST_KIND, *keys}:
        expected = ", ".join([*keys, FIRST_KIND])
        raise ApiError(404, f"kind: found {query.kind!r:.100}, expected one of {expected}", field="kind")
    return [meter for meter in matching if query.details or not meter.is_detail or meter.point.name in named]


def _of_kind(query: ConsumptionQuery, listed: Sequence[Meter]) -> list[Meter]:
    key = listed[0].kind.key if query.kind == FIRST_KIND and listed else query.kind
    return [meter for meter in listed if key in {"", meter.kind.key}]
