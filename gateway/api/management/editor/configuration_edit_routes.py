"""Routes for forms below `/config`: `entries`, `collections`, `edits`, `copies` and `changes`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Annotated, ClassVar, Final
from weakref import WeakKeyDictionary

import msgspec

from gateway.api.management.editor.configuration import with_error_responses
from gateway.api.management.editor.configuration_draft_files import OpenDraft
from gateway.api.management.editor.configuration_editor import DraftEditor, Edited
from gateway.api.management.editor.configuration_texts import digest_of_all
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.config.editing.answers import uid_operations
from gateway.config.editing.changes import Change, changes_between
from gateway.config.editing.device_copies import AddressField, Original, Series
from gateway.config.editing.editable import DEVICES, collections
from gateway.config.editing.entries import Entries, EntryPage
from gateway.config.editing.listings import Listing, list_collection
from gateway.config.editing.operations import Operation
from gateway.config.editing.workspace import Workspace
from gateway.config.parsing.reader import DEPTH_MAX
from gateway.core.role import Role

# Limit (Console): Entries in one response of `/config/entries`.
# Beyond: 400.
ENTRIES_MAX: Final = 1000
CHANGES_MAX: Final = 200  # in a summary; the others are only counted


class EntriesQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Selects a value of the configuration, and a page of its children."""

    path: str = "[]"  # a JSON list of keys and list indexes
    offset: Annotated[int, msgspec.Meta(ge=0, le=1 << 31)] = 0
    limit: Annotated[int, msgspec.Meta(ge=0, le=ENTRIES_MAX)] = 200
    q: Annotated[str, msgspec.Meta(max_length=200)] = ""  # text that a child's key or value must contain


class CollectionsQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Selects a page of each collection, or of one."""

    kind: str = ""
    offset: Annotated[int, msgspec.Meta(ge=0, le=1 << 31)] = 0
    limit: Annotated[int, msgspec.Meta(ge=0, le=ENTRIES_MAX)] = 200
    q: Annotated[str, msgspec.Meta(max_length=200)] = ""  # text that an entry's name or value must contain


class Edits(msgspec.Struct, frozen=True, kw_only=True):
    """Operations on the caller's draft, which succeed or fail together."""

    operations: list[Operation] = []
    answer: dict[str, str] = {}  # instead of operations: one of the `answers` in the change plan
    secrets: dict[str, str] = {}  # values for `credential:NAME`, by name; they take effect with Apply
    dry_run: bool = False  # validate, but do not save
    effect: bool = True  # also report what applying the draft would do, which takes seconds on a large site


class CopyRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A device of the draft, and optionally the value of a `copy` operation."""

    device: Annotated[str, msgspec.Meta(max_length=200)]
    series: Series | None = None


class CopyPreview(msgspec.Struct, frozen=True, kw_only=True):
    """Suggestions for the first copy of a device, and the copies of the requested series."""

    name: str
    addresses: list[AddressField]
    copies: list[Series]


class DraftSummary(msgspec.Struct, frozen=True, kw_only=True):
    """What the caller's draft changes."""

    openapi_name: ClassVar[str] = "DraftSummary"

    files: tuple[str, ...]
    secrets: tuple[str, ...]
    conflicts: tuple[str, ...]  # files that must be merged in the editor
    changes: list[Change]
    total: int  # the number of changes, including those that are not listed


class EditRoutes:
    """The routes for reading and editing a draft by path."""

    def __init__(self, editor: DraftEditor) -> None:
        self._editor: Final = editor
        # Pages poll, so the changes of a draft are kept for as long as its workspace is cached.
        self._compared: Final = WeakKeyDictionary[Workspace, tuple[str, list[Change]]]()

    def routes(self) -> Iterator[Route]:
        """Yield the routes."""
        yield Route(
            method="GET",
            path="/config/entries",
            role=Role.ENGINEER,
            handle=with_error_responses(self._entries),
            summary="Get a value of your draft as it is written, and a page of its children.",
            query=EntriesQuery,
            gives=EntryPage,
        )
        yield Route(
            method="GET",
            path="/config/collections",
            role=Role.ENGINEER,
            handle=with_error_responses(self._collections),
            summary="List the links, uplinks, recipients and other connections of your draft.",
            query=CollectionsQuery,
            gives=list[Listing],
        )
        yield Route(
            method="POST",
            path="/config/edits",
            role=Role.ENGINEER,
            handle=with_error_responses(self._edit),
            summary="Set, add, remove, rename or copy values in your draft. Returns 422 with errors by path.",
            body=Edits,
            unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
            gives=Edited,
        )
        yield Route(
            method="POST",
            path="/config/copies",
            role=Role.ENGINEER,
            handle=with_error_responses(self._copies),
            summary="Preview the names and addresses that copies of a device would get. Nothing is saved.",
            body=CopyRequest,
            unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
            gives=CopyPreview,
        )
        yield Route(
            method="GET",
            path="/config/changes",
            role=Role.ENGINEER,
            handle=with_error_responses(self._summary),
            summary="List the entries that your draft adds, changes and removes.",
            gives=DraftSummary,
        )

    async def _entries(self, request: Request) -> Response:
        query = request.fields(EntriesQuery)
        path = parse_path(query.path)

        def build(draft: OpenDraft, workspace: Workspace) -> Response:
            entries = Entries(workspace, self._editor.drafts.files().texts.placeholder)
            page = entries.page(path, offset=query.offset, limit=query.limit, query=query.q)
            states = self._states(draft, workspace)
            page.state = states.get(path, "")
            is_new = any(states.get(path[: depth + 1]) == "new" for depth in range(len(path)))
            for entry in page.entries:
                entry.state = "new" if is_new else states.get((*path, entry.key), "")
            return json_response(page)

        return await self._editor.read(request.caller, build)

    async def _collections(self, request: Request) -> Response:
        query = request.fields(CollectionsQuery)
        selected = [item for item in collections() if item != DEVICES and query.kind in {"", item.kind}]
        if not selected:
            raise ApiError(404, f"there is no collection {query.kind!r:.100}")

        def build(draft: OpenDraft, workspace: Workspace) -> Response:
            entries = Entries(workspace, self._editor.drafts.files().texts.placeholder)
            states = self._states(draft, workspace)
            listings = [
                list_collection(
                    entries, workspace.kinds, item, offset=query.offset, limit=query.limit, query=query.q
                )
                for item in selected
            ]
            for entry in (entry for listing in listings for entry in listing.entries):
                is_new = any(states.get(entry.path[:depth]) == "new" for depth in range(len(entry.path)))
                entry.state = "new" if is_new else states.get(entry.path, "")
            return json_response(listings)

        return await self._editor.read(request.caller, build)

    async def _edit(self, request: Request) -> Response:
        body = request.json(Edits)
        if body.answer and body.operations:
            raise ApiError(400, "found both answer and operations, expected one of them")
        operations = partial(uid_operations, uids=body.answer) if body.answer else body.operations
        edited = await self._editor.edit(
            request.caller, operations, body.secrets, is_dry_run=body.dry_run, with_effect=body.effect
        )
        return json_response(edited)

    async def _copies(self, request: Request) -> Response:
        body = request.json(CopyRequest)

        def build(_draft: OpenDraft, workspace: Workspace) -> Response:
            values = Entries(workspace, self._editor.drafts.files().texts.placeholder).values
            original = Original(workspace, values, ("devices", body.device))
            preview = CopyPreview(
                name=original.suggested_name(),
                addresses=list(original.address_fields()),
                copies=[] if body.series is None else original.expand(body.series),
            )
            return json_response(preview)

        return await self._editor.read(request.caller, build)

    async def _summary(self, request: Request) -> Response:
        def build(draft: OpenDraft, workspace: Workspace) -> Response:
            changes = self._changes(draft, workspace)
            summary = DraftSummary(
                files=tuple(draft.changes),
                secrets=tuple(draft.secrets.used_in(draft.contents().values())),
                conflicts=draft.conflicts,
                changes=changes[:CHANGES_MAX],
                total=len(changes),
            )
            return json_response(summary)

        if not await self._editor.has_draft(request.caller):  # every page asks, so this must not parse
            return json_response(DraftSummary(files=(), secrets=(), conflicts=(), changes=[], total=0))
        return await self._editor.read(request.caller, build)

    def _changes(self, draft: OpenDraft, workspace: Workspace) -> list[Change]:
        if not draft.changes:
            return []
        digest = digest_of_all(draft.on_disk)
        if workspace not in self._compared or self._compared[workspace][0] != digest:
            on_disk = self._editor.drafts.shared_workspace(
                msgspec.structs.replace(draft, changes={}, conflicts=())
            )
            self._compared[workspace] = digest, changes_between(on_disk, workspace)
        return self._compared[workspace][1]

    def _states(self, draft: OpenDraft, workspace: Workspace) -> dict[tuple[str | int, ...], str]:
        states = {}
        for change in self._changes(draft, workspace):
            states.update({change.path[:depth]: "changed" for depth in range(1, len(change.path))})
            if change.op != "remove":
                states[change.path] = "new" if change.op == "add" else "changed"
        return states


def parse_path(text: str) -> tuple[str | int, ...]:
    """Decode the query parameter `path`. Raises `ApiError`."""
    expected = f'a JSON list of at most {DEPTH_MAX} keys and list indexes, such as ["devices","boiler"]'
    try:
        path = msgspec.json.decode(text, type=tuple[str | int, ...])
    except (msgspec.MsgspecError, UnicodeError):
        path = None
    if path is None or len(path) > DEPTH_MAX:
        raise ApiError(
            400, f"path: found {text!r:.100}, expected {expected}", field="path", expected=expected
        )
    return path
