"""Adds versions to a repository, and removes old ones."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.fleet.content.packing import all_pieces, pack
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import KINDS, MANIFEST_BYTES_MAX, Kind, Manifest
from gateway.fleet.repository.editor import Change, Editor, Outcome
from gateway.fleet.repository.state import ORDER_FIELD, RepositoryState, check_name
from gateway.fleet.trust.layout import (
    ROOT,
    TIMESTAMP,
    TIMESTAMP_PATH,
    metadata_path,
    root_versions,
    target_path,
)

DELTAS_MAX: Final = 3  # a gateway that has one of so many last versions fetches only the difference


def check_new(editor: Editor, manifest: Manifest) -> None:
    """Before its pieces are written. A version never changes, so its name means the same everywhere."""
    check_name("the name", manifest.name)
    check_name("the version", manifest.version)
    for group in manifest.groups:
        check_name("the name of a group", group)
    editor.require_keys(manifest.kind)
    editor.edit(Change(), manifest.kind)
    if any(one.path.casefold() == manifest.path.casefold() for one in editor.state.entries(manifest.kind)):
        raise FleetError(
            f"the repository has {manifest.kind} {manifest.name} {manifest.version} already. "
            "A version never changes: give this one a new number"
        )


def add_folder(editor: Editor, manifest: Manifest, folder: Path) -> tuple[Manifest, Outcome]:
    """Pack a folder as the content of this manifest, with deltas against the last versions, and sign it."""
    check_new(editor, manifest)
    older = [
        one.content
        for one in editor.state.manifests(manifest.kind, manifest.name)
        if one.content is not None and one.needs.machine in {"", manifest.needs.machine}
    ]
    content = pack(folder, editor.state.folder, older[-DELTAS_MAX:])
    manifest = msgspec.structs.replace(manifest, content=content)
    return manifest, add_manifest(editor, manifest)


def add_manifest(editor: Editor, manifest: Manifest) -> Outcome:
    """Sign a manifest whose pieces are there. No gateway installs it until it is published to a group."""
    check_new(editor, manifest)
    change = Change()
    entry = editor.write_target(manifest.path, manifest, MANIFEST_BYTES_MAX)
    entry.unrecognized_fields[ORDER_FIELD] = editor.state.publication
    editor.edit(change, manifest.kind).targets[manifest.path] = entry
    return editor.submit(change)


def remove_version(editor: Editor, kind: Kind, name: str, version: str) -> Outcome:
    """Unless a plan has it. Its files go with `remove_unused`."""
    entries = editor.state.find(kind, name, version)
    for state in _with_waiting(editor):
        for group in state.groups:
            if any(
                (one.kind, one.name, one.version) == (kind, name, version)
                for one in state.plan(group).rollouts
            ):
                raise FleetError(
                    f"{kind} {name} {version} is published to {group}: publish another, or withdraw it"
                )
    editor.require_keys(kind)
    change = Change()
    for entry in entries:
        del editor.edit(change, kind).targets[entry.path]
    return editor.submit(change)


def remove_unused(editor: Editor) -> int:
    """Delete what neither the newest publication nor a waiting change needs. Returns the bytes."""
    folder = editor.state.folder
    used = {TIMESTAMP_PATH, *(metadata_path(ROOT, version) for version in root_versions(folder))}
    for state in _with_waiting(editor):
        used.update(_files_of(state))
    freed_bytes = 0
    for top in ("metadata", "targets", "pieces"):
        for path in sorted((folder / top).rglob("*"), reverse=True):
            if path.is_dir() and not path.is_symlink():
                if not any(path.iterdir()):
                    path.rmdir()
            elif path.relative_to(folder).as_posix() not in used:
                freed_bytes += path.lstat().st_size
                path.unlink()
    return freed_bytes


def _with_waiting(editor: Editor) -> list[RepositoryState]:
    return [editor.state, *(editor.state.after(change.roles) for change in editor.waiting)]


def _files_of(state: RepositoryState) -> Iterator[str]:
    for role, metadata in state.roles.items():
        if role != TIMESTAMP:
            yield metadata_path(role, metadata.signed.version)
        for entry in getattr(metadata.signed, "targets", {}).values():
            yield target_path(entry.path, entry.hashes["sha256"])
    for kind in KINDS:
        for manifest in state.manifests(kind):
            pieces = [manifest.configuration, *manifest.configurations.values()]
            if manifest.content is not None:
                pieces += all_pieces(manifest.content, state.source)
            yield from (piece.path for piece in pieces if piece is not None)
