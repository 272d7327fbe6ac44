"""Draft configurations for importers: links, devices and tags, rendered as YAML in the style a user would
write.

Anything that could not be imported is listed in `remarks`, with its position in the source file.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from gateway.config.parsing.scalars import ScalarError, resolve
from gateway.config.parsing.tree import FilePosition

PLACEHOLDER_HOST: Final = "192.0.2.1"
"""The host in a `Draft` whose source has no address. It is reserved by RFC 5737."""

_PLAIN: Final = re.compile(r"[A-Za-z][\w./%-]*(?: [\w./%-]+)*", re.ASCII)
_YAML_1_1_BOOLS: Final = frozenset({"on", "off", "yes", "no", "y", "n"})  # YAML 1.1 reads these as booleans
_COMMENT_MAX: Final = 100  # characters
_DESCRIPTION_MAX: Final = 250  # the longest that a tag accepts


class Remark(msgspec.Struct, frozen=True):
    """A note on something that the importer omitted, changed or guessed, with the reason."""

    place: FilePosition
    text: str

    def __str__(self) -> str:
        return f"{self.place}: {self.text}"


class DraftTag(msgspec.Struct):
    """An imported tag, with its keys in output order."""

    name: str
    keys: dict[str, Any]
    comment: str = ""
    # properties that the source file did not specify, as nouns: type, scale, address …
    guessed: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        """Convert the source's description to one that a configuration accepts, or omit an empty one."""
        if "description" in self.keys:
            text = str(self.keys["description"] or "").replace("${", "$ {")
            self.keys["description"] = _single_line(text, _DESCRIPTION_MAX)
            if not self.keys["description"]:
                del self.keys["description"]


class DraftDevice(msgspec.Struct):
    """An imported device or device template, with its settings and tags."""

    name: str
    keys: dict[str, Any]
    tags: dict[str, DraftTag] = msgspec.field(default_factory=dict)
    comment: str = ""


class Draft(msgspec.Struct):
    """The configuration produced by an importer."""

    source: str  # human-readable description of the import source
    links: dict[str, dict[str, Any]] = msgspec.field(default_factory=dict)
    scans: dict[str, str] = msgspec.field(default_factory=dict)
    devices: dict[str, DraftDevice] = msgspec.field(default_factory=dict)
    templates: dict[str, DraftDevice] = msgspec.field(default_factory=dict)  # from device description files
    remarks: list[Remark] = msgspec.field(default_factory=list)
    proposal: list[str] = msgspec.field(default_factory=list)  # lines that say how to use the templates

    @property
    def tag_count(self) -> int:
        """The number of tags in all devices and templates."""
        return sum(len(device.tags) for device in (*self.devices.values(), *self.templates.values()))

    @property
    def guesses(self) -> Counter[str]:
        """The number of tags for each kind of guess."""
        devices = (*self.devices.values(), *self.templates.values())
        return Counter(kind for device in devices for tag in device.tags.values() for kind in tag.guessed)


def site_text(draft: Draft, *, gateway: str) -> str:
    """Render the draft as a site's main file, with links, scan classes and devices."""
    lines = [
        f"# Imported from {format_comment(draft.source)}. Review it, then run `gateway check`.",
        "version: 1",
    ]
    lines += [f"gateway: {{name: {scalar(gateway)}}}", "alarms: {own: true}", ""]
    if draft.links:
        lines += ["links:", *(f"  {scalar(name)}: {flow(keys)}" for name, keys in draft.links.items()), ""]
    if draft.scans:
        lines += [f"scan: {flow(draft.scans)}", ""]
    lines.append("devices:")
    for device in draft.devices.values():
        lines += _device(device)
    return "\n".join(lines) + "\n"


def map_text(draft: Draft, template: DraftDevice, *, driver: str) -> str:
    """Render a template as a device map, for a site's `maps/NAME.yaml`."""
    about = {
        "driver": driver,
        "maker": "unknown",
        "model": template.comment or template.name,
        "sources": [{"title": draft.source, "address": "imported; enter the original location here"}],
        "checked": "one source",
    }
    lines = [
        (
            f"# Imported from {format_comment(draft.source)}. Save it in maps/, then reference it with "
            f"`use: {template.name}`."
        )
    ]
    lines += ["map:", *(f"  {key}: {flow(value)}" for key, value in about.items()), "", "template:"]
    lines += [f"  {key}: {flow(value)}" for key, value in template.keys.items()]
    lines += ["  tags:", *tag_lines(template.tags.values(), indent=4)]
    return "\n".join(lines) + "\n"


def _device(device: DraftDevice) -> Iterable[str]:
    yield f"  {scalar(device.name)}:" + (f"  # {format_comment(device.comment)}" if device.comment else "")
    for key, value in device.keys.items():
        yield f"    {key}: {flow(value)}"
    yield "    tags:"
    yield from tag_lines(device.tags.values(), indent=6)


def tag_lines(tags: Iterable[DraftTag], *, indent: int) -> Iterable[str]:
    """Yield one line of YAML for each tag."""
    listed = list(tags)
    width = min(max((len(scalar(tag.name)) for tag in listed), default=0) + 1, 32)
    for tag in listed:
        name = f"{scalar(tag.name)}:"
        notes = [format_comment(tag.comment), f"guessed: {', '.join(tag.guessed)}" if tag.guessed else ""]
        comment = f"  # {'; '.join(filter(None, notes))}" if any(notes) else ""
        yield f"{' ' * indent}{name:<{width}} {flow(tag.keys)}{comment}"


def flow(value: Any) -> str:
    """Format a value as single-line (flow style) YAML."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{scalar(key)}: {flow(child)}" for key, child in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(flow, value)) + "]"
    return scalar(value)


def scalar(value: object) -> str:
    """Format a scalar so that every YAML parser reads back the same value and type."""
    if value is None or isinstance(value, bool):
        return json.dumps(value)
    if isinstance(value, int | float):
        return repr(value)
    text = str(value)
    if _PLAIN.fullmatch(text) and text.lower() not in _YAML_1_1_BOOLS:
        try:
            if resolve(text) == text:
                return text
        except ScalarError:
            pass
    quoted = json.dumps(text, ensure_ascii=False)
    return "".join(char if char.isprintable() else f"\\U{ord(char):08x}" for char in quoted)


def format_comment(text: str) -> str:
    """Convert text to a single printable line of limited length, for use as a YAML comment."""
    return _single_line(text, _COMMENT_MAX)


def _single_line(text: str, length_max: int) -> str:
    line = " ".join("".join(char if char.isprintable() else " " for char in text).split())
    return line if len(line) <= length_max else line[: length_max - 1] + "…"
