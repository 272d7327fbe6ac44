"""Joins the rows of one tag: its signal, its command, and repetitions for further served points.

The cells that convert a signal never convert a command that has its own row.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from gateway.config.editing.short_forms import Settings
from gateway.config.parsing.scalars import clip
from gateway.config.parsing.table_dialect import CellError, Cells
from gateway.config.secrets.secret_fields import fields_of
from gateway.config.tag import Tag
from gateway.core.encoding.csv_reader import Row
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.columns import Columns
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG, cell_at

_CONVERTING: Final = frozenset({"scale", "expr", "convert"})
_INVERSION: Final = "not value"
_OFF_AT: Final = "write.off_at"
_OWN_EXPR: Final = "state the command's conversion in a column write.expr instead (`value` for none)"
_SWAP: Final = (
    f"found `{_INVERSION}` for a double point, which has four states. To swap ON and OFF, give its served "
    "point the expr `3 - value if 0 < value < 3 else value` and the result `int`"
)


class _Part(NamedTuple):
    row: int
    cells: Cells
    is_command: bool


def command_effect(expr: object) -> str:
    """Return what an expression does to a command, as a text to append to a request for consent."""
    if not expr or expr == "value":
        return ""
    effect = "inverted" if expr == _INVERSION else "converted or inverted"
    return f"; the command is {effect} by `{clip(str(expr))}`"


class JoinedRows:
    """The cells of a tag that has one or several rows. Errors go to `columns`."""

    def __init__(
        self, columns: Columns, model: type[Tag], rows: list[Row], current: Settings, defaults: Settings
    ) -> None:
        """`current` is the tag as the site has it, and `defaults` are those of its device."""
        self.cells: Final = Cells()
        self.command_row = 0  # if the command has its own row
        self._columns, self._model, self._current, self._defaults = columns, model, current, defaults
        self._first_rows: Final[dict[str, int]] = {}
        dialect, parts = model.table_dialect, list[_Part]()
        for row in rows:
            cells = {key: cell_at(row, at) for key, at in columns.of_tags.items()}
            try:
                read = columns.read(cells, dialect)
            except CellError as error:
                columns.reject(row.number, None, error)
            else:
                is_command = dialect.classify(read.get("type") or cells.get("type"))[1]
                parts.append(_Part(row.number, read, is_command))
        signals = [part for part in parts if not part.is_command]
        shown = [*(part.cells for part in signals), current]
        types = [keys.get("type") or keys.get("at") for keys in shown]
        status = next((name for name in types if (kind := dialect.classify(name))[0] and not kind[1]), None)
        commands = [part for part in parts if part.is_command and status]
        for index, part in enumerate(parts if status is None else signals):
            if index and not columns.of_servers:
                self._error(part.row, TAG, f"found {clip(part.cells[TAG])} again (first: row {parts[0].row})")
            else:
                write = {"write": part.cells.get("write") or "yes"} if part.is_command else {}
                self._join(part.row, part.cells | write)
        states = dialect.state_count(status)
        if states == 4 and (inverted := [part for part in parts if part.cells.get("expr") == _INVERSION]):
            self._error(inverted[0].row, "expr", _SWAP)
        elif commands:
            self._add_commands(commands, signals[0].row if signals else 0, is_binary=states == 2)
        elif states == 2 and tag_cells.key_in(current, "write.at") is not None:
            self._keep_command()

    def _error(self, row: int, key: str, text: str) -> None:
        self._columns.reject(row, None, CellError(text, key))

    def _join(self, row: int, cells: Cells) -> None:
        for key, cell in cells.items():
            if key in {DEVICE, TAG}:
                continue
            self.cells[key] = first = self.cells.get(key) or cell
            first_row = self._first_rows.setdefault(key, row) if cell else row
            if cell and cell != first and key != "description":
                text = f"found '{clip(cell)}', expected '{clip(first)}' as in row {first_row} of the same tag"
                if key == "write.at" and "off_at" in fields_of(fields_of(self._model)["write"].models[0]):
                    text += f". For two outputs, put x in a column {_OFF_AT} of the row that switches off"
                self._error(row, key, text)

    def _add_commands(self, commands: list[_Part], signal_row: int, *, is_binary: bool) -> None:
        self.command_row = commands[0].row
        off_addresses = {part.cells.get(_OFF_AT) for part in commands}
        for part in commands:
            cells = {key: cell for key, cell in part.cells.items() if key != "description"}
            at, cells["write.type"] = cells.pop("at", ""), cells.pop("type", "")
            mark = cells.get(_OFF_AT, "").lower()
            is_off = at and (at in off_addresses or mark == "x" or tag_cells.ANSWERS.get(mark))
            cells[_OFF_AT if is_off else "write.at"] = at
            for key in [key for key in cells if key.partition(".")[0] in _CONVERTING]:
                cell = cells.pop(key)
                if key == "expr" and is_binary:
                    self._join(part.row, {"write.expr": "" if cell == "null" else cell})
                elif key != "expr" or cell or not cells.get("write.expr"):
                    self._require_alike(part.row, key, cell, signal_row)
            self._join(part.row, {key: cell for key, cell in cells.items() if cell})
        if is_binary:
            self._separate_inversions(commands)

    def _require_alike(self, row: int, key: str, cell: str, signal_row: int) -> None:
        """A tag has one scale for both directions, so a command's row must repeat that of its signal."""
        if signal_row:
            own, place = self.cells.get(key, ""), f"the signal's row {signal_row}"
            is_alike = cell == own
        else:
            value, place = tag_cells.key_in(self._current, key), "the tag"
            own = "" if value is None else str(tag_cells.cell_of(key, value))
            is_alike = not cell if value is None else tag_cells.is_unchanged(key, cell, value)
        if not is_alike:
            found, expected = (f"'{clip(text)}'" if text else "none" for text in (cell, own))
            remedy = _OWN_EXPR if key == "expr" else "write the same in both"
            remedy += ", or give the command a tag of its own"
            self._error(row, key, f"found {found} for a command, expected {expected} as in {place}: {remedy}")

    def _separate_inversions(self, commands: list[_Part]) -> None:
        cells, tag = self.cells, self._defaults | self._current
        has_column = not {"expr", "write.expr"}.isdisjoint(commands[0].cells)
        keeps_write = tag.get("write") is not None and tag_cells.FLAGS.get(cells.get("write", "yes").lower())
        if "expr" in cells.get("write", "") or (keeps_write and not has_column):
            return  # the list has all of `write` in one cell, or no column that could change this
        self._complete_expressions()

    def _keep_command(self) -> None:
        """A list that does not describe a command at another address must not invert it."""
        cells, old = self.cells, (self._defaults | self._current).get("expr") or ""
        if cells.get("expr", old) != old and cells.keys().isdisjoint({"write", "write.at", "write.expr"}):
            kept = tag_cells.key_in(self._current, "write.expr") or old
            cells["write.expr"] = "" if kept == "value" else str(kept)
            self._complete_expressions()

    def _complete_expressions(self) -> None:
        """Without `write.expr`, the tag's `expr` would also invert its commands."""
        cells, tag = self.cells, self._defaults | self._current
        expr = (cells["expr"] or self._defaults.get("expr")) if "expr" in cells else tag.get("expr")
        if expr and expr != "null":
            cells["write.expr"] = cells.get("write.expr") or "value"
        elif cells.get("write.expr"):
            cells["expr"] = "value"  # which `write.expr` requires
