"""Plans of templates: a text for each value, or for each batch, as the user writes it."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator
from itertools import repeat
from typing import Any, Final

from gateway.core.batch import Batch
from gateway.core.errors import Problem
from gateway.core.point import Layout, Value, ValueType
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.translate.faults import RuleError, nearest
from gateway.pipeline.translate.fields import Row, Rows, rows_of
from gateway.pipeline.translate.match import attributes_of
from gateway.pipeline.translate.payload import Source, time_writer
from gateway.pipeline.translate.plan_tag import Message, Topics, owners
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.template_text import TemplateError, compile_text

TEMPLATES_MAX: Final = 64  # texts whose compiled form is kept for further layouts
BY_ROW: Final = (
    Source.TAG, Source.VALUE, Source.QUALITY, Source.TIME, Source.TIME_ORIGIN, Source.TIME_QUALITY,
    Source.UNIT, Source.LABEL,
)  # fmt: skip
ONCE: Final = (
    Source.DEVICE, Source.SITE, Source.GATEWAY, Source.RECEIVED, Source.SEQ, Source.EPOCH, Source.KIND,
    Source.CAUSE,
)  # fmt: skip
_SAMPLES: Final[dict[ValueType, Value]] = {
    ValueType.BOOL: True, ValueType.INT: 1, ValueType.FLOAT: 1.5, ValueType.STRING: "text",
    ValueType.BYTES: b"octets", ValueType.STRUCTURE: [],
}  # fmt: skip
_ZEROS: Final[dict[ValueType, Value]] = {
    ValueType.BOOL: False, ValueType.INT: 0, ValueType.FLOAT: 0.0, ValueType.STRING: "", ValueType.BYTES: b"",
    ValueType.STRUCTURE: [],
}  # fmt: skip
_ALONE: Final = "for a change of"
_UNDEFINED: Final = re.compile(r"'(\w+)' is undefined")
_compile: Final = functools.lru_cache(maxsize=TEMPLATES_MAX)(compile_text)


class TemplatePlan:
    """One template for one layout; `topics` by column, or one for the device.

    Raises `TemplateError` for values that the template was not written for (5 where it divides by
    `value - 5`); what every point can show is tried when it is compiled.
    """

    def __init__(
        self,
        rule: RuleSpec,
        layout: Layout,
        columns: tuple[int, ...],
        topics: Topics | bytes,
        *,
        gateway: str,
        site: str,
    ) -> None:
        """Raises `RuleError`."""
        self._layout = layout
        self._wanted = frozenset(columns)
        self._topics = topics
        self._constants = {Source.SITE: site, Source.GATEWAY: gateway}
        self._write_time = time_writer(rule.time)
        self._attributes = [attributes_of(layout, point) for point in layout.points]
        try:
            self._write = _compile(rule.template)
        except TemplateError as error:
            raise _fault(error) from None
        self._try(columns)

    def topics(self) -> Iterator[tuple[bytes, str]]:
        """See `Plan.topics`."""
        return owners(self._layout, self._topics)

    def messages(self, batch: Batch, *, historical: bool = False) -> list[Message]:
        """See `Plan.messages`."""
        rows = rows_of(batch, self._wanted)
        if not rows:
            return []
        once, points = self._names(batch, rows, historical=historical)
        if isinstance(self._topics, bytes):
            values = {point["tag"]: point["value"] for point in points}
            return [(self._topics, self._write({**once, "points": points, "values": values}))]
        made = ((self._topics[row[1]], point) for row, point in zip(rows, points, strict=True))
        return [(topic, self._write({**once, **point})) for topic, point in made if topic is not None]

    def _names(
        self, batch: Batch, rows: list[Row], *, historical: bool
    ) -> tuple[dict[str, Any], list[dict[str, Any]]]:
        """What is said once, and of each row."""
        said = Rows(batch, rows, self._layout, write_time=self._write_time, constants=self._constants)
        once = {source.value: said.once(source) for source in ONCE} | {"historical": historical}
        columns = [said.column(source) for source in BY_ROW]
        names = [source.value for source in BY_ROW]
        points = [
            dict(zip(names, fields, strict=True)) | {"attributes": self._attributes[column]}
            for (_, column), fields in zip(rows, zip(*columns, strict=True), strict=True)
        ]
        return once, points

    def _try(self, columns: tuple[int, ...]) -> None:
        """What every rule meets sooner or later: good values, 0, none at all, and one that changed alone."""
        if any(self._layout.points[column].type is ValueType.STRUCTURE for column in columns):
            return  # only the device knows its parts
        samples = tuple(_SAMPLES[point.type] for point in self._layout.points)
        zeros = tuple(_ZEROS[point.type] for point in self._layout.points)
        trials = {
            "for good values": Batch(layout=self._layout, values=samples, received_ns=0),
            "for values that are 0": Batch(layout=self._layout, values=zeros, received_ns=0),
            "for bad values, which are none": Batch(
                layout=self._layout,
                values=tuple(repeat(None, len(samples))),
                received_ns=0,
                quality=BAD | COMM_LOST,
            ),
        }
        for column in (columns[0], columns[-1]):
            one = Batch(layout=self._layout, values=(samples[column],), received_ns=0, columns=(column,))
            trials[f"{_ALONE} {self._layout.points[column].tag}"] = one
        for when, batch in trials.items():
            try:
                self.messages(batch)
            except TemplateError as error:
                if when.startswith(_ALONE):
                    expected = "a loop over points, or default() for what may not be in a message"
                    error = TemplateError(error.found, expected, line=error.line)
                elif (undefined := _UNDEFINED.fullmatch(error.found)) is not None:
                    names = self._known_names()
                    expected = f"one of {', '.join(names)}{nearest(undefined[1], names)}"
                    raise _fault(TemplateError(f"the name {undefined[1]!r}", expected)) from None
                raise _fault(error, when=when) from None

    def _known_names(self) -> list[str]:
        """What a template can name."""
        own = ["attributes", *(one.value for one in BY_ROW)]
        if isinstance(self._topics, bytes):
            own = ["points", "values"]
        return sorted([*own, *(one.value for one in ONCE), "historical"])


def _fault(error: TemplateError, *, when: str = "") -> RuleError:
    where = f" (line {error.line} of the template)" if error.line else ""
    return RuleError(
        [Problem(("template",), " ".join(filter(None, (error.found, when))) + where, error.expected)]
    )
