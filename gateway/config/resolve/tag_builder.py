"""Validates merged tags with the driver's model, and builds their specs."""

from __future__ import annotations

from collections.abc import Mapping as MappingOf
from typing import Final

from gateway.config.faults import Collector, ErrorEntry, locate, validate
from gateway.config.kinds import Kinds
from gateway.config.model import UID
from gateway.config.parsing.mistakes import instead_of_interval
from gateway.config.parsing.scalars import choice, did_you_mean, format_value
from gateway.config.parsing.tree import (
    FilePosition,
    Key,
    Mapping,
    Node,
    to_python,
)
from gateway.config.resolve.sections import interval_class
from gateway.config.resolve.templates import Templates
from gateway.config.site import ScanClass, TagSpec
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import DeviceTags, TemplateTags
from gateway.config.tags.repeat import array_fault
from gateway.config.tags.table_specs import TableSpecs
from gateway.config.tags.tag_spec import point_of
from gateway.config.tags.tag_tables import TagTable
from gateway.config.tags.virtual import VirtualTag, as_virtual, keys_of
from gateway.config.values import NAME_EXPECTED, is_name

WITHOUT_LINK: Final = ""
"""Driver name for devices that have no link because all their tags are calculated."""
# holds a reference to the node, because its id is the cache key
_Checked = tuple[Tag | None, list[ErrorEntry], Node]


class TagBuilder:
    """Builds the specs of tags. Devices share the results for the tags of their template."""

    def __init__(
        self, kinds: Kinds, scans: dict[str, ScanClass], templates: Templates, errors: Collector
    ) -> None:
        self._kinds = kinds
        self._scans = scans
        self._templates = templates
        self._errors = errors
        self.intervals: dict[str, ScanClass] = {}
        # keyed by driver and the id of the tags in `Templates.unchanged`
        self._shared: dict[tuple[str, int], TemplateTags] = {}
        self._specs_of_templates: dict[tuple[str, str, int], TagSpec] = {}
        self._checked: dict[tuple[str, int], _Checked] = {}
        self._driver_keys: dict[str, frozenset[str]] = {}
        self._shared_key_sets: dict[frozenset[str], set[str]] = {}
        self._table_specs = TableSpecs()
        self.table_devices: set[Key] = set()  # devices whose specs were built from a table, without a tree

    def allowed_keys(self, driver: str) -> frozenset[str]:
        """Return the keys allowed in the tags of a driver, or of any driver for a device without a link."""
        if driver not in self._driver_keys:
            drivers = self._kinds.drivers
            of = drivers if driver == WITHOUT_LINK else (driver,)
            keys = frozenset[str]().union(*(keys_of(drivers[name].tag) for name in of))
            self._driver_keys[driver] = keys - {UID} if driver == WITHOUT_LINK else keys
        return self._driver_keys[driver]

    def specs_of_table(
        self, device: str, driver: str, node: Mapping, table: Node | None
    ) -> MappingOf[str, TagSpec]:
        """Return the specs of a device whose tags are a table without errors, otherwise an empty mapping."""
        if not isinstance(table, TagTable):
            return {}
        specs = self._table_specs.build(
            table,
            device=device,
            driver=driver,
            defaults=self._templates.part(node, "defaults"),
            validate=lambda tag: self._validate_tag(driver, tag, tag.place)[0],
        )
        if specs is None:
            return {}
        self.table_devices.add(device)
        return specs

    def specs_of_tags(
        self, device: str, driver: str, tags: Mapping, template: str | None
    ) -> MappingOf[str, TagSpec]:
        """Return the specs of a device's valid tags.

        Tags defined only by the template are built once and shared.
        """
        of_template = {} if template is None else self._templates.tags[template]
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
        unchanged = self._templates.unchanged.get(template)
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
        defaults = self._templates.default_node_ids
        virtual = as_virtual(node, defaults, driver_keys=lambda: self.allowed_keys(driver))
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
            if interval := self.intervals.get(model.scan) or interval_class(model.scan):
                self.intervals[model.scan] = interval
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
