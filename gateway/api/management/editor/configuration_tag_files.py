"""`/config/tags`: exports the tags of a draft as CSV or xlsx, and imports tags and served addresses."""

from __future__ import annotations

import codecs
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Annotated, ClassVar, Final, Literal
from urllib.parse import quote

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.editor.configuration import with_error_responses
from gateway.api.management.editor.configuration_draft_files import OpenDraft
from gateway.api.management.editor.configuration_editor import DraftEditor
from gateway.api.management.editor.configuration_faults import fault_parts
from gateway.api.management.file_inspection import FileFacts, InspectQuery, inspect_file
from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.api.route import Route
from gateway.config.editing.operations import Operation
from gateway.config.editing.short_forms import Settings
from gateway.config.editing.style import format_inline
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.parsing.scalars import clip
from gateway.config.parsing.table_dialect import OctetOrder
from gateway.config.resolve.identities import driver_of
from gateway.config.site import Site
from gateway.core.errors import ConfigError
from gateway.core.role import Role
from gateway.pipeline.plan.tables.columns import servers_of
from gateway.pipeline.plan.tables.signal_list import SignalList, with_points
from gateway.pipeline.plan.tables.site_tags import TagTables
from gateway.pipeline.plan.tables.spreadsheet import csv_table, workbook
from gateway.pipeline.plan.tables.table_import import TableImport
from gateway.pipeline.plan.tables.tag_sheet import RowError, read_tag_sheet

LISTED_MAX: Final = 200  # tags or errors of each kind in a preview; the others are only counted
_XLSX: Final = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"


class ExportQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Selects the tags to export."""

    openapi_name: ClassVar[str] = "TagExportQuery"

    device: str = ""  # default: all devices
    format: Literal["csv", "xlsx"] = "csv"
    template: bool = False  # add the served tags, and the usual columns of every server


class ImportQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The options of an import. The body is the file."""

    openapi_name: ClassVar[str] = "TagImportQuery"

    device: str = ""  # default: the devices that the file names
    file: Annotated[str, msgspec.Meta(max_length=255)] = "table"  # its name, for messages
    encoding: Annotated[str, msgspec.Meta(max_length=40)] = ""  # of a text file; default: detected
    remove: bool = False  # remove the tags of these devices that have no row
    octets: OctetOrder = ""  # of addresses such as 10.2.31
    moves: Literal["ask", "keep", "accept"] = "ask"  # keep: skip the rows that move a served address
    confirm_outputs: bool = False  # allow the changes of commands
    save: bool = False  # change the draft; otherwise only preview


class TagList(msgspec.Struct, frozen=True):
    """A number of tags, and the first of them."""

    openapi_name: ClassVar[str] = "ImportedTags"

    count: int
    first: list[str]


class ImportPreview(msgspec.Struct, frozen=True, kw_only=True):
    """What an import changes. With errors, `moves` or `outputs`, nothing is saved."""

    openapi_name: ClassVar[str] = "TagImportPreview"

    devices: TagList  # those that are created, each with its settings
    links: TagList  # likewise
    added: TagList  # tags, and served tags as `device/tag:server  keys`
    changed: TagList  # a tag as `device/tag: key old → new; key old → removed`
    kept: TagList  # points that are left as they are, although their rows differ
    missing: TagList  # tags without a row; they are removed only with `remove`
    moves: list[str]  # all that need a decision
    outputs: list[str]  # all changes of commands that need a confirmation
    change_count: int
    unchanged: int
    omitted: int  # points that are not in the file, and stay
    errors: list[RowError]
    error_count: int
    needs_octets: bool  # repeat the request with `octets`
    notes: list[str]
    is_saved: bool


class SignalPreview(ImportPreview, frozen=True, kw_only=True):
    """What an import changes. With errors, `moves` or `outputs`, nothing is saved."""

    openapi_name: ClassVar[str] = "SignalImportPreview"


class _NothingToEditError(Exception):
    """The table has errors, or changes nothing."""


class TagFileRoutes:
    """The routes for tables of tags."""

    def __init__(self, editor: DraftEditor, worker: Worker) -> None:
        self._editor: Final = editor
        self._worker: Final = worker

    def routes(self) -> Iterator[Route]:
        """Yield the routes."""
        yield Route(
            method="GET",
            path="/config/tags/export",
            role=Role.ENGINEER,
            handle=with_error_responses(self._export),
            summary="Get the tags of your draft as a CSV file or a workbook.",
            query=ExportQuery,
        )
        for name, preview in ("tags", ImportPreview), ("signals", SignalPreview):
            yield Route(
                method="POST",
                path=f"/config/{name}/import",
                role=Role.ENGINEER,
                handle=with_error_responses(self._import),
                summary="Preview a table of tags and served addresses, which is the body, or import it.",
                query=ImportQuery,
                gives=preview,
            )
        yield Route(
            method="POST",
            path="/config/tags/inspect",
            role=Role.ENGINEER,
            handle=with_error_responses(self._inspect),
            summary="Get the possible encodings and formats of a file to import, which is the body.",
            query=InspectQuery,
            gives=FileFacts,
        )

    async def _inspect(self, request: Request) -> Response:
        driver = ""
        if device := request.fields(InspectQuery).device:
            driver = await self._editor.read(
                request.caller, lambda _, workspace: driver_of(workspace.text_at, workspace.kinds, device)
            )
        return json_response(await self._worker.run(lambda: inspect_file(request.body, driver)))

    def _tables(self, workspace: Workspace, device: str) -> TagTables:
        tables = TagTables(workspace, self._editor.drafts.files().texts.placeholder)
        if device and device not in tables.devices:
            raise ApiError(404, f"no such device: {device:.200}", field="device")
        return tables

    def _site(self, caller: Caller) -> Site:
        drafts = self._editor.drafts
        if (site := drafts.site(drafts.open(caller.name))) is None:
            raise ApiError(409, "the configuration has errors: correct them first, as the table has servers")
        return site

    async def _export(self, request: Request) -> Response:
        query = request.fields(ExportQuery)

        def build(_draft: OpenDraft, workspace: Workspace) -> bytes:
            tables = self._tables(workspace, query.device)
            heads, rows = tables.table([query.device] if query.device else tables.devices)
            table = SignalList(tuple(heads), tuple(map(tuple, rows)))
            if query.template:
                offered = {server.name: server.dialect.template for server in servers_of(tables)}
                named = [(f"{row[0]}/{row[1]}", row) for row in rows]
                table = with_points(self._site(request.caller), heads, named, offered)
            if query.format == "xlsx":
                return workbook("Tags", table.heads, table.rows)
            return codecs.BOM_UTF8 + csv_table(table.heads, table.rows)  # Excel needs the mark to read UTF-8

        data = await self._editor.read(request.caller, build)
        name = quote(f"{query.device}-tags.{query.format}".removeprefix("-"), safe="")
        headers = (("Content-Disposition", f"attachment; filename*=UTF-8''{name}"),)
        return Response(200, data, _XLSX if query.format == "xlsx" else "text/csv; charset=utf-8", headers)

    async def _import(self, request: Request) -> Response:
        query = request.fields(ImportQuery)
        try:
            sheet = await self._worker.run(lambda: read_tag_sheet(request.body, query.file, query.encoding))
        except ConfigError as error:
            raise ApiError(400, str(error), field="file") from error
        review = Review(
            keep=["*"] if query.moves == "keep" else (),
            accept=["*"] if query.moves == "accept" else (),
            confirm_outputs=["*"] if query.confirm_outputs else (),
        )
        imports: list[TableImport] = []

        def operations(workspace: Workspace) -> Sequence[Operation]:
            tables, site = self._tables(workspace, query.device), partial(self._site, request.caller)
            result = TableImport(
                tables, sheet, review, site, device=query.device, removes=query.remove, octets=query.octets
            )
            imports.append(result)
            is_undecided = query.save and (review.conflicts or review.outputs)
            if result.errors or not result.change_count or is_undecided:
                raise _NothingToEditError
            return result.operations()

        is_saved = False
        try:
            await self._editor.edit(request.caller, operations, is_dry_run=not query.save, with_effect=False)
            is_saved = query.save
        except _NothingToEditError:
            pass  # the preview shows why
        except ApiError as error:
            if not imports or not error.problem.faults:
                raise
            imports[0].add_errors(map(fault_parts, error.problem.faults))
        return json_response(_preview(imports[0], review, is_saved=is_saved))


def _created(entries: dict[str, Settings]) -> TagList:
    first = [
        clip(f"{name}: {', '.join(f'{key} {format_inline(value)}' for key, value in settings.items())}", 300)
        for name, settings in islice(entries.items(), LISTED_MAX)
    ]
    return TagList(len(entries), first)


def _preview(result: TableImport, review: Review, *, is_saved: bool) -> ImportPreview:
    def marked(lines: list[str], mark: str) -> list[str]:
        return [line.removeprefix(f"{mark} ") for line in lines if line.startswith(mark)]

    def listed(lines: list[str]) -> TagList:
        return TagList(len(lines), lines[:LISTED_MAX])

    return ImportPreview(
        devices=_created(result.created["devices"]),
        links=_created(result.created["links"]),
        added=listed(marked(review.lines, "+")),
        changed=listed(marked(review.lines, "~")),
        kept=listed(marked(review.lines, "=")),
        missing=listed(result.missing),
        moves=marked(review.conflicts, "?"),
        outputs=marked(review.outputs, "!"),
        change_count=result.change_count,
        unchanged=result.unchanged,
        omitted=result.omitted,
        errors=sorted(result.errors, key=lambda error: error.row)[:LISTED_MAX],
        error_count=len(result.errors),
        needs_octets=result.needs_octets,
        notes=result.notes[:LISTED_MAX],
        is_saved=is_saved,
    )
