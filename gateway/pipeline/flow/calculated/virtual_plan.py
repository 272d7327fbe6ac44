"""The inputs and evaluation order of calculated tags. `engine.py` executes the plan."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, TypeAlias

import msgspec

from gateway.core.aggregates.time_spans import SpanGrid
from gateway.core.point import Layout, Value
from gateway.pipeline.translate.stored_units import corrected_unit, is_any_unit_changed

if TYPE_CHECKING:  # a site without calculated tags does not load them
    from gateway.pipeline.flow.calculated.detection import DetectorSettings
    from gateway.pipeline.flow.calculated.redundant import RedundancyRule
    from gateway.pipeline.flow.conversion.expressions import TagExpression
    from gateway.pipeline.translate.expressions.expression_quality import QualityRule
    from gateway.pipeline.translate.expressions.expression_tags import Input

Source: TypeAlias = Layout | str
"""A trigger of calculated tags: a batch of a layout, or the name of a scan class."""
AT_PLACE: Final = "@"  # separates the settings in an origin from its place; see `InputOrigins`
_WORD: Final = re.compile(r"""'[^']*'|"[^"]*"|[\w./-]+|\S""")


def complete_origin(origin: str, location: str) -> str:
    """Add a device's location to an origin that omits it, so that the devices of a template can share it."""
    return origin + location if origin.endswith(AT_PLACE) else origin


class StateKey(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Identifies the state of a calculated or time-window tag, without names."""

    identity: str
    signature: str  # the calculation, with the identities of its inputs
    basis: str = ""  # digest of the calculation, with the addresses of its inputs
    units: tuple[str, ...] = ()  # of the inputs
    origin: str = ""  # of a time window's input, or of each `prev(tag)`
    corrections: tuple[tuple[str, str] | None, ...] = ()  # as in `Signature`; only for time windows

    def earlier_units(self, old: StateKey) -> tuple[str, ...]:
        """Return the units that the inputs really had when `old` was stored."""
        if not self.corrections or old.units == self.units:
            return old.units
        triples = zip(old.units, self.units, self.corrections, strict=False)
        return tuple([was if was == now else corrected_unit(was, units) for was, now, units in triples])

    def at_place(self, location: str) -> StateKey:
        """Return a template's key for one device."""
        return msgspec.structs.replace(self, origin=complete_origin(self.origin, location))

    def is_input_changed(self, old: StateKey) -> bool:
        """Return whether an input is known to have another origin or unit."""
        if is_any_unit_changed(self.earlier_units(old), self.units):
            return True
        if AT_PLACE in old.origin:
            return old.origin != self.origin
        # 0.3.0 stored no origins, but its basis has the addresses
        return bool(self.origin and old.basis) and old.basis != self.basis

    def is_same_calculation(self, signature: str, basis: str) -> bool:
        """Return whether stored state comes from this calculation, despite renamed inputs or other spaces."""
        if signature == self.signature or (bool(basis) and basis == self.basis):
            return True
        return _WORD.findall(signature) == _WORD.findall(self.signature)


class AlarmValues(msgspec.Struct, frozen=True, kw_only=True):
    """The values that raise any of a tag's limit or state alarms."""

    above: float = math.inf
    below: float = -math.inf
    states: tuple[Value, ...] = ()
    bits: int = 0

    def holds(self, value: Value) -> bool:
        """Return whether a value is one of them."""
        if value in self.states or (isinstance(value, int) and value & self.bits):
            return True
        return isinstance(value, int | float) and not self.below <= value <= self.above


class VirtualPoint(msgspec.Struct, frozen=True, kw_only=True):
    """One calculated tag. `sources` are its triggers, direct or through other calculated tags."""

    shown: TagExpression
    names: tuple[str, ...]  # the special variables that it uses: prev, dt, now
    inputs: tuple[Input, ...]
    rule: RedundancyRule | QualityRule | None = None  # set if it can have a result despite bad inputs
    detector: DetectorSettings | None = None  # detector that is applied to the expression's result
    alarm: AlarmValues | None = None  # set if it can raise its alarm despite a bad input
    reports_repeats: bool = False  # a window counts its readings, so an unchanged result is reported too
    start: Value = None  # initial value of `prev`
    unit_correction: tuple[str, str] | None = None  # the tag's own `corrected_unit`
    sources: frozenset[Source]
    key: StateKey | None = None  # set if it is stateful
    # if it is stateful: the identity of each input, with its unit, or for `prev(tag)` its origin
    input_keys: tuple[tuple[str, str, str], ...] = ()
    origin: str = ""  # see `InputOrigins`; empty if it is stateful or has a `grid`
    grid: SpanGrid | None = None  # set if it is calculated once for each span
    spans_kept: int = 0  # how many of those spans can still be corrected
    lowered: tuple[int, ...] = ()  # with `prev`: the positions of the inputs that a gap makes too low

    @property
    def reload_key(self) -> tuple[object, ...]:
        """The properties that must be equal for a tag to continue without interruption after a reload."""
        key, shown = self.key, self.shown
        if key is None:
            return shown.point.name, shown.expression.source, self.origin
        units = () if key.origin and self.detector is None else key.units  # `input_keys` decide instead
        return key.identity, key.signature, units, shown.point.unit

    @property
    def is_total(self) -> bool:
        """Whether the tag is a number that builds on its own previous result."""
        return "prev" in self.names and not isinstance(self.start, bool | str)

    @property
    def is_latch(self) -> bool:
        """Whether the tag is a boolean that depends only on its previous result and its current inputs."""
        is_plain = self.rule is None and not self.needs_previous_sample
        return self.names == ("prev",) and isinstance(self.start, bool) and is_plain

    @property
    def is_saved(self) -> bool:
        """Whether it has state that outlasts a restart."""
        return "prev" in self.names or self.detector is not None

    @property
    def is_stateful(self) -> bool:
        """Whether the result depends on more than the current values of the inputs."""
        return bool(self.names) or self.needs_previous_sample or self.detector is not None

    @property
    def needs_previous_sample(self) -> bool:
        """Whether the inputs must be read twice before there is a result."""
        return any(source.is_before for source in self.inputs) or (
            "dt" in self.names and "prev" not in self.names
        )


class VirtualPlan(msgspec.Struct, frozen=True):
    """All calculated tags in dependency order, and their layouts: one for each device and source."""

    points: tuple[VirtualPoint, ...] = ()
    layouts: tuple[Layout, ...] = ()
    read: tuple[Layout, ...] = ()  # the device layouts that provide the inputs
    # layouts of windows that a tag without a span grid combines with those of other windows
    combined: frozenset[Layout] = frozenset()
    every_ns: Mapping[str, int] = {}  # period of each scan class
    # tags that test quality or replace inputs, and the tags that are calculated from them
    quality_aware: frozenset[str] = frozenset()
    replacing: frozenset[str] = frozenset()  # those, and the tags with an `alarm` or calculated from one
    # tests of quality whose drivers decide when the first value is overdue
    awaiting_drivers: frozenset[str] = frozenset()
