"""`gateway import signals FILE --into DIR`: fills `expose` from a signal list."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import click

from gateway.cli.config_edit import ConfigEdit
from gateway.cli.import_into import IntoOptions, confirm_and_save, require_decisions
from gateway.config.editing.operations import Operation
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.load import ConfigErrors
from gateway.config.parsing.bounded_read import TABLE_BYTES_MAX, read_bounded
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count
from gateway.disk.state_directory import default_state_dir
from gateway.pipeline.plan.signals.signal_import import SignalImport
from gateway.pipeline.plan.signals.signal_sheet import read_signal_sheet
from gateway.pipeline.plan.tables.tag_sheet import RowError
from gateway.terminal.text import echo


def import_signals(file: Path, options: Mapping[str, str | None], into: IntoOptions | None) -> int:
    """Show what a signal list changes, and write it. Return the exit code: 1 if the user did not confirm."""
    if into is None:
        raise click.UsageError("a signal list adds to the servers of a site: name it with --into DIR")
    for name, value in {**options, "as": into.name}.items():
        if value is not None and name not in {"encoding", "sheet"}:
            raise click.UsageError(f"found --{name.replace('_', '-')}, which does not apply to signals")
    try:
        data = read_bounded(file, TABLE_BYTES_MAX)
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from error
    table = read_signal_sheet(data, str(file), options.get("encoding"), options.get("sheet"))
    edit = ConfigEdit(into.directory, into.state or default_state_dir(into.directory))
    review = Review(keep=into.keep, accept=into.accept, confirm_outputs=into.confirm_outputs)

    def operations(workspace: Workspace) -> Sequence[Operation]:
        result = SignalImport(workspace, edit.site, table, review)
        for note in result.notes:
            echo(note, err=True)
        if result.errors:
            errors = [_describe(file, error) for error in sorted(result.errors, key=lambda error: error.row)]
            raise ConfigErrors([*errors, "nothing was written: correct the signal list"])
        for line in (*review.lines, *review.conflicts, *review.outputs):
            echo(line)
        echo(
            f"{format_count(result.change_count, 'point')} to add or change, {result.unchanged} unchanged"
            + (f", {result.omitted} not in the file and kept." if result.omitted else ".")
        )
        return result.operations()

    files = edit.propose(operations)
    require_decisions(review, compare_with="the clients' lists")
    return confirm_and_save(files, into, lambda: edit.save(files))


def _describe(file: Path, error: RowError) -> str:
    return f"{file}: row {error.row}{error.column and f', {error.column}'}: {error.text}"
