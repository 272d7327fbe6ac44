"""Sorts a site's meters into kinds, and decides which of them may be added."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple, get_args

import msgspec

from gateway.api.ports import Configuration, Ports
from gateway.api.request import ApiError
from gateway.config.keys.meter_key import Direction, Medium
from gateway.config.site import Site
from gateway.config.tags.virtual import is_read
from gateway.core.consumption import NEAR_NS, MeterFacts, RemovedMeter
from gateway.core.point import Point
from gateway.features.consumption.model import Kind
from gateway.pipeline.plan.meters import (
    HAND_DRIVER,
    is_plain_sum,
    meter_facts,
    meter_key,
    read_interval_ns,
    site_meters,
)
from gateway.pipeline.status.tag_inputs import TagInputs
from gateway.pipeline.translate.match import Match, check_match
from gateway.pipeline.translate.units import linear_conversion, quantity_of, standard_unit

_USUAL_UNITS: Final = {"energy": "kWh", "reactive energy": "kvarh", "apparent energy": "kVAh", "volume": "m³"}
_BILLED_UNITS: Final = frozenset({"MJ", "GJ", "gal", "ft³"})  # kept if all meters of a kind have it
_SECONDARY: Final = ("reactive energy", "apparent energy")
_DIRECTIONS: Final = {
    "import": "{}",
    "export": "{} export",
    "both": "{}, both directions",
    "generation": "{} generation",
    "charge": "{} to battery",
    "discharge": "{} from battery",
}


class _Entry(NamedTuple):
    point: Point
    facts: MeterFacts
    removed_ns: int | None


class Flat(NamedTuple):
    """The meters that have the same tenant."""

    identity: str
    name: str
    is_named: bool  # it is no device
    is_assigned: bool  # a key `flat` names it


class Meter(msgspec.Struct, frozen=True, kw_only=True):
    """A meter with its kind."""

    point: Point
    description: str
    tenant: str  # the start of `description`
    kind: Kind
    is_detail: bool  # a secondary register, which is listed only on request
    sources: tuple[str, ...]  # the tag itself, and those from which it is calculated
    overlaps: tuple[str, ...]  # the totals that include one of its sources
    removed_ns: int | None  # when it left the configuration
    flat: Flat
    # A removed meter has the defaults.
    number: str = ""  # of its tag, in the configuration
    device_number: str = ""
    ratio: float = 1  # of its current transformers, which its values include
    interval_ns: int = 0  # between two readings; 0 if it is read continuously
    is_by_hand: bool = False  # it is not connected
    is_sum: bool = False  # of other tags

    def converter(self) -> Callable[[float], float]:
        """Return the function that converts a value of the tag to the unit of its kind."""
        linear = linear_conversion(self.point.unit, self.kind.unit)
        return (
            (lambda value: value) if linear is None or linear.factor == linear.divisor else linear.of_number
        )


def site_meter_list(ports: Ports, removed: Iterable[RemovedMeter]) -> list[Meter]:
    """Like `sorted_meters`, for the active configuration."""
    compiled = ports.host(Configuration).compiled()
    return sorted_meters(compiled.site, TagInputs(compiled.virtual, compiled.windows), removed)


def matching_meters(field: str, patterns: Sequence[str], meters: Sequence[Meter]) -> list[Meter]:
    """Return the meters that the names and patterns of a parameter select. Raises `ApiError`."""
    if not patterns:
        return []
    if problems := check_match(patterns):
        raise ApiError(
            400, f"{field}: found {problems[0].found}, expected {problems[0].expected}", field=field
        )
    names, match = {meter.point.name for meter in meters}, Match(patterns)
    if unknown := [text for text in patterns if text not in names and not set(text) & set("*!")]:
        raise ApiError(404, f"{field}: found {unknown[0]:.300}, expected the name of a meter", field=field)
    return [meter for meter in meters if match.covers(meter.point.device, meter.point.tag)]


def sorted_meters(site: Site, inputs: TagInputs, removed: Iterable[RemovedMeter]) -> list[Meter]:
    """Return the configured meters and some removed ones, kind by kind."""
    configured = site_meters(site)
    entries = [_Entry(spec.point, meter_facts(site, spec, inputs.of), None) for spec in configured.values()]
    entries += [_Entry(*meter) for meter in removed if meter.point.name not in configured]
    groups: dict[tuple[str, str, str], list[_Entry]] = {}
    for entry in entries:
        facts, unit = entry.facts, entry.point.unit
        groups.setdefault((facts.medium, facts.direction, quantity_of(unit) or unit), []).append(entry)
    devices = {device.uids.device or name: name for name, device in site.devices.items()}
    hosts = {item.facts.flat: item.point.device for item in entries if item.removed_ns is not None}
    hosts = {flat: name for flat, name in hosts.items() if flat == name} | devices
    assigned = {item.facts.flat for item in entries if hosts.get(item.facts.flat) != item.point.device}
    meters: list[Meter] = []
    for group in sorted(groups, key=_rank):
        kind = _kind(*group, groups[group])
        meters += [
            Meter(
                point=entry.point,
                description=entry.facts.description,
                tenant=entry.facts.description if entry.facts.tenant is None else entry.facts.tenant,
                kind=kind,
                is_detail=_is_detail(entry),
                sources=(entry.point.name, *entry.facts.sources),
                overlaps=entry.facts.overlaps,
                removed_ns=entry.removed_ns,
                flat=Flat(
                    flat := entry.facts.flat, hosts.get(flat, flat), flat not in hosts, flat in assigned
                ),
            )
            for entry in groups[group]
        ]
    meters = [meter if meter.removed_ns is not None else _with_settings(site, meter) for meter in meters]
    titles = Counter(kind.title for kind in kinds_of(meters))
    return [meter if titles[meter.kind.title] == 1 else _with_unit_in_title(meter) for meter in meters]


def _with_settings(site: Site, meter: Meter) -> Meter:
    device, names = site.devices[meter.point.device], (name.partition("/") for name in meter.sources)
    specs = [
        site.devices[d].tags[tag] for d, _, tag in names if d in site.devices and tag in site.devices[d].tags
    ]
    key, interval_ns = meter_key(specs[0].model), max(read_interval_ns(site, spec) for spec in specs)
    read = {spec.point.name for spec in specs if is_read(spec.model)}
    multiplied = {f"{device.name}/{tag}" for tag in (device.ratio.multiplied if device.ratio else ())}
    return msgspec.structs.replace(
        meter,
        number=key.number if key else "",
        device_number=device.model.billing_keys().get("meter_number", ""),
        ratio=device.model.transformer_ratio() if read and read <= multiplied else 1,
        interval_ns=interval_ns if interval_ns > NEAR_NS else 0,
        is_by_hand=device.driver == HAND_DRIVER and len(specs) == 1,
        is_sum=len(specs) > 1 and all(map(is_plain_sum, specs)),
    )


def kinds_of(meters: Iterable[Meter]) -> list[Kind]:
    """Return the kinds of some meters."""
    return list({meter.kind.key: meter.kind for meter in meters}.values())


def double_counting(meters: Sequence[Meter]) -> str:
    """Return why meters of one kind cannot be added, or an empty string if they can."""
    counters: dict[str, str] = {}  # the selected meter that includes each tag
    names = {meter.point.name for meter in meters}
    for meter in meters:
        counters |= {source: meter.point.name for source in meter.sources if source not in names}
    counters |= {name: name for name in names}
    unmarked: dict[str, str] = {}
    for meter in meters:
        name = meter.point.name
        others = [source for source in meter.sources if source in names]
        others += [counters[total] for total in meter.overlaps if total in counters]
        if other := next((other for other in others if other != name), None):
            return f"{name} and {other} count the same flow; select only one of them"
        if not meter.kind.medium and (other := unmarked.setdefault(meter.point.device, name)) != name:
            return (
                f"{other} and {name} may be import and export, or a total and its phase; set meter on both "
                "tags to say what they count"
            )
    return ""


def _rank(group: tuple[str, str, str]) -> tuple[object, ...]:
    medium, direction, quantity = group
    media, directions = [*get_args(Medium), ""], [*get_args(Direction), ""]
    return media.index(medium), quantity in _SECONDARY, directions.index(direction), quantity


def _kind(medium: str, direction: str, quantity: str, entries: Sequence[_Entry]) -> Kind:
    units = list(dict.fromkeys([standard_unit(item.point.unit) or item.point.unit for item in entries]))
    is_kept = len(units) == 1 and units[0] in _BILLED_UNITS
    unit = units[0] if is_kept else _USUAL_UNITS.get(quantity, units[0])
    if medium in {"", "other"}:
        title = f"{'Other meters' if medium else 'Counters'} in {unit}".removesuffix(" in ")
    else:
        title = (quantity if quantity in _SECONDARY else medium).capitalize().replace("-", " ")
    details = sum(map(_is_detail, entries))
    return Kind(
        key="-".join(filter(None, [medium or "counter", direction, unit.replace("³", "3")])),
        title=_DIRECTIONS.get(direction, "{}").format(title),
        medium=medium,
        direction=direction,
        unit=unit,
        meters=len(entries) - details,
        details=details,
    )


def _with_unit_in_title(meter: Meter) -> Meter:
    title = f"{meter.kind.title} ({meter.kind.unit or 'no unit'})"
    return msgspec.structs.replace(meter, kind=msgspec.structs.replace(meter.kind, title=title))


def _is_detail(entry: _Entry) -> bool:
    return entry.facts.is_part or (bool(entry.facts.medium) and quantity_of(entry.point.unit) in _SECONDARY)
