"""Selects the tags that a rule matches, and checks that the names in the rule exist."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping

from gateway.config.faults import Collector, locate
from gateway.config.model import PLACEHOLDERS
from gateway.config.scalars import choice, did_you_mean, format_choices, format_value
from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.tree import Node
from gateway.core.errors import PathPart
from gateway.core.pattern import ANY, EXCLUDE, Where, glob

NAMES = ("device", "tag")  # the names that `match` selects by
GATEWAY_PLACEHOLDERS = ("site", "gateway")


class Selection:
    """Matches rule patterns against the tags of a configuration."""

    def __init__(
        self,
        *,
        names: Mapping[str, str],
        devices: Mapping[str, DeviceSpec],
        attributes: Collection[str],
        is_whole: bool,
        faults: Collector,
    ) -> None:
        """`names` holds the site and gateway names, and `attributes` the user-defined attribute names.

        See `Rules`.
        """
        self._names = names
        self._devices = devices
        self._attributes = attributes
        self._is_complete = is_whole
        self._errors = faults
        self._values: dict[str, set[str]] = {}

    def matching(
        self, patterns: Iterable[str], where: Mapping[str, Iterable[str]] | None = None
    ) -> Iterator[tuple[DeviceSpec, list[str]]]:
        """Yield each matching device with the names of its tags that the rule selects."""
        include = [_split(pattern) for pattern in patterns if not pattern.startswith(EXCLUDE)]
        exclude = [_split(pattern[1:]) for pattern in patterns if pattern.startswith(EXCLUDE)]
        conditions = Where((where or {}).items())
        for device in self._devices.values():
            includes = [tag for name, tag in include if name.fullmatch(device.name)]
            drops = [tag for name, tag in exclude if name.fullmatch(device.name)]
            if not drops and not conditions and any(pattern.pattern == ANY for pattern in includes):
                if device.tags:
                    yield device, list(device.tags)
                continue
            tags = [
                tag
                for tag, spec in device.tags.items()
                if any(pattern.fullmatch(tag) for pattern in includes)
                and not any(pattern.fullmatch(tag) for pattern in drops)
                and (not conditions or conditions.matches(attributes_of(device, spec)))
            ]
            if tags:
                yield device, tags

    def check(self, node: Node, patterns: tuple[str, ...]) -> bool:
        """Validate the `match` patterns, report any errors, and return whether they are usable."""
        is_valid = True
        for position, pattern in enumerate(patterns):
            device, slash, tag = pattern.removeprefix(EXCLUDE).partition("/")
            if not slash or not device or not tag or "/" in tag:
                self._add_error(
                    node, ("match", position), format_value(pattern), "device/tag, such as 'pump-*/speed'"
                )
                is_valid = False
            elif self._is_complete and not any(True for _ in self.matching((pattern.removeprefix(EXCLUDE),))):
                near = device not in self._devices and "*" not in device
                hint = did_you_mean(device, self._devices) if near else ""
                problem = f"{format_value(pattern)}, which no tag matches"
                self._report_unmatched(
                    node, ("match", position), problem, f"a pattern that matches a tag{hint}", device=device
                )
        if is_valid and all(pattern.startswith(EXCLUDE) for pattern in patterns):
            self._add_error(
                node, ("match",), "only exclusion patterns", "at least one inclusion pattern, such as '*/*'"
            )
            is_valid = False
        return is_valid

    def check_where(
        self, node: Node, patterns: tuple[str, ...], where: Mapping[str, tuple[str, ...]]
    ) -> bool:
        """Validate the `where` conditions, report any errors, and return whether a tag satisfies them."""
        valid_names = [
            name for name in (*PLACEHOLDERS, *self._attributes) if name not in (*NAMES, *GATEWAY_PLACEHOLDERS)
        ]
        is_valid = True
        for name, texts in where.items():
            if name not in valid_names:
                problem = f"the attribute {format_value(name)}"
                self._add_error(node, ("where", name), problem, choice(name, valid_names))
                is_valid = False
                continue
            for position, text in enumerate(texts if self._is_complete else ()):
                pattern, values = glob(text.removeprefix(EXCLUDE)), self._values_of(name)
                if not any(pattern.fullmatch(value) for value in values):
                    problem = f"{format_value(text)}, which no {name} matches"
                    if self._report_unmatched(node, ("where", name, position), problem, choice(text, values)):
                        is_valid = False
        if where and is_valid and self._is_complete and not any(True for _ in self.matching(patterns, where)):
            problem, expected = (
                "conditions that no tag selected by match meets",
                "conditions that at least one tag meets",
            )
            if self._report_unmatched(node, ("where",), problem, expected):
                is_valid = False
        return is_valid

    def check_writable(
        self, node: Node, patterns: tuple[str, ...], where: Mapping[str, tuple[str, ...]]
    ) -> None:
        """Report an error if a command rule matches tags but none of them is writable."""
        matches = False
        for device, tags in self.matching(patterns, where):
            matches = matches or bool(tags)
            if any(device.tags[tag].point.writable for tag in tags):
                return
        if self._is_complete and matches:
            problem = f"{format_patterns(patterns)}, which no writable tag matches"
            self._report_unmatched(node, ("match",), problem, "a pattern that matches a tag with write:")

    def check_rename(self, node: Node, tables: Mapping[str, Mapping[str, str]]) -> None:
        """Report names in `rename` that do not exist, and new names that are invalid."""
        valid_names = [*PLACEHOLDERS, *self._attributes]
        for name, table in tables.items():
            if name not in valid_names:
                self._add_error(
                    node,
                    ("rename", name),
                    f"rename of the unknown attribute {format_value(name)}",
                    choice(name, valid_names),
                )
                continue
            for old, new in table.items():
                values = self._values_of(name)
                if self._is_complete and old not in values:
                    problem = f"the {name} {format_value(old)}, which does not exist"
                    self._report_unmatched(node, ("rename", name, old), problem, choice(old, values))
                elif name in NAMES and "/" in new:
                    self._add_error(node, ("rename", name, old), format_value(new), f"a {name} without /")
                elif name == "device" and (same := _name_collisions(values, table, old)):
                    problem = f"{format_value(new)}, which is also the name of {same[0]}"
                    self._add_error(node, ("rename", name, old), problem, "a unique name for each device")

    def _values_of(self, name: str) -> set[str]:
        """Return all values that a placeholder or attribute has in this configuration."""
        if name in self._names:
            return {self._names[name]}
        if name == "device":
            return set(self._devices)
        if name not in self._values:
            self._values[name] = {
                value
                for device in self._devices.values()
                for tag, spec in device.tags.items()
                if (value := tag if name == "tag" else attributes_of(device, spec).get(name)) is not None
            }
        return self._values[name]

    def _report_unmatched(
        self, node: Node, path: tuple[PathPart, ...], found: str, expected: str, *, device: str = "*"
    ) -> bool:
        """Report a pattern that matches nothing, as `Collector.report_unmatched` does."""
        return self._errors.report_unmatched((locate(node, path, node.place), found, expected), device=device)

    def _add_error(self, node: Node, path: tuple[PathPart, ...], found: str, expected: str) -> None:
        self._errors.add((locate(node, path, node.place), found, expected))


def _name_collisions(names: Iterable[str], table: Mapping[str, str], original: str) -> list[str]:
    """Return the other names that, after renaming, collide with the new name of the given one."""
    return sorted(name for name in names if name != original and table.get(name, name) == table[original])


def attributes_of(device: DeviceSpec, tag: TagSpec) -> dict[str, str]:
    """Return a tag's attributes, merged from the site, link, device and tag. The most specific level wins."""
    return {**device.attributes, "scan": tag.model.scan, **tag.model.attributes}


def format_patterns(patterns: Iterable[str]) -> str:
    """Format patterns for an error message."""
    return format_choices(map(format_value, patterns))


def _split(pattern: str) -> tuple[re.Pattern[str], re.Pattern[str]]:
    device, _, tag = pattern.partition("/")
    return glob(device), glob(tag)
