"""Validates the `records` section against the site, and turns each record into a device."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

import msgspec

from gateway.config.faults import locate, validate
from gateway.config.model import PLACEHOLDERS
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.parsing.tree import Node, Sequence, to_python
from gateway.config.resolve.reading import SectionReader
from gateway.config.resolve.supplied import Supply, SupplyInput
from gateway.config.site import DeviceSpec, PublishRule, TagSpec
from gateway.config.tags.virtual import SuppliedTag, VirtualDevice, VirtualTag
from gateway.core.errors import PathPart
from gateway.core.matching.pattern import EXCLUDE
from gateway.core.point import Priority, ValueType
from gateway.features.records.config import (
    RECORDS_MAX,
    TAGS_MAX,
    Record,
    RecordField,
    RecordSpec,
    RecordsSpec,
)

_Selected: TypeAlias = tuple[PublishRule, tuple[str, ...]]  # a rule, and the tags of a record that it matches
_LEVELS: Final = (ValueType.BOOL, ValueType.INT, ValueType.FLOAT)  # types that can rise
_EXACT: Final = (ValueType.BOOL, ValueType.INT, ValueType.STRING)  # types that can be echoed and compared


def supply_devices(site: SupplyInput) -> Supply:
    """Validate the records, and return a device for each valid one."""
    nodes = site.node.items if isinstance(site.node, Sequence) else []
    if len(nodes) > RECORDS_MAX:
        site.faults.add((nodes[RECORDS_MAX].place, f"{len(nodes)} records", f"at most {RECORDS_MAX}"))
        return Supply(is_complete=False, details={})
    specs: dict[int, RecordSpec] = {}
    devices: list[DeviceSpec] = []
    for index, node in enumerate(nodes):
        model, errors = validate(Record, node, to_python(node), node.place)
        for error in errors:
            site.faults.add(error)
        if model is None or errors:
            continue
        entry = _Entry(site, node, model)
        entry.check_unique(list(specs.values()))
        if (spec := entry.resolve()) is not None:
            specs[index] = spec
            devices.append(_device(site, spec, index))
    return Supply(devices=tuple(devices), is_complete=len(devices) == len(nodes), details=specs)


def read_records(reading: SectionReader) -> RecordsSpec | None:
    """Check that publish rules deliver the records, and return them. Return None if there are none."""
    specs = reading.host.supplies[reading.key].details
    assert isinstance(specs, dict)
    rules: dict[str, list[_Selected]] = {spec.name: [] for spec in specs.values()}
    for rule in reading.host.publish:
        for device, tags in reading.host.selection.matching(rule.model.match, rule.model.where):
            if device.name in rules:
                rules[device.name].append((rule, tuple(tags)))
    if not reading.faults:  # otherwise a rule may be missing because it has errors
        for index, spec in specs.items():
            _check_rules(reading, index, spec, rules[spec.name])
    reading.result.handshakes += [
        tag for spec in specs.values() for tag in (spec.acknowledge, spec.failure) if tag
    ]
    return RecordsSpec(tuple(specs.values())) if specs else None


class _Entry:
    """Resolves the tags that one record names, and reports its errors."""

    def __init__(self, site: SupplyInput, node: Node, model: Record) -> None:
        self._site: Final = site
        self._node: Final = node
        self._model: Final = model
        self._is_valid = True
        self._is_skipped = False

    def check_unique(self, earlier: list[RecordSpec]) -> None:
        """Report a name or an acknowledgement tag that is already in use."""
        name, acknowledge = self._model.name, self._model.acknowledge
        if name in self._site.devices:
            self._error(("name",), f"{name}, which is the name of a device", "a name of its own")
        for other in earlier:
            if other.name == name:
                self._error(("name",), f"a second record {name}", "a name of its own")
            elif other.acknowledge == acknowledge:
                found = f"{acknowledge}, which also acknowledges the record {other.name}"
                self._error(("acknowledge",), found, "a separate tag for each record")
            elif shared := {acknowledge, self._model.failure} & {other.acknowledge, other.failure}:
                found = f"{min(map(str, shared))}, which the record {other.name} also writes"
                self._error(
                    ("failure",) if self._model.failure in shared else ("acknowledge",),
                    found,
                    "a separate tag for each record",
                )

    def resolve(self) -> RecordSpec | None:
        """Return the record, or None if it has errors or uses a tag that is not available."""
        model = self._model
        trigger = self._find("trigger", model.trigger)
        if trigger is not None:
            self._check_trigger(trigger.point.type)
            self._check_sender(self._site.devices[model.trigger.partition("/")[0]], trigger)
        if model.acknowledge is not None and (tag := self._find("acknowledge", model.acknowledge)):
            self._check_acknowledgement(tag, trigger)
        if model.failure is not None and (tag := self._find("failure", model.failure)):
            self._check_failure(tag)
        fields = self._fields()
        if not self._is_valid:
            return None
        return RecordSpec(
            name=model.name,
            trigger=model.trigger,
            on=model.on,
            fields=fields,
            acknowledge=model.acknowledge or "",
            failure=model.failure or "",
            timeout_ns=model.timeout_ns,
            limits_whole_read=model.acknowledge is None and "timeout_ns" in model.model_fields_set,
        )

    def _find(self, key: str, name: str) -> TagSpec | None:
        device, _, tag = name.partition("/")
        spec = self._site.devices.get(device)
        if not device or not tag or "*" in name:
            self._error((key,), format_value(name), "one tag as device/tag, such as press/done")
        elif spec is None:
            self._missing(
                (key,), f"no device {format_value(device)}", choice(device, self._site.devices), device
            )
        elif tag not in spec.tags:
            self._missing((key,), f"no tag {format_value(name)}", choice(tag, spec.tags), device)
        else:
            return spec.tags[tag]
        return None

    def _check_trigger(self, kind: ValueType) -> None:
        found = f"{self._model.trigger}, which is {kind.value}"
        if self._model.on == "rise" and kind not in _LEVELS:
            self._error(("trigger",), found, "a boolean or a number, or on: change or message")
        elif self._model.on == "change" and self._model.acknowledge is not None and kind not in _EXACT:
            self._error(("trigger",), found, "a boolean, an integer or a string, which can be acknowledged")

    def _check_sender(self, device: DeviceSpec, trigger: TagSpec) -> None:
        """Report an `on` that does not fit what an equal message of the trigger's device means."""
        model = self._model
        if model.on == "message" and getattr(device.model, "format", None) == "gateway":
            found = f"{model.trigger} from another gateway, which also resends unchanged values"
            self._error(("on",), found, "on: change, or this record on that gateway")
        sends_lines = device.driver == "text" and getattr(device.model, "request", None) is None
        if model.on == "change" and sends_lines and trigger.model.is_message_field and not model.acknowledge:
            found = f"on: change, which makes no record for a line that repeats the last {model.trigger}"
            expected = "on: message, or a calculated copy of the tag as the trigger if that is intended"
            self._site.faults.warn((locate(self._node, ("on",), self._node.place), found, expected))

    def _check_acknowledgement(self, tag: TagSpec, trigger: TagSpec | None) -> None:
        name, kind, path = tag.point.name, tag.point.type, ("acknowledge",)
        if tag.model.write is None:
            self._error(path, f"{name}, which is read-only", "a tag with write:")
        elif self._model.on == "rise" and kind not in _LEVELS:
            self._error(path, f"{name}, which is {kind.value}", "a boolean or a number")
        elif self._model.on == "change" and trigger is not None and kind is not trigger.point.type:
            expected = f"{trigger.point.type.value}, because it receives the value of {trigger.point.name}"
            self._error(path, f"{name}, which is {kind.value}", expected)

    def _check_failure(self, tag: TagSpec) -> None:
        name, kind = tag.point.name, tag.point.type
        if tag.model.write is None:
            self._error(("failure",), f"{name}, which is read-only", "a tag with write:")
        elif kind not in _LEVELS:
            self._error(("failure",), f"{name}, which is {kind.value}", "a boolean or a number")

    def _fields(self) -> tuple[RecordField, ...]:
        model = self._model
        latest = self._select("latest", model.latest or ())
        read = [name for name in self._select("match", model.match) if name not in latest]
        if not self._is_valid:
            return ()
        if len(read) + len(latest) > TAGS_MAX:
            self._error(("match",), f"{len(read) + len(latest)} tags in one record", f"at most {TAGS_MAX}")
            return ()
        for name in filter(self._cannot_be_read, read):
            found = f"{name}, which is calculated over time and cannot be read on demand"
            self._error(("match",), found, "this tag under latest:")
        sources = {**dict.fromkeys(read, True), **dict.fromkeys(latest, False)}
        for name in model.rename.keys() - sources.keys():
            self._error(
                ("rename", name), f"{format_value(name)}, which is not in the record", choice(name, sources)
            )
        fields: dict[str, RecordField] = {}
        for source, is_read in sources.items():
            name = model.rename.get(source, source.partition("/")[2])
            if name in fields:
                found = f"{fields[name].source} and {source}, which are both named {name} in the record"
                self._error(("match" if is_read else "latest",), found, f"rename: {{{source}: NAME}}")
            fields[name] = RecordField(name=name, source=source, is_read=is_read)
        return tuple(fields.values())

    def _select(self, key: str, patterns: tuple[str, ...]) -> dict[str, None]:
        """Return the names of the tags that the patterns select, in the order of `devices`."""
        selection, was_valid = self._site.selection, self._is_valid
        for position, pattern in enumerate(patterns):
            device, _, tag = pattern.removeprefix(EXCLUDE).partition("/")
            if not device or not tag or "/" in tag:
                self._error((key, position), format_value(pattern), "device/tag, such as 'press/force*'")
            elif next(selection.matching((f"{device}/{tag}",)), None) is None:
                found = f"{format_value(pattern)}, which no tag matches"
                self._missing((key, position), found, "a pattern that matches a tag", device)
        if not patterns or (was_valid and not self._is_valid):
            return {}
        names = [f"{device.name}/{tag}" for device, tags in selection.matching(patterns) for tag in tags]
        if not names and was_valid:
            self._error((key,), "patterns that exclude every tag", "at least one tag")
        return dict.fromkeys(names)

    def _cannot_be_read(self, name: str) -> bool:
        model = _tag(self._site, name).model
        return isinstance(model, VirtualTag) and (model.is_window or bool(model.scan))

    def _missing(self, path: tuple[PathPart, ...], found: str, expected: str, device: str) -> None:
        """Report an unknown tag. If it may be missing for another reason, skip the record with a warning."""
        self._is_valid = False
        faults, position = self._site.faults, locate(self._node, path, self._node.place)
        if self._site.is_complete:
            if faults.report_unmatched((position, found, expected), device=device):
                return
            needed = "a tag that has been discovered"
        elif faults:
            return  # probably a consequence of an error that is already reported
        else:
            needed = "a tag of a device that is not skipped"
        if not self._is_skipped:
            self._is_skipped = True
            faults.leave_out((position, found, f"{needed}: the record {self._model.name} is skipped"))

    def _error(self, path: tuple[PathPart, ...], found: str, expected: str) -> None:
        self._is_valid = False
        self._site.faults.add((locate(self._node, path, self._node.place), found, expected))


def _tag(site: SupplyInput, name: str) -> TagSpec:
    device, _, tag = name.partition("/")
    return site.devices[device].tags[tag]


def _device(site: SupplyInput, spec: RecordSpec, index: int) -> DeviceSpec:
    """Return the device that carries a record. It has the custom attributes of the trigger's device."""
    attributes = site.devices[spec.trigger.partition("/")[0]].attributes
    return DeviceSpec(
        name=spec.name,
        link="",
        driver="",
        model=VirtualDevice.model_validate({}),
        tags={tag.name: tag for tag in _tags(site, spec, index)},
        template=None,
        attributes={name: value for name, value in attributes.items() if name not in PLACEHOLDERS},
        path=("records", index),
    )


def _tags(site: SupplyInput, spec: RecordSpec, index: int) -> Iterator[TagSpec]:
    for field in spec.fields:
        source = _tag(site, field.source)
        origin = f"{field.source}, read" if field.is_read else f"the last value of {field.source}"
        model = SuppliedTag.model_validate(
            {"supplied_type": source.point.type, "origin": f"{origin} {spec.condition}"}
        ).model_copy(update={"attributes": source.model.attributes, "description": source.model.description})
        # One priority for all tags: the journal would split a batch with several.
        point = msgspec.structs.replace(
            source.point,
            device=spec.name,
            tag=field.name,
            writable=False,
            deadband=0.0,
            deadband_percent=0.0,
            priority=Priority.NORMAL,
        )
        yield TagSpec(name=field.name, model=model, point=point, written=("records", index))


def _check_rules(reading: SectionReader, index: int, spec: RecordSpec, rules: list[_Selected]) -> None:
    """Report a record that no rule stores completely, and rules that send it in pieces."""
    durable: set[str] = set()
    for rule, tags in rules:
        durable.update(tags if rule.model.buffer.durability == "always" else ())
        if rule.is_per_tag and len(tags) > 1:
            found = f"record {spec.name}, which the topic {rule.model.topic} sends as separate messages"
            reading.warning(
                (index, "name"), found, f'a topic without {{tag}}, or "!{spec.name}/*" in that rule'
            )
    example = f'a publish rule with match: "{spec.name}/*"'
    unstored = [field.name for field in spec.fields if field.name not in durable]
    if spec.acknowledge and unstored:
        found = f"an acknowledgement, but no publish rule writes {spec.name}/{unstored[0]} to disk"
        reading.error((index, "acknowledge"), found, f"{example} and without durability: spill")
    elif not rules:
        reading.warning((index, "name"), f"record {spec.name}, which no publish rule sends", example)
