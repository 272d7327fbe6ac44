"""Merges devices with their templates, validates them with the driver's models and builds their points.

Merging is leaf by leaf. Tag settings take precedence in this order, lowest first: the template's `defaults`,
the device's `defaults`, the template's tag, the device's tag. A default never overrides a setting of an
individual tag.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from collections.abc import Mapping as MappingOf
from functools import cache, partial
from typing import Any, Final

from gateway.config.faults import Collector, ErrorEntry, locate, validate
from gateway.config.kinds import Kinds
from gateway.config.mapfiles.maps import Maps, unknown_template
from gateway.config.model import UID, uid_of
from gateway.config.models import Device
from gateway.config.parsing.device_texts import LazyMapping
from gateway.config.parsing.mistakes import instead_of_interval
from gateway.config.parsing.scalars import choice, did_you_mean, format_value
from gateway.config.parsing.tree import (
    FilePosition,
    Key,
    Mapping,
    Node,
    is_null,
    merge_nodes,
    to_python,
    without,
)
from gateway.config.resolve.device_cache import DeviceCache
from gateway.config.resolve.device_patterns import DevicePatterns
from gateway.config.resolve.discovered_tags import DiscoveredTags
from gateway.config.resolve.links import DeviceLink, Links, has_file_fields, resolve_file_paths
from gateway.config.resolve.portable_maps import portable_map
from gateway.config.resolve.sections import interval_class
from gateway.config.site import DeviceSpec, ScanClass, TagSpec
from gateway.config.tag import Tag
from gateway.config.tag_overrides import drop_obsolete_keys
from gateway.config.tags.device_tags import DeviceTags, OwnTags, TemplateTags, summary_of
from gateway.config.tags.repeat import array_fault, expand_tags
from gateway.config.tags.table_specs import TableSpecs
from gateway.config.tags.tag_spec import point_of
from gateway.config.tags.tag_tables import TagTable
from gateway.config.tags.virtual import VirtualDevice, VirtualTag, as_virtual, keys_of
from gateway.config.values import NAME_EXPECTED, is_name
from gateway.core.identity import NO_UIDS, Uids

MERGED_KEYS: Final = ("use", "defaults", "tags")
WITHOUT_LINK: Final = ""
"""Driver name for devices that have no link because all their tags are calculated."""
# holds a reference to the node, because its id is the cache key
_Checked = tuple[Tag | None, list[ErrorEntry], Node]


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
        faults: Collector,
        known: DeviceCache,
        found: DiscoveredTags,
        patterns: DevicePatterns,
    ) -> None:
        """`attributes` and `time_zone` are those of the site. Durations in tags are added to `scans`."""
        self._time_zone = time_zone
        self._site_attributes = attributes
        self._known = known
        self._discovered = found
        self._patterns = patterns
        self._kinds = kinds
        self._links = links
        self._scans = scans
        self._intervals: dict[str, ScanClass] = {}
        self._maps = maps
        self._portable: Final = cache(partial(portable_map, self._maps, kinds))
        self._errors = faults
        self._section = _mapping(root.items.get("devices"))
        self._used: set[str] = set()
        self._reused_devices: set[Key] = (
            set()
        )  # devices whose tags were reused from the previous configuration
        self._has_all_tags = True
        self._template_tags: dict[str, dict[Key, tuple[FilePosition, Node]]] = {}
        # template name → tags shared by devices that override none of them
        self._unchanged: dict[str, Mapping] = {}
        # keyed by driver and the id of the tags in `_unchanged`
        self._shared: dict[tuple[str, int], TemplateTags] = {}
        self._specs_of_templates: dict[tuple[str, str, int], TagSpec] = {}
        self._checked: dict[tuple[str, int], _Checked] = {}
        self._default_node_ids: set[int] = (
            set()
        )  # ids of nodes under `defaults`; the tree keeps the nodes alive
        self._driver_keys: dict[str, frozenset[str]] = {}
        self._shared_key_sets: dict[frozenset[str], set[str]] = {}
        self._table_specs = TableSpecs()
        self._table_devices: set[Key] = set()  # devices whose specs were built from a table, without a tree
        self.specs: dict[str, DeviceSpec] = {}
        self.pattern_specs: dict[str, DeviceSpec] = {}
        self.effective = Mapping(self._section.place)
        templates = _mapping(root.items.get("templates"))
        for name, node in templates.items.items():
            if isinstance(node, Mapping):
                known.record_template(str(name), node)
                self._expand(node)
                self._template(str(name), templates.places[name], node)
            else:
                faults.add(
                    (templates.places[name], f"template {name} without content", "defaults: and tags:")
                )

    def build(self) -> dict[str, DeviceSpec]:
        """Return the specs of all valid devices. Errors in the others go to the collector."""
        for name, node in self._section.items.items():
            position = self._section.places[name]
            if not is_name(name):
                self._errors.add((position, f"{format_value(name)} as the name of a device", NAME_EXPECTED))
            elif not isinstance(node, Mapping):
                self._errors.add((node.place, format_value(to_python(node)), "a mapping: link, unit, tags …"))
            else:
                self._device(str(name), position, node)
        self._warn_duplicate_units()
        self._scans.update(sorted(self._intervals.items()))
        for template, node in self._errors.templates.items():
            if template not in self._used:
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
        return self._has_all_tags and len(self.specs) + len(self.pattern_specs) == len(self._section.items)

    def declared_tags(self, names: Iterable[str]) -> Iterator[str]:
        """Yield `device/tag` for each tag that the files declare for the named devices."""
        for name in names:
            tags = _mapping(_mapping(self.effective.items[name]).items.get("tags"))
            yield from (f"{name}/{tag}" for tag in tags.items)

    def is_declared(self, pattern: str) -> bool:
        """Return whether the files declare a tag, valid or not, that matches a `device/tag` pattern with `*`
        wildcards.
        """
        regex = re.compile("[^/]*".join(map(re.escape, pattern.split("*"))))
        return any(
            regex.fullmatch(f"{device}/{tag}")
            for device, node in self.effective.items.items()
            for tag in _mapping(_mapping(node).items.get("tags")).items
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
            if spec is not None and device in self._table_devices:
                written = _mapping(self._section.items[device])
                nodes += _tag_of_each_shape(written.items["tags"], _mapping(written.items.get("defaults")))
                continue
            if spec is not None and device in self._reused_devices:
                names.update(*(tag.model.attributes for tag in spec.tags.values() if tag.model.attributes))
                continue
            tags = _mapping(_mapping(node).items.get("tags")).items
            if tags and id(tags) not in seen:
                nodes += tags.values()
                seen.add(id(tags))
        for node in nodes:
            if isinstance(node, Mapping) and "attributes" in node.items:
                attributes = _mapping(node.items["attributes"]).items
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
                problem = f"duplicate unit {station} on link {spec.link} in device {spec.name}"
                position = self._section.places[spec.name]
                self._errors.warn((position, problem, f"one device per unit (first: device {first})"))

    def _template(self, name: str, position: FilePosition, node: Mapping) -> None:
        self._errors.templates[name] = node
        if "use" in node.items:
            self._errors.add((node.places["use"], "use in a template", "no use: templates cannot be nested"))
        defaults = self._part(node, "defaults")
        tags = self._part(node, "tags")
        self._template_tags[name] = {}
        if not tags.items and "tags" not in node.items:
            self._errors.warn((position, f"template {name} without tags", "tags:"))
        for tag, child in tags.items.items():
            self._template_tags[name][tag] = tags.places[tag], _apply_defaults(defaults, child)

    def _part(self, node: Mapping, key: str) -> Mapping:
        """Return the node's `defaults` or `tags` mapping, or an empty mapping if it is missing or is not a
        mapping.
        """
        child = node.items.get(key)
        if child is None or is_null(child):
            return Mapping(node.place)
        if not isinstance(child, Mapping):
            self._errors.add((child.place, format_value(to_python(child)), f"a mapping of {key}"))
        if key == "defaults":
            self._default_node_ids.update(map(id, _mapping(child).items.values()))
        return _mapping(child)

    def _expand(self, node: Mapping) -> None:
        errors = expand_tags(node)
        for error in errors:
            self._errors.add(error)
        self._has_all_tags &= not errors

    def _device(self, name: str, position: FilePosition, node: Mapping) -> None:
        template = self._template_of(node)
        settings = without(node, *MERGED_KEYS)
        if template is not None:
            settings = merge_nodes(without(self._errors.templates[template], *MERGED_KEYS), settings)
        previous = self._known.find(name, node, template)
        tags: Mapping = LazyMapping(node.place, partial(self._tags, node, template))
        table = node.items.get("tags") if template is None else None
        if previous is None:
            if isinstance(table, TagTable):
                tags = LazyMapping(table.place, partial(_with_defaults, self._part(node, "defaults"), table))
            else:
                tags = self._tags(node, template)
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
            drop_obsolete_keys(tags, node, self._template_tags[template], find)
        model_type = self._kinds.drivers[link.driver].device if link.driver else VirtualDevice
        model, errors = validate(model_type, settings, to_python(settings), position)
        for error in errors:
            self._errors.add(self._add_link_key_hint(error, link.driver), device=name)
        if previous is not None and previous.driver == link.driver:
            specs = previous.tags
            self._reused_devices.add(name)
            intervals = tuple(scan for scan in previous.intervals if scan.name not in self._scans)
            self._intervals.update((scan.name, scan) for scan in intervals)
        else:
            specs = self._specs_of_table(name, link.driver, node, table)
            if not specs:
                specs = self._tag_specs(name, link.driver, tags, template)
                self._has_all_tags &= len(specs) == len(tags.items)
            specs = OwnTags(specs) if isinstance(specs, dict) else specs
            self._warn_missing_tags(name, position, is_empty=not specs and not tags.items)
            used = summary_of(specs, scan_names) if self._intervals else ()
            intervals = tuple(self._intervals[scan] for scan in sorted(used) if scan in self._intervals)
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
            keys = self._allowed_tag_keys(WITHOUT_LINK)
            if all(as_virtual(tag, self._default_node_ids, driver_keys=keys) for tag in tags.items.values()):
                return DeviceLink("", WITHOUT_LINK, is_sound=True)
        return self._links.of_device(name, position, settings)

    def _allowed_tag_keys(self, driver: str) -> frozenset[str]:
        """Return the keys allowed in the tags of a driver, or of any driver for a device without a link."""
        if driver not in self._driver_keys:
            drivers = self._kinds.drivers
            of = drivers if driver == WITHOUT_LINK else (driver,)
            keys = frozenset[str]().union(*(keys_of(drivers[name].tag) for name in of))
            self._driver_keys[driver] = keys - {UID} if driver == WITHOUT_LINK else keys
        return self._driver_keys[driver]

    def _attributes_of(self, model: Device, link: str, template: str | None) -> dict[str, str]:
        """Merge the site, link and device attributes. The more specific level takes precedence."""
        spec = self._links.specs.get(link)
        of_link = {} if spec is None else spec.model.attributes
        return {**self._site_attributes, **of_link, **_attributes(model, link, template)}

    def _template_of(self, node: Mapping) -> str | None:
        use = node.items.get("use")
        if use is None or is_null(use):
            return None
        value = to_python(use)
        if isinstance(value, str) and value in self._template_tags:
            self._used.add(value)
            return value
        self._errors.add((use.place, *unknown_template(value, self._template_tags, self._maps)))
        return None

    def _tags(self, node: Mapping, template: str | None) -> Mapping:
        """Return a device's tags merged with its template.

        Tags that the device does not override reuse the template's node.
        """
        self._expand(node)
        of_template = self._template_tags[template] if template is not None else {}
        defaults = self._part(node, "defaults")
        device_tags = self._part(node, "tags")
        tags = Mapping(device_tags.place)
        if template is not None and not (defaults.items or device_tags.items):
            if template not in self._unchanged:
                for tag, (position, child) in of_template.items():
                    tags.put(tag, position, child)
                self._unchanged[template] = tags
            tags.items, tags.places = self._unchanged[template].items, self._unchanged[template].places
            return tags
        raw = _mapping(_mapping(self._errors.templates.get(template or "")).items.get("tags"))
        base_defaults = _mapping(_mapping(self._errors.templates.get(template or "")).items.get("defaults"))
        all_defaults = merge_nodes(base_defaults, defaults)
        for tag, (position, child) in of_template.items():
            if defaults.items:
                child = _apply_defaults(all_defaults, raw.items[tag])
            tags.put(tag, position, child)
        for key, child in device_tags.items.items():
            below = tags.items.get(key)
            if is_null(child) and below is not None:
                del tags.items[key], tags.places[key]
            elif isinstance(below, Mapping) and isinstance(child, Mapping):
                tags.items[key] = merge_nodes(below, child)
            else:
                tags.put(key, device_tags.places[key], _apply_defaults(all_defaults, child))
        return tags

    def _specs_of_table(
        self, device: str, driver: str, node: Mapping, table: Node | None
    ) -> MappingOf[str, TagSpec]:
        """Return the specs of a device whose tags are a table without errors, otherwise an empty mapping."""
        if not isinstance(table, TagTable):
            return {}
        specs = self._table_specs.build(
            table,
            device=device,
            driver=driver,
            defaults=self._part(node, "defaults"),
            validate=lambda tag: self._validate_tag(driver, tag, tag.place)[0],
        )
        if specs is None:
            return {}
        self._table_devices.add(device)
        return specs

    def _tag_specs(
        self, device: str, driver: str, tags: Mapping, template: str | None
    ) -> MappingOf[str, TagSpec]:
        """Return the specs of a device's valid tags.

        Tags defined only by the template are built once and shared.
        """
        of_template = {} if template is None else self._template_tags[template]
        shared = self._shared.get((driver, id(tags.items)))
        if shared is not None:
            return DeviceTags(device, shared)
        specs: dict[str, TagSpec] = {}
        is_valid = True
        for key, node in tags.items.items():
            position = tags.places[key]
            if not is_name(key):
                self._errors.add(
                    (position, f"{format_value(key)} as the name of a tag", NAME_EXPECTED), device=device
                )
                is_valid = False
                continue
            model, errors, _ = self._check_tag(driver, node, position)
            for error in errors:
                if template is not None and error[1].startswith("no '") and key not in of_template:
                    hint = did_you_mean(str(key), map(str, of_template))
                    error = (error[0], f"{error[1]} in tag '{key}'", f"{error[2]}{hint}")
                self._errors.add(error, device=device)
            is_valid = is_valid and not errors
            if model is None:
                continue
            if key in of_template and of_template[key][1] is node:
                specs[str(key)] = self._spec_of_template(driver, str(key), node, model)
            else:
                specs[str(key)] = TagSpec(name=str(key), model=model, point=point_of(device, str(key), model))
        if template is None:
            return specs
        template_tags = TemplateTags(specs)
        unchanged = self._unchanged.get(template)
        if is_valid and unchanged is not None and tags.items is unchanged.items:
            self._shared[driver, id(tags.items)] = template_tags
        return DeviceTags(device, template_tags)

    def _spec_of_template(self, driver: str, name: str, node: Node, model: Tag) -> TagSpec:
        """Return the cached spec of a template's tag, shared by all devices that do not override it."""
        key = driver, name, id(node)
        if key not in self._specs_of_templates:
            self._specs_of_templates[key] = TagSpec(name=name, model=model, point=point_of("", name, model))
        return self._specs_of_templates[key]

    def _check_tag(self, driver: str, node: Node, position: FilePosition) -> _Checked:
        """Validate a tag and return its model and errors.

        Results are cached per node, so template tags are validated once.
        """
        key = driver, id(node)
        if key not in self._checked:
            self._checked[key] = self._validate_tag(driver, node, position)
        return self._checked[key]

    def _validate_tag(self, driver: str, node: Node, position: FilePosition) -> _Checked:
        virtual = as_virtual(node, self._default_node_ids, driver_keys=self._allowed_tag_keys(driver))
        model: Tag | None
        if virtual is not None:
            model, errors = validate(VirtualTag, virtual, to_python(virtual), position)
        elif (error := array_fault(self._kinds.drivers[driver].tag, node)) is not None:
            model, errors = None, [error]
        else:
            model, errors = validate(self._kinds.drivers[driver].tag, node, to_python(node), position)
        scan = node.items.get("scan") if errors and isinstance(node, Mapping) else None
        if scan is not None and (texts := instead_of_interval(to_python(scan), self._scans)):
            errors = [(scan.place, *texts) if error[0] == scan.place else error for error in errors]
        if model is not None and model.scan and model.scan not in self._scans:
            if interval := self._intervals.get(model.scan) or interval_class(model.scan):
                self._intervals[model.scan] = interval
            else:
                errors.append(self._no_scan_class(model.scan, locate(node, ("scan",), position)))
        # share identical key sets to save memory: even 100,000 tags have few distinct ones
        if model is not None:
            keys = frozenset(model.model_fields_set)
            shared_keys = self._shared_key_sets.setdefault(keys, model.model_fields_set)
            object.__setattr__(model, "__pydantic_fields_set__", shared_keys)
        return None if errors else model, errors, node

    def _no_scan_class(self, name: str, position: FilePosition) -> ErrorEntry:
        texts = instead_of_interval(name, self._scans)
        return position, *(texts or (f"no scan class '{name}'", choice(name, self._scans)))

    def _add_link_key_hint(self, error: ErrorEntry, driver: str) -> ErrorEntry:
        """If the error is about a link key used in a device, add a hint on where the key belongs."""
        position, problem, _ = error
        if driver not in self._kinds.drivers:
            return error
        for name, field in self._kinds.drivers[driver].link.model_fields.items():
            key = field.alias or name
            if problem == f"unknown key '{key}'":
                return (
                    position,
                    f"{problem} in a device",
                    f"this key in a link: links: {{NAME: {{{key}: …}}}} and link: NAME",
                )
        if problem == "unknown key 'scan'":
            return (
                position,
                f"{problem} in a device",
                "this key in a tag, or defaults: {scan: NAME} for all tags",
            )
        return error


def scan_names(specs: MappingOf[str, TagSpec]) -> set[str]:
    """Return the names of the scan classes that these tags use."""
    return {tag.model.scan for tag in specs.values()}


def _tag_uids(specs: MappingOf[str, TagSpec]) -> dict[str, str]:
    return {name: uid for name, spec in specs.items() if (uid := uid_of(spec.model))}


def _mapping(node: Node | None) -> Mapping:
    return (
        node
        if isinstance(node, Mapping)
        else Mapping(node.place if node is not None else FilePosition("", 1, 1))
    )


def _apply_defaults(defaults: Mapping, tag: Node) -> Node:
    return merge_nodes(defaults, tag) if isinstance(tag, Mapping) and defaults.items else tag


def _with_defaults(defaults: Mapping, table: Mapping) -> Mapping:
    tags = Mapping(table.place)
    for key, tag in table.items.items():
        tags.put(key, table.places[key], _apply_defaults(defaults, tag))
    return tags


def _tag_of_each_shape(table: Node, defaults: Mapping) -> list[Node]:
    """Return one tag of each shape in a table, which covers all attribute names of its tags."""
    assert isinstance(table, TagTable)
    return [_apply_defaults(defaults, shape.node) for shape in set(table.shapes)]


def _attributes(model: Device, link: str, template: str | None) -> dict[str, str]:
    attributes: dict[str, Any] = {**model.attributes, **({"link": link} if link else {})}
    if template is not None:
        attributes["template"] = template
    if station := model.station():
        attributes["unit"] = station
    return attributes
