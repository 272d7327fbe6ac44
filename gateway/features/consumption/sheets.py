"""The sheets that are sent to tenants. They have no internal names or reasons, and name no other tenant."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from decimal import Decimal

from msgspec.structs import replace

from gateway.core.clock import NS_PER_S
from gateway.core.meter_entries import DatedEntry
from gateway.features.consumption.building import Building
from gateway.features.consumption.meters import Meter
from gateway.features.consumption.model import Figure, Row, Sheet, SheetLine, SheetMeter, SheetReading, Table
from gateway.features.consumption.periods import LocalPeriod, local_time
from gateway.features.consumption.texts import entry_text, group_digits, reading_text
from gateway.features.consumption.totals import DECIMALS, REMOVED, total_row
from gateway.pipeline.journal.queries.entered_readings import is_of_old_meter


class SheetWriter:
    """Formats the rows of a table by tenant in one language."""

    def __init__(
        self,
        building: Building,
        words: Mapping[str, str],
        numbers: Mapping[str, tuple[str, str]],
        rescaled_ns: Mapping[str, int],
    ) -> None:
        """`numbers` has the serial number of some devices at the start and at the end of the period.

        `rescaled_ns` has the time since which each tag has had its current scaling and CT ratio.
        """
        self._rescaled_ns = rescaled_ns
        self._building, self._words, self._numbers = building, words, numbers
        self._meters = {meter.point.name: meter for meter in building.meters}
        self._devices: dict[str, list[Meter]] = {}  # their meters of a real medium
        for meter in building.meters:
            if meter.kind.medium not in {"", "other"} and not meter.is_detail:
                self._devices.setdefault(meter.point.device, []).append(meter)

    def sheets(self, table: Table, previous: LocalPeriod) -> list[Sheet]:
        """Return a sheet for each tenant of each flat. Devices without a flat share that of their tenant."""
        groups: dict[tuple[str, str], list[Row]] = {}
        for row in (_comparable(row, previous) for row in table.meters):
            meter = self._meters[row.tag]
            # Beside a real medium, another counter is a detail, such as the heating water of a heat meter.
            if meter.kind.medium not in {"", "other"} or meter.point.device not in self._devices:
                groups.setdefault((row.tenant, meter.flat.name * meter.flat.is_named), []).append(row)
        assigned = {
            name
            for name, meter in self._meters.items()
            if meter.flat.is_assigned
            or any(stay.entry and stay.entry.kind == "tenant" for stay in self._building.tenancies[name])
        }
        has_flats = any(meter.flat.is_assigned for meter in self._meters.values())
        return [
            Sheet(
                tenant=tenant,
                flat=flat,
                period=self._span(rows),
                is_billed=bool(tenant)
                and any(self._is_consumer(row) and (row.tag in assigned or not has_flats) for row in rows),
                lines=[self._line(row) for row in rows],
                totals=self._totals(rows),
            )
            for (tenant, flat), rows in groups.items()
        ]

    def date(self, time: str) -> str:
        """Format the day of a time."""
        text = self._words["date"]
        for name, part in zip(("{year}", "{month}", "{day}"), time[:10].split("-"), strict=True):
            text = text.replace(name, part)
        return text

    def _is_consumer(self, row: Row) -> bool:
        meter = self._meters[row.tag]
        return meter.flat.is_assigned or meter.kind.direction in {"", "import", "both"}

    def _span(self, rows: Sequence[Row]) -> str:
        start, end = (
            min(row.span.from_ for row in rows if row.span),
            max(row.span.to for row in rows if row.span),
        )
        last = max(start, (datetime.fromisoformat(end) - timedelta(seconds=1)).isoformat())
        return f"{self.date(start)} \N{EN DASH} {self.date(last)}"

    def _title(self, meter: Meter) -> str:
        medium, direction = self._words[meter.kind.medium or "other"], self._words.get(meter.kind.direction)
        return f"{medium}, {direction}" if direction else medium

    def _amount(self, figure: Figure, unit: str) -> str:
        if figure.consumption is None:
            return ""
        text = reading_text(figure.consumption, unit).replace(".", self._words["decimal-mark"])
        return f"{'≈ ' if figure.state == 'estimate' else ''}{text} {unit}".strip()

    def _totals(self, rows: Sequence[Row]) -> list[SheetLine]:
        totals = []
        for kind in dict.fromkeys(row.kind for row in rows):
            same = [row for row in rows if row.kind == kind]
            meters = [self._meters[row.tag] for row in same]
            total, is_complete = total_row(meters, same), all(row.previous.first_time for row in same)
            if len(same) > 1 and total.current.consumption is not None:
                has_all = all(row.current.first_time or row.current.reason == REMOVED for row in same)
                amounts = (
                    self._amount(total.current if has_all else Figure(), total.unit),
                    self._amount(total.previous if is_complete else Figure(), total.unit),
                )
                totals.append(SheetLine(self._title(meters[0]), "", [], "", *amounts))
        return totals

    def _line(self, row: Row) -> SheetLine:
        meter, figure = self._meters[row.tag], row.current
        entries = self._building.entries.get(row.tag, ())
        used = [item for item in entries if entry_text(item.entry) in figure.entries]
        by_hand = {f"{e.entry.day}T{e.entry.time or '00:00'}" for e in used if e.kind == "reading"}
        per_display = meter.converter()(meter.ratio)

        def reading(value: float | None, time: str | None, at_ns: int | None = None) -> SheetReading:
            if value is None or time is None:
                return SheetReading("", "")
            digits = f"{Decimal(f'{value / per_display:.{7 if meter.ratio != 1 else 12}g}').normalize():f}"
            text = group_digits(digits).replace(".", self._words["decimal-mark"])
            is_by_hand = time[:16] in by_hand
            clock = "" if is_by_hand and time[11:16] == "00:00" else time[11:16]
            # Earlier ratios are not stored, so what the display showed at their time is unknown.
            is_known = (at_ns or _time_ns(time)) >= self._rescaled_ns[row.tag]
            shown = f"{text} {meter.point.unit}".strip() if is_known else ""
            return SheetReading(shown, f"{self.date(time)} {clock}".strip(), is_by_hand)

        convert, zone = meter.converter(), self._building.zone
        replacements = [
            item._replace(old_reading=convert(item.old_reading), reading=convert(item.reading))
            for item in entries
            if item.kind == "replaced"
        ]
        undated: dict[tuple[float | None, str | None], SheetReading] = {  # their time of day is unknown
            (round(value, DECIMALS), local_time(at_ns, zone)): reading(value, item.entry.day, at_ns)
            for item in replacements
            for value, at_ns in ((item.old_reading, item.start_ns), (item.reading, item.end_ns - 1))
        }
        since = row.span.from_ if row.span else local_time(self._building.now_ns, zone)
        ends = (figure.first, figure.first_time), (figure.last, figure.last_time)
        first, last = (undated.get(end) or reading(*end) for end in ends)
        count, until = (_replaced_before(replacements, value, time or since) for value, time in ends)
        lines, used_ids = [], {item.id for item in used}
        for index, item in enumerate(replacements[count:until], start=count):
            if item.id in used_ids:
                old = reading(item.old_reading, item.entry.day, item.start_ns)
                lines.append(SheetMeter(self._number(meter, replacements, index), first, old))
                first, count = reading(item.reading, item.entry.day, item.end_ns - 1), index + 1
        lines.append(SheetMeter(self._number(meter, replacements, count), first, last))
        # A meter of which the figure has a single reading was not in use during it.
        lines = [line for line in lines if line.first != line.last] or lines[-1:]
        label = row.description.removeprefix(row.tenant).removeprefix(", ")
        has_ratio = meter.ratio != 1 and any(line.first.value or line.last.value for line in lines)
        ratio = f"{meter.ratio:g}".replace(".", self._words["decimal-mark"]) if has_ratio else ""
        amounts = self._amount(figure, row.unit), self._amount(row.previous, row.unit)
        return SheetLine(self._title(meter), label, lines, ratio, *amounts, self._conversion(meter))

    def _conversion(self, meter: Meter) -> str:
        if (factor := meter.converter()(1)) == 1:
            return ""
        text = group_digits(f"{Decimal(f'{factor:.7g}'):f}").replace(".", self._words["decimal-mark"])
        return f"1 {meter.point.unit} = {text} {meter.kind.unit}"

    def _number(self, meter: Meter, replacements: Sequence[DatedEntry], count: int) -> str:
        """Return the number of the meter after `count` replacements, or nothing if it is not known."""
        if count and replacements[count - 1].entry.number:
            return replacements[count - 1].entry.number
        later = {item.entry.number for item in replacements[count:]}
        first, last = self._numbers.get(meter.point.device, ("", ""))
        # A pulse module has several meters. One meter can count heat and cooling.
        kinds = [item.kind for item in self._devices.get(meter.point.device, ())]
        media = {kind.medium.replace("cooling", "heat") for kind in kinds}
        is_one = len(media) <= 1 and len({kind.key for kind in kinds}) == len(kinds)
        stated = "" if count else meter.number or meter.device_number * is_one
        number = stated or (first if later else last) * is_one
        return "" if number in later else number


def _replaced_before(replacements: Sequence[DatedEntry], value: float | None, time: str) -> int:
    """Return how many replacements precede a reading, which tells the meter that it is from."""
    return sum(not is_of_old_meter(_time_ns(time), value or 0, item) for item in replacements)


def _time_ns(time: str) -> int:
    return int(datetime.fromisoformat(time).timestamp()) * NS_PER_S


def _comparable(row: Row, previous: LocalPeriod) -> Row:
    """Return a row without a previous figure that lacks more than a tenth of its period."""
    latest = local_time(previous.start_ns + (previous.end_ns - previous.start_ns) // 10, previous.zone)
    return row if (row.previous.first_time or latest) < latest else replace(row, previous=Figure())
