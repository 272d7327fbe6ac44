"""Builds the point that a row of a table describes, on top of the keys that the point has already."""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec

from gateway.config.editing.document import is_same
from gateway.config.editing.short_forms import Settings
from gateway.config.editing.style import format_inline
from gateway.config.faults import validate
from gateway.config.imports.addresses import valid_model
from gateway.config.model import Model
from gateway.config.models import Exposed, Exposure
from gateway.config.parsing.reader import read_text
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.table_dialect import COMMAND_AT, CellError, Cells
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.columns import Server
from gateway.pipeline.plan.tables.signal_list import point_cells

_M = TypeVar("_M", bound=Model)


class ListedPoint(msgspec.Struct, frozen=True, eq=False):
    """A point on a server, with the cells that an export has for it by title."""

    server: Server
    exposure: Exposure
    model: Exposed
    cells: dict[str, str]

    @property
    def numbers(self) -> Settings:
        """The keys that number its station, such as `common_address`."""
        fields = type(self.exposure).model_fields
        return {key: value for key, value in self.exposure if fields[key].is_required() and key != "link"}

    @property
    def station(self) -> str:
        """The station's number, as a text to append."""
        return "".join(f" ({key.replace('_', ' ')} {value})" for key, value in self.numbers.items())

    @property
    def place(self) -> str:
        """The address and station at which clients read the point."""
        return self.cells["address"] + self.station

    @property
    def command_place(self) -> str:
        """The address and station at which clients command the point, or "" if they cannot."""
        address = self.cells.get("command address", self.cells["address"])
        return address + self.station if self.model.write else ""

    def values(self) -> Settings:
        """Return the values of the point's exported row."""
        dialect = self.server.dialect
        cells = {dialect.key_of(title.replace(" ", "_")): cell for title, cell in self.cells.items() if cell}
        return values_of(self.server, dialect.read(cells, ""))


def values_of(server: Server, cells: Cells, *, uses_commas: bool = False) -> Settings:
    """Return the values of a row's cells by key. None removes a key. Raises `CellError`."""
    exposure, point = server.models.exposure, server.models.point
    return {
        key: tag_cells.value_for(
            exposure if key in exposure.model_fields else point, key, cell, uses_commas=uses_commas
        )
        if cell not in {"", "null"}
        else None
        for key, cell in cells.items()
    }


def without_defaults(model: type[Model], keys: Settings) -> Settings:
    """Drop the keys that have their default, which lists state in every row. A scale of 1 allows rounding."""
    defaults = {key: field.default for key, field in model.model_fields.items() if key != "scale"}
    return {key: value for key, value in keys.items() if not is_same(value, defaults.get(key))}


def build_point(
    server: Server, tag: str, values: Settings, written: Settings, old: ListedPoint | None
) -> tuple[ListedPoint, Settings, Settings]:
    """Return the point of a row, the keys of its entry, and its own. Raises `CellError`."""
    models = server.models
    entry, keys = server.keys | ({} if old is None else old.numbers), dict(written)
    for key, value in values.items():
        if key.partition(".")[0] in models.exposure.model_fields:
            entry = tag_cells.with_key(entry, key, value)
        else:
            keys = tag_cells.with_key(keys, key, value)
    exposure, command = _model(models.exposure, entry), values.get(COMMAND_AT)
    if "at" not in models.point.model_fields:  # the tag's name gives its address
        keys.pop("at", None)
    if COMMAND_AT not in models.point.model_fields and keys.pop(COMMAND_AT, None) is not None:
        _require_same_address(server, exposure, without_defaults(models.point, keys), command)
    if command is not None:
        keys["write"] = values.get("write", True)
    if keys.get("write") and old is not None and old.model.write and not old.model.command_only:
        # Without this key, the command address would follow a moved address.
        keys |= {COMMAND_AT: kept} if command is None and (kept := old.values().get(COMMAND_AT)) else {}
    if not keys.get("write") or keys.get(COMMAND_AT) == keys.get("at"):
        keys.pop(COMMAND_AT, None)
    keys = without_defaults(models.point, keys)
    model = _model(models.point, keys)
    for key in () if old is None else [key for key in written | keys if keys.get(key) != written.get(key)]:
        # Undo what only respells a value, such as 40001 as hr:0, or states a default.
        undone = tag_cells.with_key(keys, key, written.get(key))
        other = valid_model(models.point, undone)
        if other is not None and _meaning(exposure, other) == _meaning(exposure, model):
            keys = undone
    point = ListedPoint(server, exposure, model, point_cells(exposure, model, keys, tag))
    if "at" not in models.point.model_fields and values.get("at") not in {None, point.cells["address"], "x"}:
        raise CellError(f"found {format_value(values['at'])}, expected {point.cells['address']} or x", "at")
    return point, entry, keys


def _meaning(exposure: Exposure, model: Exposed) -> dict[str, Any]:
    key_of = exposure.table_dialect.key_of
    effective = {key_of(title.replace(" ", "_")): cell for title, cell in exposure.signal(model).items()}
    return dict(model) | effective | {"may round": "scale" in model.model_fields_set}


def _require_same_address(server: Server, exposure: Exposure, keys: Settings, command: object) -> None:
    cells = exposure.signal(_model(server.models.point, keys))
    moved = keys | values_of(server, server.dialect.read({"at": str(command)}, ""))
    model = valid_model(server.models.point, without_defaults(server.models.point, moved))
    if model is None or exposure.signal(model) != cells:
        raise CellError(
            f"found {format_value(command)}, expected the row's address {cells.get('address', '')}: on this "
            "server, a command at another address needs a row of its own",
            COMMAND_AT,
        )


def _model(model: type[_M], keys: Settings) -> _M:
    if (result := valid_model(model, keys)) is not None:
        return result
    for key, field in model.model_fields.items():
        if field.is_required() and key not in keys:
            raise CellError(f"found no {key.replace('_', ' ')}, expected one for a new point", key)
    # One key on each line, so that the line of an error tells its key.
    node, _ = read_text("".join(f"{key}: {format_inline(value)}\n" for key, value in keys.items()), "")
    if node is None:
        raise CellError("found characters that a configuration cannot contain: retype the cells")
    position, found, expected = validate(model, node, keys, node.place)[1][0]
    raise CellError(f"found {found}, expected {expected}", list(keys)[min(position.line, len(keys)) - 1])
