"""`gateway import signals FILE --into DIR`: imports a table of tags and served points."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import cast

import click

from gateway.api.management.editor.configuration_faults import fault_parts, faults_with_paths
from gateway.cli.config_edit import ConfigEdit
from gateway.cli.import_into import IntoOptions, confirm_and_save, require_decisions
from gateway.config.editing.native_tags import with_native_key
from gateway.config.editing.operations import Operation
from gateway.config.editing.style import format_inline
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.load import ConfigErrors
from gateway.config.parsing.bounded_read import TABLE_BYTES_MAX, read_bounded
from gateway.config.parsing.table_dialect import OctetOrder
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count
from gateway.disk.state_directory import default_state_dir
from gateway.pipeline.plan.tables.site_tags import TagTables
from gateway.pipeline.plan.tables.table_import import TableImport
from gateway.pipeline.plan.tables.tag_sheet import RowError, read_tag_sheet
from gateway.terminal.text import echo


def import_signals(file: Path, options: Mapping[str, str | None], into: IntoOptions | None) -> int:
    """Show what a signal list changes, and write it. Return the exit code: 1 if the user did not confirm."""
    if into is None:
        raise click.UsageError("a signal list adds to a site: name it with --into DIR")
    for name, value in {**options, "as": into.name}.items():
        if value is not None and name not in {"encoding", "sheet", "octets"}:
            raise click.UsageError(f"found --{name.replace('_', '-')}, which does not apply to signals")
    try:
        data = read_bounded(file, TABLE_BYTES_MAX)
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from error
    sheet = read_tag_sheet(data, str(file), options.get("encoding"), sheet=options.get("sheet"))
    edit = ConfigEdit(into.directory, into.state or default_state_dir(into.directory))
    review = Review(keep=into.keep, accept=into.accept, confirm_outputs=into.confirm_outputs)
    octets, imports = cast("OctetOrder", options.get("octets") or ""), list[TableImport]()

    def operations(workspace: Workspace) -> Sequence[Operation]:
        imports.append(
            table := TableImport(TagTables(workspace), sheet, review, lambda: edit.site, octets=octets)
        )
        return [] if table.errors else [with_native_key(workspace, item) for item in table.operations()]

    try:
        files = edit.propose(operations)
    except ConfigErrors as invalid:
        lines = [
            line.removeprefix(f"{into.directory}/") for line in invalid.errors[:-1]
        ]  # without the summary
        faults = faults_with_paths(edit.proposed(), lines)
        imports[0].add_errors(map(fault_parts, faults))
    result = imports[0]
    for note in result.notes:
        echo(note, err=True)
    if result.errors:
        errors = [_describe(file, error) for error in sorted(result.errors, key=lambda error: error.row)]
        raise ConfigErrors([*errors, "nothing was written: correct the signal list"])
    for section, entries in result.created.items():
        for name, settings in entries.items():
            echo(f"+ {section}.{name}  {format_inline(settings)}")
    for line in (*review.lines, *review.conflicts, *review.outputs):
        echo(line)
    echo(
        (f"{format_count(result.tag_count, 'tag')} and " if result.tag_count else "")
        + f"{format_count(result.point_count, 'point')} to add or change, {result.unchanged} unchanged"
        + (f", {kept} not in the file and kept." if (kept := result.omitted + len(result.missing)) else ".")
    )
    require_decisions(review, compare_with="the lists of the devices and the clients")
    return confirm_and_save(files, into, lambda: edit.save(files))


def _describe(file: Path, error: RowError) -> str:
    place = f"{file}: row {error.row}{error.column and f', {error.column}'}: "
    return (place if error.row else "") + error.text
