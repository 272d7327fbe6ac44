"""Checks the functions of plug-in files that a configuration names, and the place of those files."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path

from gateway.config.faults import Collector
from gateway.config.parsing.tree import FilePosition, Node, position_of
from gateway.config.plugin_files.names import PluginFunction, has_plugin_directory
from gateway.config.site import DeviceSpec, LinkSpec


def uses_of(
    root: Node, links: Mapping[str, LinkSpec], devices: Iterable[DeviceSpec]
) -> Iterator[tuple[FilePosition, PluginFunction]]:
    """Yield the functions that links and devices name. `root` has the devices with their templates."""
    specs: list[LinkSpec | DeviceSpec] = [*links.values(), *devices]
    for spec in specs:
        for key, function in spec.model.plugin_functions():
            yield position_of(root, (*spec.path, key)), function


def check_functions(collector: Collector, writable: Iterable[Path]) -> tuple[str, ...]:
    """Check `collector.plugin_functions`, and return the names of their files.

    A function that cannot be called is only a warning: its input waits, and the rest of the site runs.
    `writable` has the directories whose content logins, imports and backups can change.
    """
    if not collector.plugin_functions and not has_plugin_directory():
        return ()
    from gateway.config.plugin_files.declarations import misplaced_code, plugin_path, read_plugin_file

    if (overlap := misplaced_code(writable)) is not None:
        found = f"plug-in code at {overlap[0]}, which overlaps {overlap[1]}"
        expected = "a plug-in directory outside the configuration and the state, which users can write to"
        collector.add((collector.root.place, found, expected))
    read = cache(lambda name: read_plugin_file(plugin_path(name)))
    for position, function in collector.plugin_functions:
        if error := read(function.file).error_of(function):
            expected = "a function of a plug-in file: what needs it will wait"
            collector.warn((position, f"{function}, but {error}", expected))
    return tuple(sorted({function.file for _, function in collector.plugin_functions}))
