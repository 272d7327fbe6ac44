"""`gateway journal documents`, and the lines about documents in `gateway journal stat`."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import msgspec

from gateway.core import formatting
from gateway.terminal.journal import parse_position, report_damage
from gateway.terminal.json_output import ALWAYS_JSON_OPTION

if TYPE_CHECKING:
    from gateway.features.documents.records import StoredDocument
    from gateway.features.documents.storage.inspection import DocumentsView


@click.command("documents", short_help="Print a journal's documents, without their content.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--after", metavar="EPOCH/NUMBER", default="0/0", help="Only documents after this one.")
@ALWAYS_JSON_OPTION
def journal_documents(directory: Path, after: str) -> None:
    """Print a journal's documents, without their content.

    Each document in DIR (a state directory) is printed as a line of JSON, with its metadata and the
    destinations that it is still queued for. The exit code is 1 if the journal is damaged.
    """
    from gateway.disk.filesystem import RealFileSystem
    from gateway.features.documents.storage.inspection import inspect_documents
    from gateway.pipeline.journal.inspection import journal_directory

    position = parse_position(after)
    filesystem = RealFileSystem()
    view = inspect_documents(journal_directory(directory), filesystem)
    if view is None:
        return
    out = sys.stdout.buffer
    for stored, waiting in view.documents(after=position):
        out.write(msgspec.json.encode(_without_contents(stored, waiting)) + b"\n")
    out.flush()
    raise SystemExit(report_damage([("documents", view.lane)]))


def _without_contents(stored: StoredDocument, waiting: Sequence[str]) -> dict[str, Any]:
    """Return the fields to print. The routing fields are omitted because they may be patient data."""
    from gateway.core.formatting import rfc3339
    from gateway.features.documents.records import id_text

    document = stored.document
    fields: dict[str, Any] = {
        "e": stored.position[0],
        "n": stored.position[1],
        "received": rfc3339(document.received_ns),
        "id": id_text(stored.id),
        "source": stored.source,
        "type": document.type,
        "label": stored.label,
        "size": document.size_bytes,
        "sha256": document.digest,
        "for": stored.destinations,
        "waiting": waiting,
    }
    return fields | ({"note": stored.note} if stored.note else {})


def stat_lines(view: DocumentsView) -> Iterator[str]:
    """Yield the size of the stored documents, and the backlog of each destination."""
    count, size = view.objects()
    spool = f", {count} large objects totalling {formatting.size(size)}" if count else ""
    records = sum(segment.records for segment in view.lane.files)
    yield (
        f"documents: {formatting.format_count(records, 'record')}, "
        f"{formatting.size(view.lane.size_bytes)}{spool}"
    )
    for queue in view.queues():
        hold_text = "" if queue.held is None else f"; held: {queue.held}"
        backlog = (
            f"{queue.waiting} waiting, {formatting.size(queue.waiting_bytes)}"
            if queue.waiting
            else "up to date"
        )
        lost = f", {queue.lost} lost" if queue.lost else ""
        yield f"  for {queue.name}: {backlog}{lost}{hold_text} (as last saved)"


def stat_fields(view: DocumentsView) -> dict[str, object]:
    """Return the figures of `stat_lines` for `--json`."""
    count, size = view.objects()
    keys = ("name", "waiting", "waiting_bytes", "lost", "held")
    queues = [{key: getattr(queue, key) for key in keys} for queue in view.queues()]
    return {"large_objects": count, "large_object_bytes": size, "queues": queues}
