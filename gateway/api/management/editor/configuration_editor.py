"""Applies the operations of forms to a user's draft: edit, authorise, validate, then save."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import ClassVar, Final, TypeVar

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.access_changes import AccessChanges
from gateway.api.management.access_settings import AccessSettings
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.editor.configuration_draft_files import DraftFiles, OpenDraft
from gateway.api.management.editor.configuration_drafts import DraftSecrets
from gateway.api.management.editor.configuration_faults import blocking_faults, faults_with_paths
from gateway.api.management.editor.configuration_files import check_changed_size
from gateway.api.management.editor.configuration_secrets import BYTES_MAX
from gateway.api.request import ApiError, Caller, Fault
from gateway.change.transaction import Transaction
from gateway.config.credentials import credential_path, is_credential_name
from gateway.config.editing.changes import Change, changes_between
from gateway.config.editing.document import EditError
from gateway.config.editing.native_tags import with_native_key
from gateway.config.editing.operations import EditResult, Operation, StaleVersionError, apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.core.clock import Clock
from gateway.core.formatting import first_few
from gateway.pipeline.plan.advice.open_listeners import OpenListener, ServedHosts
from gateway.pipeline.plan.trial.config_dry_run import ConfigDryRunResult, Effect

T = TypeVar("T")

# Limit (Console): Operations in one request to `/config/edits`.
# Beyond: 400.
OPERATIONS_MAX: Final = 10_000
# Limit (Console): Secrets that wait in one draft.
# Beyond: 400.
SECRETS_MAX: Final = 100
EDITS_MAX: Final = 8  # queued edits of all users; beyond that, the client retries
FAULTS_MAX: Final = 200  # of each kind in a response
_CACHE_S: Final = 60  # how long parsed configurations are kept after the last read
_COMMIT_POLL_S: Final = 0.1
_COMMIT_POLLS: Final = 50

TryOut = Callable[[Mapping[str, bytes | None]], Awaitable[ConfigDryRunResult]]

_VERBS: Final = {"add": "added", "set": "changed", "remove": "removed"}
_NAMED: Final = 3  # the other changes are counted


class Proposal(msgspec.Struct, frozen=True, kw_only=True):
    """A draft after some operations. It is neither validated nor saved."""

    # The files that differ from those on disk by relative name, and `secrets` by absolute path.
    changes: dict[str, bytes | None]
    secrets: dict[str, bytes]  # the secrets that this user has typed, by name
    before: OpenDraft
    after: OpenDraft
    edit: EditResult
    access: AccessSettings | None = None  # None for an administrator


class Edited(msgspec.Struct, frozen=True, kw_only=True):
    """The state of the draft after an edit."""

    openapi_name: ClassVar[str] = "EditedDraft"

    files: tuple[str, ...]  # all files that the draft changes
    secrets: tuple[str, ...]  # names of all secrets that it sets
    paths: list[tuple[str | int, ...]]  # for each operation, the path of its value
    errors: list[Fault]  # they did not reject the edit, but they prevent Apply
    warnings: list[Fault]
    conflicts: tuple[str, ...]  # files that must be merged in the editor
    effect: Effect | None


class DraftEditor:
    """Reads and edits drafts. Methods raise `ApiError`, `StorageError` and `TransactionConflictError`."""

    def __init__(
        self,
        drafts: DraftFiles,
        transaction: Transaction,
        *,
        access: AccessChanges,
        try_out: TryOut,
        validate: TryOut,
        served: ServedHosts,
        worker: Worker,
        clock: Clock,
        log: AccessLog,
    ) -> None:
        self.drafts: Final = drafts  # only for the worker thread
        self.check_lock: Final = asyncio.Lock()  # each check may use a whole CPU core and a lot of memory
        self._transaction: Final = transaction
        self._access: Final = access
        self._try_out: Final = try_out
        self._validate: Final = validate
        self._served: Final = served
        self._worker: Final = worker
        self._clock: Final = clock
        self._log: Final = log
        self._edits = 0
        self._edit_lock: Final = asyncio.Lock()
        self._expiry: asyncio.TimerHandle | None = None

    async def has_draft(self, caller: Caller) -> bool:
        """Return whether the caller has a draft."""
        return await self._worker.run(lambda: self.drafts.exists(caller.name))

    async def read(self, caller: Caller, work: Callable[[OpenDraft, Workspace], T]) -> T:
        """Call `work(draft, workspace)` in the worker thread. It must not edit the workspace."""

        def run() -> T:
            draft = self.drafts.open(caller.name)
            workspace = self.drafts.shared_workspace(draft)
            if any(name not in draft.on_disk and name not in draft.changes for name in workspace.contents):
                self._access.check_reading(caller, draft.changes)  # the draft may include a protected file
            return work(draft, workspace)

        return await self._run(run)

    async def propose(
        self, caller: Caller, operations: Sequence[Operation], secrets: Mapping[str, str] | None = None
    ) -> Proposal:
        """Return the caller's draft as it would be after the operations, with the typed `secrets`."""
        if len(operations) > OPERATIONS_MAX:
            found = f"found {len(operations)} operations, expected at most {OPERATIONS_MAX}"
            raise ApiError(400, f"operations: {found}")
        return await self._run(lambda: self._propose(caller, lambda _: operations, secrets or {}))

    async def faults(self, proposal: Proposal, lines: Sequence[str]) -> list[Fault]:
        """Convert the errors or warnings of a proposal to faults with field paths."""
        return await self._faults(proposal.after, lines)

    async def edit(
        self,
        caller: Caller,
        operations: Sequence[Operation] | Callable[[Workspace], Sequence[Operation]],
        secrets: Mapping[str, str] | None = None,
        *,
        is_dry_run: bool = False,
        with_effect: bool = True,
    ) -> Edited:
        """Apply operations to the caller's draft and save it, or raise `ApiError` and save nothing.

        A function computes the operations from the draft, in the worker thread.
        """
        async with self.exclusive():
            if callable(operations):
                proposal = await self._run(lambda: self._propose(caller, operations, secrets or {}))
            else:
                proposal = await self.propose(caller, operations, secrets)
            await self._authorize(caller, proposal)
            dry_run = await self._check(proposal.changes, with_effect=with_effect)
            errors = await self.faults(proposal, dry_run.errors)
            if (errors or dry_run.unscaled) and proposal.edit.paths:
                await self._reject_new_errors(proposal, errors, dry_run.unscaled)
            if not is_dry_run:
                self._reject_open_listeners(proposal.edit, dry_run.open_listeners)
                self._transaction.require_idle()
                now_ms = self._clock.wall_ns() // 1_000_000
                await self._worker.run(lambda: self.drafts.save(caller.name, proposal.after, now_ms=now_ms))
        return Edited(
            files=tuple(proposal.after.changes),
            secrets=tuple(proposal.secrets),
            paths=proposal.edit.paths,
            errors=errors[:FAULTS_MAX],
            warnings=await self.faults(proposal, dry_run.warnings[:FAULTS_MAX]),
            conflicts=proposal.after.conflicts,
            effect=dry_run.effect,
        )

    @contextlib.asynccontextmanager
    async def exclusive(self) -> AsyncIterator[None]:
        """Make other edits wait. It fails while a change is pending."""
        if self._edits >= EDITS_MAX:
            raise ApiError(503, "too many edits are in progress", headers=(("Retry-After", "2"),))
        self._edits += 1
        try:
            async with self._edit_lock:
                # Committing discards the draft. A confirmed change usually commits within a second.
                for _ in range(_COMMIT_POLLS):
                    if (change := self._transaction.view()) is None or not change.is_confirmed:
                        break
                    await asyncio.sleep(_COMMIT_POLL_S)
                self._transaction.require_idle()
                yield
        finally:
            self._edits -= 1

    async def summarise(self, proposed: dict[str, bytes | None]) -> str:
        """Return a line for the audit log that names the entries which the proposed files change."""
        return await self._run(lambda: summarise_change(self.drafts, proposed))

    async def _run(self, work: Callable[[], T]) -> T:
        try:
            return await self._worker.run(work)
        except EditError as error:
            place = f"{error.file}:{error.line}: " if error.line else f"{error.file}: " if error.file else ""
            text = place + str(error).removeprefix(f"{error.file}: ")
            fault = Fault(path=error.path, file=error.file, line=error.line, text=text)
            status = 409 if isinstance(error, StaleVersionError) else 422
            raise ApiError(status, fault.text, faults=(fault,)) from error
        finally:
            if self._expiry is not None:
                self._expiry.cancel()
            self._expiry = asyncio.get_running_loop().call_later(_CACHE_S, self.drafts.clear_cache)

    def _propose(
        self, caller: Caller, operations: Callable[[Workspace], Sequence[Operation]], typed: Mapping[str, str]
    ) -> Proposal:
        files, before = self.drafts.files(), self.drafts.open(caller.name)
        workspace = self.drafts.workspace(before)
        on_disk = msgspec.structs.replace(before, changes={}, conflicts=())
        edit = apply_operations(
            workspace,
            [with_native_key(workspace, operation) for operation in operations(workspace)],
            files.texts.placeholder,
            saved=lambda: self.drafts.shared_workspace(on_disk) if before.changes else workspace,
        )
        changes = {
            name: data
            for name, data in {**before.changes, **edit.files}.items()
            if data != before.on_disk.get(name)
        }
        check_changed_size({name: len(data or b"") for name, data in changes.items()})
        values = {
            **before.secrets.values,
            **{name: self._secret(name, value) for name, value in typed.items()},
        }
        secrets = DraftSecrets(values=values).used_in({**workspace.contents, **edit.files}.values())
        if unused := typed.keys() - secrets.keys():
            name = min(unused)
            raise ApiError(400, f"secrets: found {name}, expected a secret that is used as credential:{name}")
        if len(secrets) > SECRETS_MAX:
            raise ApiError(400, f"secrets: found {len(secrets)} in the draft, expected at most {SECRETS_MAX}")
        after = msgspec.structs.replace(before, changes=changes, secrets=DraftSecrets(values=secrets))
        proposal = Proposal(
            changes=self._with_secrets(after), secrets=secrets, before=before, after=after, edit=edit
        )
        return msgspec.structs.replace(proposal, access=self._access.check_reading(caller, proposal.changes))

    def _secret(self, name: str, value: str) -> bytes:
        if not is_credential_name(name):
            raise ApiError(400, f"secrets: found {name!r:.100}, expected a name of letters, digits and . _ -")
        if not value or len(value) > BYTES_MAX:
            raise ApiError(400, f"expected a secret of 1 to {BYTES_MAX} characters", field="secrets")
        if os.access(credential_path(name, self.drafts.files().config_dir), os.F_OK):
            raise ApiError(409, f"the secret {name} is a file that only root can change: use another name")
        return value.encode()

    def _with_secrets(self, draft: OpenDraft) -> dict[str, bytes | None]:
        return {**draft.changes, **self.drafts.files().secret_paths(draft.secrets.values)}

    async def _authorize(self, caller: Caller, proposal: Proposal) -> None:
        """Reject an edit of the access settings now, instead of leaving a draft that cannot be applied."""
        if not proposal.edit.paths and proposal.secrets == proposal.before.secrets.values:
            return

        def check() -> None:
            self._access.check_writing(
                caller, proposal.changes, since=self._with_secrets(proposal.before), after=proposal.access
            )

        try:
            await self._worker.run(check)
        except ApiError as error:
            await self._log.record(caller.issuer, caller.peer, "edit-configuration", why_not=str(error))
            raise

    async def _check(
        self, changes: Mapping[str, bytes | None], *, with_effect: bool = False
    ) -> ConfigDryRunResult:
        async with self.check_lock:
            return await (self._try_out if with_effect else self._validate)(changes)

    async def _faults(self, draft: OpenDraft, lines: Sequence[str]) -> list[Fault]:
        def convert() -> list[Fault]:
            prefix = str(self.drafts.files().config_dir.absolute())  # connection tests use absolute paths
            return faults_with_paths(self.drafts.shared_workspace(draft), lines, directory=prefix)

        return await self._run(convert) if lines else []

    def _reject_open_listeners(self, edit: EditResult, listeners: Sequence[OpenListener]) -> None:
        """Insist on `allow` in the listener's own form. The change plan blocks all other ways to open it."""
        for listener in listeners:
            if any(path[: len(listener.path)] == listener.path for path in edit.paths):
                text = (
                    f"This is {listener.text}. Enter the addresses that may connect, or the word any. "
                    f"{listener.proposal(self._served)}"
                ).rstrip()
                fault = Fault(text=text, path=(*listener.path, "allow"))
                raise ApiError(422, f"1 error: {listener.name}: allow: {text}", faults=(fault,))

    async def _reject_new_errors(
        self, proposal: Proposal, errors: Sequence[Fault], unscaled: Mapping[str, str]
    ) -> None:
        dry_run = await self._check(await self._worker.run(lambda: self._with_secrets(proposal.before)))
        earlier = await self._faults(proposal.before, dry_run.errors)
        faults = await self._run(
            lambda: blocking_faults(
                errors, earlier, proposal.edit, self.drafts.shared_workspace(proposal.after)
            )
        )
        new = unscaled.keys() - dry_run.unscaled.keys()
        if new and earlier:  # an error can hide a point that the files on disk already have
            new -= (await self._check({})).unscaled.keys()
        faults += await self.faults(proposal, [line for place, line in unscaled.items() if place in new])
        if faults:
            count = "1 error" if len(faults) == 1 else f"{len(faults)} errors"
            raise ApiError(422, f"{count}: {faults[0].text}", faults=tuple(faults[:FAULTS_MAX]))


def summarise_change(drafts: DraftFiles, proposed: dict[str, bytes | None]) -> str:
    """Return the entries that the proposed files add, change or remove. Blocks."""
    before = OpenDraft(stored=None, secrets=DraftSecrets(), on_disk=drafts.files().read(), changes={})
    after = msgspec.structs.replace(before, changes=proposed)
    try:
        changes = changes_between(drafts.shared_workspace(before), drafts.shared_workspace(after))
    except EditError:  # as when the change repairs a file with a syntax error
        return "the entries could not be compared"
    return first_few([_describe(change) for change in changes], _NAMED)


def _describe(change: Change) -> str:
    match change.path:
        case ("devices", device, "tags", tag):
            entry = f"tag {device}/{tag}"
        case ("devices" | "links" | "uplinks" | "templates" as section, name):
            entry = f"{str(section).removesuffix('s')} {name}"
        case path:
            entry = " ".join(str(part + 1) if isinstance(part, int) else part for part in path)
    return f"{_VERBS[change.op]} {entry}"
