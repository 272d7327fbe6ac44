"""Plans for user-defined templates: one rendered text per value or per batch."""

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
from gateway.pipeline.translate.errors import RuleError, did_you_mean
from gateway.pipeline.translate.fields import Row, Rows, rows_of
from gateway.pipeline.translate.match import attributes_of
from gateway.pipeline.translate.payload import Source, time_writer
from gateway.pipeline.translate.plans.plan_tag import Message, Topics, topic_owners
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.template_text import TemplateError, compile_text

TEMPLATES_MAX: Final = 64  # compiled templates that are cached for reuse with other layouts
BY_ROW: Final = (
    Source.TAG, Source.VALUE, Source.QUALITY, Source.TIME, Source.TIME_ORIGIN, Source.TIME_QUALITY,
    Source.UNIT, Source.LABEL,
)  # fmt: skip
BY_BATCH: Final = (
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
_SINGLE_CHANGE: Final = "for a change of"
_UNDEFINED: Final = re.compile(r"'(\w+)' is undefined")
_compile: Final = functools.lru_cache(maxsize=TEMPLATES_MAX)(compile_text)


class TemplatePlan:
    """A template plan for one layout. `topics` is one topic per column, or one for the device.

    Rendering raises `TemplateError` for values that the template cannot handle, such as 5 if it divides by
    `value - 5`. Common cases are tested at compile time.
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
        self._selected = frozenset(columns)
        self._topics = topics
        self._constants = {Source.SITE: site, Source.GATEWAY: gateway}
        self._write_time = time_writer(rule.time)
        self._attributes = [attributes_of(layout, point) for point in layout.points]
        try:
            self._write = _compile(rule.template)
        except TemplateError as error:
            raise _rule_error(error) from None
        self._test_render(columns)

    def topics(self) -> Iterator[tuple[bytes, str]]:
        """See `Plan.topics`."""
        return topic_owners(self._layout, self._topics)

    def messages(self, batch: Batch, *, historical: bool = False) -> list[Message]:
        """See `Plan.messages`."""
        rows = rows_of(batch, self._selected)
        if not rows:
            return []
        batch_fields, points = self._names(batch, rows, historical=historical)
        if isinstance(self._topics, bytes):
            values = {point["tag"]: point["value"] for point in points}
            return [(self._topics, self._write({**batch_fields, "points": points, "values": values}))]
        pairs = ((self._topics[row[1]], point) for row, point in zip(rows, points, strict=True))
        return [
            (topic, self._write({**batch_fields, **point})) for topic, point in pairs if topic is not None
        ]

    def _names(
        self, batch: Batch, rows: list[Row], *, historical: bool
    ) -> tuple[dict[str, Any], list[dict[str, Any]]]:
        """Return the template variables for the whole batch and for each row."""
        row_data = Rows(batch, rows, self._layout, write_time=self._write_time, constants=self._constants)
        batch_fields = {source.value: row_data.batch_value(source) for source in BY_BATCH} | {
            "historical": historical
        }
        columns = [row_data.column(source) for source in BY_ROW]
        names = [source.value for source in BY_ROW]
        points = [
            dict(zip(names, fields, strict=True)) | {"attributes": self._attributes[column]}
            for (_, column), fields in zip(rows, zip(*columns, strict=True), strict=True)
        ]
        return batch_fields, points

    def _test_render(self, columns: tuple[int, ...]) -> None:
        """Render test batches for the common cases: good values, zeros, bad values and a single changed
        value.
        """
        if any(self._layout.points[column].type is ValueType.STRUCTURE for column in columns):
            return  # only the device knows the members of a structure
        samples = tuple(_SAMPLES[point.type] for point in self._layout.points)
        zeros = tuple(_ZEROS[point.type] for point in self._layout.points)
        test_batches = {
            "for good values": Batch(layout=self._layout, values=samples, received_ns=0),
            "for values that are 0": Batch(layout=self._layout, values=zeros, received_ns=0),
            "for bad values, which are null": Batch(
                layout=self._layout,
                values=tuple(repeat(None, len(samples))),
                received_ns=0,
                quality=BAD | COMM_LOST,
            ),
        }
        for column in (columns[0], columns[-1]):
            single_change = Batch(
                layout=self._layout, values=(samples[column],), received_ns=0, columns=(column,)
            )
            test_batches[f"{_SINGLE_CHANGE} {self._layout.points[column].tag}"] = single_change
        for scenario, batch in test_batches.items():
            try:
                self.messages(batch)
            except TemplateError as error:
                if scenario.startswith(_SINGLE_CHANGE):
                    expected = "a loop over points, or default() for tags that may be missing from a message"
                    error = TemplateError(error.found, expected, line=error.line)
                elif (undefined := _UNDEFINED.fullmatch(error.found)) is not None:
                    names = self._variable_names()
                    expected = f"one of {', '.join(names)}{did_you_mean(undefined[1], names)}"
                    raise _rule_error(TemplateError(f"the name {undefined[1]!r}", expected)) from None
                raise _rule_error(error, when=scenario) from None

    def _variable_names(self) -> list[str]:
        """Return the variable names that the template can use."""
        specific = ["attributes", *(source.value for source in BY_ROW)]
        if isinstance(self._topics, bytes):
            specific = ["points", "values"]
        return sorted([*specific, *(source.value for source in BY_BATCH), "historical"])


def _rule_error(error: TemplateError, *, when: str = "") -> RuleError:
    location = f" (line {error.line} of the template)" if error.line else ""
    return RuleError(
        [Problem(("template",), " ".join(filter(None, (error.found, when))) + location, error.expected)]
    )
