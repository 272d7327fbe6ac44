"""Applies a device's `ct_ratio` to its tags before they are validated, so that it acts like their `scale`.

A ratio multiplies each current, power and energy. Users may have compensated a unit in another spelling,
such as `KW`, by a scale or a limit. So such a tag is undecided, and stays as it is, if it has a conversion
of its own or controls something.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, TypeGuard

from gateway.config.faults import ErrorEntry
from gateway.config.mapfiles.maps import installed_maps
from gateway.config.parsing.tree import Mapping, Node, Scalar, Sequence, to_python, without
from gateway.config.resolve.calculated import CalculatedTag, ResettableCounterTag
from gateway.config.resolve.left_out import references_pattern
from gateway.config.site import RatioTags, Site
from gateway.core.values.unit_spellings import electrical_unit

KEY: Final = "ct_ratio"
_MEASURED: Final = frozenset({"A", "W", "VA", "var", "Wh", "VAh", "varh"})
_OTHER_NAME: Final = re.compile(r"(?<![\w.])(?!value\b)[^\W\d]\w*\b(?!\s*\()")  # neither `value` nor a call


def with_ct_ratio(
    tags: Mapping,
    ratio: Node,
    *,
    is_secondary: bool,
    is_multiplied: Callable[[str], bool | None],
    own_files: Container[str],
    report: Callable[[ErrorEntry], None],
) -> tuple[Mapping, RatioTags]:
    """Return the tags with their currents, powers and energies multiplied by a valid ratio, and their names.

    A `range` from a map describes the meter's own values, and is multiplied too. One in `own_files` stays.
    `is_multiplied` decides about a tag in another spelling. With None, the tag's own keys do.
    """
    factor, result, names = to_python(ratio), without(tags), RatioTags([], [], [])
    shipped = () if is_secondary else installed_maps()
    for key, node in tags.items.items():
        if not isinstance(node, Mapping) or not _is_measured(keys := to_python(node)):
            continue
        if _is_primary(node, shipped):
            continue
        name, scale, expr = str(key), keys.get("scale"), keys.get("expr")
        if keys.get("primary") is None and not _is_standard(_unit(keys)):
            decided = is_multiplied(name)
            if not (scale is None and expr is None if decided is None else decided):
                names.undecided.append(name)
                continue
            names.respelled.append(name)
        names.multiplied.append(name)
        result.items[key] = tag = without(node)
        is_own_scale = scale == factor and node.items["scale"].place.file in own_files
        if is_own_scale or (isinstance(expr, str) and _OTHER_NAME.search(expr)):
            found = f"`scale: {scale}`" if is_own_scale else "an `expr` that uses other values"
            expected = "`primary: true` in that tag, if it includes the ratio already"
            report((ratio.place, f"{KEY}, and {found} in tag {name}", expected))
        elif expr is None and (scale is None or _is_number(scale)):
            tag.put(
                "scale", ratio.place, Scalar(_product(1 if scale is None else scale, factor), ratio.place)
            )
        else:
            tag.put("expr", ratio.place, Scalar(f"({expr or 'value'}) * {factor}", ratio.place))
        limits = node.items.get("range")
        if isinstance(limits, Sequence) and limits.place.file not in own_files:
            ends = [
                Scalar(_product(end, factor), limits.place) for end in to_python(limits) if _is_number(end)
            ]
            tag.items["range"] = Sequence(limits.place, ends)
    if tags.items and not names.multiplied and not names.undecided:
        found = "a CT ratio that no tag is known to need"
        expected = "1: set the ratio in the meter. If that is impossible, switch on `secondary`"
        report((ratio.place, found, expected))
    return result, names


def controlling_respelled(site: Site) -> frozenset[str]:
    """Return the multiplied tags in another spelling that feed a bridge, a server or an alarm."""
    candidates = {
        f"{name}/{tag}" for name, item in site.devices.items() if item.ratio for tag in item.ratio.respelled
    }
    return frozenset(candidates.intersection(_controlling(site)) if candidates else ())


def _controlling(site: Site) -> Iterator[str]:
    """Yield the tags that are bridged, served or have alarms, and those from which they are calculated."""
    models = {
        f"{name}/{tag}": spec.model for name, it in site.devices.items() for tag, spec in it.tags.items()
    }
    found = {name for name, model in models.items() if model.alarm is not None}
    found.update(point.source.name for rule in site.bridge for point in rule.points)
    found.update(point.point.name for rule in site.expose for point in rule.points)
    while found := found.intersection(models):
        yield from found
        users, found = {name: models.pop(name) for name in found}, set()
        for name, model in users.items():
            if isinstance(model, CalculatedTag | ResettableCounterTag):
                found.add(model.source)
            if model.expr:
                found.update(filter(references_pattern(name.partition("/")[0], model.expr).fullmatch, models))


def _is_primary(tag: Mapping, shipped: tuple[Path, ...]) -> bool:
    """Return whether a tag includes the ratio. Most meters apply it, so that is the default in our maps."""
    if (stated := to_python(tag).get("primary")) is not None:
        return bool(stated)
    files = {node.place.file for node in tag.items.values()}
    return any(Path(file).is_relative_to(directory) for file in files for directory in shipped)


def _unit(keys: dict[str, Any]) -> str:
    convert = keys.get("convert")
    return str(keys.get("unit") or (convert.get("to") if isinstance(convert, dict) else None))


def _is_standard(unit: str) -> bool:
    """Return whether a unit has its standard spelling. `var` has none: `VAr` and `VAR` are as usual."""
    return re.sub(r"(?i)var", "var", unit) == "".join(electrical_unit(unit))


def _is_measured(keys: dict[str, Any]) -> bool:
    """Return whether a tag is a current, power or energy that the meter measures behind its transformers."""
    meter = keys.get("meter")
    return (
        keys.get("at") is not None  # a calculated tag follows its inputs
        and electrical_unit(_unit(keys))[1] in _MEASURED
        and all(keys.get(key) is None for key in ("write", "write_defaults"))
        and not (isinstance(meter, dict) and meter.get("medium", "energy") != "energy")
    )


def _is_number(value: object) -> TypeGuard[float]:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _product(number: float, factor: float) -> float:
    """Multiply two numbers as they are written: 0.1 * 3 is 0.3."""
    return float(Decimal(repr(number)) * Decimal(repr(factor)))
