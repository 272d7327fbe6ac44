"""Validates devices with the driver's models, and builds their specs."""

from __future__ import annotations

import re
from collections import abc
from collections.abc import Iterable, Iterator
from collections.abc import Mapping as MappingOf
from functools import cache, partial
from typing import Any, Final

from gateway.config.faults import Collector, ErrorEntry, UnknownKeyEntry, validate
from gateway.config.kinds import Kinds
from gateway.config.mapfiles.maps import Maps
from gateway.config.model import uid_of
from gateway.config.models import Device
from gateway.config.parsing.device_texts import LazyMapping
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.tree import (
    FilePosition,
    Key,
    Mapping,
    Node,
    merge_nodes,
    to_python,
    without,
)
from gateway.config.resolve import ct_ratio
from gateway.config.resolve.device_cache import DeviceCache
from gateway.config.resolve.device_patterns import DevicePatterns
from gateway.config.resolve.discovered_tags import DiscoveredTags
from gateway.config.resolve.links import DeviceLink, Links, has_file_fields, resolve_file_paths
from gateway.config.resolve.portable_maps import portable_map
from gateway.config.resolve.tag_builder import WITHOUT_LINK, TagBuilder
from gateway.config.resolve.templates import Templates, apply_defaults, as_mapping, with_defaults
from gateway.config.site import DeviceSpec, RatioTags, ScanClass, TagSpec
from gateway.config.tag_overrides import drop_obsolete_keys
from gateway.config.tags.device_tags import OwnTags, summary_of
from gateway.config.tags.tag_tables import TagTable
from gateway.config.tags.virtual import VirtualDevice, as_virtual
from gateway.config.values import expected_name, is_name
from gateway.core.identity import NO_UIDS, Uids

_SCAN_GUESSES: Final = frozenset(
    {"interval", "poll", "poll_interval", "scan_interval", "period", "rate", "every"}
)
MERGED_KEYS: Final = ("use", "defaults", "tags")


class Devices:
    """Builds device specs from the `devices` section.

    `effective` is the section with all templates merged in.
    """

    def __init__(
        self,
        *,
        root: Mapping,
        kinds: Kinds,
        links: Links,
        scans: dict[str, ScanClass],
        maps: Maps,
        attributes: MappingOf[str, str],
        time_zone: str | None,
        errors: Collector,
        known: DeviceCache,
        discovered: DiscoveredTags,
        patterns: DevicePatterns,
        ratios: abc.Mapping[str, bool],
    ) -> None:
        """`attributes` and `time_zone` are those of the site. Durations in tags are added to `scans`.

        `ratios` says for some tags with an unusually spelt unit whether the CT ratio multiplies them.
        """
        self._ratios = ratios
        self._time_zone = time_zone
        self._site_attributes = attributes
        self._known = known
        self._discovered = discovered
        self._patterns = patterns
        self._kinds = kinds
        self._links = links
        self._scans = scans
        self._maps = maps
        self._portable: Final = cache(partial(portable_map, self._maps, kinds))
        self._errors = errors
        self._section = as_mapping(root.items.get("devices"))
        # devices whose tags were reused from the previous configuration
        self._reused_devices: set[Key] = set()
        self._has_all_tags = True
        self.specs: dict[str, DeviceSpec] = {}
        self.pattern_specs: dict[str, DeviceSpec] = {}
        self.effective = Mapping(self._section.place)
        self._templates = Templates(root, maps, errors, known)
        self._tags = TagBuilder(kinds, scans, self._templates, errors)

    def build(self) -> dict[str, DeviceSpec]:
        """Return the specs of all valid devices. Errors in the others go to the collector."""
        for name, node in self._section.items.items():
            position = self._section.places[name]
            if not is_name(name):
                self._errors.add(
                    (position, f"{format_value(name)} as the name of a device", expected_name(name))
                )
            elif not isinstance(node, Mapping):
                self._errors.add((node.place, format_value(to_python(node)), "a mapping: link, unit, tags …"))
            else:
                self._device(str(name), position, node)
        self._warn_duplicate_units()
        self._scans.update(sorted(self._tags.intervals.items()))
        for template, node in self._errors.templates.items():
            if template not in self._templates.used:
                self._errors.warn(
                    (
                        node.place,
                        f"template {template}, which no device uses",
                        "a device that references it with use:",
                    )
                )
        return self.specs

    @property
    def is_complete(self) -> bool:
        """Whether every declared device and tag was built, in which case a pattern that matches nothing is an
        error.
        """
        has_all_tags = self._has_all_tags and self._templates.are_arrays_valid
        return has_all_tags and len(self.specs) + len(self.pattern_specs) == len(self._section.items)

    def declared_tags(self, names: Iterable[str]) -> Iterator[str]:
        """Yield `device/tag` for each tag that the files declare for the named devices."""
        for name in names:
            tags = as_mapping(as_mapping(self.effective.items[name]).items.get("tags"))
            yield from (f"{name}/{tag}" for tag in tags.items)

    def is_declared(self, pattern: str) -> bool:
        """Return whether the files declare a tag, valid or not, that matches a `device/tag` pattern with `*`
        wildcards.
        """
        regex = re.compile("[^/]*".join(map(re.escape, pattern.split("*"))))
        return any(
            regex.fullmatch(f"{device}/{tag}")
            for device, node in self.effective.items.items()
            for tag in as_mapping(as_mapping(node).items.get("tags")).items
        )

    def attribute_names(self) -> set[str]:
        """Return the names of all user-defined attributes (placeholders), including
        those of invalid devices.
        """
        links = self._links.section.items if isinstance(self._links.section, Mapping) else {}
        nodes = [*links.values(), *self.effective.items.values()]
        names = set(self._site_attributes)
        seen = set[int]()  # ids of tag mappings already visited; devices can share those of a template
        for device, node in self.effective.items.items():
            spec = self.specs.get(str(device))
            if spec is not None and device in self._tags.table_devices:
                written = as_mapping(self._section.items[device])
                nodes += _tag_of_each_shape(written.items["tags"], as_mapping(written.items.get("defaults")))
                continue
            if spec is not None and device in self._reused_devices:
                names.update(summary_of(spec.tags, _attribute_names))
                continue
            tags = as_mapping(as_mapping(node).items.get("tags")).items
            if tags and id(tags) not in seen:
                nodes += tags.values()
                seen.add(id(tags))
        for node in nodes:
            if isinstance(node, Mapping) and "attributes" in node.items:
                attributes = as_mapping(node.items["attributes"]).items
                names.update(key for key in attributes if isinstance(key, str))
        return names

    def _warn_duplicate_units(self) -> None:
        """Warn about devices with the same unit number on the same link, which is allowed but probably a
        mistake.
        """
        seen: dict[tuple[str, str], str] = {}
        for spec in self.specs.values():
            station = spec.model.station()
            first = seen.setdefault((spec.link, station), spec.name)
            if station and first != spec.name:
                problem = (
                    f"duplicate {spec.model.describe_station()} on link {spec.link} in device {spec.name}"
                )
                position = self._section.places[spec.name]
                self._errors.warn((position, problem, f"one device for each (first: device {first})"))

    def _device(self, name: str, position: FilePosition, node: Mapping) -> None:
        template = self._templates.used_by(node)
        settings = without(node, *MERGED_KEYS)
        if template is not None:
            settings = merge_nodes(without(self._errors.templates[template], *MERGED_KEYS), settings)
        previous = self._known.find(name, node, template)
        tags: Mapping = LazyMapping(node.place, partial(self._templates.merged_tags, node, template))
        table = node.items.get("tags") if template is None else None
        if previous is None:
            if isinstance(table, TagTable):
                tags = LazyMapping(
                    table.place, partial(with_defaults, self._templates.part(node, "defaults"), table)
                )
            else:
                tags = self._templates.merged_tags(node, template)
            self._known.record(name, node)
        effective = without(settings)
        effective.put("tags", node.places.get("tags", position), tags)
        self.effective.put(name, position, effective)

        link = self._link_of(name, position, settings, tags, previous)
        if link is None or (link.driver and link.driver not in self._kinds.drivers):
            return
        if (
            template is not None
            and (mismatch := self._maps.driver_mismatch(template, link.driver)) is not None
        ):
            if (portable := self._portable(template, link.driver)) is None:
                self._errors.add((node.items["use"].place, *mismatch), device=name)
                return
            settings, tags = portable.adapt(settings), portable.adapt_tags(tags)
            effective.items["tags"] = tags
            self.effective.put(name, position, portable.adapt(effective))
        if template and link.driver and (find := self._kinds.drivers[link.driver].tag.find_obsolete_keys):
            drop_obsolete_keys(tags, node, self._templates.tags[template], find)
        model_type = self._kinds.drivers[link.driver].device if link.driver else VirtualDevice
        model, errors = validate(model_type, settings, to_python(settings), position)
        for error in errors:
            self._errors.add(self._add_link_key_hint(error, link.driver, settings), device=name)
        if previous is not None and previous.driver == link.driver:
            specs, ratio = previous.tags, previous.ratio
            self._reused_devices.add(name)
            intervals = tuple(scan for scan in previous.intervals if scan.name not in self._scans)
            self._tags.intervals.update((scan.name, scan) for scan in intervals)
        else:
            ratio = None
            if model is not None and model.transformer_ratio() != 1:
                table, (tags, ratio) = None, self._with_ratio(name, position, settings, model, tags)
            specs = self._tags.specs_of_table(name, link.driver, node, table)
            if not specs:
                specs = self._tags.specs_of_tags(name, link.driver, tags, template)
                self._has_all_tags &= len(specs) == len(tags.items)
            specs = OwnTags(specs) if isinstance(specs, dict) else specs
            self._warn_missing_tags(name, position, is_empty=not specs and not tags.items)
            used = summary_of(specs, scan_names) if self._tags.intervals else ()
            intervals = tuple(
                self._tags.intervals[scan] for scan in sorted(used) if scan in self._tags.intervals
            )
        if model is None or errors or not link.is_sound:
            return
        if has_file_fields(model_type):
            model = resolve_file_paths(model, settings, position, self._errors)
        (self.pattern_specs if name in self._patterns.names else self.specs)[name] = DeviceSpec(
            name=name,
            link=link.name,
            driver=link.driver,
            model=model.with_site_zone(self._time_zone),
            tags=specs,
            template=template,
            attributes=self._attributes_of(model, link.name, template),
            path=("devices", name),
            found=self._discovered.names.get(name, frozenset()),
            found_at=self._discovered.addresses.get(name, frozenset()),
            found_in=self._discovered.files.get(name, ""),
            pattern=self._patterns.origins.get(name, ""),
            uids=Uids(uid_of(model), summary_of(specs, _tag_uids)) or NO_UIDS,
            intervals=intervals,
            ratio=ratio,
        )

    def _with_ratio(
        self, name: str, position: FilePosition, settings: Mapping, model: Device, tags: Mapping
    ) -> tuple[Mapping, RatioTags]:
        factor = settings.items[ct_ratio.KEY]
        return ct_ratio.with_ct_ratio(
            tags,
            factor,
            is_secondary=model.has_secondary_values(),
            is_multiplied=lambda tag: self._ratios.get(f"{name}/{tag}"),
            own_files={position.file, factor.place.file},
            report=partial(self._errors.add, device=name),
        )

    def _warn_missing_tags(self, name: str, position: FilePosition, *, is_empty: bool) -> None:
        if name in self._discovered.awaited and name in self._patterns.names:
            pass  # tags are discovered for each of the pattern's devices
        elif name in self._discovered.awaited:
            expected = "a running gateway: it discovers them when the device first responds"
            self._errors.warn((position, f"device {name}, whose tags have not been discovered yet", expected))
        elif is_empty:
            self._errors.warn((position, f"device {name} without tags", "tags:, or use: with a template"))

    def _link_of(
        self, name: str, position: FilePosition, settings: Mapping, tags: Mapping, before: DeviceSpec | None
    ) -> DeviceLink | None:
        """Return the link of a device. A device whose tags are all calculated needs no link."""
        is_linked = "link" in settings.items or "host" in settings.items
        if not is_linked and before is not None and before.driver == WITHOUT_LINK:
            return DeviceLink("", WITHOUT_LINK, is_sound=True)
        if not is_linked and tags.items:
            keys = partial(self._tags.allowed_keys, WITHOUT_LINK)
            if all(
                as_virtual(tag, self._templates.default_node_ids, driver_keys=keys)
                for tag in tags.items.values()
            ):
                return DeviceLink("", WITHOUT_LINK, is_sound=True)
        return self._links.of_device(name, position, settings)

    def _attributes_of(self, model: Device, link: str, template: str | None) -> dict[str, str]:
        """Merge the site, link and device attributes. The more specific level takes precedence."""
        spec = self._links.specs.get(link)
        of_link = {} if spec is None else spec.model.attributes
        return {**self._site_attributes, **of_link, **_attributes(model, link, template)}

    def _add_link_key_hint(self, error: ErrorEntry, driver: str, settings: Mapping) -> ErrorEntry:
        """If the error is about a link key used in a device, add a hint on where the key belongs."""
        position, problem, _ = error
        if not isinstance(error, UnknownKeyEntry) or driver not in self._kinds.drivers:
            return error
        if error.key == "port" and (host := settings.items.get("host")) is not None:
            port = to_python(settings.items["port"])
            if isinstance(port, int):
                address = format_value(f"{to_python(host)}:{port}")
                return position, f"{problem} in a device", f"the port as part of the address: host: {address}"
        for name, field in self._kinds.drivers[driver].link.model_fields.items():
            key = field.alias or name
            if error.key == key:
                return (
                    position,
                    f"{problem} in a device",
                    f"this key in a link: links: {{NAME: {{{key}: …}}}} and link: NAME",
                )
        if error.key == "scan":
            return (
                position,
                f"{problem} in a device",
                "this key in a tag, or defaults: {scan: NAME} for all tags",
            )
        if error.key in _SCAN_GUESSES:
            return position, problem, "scan: in a tag, or defaults: {scan: 5s} for all tags of the device"
        return error


def scan_names(specs: MappingOf[str, TagSpec]) -> set[str]:
    """Return the names of the scan classes that these tags use."""
    return {tag.model.scan for tag in specs.values()}


def _tag_uids(specs: MappingOf[str, TagSpec]) -> dict[str, str]:
    return {name: uid for name, spec in specs.items() if (uid := uid_of(spec.model))}


def _attribute_names(tags: MappingOf[str, TagSpec]) -> tuple[str, ...]:
    return tuple({name for tag in tags.values() for name in tag.model.attributes})


def _tag_of_each_shape(table: Node, defaults: Mapping) -> list[Node]:
    """Return one tag of each shape in a table, which covers all attribute names of its tags."""
    assert isinstance(table, TagTable)
    return [apply_defaults(defaults, shape.node) for shape in set(table.shapes)]


def _attributes(model: Device, link: str, template: str | None) -> dict[str, str]:
    attributes: dict[str, Any] = {**model.attributes, **({"link": link} if link else {})}
    if template is not None:
        attributes["template"] = template
    if station := model.station():
        attributes["unit"] = station
    return attributes
