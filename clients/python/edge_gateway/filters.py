"""Query conditions such as `label("line") == 3`, combined with `&`, `|` and `~`."""

from __future__ import annotations

from typing import Final

from edge_gateway.entries import Label, label_to
from edge_gateway.generated import storage_service_pb2 as schema


class Filter:
    """A query condition that entries must match."""

    __hash__ = None  # type: ignore[assignment]  # not hashable

    def __init__(self, message: schema.Filter) -> None:
        self.message: Final = message

    def __and__(self, other: Filter) -> Filter:
        return Filter(schema.Filter(all=schema.Filters(filters=[self.message, other.message])))

    def __or__(self, other: Filter) -> Filter:
        return Filter(schema.Filter(any=schema.Filters(filters=[self.message, other.message])))

    def __invert__(self) -> Filter:
        message = schema.Filter()
        getattr(message, "not").CopyFrom(self.message)
        return Filter(message)

    def __bool__(self) -> bool:
        raise TypeError(
            "combine conditions with & and |, each in parentheses, not with `and`, `or` or chained "
            "comparisons"
        )


class label:  # noqa: N801 - lower case reads better in a condition
    """A label to compare in a condition, or one of the fields `@key`, `@size`, `@content_type` and
    `@written_at`.
    """

    __hash__ = None  # type: ignore[assignment]  # not hashable

    def __init__(self, name: str) -> None:
        self.name: Final = name

    def _compare(self, comparison: schema.Comparison, value: Label | None = None) -> Filter:
        condition = schema.LabelCondition(label=self.name, comparison=comparison)
        if value is not None:
            condition.value.CopyFrom(label_to(value))
        return Filter(schema.Filter(label=condition))

    def __eq__(self, value: Label) -> Filter:  # type: ignore[override]  # returns a Filter
        return self._compare(schema.COMPARISON_EQUAL, value)

    def __ne__(self, value: Label) -> Filter:  # type: ignore[override]  # returns a Filter
        return ~(self == value)

    def __lt__(self, value: Label) -> Filter:
        return self._compare(schema.COMPARISON_LESS, value)

    def __le__(self, value: Label) -> Filter:
        return self._compare(schema.COMPARISON_LESS_OR_EQUAL, value)

    def __gt__(self, value: Label) -> Filter:
        return self._compare(schema.COMPARISON_GREATER, value)

    def __ge__(self, value: Label) -> Filter:
        return self._compare(schema.COMPARISON_GREATER_OR_EQUAL, value)

    def begins_with(self, text: str) -> Filter:
        """Return a condition that matches text labels that start with `text`."""
        return self._compare(schema.COMPARISON_PREFIX, text)

    def exists(self) -> Filter:
        """Return a condition that matches entries that have this label, with any value."""
        return self._compare(schema.COMPARISON_EXISTS)
