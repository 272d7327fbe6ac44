"""Turns validation errors into faults with field paths, and decides which of them reject an edit."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.api.request import Fault
from gateway.config.editing.document import Path
from gateway.config.editing.fault_paths import FaultPaths
from gateway.config.editing.operations import EditResult
from gateway.config.editing.style import is_tags
from gateway.config.editing.workspace import Workspace

_LINE: Final = re.compile(r"(?s)(.+?):(\d+):(\d+): found (.*?), expected (.*)")
_UNMATCHED: Final = re.compile(r"(?:'([^/']+)/\*')?.*, which no (?:writable )?tag matches")


def parse_error_line(line: str) -> Fault:
    """Parse `FILE:LINE:COLUMN: found …, expected …` into its parts."""
    match = _LINE.fullmatch(line)
    if match is None:
        return Fault(text=line)
    return Fault(
        file=match[1],
        line=int(match[2]),
        column=int(match[3]),
        found=match[4],
        expected=match[5],
        text=line,
    )


def faults_with_paths(workspace: Workspace, lines: Sequence[str], *, directory: str = "") -> list[Fault]:
    """Parse the errors of a configuration and add their field paths. `directory` is cut from file names."""
    faults = [parse_error_line(line.replace(f"{directory}/", "") if directory else line) for line in lines]
    if not faults:
        return []
    paths = FaultPaths(workspace, [(fault.file, fault.line) for fault in faults])
    return [
        msgspec.structs.replace(fault, path=paths.path_at(fault.file, fault.line, fault.column, fault.found))
        for fault in faults
    ]


def fault_parts(fault: Fault) -> tuple[Path, str, str]:
    """Return a fault's field path, its text without its position, and its text with it."""
    return (
        fault.path,
        f"found {fault.found}, expected {fault.expected}" if fault.found else fault.text,
        fault.text,
    )


def blocking_faults(
    errors: Sequence[Fault], earlier: Sequence[Fault], edit: EditResult, workspace: Workspace
) -> list[Fault]:
    """Return the errors that an edit has caused. `earlier` has those of the draft before the edit.

    A rule may select the tags of a device that has none yet, or lose its last tag: forms need these states.
    """
    known = Counter(_identity(edit.names.new_path(fault.path), fault) for fault in earlier)
    edited = {_entry_of(path) for path in (*edit.paths, *edit.added)}
    blocking = []
    for fault in errors:
        is_edited = any(fault.path[:depth] in edited for depth in range(1, len(fault.path) + 1))
        identity = _identity(fault.path, fault)
        if known[identity]:
            known[identity] -= 1
        elif (unmatched := _UNMATCHED.fullmatch(fault.found)) is not None:
            device = unmatched[1]
            if is_edited and device != "*" and not (device and workspace.node_at(("devices", device))):
                blocking.append(fault)
        elif is_edited or not earlier:  # fixing one error can reveal others, anywhere
            blocking.append(fault)
    return blocking


def _identity(path: Path, fault: Fault) -> tuple[Path, str]:
    """Return what identifies a fault although lines and list indexes shift."""
    return tuple(part for part in path if isinstance(part, str)), fault.found or fault.text


def _entry_of(path: Path) -> Path:
    """Return the path of the tag, link, device or rule that contains a path."""
    return path[:4] if is_tags(path[:3]) else path[:2]
