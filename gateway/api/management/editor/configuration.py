"""`/config`: serves the configuration files as text, validates changes, and applies them in a transaction."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.access_changes import AccessChanges
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.editor.configuration_bodies import (
    ChangedMeanwhile,
    CheckPassed,
    ConfigurationView,
    Confirmation,
    Difference,
    FileChanges,
    MyVersion,
    NewConfiguration,
    RevisionView,
)
from gateway.api.management.editor.configuration_diff import diff_of
from gateway.api.management.editor.configuration_drafts import Draft, Drafts
from gateway.api.management.editor.configuration_editor import DraftEditor, TryOut
from gateway.api.management.editor.configuration_faults import parse_error_line
from gateway.api.management.editor.configuration_files import ConfigurationFiles, Conflict, FileText, Versions
from gateway.api.management.editor.configuration_texts import decode_text, digest_of, digest_of_all
from gateway.api.management.editor.revision_view import revision_view
from gateway.api.management.editor.revisions import Revision
from gateway.api.request import PROBLEM, ApiError, Caller, Fault, Request, Response, json_response
from gateway.api.route import Handler, Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.change.transaction import (
    CONFIRM_S_MAX,
    CONFIRM_S_MIN,
    ChangeView,
    ReloadRejectedError,
    Transaction,
    TransactionConflictError,
)
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.pipeline.plan.trial.config_dry_run import ConfigDryRunResult

CHECKS_MAX: Final = 3  # maximum queued checks; beyond that, the page retries
_ANOTHER_CHANGE: Final = "another change is now pending confirmation"
_DRAFT_CHANGED: Final = "your draft has changed meanwhile"
CLOSE: Final = (("Connection", "close"),)
"""Closes the connection after a response, because a configuration must be confirmed over a new connection."""
_Handler: TypeAlias = Callable[[Request], Awaitable[Response]]


class ConfigurationResource:
    """The routes of `/config`."""

    def __init__(
        self,
        files: Callable[[], ConfigurationFiles],
        changes: Transaction,
        drafts: Drafts,
        *,
        access: AccessChanges,
        editor: DraftEditor,
        more_routes: Sequence[Route] = (),
        try_out: TryOut,
        worker: Worker,
        clock: Clock,
        log: AccessLog,
        schema: Callable[[], bytes],
    ) -> None:
        """`files()` and `schema()` are called in the worker thread."""
        self.editor: Final = editor
        self._files: Final = files
        self._changes: Final = changes
        self._drafts: Final = drafts
        self._access: Final = access
        self._more_routes: Final = more_routes
        self._try_out: Final = try_out
        self._worker: Final = worker
        self._clock: Final = clock
        self._log: Final = log
        self._schema: Final = schema
        self._checks = 0

    def routes(self) -> tuple[Route, ...]:
        """Return the configuration routes."""

        def route(method: str, path: str, handle: _Handler, summary: str, **more: Any) -> Route:
            return Route(
                method=method,
                path=f"/config{path}",
                role=Role.ENGINEER,
                handle=with_error_responses(handle),
                summary=summary,
                **more,
            )

        return (
            route(
                "GET",
                "",
                self._show,
                "List the files and any change that is pending confirmation.",
                gives=ConfigurationView,
            ),
            route("GET", "/files/{name*}", self._text, "Get one file as text.", gives=FileText),
            route("GET", "/schema", self._get_schema, "Get the JSON Schema of the configuration."),
            route(
                "POST",
                "/check",
                self._check,
                "Validate changed files. Returns 422 with the errors by line.",
                body=FileChanges,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=CheckPassed,
            ),
            route(
                "POST",
                "/diff",
                self._diff,
                "Show what would change and restart.",
                body=FileChanges,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=Difference,
            ),
            route(
                "POST",
                "/apply",
                self._apply,
                "Apply a configuration, pending confirmation.",
                body=NewConfiguration,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=ChangeView,
            ),
            route(
                "GET",
                "/change",
                self._change,
                "Get the change that is pending confirmation, or null.",
                gives=ChangeView | None,
            ),
            route(
                "POST",
                "/confirm",
                self._confirm,
                "Confirm the pending change.",
                body=Confirmation,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=ChangeView,
            ),
            route("POST", "/rollback", self._roll_back, "Roll back the pending change."),
            route(
                "POST",
                "/merge",
                self._merge,
                "Merge your version of a file with one that another user has applied in the meantime.",
                body=MyVersion,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=Versions,
            ),
            route(
                "GET",
                "/revisions",
                self._revisions,
                "List earlier revisions of the configuration.",
                gives=list[Revision],
            ),
            route("GET", "/revisions/{number}", self._revision, "Get one revision.", gives=RevisionView),
            route("GET", "/draft", self._draft, "Get your draft of unapplied changes.", gives=Draft),
            route(
                "PUT",
                "/draft",
                self._save_draft,
                "Save your draft.",
                body=Draft,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
            ),
            route("DELETE", "/draft", self._discard_draft, "Discard your draft."),
            *self._more_routes,
        )

    async def change_secret(self, caller: Caller, name: str, value: bytes | None) -> None:
        """Set or delete a secret, pending confirmation. Raises `ApiError` or `StorageError`."""
        files = await self._worker.run(self._files)
        reason = f"{'deleted' if value is None else 'set'} the secret {name}"
        secrets = {str(files.secrets / name): value}
        action = "remove-secret" if value is None else "set-secret"
        await self._authorize(caller, action, secrets)
        await self._log.change(caller, action, name)
        with _as_api_error():
            await self._changes.begin({}, by=caller.name, why=reason, secrets=secrets)

    async def _authorize(self, caller: Caller, action: str, changes: Mapping[str, bytes | None]) -> None:
        """Reject and audit a change that needs an administrator, unless the caller is one."""
        try:
            await self._worker.run(lambda: self._access.check_writing(caller, changes))
        except ApiError as error:
            await self._log.record(caller.issuer, caller.peer, action, why_not=str(error))
            raise

    async def _show(self, request: Request) -> Response:
        change, now_ms = self._changes.view(), self._clock.wall_ns() // 1_000_000

        def build_view() -> ConfigurationView:
            files = self._files()
            current = files.read()
            if change is None and not self._changes.is_open:
                # the revision is only needed to merge concurrent edits
                with contextlib.suppress(StorageError):
                    files.record_external_change(current, now_ms)
            draft_version = self._drafts.version(request.caller.name)
            return ConfigurationView(
                files=tuple(files.list_entries(current)),
                digest=digest_of_all(current),
                read_only=files.read_only(),
                change=change,
                reverted=self._changes.last_rollback(),
                has_draft=bool(draft_version),
                draft_version=draft_version,
            )

        view = await self._worker.run(build_view)
        return Response(200, msgspec.json.encode(view), headers=(("ETag", f'"{view.digest}"'),))

    async def _text(self, request: Request) -> Response:
        file_text = await self._worker.run(lambda: self._files().text(request.variables["name"]))
        return Response(200, msgspec.json.encode(file_text), headers=(("ETag", f'"{file_text.digest}"'),))

    async def _get_schema(self, _request: Request) -> Response:
        return Response(200, await self._worker.run(self._schema), "application/schema+json")

    # Dry runs

    async def _dry_run(
        self, caller: Caller, texts: Mapping[str, str | None]
    ) -> tuple[dict[str, bytes], list[str], ConfigDryRunResult]:
        """Return the files on disk, the names of the secrets that would be set, and the result."""
        if self._checks >= CHECKS_MAX:
            raise ApiError(503, "too many checks are in progress", headers=(("Retry-After", "2"),))
        self._checks += 1
        try:
            files = await self._worker.run(self._files)
            current = await self._worker.run(files.read)
            proposed, secrets = await self._worker.run(lambda: self._proposed(caller, texts, current))
            changes = {**proposed, **secrets}
            await self._worker.run(lambda: self._access.check_reading(caller, changes))
            async with self.editor.check_lock:
                return current, [Path(path).name for path in secrets], await self._try_out(changes)
        finally:
            self._checks -= 1

    def _proposed(
        self,
        caller: Caller,
        texts: Mapping[str, str | None],
        current: Mapping[str, bytes],
        *,
        is_written: bool = False,
    ) -> tuple[dict[str, bytes | None], dict[str, bytes | None]]:
        """Return the changed files, and the secrets of the caller's draft that they use."""
        files, draft = self._files(), self._drafts.secrets(caller.name)
        proposed = files.changed_files(texts, current, is_written=is_written, draft=draft)
        return proposed, files.secret_paths(draft.used_in({**current, **proposed}.values()))

    async def _check(self, request: Request) -> Response:
        _, _, dry_run = await self._dry_run(request.caller, request.json(FileChanges).files)
        _raise_if_invalid(dry_run)
        return json_response(
            CheckPassed(
                warnings=_parse_errors(dry_run.warnings), version=dry_run.version, effect=dry_run.effect
            )
        )

    async def _diff(self, request: Request) -> Response:
        texts = request.json(FileChanges).files
        current, secrets, dry_run = await self._dry_run(request.caller, texts)
        files = await self._worker.run(self._files)
        hide = files.texts.hide

        def compare() -> Difference:
            diffs = [
                diff_of(name, hide(decode_text(current[name])) if name in current else None, text)
                for name, text in texts.items()
            ]
            return Difference(
                files=tuple([diff for diff in diffs if diff.lines]),
                faults=_parse_errors(dry_run.errors),
                warnings=_parse_errors(dry_run.warnings),
                effect=dry_run.effect,
                secrets=tuple(secrets),
                overwritten=files.overwrite_warnings([diff.name for diff in diffs if diff.lines]),
            )

        return json_response(await self._worker.run(compare))

    # Applying

    async def _apply(self, request: Request) -> Response:
        body, by = request.json(NewConfiguration), request.caller.name
        if not CONFIRM_S_MIN <= body.confirm_s <= CONFIRM_S_MAX:
            raise ApiError(
                400,
                f"found a confirmation timeout of {body.confirm_s} s, expected {CONFIRM_S_MIN} "
                f"to {CONFIRM_S_MAX}",
                field="confirm_s",
            )
        self._changes.require_idle()
        files = await self._worker.run(self._files)
        now_ms = self._clock.wall_ns() // 1_000_000

        def prepare() -> tuple[dict[str, bytes | None], dict[str, bytes | None], list[Conflict]]:
            current = files.read()
            if body.revision is not None:
                earlier = files.revisions.files(body.revision)
                if earlier is None:
                    raise ApiError(404, f"unknown revision {body.revision}")
                proposed: dict[str, bytes | None] = {**dict.fromkeys(current), **earlier}
                proposed = {name: data for name, data in proposed.items() if data != current.get(name)}
                for name in proposed:
                    if reason := files.read_only(name):
                        raise ApiError(422, f"{name}: {reason}", field=name)
                return proposed, {}, []
            based_on = body.based_on
            if request.if_match.strip() in {"*", f'"{digest_of_all(current)}"'}:  # the ETag of `GET /config`
                based_on = {name: digest_of(current.get(name)) for name in body.files}
            if conflicts := files.conflicts(list(body.files), based_on, current):
                return {}, {}, conflicts
            return *self._proposed(request.caller, body.files, current, is_written=True), []

        proposed, typed, conflicts = await self._worker.run(prepare)
        if conflicts:
            return _conflict_response(conflicts)
        number = body.revision if body.secrets_of is None else body.secrets_of
        secrets = {} if number is None else await self._worker.run(lambda: files.changed_secrets(number))
        secrets |= typed
        if not proposed and not secrets:
            raise ApiError(400, "nothing to apply: the files on disk are identical")
        changes = {**proposed, **secrets}
        await self._worker.run(lambda: self._access.check_reading(request.caller, changes))
        dry_run = await self._try_out({**proposed, **typed})
        _raise_if_invalid(dry_run)
        summary = await self.editor.summarise(proposed)
        await self._authorize(request.caller, "apply-configuration", changes)
        self._changes.require_idle()
        await self._worker.run(lambda: files.record_external_change(files.read(), now_ms))
        reason = body.why[:500] or ("" if body.revision is None else f"restore revision {body.revision}")
        names = ", ".join([*proposed, *[f"secret {Path(path).name}" for path in secrets]])
        target = ": ".join(filter(None, (names, reason, summary)))
        async with self._unchanged_draft(by, body.draft_version):
            await self._log.change(request.caller, "apply-configuration", target)
            await self._changes.begin(
                proposed,
                by=by,
                why=reason,
                confirm_s=body.confirm_s,
                secrets=secrets,
                restart_for=() if dry_run.effect is None else dry_run.effect.at_next_start,
            )
        view = self._changes.view()
        return Response(202, msgspec.json.encode(view), headers=CLOSE)

    @contextlib.asynccontextmanager
    async def _unchanged_draft(self, user: str, version: str | None) -> AsyncIterator[None]:
        """Require the draft to have this version, and keep forms from editing it meanwhile."""
        if version is None:
            yield
            return
        async with self.editor.exclusive():
            if await self._worker.run(lambda: self._drafts.version(user)) != version:
                raise ApiError(409, f"{_DRAFT_CHANGED}, so nothing was applied", field="draft_version")
            yield

    async def _change(self, _request: Request) -> Response:
        return json_response(self._changes.view())

    async def _confirm(self, request: Request) -> Response:
        body = request.json(Confirmation)
        pending = self._changes.require_open()
        request.require_version(str(pending.applied_ms), _ANOTHER_CHANGE)
        if pending.runs_since_ns is None or request.connected_ns <= pending.runs_since_ns:
            raise ApiError(
                409,
                "this connection was opened before the new configuration started: resend the request over a "
                "new connection, to prove that connecting still works",
                field="connection",
                headers=CLOSE,
            )
        view = self._changes.view()
        accepted = ", ".join(body.without)
        if body.anyway and view is not None:
            accepted = f"keep anyway: {'; '.join(view.problems or view.awaited) or 'no new problems'}"
        await self._log.change(request.caller, "confirm-configuration", accepted)
        self._require_same(pending.applied_ms)
        await self._changes.confirm(request.caller.name, body.without, is_forced=body.anyway)
        return json_response(self._changes.view(), 202)

    def _require_same(self, applied_ms: int) -> None:
        """Raise `ApiError` if another change started while the request was waiting for the disk."""
        if self._changes.require_open().applied_ms != applied_ms:
            raise ApiError(409, _ANOTHER_CHANGE)

    async def _roll_back(self, request: Request) -> Response:
        pending = self._changes.require_open()
        request.require_version(str(pending.applied_ms), _ANOTHER_CHANGE)
        files, secrets = await self._worker.run(self._changes.previous_files)
        await self._authorize(request.caller, "take-back-configuration", {**files, **secrets})
        await self._log.change(request.caller, "take-back-configuration")
        self._require_same(pending.applied_ms)
        await self._changes.roll_back(request.caller.name)
        return Response(204, b"")

    async def _merge(self, request: Request) -> Response:
        my_version = request.json(MyVersion)
        return json_response(
            await self._worker.run(
                lambda: self._files().versions(my_version.name, my_version.text, my_version.based_on)
            )
        )

    # Revisions and drafts

    async def _revisions(self, _request: Request) -> Response:
        def list_revisions() -> Sequence[Revision]:
            files = self._files()
            was_open, current = self._changes.is_open, files.read()
            if not was_open and not self._changes.is_open:
                now_ms = self._clock.wall_ns() // 1_000_000
                files.record_external_change(current, now_ms)
            return files.revisions.list_all()

        return json_response(await self._worker.run(list_revisions))

    async def _revision(self, request: Request) -> Response:
        number_text = request.variables["number"]
        return json_response(await self._worker.run(lambda: revision_view(self._files(), number_text)))

    async def _draft(self, request: Request) -> Response:
        draft = await self._worker.run(lambda: self._drafts.read(request.caller.name))
        if draft is None:
            raise ApiError(404, "you have no draft")
        return json_response(draft)

    async def _save_draft(self, request: Request) -> Response:
        draft = request.json(Draft)

        def save() -> None:
            stored = self._drafts.read(request.caller.name)
            stamp = None if stored is None else stored.stamp
            if draft.stamp is not None and stamp not in {None, draft.stamp}:
                raise ApiError(
                    409, "a form in another tab has changed your draft: reload this page", field="stamp"
                )
            self._drafts.save(request.caller.name, msgspec.structs.replace(draft, secrets=(), stamp=stamp))

        pending = self._changes.view()
        is_own = pending is not None and pending.by == request.caller.name  # its commit discards the draft
        async with self.editor.exclusive() if is_own else contextlib.nullcontext():
            await self._worker.run(save)
        return Response(204, b"")

    async def _discard_draft(self, request: Request) -> Response:
        def discard() -> None:
            if request.if_match:  # an unreadable draft can be discarded without it
                request.require_version(self._drafts.version(request.caller.name), _DRAFT_CHANGED)
            self._drafts.discard(request.caller.name)

        await self._worker.run(discard)
        return Response(204, b"")


@contextlib.contextmanager
def _as_api_error() -> Iterator[None]:
    try:
        yield
    except TransactionConflictError as error:
        raise ApiError(409, str(error)) from error
    except ReloadRejectedError as error:
        raise ApiError(422, str(error)) from error


def with_error_responses(handle: _Handler) -> Handler:
    """Wrap a handler so that storage and transaction errors become error responses."""

    async def wrapper(request: Request) -> Response:
        try:
            with _as_api_error():
                return await handle(request)
        except StorageError as error:
            raise ApiError(503, str(error), headers=(("Retry-After", "10"),)) from error

    return wrapper


def _conflict_response(conflicts: Sequence[Conflict]) -> Response:
    names = ", ".join(conflict.name for conflict in conflicts)
    detail = f"another user has changed {names}: merge those changes, then apply again"
    body = ChangedMeanwhile(status=409, title="Edit conflict", detail=detail, conflicts=tuple(conflicts))
    return Response(409, msgspec.json.encode(body), PROBLEM)


def _raise_if_invalid(dry_run: ConfigDryRunResult) -> None:
    if dry_run.errors:
        count = "1 error" if len(dry_run.errors) == 1 else f"{len(dry_run.errors)} errors"
        raise ApiError(422, f"{count}: {dry_run.errors[0]}", faults=_parse_errors(dry_run.errors))
    if dry_run.rejections:
        raise ApiError(422, " ".join(dry_run.rejections))


def _parse_errors(lines: Sequence[str]) -> tuple[Fault, ...]:
    return tuple([parse_error_line(line) for line in lines])
