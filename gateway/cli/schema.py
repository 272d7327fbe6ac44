"""`gateway schema`."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.core.errors import GatewayError
from gateway.terminal.text import echo

_SCHEMA: Final = Path("configs/gateway.schema.json")


@click.command(short_help="Write the JSON Schema of the configuration, for editors.")
@click.argument("file", type=click.Path(path_type=Path), default=_SCHEMA)
@click.option("--check", "is_check", is_flag=True, help="Write nothing; exit 1 if the file is outdated.")
def schema(file: Path, is_check: bool) -> None:  # noqa: FBT001 - click hands flags over as they are
    """Write the JSON Schema of the configuration, for editors."""
    from gateway.config.schema import schema_text
    from gateway.pipeline.plan.kinds import kinds

    if not file.parent.is_dir() and file == _SCHEMA:  # not in a checkout: into the directory where one is
        file = Path(file.name)
    text = schema_text(kinds()).encode()
    try:
        if not is_check:
            file.write_bytes(text)
            echo(f"wrote {file}")
        elif not file.exists() or file.read_bytes() != text:
            echo(f"{file} is stale: run `gateway schema {file}`", err=True)
            raise SystemExit(1)
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from error
