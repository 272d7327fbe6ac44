"""Replaces the patterns of servers with explicit addresses, so that an edit moves none."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from gateway.config.editing.document import Collection, EditError, Path, YamlEntry, node_of, value_of
from gateway.config.editing.workspace import Workspace
from gateway.config.parsing import tree
from gateway.config.resolve.address_pins import Pins, choose_pins
from gateway.config.resolve.exposures import SHIFTED
from gateway.config.resolve.served_tables import served_table
from gateway.config.tags.repeat import shift_node
from gateway.core.changes.address_moves import Comparison, EarlierTable


def has_address_patterns(workspace: Workspace) -> bool:
    """Return whether a pattern in `expose` or `bridge` gives addresses to tags."""
    for section in ("expose", "bridge"):
        node = workspace.node_at((section,))
        for index in range(len(node.items) if isinstance(node, tree.Sequence) else 0):
            points, source = (workspace.node_at((section, index, key)) for key in ("points", "from"))
            keys = (
                [key for key in points.items if "*" in str(key)] if isinstance(points, tree.Mapping) else []
            )
            if any(workspace.node_at((section, index, "points", key, "at")) is not None for key in keys):
                return True
            is_pattern = isinstance(source, tree.Scalar) and "*" in str(source.value)
            if is_pattern and workspace.node_at((section, index, "to", "point")) is not None:
                return True
    return False


def keep_addresses(saved: Workspace, edited: Workspace) -> dict[str, bytes]:
    """Return the files of `edited` that must change further, so that the addresses of `saved` stay.

    If that cannot be determined or written, there are none, and the change plan reports the moves.
    """
    before, after = saved.site(), edited.site()
    if before is None or after is None:
        return {}
    comparison = Comparison([EarlierTable(served_table(before))], served_table(after))
    if comparison.is_ambiguous:  # the answer decides where the addresses belong
        return {}
    pins = choose_pins(after, comparison, is_requested=False)
    if any(edited.read_only(edited.locate(path)[0]) for path in pins):
        return {}
    write_pins(edited, pins)
    return edited.edited_files()


def write_pins(workspace: Workspace, pins: Pins) -> None:
    """Replace each pattern with an entry for each of its tags. Raises `EditError`."""
    for path in sorted(pins, key=lambda path: int(path[1]), reverse=True):  # new items shift later indexes
        if path[0] == "bridge":
            _pin_bridge(workspace, path[:2], pins[path])
        else:
            _pin_exposed(workspace, path, pins[path])


def pinned_keys(workspace: Workspace, path: Path, offset: int) -> dict[str, Any]:
    """Return the keys that `write_pins` gives to the tag at `offset` in a pattern of `expose`."""
    node = workspace.node_at(path)
    assert node is not None
    return dict(_shifted(workspace, path, tree.to_python(node), offset))


def _pin_exposed(workspace: Workspace, path: Path, offsets: dict[str, int]) -> None:
    points, entry = _open(workspace, path)
    written, repeated = value_of(entry.value), {}
    for tag, offset in offsets.items():
        value = dict(_shifted(workspace, path, written, offset))
        if points.find(tag) is None:
            points.add(tag, node_of(value), before=entry)
        else:
            repeated[tag] = value
    points.remove(entry)
    if repeated:  # one mapping cannot have a key twice
        rules, rule = _open(workspace, path[:2])
        rules.add(0, node_of(value_of(rule.value) | {"points": repeated}))


def _pin_bridge(workspace: Workspace, path: Path, offsets: dict[str, int]) -> None:
    bridges, entry = _open(workspace, path)
    written = value_of(entry.value)
    for tag, offset in offsets.items():
        to = dict(_shifted(workspace, (*path, "to"), written["to"], offset))
        bridges.add(0, node_of(written | {"from": tag, "to": to}), before=entry)
    bridges.remove(entry)


def _shifted(workspace: Workspace, path: Path, written: dict[str, Any], by: int) -> Iterator[tuple[str, Any]]:
    for key, value in written.items():
        node = workspace.node_at((*path, key))
        if key == "point" and isinstance(node, tree.Scalar):
            link, _, address = str(node.value).partition("/")
            text = str(int(address) + by) if address.isdecimal() and address[0] != "0" else None
            yield key, f"{link}/{text or tree.to_python(shift_node(tree.Scalar(address, node.place), by))}"
        elif key in SHIFTED and node is not None and value is not None:
            yield key, tree.to_python(shift_node(node, by))
        elif key != "stride":
            yield key, value


def _open(workspace: Workspace, path: Path) -> tuple[Collection, YamlEntry]:
    """Return the entry at a path with its collection, and mark all collections above it as changed."""
    name, local = workspace.locate(path)
    if reason := workspace.read_only(name):
        raise EditError(reason, file=name, line=1)
    parent = workspace.document(name).root
    while True:
        parent.is_changed = True
        key, local = local[0], local[1:]
        entry = parent.find(key) if parent.is_mapping else parent.current()[int(key)]
        if entry is None or not isinstance(entry.value, Collection):
            raise EditError(f"cannot edit {'.'.join(map(str, path))}: write its addresses by hand", file=name)
        if not local:
            return parent, entry
        parent = entry.value
