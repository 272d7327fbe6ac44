"""Builds the map of a SunSpec device from its model chain. It sends only read requests."""

from __future__ import annotations

import struct
from collections.abc import Container, Mapping, Sequence
from typing import Any, Final

from drivers.modbus.sunspec.chain import BASES, HEADER, MARKER, ChainReader, ModelHeader, Read
from drivers.modbus.sunspec.definitions import Group, LocatedPoint, ModelLayout
from drivers.modbus.sunspec.names import model_names, slug, tag_name
from drivers.modbus.sunspec.tags import is_percent_power_factor, is_sent_as_ratio, is_supported, tag_keys
from drivers.modbus.wire.pdu import READ_REGISTERS_MAX
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark, format_comment
from gateway.config.parsing.tree import FilePosition
from gateway.core.errors import ConfigError

COMMON: Final = 1
MEASUREMENTS: Final = frozenset({*range(101, 114), 124, 160, *range(201, 702), 713, 714, *range(802, 810)})
"""The models of inverters, trackers, meters, weather stations, strings and batteries."""
CONTROLS: Final = frozenset({123, 124, 704, 715, 802})
"""The models with power limits and battery controls."""
# Limit (Configuration): Tags of a discovered SunSpec map.
# Beyond: Discovery fails. Select fewer models with `--models`.
TAGS_MAX: Final = 5_000


async def discover(
    read: Read,
    definitions: Mapping[int, Group],
    *,
    source: str,
    models: Container[int] = MEASUREMENTS,
    writable: Container[int] = (),
    size_max: int = READ_REGISTERS_MAX,
) -> Draft:
    """Return a draft with one template: the common model, `models` and `writable`.

    `source` names the device in remarks. Raises `LinkError` or `ConfigError`.
    """
    reader, builder = ChainReader(read, size_max), _MapBuilder(source)
    headers = await reader.headers(await reader.find_base(), definitions, builder.remark)
    omitted, unknown = [], []
    for header, name in zip(headers, model_names(headers, definitions), strict=True):
        if header.id not in definitions:
            unknown.append(str(header.id))
        elif not (header.id == COMMON or header.id in models or header.id in writable):
            omitted.append(str(header.id))
        elif (words := await reader.registers(header)) is None:
            builder.remark(f"{header} is skipped: the device rejects the read of its registers")
        else:
            builder.add_model(name, header, definitions[header.id], words, is_writable=header.id in writable)
    if skipped := await reader.skipped_model(headers, definitions):
        builder.remark(
            f"the chain skips what appears to be {skipped}, so models may be missing: "
            "an earlier model probably has a wrong length"
        )
    if omitted:
        builder.remark(f"models that were not selected are skipped: {', '.join(omitted)}")
    if unknown:
        builder.remark(f"models without a published definition are skipped: {', '.join(unknown)}")
    return builder.finish(reader.size_max)


class _MapBuilder:
    def __init__(self, source: str) -> None:
        self._draft: Final = Draft(source=f"the SunSpec device at {source}")
        self._position: Final = FilePosition(source, 1, 1)
        self._tags: Final[dict[str, DraftTag]] = {}
        self._expect: Final[dict[str, dict[str, Any]]] = {}
        self._title = ""
        self._maker = ""  # from the latest common model, because a chain may describe several devices

    def remark(self, text: str) -> None:
        self._draft.remarks.append(Remark(self._position, text))

    def add_model(
        self, name: str, header: ModelHeader, model: Group, words: Sequence[int], *, is_writable: bool
    ) -> None:
        try:
            layout = ModelLayout(model, words)
        except ValueError as error:
            self.remark(f"{header} is skipped: {error}")
            return
        if header.id == COMMON:
            self._maker = _text(words[2:18])
            self._title = self._title or f"{self._maker} {_text(words[18:34])}".strip()
        covers = f"hr:{header.start}-{header.end - 1}"
        marker = MARKER if header.start - len(MARKER) in BASES and not self._expect else ()
        values = [*marker, header.id, header.length]
        self._expect[name] = {"at": f"hr:{header.start - len(marker)}", "values": values, "covers": covers}
        for offset in sorted(layout.inner_counts):
            at = f"hr:{header.start + offset}"
            self._expect[f"{name}-count-{offset}"] = {"at": at, "values": [words[offset]], "covers": covers}
        for point in layout.points:
            definition = point.definition
            if point.offset < HEADER or definition.type in {"pad", "sunssf"}:
                continue
            if not is_supported(point):
                self.remark(f"{definition.name} of {header} is skipped: its type or scale is not supported")
                continue
            tag = self._add_tag(tag_name(name, point), header, point, is_writable=is_writable)
            if is_percent_power_factor(definition):
                self._choose_power_factor_unit(tag, point, words)
        if is_writable and any(point.is_synchronous for point in layout.points):
            self.remark(f"the points of {header} that must be written together remain read-only")

    def _add_tag(self, name: str, header: ModelHeader, point: LocatedPoint, *, is_writable: bool) -> DraftTag:
        if len(self._tags) == TAGS_MAX:
            raise ConfigError(f"found more than {TAGS_MAX:,} points, expected a selection of fewer models")
        while name in self._tags:  # some labels occur twice in a model
            name += f"-{slug(point.definition.name)}"
        keys = tag_keys(header, point, is_writable=is_writable)
        tag = self._tags[name] = DraftTag(name, keys, comment=f"{header.id} {point.definition.name}")
        return tag

    def _choose_power_factor_unit(self, tag: DraftTag, point: LocatedPoint, words: Sequence[int]) -> None:
        if is_sent_as_ratio(point, words, self._maker):
            del tag.keys["unit"]
            tag.keys["range"] = [-1, 1]  # a wrong guess makes the value uncertain
            tag.guessed = ("unit",)
            self.remark(
                f"the tag {tag.name} appears to be a ratio from -1 to 1, although SunSpec specifies per cent"
            )

    def finish(self, size_max: int) -> Draft:
        keys: dict[str, Any] = {"expect": self._expect}
        if size_max < READ_REGISTERS_MAX:
            keys["max_registers"] = size_max
        name = f"sunspec-{slug(self._title) or 'device'}"
        self._draft.templates[name] = DraftDevice(name, keys, self._tags, self._title or "SunSpec device")
        return self._draft


def _text(words: Sequence[int]) -> str:
    text = struct.pack(f">{len(words)}H", *words).partition(b"\0")[0].decode(errors="replace")
    return format_comment(text.replace("$", " "))  # a configuration must not contain `${…}`
