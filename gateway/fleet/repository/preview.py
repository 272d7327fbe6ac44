"""Describes what a version would change on the gateways of some groups, for `--dry-run`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from gateway.core.formatting import first_few
from gateway.fleet.content.tree import walk
from gateway.fleet.manifest import Manifest
from gateway.fleet.repository.differences import FileSummary, Summariser, Summary, describe_difference
from gateway.fleet.repository.editor import Editor
from gateway.fleet.repository.sent import SentConfiguration
from gateway.fleet.repository.state import RepositoryState
from gateway.fleet.repository.versions import unpack_content

_NAMES_SHOWN: Final = 100
_NOT_COMPARABLE: Final = (
    "cannot compare: the published version is encrypted and was not added on this machine"
)


def preview_files(
    state: RepositoryState, manifest: Manifest, groups: Sequence[str], folder: Path, work: Path
) -> Iterator[str]:
    """Yield the differences between `folder` and the version that each group has."""
    summariser = Summariser()
    new = _summarise_folder(summariser, folder)
    for index, (heading, _, published) in enumerate(_group_by_published_version(state, manifest, groups)):
        yield heading
        old: Summary = {}
        if published is not None and published.content is not None:
            unpacked = unpack_content(state, published.content, work / "published" / str(index))
            old = _summarise_folder(summariser, unpacked)
        yield "  every gateway:"
        yield from (f"    {line}" for line in describe_difference(old, new))


def preview_configuration(
    editor: Editor,
    manifest: Manifest,
    groups: Sequence[str],
    files: Mapping[str, Mapping[str, bytes]],
    *,
    group_of: Mapping[str, str],
    summariser: Summariser,
) -> Iterator[str]:
    """Yield the differences for each gateway.

    `files` is keyed by gateway; the empty name stands for every gateway. `group_of` maps gateways to their
    groups, where known.
    """
    for heading, sharing, published in _group_by_published_version(editor.state, manifest, groups):
        yield heading
        sent = None if published is None else SentConfiguration(editor, published, summariser)
        differences: dict[str, Sequence[str]] = {}
        for gateway in dict.fromkeys([*files, *(published.configurations if published else ())]):
            if gateway in group_of and group_of[gateway] not in sharing:
                continue
            old, new = {} if sent is None else sent.summary_of(gateway), files.get(gateway, files.get(""))
            if new is None:
                differences[gateway] = [
                    "not included: it keeps its current configuration and will need attention"
                ]
            else:
                differences[gateway] = difference_lines(old, summariser.summarise(new))
        yield from by_gateways(differences)


def difference_lines(old: Summary | None, new: Summary) -> list[str]:
    """Return the lines that describe the difference. `old` is None if the published files are unknown."""
    return [_NOT_COMPARABLE] if old is None else list(describe_difference(old, new))


def by_gateways(differences: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield each difference once, below the names of the gateways that have it."""
    gateways: dict[tuple[str, ...], list[str]] = {}
    everyone = "every other gateway" if len(differences) > 1 else "every gateway"
    for gateway, lines in differences.items():
        gateways.setdefault(tuple(lines), []).append(gateway or everyone)
    for lines, names in gateways.items():
        yield f"  {first_few(names, _NAMES_SHOWN)}:"
        yield from (f"    {line}" for line in lines)


def _group_by_published_version(
    state: RepositoryState, manifest: Manifest, groups: Sequence[str]
) -> Iterator[tuple[str, list[str], Manifest | None]]:
    """Group `groups` by their published version, and yield a heading, the groups and the
    manifest for each.
    """
    sharing: dict[tuple[str, str] | None, list[str]] = {}
    for group in groups:
        rollouts = state.plan(group).rollouts if group in state.groups else ()
        replaced = (old for old in rollouts if old.replaces(manifest.kind, manifest.name))
        sharing.setdefault(next(((old.name, old.version) for old in replaced), None), []).append(group)
    for version, names in sharing.items():
        candidates = () if version is None else state.manifests(manifest.kind, *version)
        fitting = (old for old in candidates if old.needs.machine in {"", manifest.needs.machine})
        before = "nothing" if version is None else " ".join(version)
        heading = f"{', '.join(names)}: {manifest.kind} {manifest.name} {manifest.version} replaces {before}"
        yield heading, names, next(fitting, None)


def _summarise_folder(summariser: Summariser, folder: Path) -> Summary:
    """Summarise a folder one file at a time, because a release is large."""
    summary: dict[str, FileSummary] = {}
    for path, _ in walk(folder):
        file = folder / path
        data = bytes(file.readlink()) if file.is_symlink() else file.read_bytes()
        summary |= summariser.summarise({path: data})
    return summary
