"""Reads the simple sections that every site has."""

from __future__ import annotations

from typing import Any, Final

from gateway.config.faults import Collector, validate
from gateway.config.keys.console import ConsoleSection
from gateway.config.model import Model
from gateway.config.models import GatewaySection, ScanSection
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.tree import FilePosition, Mapping, Sequence, is_null, to_python
from gateway.config.resolve.links import resolve_file_paths
from gateway.config.site import CONTINUOUS, ScanClass
from gateway.config.values import NAME_EXPECTED, is_name

DEFAULT_SCAN: Final = ScanClass(name="normal", every_ns=1_000_000_000)
"""The default scan class of tags, used unless the `scan` section redefines it."""


def read_section(model: type[Model], key: str, root: Mapping, errors: Collector) -> Any:
    """Validate a section that consists of a single model. Return the model, or None if it has errors."""
    node = root.items.get(key)
    if node is None or is_null(node):
        node = Mapping(root.places.get(key, root.place))
        if model is GatewaySection:
            errors.add((node.place, "no 'gateway'", "gateway: {name: NAME, site: SITE}"))
            return None
    result, model_errors = validate(model, node, to_python(node), root.places.get(key, root.place))
    for error in model_errors:
        errors.add(error)
    return None if model_errors else result


def read_console(root: Mapping, errors: Collector) -> ConsoleSection | None:
    """Return `console` with absolute paths, or None if it has errors."""
    console: ConsoleSection | None = read_section(ConsoleSection, "console", root, errors)
    if console is None or console.openid is None:
        return console
    node = root.items["console"]
    assert isinstance(node, Mapping)
    openid = resolve_file_paths(console.openid, node.items["openid"], node.places["openid"], errors)
    return console.model_copy(update={"openid": openid})


def read_scans(root: Mapping, errors: Collector) -> dict[str, ScanClass]:
    """Return the scan classes of the `scan` section by name, including the default class."""
    scans: dict[str, ScanClass] = {}
    section = root.items.get("scan")
    if isinstance(section, Mapping):
        for name, node in section.items.items():
            position: FilePosition = section.places[name]
            if not is_name(name):
                errors.add((position, f"{format_value(name)} as the name of a scan class", NAME_EXPECTED))
                continue
            value = to_python(node)
            if value == "continuous":
                scans[str(name)] = ScanClass(name=str(name), every_ns=CONTINUOUS)
                continue
            data = value if isinstance(node, Mapping) else {"every": value}
            model, model_errors = validate(
                ScanSection, node, data, node.place if isinstance(node, Sequence) else position
            )
            for error_position, found_text, expected in model_errors:
                error_position = error_position if isinstance(node, Mapping) else node.place
                errors.add(
                    (
                        error_position,
                        found_text,
                        f"{expected}, or continuous" if found_text == format_value(value) else expected,
                    )
                )
            every_ns = model.every_ns if model is not None else DEFAULT_SCAN.every_ns
            spread = model.spread if model is not None else False
            scans[str(name)] = ScanClass(name=str(name), every_ns=every_ns, spread=spread)
    scans.setdefault(DEFAULT_SCAN.name, DEFAULT_SCAN)
    return scans


def interval_class(name: str) -> ScanClass | None:
    """Return the scan class that a duration such as `500ms` stands for, or None if it is no valid one."""
    try:
        return ScanClass(name=name, every_ns=ScanSection.model_validate({"every": name}).every_ns)
    except ValueError:
        return None
