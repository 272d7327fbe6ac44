"""`gateway maps NAME [FILE]…` for document maps: what a map ignores, and what it drops of given documents."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from gateway.config.document_maps import DocumentMaps
from gateway.config.documents import is_document_map, load_document_map
from gateway.config.files import MAIN_FILE
from gateway.config.load import load
from gateway.core.errors import GatewayError
from gateway.pipeline.maps.coverage import MapCoverage, Outcome
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.faults import nearest
from gateway.terminal.text import echo


def find_document_map(name: str, config: Path) -> Path | None:
    """Return the file of the document map with this name or path, if there is one."""
    if name.endswith(".yaml"):
        return Path(name) if is_document_map(Path(name)) else None
    return _paths(config).get(name)


def print_document_map(path: Path) -> None:
    """Print a map's sources, its notes, and the places that it ignores."""
    one = load_document_map(path)
    echo(f"{path.stem}: {one.about.title}")
    echo(f"file     {path}")
    _print_section("sources", [f"{source.title}: {source.address}" for source in one.about.sources])
    _print_section("notes", one.about.notes)
    lines = []
    for entry in one.shared.ignored:
        parts = f" (parts {' '.join(entry.parts)})" if entry.parts else ""
        when = "".join(f" if {place} is {' or '.join(texts)}" for place, texts in entry.when.items())
        lines += [" ".join(entry.at) + parts + when, f"  {entry.why}"]
    _print_section("ignored", lines or ["the map lists nothing"])


def print_coverage(name: str, files: Sequence[Path], config: Path) -> int:
    """Print the places that a map does not carry over, never their values. Return the exit code."""
    path = find_document_map(name, config)
    if path is None:
        raise GatewayError(f"no map '{name}' for documents{nearest(name, _paths(config))}")
    coverage = MapCoverage(load_document_map(path), systems=_systems(config))
    is_complete = True
    for file in files:
        try:
            documents = coverage.translator.kind.split(file.read_bytes())
        except OSError as error:
            raise GatewayError(f"{file}: {error.strerror}") from None
        for number, data in enumerate(documents, 1):
            title = f"{file}, document {number}" if len(documents) > 1 else str(file)
            is_complete &= _print_document(coverage, title, data)
    return 0 if is_complete else 1


def _print_document(coverage: MapCoverage, title: str, data: bytes) -> bool:
    try:
        if not coverage.translator.takes(data):
            echo(f"{title}: the map does not apply to it")
            return True
        findings = coverage.check(data)
    except ValueError as error:
        echo(f"{title}: refused: {error}")
        return False
    counts = Counter(finding.outcome for finding in findings)
    echo(f"{title}: {', '.join(f'{counts[outcome]} {outcome.value}' for outcome in Outcome)}")
    by_reason: dict[str, list[str]] = {}
    for value, outcome, why in findings:
        if outcome is not Outcome.CARRIED:
            by_reason.setdefault(why, []).append(value.place)
    if dropped := by_reason.pop("", None):
        _print_section("dropped", [" ".join(dropped)])
    lines = [line for why, places in by_reason.items() for line in (" ".join(places), f"  {why}")]
    _print_section("ignored", lines)
    return not dropped


def _print_section(title: str, lines: Sequence[str]) -> None:
    for index, line in enumerate(lines):
        echo(f"{'' if index else title:8} {line}")


def _paths(config: Path) -> dict[str, Path]:
    return DocumentMaps(config if config.is_dir() else config.parent, kinds().maps).paths


def _systems(config: Path) -> dict[str, str]:
    """Return `documents.systems` of the configuration, if there is one."""
    if not (config / MAIN_FILE if config.is_dir() else config).is_file():
        return {}
    documents = load(config, kinds()).documents
    return {} if documents is None else dict(documents.systems)
