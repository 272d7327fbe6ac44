"""The table of consumption, which the page, the CSV file and the command all show."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final, Literal, TypeAlias

import msgspec

from gateway.api.query_types import about

Period: TypeAlias = Literal["day", "month", "year"]
DecimalMark: TypeAlias = Literal["point", "comma"]
Language: TypeAlias = Literal["en", "de", "fr"]
FIRST_KIND: Final = "first"
FIRST_DATE: Final = "1972"
RANGE_MARK: Final = ".."  # between the first and the last day, in the date of a range


class ConsumptionQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The period and the meters of a table."""

    period: Annotated[Period | None, about("Default: the length of `date`, or month.")] = None
    date: Annotated[str, about("`2026`, `2026-12`, `2026-12-24` or `previous`. Default: today.")] = ""
    from_: Annotated[str, about("Instead of `date`: the first day of a range, such as `2026-07-01`.")] = (
        msgspec.field(default="", name="from")
    )
    to: Annotated[str, about("The last day of the range, which is included. Default: today.")] = ""
    tenants: Annotated[bool, about("Split a row where its tenant changes, and sort by tenant.")] = False
    moved: Annotated[bool, about("Leave out the registers that have never moved.")] = False
    tag: Annotated[list[str], about("Names or patterns of the meters. Default: all.")] = []
    kind: Annotated[str, about("The `key` of one kind of meter, or `first`. Default: all.")] = ""
    details: Annotated[bool, about("Include phases and other secondary registers.")] = False
    total: Annotated[list[str], about("Names or patterns of the meters to add up. Default: none.")] = []
    steps: Annotated[bool, about("Include the hours of a day, days of a month or months of a year.")] = False


class ConsumptionCsvQuery(ConsumptionQuery, frozen=True, kw_only=True):
    """The table and the number format of a CSV file."""

    decimal: Annotated[DecimalMark, about("With `comma`, semicolons separate the columns.")] = "point"


class SheetQuery(ConsumptionQuery, frozen=True, kw_only=True):
    """The period, the meters and the language of the sheets."""

    language: Annotated[Language | None, about("Default: that of the section `bills`.")] = None


class Span(msgspec.Struct, frozen=True):
    """A period. Times are RFC 3339 in the gateway's time zone."""

    openapi_name: ClassVar[str] = "ConsumptionSpan"

    from_: str = msgspec.field(name="from")
    to: str


class Figure(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """What was counted in one period, in the unit of its row. A total has no readings."""

    openapi_name: ClassVar[str] = "ConsumptionFigure"

    consumption: float | None = None
    state: Literal["exact", "estimate", "unknown"] = "unknown"
    reason: Annotated[str, about("Why the figure is not exact.")] = ""
    first: float | None = None
    first_time: str | None = None
    last: float | None = None
    last_time: str | None = None
    entries: Annotated[list[str], about("The entries on which the figure rests.")] = []


class Kind(msgspec.Struct, frozen=True, kw_only=True):
    """Meters that count the same medium in the same direction. Only these can be added."""

    openapi_name: ClassVar[str] = "MeterKind"

    key: str
    title: str
    medium: Annotated[str, about("Empty for inputs of `delta` that have no key `meter`.")]
    direction: str
    unit: Annotated[str, about("All figures and readings are converted to it.")]
    meters: Annotated[int, about("The number of meters, without secondary registers.")] = 0
    details: Annotated[int, about("The number of secondary registers.")] = 0


class Row(msgspec.Struct, frozen=True, kw_only=True):
    """The figures of one meter, or of a total, which has no `tag`."""

    openapi_name: ClassVar[str] = "ConsumptionRow"

    tag: str
    description: str
    tenant: Annotated[str, about("Without `tenants`, all those of the period, separated by ` / `.")] = ""
    flat: str = ""
    span: Annotated[Span | None, about("The part of the period that the row covers.")] = None
    kind: str
    unit: str
    is_in_total: bool = False
    removed: Annotated[str | None, about("When the meter left the configuration.")] = None
    current: Figure
    previous: Figure
    steps: Annotated[list[Figure], about("A figure for each of the table's steps that has begun.")] = []


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """The consumption of some meters in one period."""

    openapi_name: ClassVar[str] = "ConsumptionTable"

    period: Period | Literal["range"]
    date: str
    previous_date: str
    next_date: Annotated[str | None, about("Null while the period is in progress.")]
    time_zone: str
    span: Span
    until: Annotated[str, about("The end of the period, or the current time if it is in progress.")]
    now: Annotated[str, about("When the table was calculated.")] = ""
    step: Annotated[str, about("The length of the steps: `hour`, `day` or `month`.")] = ""
    steps: list[Span]
    kinds: Annotated[list[Kind], about("All kinds that the site has.")]
    meters: list[Row]
    totals: Annotated[list[Row], about("One for each kind that has selected meters.")]


class SheetReading(msgspec.Struct, frozen=True):
    """A reading as the meter's display shows it. The texts are empty if it is unknown."""

    value: str
    time: str
    is_by_hand: bool = False


class SheetMeter(msgspec.Struct, frozen=True):
    """One physical meter."""

    number: str
    first: SheetReading
    last: SheetReading


class SheetLine(msgspec.Struct, frozen=True):
    """A tag with the meters that it had, or a total. The amounts are empty if they are unknown."""

    medium: str
    label: str
    meters: list[SheetMeter]
    ratio: str
    consumption: str
    previous: str
    conversion: Annotated[str, about("From the unit of the readings to that of the amounts.")] = ""


class Sheet(msgspec.Struct, frozen=True, kw_only=True):
    """What one tenant is sent."""

    openapi_name: ClassVar[str] = "TenantSheet"

    tenant: str
    flat: str
    period: str
    is_billed: Annotated[bool, about("False for what seems to be no flat, such as the house connection.")]
    lines: list[SheetLine]
    totals: list[SheetLine]


class Sheets(msgspec.Struct, frozen=True):
    """The sheets of a period."""

    openapi_name: ClassVar[str] = "TenantSheets"

    language: Language
    words: dict[str, str]
    building: str
    sender: str
    issued: str
    sheets: list[Sheet]


class NewEntry(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A fact about meters that their readings cannot show. Readings are in the unit of the table."""

    openapi_name: ClassVar[str] = "NewMeterEntry"

    kind: Literal["tenant", "replaced", "same", "reading", "leave-out"]
    tag: Annotated[
        list[str], about("Names or patterns of the meters. Only one if the entry has a reading.")
    ] = []
    flat: Annotated[str | None, about("With `tenant`, instead of `tag`: the flat.")] = None
    day: Annotated[str, about("A local day, such as `2026-04-16`.")]
    tenant: Annotated[str, msgspec.Meta(max_length=100), about("With `tenant`. Empty for nobody.")] | None = (
        None
    )
    old_reading: Annotated[float | None, about("With `replaced`: the old meter's last reading.")] = None
    reading: Annotated[float | None, about("With `reading`, or the new meter's first reading.")] = None
    number: Annotated[str, msgspec.Meta(max_length=40), about("With `replaced`: the new meter's.")] | None = (
        None
    )
    time: Annotated[str | None, about("With `reading`: the local time. Default: `00:00`.")] = None
    last_day: Annotated[str | None, about("With `leave-out`. Default: `day`.")] = None
    unit: Annotated[str | None, about("Of the readings. Default: that of the table.")] = None
    confirm: Annotated[bool, about("Add the entry although it does not fit the readings.")] = False


class ReadingsFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A CSV file or workbook with the columns `meter`, `day`, `reading`, and `time`, `unit` or `note`."""

    content: bytes
    confirm: Annotated[bool, about("Add the readings although some do not fit.")] = False


class ReadingsQuery(msgspec.Struct, frozen=True):
    """A meter and a day."""

    tag: str
    day: Annotated[str, about("Default: the last day of the past year on which the reading jumped.")] = ""


class NearbyReadings(msgspec.Struct, frozen=True):
    """The times and values of a meter's readings around a day, in the unit of the table."""

    day: Annotated[str, about("Empty if none was given, and the reading has not jumped.")]
    readings: list[tuple[str, float]]


class ListedEntry(msgspec.Struct, frozen=True, kw_only=True):
    """An entry of one meter, or of a flat."""

    openapi_name: ClassVar[str] = "MeterEntry"

    id: str
    tag: str
    kind: Annotated[str, about("As in a new entry, or `description` after a changed description.")]
    day: str
    text: str
    by: Annotated[str, about("Empty if the gateway has added the entry.")]
    flat: Annotated[str, about("For the move of a flat, whose `tag` ends in `/*`.")] = ""


class EntryMeter(msgspec.Struct, frozen=True):
    """A meter that can have entries, with its current tenant."""

    tag: str
    tenant: str
    unit: str
    is_detail: bool
    flat: str = ""
    own_unit: Annotated[str, about("That of its tag.")] = ""
    ratio: Annotated[float, about("The CT ratio that its readings include.")] = 1


class EntryList(msgspec.Struct, frozen=True):
    """Entries, oldest first."""

    openapi_name: ClassVar[str] = "MeterEntryList"

    entries: list[ListedEntry]
    meters: Annotated[list[EntryMeter], about("Only in the response to `GET`.")] = []
