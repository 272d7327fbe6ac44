"""Stores the configured tags and their lineage with the journal, so that it is readable without a site."""

from __future__ import annotations

import enum
import hashlib
import logging
import math
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from datetime import tzinfo
from functools import cache, cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from gateway.config.keys.zones import load_zone
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.outlines import outline_of, outline_without_tags
from gateway.config.site import Site, TagSpec
from gateway.config.tags.device_tags import per_template, summary_of
from gateway.config.tags.virtual import VirtualTag
from gateway.core.changes.outline import DeviceOutline, Outline, Succession, TagOutline
from gateway.core.changes.past_points import NO_MOMENT, RunMoment
from gateway.core.consumption import MeterFacts, MeterInputs
from gateway.core.errors import StorageError
from gateway.core.identity import IdentityEntry, Uids
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Layout, Point
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.plan.calculated.input_origins import (
    DECODING_DIGITS,
    InputOrigins,
    Scaling,
    matching_tags,
    read_address,
    references,
    scaling_of,
)
from gateway.pipeline.plan.calculated.signatures import Signatures, digest
from gateway.pipeline.plan.changes.history_facts import corrected_units
from gateway.pipeline.plan.meters import meter_facts, site_meters
from gateway.pipeline.translate.stored_units import convert_stored, corrected_unit
from gateway.pipeline.views.history_names import HistoryNames
from gateway.pipeline.views.tag_lineage import Lineage

if TYPE_CHECKING:
    from gateway.pipeline.plan.calculated.summed_meters import MeterFinder
    from gateway.pipeline.plan.compiled import CompiledSite
    from gateway.pipeline.status.entry_book import EntryBook

_log = logging.getLogger("gateway.history")

FILE: Final = "history-tags"  # in the journal directory
_NO_TAGS: Final = DeviceOutline("", "", "", {})
_decode_tags: Final = msgspec.json.Decoder(dict[str, TagOutline]).decode


class _Device(NamedTuple):
    """A stored device. Its tags remain JSON, so that unchanged ones are quick to compare and to copy."""

    uid: str
    place: tuple[str | None, str]  # its link's address and its station: another host may be another meter
    tags: bytes
    scalings: bytes  # empty if the device is not in the configuration


class _Change(enum.IntEnum):
    """The largest change in how a tag is read. A higher value may include the lower ones."""

    LINK = 1  # the link's address
    ADDRESS = 2  # the station, or the tag's address
    SCALING = 3


def scalings_of(specs: Mapping[str, TagSpec]) -> dict[str, Scaling]:
    """Return the scalings of the tags that are read from a device."""
    return {
        name: scaling_of(spec.model) for name, spec in specs.items() if not isinstance(spec.model, VirtualTag)
    }


def _redefined_tags(
    old: Mapping[str, _Device], new: Mapping[str, _Device], lineage: Lineage, *, digits: int | None
) -> Iterator[tuple[str, _Change]]:
    """Yield the identity of each tag with another origin, and what differs.

    Recorded units are converted.
    `digits` is how much of `Scaling.decoding` was stored in `old`, or None for all of it.
    """
    by_identity = {device.uid or name: device for name, device in old.items()}
    tags, scalings = cache(_decode_tags), cache(msgspec.json.Decoder(dict[str, Scaling]).decode)
    for device, after in new.items():
        before = by_identity.get(after.uid or device, after)
        if before == after or not (before.scalings and after.scalings):
            continue
        names = {tag.uid or name: name for name, tag in tags(before.tags).items()}
        old_scalings, new_scalings = scalings(before.scalings), scalings(after.scalings)
        for name, tag in tags(after.tags).items():
            if (old_name := names.get(tag.uid or name)) is None:
                continue
            old_tag, identity = tags(before.tags)[old_name], f"{after.uid or device}/{tag.uid or name}"
            old_unit = old_tag.unit
            if old_unit != tag.unit:
                old_unit = corrected_unit(old_unit, lineage.corrected_units.get(identity))
            ratio = 1.0 if old_unit == tag.unit else convert_stored(1.0, old_unit, tag.unit)
            if ratio is None:  # the history keeps such units in separate series
                continue
            scaling = new_scalings.get(name, Scaling())
            scaling = scaling._replace(decoding=scaling.decoding[:digits])
            if not _is_equivalent(old_scalings.get(old_name, Scaling()), scaling, ratio):
                yield identity, _Change.SCALING
            elif before.place[1] != after.place[1] or not _as_read(old_tag).is_at(_as_read(tag)):
                yield identity, _Change.ADDRESS
            elif before.place != after.place:
                yield identity, _Change.LINK


def _as_read(tag: TagOutline) -> TagOutline:
    return msgspec.structs.replace(tag, address=read_address(tag.address))


def _is_equivalent(old: Scaling, new: Scaling, unit_ratio: float) -> bool:
    return (
        old.decoding == new.decoding
        and math.isclose(old.factor * unit_ratio, new.factor)
        and math.isclose(old.offset * unit_ratio, new.offset)
    )


class Calculations:
    """The calculated tags of a configuration and their inputs, by identity."""

    def __init__(self, site: Site) -> None:
        self.digests: Final[dict[str, str]] = {}  # of each calculation, and its inputs with their units
        self.origins: Final[dict[str, str]] = {}
        self._dependents: Final[dict[str, list[str]]] = {}
        self._points: Final = FieldPoints(site)
        corrections = corrected_units(site).items()
        self.corrected_units: Final = {self._points.identity(name): units for name, units in corrections}
        signatures, units_of = Signatures(self._points), cache(self._units_of)
        origins = InputOrigins(self._points)
        for device, spec in site.devices.items():
            for tag, model, texts in summary_of(spec.tags, _calculated):
                identity = self._points.identity(f"{device}/{tag}")
                patterns = {text if "/" in text else f"{device}/{text}" for text in texts}
                inputs = sorted({item for pattern in patterns for item in units_of(pattern)})
                formula = "".join(signatures.of(model.expr, device).by_identity.split())
                self.digests[identity] = digest(f"{formula} {model.convert} {inputs}")
                self.origins[identity] = digest(origins.of(f"{device}/{tag}"))
                for source, _ in inputs:
                    self._dependents.setdefault(source, []).append(identity)

    def redefined(self, old: _Tags, others: Iterable[str]) -> list[str]:
        """Return the redefined tags: `others`, those with another calculation, and their dependents."""
        before, after = (
            (old.calculations, self.digests) if old.origins is None else (old.origins, self.origins)
        )
        found = {*others, *(tag for tag, new in after.items() if before.get(tag, new) != new)}
        # Origins cover the tags that are read. A new unit alone changes nothing that is calculated from one.
        return sorted(found | self._with_dependents(found if old.origins is None else found & after.keys()))

    def changed_up_to(self, most: _Change, old: _Tags, changes: Mapping[str, _Change]) -> set[str]:
        """Return the tags with no greater change than `most`, and those calculated from no others."""
        edited = {tag for tag, new in self.digests.items() if old.calculations.get(tag, new) != new}
        edited |= {tag for tag, change in changes.items() if change > most}
        return self._with_dependents(changes) - self._with_dependents(edited)

    def _with_dependents(self, tags: Iterable[str]) -> set[str]:
        result, pending = set(tags), list(tags)
        while pending:
            dependents = set(self._dependents.get(pending.pop(), ())) - result
            result |= dependents
            pending += dependents
        return result

    def meters(self, site: Site, terms_of: Callable[[str], MeterInputs]) -> dict[str, MeterFacts]:
        """Return the facts of the meters, with identities instead of names."""
        points = self._points

        def inputs_of(name: str) -> list[str]:
            spec, device = points.tag(name), name.partition("/")[0]
            texts = references(spec.model.expr) if spec and isinstance(spec.model, VirtualTag) else ()
            patterns = [text if "/" in text else f"{device}/{text}" for text in texts]
            return [tag for pattern in patterns for tag in matching_tags(points, pattern) if points.tag(tag)]

        def identities(names: Iterable[str]) -> tuple[str, ...]:
            return tuple([points.identity(name) for name in names if points.tag(name)])

        meters = {}
        for name, spec in site_meters(site).items():
            facts = meter_facts(site, spec, inputs_of)
            meters[points.identity(name)] = msgspec.structs.replace(
                facts,
                sources=identities(facts.sources),
                overlaps=identities(facts.overlaps),
                inputs=terms_of(name).renamed(points.identity) if facts.sources else None,
            )
        return meters

    def _units_of(self, pattern: str) -> list[tuple[str, str]]:
        """Return the identity and unit of each tag that matches a name or pattern."""
        points, names = self._points, matching_tags(self._points, pattern)
        return [(points.identity(name), spec.point.unit) for name in names if (spec := points.tag(name))]


def _calculated(specs: Mapping[str, TagSpec]) -> list[tuple[str, VirtualTag, tuple[str, ...]]]:
    return [
        (name, spec.model, references(spec.model.expr))
        for name, spec in specs.items()
        if isinstance(spec.model, VirtualTag)
    ]


class _Tags(msgspec.Struct, frozen=True):
    """An outline in which the tags of a template occur once."""

    links: tuple[IdentityEntry, ...] = ()
    templates: list[msgspec.Raw] = []  # `TagOutline` by name
    devices: dict[str, tuple[str, str, str, int]] = {}  # uid, link, station and template
    scalings: dict[int, msgspec.Raw] = {}  # `Scaling` by name, for each template
    calculations: dict[str, str] = {}  # see `Calculations.digests`; releases up to 0.3.0 compare these
    origins: dict[str, str] | None = None  # of the calculated tags; None if such a release stored the file
    meters: dict[str, MeterFacts] = {}  # by identity

    def encoded_devices(self) -> dict[str, _Device]:
        peers = {link.name: link.address for link in self.links}
        encoded = [(bytes(tags), bytes(self.scalings.get(n, b""))) for n, tags in enumerate(self.templates)]
        return {
            name: _Device(uid, (peers.get(link), station), *encoded[template])
            for name, (uid, link, station, template) in self.devices.items()
        }

    def outline(self, without_tags: Container[str] = ()) -> Outline:
        tags = cache(lambda template: _decode_tags(self.templates[template]))
        devices = {
            name: DeviceOutline(uid, link, station, {} if name in without_tags else tags(template))
            for name, (uid, link, station, template) in self.devices.items()
        }
        return Outline(links=self.links, devices=devices)


def _lineage_after(
    lineage: Lineage, old: _Tags, new: _Tags, calculated: Calculations, now_ns: int
) -> Lineage:
    before, after = old.encoded_devices(), new.encoded_devices()
    pairs = Succession(old.outline(without_tags=before), new.outline(without_tags=after)).devices
    same = {name for name, now in pairs.items() if name == now and before[name] == after[name]}
    lineage = lineage.after(Succession(old.outline(same), new.outline(same)), now_ns).with_meters(
        lineage.meters | old.meters
    )
    lineage = lineage.with_corrected_units(calculated.corrected_units)
    digits = DECODING_DIGITS if old.origins is None else None
    changes = dict(_redefined_tags(before, after, lineage, digits=digits))
    redefined = calculated.redefined(old, changes)
    moved = calculated.changed_up_to(_Change.LINK, old, changes)
    readdressed = calculated.changed_up_to(_Change.ADDRESS, old, changes)
    return lineage.with_redefined(
        redefined,
        now_ns,
        moved=[tag for tag in redefined if tag in moved],
        rescaled=[tag for tag in redefined if tag not in readdressed],
    )


class _Stored(msgspec.Struct, frozen=True, kw_only=True):
    version: int = 1
    digest: str = ""  # of the configuration that `tags` describes
    tags: msgspec.Raw = msgspec.Raw(b"{}")  # `_Tags`, decoded only after a change
    lineage: Lineage = Lineage()

    def decoded_tags(self) -> _Tags:
        return msgspec.json.decode(self.tags, type=_Tags)


class ConfiguredTags:
    """A snapshot of a configuration's layouts, which another thread can use."""

    def __init__(self, site: Site, layouts: Iterable[Layout], compiled: CompiledSite | None = None) -> None:
        """Without `compiled`, calculated meters are not checked against their inputs."""
        self._compiled: Final = compiled
        self._site: Final = site
        self._uids: Final[dict[str, Uids]] = {}
        self._points: Final[dict[str, list[Sequence[Point]]]] = {}
        self._shared: Final[dict[tuple[int, ...], dict[str, TagOutline]]] = {}
        for layout in layouts:
            if layout.uids or not layout.is_inner:
                self._uids[layout.device] = layout.uids
                self._points.setdefault(layout.device, []).append(layout.declared_points)

    @cached_property
    def zone(self) -> tzinfo:
        """The site's time zone."""
        return load_zone(self._site.time_zone)

    def names(self, lineage: Lineage) -> HistoryNames:
        """Return the names for history queries."""
        return HistoryNames(self._uids, cache(self._shared_tags), lineage, cache(self._meter_inputs))

    def _meter_inputs(self, name: str) -> MeterInputs:
        return MeterInputs() if self._finder is None else self._finder.inputs_of(name)

    @cached_property
    def _finder(self) -> MeterFinder | None:
        if (compiled := self._compiled) is None or not compiled.virtual.points:
            return None
        from gateway.pipeline.plan.calculated.summed_meters import MeterFinder

        layouts = LayoutIndex(compiled.layouts)
        return MeterFinder(compiled.virtual, layouts, identity=str, origin=lambda _: "")

    @cached_property
    def digest(self) -> str:
        """A text that changes with `stored_form`, and is much quicker to compute."""
        digest, seen = hashlib.sha256(self._site.version.encode()), set[tuple[int, ...]]()
        for device, uids in self._uids.items():
            key = self._template_of(device)
            tags = None if key in seen else (self._points[device], uids.tags)
            digest.update(msgspec.msgpack.encode((device, uids.device, tags)))
            seen.add(key)
        for spec in self._site.devices.values():  # an upgrade can rescale these without an edit
            digest.update("".join(spec.ratio.respelled if spec.ratio else ()).encode())
        return digest.hexdigest()

    def stored_form(self, old: _Tags, source: ConfiguredTags | None) -> tuple[_Tags, Calculations]:
        """Return all tags with their addresses, including those that drivers add, and the calculations.

        Unchanged devices are copied from `old`, the stored form of `source`.
        """
        encoded = {
            name: (device.tags, device.scalings)
            for name, device in old.encoded_devices().items()
            if source is not None
            and old.origins is not None
            and source.inputs_of(name) == self.inputs_of(name)
        }
        changed = outline_of(self._site, self._uids.keys() - encoded.keys())
        devices = outline_without_tags(self._site).devices | changed.devices
        calculations = Calculations(self._site)
        stored = _Tags(
            changed.links,
            calculations=calculations.digests,
            origins=calculations.origins,
            meters=calculations.meters(self._site, self._meter_inputs),
        )
        firsts, numbers = dict[tuple[int, ...], str](), dict[tuple[bytes, bytes], int]()
        for name, uids in self._uids.items():
            device, spec = devices.get(name, _NO_TAGS), self._site.devices.get(name)
            first = firsts.setdefault((*self._template_of(name), id(device.tags)), name)
            if first not in encoded:
                scalings = msgspec.json.encode(per_template(spec.tags, scalings_of)) if spec else b""
                encoded[first] = msgspec.json.encode(self._tags(name, device.tags)), scalings
            number = numbers.setdefault(encoded[first], len(numbers))
            stored.devices[name] = uids.device, device.link, device.station, number
        stored.templates.extend(msgspec.Raw(tags) for tags, _ in numbers)
        stored.scalings.update((n, msgspec.Raw(scalings)) for (_, scalings), n in numbers.items() if scalings)
        return stored, calculations

    def inputs_of(self, device: str) -> object:
        """Return everything that a device's stored tags depend on. A reload keeps unchanged `spec.tags`."""
        spec = self._site.devices.get(device)
        return spec and (id(spec.tags), spec.found), self._uids.get(device), self._points.get(device)

    def _template_of(self, device: str) -> tuple[int, ...]:
        return (id(self._uids[device].tags), *map(id, self._points[device]))

    def _shared_tags(self, device: str) -> dict[str, TagOutline]:
        key = self._template_of(device)
        if key not in self._shared:
            self._shared[key] = self._tags(device, {})
        return self._shared[key]

    def _tags(self, device: str, addressed: Mapping[str, TagOutline]) -> dict[str, TagOutline]:
        uids, tags = self._uids[device].tags, {}
        for points in self._points[device]:
            for point in points:
                known = addressed.get(point.tag)
                address, path = ("", "") if known is None else (known.address, known.path)
                tags[point.tag] = TagOutline(
                    uids.get(point.tag, ""), address, point.type, point.unit, point.writable, path
                )
        return tags


class RecordedTags:
    """The file with the tags. Every method blocks."""

    def __init__(self, filesystem: FileSystem, journal: Path) -> None:
        self._file: Final = StateFile(
            AtomicFile(filesystem, journal / FILE),
            as_json(_Stored),
            consequence="a restart may misdate the renames and changed units in the history",
        )
        self._previous: ConfiguredTags | None = None

    def names(self) -> HistoryNames | None:
        """Return the names of the last active configuration, if they are stored. Raises `StorageError`."""
        stored = self._file.load() or _Stored()
        if not stored.digest:
            return None
        tags = stored.decoded_tags()
        devices = tags.outline().devices
        uids = {
            name: Uids(device.uid, {tag: item.uid for tag, item in device.tags.items() if item.uid})
            for name, device in devices.items()
        }
        return HistoryNames(uids, lambda name: devices[name].tags, stored.lineage, meters=tags.meters)

    def update(
        self,
        tags: ConfiguredTags,
        now_ns: int,
        *,
        may_create: bool,
        entries: EntryBook | None = None,
        moment: RunMoment = NO_MOMENT,
    ) -> Lineage:
        """Record the active configuration, and return the lineage. Disk errors are logged.

        The descriptions of meters that have changed are noted in `entries`. `moment` is `now_ns` in the
        journal's own terms.
        """
        try:
            stored = self._file.load() or _Stored()
        except StorageError as error:
            _log.warning("cannot read the earlier names of recorded tags", extra={"reason": str(error)})
            stored, may_create = _Stored(), True
        previous, self._previous = self._previous, tags
        if (may_create or stored.digest) and tags.digest != stored.digest:
            old, lineage = stored.decoded_tags(), stored.lineage
            source = previous if previous and previous.digest == stored.digest else None
            new, calculations = tags.stored_form(old, source)
            encoded = msgspec.Raw(msgspec.json.encode(new))
            if stored.digest and encoded != stored.tags:
                lineage = _lineage_after(lineage, old, new, calculations, now_ns)
                lineage = lineage.with_moment(now_ns, moment).with_former_inputs(
                    old.meters, new.meters, now_ns
                )
            if entries is not None:
                try:
                    entries.note_descriptions(
                        stored.lineage.meters | old.meters, new.meters, now_ns, tags.zone
                    )
                except StorageError as error:
                    _log.error("cannot keep the former descriptions of meters", extra={"reason": str(error)})
            lineage = lineage.with_corrected_units(calculations.corrected_units)
            stored = _Stored(digest=tags.digest, tags=encoded, lineage=lineage)
            self._file.save(stored)
        return stored.lineage
