"""Applies the configuration that a shadow has staged, on request from the control socket."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl

import msgspec

from gateway.aio.threads import Worker
from gateway.api.answers import Pending, Response, refusal
from gateway.api.management.configuration_files import ConfigurationFiles
from gateway.change.transaction import (
    CONFIRM_S_MAX,
    CONFIRM_S_MIN,
    ReloadRefused,
    Transaction,
    TransactionConflict,
    TransactionPorts,
)
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.features.shadows.configuration import NOTHING_STAGED, STAGED_ERRORS, staged_files
from gateway.features.shadows.configuration_api import PATH, READ_ONLY, ChangeProgress
from gateway.pipeline.plan.trial import TrialResult

WHY: Final = "wanted by the shadow"


class ChangeRequests:
    """The routes of `gateway.features.shadows.configuration_api`."""

    def __init__(
        self,
        transaction: Transaction,
        ports: TransactionPorts,
        *,
        state: Path,
        try_out: Callable[[Mapping[str, bytes | None]], Awaitable[TrialResult]],
    ) -> None:
        self._transaction: Final = transaction
        self._ports: Final = ports
        self._worker: Final[Worker] = ports.worker
        self._state: Final = state
        self._try_out: Final = try_out

    def answer(self, method: bytes, query: str, who: str) -> Response | Pending:
        """As `Handler`."""
        if not who:
            return refusal(403, "the configuration is changed on the socket `control` in the state directory")
        if method not in {b"GET", b"POST"}:
            return refusal(405, f"expected GET or POST of {PATH}", ("Allow", "GET, POST"))
        fields = dict(parse_qsl(query))
        name = "applied_ms" if method == b"GET" else "timeout_s"
        text = fields.get(name, "")
        if not (text.isascii() and text.isdecimal() and len(text) < 20):
            return refusal(400, f"found {name}={text[:20]!r}, expected a whole number")
        if method == b"GET":
            return self._later(self._progress(int(text)))
        if not CONFIRM_S_MIN <= int(text) <= CONFIRM_S_MAX:
            return refusal(400, f"found {name}={text}, expected {CONFIRM_S_MIN} to {CONFIRM_S_MAX}")
        return self._later(self._apply(who, int(text), is_forced=fields.get("anyway") == "true"))

    def _later(self, work: Coroutine[Any, Any, Response]) -> Pending:
        pending = Pending()

        async def respond() -> None:
            response = refusal(500, "the request failed: see the log of the gateway")
            try:
                response = await work
            except TransactionConflict as error:
                response = refusal(409, str(error))
            except ReloadRefused as error:
                response = refusal(422, str(error))
            except StorageError as error:
                response = refusal(503, str(error))
            finally:
                pending.answer(response)

        self._ports.launch("configuration request", respond())
        return pending

    async def _apply(self, who: str, timeout_s: int, *, is_forced: bool) -> Response:
        self._transaction.require_idle()
        home = self._ports.home
        wanted = await self._worker.run(lambda: staged_files(self._state))
        if not wanted:
            return refusal(409, NOTHING_STAGED)
        tried = await self._try_out(wanted)
        if tried.errors:
            return refusal(422, "\n".join([STAGED_ERRORS, *tried.errors]))
        if why := await self._worker.run(lambda: self._prepare(wanted)):
            return refusal(READ_ONLY, why)
        await self._transaction.begin(
            wanted,
            by=who,
            why=WHY,
            confirm_s=timeout_s,
            restart_for=() if tried.effect is None else tried.effect.at_next_start,
            is_confirmed=True,
            is_forced=is_forced,
        )
        state = self._transaction.require_open()
        files = tuple(str(home / name) for name in wanted)
        return _response(
            ChangeProgress(
                applied_ms=state.applied_ms, is_open=True, files=files, restart_for=state.restart_for
            )
        )

    def _prepare(self, wanted: Mapping[str, bytes]) -> str:
        """Store the current revision. Return why a file is read-only, if one is."""
        filesystem, now_ns = RealFileSystem(), self._ports.clock.wall_ns()
        files = ConfigurationFiles(filesystem, self._ports.home, self._state)
        if why := next(filter(None, map(files.read_only, wanted)), ""):
            return why
        if not self._transaction.is_open:
            files.revisions.note(files.read(), by="", why="edited by hand", at_ms=now_ns // 1_000_000)
        return ""

    async def _progress(self, applied_ms: int) -> Response:
        view = self._transaction.view()
        if view is not None and view.applied_ms == applied_ms:
            return _response(ChangeProgress(applied_ms=applied_ms, is_open=True, problems=view.problems))
        reverted = await self._worker.run(self._transaction.reverted)
        why = reverted.why if reverted is not None and reverted.applied_ms == applied_ms else ""
        return _response(ChangeProgress(applied_ms=applied_ms, is_open=False, rolled_back=why))


def _response(progress: ChangeProgress) -> Response:
    return Response(200, msgspec.json.encode(progress))
