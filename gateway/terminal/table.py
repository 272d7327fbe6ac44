"""The live table of `gateway watch`: points on top; rates, links, uplinks and journal below; sized to the
terminal.

This module only renders. `TableView` remembers what it showed in order to mark changes, and the time is
passed in as an argument.
"""

from __future__ import annotations

import datetime
import textwrap
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec
from rich.console import Console, ConsoleOptions, Group, JustifyMethod, RenderableType, RenderResult
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from gateway.core.formatting import count, duration, rate, size
from gateway.core.health.attention import describe_reason
from gateway.core.point import INTERNAL_PREFIX
from gateway.pipeline.bridges.status import BridgeStatus
from gateway.pipeline.views.source import (
    LinkStatus,
    Points,
    PointView,
    ServerStatus,
    Status,
    UplinkStatus,
)
from gateway.terminal.hooks import ConnectionLine, NoticeLine, collect

CHANGE_SHOWN_NS: Final = 700_000_000
STALE_AGE_S: Final = 10.0  # older values are highlighted; tags of slow scans can be older and still be fine
DECIMALS_MAX: Final = 3
WIDE_COLUMNS: Final = 114  # minimum width for two columns of points side by side
DESCRIPTION_COLUMNS_MIN: Final = 72  # minimum width for showing tag descriptions
SPACIOUS_LINES_MIN: Final = 16  # minimum height for blank separator lines
EVENTS_MAX: Final = 3
NOTICE_SHOWN_S: Final = 300.0  # ongoing problems remain visible in the link, uplink and health lines
_MORE_COLUMNS: Final[tuple[tuple[str, int, JustifyMethod], ...]] = (
    ("unit", 5, "left"),
    ("quality", 9, "left"),
    ("age", 6, "right"),
)

_STATE_STYLES: Final = {
    "stopped": "dim",
    "up": "green",
    "ok": "green",
    "connecting": "yellow",
    "degraded": "yellow",
}


class Glyphs(msgspec.Struct, frozen=True):
    """The symbols that the table uses, for terminals with or without Unicode."""

    dash: str
    more: str
    up: str
    down: str
    changed: str
    dot: str
    separator: str
    is_unicode: bool


UNICODE: Final = Glyphs("—", "…", "▲", "▼", "◆", "●", "·", is_unicode=True)
ASCII: Final = Glyphs("-", "...", "^", "v", "*", "o", "|", is_unicode=False)


def glyphs_for(console: Console) -> Glyphs:
    """Return the glyph set that the terminal's encoding supports."""
    return UNICODE if console.encoding.lower().startswith("utf") else ASCII


class _PointState(msgspec.Struct):
    """The display state of one point: its last value, number of decimals and change mark."""

    shown: object
    decimals: int = 0
    mark: str = ""
    marked_ns: int = -CHANGE_SHOWN_NS


class TableView:
    """The live table of one gateway. Feed it with `update` and print it with rich at any size."""

    def __init__(self, *, glyphs: Glyphs = UNICODE) -> None:
        self.banner = ""  # shown in full below the header, wrapped by the terminal's width
        self._glyphs = glyphs
        self._point_states: dict[str, _PointState] = {}
        self._points: Sequence[PointView] = ()
        self._status: Status | None = None
        self._now_ns = 0
        self._updated_ns = 0
        self._error = ""
        self._events: list[Text] = []
        self._keys: list[str] = []  # key of each entry in `_events`
        self._printed_events: list[str] = []  # events most recently printed as plain lines
        self._printed: dict[str, int] = {}  # change counter of each point when it was last printed

    @property
    def status(self) -> Status | None:
        """The last status that was received."""
        return self._status

    def update(self, *, points: Points, status: Status, now_ns: int) -> None:
        """Store the points and status that were just received from the gateway."""
        self._points = [point for point in points.points if not point.name.startswith(INTERNAL_PREFIX)]
        self._status = status
        self._now_ns = self._updated_ns = now_ns
        self._error = ""
        for point in self._points:
            self._remember(point, now_ns)

    def mark_stale(self, error: str, *, now_ns: int) -> None:
        """Record that the gateway is not responding, so that everything is shown as stale."""
        self._error, self._now_ns = error, now_ns

    def add_event(self, event: str, *, style: str = "", key: str = "") -> None:
        """Add an event line at the bottom, keeping only the last few.

        It replaces an earlier line with the same `key`.
        """
        line = Text(event, style=style)
        if key and key in self._keys:
            at = self._keys.index(key)
            if self._events[at].plain == line.plain:
                return
            self._events[at] = line
        else:
            self._events = [*self._events, line][-EVENTS_MAX:]
            self._keys = [*self._keys, key][-EVENTS_MAX:]

    def _remember(self, point: PointView, now_ns: int) -> None:
        current = (point.value, point.text, point.quality)
        memory = self._point_states.get(point.name)
        if memory is None:
            memory = self._point_states[point.name] = _PointState(shown=current)
        elif memory.shown != current:
            before = memory.shown[0] if isinstance(memory.shown, tuple) else None
            memory.mark = self._direction(before, point)
            memory.marked_ns = now_ns
            memory.shown = current
        if isinstance(point.value, float):
            memory.decimals = max(memory.decimals, _decimals(point.value))

    def _direction(self, before: object, point: PointView) -> str:
        after = point.value
        numbers = isinstance(before, (int, float)) and isinstance(after, (int, float))
        if not numbers or isinstance(after, bool) or point.text is not None:
            return self._glyphs.changed
        return self._glyphs.up if after > before else self._glyphs.down  # type: ignore[operator]  # numbers

    # Plain lines

    def plain_lines(self, *, limit: int) -> list[str]:
        """Return plain lines for logs: a status line, then each point whose value or quality changed since
        the last call.
        """
        if self._error or self._status is None:
            return [self._error or "waiting for the first values"]
        status = self._status
        links = [f"{link.name} {link.state}" for link in status.links]
        links += [f"{server.name} {server.state} clients {server.connections}" for server in status.servers]
        uplinks = [f"{uplink.name} {uplink.state} backlog {uplink.backlog}" for uplink in status.uplinks]
        neutral = status.attention.neutral_summary
        tags = f"{status.points.good}/{status.points.total} tags good"
        state = ", ".join(filter(None, [tags, neutral, *links, *uplinks]))
        fresh = [point for point in self._points if self._printed.get(point.name) != point.changed]
        self._printed.update((point.name, point.changed) for point in fresh)
        lines = [f"{status.time} {status.gateway}: {state}"]
        for point in fresh[:limit]:
            parts = (point.name, self._value(point), point.unit, point.quality)
            lines.append("  " + " ".join(filter(None, parts)))
        if len(fresh) > limit:
            lines.append(f"  {self._glyphs.more} {len(fresh) - limit} more changed")
        events = [f"override: {override.describe()}" for override in status.interventions]
        peers: tuple[LinkStatus | ServerStatus | UplinkStatus, ...] = (
            *status.links,
            *status.servers,
            *status.uplinks,
        )
        events += [f"{peer.name}: {peer.reason}" for peer in peers if peer.state != "up" and peer.reason]
        events += [line.plain.strip() for line in _attention_lines(status)]
        events += [event.plain for event in self._events]
        lines += [f"  {event}" for event in events if event not in self._printed_events]
        self._printed_events = events
        return lines if self._glyphs.is_unicode else [ascii_text(line) for line in lines]

    # Rendering

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        height = options.height or console.size.height
        for segment in console.render(self.render(width=options.max_width, height=height), options):
            yield segment if self._glyphs.is_unicode else Segment(ascii_text(segment.text), *segment[1:])

    def render(self, *, width: int, height: int) -> RenderableType:
        """Render the view into `width` by `height` cells. Rows that do not fit are counted, not scrolled."""
        if self._status is None:
            return Text(self._error or f"waiting for the first values {self._glyphs.more}", style="dim")
        is_spacious = height >= SPACIOUS_LINES_MIN
        head = self._header(self._status, width)
        banner = [Text(line) for line in textwrap.wrap(self.banner, width, break_on_hyphens=False)]
        if not self._error:
            banner += _attention_lines(self._status)
        height -= len(banner)
        foot = self._footer(self._status, width=width, lines_max=max(height - (9 if is_spacious else 5), 1))
        blanks = [Text()] if is_spacious else []
        # 2 lines for the title and the table header
        rows_max = max(height - len(foot) - 2 - 2 * len(blanks), 1)
        return Group(head, *banner, *blanks, self._body(width, rows_max), *blanks, *foot)

    def _header(self, status: Status, width: int) -> Text:
        counts = status.points
        head = Text(no_wrap=True, overflow="ellipsis")
        head.append(f" {status.gateway} ", style="bold reverse")
        head.append(f" {status.site}", style="bold")
        head.append(self._between(f"up {duration(status.uptime_s)}", f"{counts.total} tags"), style="dim")
        for number, level, style in _tag_counts(status):
            if number:
                head.append(f" {number} {level}", style=style)
        if self._error:
            silent_s = (self._now_ns - self._updated_ns) / 1e9
            head = Text(
                f" {status.gateway}  NO RESPONSE for {duration(silent_s)}: {self._error}", style="bold red"
            )
            head.no_wrap, head.overflow = True, "ellipsis"
        head.truncate(width)
        return head

    def _between(self, *parts: str) -> str:
        return "".join(f" {self._glyphs.separator} {part}" for part in parts if part)

    def _body(self, width: int, rows_max: int) -> RenderableType:
        points = self._points
        if not points:
            return Text("no tags are configured", style="dim")
        columns = 2 if width >= WIDE_COLUMNS and len(points) > rows_max else 1
        if len(points) <= rows_max * columns:
            visible, hidden = list(points), list[PointView]()
        else:
            rows_max = max(rows_max - 1, 1)  # reserve a line for the count of hidden points
            visible, hidden = _select_visible(points, rows_max * columns)
        per_column = -(-len(visible) // columns)
        tables = [self._table(part, width // columns) for part in _chunks(visible, per_column)]
        side_by_side: RenderableType = tables[0]
        if len(tables) > 1:
            grid = Table.grid(padding=(0, 3, 0, 0))
            grid.add_row(*tables)
            side_by_side = grid
        if not hidden:
            return side_by_side
        return Group(side_by_side, self._hidden_summary(hidden))

    def _hidden_summary(self, hidden: Sequence[PointView]) -> Text:
        bad = sum(map(_is_suspect, hidden))
        calm = ", no faults" if any(point.neutral for point in hidden) else ", all good"
        rest = f", {bad} of them not good" if bad else calm
        text = f" {self._glyphs.more} {len(hidden)} more{rest}"
        return Text(text, style="red" if bad else "dim", no_wrap=True, overflow="ellipsis")

    def _table(self, points: Sequence[PointView], width: int) -> Table:
        """Build a table of points.

        Narrow terminals omit the age, then the unit, then the quality; a bad value is still shown as a dash.
        """
        column_count = 5 if width >= 57 else 4 if width >= 50 else 3 if width >= 44 else 2
        table = Table(box=None, pad_edge=False, padding=(0, 1), header_style="dim", collapse_padding=True)
        table.add_column(" tag", no_wrap=True, overflow="ellipsis", min_width=min(14, width // 2))
        table.add_column("value", no_wrap=True, min_width=min(11, width // 2))
        for title, min_width, justify in _MORE_COLUMNS[: column_count - 2]:
            table.add_column(title, no_wrap=True, overflow="ellipsis", min_width=min_width, justify=justify)
        is_described = width >= DESCRIPTION_COLUMNS_MIN and any(point.description for point in points)
        if is_described:
            table.add_column("description", no_wrap=True, overflow="ellipsis", min_width=10)
        texts = [self._value(point) for point in points]
        before_point = max((_width_before_point(text) for text in texts), default=0)
        for point, text in zip(points, texts, strict=True):
            device, _, tag = point.name.partition("/")
            name = Text.assemble(" ", (f"{device}/", "dim"), (tag, "bold"))
            cells = [name, self._cell(point, text, before_point), Text(point.unit)]
            cells = [*cells, self._quality(point), self._age(point)][:column_count]
            if is_described:
                cells.append(Text(point.description, style="dim"))
            table.add_row(*cells)
        return table

    def _value(self, point: PointView) -> str:
        value = point.value
        if value is None or point.quality.startswith("bad"):
            return self._glyphs.dash
        if point.text is not None:
            return point.text
        if isinstance(value, bool):
            return "on" if value else "off"
        if isinstance(value, float):
            return f"{value:.{self._point_states[point.name].decimals}f}"
        if isinstance(value, list | dict):
            return msgspec.json.encode(value).decode()
        return str(value)

    def _cell(self, point: PointView, text: str, before_point: int) -> Text:
        """Return a value cell, aligned at the decimal point and briefly marked after a change."""
        memory = self._point_states[point.name]
        is_number = _is_number(point, text)
        indent = before_point - _width_before_point(text) if is_number else 0
        is_fresh = self._now_ns - memory.marked_ns < CHANGE_SHOWN_NS
        style = "bold bright_cyan" if is_fresh else ""
        if text == self._glyphs.dash:
            style = "dim" if point.neutral else "red"
            indent = max(before_point - 1, 0)
        if self._error:
            style = "dim"
        mark = memory.mark if is_fresh and not self._error else " "
        return Text.assemble((mark, "cyan"), " ", " " * indent, (text, style))

    def _quality(self, point: PointView) -> Text:
        if self._error:
            return Text("no response", style="red")  # the current quality is unknown
        if point.neutral:
            style = "dim" if point.value is None else "yellow"
            return Text(describe_reason(point.neutral), style=style)
        level, _, reason = point.quality.partition("/")
        if level == "good":
            return Text(point.quality, style="green")
        return Text(reason or level, style="red" if level == "bad" else "yellow")

    def _age(self, point: PointView) -> Text:
        if point.age_s is None:
            return Text(self._glyphs.dash, style="dim")
        age_s = point.age_s + (self._now_ns - self._updated_ns) / 1e9
        return Text(duration(age_s), style="yellow" if age_s > STALE_AGE_S else "dim")

    def _footer(self, status: Status, *, width: int, lines_max: int) -> list[Text]:
        connections = [(link.state == "up", self._link(link)) for link in status.links]
        connections += [(server.state == "up", self._server(server)) for server in status.servers]
        connections += [(uplink.state == "up", self._uplink(uplink)) for uplink in status.uplinks]
        connections += [(not bridge.trouble, self._bridge(bridge)) for bridge in status.bridges]
        added = _feature_lines(status)
        connections += [
            (line.is_up, self._connection(line)) for line in added if isinstance(line, ConnectionLine)
        ]
        notices = [
            _line(
                "notice",
                Text(notice.text, style={"error": "bold red", "warning": "yellow"}.get(notice.level, "")),
            )
            for notice in status.notices[-1:]
            if _age_s(notice.time, status.time) < NOTICE_SHOWN_S
        ]
        health = [(reason, "bold red") for reason in status.health.reasons]
        health += [(warning, "yellow") for warning in _other_warnings(status)]
        notices = [*(_line("health", Text(text, style=style)) for text, style in health), *notices]
        alerts = [
            _line(line.title, Text(line.text, style=line.style))
            for line in added
            if isinstance(line, NoticeLine)
        ]
        notices = [*alerts, *_override_lines(status), *notices]
        events = self._events[-(EVENTS_MAX if lines_max > EVENTS_MAX + 3 else 1) :]
        available_lines = max(lines_max - len(notices) - len(events) - 1, 2)
        lines = self._fit_connections(connections, available_lines)
        lines += [self._journal(status), *notices][: max(lines_max - len(lines) - len(events), 0)]
        lines += [_line("event" if index == 0 else "", event) for index, event in enumerate(events)]
        lines = lines[:lines_max]
        for line in lines:
            line.no_wrap, line.overflow = True, "ellipsis"
            line.truncate(width, overflow="ellipsis")
        return lines

    def _fit_connections(self, connections: list[tuple[bool, Text]], available_lines: int) -> list[Text]:
        """Return as many connection lines as fit.

        If some must be hidden, those that are not up come first.
        """
        lines = [line for _, line in connections]
        if len(lines) <= available_lines:
            return lines
        lines = [line for _, line in sorted(connections, key=lambda connection: connection[0])][
            : available_lines - 1
        ]
        hidden = f"{self._glyphs.more} {len(connections) - len(lines)} more links and uplinks"
        return [*lines, _line("", Text(hidden, style="dim"))]

    def _link(self, link: LinkStatus) -> Text:
        text = self._state(link.name, link.state, link.peer, link.reason)
        if link.state == "up":
            if link.requests_per_s:  # some devices send unsolicited data
                text.append(f"  {rate(link.requests_per_s)} requests/s")
            text.append(f"  {rate(link.points_per_s)} points/s")
        for number, label in ((link.timeouts_total, "timeouts"), (link.errors_total, "errors")):
            if number:
                text.append(f"  {number} {label}", style="yellow")
        if link.warning:
            text.append(f"  {link.warning}", style="yellow")
        for device in link.devices:
            if device.state in {"degraded", "demoted"}:
                text.append(f"  {device.name} {device.state} {device.reason}".rstrip(), style="red")
        return _line("link", text)

    def _server(self, server: ServerStatus) -> Text:
        text = self._state(server.name, server.state, server.address, server.reason)
        if server.connections_limit:
            text.append(f"  clients {server.connections}/{server.connections_limit}")
        text.append(f"  {count(server.points)} tags  {count(server.requests_total)} requests")
        if server.backlog:
            text.append(f"  backlog {count(server.backlog)}")
        rejected_requests = sum(server.exceptions_total.values())
        for number, label in (
            (rejected_requests, "rejected requests"),
            (server.refused_total, "rejected clients"),
        ):
            if number:
                text.append(f"  {count(number)} {label}", style="yellow")
        return _line("server", text)

    def _bridge(self, bridge: BridgeStatus) -> Text:
        state = "down" if bridge.trouble else "up"
        targets = "1 target" if bridge.targets == 1 else f"{count(bridge.targets)} targets"
        text = self._state(bridge.name, state, targets, bridge.trouble)
        written = sum(bridge.commands_total.get(outcome, 0) for outcome in ("sent", "verified"))
        text.append(f"  {count(written)} written")
        return _line("bridge", text)

    def _connection(self, line: ConnectionLine) -> Text:
        text = self._state(line.name, "up" if line.is_up else "down", line.peer, line.reason)
        if line.details:
            text.append(f"  {line.details}")
        if line.warning:
            text.append(f"  {line.warning}", style="yellow")
        return _line(line.title, text)

    def _uplink(self, uplink: UplinkStatus) -> Text:
        text = self._state(uplink.name, uplink.state, uplink.peer, uplink.reason)
        if uplink.state == "up":
            text.append(f"  {rate(uplink.messages_per_s)} messages/s")
            if uplink.line != "good" and uplink.line_bytes_per_s is not None:
                text.append(f"  line {uplink.line}: {size(round(uplink.line_bytes_per_s))}/s", style="yellow")
        if uplink.sends_less:
            text.append(f"  {uplink.sends_less}", style="yellow")
        text.append(f"  backlog {count(uplink.backlog)}", style="yellow" if uplink.state != "up" else "")
        if uplink.backlog_age_s is not None and uplink.backlog_age_s >= 1.0:
            text.append(f" for {duration(uplink.backlog_age_s)}", style="yellow")
        if uplink.in_flight_limit:
            text.append(f"  in flight {uplink.in_flight}/{uplink.in_flight_limit}")
        for number, label in ((uplink.quarantined_total, "quarantined"), (uplink.dropped_total, "dropped")):
            if number:
                text.append(f"  {count(number)} {label}", style="bold red")
        return _line("uplink", text)

    def _state(self, name: str, state: str, peer: str, reason: str) -> Text:
        style = _STATE_STYLES.get(state, "bold red")
        text = Text.assemble((self._glyphs.dot, style), f" {name} ", (state, style), f" {peer}")
        if state != "up" and reason:
            text.append(f"  {reason}", style=style)
        return text

    def _journal(self, status: Status) -> Text:
        journal = status.journal
        style = {"ok": "green", "off": "dim"}.get(journal.state, "bold red")
        text = Text.assemble(
            (self._glyphs.dot, style), " ", (journal.state, style), f" {size(journal.size_bytes)}"
        )
        if journal.limit_bytes is not None:
            text.append(f" of {size(journal.limit_bytes)}")
        text.append(f"  epoch {status.epoch}  committed {count(journal.committed_seq)}")
        if journal.damaged_total:
            text.append(f"  {count(journal.damaged_total)} damaged records quarantined", style="bold red")
        if journal.missing_records_total:
            missing = count(journal.missing_records_total)
            text.append(f"  {missing} records lost with a missing file", style="bold red")
        if journal.reason:
            text.append(f"  {journal.reason}", style=style)
        return _line("journal", text)


def _attention_lines(status: Status) -> list[Text]:
    """Return a line with the causes of the site's verdict, if it has any."""
    if not status.attention.causes:
        return []
    style = "bold red" if status.attention.verdict == "fault" else "cyan"
    return [Text(f" {status.attention.headline}", style=style, no_wrap=True, overflow="ellipsis")]


def _tag_counts(status: Status) -> list[tuple[int, str, str]]:
    """Return the number, label and style of each group of tags in the header."""
    counts, attention = status.points, status.attention
    good = counts.good, "good", "green"
    neutral = [(tags, describe_reason(reason), "dim") for reason, tags in attention.neutral_tags.items()]
    others = counts.total - counts.good - attention.faulty_tags - sum(attention.neutral_tags.values())
    uncertain = min(others, counts.uncertain), "uncertain", "yellow"  # but usable
    return [good, uncertain, (attention.faulty_tags, "faulty", "bold red"), *neutral]


def _is_suspect(point: PointView) -> bool:
    return not point.quality.startswith("good") and not point.neutral


def _other_warnings(status: Status) -> list[str]:
    """Return the warnings that the rows of links, servers and uplinks do not already show."""
    rows = [component for component in status.components if component.kind in {"link", "server", "uplink"}]
    repeated = {warning for component in rows for warning in component.state_warnings}
    return [warning for warning in status.health.warnings if warning not in repeated]


def _override_lines(status: Status) -> list[Text]:
    """Return a line that describes the newest manual override and counts the others."""
    if not status.interventions:
        return []
    others = len(status.interventions) - 1
    more = f"  and {others} more: gateway release" if others else ""
    return [_line("held", Text(f"{status.interventions[-1].describe()}{more}", style="yellow"))]


def _feature_lines(status: Status) -> list[NoticeLine | ConnectionLine]:
    """Return the lines that features add. A feature that fails gets an error line."""
    errors: list[str] = []
    lines = collect(lambda hooks: hooks.watch_lines(status), errors.append)
    return [*lines, *(NoticeLine("feature", error, "bold red") for error in errors)]


def _age_s(time: str, now: str) -> float:
    """Return the seconds between two ISO 8601 timestamps."""
    return (datetime.datetime.fromisoformat(now) - datetime.datetime.fromisoformat(time)).total_seconds()


def ascii_text(text: str) -> str:
    """Replace non-ASCII characters, keeping the length of the text."""
    return (
        text.translate({ord("…"): "~", ord("°"): " ", ord("µ"): "u"})
        .encode("ascii", "replace")
        .decode("ascii")
    )


def _line(title: str, text: Text) -> Text:
    return Text.assemble((f" {title:<8}", "dim"), text)


def _is_number(point: PointView, text: str) -> bool:
    return isinstance(point.value, (int, float)) and not isinstance(point.value, bool) and text != point.text


def _width_before_point(text: str) -> int:
    integer_part = text.partition(".")[0]
    return len(integer_part) if integer_part.lstrip("-").isdigit() else 0


def _decimals(value: float) -> int:
    """Return how many decimals to show: at least one below 1e6, but not the noise digits of a float32."""
    if abs(value) >= 1e6:
        return 0
    limit = DECIMALS_MAX if abs(value) < 10 else 2 if abs(value) < 1000 else 1
    text = f"{value:.{limit}f}".rstrip("0")
    return max(len(text.partition(".")[2]), 1)


def _select_visible(points: Sequence[PointView], capacity: int) -> tuple[list[PointView], list[PointView]]:
    """Split points into (visible, hidden), preferring points whose quality is not good.

    The order is preserved.
    """
    not_good = [index for index, point in enumerate(points) if _is_suspect(point)]
    good = [index for index, point in enumerate(points) if not _is_suspect(point)]
    chosen = set([*not_good, *good][:capacity])
    visible = [point for index, point in enumerate(points) if index in chosen]
    hidden = [point for index, point in enumerate(points) if index not in chosen]
    return visible, hidden


def _chunks(points: Sequence[PointView], size: int) -> Iterable[Sequence[PointView]]:
    for start in range(0, len(points), max(size, 1)):
        yield points[start : start + size]
