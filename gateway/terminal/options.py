"""Option types that use the same syntax as the configuration: `10.0.0.5:502`, `19200-8E1`, `200ms`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click


class ParsedType(click.ParamType):  # type: ignore[type-arg]  # only generic in its type stubs
    """An option type whose value is parsed by a function."""

    def __init__(self, name: str, read: Callable[[str], Any]) -> None:
        self.name = name
        self._read = read

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Parse the value. Raise `click.BadParameter` with the expected form if it is invalid."""
        from pydantic_core import PydanticCustomError

        if not isinstance(value, str):
            return value
        try:
            return self._read(value)
        except PydanticCustomError as error:
            self.fail(error.message(), param, ctx)


def _parse_duration(text: str) -> int:
    from gateway.config.values import duration_ns

    return duration_ns(text)


def address(port: int) -> ParsedType:
    """Return an option type for `HOST:PORT`, with `port` as the default port."""

    def read(text: str) -> Any:
        from gateway.config.values import host_port

        return host_port(text, port)

    return ParsedType("HOST:PORT", read)


DURATION: Final = ParsedType("DURATION", _parse_duration)
"""The click type of an option that takes a duration, such as `5s`."""
FILE: Final = click.Path(path_type=Path, dir_okay=False)

SOURCE_DIRECTORY: Final = click.argument(
    "source", metavar="DIR", type=click.Path(path_type=Path, exists=True)
)
STOP_AFTER: Final = click.option(
    "--for",
    "for_s",
    type=ParsedType("DURATION", lambda text: _parse_duration(text) / 1e9),
    help="Stop after this time, such as 20s.",
)
