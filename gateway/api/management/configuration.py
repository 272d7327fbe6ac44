"""`/config`: the configuration's files as texts; validated, and applied in a transaction."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from gateway.aio.threads import Worker
from gateway.api.management.access_changes import AccessChanges
from gateway.api.management.access_log import AccessLog
from gateway.api.management.configuration_bodies import (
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
from gateway.api.management.configuration_diff import diff_of
from gateway.api.management.configuration_drafts import Draft, Drafts
from gateway.api.management.configuration_files import ConfigurationFiles, Conflict, FileText, Versions
from gateway.api.management.configuration_texts import digest_of, digest_of_all, text_of
from gateway.api.management.revisions import Revision
from gateway.api.request import PROBLEM, Answer, Caller, Fault, Refused, Request, answer
from gateway.api.route import Handler, Route
from gateway.change.transaction import (
    CONFIRM_S_MAX,
    CONFIRM_S_MIN,
    ChangeView,
    ReloadRefused,
    Transaction,
    TransactionConflict,
)
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.pipeline.plan.trial import TrialResult

CHECKS_MAX: Final = 3  # that wait; a page asks again
CLOSE: Final = (("Connection", "close"),)
"""Whoever confirms a configuration does so over a new connection: the next request needs one then."""
_LINE: Final = re.compile(r"(?s)(.+?):(\d+):(\d+): found (.*?), expected (.*)")
TryOut = Callable[[Mapping[str, bytes | None]], Awaitable[TrialResult]]
_Handler: TypeAlias = Callable[[Request], Awaitable[Answer]]


class ConfigurationResource:
    """The routes of `/config`."""

    def __init__(
        self,
        files: Callable[[], ConfigurationFiles],
        changes: Transaction,
        drafts: Drafts,
        *,
        access: AccessChanges,
        more_routes: Sequence[Route] = (),
        try_out: TryOut,
        worker: Worker,
        clock: Clock,
        log: AccessLog,
        schema: Callable[[], bytes],
    ) -> None:
        """`files()` and `schema()` are called in the thread."""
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
        self._one_by_one: Final = asyncio.Lock()  # each may take a processor and much memory

    def routes(self) -> tuple[Route, ...]:
        """Of the configuration."""

        def route(method: str, path: str, handle: _Handler, summary: str, **more: Any) -> Route:
            return Route(
                method=method,
                path=f"/config{path}",
                role=Role.ENGINEER,
                handle=_told(handle),
                summary=summary,
                **more,
            )

        return (
            route("GET", "", self._show, "Files, and what is on trial.", gives=ConfigurationView),
            route("GET", "/files/{name*}", self._text, "One file as text.", gives=FileText),
            route("GET", "/schema", self._give_schema, "JSON Schema of the configuration."),
            route(
                "POST",
                "/check",
                self._check,
                "Faults, by line. 422: it has some.",
                body=FileChanges,
                gives=CheckPassed,
            ),
            route(
                "POST",
                "/diff",
                self._diff,
                "What would change and restart.",
                body=FileChanges,
                gives=Difference,
            ),
            route("POST", "/apply", self._apply, "Apply on trial.", body=NewConfiguration, gives=ChangeView),
            route(
                "GET", "/change", self._change, "What is on trial; null: nothing.", gives=ChangeView | None
            ),
            route("POST", "/confirm", self._confirm, "Keep the change.", body=Confirmation, gives=ChangeView),
            route("POST", "/rollback", self._roll_back, "Roll the change back."),
            route(
                "POST",
                "/merge",
                self._merge,
                "Your version of a file beside the one that somebody else has taken over meanwhile.",
                body=MyVersion,
                gives=Versions,
            ),
            route("GET", "/revisions", self._revisions, "Earlier configurations.", gives=list[Revision]),
            route("GET", "/revisions/{number}", self._revision, "One of them.", gives=RevisionView),
            route("GET", "/draft", self._draft, "What you had not taken over yet.", gives=Draft),
            route("PUT", "/draft", self._save_draft, "Keep what you are editing.", body=Draft),
            route("DELETE", "/draft", self._discard_draft, "Forget it."),
            *self._more_routes,
        )

    async def change_secret(self, caller: Caller, name: str, value: bytes | None) -> None:
        """Set or delete a secret on trial. Raises `Refused` and `StorageError`."""
        files = await self._worker.run(self._files)
        why = f"{'deleted' if value is None else 'set'} the secret {name}"
        secrets = {str(files.secrets / name): value}
        action = "remove-secret" if value is None else "set-secret"
        await self._authorize(caller, action, secrets)
        await self._log.change(caller, action, name)
        with _as_refusal():
            await self._changes.begin({}, by=caller.name, why=why, secrets=secrets)

    async def _authorize(self, caller: Caller, action: str, changes: Mapping[str, bytes | None]) -> None:
        """Refuse, and audit, a change that needs an administrator."""
        try:
            await self._worker.run(lambda: self._access.check_writing(caller, changes))
        except Refused as refused:
            await self._log.note(caller.issuer, caller.peer, action, why_not=str(refused))
            raise

    async def _show(self, request: Request) -> Answer:
        change, now_ms = self._changes.view(), self._clock.wall_ns() // 1_000_000

        def look() -> ConfigurationView:
            files = self._files()
            there = files.read()
            if change is None and not self._changes.is_open:
                with contextlib.suppress(StorageError):  # it is needed only where two people change one file
                    files.revisions.note(there, by="", why="edited by hand", at_ms=now_ms)
            return ConfigurationView(
                files=tuple(files.listed(there)),
                digest=digest_of_all(there),
                read_only=files.read_only(),
                change=change,
                reverted=self._changes.reverted(),
                has_draft=self._drafts.read(request.caller.name) is not None,
            )

        found = await self._worker.run(look)
        return Answer(200, msgspec.json.encode(found), headers=(("ETag", f'"{found.digest}"'),))

    async def _text(self, request: Request) -> Answer:
        found = await self._worker.run(lambda: self._files().text(request.variables["name"]))
        return Answer(200, msgspec.json.encode(found), headers=(("ETag", f'"{found.digest}"'),))

    async def _give_schema(self, _request: Request) -> Answer:
        return Answer(200, await self._worker.run(self._schema), "application/schema+json")

    # What would be

    async def _tried(
        self, caller: Caller, texts: Mapping[str, str | None]
    ) -> tuple[dict[str, bytes], TrialResult]:
        if self._checks >= CHECKS_MAX:
            raise Refused(503, "other checks are under way", headers=(("Retry-After", "2"),))
        self._checks += 1
        try:
            there, wanted = await self._worker.run(lambda: self._wanted(texts))
            await self._worker.run(lambda: self._access.check_reading(caller, wanted))
            async with self._one_by_one:
                return there, await self._try_out(wanted)
        finally:
            self._checks -= 1

    def _wanted(self, texts: Mapping[str, str | None]) -> tuple[dict[str, bytes], dict[str, bytes | None]]:
        files = self._files()
        there = files.read()
        return there, files.wanted(texts, there)

    async def _check(self, request: Request) -> Answer:
        _, tried = await self._tried(request.caller, request.json(FileChanges).files)
        _refuse_faults(tried)
        return answer(
            CheckPassed(warnings=_faults(tried.warnings), version=tried.version, effect=tried.effect)
        )

    async def _diff(self, request: Request) -> Answer:
        texts = request.json(FileChanges).files
        there, tried = await self._tried(request.caller, texts)
        hide = (await self._worker.run(self._files)).texts.hide

        def compare() -> Difference:
            found = [
                diff_of(name, hide(text_of(there[name])) if name in there else None, text)
                for name, text in texts.items()
            ]
            return Difference(
                files=tuple([one for one in found if one.lines]),
                faults=_faults(tried.errors),
                warnings=_faults(tried.warnings),
                effect=tried.effect,
            )

        return answer(await self._worker.run(compare))

    # Taking over

    async def _apply(self, request: Request) -> Answer:
        asked, by = request.json(NewConfiguration), request.caller.name
        if not CONFIRM_S_MIN <= asked.confirm_s <= CONFIRM_S_MAX:
            raise Refused(
                400,
                f"found {asked.confirm_s} s to confirm it, expected {CONFIRM_S_MIN} to {CONFIRM_S_MAX}",
                field="confirm_s",
            )
        self._changes.require_idle()
        files = await self._worker.run(self._files)
        now_ms = self._clock.wall_ns() // 1_000_000

        def prepare() -> tuple[dict[str, bytes | None], list[Conflict]]:
            there = files.read()
            if asked.revision is not None:
                earlier = files.revisions.files(asked.revision)
                if earlier is None:
                    raise Refused(404, f"there is no revision {asked.revision}")
                wanted: dict[str, bytes | None] = {**dict.fromkeys(there), **earlier}
                wanted = {name: data for name, data in wanted.items() if data != there.get(name)}
                for name in wanted:
                    if why := files.read_only(name):
                        raise Refused(422, f"{name}: {why}", field=name)
                return wanted, []
            based_on = asked.based_on
            if request.if_match.strip() in {"*", f'"{digest_of_all(there)}"'}:  # of `GET /config`
                based_on = {name: digest_of(there.get(name)) for name in asked.files}
            if conflicts := files.conflicts(list(asked.files), based_on, there):
                return {}, conflicts
            return files.wanted(asked.files, there, is_written=True), []

        wanted, conflicts = await self._worker.run(prepare)
        if conflicts:
            return _changed_meanwhile(conflicts)
        number = asked.revision if asked.secrets_of is None else asked.secrets_of
        secrets = {} if number is None else await self._worker.run(lambda: files.secrets_of(number))
        if not wanted and not secrets:
            raise Refused(400, "nothing is changed: the files on disk say the same")
        changes = {**wanted, **secrets}
        await self._worker.run(lambda: self._access.check_reading(request.caller, changes))
        tried = await self._try_out(wanted)
        _refuse_faults(tried)
        await self._authorize(request.caller, "apply-configuration", changes)
        self._changes.require_idle()
        await self._worker.run(
            lambda: files.revisions.note(files.read(), by="", why="edited by hand", at_ms=now_ms)
        )
        why = asked.why[:500] or ("" if asked.revision is None else f"back to revision {asked.revision}")
        names = ", ".join([*wanted, *[f"secret {Path(path).name}" for path in secrets]])
        await self._log.change(request.caller, "apply-configuration", f"{names}: {why}")
        await self._changes.begin(
            wanted,
            by=by,
            why=why,
            confirm_s=asked.confirm_s,
            secrets=secrets,
            restart_for=() if tried.effect is None else tried.effect.at_next_start,
        )
        found = self._changes.view()
        return Answer(202, msgspec.json.encode(found), headers=CLOSE)

    async def _change(self, _request: Request) -> Answer:
        return answer(self._changes.view())

    async def _confirm(self, request: Request) -> Answer:
        asked = request.json(Confirmation)
        trial = self._changes.require_open()
        if trial.runs_since_ns is None or request.connected_ns <= trial.runs_since_ns:
            raise Refused(
                409,
                "this connection is older than the new configuration: send it again over a new one, "
                "which proves that there can be one",
                field="connection",
                headers=CLOSE,
            )
        view = self._changes.view()
        accepted = ", ".join(asked.without)
        if asked.anyway and view is not None:
            accepted = f"keep anyway: {'; '.join(view.problems or view.awaited) or 'nothing is worse'}"
        await self._log.change(request.caller, "confirm-configuration", accepted)
        self._require_same(trial.applied_ms)
        await self._changes.confirm(request.caller.name, asked.without, is_forced=asked.anyway)
        return answer(self._changes.view(), 202)

    def _require_same(self, applied_ms: int) -> None:
        """Another change may have begun while the request waited for the disk."""
        if self._changes.require_open().applied_ms != applied_ms:
            raise Refused(409, "another change is on trial now")

    async def _roll_back(self, request: Request) -> Answer:
        trial = self._changes.require_open()
        files, secrets = await self._worker.run(self._changes.previous_files)
        await self._authorize(request.caller, "take-back-configuration", {**files, **secrets})
        await self._log.change(request.caller, "take-back-configuration")
        self._require_same(trial.applied_ms)
        await self._changes.roll_back(request.caller.name)
        return Answer(204, b"")

    async def _merge(self, request: Request) -> Answer:
        mine = request.json(MyVersion)
        return answer(
            await self._worker.run(lambda: self._files().versions(mine.name, mine.text, mine.based_on))
        )

    # Before and after

    async def _revisions(self, _request: Request) -> Answer:
        def look() -> Sequence[Revision]:
            files = self._files()
            was_open, there = self._changes.is_open, files.read()
            if not was_open and not self._changes.is_open:
                now_ms = self._clock.wall_ns() // 1_000_000
                files.revisions.note(there, by="", why="edited by hand", at_ms=now_ms)
            return files.revisions.listed()

        return answer(await self._worker.run(look))

    async def _revision(self, request: Request) -> Answer:
        asked = request.variables["number"]

        def look() -> RevisionView:
            files = self._files()
            earlier = files.revisions.files(int(asked)) if asked.isascii() and asked.isdecimal() else None
            if earlier is None:
                raise Refused(404, f"there is no revision {asked:.20}")
            there, hide = files.read(), files.texts.hide

            def text(data: bytes | None) -> str | None:
                return None if data is None else hide(text_of(data))

            names = [
                name for name in sorted(there.keys() | earlier.keys()) if there.get(name) != earlier.get(name)
            ]
            head = next(one for one in files.revisions.listed() if one.number == int(asked))
            return RevisionView(
                revision=head,
                files=tuple([diff_of(one, text(there.get(one)), text(earlier.get(one))) for one in names]),
                texts={one: text(earlier.get(one)) for one in names},
                secrets=tuple(Path(path).name for path in files.secrets_of(int(asked))),
            )

        return answer(await self._worker.run(look))

    async def _draft(self, request: Request) -> Answer:
        found = await self._worker.run(lambda: self._drafts.read(request.caller.name))
        if found is None:
            raise Refused(404, "you have no draft")
        return answer(found)

    async def _save_draft(self, request: Request) -> Answer:
        draft = request.json(Draft)
        await self._worker.run(lambda: self._drafts.save(request.caller.name, draft))
        return Answer(204, b"")

    async def _discard_draft(self, request: Request) -> Answer:
        await self._worker.run(lambda: self._drafts.discard(request.caller.name))
        return Answer(204, b"")


@contextlib.contextmanager
def _as_refusal() -> Iterator[None]:
    try:
        yield
    except TransactionConflict as error:
        raise Refused(409, str(error)) from error
    except ReloadRefused as error:
        raise Refused(422, str(error)) from error


def _told(handle: _Handler) -> Handler:
    """A disk that refuses is an answer."""

    async def answer_or_refuse(request: Request) -> Answer:
        try:
            with _as_refusal():
                return await handle(request)
        except StorageError as error:
            raise Refused(503, str(error), headers=(("Retry-After", "10"),)) from error

    return answer_or_refuse


def _changed_meanwhile(conflicts: Sequence[Conflict]) -> Answer:
    names = ", ".join(one.name for one in conflicts)
    detail = f"somebody else has changed {names}: take over what is new there, then apply again"
    body = ChangedMeanwhile(
        status=409, title="It was changed meanwhile", detail=detail, conflicts=tuple(conflicts)
    )
    return Answer(409, msgspec.json.encode(body), PROBLEM)


def _refuse_faults(tried: TrialResult) -> None:
    if tried.errors:
        count = "1 fault" if len(tried.errors) == 1 else f"{len(tried.errors)} faults"
        raise Refused(422, f"{count}: {tried.errors[0]}", faults=_faults(tried.errors))


def _faults(lines: Sequence[str]) -> tuple[Fault, ...]:
    return tuple([fault_of(line) for line in lines])


def fault_of(line: str) -> Fault:
    """`FILE:LINE:COLUMN: found …, expected …` in its parts."""
    found = _LINE.fullmatch(line)
    if found is None:
        return Fault(text=line)
    return Fault(
        file=found[1],
        line=int(found[2]),
        column=int(found[3]),
        found=found[4],
        expected=found[5],
        text=line,
    )


def small_schema(text: bytes) -> bytes:
    """Without what is there for people's eyes."""
    return json.dumps(json.loads(text), separators=(",", ":"), ensure_ascii=False).encode()
