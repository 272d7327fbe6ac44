"""Options that are read as the same words in a configuration are: `10.0.0.5:502`, `19200-8E1`, `200ms`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click


class Read(click.ParamType):  # type: ignore[type-arg]  # generic in its stubs only
    """An option that a function reads."""

    def __init__(self, name: str, read: Callable[[str], Any]) -> None:
        self.name = name
        self._read = read

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Raises `click.BadParameter` with what is expected."""
        from pydantic_core import PydanticCustomError

        if not isinstance(value, str):
            return value
        try:
            return self._read(value)
        except PydanticCustomError as error:
            self.fail(error.message(), param, ctx)


def _read_duration(text: str) -> int:
    from gateway.config.values import duration_ns

    return duration_ns(text)


def address(port: int) -> Read:
    """`HOST:PORT`, with this port where none is given."""

    def read(text: str) -> Any:
        from gateway.config.values import host_port

        return host_port(text, port)

    return Read("HOST:PORT", read)


DURATION: Final = Read("DURATION", _read_duration)
FILE: Final = click.Path(path_type=Path, dir_okay=False)


class PlaceOption(click.Option):
    """Says where a device is, for a tool that can also take a link of a configuration."""
