"""The metric definitions of a birth, which resolve the aliases and datatypes of later messages."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from gateway.kit.sparkplug.wire.payload import DataType, Metric, Template


class Definition(msgspec.Struct, frozen=True, omit_defaults=True):
    """A metric as a birth defines it. A template instance has `members`."""

    name: str
    datatype: int | None = None
    alias: int | None = None
    template: str | None = None
    is_narrow: bool = False  # a UInt32 in `int_value`; Eclipse Tahu uses `long_value`
    members: tuple[Definition, ...] = ()


class Birth(msgspec.Struct, frozen=True):
    """The definitions of a node or device, and the timestamp of the first birth that had them."""

    definitions: tuple[Definition, ...]
    since_ms: int | None


def define(metrics: Sequence[Metric]) -> tuple[Definition, ...]:
    """Return the definitions in the metrics of a birth, without template definitions and nameless metrics."""
    definitions: dict[str, Definition] = {}
    for metric in metrics:
        template = metric.template_value or Template()
        if metric.name and not template.is_definition:
            definitions[metric.name] = Definition(
                name=metric.name,
                datatype=metric.datatype,
                alias=metric.alias,
                template=template.template_ref,
                is_narrow=metric.datatype == DataType.UINT32 and metric.int_value is not None,
                members=define(template.metrics),
            )
    return tuple(definitions.values())


class Entry:
    """A defined metric with its full name. `members` is None unless it is a template instance."""

    __slots__ = ("definition", "has_own_alias", "members", "parent", "path")

    def __init__(self, definition: Definition, parent: Entry | None) -> None:
        self.definition: Final = definition
        self.parent: Final = parent
        self.path: Final[str] = definition.name if parent is None else f"{parent.path}/{definition.name}"
        self.has_own_alias = definition.alias is not None
        is_instance = definition.datatype == DataType.TEMPLATE
        self.members: Final[Catalogue | None] = Catalogue(definition.members, self) if is_instance else None

    def command(self, metric: Metric) -> Metric:
        """Address a metric that has only a value to this entry, nested in its template instances."""
        definition = self.definition
        metric.datatype = definition.datatype
        if self.has_own_alias:  # tck-id-payloads-alias-data-cmd-requirement
            metric.alias = definition.alias
        else:
            metric.name = definition.name
        if self.parent is None:
            return metric
        instance = Template(
            metrics=[metric], template_ref=self.parent.definition.template, is_definition=False
        )
        return self.parent.command(Metric(timestamp=metric.timestamp, template_value=instance))


class Catalogue:
    """Looks up the metrics of one birth or template instance. An alias that two metrics share is ignored."""

    def __init__(self, definitions: Sequence[Definition] = (), parent: Entry | None = None) -> None:
        self._by_name: Final = {definition.name: Entry(definition, parent) for definition in definitions}
        self._by_alias: Final[dict[int | None, Entry]] = {}
        for entry in self._by_name.values():
            if entry.has_own_alias:
                first = self._by_alias.setdefault(entry.definition.alias, entry)
                if first is not entry:
                    first.has_own_alias = entry.has_own_alias = False

    def leaves(self) -> Iterator[Entry]:
        """Yield the entries that have values, including the members of template instances."""
        for entry in self._by_name.values():
            yield from (entry,) if entry.members is None else entry.members.leaves()

    def resolve(self, metrics: Sequence[Metric]) -> Iterator[tuple[Entry | None, Metric]]:
        """Yield each metric with its entry, or None if it is undefined. Instances yield their members."""
        for metric in metrics:
            if metric.name:
                entry = self._by_name.get(metric.name)
            elif (entry := self._by_alias.get(metric.alias)) is not None and not entry.has_own_alias:
                entry = None
            template = metric.template_value
            if template is not None and template.is_definition:
                continue
            if entry is None or entry.members is None:
                yield entry, metric
                continue
            if template is None:  # a null instance makes all of its members null
                members = [Metric(name=member.name, is_null=True) for member in entry.definition.members]
            else:
                members = template.metrics
            for member in members:
                member.timestamp = member.timestamp or metric.timestamp
                member.is_historical = member.is_historical or metric.is_historical
                member.properties = member.properties or metric.properties
            yield from entry.members.resolve(members)


def bd_seq_of(metrics: Sequence[Metric]) -> int | None:
    """Return the `bdSeq` of an NBIRTH or NDEATH, or None if it has none."""
    for metric in metrics:
        if metric.name == "bdSeq":
            return metric.int_value if metric.long_value is None else metric.long_value
    return None
