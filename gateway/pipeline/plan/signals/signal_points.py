"""Builds the point that a row of a signal list describes, on top of the keys that the point has already."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final, TypeVar

import msgspec

from gateway.config.editing.exposed_points import Keys
from gateway.config.editing.style import format_inline
from gateway.config.faults import validate
from gateway.config.imports.addresses import valid_model
from gateway.config.model import Model
from gateway.config.models import Exposed, Exposure
from gateway.config.parsing.reader import read_text
from gateway.config.parsing.scalars import format_value
from gateway.core.changes.served_table import Span
from gateway.pipeline.plan.signals.signal_sheet import ADDRESS, COMMAND, ListedServer, Signal

_M = TypeVar("_M", bound=Model)
_AT: Final = "at"


class SignalError(ValueError):
    """The cells of a row do not describe a valid point. `column` may be empty."""

    def __init__(self, column: str, text: str) -> None:
        super().__init__(text)
        self.column: Final = column


class ListedPoint(msgspec.Struct, frozen=True, eq=False):
    """A point on a server, with the cells that `gateway points` exports for it."""

    server: ListedServer
    exposure: Exposure
    model: Exposed
    cells: dict[str, str]

    @classmethod
    def of(cls, server: ListedServer, exposure: Exposure, model: Exposed) -> ListedPoint:
        """Return the point for the models of an entry and of one of its points."""
        return cls(server, exposure, model, exposure.signal(model))

    @property
    def station(self) -> Keys:
        """The keys of an entry that select the point's link and station."""
        keys = (self.exposure.signal_keys[column] for column in self.server.station_columns)
        return self.server.keys | {key: getattr(self.exposure, key) for key in keys}

    @property
    def spans(self) -> tuple[Span, ...]:
        """The addresses that the point occupies."""
        return self.server.link.spans_of(self.exposure, self.model)

    @property
    def place(self) -> str:
        """The station and address at which clients read the point."""
        return self._in_station(self.cells[ADDRESS])

    @property
    def command_place(self) -> str:
        """The station and address at which clients command the point, or "" if they cannot."""
        return self._in_station(self.cells.get(COMMAND, self.cells[ADDRESS])) if self.model.write else ""

    def _in_station(self, address: str) -> str:
        return address + "".join(f" ({name} {self.cells[name]})" for name in self.server.station_columns)


def build_point(signal: Signal, written: Keys, old: ListedPoint | None) -> tuple[ListedPoint, Keys]:
    """Return the point of a row, and its keys. `written` has the keys of `old`. Raises `SignalError`."""
    try:
        return _build(signal.server, signal.values, written, old)
    except SignalError:
        lower = {
            name: value.lower() if isinstance(value, str) else value for name, value in signal.values.items()
        }
        with suppress(SignalError):  # lists often have Float or AI:4; any other error names the cell as typed
            return _build(signal.server, lower, written, old)
        raise


def _build(
    server: ListedServer, values: Keys, written: Keys, old: ListedPoint | None
) -> tuple[ListedPoint, Keys]:
    exposure = server.models.exposure
    station, keys = dict(server.keys if old is None else old.station), dict(written)
    for column in exposure.signal_keys:
        if column in values and column != COMMAND:
            target = station if column in server.station_columns else keys
            target.update(exposure.signal_settings(column, values[column]))
    keys = {key: value for key, value in keys.items() if value is not None}
    command_key = exposure.signal_keys.get(COMMAND)
    if COMMAND in values:
        if not command_key:  # before `write` makes a status point invalid
            _require_same_address(_listed(server, station, keys), keys, values[COMMAND])
        keys["write"] = True
    if command_key and keys.get("write"):
        # Without this key, the command address would follow a moved address.
        kept = None if old is None or not old.model.write or old.model.command_only else old.cells[COMMAND]
        keys[command_key] = values.get(COMMAND, int(kept) if kept else keys.get(_AT))
        if keys[command_key] == keys.get(_AT) and keys[command_key] != written.get(command_key):
            del keys[command_key]
    point = _listed(server, station, keys)
    return point, keys if old is None else _with_fewest_changes(point, keys, written)


def _listed(server: ListedServer, station: Keys, keys: Keys) -> ListedPoint:
    models = server.models
    return ListedPoint.of(
        server, _model(server, models.exposure, station), _model(server, models.point, keys)
    )


def _require_same_address(point: ListedPoint, keys: Keys, command: Any) -> None:
    model = valid_model(type(point.model), keys | point.exposure.signal_settings(ADDRESS, command))
    if model is None or point.exposure.signal(model) != point.cells:
        raise SignalError(
            COMMAND,
            f"found {format_value(command)}, expected the row's address {point.cells[ADDRESS]}: on this "
            "server, a command at another address needs a row of its own",
        )


def _with_fewest_changes(point: ListedPoint, keys: Keys, written: Keys) -> Keys:
    """Undo the changes that only respell a value, such as 40001 as hr:0, or that state a default."""
    for key in [key for key in keys if key != "write" and keys[key] != written.get(key)]:
        undone = {name: written.get(name) if name == key else value for name, value in keys.items()}
        undone = {name: value for name, value in undone.items() if value is not None}
        model = valid_model(type(point.model), undone)
        if model is not None and point.exposure.signal(model) == point.cells:
            keys = undone
    return keys


def _model(server: ListedServer, model: type[_M], keys: Keys) -> _M:
    if (result := valid_model(model, keys)) is not None:
        return result
    columns = {key: column for column, key in server.models.exposure.signal_keys.items()}
    for key, column in columns.items():
        if key not in keys and key in model.model_fields and model.model_fields[key].is_required():
            raise SignalError(column, f"found no {column}, expected one for a new point")
    # One key on each line, so that the line of an error tells its key.
    node, _ = read_text("".join(f"{key}: {format_inline(value)}\n" for key, value in keys.items()), "")
    if node is None:
        raise SignalError("", "found characters that a configuration cannot contain: retype the cells")
    position, found, expected = validate(model, node, keys, node.place)[1][0]
    key = list(keys)[min(position.line, len(keys)) - 1]
    raise SignalError((columns | {"write": COMMAND}).get(key, ""), f"found {found}, expected {expected}")
