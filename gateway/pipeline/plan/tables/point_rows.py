"""Compares the rows of a table with the points that one server has, for the review and the edit."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from gateway.config.editing.exposed_points import PointEdit, written_keys
from gateway.config.editing.short_forms import Settings
from gateway.config.editing.style import format_inline
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.parsing.table_dialect import COMMAND_AT, CellError
from gateway.config.resolve.served_tables import source_tag
from gateway.config.site import ExposedPoint, ExposeRule, Site
from gateway.core.encoding.csv_reader import Row
from gateway.pipeline.plan.tables.columns import NO_VALUE, Columns, Server
from gateway.pipeline.plan.tables.joined_rows import command_effect
from gateway.pipeline.plan.tables.listed_points import ListedPoint, build_point, values_of, without_defaults
from gateway.pipeline.plan.tables.signal_list import point_cells
from gateway.pipeline.plan.tables.tag_sheet import cell_at

_SEPARATE_COMMAND: Final = (
    "to leave the command as it is, set `write` to no in that row. An expr here would convert or invert it"
)


class _Signal(msgspec.Struct, eq=False):
    """The values that a row has for the server, without its empty cells."""

    row: int
    tag: str
    values: Settings


class _Served(msgspec.Struct, frozen=True, eq=False):
    point: ListedPoint
    source: tuple[ExposeRule, ExposedPoint]
    values: Settings  # as exported


class PointRows:
    """Reports changes to `review`, and errors to `columns`. It never removes a point."""

    def __init__(
        self, workspace: Workspace, site: Site, server: Server, columns: Columns, review: Review
    ) -> None:
        self.edits: Final[list[tuple[int, PointEdit]]] = []  # each with its row
        self.unchanged = 0
        self._workspace, self._server, self._columns, self._review = workspace, server, columns, review
        self._entry_keys: Final = server.models.exposure.model_fields.keys()
        self._served: Final[dict[str, list[_Served]]] = {}
        for rule in (rule for rule in site.expose if rule.model.server == server.name):
            for exposed in rule.points:
                tag = source_tag(site, exposed)
                cells = point_cells(rule.model, exposed.model, exposed.settings, tag)
                point = ListedPoint(server, rule.model, exposed.model, cells)
                self._served.setdefault(tag, []).append(_Served(point, (rule, exposed), point.values()))

    @property
    def omitted(self) -> int:
        """The number of points that no row has described."""
        return sum(map(len, self._served.values()))

    def compare(self, rows: Sequence[tuple[str, Row]], writable: Mapping[str, bool]) -> None:
        """Compare the rows, each with its `device/tag`."""
        by_tag: dict[str, dict[str, _Signal]] = {}
        for tag, row in rows:
            if (signal := self._read(tag, row)) is not None:  # a row for another server may repeat it
                by_tag.setdefault(tag, {}).setdefault(repr(signal.values), signal)
        numbers = [served.point.numbers for points in self._served.values() for served in points]
        stated = [*numbers, *(signal.values for signals in by_tag.values() for signal in signals.values())]
        # With several stations, an empty cell may continue a merged one.
        default = {
            key: value
            for key, value in (numbers[0] if numbers else {}).items()
            if all(values.get(key, value) == value for values in stated)
        }
        for tag, signals in by_tag.items():
            points = self._served.get(tag, [])
            for signal, old in self._pair(self._with_commands(list(signals.values()), points), points):
                try:
                    if self._is_allowed(signal, is_writable=writable[tag]):
                        self._add(signal, default) if old is None else self._change(signal, old)
                except CellError as error:
                    self._error(signal.row, error)

    def _error(self, row: int, error: CellError) -> None:
        self._columns.reject(row, self._server, error)

    def _read(self, tag: str, row: Row) -> _Signal | None:
        server, columns = self._server, self._columns
        cells = {key: cell_at(row, at) for key, at in columns.of_servers[server].items()}
        cells = {key: cell for key, cell in cells.items() if cell not in NO_VALUE}
        try:
            values = values_of(server, columns.read(cells, server.dialect), uses_commas=columns.uses_commas)
        except CellError as error:
            self._error(row.number, error)
            return None
        return _Signal(row.number, tag, values) if values.keys() - self._entry_keys else None

    def _with_commands(self, signals: list[_Signal], points: list[_Served]) -> list[_Signal]:
        """Make each row with a command type the command address of its signal, or else a point of its own."""
        classify, model = self._server.dialect.classify, self._server.models.point
        commands = [
            s for s in signals if classify(s.values.get("type"))[1] and "command_only" not in s.values
        ]
        if not commands:
            return signals
        signals = [signal for signal in signals if signal not in commands]
        shown = [point for point in points if not point.point.model.command_only]
        separate = {classify(point.values.get("type"))[0] for point in points if point not in shown}

        def with_served(signal: _Signal) -> Settings:
            same = [point for point in shown if self._has_same_place(signal, point)] or shown
            return (same[0].values if len(same) == 1 else {}) | signal.values

        statuses = [(signal, with_served(signal)) for signal in signals] or [
            (_Signal(commands[0].row, commands[0].tag, p.point.numbers | {"at": p.values["at"]}), p.values)
            for p in shown
        ]
        for command in commands:
            family, address = classify(command.values["type"])[0], command.values.get("at")
            values = {key: value for key, value in command.values.items() if key not in {"at", "type"}}
            shared = values.keys() & {*self._entry_keys, "scale", "expr"}
            for status, known in statuses if address and family not in separate else ():
                is_alike = all(known.get(key) == values[key] for key in shared)
                is_free = status.values.get(COMMAND_AT, address) == address
                is_of_kind = classify(known.get("type")) == (family, False)
                if is_alike and is_free and is_of_kind and self._converts_alike(status, known, command):
                    stated = without_defaults(model, values) | {COMMAND_AT: address}
                    status.values = values | status.values | stated
                    signals += [] if status in signals else [status]
                    break
            else:
                command.values = {"write": True} | command.values | {"command_only": True}
                signals.append(command)
        return signals

    def _converts_alike(self, status: _Signal, known: Settings, command: _Signal) -> bool:
        """Return whether a command row may share its signal's point, whose keys convert commands too.

        `known` has the row's values over those of the site. A point that takes commands keeps its keys.
        """
        takes_commands = COMMAND_AT in known and status.values.get("write", True)
        inherited = status.values if takes_commands else known
        for key in ("scale", "expr"):
            if key not in command.values and inherited.get(key) is not None:
                if key == "scale" or takes_commands:
                    place = "its signal" if status.row == command.row else f"the signal's row {status.row}"
                    remedy = _SEPARATE_COMMAND if key == "expr" else "repeat it here"
                    text = f"found none for a command, expected {format_inline(inherited[key])} as in {place}"
                    self._error(command.row, CellError(f"{text}: {remedy}", key))
                return False
        return True

    def _pair(
        self, signals: list[_Signal], points: list[_Served]
    ) -> Iterator[tuple[_Signal, _Served | None]]:
        """Yield each row of one tag with the point that it describes, which leaves `points`, or with None."""

        def agrees(signal: _Signal, point: _Served, *keys: str) -> bool:
            return all(signal.values[key] == point.values.get(key) for key in keys if key in signal.values)

        def has_same_space(signal: _Signal, point: _Served) -> bool:
            spaces = {
                str(values.get("at", "")).rstrip("0123456789") for values in (signal.values, point.values)
            }
            return len(spaces) == 1 and agrees(signal, point, *point.point.numbers)

        def may_move(signal: _Signal, point: _Served) -> bool:
            """A row that only adds a control, such as bo:1, does not replace the status at bi:1."""
            return point.point.model.write or not (signal.values.get("write") or COMMAND_AT in signal.values)

        def candidates(signal: _Signal) -> list[_Served]:
            return [p for p in points if p.point.model.command_only or not signal.values.get("command_only")]

        for signal in list(signals) if points else ():  # as exported: points may even have the same cells
            same = [point for point in points if agrees(signal, point, *signal.values)]
            if same := sorted(same, key=lambda point: len(point.values)):
                signals.remove(signal)
                points.remove(same[0])
                yield signal, same[0]
        for fits in self._has_same_place, has_same_space, lambda *pair: agrees(*pair, "at"), may_move:
            pairs = [(one, other) for one in signals for other in candidates(one) if fits(one, other)]
            counts = Counter(side for pair in pairs for side in pair)
            for signal, point in pairs:
                if counts[signal] == counts[point] == 1:
                    signals.remove(signal)
                    points.remove(point)
                    yield signal, point
        for signal in signals:
            if not any(
                may_move(signal, point) or has_same_space(signal, point) for point in candidates(signal)
            ):
                yield signal, None
                continue
            places = " and ".join(point.point.place for point in points[:3])
            text = (
                f"cannot tell whether this row adds an address of {signal.tag} or replaces one, as it is "
                f"served at {places}: list the addresses that stay, and move one at a time"
            )
            self._error(signal.row, CellError(text, "at"))

    def _has_same_place(self, signal: _Signal, served: _Served) -> bool:
        """Return whether a row has a point's address, perhaps in another notation."""
        keys = [
            key for key in (*served.point.numbers, *self._server.dialect.implied_keys, "at") if key != "write"
        ]
        place = _Signal(
            signal.row, signal.tag, {key: signal.values[key] for key in keys if key in signal.values}
        )
        try:
            return self._build(place, served)[0].place == served.point.place
        except CellError:  # reported when the row is imported
            return place.values.items() <= served.values.items()

    def _build(self, signal: _Signal, served: _Served) -> tuple[ListedPoint, Settings, Settings]:
        rule, exposed = served.source
        if rule.path[0] != "expose":
            raise CellError(f"a bridge serves {signal.tag} at {served.point.place}: change it there")
        written = written_keys(self._workspace, exposed)
        return build_point(self._server, signal.tag, signal.values, written, served.point)

    def _report(self, mark: str, signal: _Signal, text: str) -> None:
        self._review.report(mark, f"{signal.tag}:{self._server.name}", text)

    def _is_allowed(self, signal: _Signal, *, is_writable: bool) -> bool:
        """Take the command from a row whose tag is read-only. Return whether the row has anything else."""
        values = signal.values
        if is_writable or not (values.get("write") or COMMAND_AT in values):
            return True
        address = values.get(COMMAND_AT, values.get("at", ""))
        self._report("=", signal, f"gets no command address {address}, because the tag has no `write`")
        signal.values = {key: values[key] for key in values if key not in {"write", "select", COMMAND_AT}}
        return not values.get("command_only")

    def _add(self, signal: _Signal, default: Settings) -> None:
        if "at" not in signal.values and "at" in self._server.models.point.model_fields:
            if COMMAND_AT in signal.values:
                raise CellError("found a command address without an address, expected both", "at")
            self._report("=", signal, "has no address, and is not served")
        elif "at" in signal.values or without_defaults(self._server.models.point, signal.values):
            point, entry, keys = build_point(self._server, signal.tag, default | signal.values, {}, None)
            self._report("+", signal, format_inline(keys) + point.station)
            self._record(signal, None, point, PointEdit(tag=signal.tag, station=entry, keys=keys))

    def _change(self, signal: _Signal, served: _Served) -> None:
        old, values = served.point, signal.values
        has_column = COMMAND_AT in self._columns.of_servers[self._server]
        if old.model.write and has_column and values.keys().isdisjoint({COMMAND_AT, "write"}):
            self._report("=", signal, "still takes commands: to stop that, set its `write` to no")
        if all(value == served.values.get(key) for key, value in values.items()):
            self.unchanged += 1
            return
        new, entry, keys = self._build(signal, served)
        changes = _changes(old.cells, new.cells) | _changes(
            *({key: str(getattr(p.exposure, key)) for key in entry.keys() - old.numbers} for p in (old, new))
        )
        if not changes:
            self.unchanged += 1
            return
        is_elsewhere = new.command_place and old.command_place not in {"", old.place}
        if is_elsewhere and COMMAND_AT not in values and (keys_of_both := changes.keys() & {"scale", "expr"}):
            text = f"found a change that also converts the commands at {old.command_place}"
            raise CellError(f"{text}, expected their row too, or their command address", min(keys_of_both))
        is_accepted: bool | None = True
        if move := _describe_move(old, new):
            places = {"address", "command address", *(key.replace("_", " ") for key in old.numbers)}
            others = [text for title, text in changes.items() if title not in places]
            is_accepted = self._review.decide(f"{signal.tag}:{self._server.name}", "; ".join([move, *others]))
        if is_accepted:
            self._report("~", signal, ", ".join(changes.values()))
        if is_accepted is not False:
            self._record(
                signal, old, new, PointEdit(tag=signal.tag, station=entry, keys=keys, old=served.source)
            )

    def _record(self, signal: _Signal, old: ListedPoint | None, new: ListedPoint, edit: PointEdit) -> None:
        """Keep an edit. It needs consent if it affects commands, or changes an `expr`, which may invert."""
        self.edits.append((signal.row, edit))
        changes = {} if old is None else _changes(old.cells, new.cells)
        reporting = new.exposure.signal(new.model).keys() - {"type"}  # such as the address and the class
        details = [text for title, text in changes.items() if title not in reporting]
        text = f"takes commands at {new.command_place}"
        if not new.command_place:
            text = changes.get("expr", "")
        elif old is not None and old.command_place not in {"", new.command_place}:
            text = ", ".join([f"{text} instead of {old.command_place}", *details])
        elif old is not None and old.command_place:
            text = f"{text} with {', '.join(details)}" if details else ""
        if text:
            effect = command_effect(new.model.expr) if new.command_place else ""
            self._review.confirm_output(f"{signal.tag}:{self._server.name}", text + effect)


def _changes(old: Mapping[str, str], new: Mapping[str, str]) -> dict[str, str]:
    return {
        title: f"{title} {old.get(title) or 'none'} -> {new.get(title) or 'none'}"
        for title in {**new, **old}
        if old.get(title, "") != new.get(title, "")
    }


def _describe_move(old: ListedPoint, new: ListedPoint) -> str:
    """Return how the addresses that clients use change, or "" if they stay."""
    moves = [f"from {old.place} to {new.place}"] if old.place != new.place else []
    is_separate = (old.command_place, new.command_place) != (old.place, new.place)
    if is_separate and new.command_place and old.command_place not in {"", new.command_place}:
        moves.append(f"its command from {old.command_place} to {new.command_place}")
    return f"moves {', and '.join(moves)}" if moves else ""
