"""`gateway schema`: writes the JSON Schema of the configuration."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.core.errors import GatewayError
from gateway.terminal.text import echo

_SCHEMA: Final = Path("configs/gateway.schema.json")


@click.command(short_help="Write the configuration's JSON Schema for editors.")
@click.argument("file", type=click.Path(path_type=Path), default=_SCHEMA)
@click.option(
    "--check", "is_check", is_flag=True, help="Do not write; exit with 1 if the file is out of date."
)
def schema(file: Path, is_check: bool) -> None:  # noqa: FBT001 - a click flag
    """Write the configuration's JSON Schema for editors."""
    from gateway.config.schema import schema_text
    from gateway.pipeline.plan.kinds import kinds

    if not file.parent.is_dir() and file == _SCHEMA:  # outside a checkout, write to the current directory
        file = Path(file.name)
    text = schema_text(kinds()).encode()
    try:
        if not is_check:
            file.write_bytes(text)
            echo(f"wrote {file}")
        elif not file.exists() or file.read_bytes() != text:
            echo(f"{file} is out of date: run `gateway schema {file}`", err=True)
            raise SystemExit(1)
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from error
