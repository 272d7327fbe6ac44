"""`/config/signals/import`: imports a signal list into the `expose` section of a draft."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated, ClassVar, Final, Literal

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.editor.configuration import with_error_responses
from gateway.api.management.editor.configuration_editor import DraftEditor
from gateway.api.management.editor.configuration_tag_files import LISTED_MAX, TagList
from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.api.route import Route
from gateway.config.editing.operations import Operation
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.site import Site
from gateway.core.errors import ConfigError
from gateway.core.role import Role
from gateway.pipeline.plan.signals.signal_import import SignalImport
from gateway.pipeline.plan.signals.signal_sheet import read_signal_sheet
from gateway.pipeline.plan.tables.tag_sheet import RowError

_ALL: Final = ("*",)


class SignalImportQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The options of the import of a signal list. The body is the file."""

    file: Annotated[str, msgspec.Meta(max_length=255)] = "table"  # its name, for messages
    encoding: Annotated[str, msgspec.Meta(max_length=40)] = ""  # of a text file; default: detected
    moves: Literal["ask", "keep", "accept"] = "ask"  # keep: skip the rows that move an address
    confirm_outputs: bool = False  # allow the changes of commands
    save: bool = False  # change the draft; otherwise only preview


class SignalPreview(msgspec.Struct, frozen=True, kw_only=True):
    """What a signal list changes. With errors, `moves` or `outputs`, nothing is saved."""

    openapi_name: ClassVar[str] = "SignalImportPreview"

    added: TagList  # as `device/tag:server  keys`
    changed: TagList
    kept: TagList  # left as they are, although their rows differ
    moves: list[str]  # all that need a decision
    outputs: list[str]  # all changes of commands that need a confirmation
    change_count: int
    unchanged: int
    omitted: int  # points that are not in the file, and stay
    errors: list[RowError]
    error_count: int
    notes: list[str]
    is_saved: bool


class _NothingToEditError(Exception):
    """The table has errors, or changes nothing."""


class SignalRoutes:
    """The route for signal lists."""

    def __init__(self, editor: DraftEditor, worker: Worker) -> None:
        self._editor: Final = editor
        self._worker: Final = worker

    def routes(self) -> Iterator[Route]:
        """Yield the route."""
        yield Route(
            method="POST",
            path="/config/signals/import",
            role=Role.ENGINEER,
            handle=with_error_responses(self._import),
            summary="Preview a signal list, which is the body, or import it into your draft.",
            query=SignalImportQuery,
            gives=SignalPreview,
        )

    def _site(self, caller: Caller) -> Site:
        drafts = self._editor.drafts
        if (site := drafts.site(drafts.open(caller.name))) is None:
            raise ApiError(409, "the configuration has errors: correct them before you import a signal list")
        return site

    async def _import(self, request: Request) -> Response:
        query = request.fields(SignalImportQuery)
        try:
            table = await self._worker.run(
                lambda: read_signal_sheet(request.body, query.file, query.encoding)
            )
        except ConfigError as error:
            raise ApiError(400, str(error), field="file") from error
        review = Review(
            keep=_ALL if query.moves == "keep" else (),
            accept=_ALL if query.moves == "accept" else (),
            confirm_outputs=_ALL if query.confirm_outputs else (),
        )
        imports: list[SignalImport] = []

        def operations(workspace: Workspace) -> Sequence[Operation]:
            imports.append(result := SignalImport(workspace, self._site(request.caller), table, review))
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
            for fault in error.problem.faults:
                text = f"found {fault.found}, expected {fault.expected}" if fault.found else fault.text
                imports[0].errors.append(imports[0].locate(fault.path, text))
        return json_response(_preview(imports[0], review, is_saved=is_saved))


def _preview(result: SignalImport, review: Review, *, is_saved: bool) -> SignalPreview:
    def marked(lines: list[str], mark: str) -> list[str]:
        return [line.removeprefix(f"{mark} ") for line in lines if line.startswith(mark)]

    def listed(mark: str) -> TagList:
        lines = marked(review.lines, mark)
        return TagList(len(lines), lines[:LISTED_MAX])

    return SignalPreview(
        added=listed("+"),
        changed=listed("~"),
        kept=listed("="),
        moves=marked(review.conflicts, "?"),
        outputs=marked(review.outputs, "!"),
        change_count=result.change_count,
        unchanged=result.unchanged,
        omitted=result.omitted,
        errors=sorted(result.errors, key=lambda error: error.row)[:LISTED_MAX],
        error_count=len(result.errors),
        notes=result.notes,
        is_saved=is_saved,
    )
