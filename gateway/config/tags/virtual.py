"""Configuration models for virtual tags, which are calculated from the tags of any devices."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from collections.abc import Set as AbstractSet
from typing import Annotated, ClassVar, Final

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.keys.boolean_results import is_boolean
from gateway.config.model import UID, Name, takes_uid
from gateway.config.models import Device
from gateway.config.parsing.tree import Mapping, Node, without
from gateway.config.tag import Tag
from gateway.config.values import Duration, Text
from gateway.core.errors import Problem
from gateway.core.point import ValueType


class VirtualTag(Tag):
    """A calculated tag, in any device or in one without a link."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Calculated",
        common=("expr",),
        groups={
            "Totals and averages": ("every", "offset", "over", "while", "so_far", "late"),
            "Calculation": ("start", "tolerance", "learn"),
        },
        labels={
            "every": "Period",
            "over": "Sliding window",
            "offset": "Start of the period",
            "late": "Accept late values for",
            "start": "Initial value",
            "learn": "Learning period",
            "so_far": "Running result",
        },
        help={"scan": "Default: whenever one of its inputs changes."},
        shown_if={**dict.fromkeys(("offset", "late"), ("every",))},
    )
    # There is no raw value, so these are not keys, and are not inherited from `defaults`.
    scale: ClassVar[None] = None  # type: ignore[misc]  # removes the field
    invalid: ClassVar[tuple[()]] = ()  # type: ignore[misc]  # removes the field
    encoding: ClassVar[None] = None  # type: ignore[misc]  # removes the field

    expr: Text = Field(
        min_length=1,
        max_length=1000,
        description="Expression that calculates the tag from other tags: `pump-1/power + pump-2/power`. Tags "
        "of the same device need only their name. See tags.md.",
    )
    scan: Name = Field(
        "", description="Scan class that calculates the tag. Default: whenever one of its input tags is read."
    )
    start: bool | int | float | str | None = Field(
        None, description="Initial value of `prev`, the tag's previous value."
    )

    tolerance: float | None = Field(
        None,
        ge=0,
        description="With `median(…)`: how far its inputs may differ. If they differ more, the result is "
        "uncertain.",
    )

    learn: Annotated[int | None, Duration("1h", "90d")] = Field(
        None,
        description="With `outlier(…)`, `season(…)` and `unusual(…)`: the length of the learning period. "
        "Default: 7d.",
    )

    every: Text | None = Field(
        None,
        description="Aggregates over fixed periods: 15m, 8h, day, week, month or year.",
    )
    offset: Annotated[int | None, Duration("0s", "365d")] = Field(
        None,
        description="With `every`: shifts the start of the periods by this much in local time: 6h for shifts "
        "that start at 06:00.",
    )
    over: Annotated[int | None, Duration("10s", "31d")] = Field(
        None, description="Aggregates over a sliding window: 1h."
    )
    while_: Text | None = Field(
        None,
        alias="while",
        min_length=1,
        max_length=1000,
        description="Aggregates over each period during which this is true: `running`.",
    )
    so_far: bool = Field(
        False, description="With `every` or `while`: reports the running result of the current period."
    )
    late: Annotated[int | None, Duration("1s", "31d")] = Field(
        None,
        description="With `every`: for this long, a finished period is reported again when late values "
        "change it.",
    )

    def value_type(self) -> ValueType:
        """Return the type given by `result`, or else bool for a boolean expression and float otherwise."""
        if self.result is not None:
            return ValueType(self.result)
        is_stuck = self.is_window and self.expr.lstrip().startswith("stuck")
        return ValueType.BOOL if is_stuck or is_boolean(self.expr) is True else ValueType.FLOAT

    @property
    def type_source(self) -> str | None:
        """The name of the tag on which it depends whether this one is a boolean; see `with_type`."""
        source = self.result is None and not self.is_window and is_boolean(self.expr)
        return source if isinstance(source, str) else None

    def with_type(self, *, boolean: bool) -> VirtualTag:
        """Return this tag for a `type_source` that is a boolean, or is not."""
        if boolean == isinstance(self, BooleanTag):
            return self
        keys = {name: getattr(self, name) for name in VirtualTag.model_fields}
        return (BooleanTag if boolean else VirtualTag).model_construct(self.model_fields_set, **keys)

    @property
    def is_window(self) -> bool:
        """Whether the tag aggregates over a time window."""
        return self.every is not None or self.over is not None or self.while_ is not None

    def problems(self) -> Iterable[Problem]:
        if self.type_source is None:
            return self.typed_problems()
        as_boolean = list(self.with_type(boolean=True).typed_problems())
        return [problem for problem in self.typed_problems() if problem in as_boolean]

    def typed_problems(self) -> Iterable[Problem]:
        """Yield all problems, including those that `problems` omits because the type is not settled."""
        yield from super().problems()
        if self.is_window or self.so_far or self.late is not None or self.offset is not None:
            # imported only for sites with time windows
            from gateway.config.keys.window_keys import window_problems

            yield from window_problems(self)
        if self.write is not None:
            problem = "write on a calculated tag"
            yield Problem(("write",), problem, "write only on a tag that is read from a device")


class BooleanTag(VirtualTag):
    """A calculated tag that is a boolean because its `type_source` is."""

    def value_type(self) -> ValueType:
        return ValueType.BOOL


class SuppliedTag(Tag):
    """A tag whose values a feature supplies. Users do not configure it."""

    scan: Name = Field("", description="Empty, because no scan class reads the tag.")
    supplied_type: ValueType = Field(description="The type of its values.")
    origin: str = Field(description="Where its values come from, for `gateway explain`.")

    def value_type(self) -> ValueType:
        return self.supplied_type


def is_read(model: Tag) -> bool:
    """Return whether a tag is read by a driver."""
    return not isinstance(model, VirtualTag | SuppliedTag)


def is_calculated(model: Tag) -> bool:
    """Return whether a tag is calculated from other tags."""
    return isinstance(model, VirtualTag)


def is_over_time(model: Tag) -> bool:
    """Return whether a tag aggregates over a time window."""
    return isinstance(model, VirtualTag) and model.is_window


def is_instantaneous(model: Tag) -> bool:
    """Return whether a tag is calculated from the current values of other tags, without a time window."""
    return isinstance(model, VirtualTag) and not model.is_window


class VirtualDevice(Device):
    """A device without a link: all its tags are calculated."""

    form_hints: ClassVar[FormHints] = FormHints(hidden=("link", "enabled", "demote", "timestamps"))

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if not self.enabled:
            expected = "a device with a connection: disable the devices from which its tags are calculated"
            yield Problem(("enabled",), "a disabled device without a link", expected)
        if "demote" in self.model_fields_set:
            yield Problem(
                ("demote",), "demote on a device without a link", "no demote, because nothing is read"
            )


_DRIVER_ONLY_DEFAULTS: Final = frozenset({"scan", "write"})
"""Keys in `defaults` that apply only to tags read by a driver. Virtual tags do not inherit them."""


def keys_of(model: type[Tag]) -> frozenset[str]:
    """Return the YAML keys that a tag model accepts, without the `uid` that is its identity."""
    keys = frozenset(field.alias or name for name, field in model.model_fields.items())
    return keys - {UID} if takes_uid(model) else keys


VIRTUAL_KEYS: Final = keys_of(VirtualTag)
INHERITED_VIRTUAL_KEYS: Final = VIRTUAL_KEYS - _DRIVER_ONLY_DEFAULTS


def as_virtual(
    node: Node, defaults: AbstractSet[int], *, driver_keys: Callable[[], frozenset[str]]
) -> Node | None:
    """Return the node to validate as a virtual tag, or None unless it has `expr` and no driver keys of its
    own.

    `defaults` holds the ids of nodes inherited from `defaults`. Inherited keys that do not apply are removed.
    `driver_keys` may import every driver, so it is called only for a key that calculated tags do not have.
    """
    if not isinstance(node, Mapping) or "expr" not in node.items:
        return None
    of_driver = {key for key in node.items if key not in VIRTUAL_KEYS and key in driver_keys()}
    of_device = of_driver | _DRIVER_ONLY_DEFAULTS
    explicit_keys = {key for key, child in node.items.items() if id(child) not in defaults}
    if explicit_keys & of_driver:
        return None
    return without(node, *[key for key in node.items if key in of_device and key not in explicit_keys])
