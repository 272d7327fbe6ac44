"""Describes time-window tags and their inputs without names, to recognise them in another configuration."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from gateway.config.keys.value_keys import VALUE_KEYS
from gateway.config.model import uid_of
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.site import TagSpec
from gateway.config.tag import Tag
from gateway.config.tags.virtual import VirtualTag
from gateway.core.aggregates.time_spans import BOOLEAN_FUNCTIONS
from gateway.core.point import INTERNAL_PREFIX, Point
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.plan.calculated.signatures import Signatures, digest
from gateway.pipeline.translate.expressions.expression_tags import replace_references
from gateway.pipeline.windows.plan import WindowTag

_IGNORED_TAG_FIELDS: Final = frozenset(Tag.model_fields) - {"expr", "convert", "result", *VALUE_KEYS}
_WITHOUT_UNIT: Final = frozenset({"count", *BOOLEAN_FUNCTIONS})


class WindowKeys:
    """Builds the keys of groups, once for all devices of a template."""

    def __init__(self, signatures: Signatures) -> None:
        self._signatures: Final = signatures
        self._shared: Final[dict[int, tuple[StateKey, ...]]] = {}  # by id of the specs
        self._scalings: Final[dict[int, str]] = {}  # by id of the model
        self._equal: Final[dict[tuple[StateKey, ...], tuple[StateKey, ...]]] = {}

    def of(self, device: str, specs: Sequence[TagSpec], tags: Sequence[WindowTag]) -> tuple[StateKey, ...]:
        """Return the key of each tag of a group."""
        if id(specs) in self._shared:
            return self._shared[id(specs)]
        keys, is_local = list[StateKey](), True
        for spec, tag in zip(specs, tags, strict=True):
            assert isinstance(spec.model, VirtualTag)
            expr, while_ = spec.model.expr.strip(), (spec.model.while_ or "").strip()
            spans = tag.text.removeprefix(expr).removesuffix(while_)
            call, condition = self._signatures.of(expr, device), self._signatures.of(while_, device)
            is_local = is_local and call.is_local and condition.is_local
            keys.append(
                StateKey(
                    uid_of(spec.model) or spec.name,
                    call.by_identity + spans + condition.by_identity,
                    digest(call.by_address + spans + condition.by_address),
                    () if tag.function in _WITHOUT_UNIT else call.units,
                    self._scaling(expr, device, frozenset()),
                )
            )
        result = self._equal.setdefault(tuple(keys), tuple(keys))
        if is_local:
            self._shared[id(specs)] = result
        return result

    def _scaling(self, expr: str, device: str, seen: frozenset[str]) -> str:
        """Return a digest of the definitions of an expression's inputs, and of theirs, without names."""

        def definition(text: str) -> str:
            name = text if "/" in text else f"{device}/{text}"
            if name in seen or (spec := self._signatures.points.tag(name)) is None:
                return "_"
            if id(spec.model) not in self._scalings:
                settings = _settings(spec.model)
                if isinstance(spec.model, VirtualTag):
                    inner = self._scaling(spec.model.expr, name.partition("/")[0], seen | {name})
                    settings = {"expr": inner, "convert": spec.model.convert}
                self._scalings[id(spec.model)] = digest(repr(settings))
            return self._scalings[id(spec.model)]

        return digest(replace_references(expr, definition))


def _settings(model: Tag) -> dict[str, Any]:
    return {key: value for key, value in model if key not in _IGNORED_TAG_FIELDS}


class Definitions:
    """The keys that determine the value of a tag, such as its address and scale, to compare at a reload."""

    def __init__(self, points: FieldPoints) -> None:
        self._signatures: Final = Signatures(points)
        # by id of the model, which the devices of a template share
        self._cache: Final[dict[int, object]] = {}

    def for_point(self, point: Point) -> object:
        """Return the settings that determine a point's value, or None if it is not a configured tag."""
        spec = self._signatures.points.tag(point.name)
        if spec is None:
            return None
        if id(spec.model) not in self._cache:
            settings = _settings(spec.model)
            if isinstance(spec.model, VirtualTag):
                device = point.device.removeprefix(INTERNAL_PREFIX)
                settings.pop("source", None)
                for key in ("expr", "while_"):
                    settings[key] = self._signatures.of(settings[key] or "", device).by_identity
            self._cache[id(spec.model)] = settings
        return self._cache[id(spec.model)]
