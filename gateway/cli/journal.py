"""`gateway journal`: the contents of a journal, for people (`stat`) and for programs (`dump`)."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import msgspec

from gateway.core import figures
from gateway.disk.state_directory import DOCUMENTS
from gateway.terminal.hooks import collect
from gateway.terminal.journal import EXIT_DAMAGED, parse_position, report_damage
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.disk.filesystem import FileSystem
    from gateway.disk.record import Position
    from gateway.pipeline.journal.inspection import LaneView
    from gateway.pipeline.journal.reader import Record


@click.group(short_help="Show what a journal contains.")
def journal() -> None:
    """Show what the journal of a stopped or running gateway contains; send documents in it again."""


@journal.command("dump", short_help="Print every record of a journal as a line of JSON.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--device", help="Only records of this device.")
@click.option("--after", metavar="EPOCH/NUMBER", default="0/0", help="Only records after this one.")
def journal_dump(directory: Path, device: str | None, after: str) -> None:
    """Print every record of the journal in DIR (a state directory) as a line of JSON; exit 1 if damaged."""
    raise SystemExit(dump(directory, device=device, after=parse_position(after)))


@journal.command("stat", short_help="Show sizes and times, and how far each rule is.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--verify", "is_verified", is_flag=True, help="Read every record, and show epochs.")
def journal_stat(directory: Path, is_verified: bool) -> None:  # noqa: FBT001 - click hands flags over as they are
    """Show what the journal in DIR (a state directory) contains; exit 1 if it is damaged."""
    raise SystemExit(stat(directory, is_verified=is_verified))


def dump(directory: Path, *, device: str | None, after: Position) -> int:
    """One JSON object for each record, oldest first within its lane; 1 where something is damaged."""
    from gateway.disk.filesystem import RealFileSystem
    from gateway.pipeline.journal.inspection import journal_directory, look

    filesystem = RealFileSystem()
    found = journal_directory(directory)
    if found.name == DOCUMENTS:  # never print their contents: `gateway journal documents` lists them without
        arguments = ["--after", "{}/{}".format(*after), "--", str(found.parent)]
        command = journal.commands[DOCUMENTS]
        with command.make_context(DOCUMENTS, arguments, click.get_current_context().parent) as context:
            command.invoke(context)
        return 0
    views = look(found, filesystem)
    out = sys.stdout.buffer
    for view in views:
        for record in view.records(filesystem, after=after):
            if device is None or record.batch.layout.device == device:
                out.write(msgspec.json.encode(as_object(view.name, record)) + b"\n")
    out.flush()
    return report_damage([(view.name, view) for view in views])


def as_object(lane: str, record: Record) -> dict[str, Any]:
    """A record in the words of `dump`.

    `q` names what is not good, `source` times that the device gave, `tq` times that cannot be trusted, `m`
    how many values were taken out before one.
    """
    from gateway.core.figures import rfc3339
    from gateway.core.quality import describe

    batch = record.batch
    said: dict[str, Any] = {
        "lane": lane,
        "e": record.position[0],
        "n": record.position[1],
        "rule": record.stream,
        "device": batch.layout.device,
        "scan": batch.layout.scan,
        "config": record.config_version,
        "received": rfc3339(batch.received_ns),
    }
    rows = list(batch.rows())
    quality = {point.tag: describe(quality) for point, _value, quality, _time in rows if quality}
    source = {point.tag: rfc3339(time_ns) for point, _value, _quality, time_ns in rows if time_ns is not None}
    if len({point.tag for point, *_ in rows}) < len(rows):  # a burst of events: an object holds a tag once
        said["events"] = [[point.tag, value, describe(q), time] for point, value, q, time in rows]
        return said
    said["v"] = {point.tag: value for point, value, _quality, _time in rows}
    tags = [point.tag for point, *_ in rows]
    doubted, missing = _column(batch.time_quality, tags), _column(batch.missing, tags)
    if doubted:
        said["tq"] = {tag: describe(one) for tag, one in doubted.items()}
    if missing:
        said["m"] = missing
    if quality:
        said["q"] = quality
    if source:
        said["source"] = source
    return said


def _column(column: int | tuple[int, ...], tags: Sequence[str]) -> dict[str, int]:
    """What is not 0 of a column, by tag."""
    values = column if isinstance(column, tuple) else (column,) * len(tags)
    return {tag: one for tag, one in zip(tags, values, strict=True) if one}


def stat(directory: Path, *, is_verified: bool) -> int:
    """Lanes, segments, epochs, cursors; with `is_verified` every record is read. 1 where damaged."""
    from gateway.disk.filesystem import RealFileSystem
    from gateway.pipeline.journal.inspection import journal_directory, look

    filesystem = RealFileSystem()
    found = journal_directory(directory)
    views = look(found, filesystem)
    echo(f"{found}: {figures.size(sum(view.size_bytes for view in views))} in {len(views)} lanes")
    for view in views:
        for line in _lane(view, filesystem, is_verified=is_verified):
            echo(line)
    lanes = [(view.name, view) for view in views]
    errors: list[str] = []
    for part in collect(lambda hooks: hooks.journal_parts(found), errors.append):
        for line in part.lines:
            echo(line)
        lanes.append((part.name, part.lane))
    for error in errors:
        echo(error, err=True)
    return report_damage(lanes) or (EXIT_DAMAGED if errors else 0)


def _lane(view: LaneView, filesystem: FileSystem, *, is_verified: bool) -> Iterator[str]:
    from gateway.core.figures import rfc3339

    records = sum(segment.records for segment in view.files)
    times = [
        time
        for segment in view.files
        if segment.records
        for time in (segment.first_time_ns, segment.last_time_ns)
    ]
    files = "1 segment" if len(view.files) == 1 else f"{len(view.files)} segments"
    yield (
        f"lane {view.name}: {records} records, {figures.size(view.size_bytes)} in {files}"
        f" ({view.unsealed} not sealed)"
    )
    if times:
        yield f"  {rfc3339(min(times))} to {rfc3339(max(times))}, last {_place(view.last)}"
    if view.torn is not None:
        yield (
            f"  end: {view.torn.length} bytes of {view.torn.segment} are not whole: being written, or torn"
            " by a crash; the next start cuts them"
        )
    for cursor in () if view.cursors is None else view.cursors.cursors:
        behind = "has everything" if cursor.low >= view.last else f"has everything up to {_place(cursor.low)}"
        ranges = f" and {len(cursor.ranges)} ranges above" if cursor.ranges else ""
        dropped = f", {cursor.dropped} records dropped" if cursor.dropped else ""
        thinned = f", {cursor.thinned} values thinned out" if cursor.thinned else ""
        yield f"  rule {cursor.name}"
        yield f"    {behind}{ranges}{dropped}{thinned} (as last saved)"
    if is_verified:
        yield from _epochs(view, filesystem)


def _epochs(view: LaneView, filesystem: FileSystem) -> Iterator[str]:
    """Numbers of one lane have gaps where another lane, or nothing that was kept, has them."""
    counts: dict[int, list[int]] = {}  # epoch → records, first, last
    for record in view.records(filesystem):
        epoch, seq = record.position
        counted = counts.setdefault(epoch, [0, seq, seq])
        counted[0] += 1
        counted[2] = seq
    for epoch, (count, first, last) in sorted(counts.items()):
        others = last - first + 1 - count
        elsewhere = f", {others} of them not in this lane" if others else ""
        yield f"  epoch {epoch}: {count} records, numbers {first} to {last}{elsewhere}"


def _place(position: Position) -> str:
    return f"{position[0]}/{position[1]}" if position != (0, 0) else "none"
