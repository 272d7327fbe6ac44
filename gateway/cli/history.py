"""`gateway history`: past values, from the running gateway or from a journal on disk."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode

import click
import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS, describe
from gateway.core.errors import GatewayError, LinkError
from gateway.terminal.text import echo
from gateway.terminal.url_option import url_option

if TYPE_CHECKING:
    from gateway.core.history import Page, Question
    from gateway.disk.record import Damage
    from gateway.pipeline.journal.historian import Pages
    from gateway.pipeline.views.history import HistoryAnswer

ANSWER_TIMEOUT_S: Final = 40.0  # longer than the gateway takes at most for a page
TABLE_ROWS_MAX: Final = 1000


@click.command(short_help="Show past values, or aggregates.")
@click.argument("tags", metavar="TAG...", nargs=-1, required=True)
@click.option("--from", "begin", default="-1h", show_default=True, help="Start: -2h, 2026-05-01, RFC 3339 …")
@click.option("--to", "end", default="now", show_default=True, help="End, not included.")
@click.option(
    "--every",
    metavar="DURATION",
    default="",
    help="Show aggregates over spans: 1m, 8h, day, week, month, year.",
)
@click.option(
    "--offset",
    metavar="DURATION",
    default="",
    help="With --every: start the spans later, such as 6h for shifts from 06:00.",
)
@click.option(
    "--zone",
    metavar="NAME",
    default="",
    help="Time zone of the spans. Default: the gateway's; with --state, this machine's.",
)
@click.option(
    "--with",
    "functions",
    metavar="FUNCTION,…",
    default="",
    help="With --every: more functions, such as delta,percentile(95).",
)
@click.option(
    "--limit", type=click.IntRange(min=1), help="Most rows. Default: 1000 in a table, otherwise all."
)
@click.option(
    "--format",
    "form",
    type=click.Choice(["table", "csv", "jsonl"]),
    default="table",
    show_default=True,
    help="For people, for a spreadsheet, for a program.",
)
@url_option
@click.option(
    "--state",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    help="Read the journal in this state directory instead, without a gateway.",
)
def history(
    tags: tuple[str, ...],
    begin: str,
    end: str,
    every: str,
    offset: str,
    zone: str,
    functions: str,
    limit: int | None,
    form: str,
    url: str,
    state: Path | None,
) -> None:
    """Show past values of TAG... (DEVICE/TAG; `*` is any text), or with --every their aggregates."""
    words = {"from": begin, "to": end, "every": every, "offset": offset, "zone": zone, "with": functions}
    raise SystemExit(show_history(tags, words, limit=limit, form=form, url=url, state=state))


def show_history(
    tags: Sequence[str],
    words: Mapping[str, str],
    *,
    limit: int | None,
    form: str,
    url: str,
    state: Path | None,
) -> int:
    """Ask and show; the exit code. Raises `GatewayError`."""
    from gateway.cli.history_output import write_csv, write_jsonl, write_table
    from gateway.pipeline.journal.historian import LIMIT_MAX
    from gateway.terminal.console import Console

    asked = {**words, "limit": str(min(limit or LIMIT_MAX, LIMIT_MAX))}
    pages = ask_gateway(url, tags, asked) if state is None else ask_journal(state, tags, asked)
    seen: set[str] = set()
    pages = _noted(pages, seen)
    try:
        if form == "csv":
            count = write_csv(pages, limit, sys.stdout)
        elif form == "jsonl":
            count = write_jsonl(pages, limit, sys.stdout)
        else:
            count = write_table(pages, limit or TABLE_ROWS_MAX, Console())
    except BrokenPipeError:  # `| head` has seen enough
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    strangers = [] if state is not None else _unknown(url, tags, seen)
    for stranger in strangers:
        echo(stranger, err=True)
    if not count and not strangers:
        echo(
            f"nothing is recorded of {', '.join(tags)} from {words['from']} to {words['to']}; "
            "`journal: history` in the configuration says what is",
            err=True,
        )
    return 0


def _noted(pages: Iterator[HistoryAnswer], seen: set[str]) -> Iterator[HistoryAnswer]:
    """The same pages; `seen` learns of which tags there are rows."""
    from gateway.pipeline.views.history import GapRow

    for page in pages:
        seen.update(row.name for row in page.rows if not isinstance(row, GapRow))
        yield page


def _unknown(url: str, tags: Sequence[str], seen: AbstractSet[str]) -> list[str]:
    """What was asked for that nothing is called, then or now: a line each."""
    from gateway.config.scalars import did_you_mean, shown
    from gateway.terminal.gateway_client import GatewayClient

    silent = [tag for tag in tags if not _is_among(tag, seen)]
    if not silent:
        return []
    client = GatewayClient(url)
    try:
        known = [point.name for point in client.points().points]
    except LinkError:  # it has just answered, and ends
        return []
    finally:
        client.close()
    return [
        f"there is no tag {shown(tag)}{did_you_mean(tag, known)}"
        for tag in silent
        if not _is_among(tag, known)
    ]


def _is_among(pattern: str, names: Iterable[str]) -> bool:
    from gateway.pipeline.translate.match import Match

    match = Match([pattern])
    return any(match.covers(*name.split("/", 1)) for name in names)


def ask_gateway(url: str, tags: Sequence[str], words: Mapping[str, str]) -> Iterator[HistoryAnswer]:
    """Page after page. Raises `GatewayError` with what the gateway said, or why it cannot be asked."""
    from gateway.terminal.http_client import open_connection

    connection, base = open_connection(url, timeout_s=ANSWER_TIMEOUT_S)
    fields = [*(("tag", tag) for tag in tags), *((key, text) for key, text in words.items() if text)]
    try:
        while True:
            path = f"/v1/history?{urlencode(fields)}"
            try:
                code, _, body = connection.fetch("GET", path)
            except REQUEST_ERRORS as error:
                reason = describe(error)
                raise LinkError(
                    f"no gateway answers at {base}: {reason}. `--url` says where it listens; where none "
                    "runs, `--state DIR` reads its journal"
                ) from error
            if code != 200:
                raise GatewayError(_reason(code, body))
            answer = _decoded(base, body)
            yield answer
            if answer.after is None:
                return
            given = {"from": answer.from_, "to": answer.to, "after": answer.after}
            fields = [(key, text) for key, text in fields if key not in given] + list(given.items())
    finally:
        connection.close()


def ask_journal(state: Path, tags: Sequence[str], words: Mapping[str, str]) -> Iterator[HistoryAnswer]:
    """The same from the disk, read only and without its lock. Raises `GatewayError`."""
    from gateway.disk.filesystem import RealFileSystem
    from gateway.pipeline.journal.historian import Historian, RunningEpoch
    from gateway.pipeline.journal.inspection import journal_directory, look
    from gateway.pipeline.journal.lane_index import LaneIndex
    from gateway.pipeline.journal.lane_scan import HistoryLane
    from gateway.pipeline.views.history import answer_of, make_question, zone_for

    now_ns = time.time_ns()
    question = make_question(tags, words, now_ns, zone_for(words, None))
    filesystem = RealFileSystem()
    views = look(journal_directory(state), filesystem)
    damage: list[Damage] = []
    historian = Historian(
        [HistoryLane(view.name, view, LaneIndex()) for view in views],
        filesystem=filesystem,
        report=lambda _, found: damage.append(found),
    )
    while True:
        page = _whole(historian.ask(question, RunningEpoch(now_ns, 0)))
        yield answer_of(question, page)
        if not page.after:
            return
        question = _following(question, page)


def _following(question: Question, page: Page) -> Question:
    return msgspec.structs.replace(question, after=page.after)


def _whole(pages: Pages) -> Page:
    while True:
        try:
            next(pages)
        except StopIteration as end:
            page: Page = end.value
            return page


def _decoded(base: str, body: bytes) -> HistoryAnswer:
    from gateway.pipeline.views.history import HistoryAnswer

    try:
        return msgspec.json.decode(body, type=HistoryAnswer)
    except msgspec.DecodeError as error:
        raise GatewayError(
            f"{base}: what answers there is not a gateway that keeps history: {error}"
        ) from error


def _reason(code: int, body: bytes) -> str:
    from gateway.api.request import ErrorBody

    try:
        return msgspec.json.decode(body, type=ErrorBody).error
    except msgspec.DecodeError:
        return f"found an answer {code}, expected 200: {body[:200]!r}"
