"""Applies a device's `ct_ratio` to its tags before they are validated, so that it acts like their `scale`."""

from __future__ import annotations

import re
from collections.abc import Callable, Container
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, TypeGuard

from gateway.config.faults import ErrorEntry
from gateway.config.mapfiles.maps import installed_maps
from gateway.config.parsing.tree import Mapping, Node, Scalar, Sequence, to_python, without

KEY: Final = "ct_ratio"
_UNIT: Final = re.compile(r"[mkMG]?(?:A|(?:W|VA|(?i:var))h?)")
_OTHER_NAME: Final = re.compile(r"(?<![\w.])(?!value\b)[^\W\d]\w*\b(?!\s*\()")  # neither `value` nor a call


def with_ct_ratio(
    tags: Mapping, ratio: Node, own_files: Container[str], report: Callable[[ErrorEntry], None]
) -> Mapping:
    """Return the tags with their currents, powers and energies multiplied by a valid ratio.

    A `range` from a map describes the meter's own values, and is multiplied too. One in `own_files` stays.
    """
    factor, result, is_used = to_python(ratio), without(tags), False
    shipped = installed_maps()
    for name, node in tags.items.items():
        if not isinstance(node, Mapping) or not _is_measured(keys := to_python(node)):
            continue
        if _is_primary(node, shipped):
            continue
        result.items[name] = tag = without(node)
        is_used, scale, expr = True, keys.get("scale"), keys.get("expr")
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
    if tags.items and not is_used:
        found = f"{KEY} in a device whose tags are no currents, powers or energies, or may include the ratio"
        expected = (
            f"no {KEY}: set the ratio in the meter. If the meter cannot apply it, "
            "add `defaults: {primary: false}` to the device"
        )
        report((ratio.place, found, expected))
    return result


def _is_primary(tag: Mapping, shipped: tuple[Path, ...]) -> bool:
    """Return whether a tag includes the ratio. Most meters apply it, so that is the default in our maps."""
    if (stated := to_python(tag).get("primary")) is not None:
        return bool(stated)
    files = {node.place.file for node in tag.items.values()}
    return any(Path(file).is_relative_to(directory) for file in files for directory in shipped)


def _is_measured(keys: dict[str, Any]) -> bool:
    """Return whether a tag is a current, power or energy that the meter measures behind its transformers."""
    convert, meter = keys.get("convert"), keys.get("meter")
    unit = keys.get("unit") or (convert.get("to") if isinstance(convert, dict) else None)
    return (
        keys.get("at") is not None  # a calculated tag follows its inputs
        and bool(_UNIT.fullmatch(str(unit)))
        and all(keys.get(key) is None for key in ("write", "write_defaults"))
        and not (isinstance(meter, dict) and meter.get("medium", "energy") != "energy")
    )


def _is_number(value: object) -> TypeGuard[float]:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _product(number: float, factor: float) -> float:
    """Multiply two numbers as they are written: 0.1 * 3 is 0.3."""
    return float(Decimal(repr(number)) * Decimal(repr(factor)))
