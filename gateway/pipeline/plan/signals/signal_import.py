"""Compares a signal list with the points that a site serves, for the review and for the edit of `expose`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec

from gateway.config.editing.document import Path
from gateway.config.editing.exposed_points import Keys, PointEdit, expose_operations, written_keys
from gateway.config.editing.operations import Operation
from gateway.config.editing.style import format_inline
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.resolve.served_tables import source_tag
from gateway.config.site import ExposedPoint, ExposeRule, Site
from gateway.core.changes.served_table import Cell, Span
from gateway.pipeline.plan.signals.signal_points import ListedPoint, SignalError, build_point
from gateway.pipeline.plan.signals.signal_sheet import ADDRESS, COMMAND, ListedServer, Signal, SignalSheet
from gateway.pipeline.plan.tables.tag_sheet import RowError, TagSheet


class _Served(msgspec.Struct, eq=False):
    """A point of the site. `result` and `row` describe it after the import."""

    tag: str
    result: ListedPoint
    source: tuple[ExposeRule, ExposedPoint] | None = None  # None for a new point
    row: int = 0  # 0 if the sheet omits it
    is_placed: bool = False  # the import gives it addresses


class SignalImport:
    """One import of a signal list. It reports to `review`, and never removes a point or changes a tag."""

    def __init__(self, workspace: Workspace, site: Site, table: TagSheet, review: Review) -> None:
        self._workspace: Final = workspace
        self._site: Final = site
        self._review: Final = review
        self._sheet: Final = SignalSheet(table, site, workspace.kinds)
        self._edits: Final[list[PointEdit]] = []
        self._rows: Final[dict[object, int]] = {}  # the first row that edits each tag
        self.errors: Final = self._sheet.errors
        self.notes: Final = self._sheet.notes
        self.unchanged = 0  # points that are in the sheet
        self.omitted = 0  # points of the sheet's servers that are not, and stay
        for server in self._sheet.columns:
            self._import(server)

    def operations(self) -> list[Operation]:
        """Return the operations, once. It may also edit the workspace. Raises `EditError`."""
        return expose_operations(self._workspace, self._site, self._edits)

    @property
    def change_count(self) -> int:
        """The number of points that are added or changed."""
        return len(self._edits)

    def locate(self, path: Path, text: str) -> RowError:
        """Return an error of the resulting configuration with the row that causes it, or with row 0."""
        match path:
            case ("expose", _, "points", tag, *_):
                return RowError(self._rows.get(tag, 0), "", text)
        return RowError(0, "", text)

    def _import(self, server: ListedServer) -> None:
        points = [
            _Served(
                source_tag(self._site, point), ListedPoint.of(server, rule.model, point.model), (rule, point)
            )
            for rule in self._site.expose
            if rule.model.server == server.name
            for point in rule.points
        ]
        stations = {tuple(point.result.cells[name] for name in server.station_columns) for point in points}
        only = (
            zip(server.station_columns, map(int, stations.pop()), strict=True) if len(stations) == 1 else ()
        )
        default_station = dict(only)
        listed = [signal.values for signal in self._sheet.signals if signal.server is server]
        if any(
            str(row.get(name, own)) != str(own) for row in listed for name, own in default_station.items()
        ):
            default_station = {}  # an empty cell may continue a merged one of another station
        by_tag: dict[str, tuple[list[Signal], list[_Served]]] = {}
        seen = set()  # a tag's second row, for another server, may repeat the cells of this one
        for signal in self._sheet.signals:
            if signal.server is server and (cells := (signal.tag, *signal.values.items())) not in seen:
                seen.add(cells)
                by_tag.setdefault(signal.tag, ([], []))[0].append(signal)
        for point in points:
            if point.tag in by_tag:
                by_tag[point.tag][1].append(point)
        for signals, served in by_tag.values():
            for signal, old in self._pair(signals, served):
                try:
                    if old is not None:
                        self._change(signal, old)
                    elif (new := self._add(signal, default_station)) is not None:
                        points.append(new)
                except SignalError as error:
                    self._error(signal, error.column, str(error))
        self.omitted += sum(not point.row for point in points)
        self._report_duplicates(server, points)

    def _error(self, signal: Signal, column: str, text: str) -> None:
        self.errors.append(RowError(signal.row, f"{signal.server.name} {column}".rstrip(), text))

    def _pair(self, signals: list[Signal], points: list[_Served]) -> Iterator[tuple[Signal, _Served | None]]:
        """Yield each row of one tag with the point that it describes, or with None for a new point."""
        columns = signals[0].server.station_columns

        def agrees(names: Sequence[str]) -> Callable[[Signal, _Served], bool]:
            return lambda signal, point: all(
                str(signal.values[name]) == point.result.cells.get(name)
                for name in names or signal.values
                if name in signal.values
            )

        def has_same_space(signal: Signal, point: _Served) -> bool:
            addresses = (str(signal.values.get(ADDRESS, "")), point.result.cells[ADDRESS])
            is_same_kind = len({address.rstrip("0123456789") for address in addresses}) == 1
            return is_same_kind and (not columns or agrees(columns)(signal, point))

        def may_move(signal: Signal, point: _Served) -> bool:
            """A row that only adds a control, such as bo:1, does not replace the status at bi:1."""
            return COMMAND not in signal.values or bool(point.result.model.write)

        for signal in list(signals):  # as exported: several points may even have the same cells
            if same := next((point for point in points if agrees(())(signal, point)), None):
                signals.remove(signal)
                points.remove(same)
                yield signal, same
        same_address = agrees([*columns, ADDRESS])
        for fits in (same_address, self._is_respelt, has_same_space, agrees([ADDRESS]), may_move):
            pairs = [(one, other) for one in signals for other in points if fits(one, other)]
            counts = Counter(side for pair in pairs for side in pair)
            for signal, point in pairs:
                if counts[signal] == counts[point] == 1:
                    signals.remove(signal)
                    points.remove(point)
                    yield signal, point
        for signal in signals:
            if not any(may_move(signal, point) or has_same_space(signal, point) for point in points):
                yield signal, None
                continue
            places = " and ".join(point.result.place for point in points[:3])
            self._error(
                signal,
                ADDRESS,
                f"cannot tell whether this row adds an address of {signal.tag} or replaces one, as it is "
                f"served at {places}: list the addresses that stay, and move one at a time",
            )

    def _is_respelt(self, signal: Signal, point: _Served) -> bool:
        """Return whether a row has a point's address in another notation, such as 40001 for hr:0."""
        try:
            return build_point(signal, self._keys(point), point.result)[0].place == point.result.place
        except SignalError:  # reported when the row is imported
            return False

    def _keys(self, point: _Served) -> Keys:
        assert point.source is not None
        rule, exposed = point.source
        if rule.path[0] != "expose":
            raise SignalError("", f"a bridge serves {point.tag} at {point.result.place}: change it there")
        return written_keys(self._workspace, exposed)

    def _without_forbidden_command(self, signal: Signal) -> Signal:
        if COMMAND not in signal.values or self._sheet.writable[signal.tag]:
            return signal
        text = f"gets no command address {signal.values[COMMAND]}, because the tag has no `write`"
        self._review.report("=", _subject(signal), text)
        values = {column: value for column, value in signal.values.items() if column != COMMAND}
        return msgspec.structs.replace(signal, values=values)

    def _add(self, signal: Signal, default_station: dict[str, int]) -> _Served | None:
        if ADDRESS not in signal.values:
            if COMMAND in signal.values:
                raise SignalError(ADDRESS, "found a command address without an address, expected both")
            self._review.report("=", _subject(signal), "has no address, and is not served")
            return None
        signal = self._without_forbidden_command(signal)
        point, keys = build_point(
            msgspec.structs.replace(signal, values=default_station | signal.values), {}, None
        )
        station = "".join(f" ({name} {point.cells[name]})" for name in signal.server.station_columns)
        self._review.report("+", _subject(signal), format_inline(keys) + station)
        self._review_command(signal, None, point)
        self._record(signal, PointEdit(tag=signal.tag, station=point.station, keys=keys))
        return _Served(signal.tag, point, row=signal.row, is_placed=True)

    def _change(self, signal: Signal, served: _Served) -> None:
        old, subject, served.row = served.result, _subject(signal), signal.row
        if old.model.write and COMMAND in self._sheet.columns[signal.server].keys() - signal.values.keys():
            self._review.report("=", subject, "still takes commands: to stop that, remove its `write`")
        signal = self._without_forbidden_command(signal)
        new, keys = old, Keys()
        if any(str(value) != old.cells.get(column) for column, value in signal.values.items()):
            new, keys = build_point(signal, self._keys(served), old)
        if (new.cells, new.model.write) == (old.cells, old.model.write):
            self.unchanged += 1
            return
        changes = {
            column: f"{column} {old.cells.get(column) or 'none'} -> {cell or 'none'}"
            for column, cell in new.cells.items()
            if cell != old.cells.get(column)
        }
        is_accepted: bool | None = True
        if move := _describe_move(old, new):
            places = {ADDRESS, COMMAND, *signal.server.station_columns}
            others = [text for column, text in changes.items() if column not in places]
            is_accepted = self._review.decide(subject, "; ".join([move, *others]))
        if is_accepted is False:
            return
        served.result, served.is_placed = new, new.spans != old.spans
        if changes and is_accepted:
            self._review.report("~", subject, ", ".join(changes.values()))
        self._review_command(signal, old, new)
        self._record(signal, PointEdit(tag=signal.tag, station=new.station, keys=keys, old=served.source))

    def _review_command(self, signal: Signal, old: ListedPoint | None, new: ListedPoint) -> None:
        if not new.command_place:
            return
        text = f"takes commands at {new.command_place}"
        if old is not None and old.command_place:
            if old.command_place != new.command_place:
                text += f" instead of {old.command_place}"
            elif old.cells.get("type") != new.cells.get("type"):
                text += f" as {new.cells['type']} instead of {old.cells['type']}"
            else:
                return
        self._review.confirm_output(_subject(signal), text)

    def _record(self, signal: Signal, edit: PointEdit) -> None:
        self._edits.append(edit)
        self._rows.setdefault(signal.tag, signal.row)

    def _report_duplicates(self, server: ListedServer, points: list[_Served]) -> None:
        """Report each point that the import places on an address of another one."""
        users: dict[Cell, list[tuple[_Served, Span]]] = {}
        for point in sorted(points, key=lambda point: (point.is_placed, point.row)):
            spans = point.result.spans
            clashes = (
                (cell, other)
                for span in (spans if point.is_placed else ())
                for cell in span.cells()
                for other, used in users.get(cell, ())
                if used.bits & span.bits
            )
            if clash := next(clashes, None):
                (space, number), other = clash
                where = f"row {other.row}" if other.row else "not in the file"
                text = (
                    f"found {space}{number} for both {point.tag} and {other.tag} ({where}), expected one tag"
                )
                self.errors.append(RowError(point.row, f"{server.name} {ADDRESS}", text))
                continue
            for span in spans:
                for cell in span.cells():
                    users.setdefault(cell, []).append((point, span))


def _subject(signal: Signal) -> str:
    return f"{signal.tag}:{signal.server.name}"


def _describe_move(old: ListedPoint, new: ListedPoint) -> str:
    """Return how the addresses that clients use change, or "" if they stay."""
    moves = [f"from {old.place} to {new.place}"] if old.place != new.place else []
    is_separate = (old.command_place, new.command_place) != (old.place, new.place)
    if is_separate and old.command_place not in {"", new.command_place}:
        moves.append(f"its command from {old.command_place} to {new.command_place}")
    return f"moves {', and '.join(moves)}" if moves else ""
