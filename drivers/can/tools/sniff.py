"""`gateway can sniff`: shows bus traffic as a live table, or as lines at the end if the output is piped."""

from __future__ import annotations

import asyncio
import datetime
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rich.live import Live

from drivers.can.database.model import Database
from drivers.can.models import CanLink
from drivers.can.recording.open import Recording
from drivers.can.tools.bus import listening, lost_frames
from drivers.can.tools.record import print_unreadable
from drivers.can.tools.traffic import Row, Traffic, identifier_texts
from drivers.can.tools.traffic_table import TrafficTable
from drivers.can.wire.frame import EXTENDED, EXTENDED_MASK
from drivers.can.wire.j1939.identifier import split
from gateway.aio.host.process import run_until_stopped
from gateway.terminal.console import Console
from gateway.terminal.json_output import emit, is_json
from gateway.terminal.text import echo

DRAW_S: Final = 0.25
_ALL_LINES: Final = 100_000


def load_database_files(files: Sequence[Path], *, is_j1939: bool) -> Database:
    """Load these database files, adding the built-in messages for J1939. Raises `ConfigError`."""
    from drivers.can.database.load import load_databases
    from drivers.can.j1939.parameters import common_parameters

    database = load_databases(files) if files else Database()
    for problem in database.problems:
        echo(problem, err=True)
    if not is_j1939:
        return database
    return Database([*database.messages, *common_parameters().messages], database.problems)


async def sniff(link: CanLink, traffic: Traffic, *, for_s: float | None) -> int:
    """Show the traffic until Ctrl-C or `for_s` seconds, and return the exit code. Raises `LinkError`."""
    console = Console()
    table = _table(traffic, link.peer(), console)
    if _is_live(console):
        with Live(console=console, screen=True, auto_refresh=False, vertical_overflow="crop") as live:
            await run_until_stopped(_run(link, traffic, table, live), for_s=for_s)
    else:
        await run_until_stopped(_run(link, traffic, table, None), for_s=for_s)
    _show_all(traffic, table, console)
    return 0


def sniff_recording(path: Path, traffic: Traffic) -> int:
    """Show the traffic in a recording and return the exit code. Raises `GatewayError`."""
    recording = Recording(path, datetime.UTC)
    console = Console()
    table = _table(traffic, path.name, console)
    last_ns = 0
    for recorded in recording:
        traffic.record((recorded.frame,))
        if not last_ns:
            table.tick(recorded.frame[2])
        last_ns = recorded.frame[2]
    table.tick(last_ns)
    _show_all(traffic, table, console)
    print_unreadable(recording.notes)
    return 0


def _table(traffic: Traffic, title: str, console: Console) -> TrafficTable:
    table = TrafficTable(traffic, title=title)
    if not console.encoding.lower().startswith("utf"):
        table.use_ascii()
    return table


def _is_live(console: Console) -> bool:
    return console.is_terminal and not console.is_dumb_terminal and not is_json()


def _show_all(traffic: Traffic, table: TrafficTable, console: Console) -> None:
    """Print the complete table so that it stays on the terminal, or tab-separated lines if the output is
    piped.
    """
    if traffic.frames and not traffic.rows:
        echo(f"none of the {traffic.frames} frames matches --only", err=True)
    if is_json():
        for row in traffic.sorted_rows():
            emit(_record(traffic, row))
        return
    if not _is_live(console):
        for text in tab_separated_lines(traffic):
            echo(text)
        return
    for line in table.lines(width=console.width, height=_ALL_LINES):
        console.print(line)


async def _run(link: CanLink, traffic: Traffic, table: TrafficTable, live: Live | None) -> None:
    async with listening(link, traffic.record) as bus:
        while True:
            report = bus.report()
            table.warning, table.lost = report.warning, lost_frames(report)
            table.bitrate = report.bitrate or link.bitrate or 0
            table.tick(time.time_ns())
            if live is not None:
                live.update(table, refresh=True)
            await asyncio.sleep(DRAW_S)


def _record(traffic: Traffic, row: Row) -> dict[str, object]:
    is_extended = bool(row.identifier & EXTENDED)
    record: dict[str, object] = {"identifier": row.identifier & EXTENDED_MASK, "is_extended": is_extended}
    if traffic.by_pgn and is_extended:
        header = split(row.identifier)
        record |= {"pgn": header.pgn, "source": header.source, "destination": header.destination}
    return record | {
        "message": row.name,
        "frames": row.count,
        "per_s": 1e9 / row.interval_ns if row.interval_ns > 0 else None,
        "data": row.data,
        "signals": traffic.signals(row),
    }


def tab_separated_lines(traffic: Traffic) -> list[str]:
    """Return a tab-separated line for each message, with its count, rate and latest data."""
    titles = ("identifier", "from", "message", "frames", "per_s", "data", "values")
    lines = ["\t".join(titles)]
    for row in traffic.sorted_rows():
        label, source = identifier_texts(row.identifier, by_pgn=traffic.by_pgn)
        per_s = f"{1e9 / row.interval_ns:.3g}" if row.interval_ns > 0 else ""
        values = ", ".join(f"{name} {value}" for name, value in row.values(row.data))
        lines.append(
            "\t".join((label, source, row.name, str(row.count), per_s, row.data.hex(" ").upper(), values))
        )
    return lines
