"""Applies the configuration that a shadow has staged, on request from the control socket."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final
from urllib.parse import parse_qsl

from gateway.api.handlers import (
    not_allowed,
    not_served,
)
from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.api.ports import Configuration, Ports
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Fallback, Route
from gateway.change.transaction import (
    CONFIRM_S_MAX,
    CONFIRM_S_MIN,
    ReloadRejectedError,
    TransactionConflictError,
)
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.filesystem import RealFileSystem
from gateway.features.shadows.configuration import NOTHING_STAGED, STAGED_ERRORS, staged_files
from gateway.features.shadows.configuration_api import PATH, READ_ONLY, ChangeProgress

CHANGE_REASON: Final = "requested through the shadow"


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes of `gateway.features.shadows.configuration_api`."""
    requests = ChangeRequests(ports)
    route = partial(
        Route,
        path="/configuration/change",
        role=Role.ENGINEER,
        served=Listener.SOCKET,
        gives=ChangeProgress,
        allows_head=False,
        is_slow=True,
    )
    return (
        route(method="GET", handle=requests.progress, summary="The progress of a change."),
        route(method="POST", handle=requests.apply, summary="Apply the staged files, pending confirmation."),
        Fallback("/v1/configuration", _explain),
    )


def _explain(request: Request) -> ApiError:
    if request.path != PATH:
        return not_served(request)
    if request.listener is not Listener.SOCKET:
        return ApiError(
            403, "the configuration can only be changed through the `control` socket in the state directory"
        )
    return not_allowed(f"expected GET or POST of {PATH}", "GET, POST")


class ChangeRequests:
    """The request handlers that apply the staged files and report progress."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._configuration: Final = ports.host(Configuration)
        self._transaction: Final = self._configuration.transaction()
        self._worker: Final = self._transaction.worker
        self._state: Final = ports.state

    async def progress(self, request: Request) -> Response:
        """Return the progress of the change that `applied_ms` identifies."""
        with _as_http_errors():
            return json_response(await self._progress(_number(request, "applied_ms")))

    async def apply(self, request: Request) -> Response:
        """Apply the staged files."""
        timeout_s = _number(request, "timeout_s")
        if not CONFIRM_S_MIN <= timeout_s <= CONFIRM_S_MAX:
            raise ApiError(400, f"found timeout_s={timeout_s}, expected {CONFIRM_S_MIN} to {CONFIRM_S_MAX}")
        is_forced = dict(parse_qsl(request.query)).get("anyway") == "true"
        with _as_http_errors():
            return json_response(await self._apply(request.caller.name, timeout_s, is_forced=is_forced))

    async def _apply(self, user: str, timeout_s: int, *, is_forced: bool) -> ChangeProgress:
        self._transaction.require_idle()
        config_dir = self._configuration.directory
        staged = await self._worker.run(lambda: staged_files(self._state))
        if not staged:
            raise ApiError(409, NOTHING_STAGED)
        tried = await self._configuration.try_out(staged)
        if tried.rejections:
            raise ApiError(422, "\n".join([STAGED_ERRORS, *tried.rejections]))
        if reason := await self._worker.run(lambda: self._prepare(staged)):
            raise ApiError(READ_ONLY, reason)
        await self._transaction.begin(
            staged,
            by=user,
            why=CHANGE_REASON,
            confirm_s=timeout_s,
            restart_for=() if tried.effect is None else tried.effect.at_next_start,
            is_confirmed=True,
            is_forced=is_forced,
        )
        state = self._transaction.require_open()
        files = tuple(str(config_dir / name) for name in staged)
        return ChangeProgress(
            applied_ms=state.applied_ms,
            is_open=True,
            files=files,
            restart_for=state.restart_for,
            plan=() if tried.effect is None else tried.effect.plan,
        )

    def _prepare(self, staged: Mapping[str, bytes]) -> str:
        """Store the current revision. If a file is read-only, return the reason instead."""
        filesystem, now_ns = RealFileSystem(), self._ports.clock.wall_ns()
        files = ConfigurationFiles(filesystem, self._configuration.directory, self._state)
        if reason := next(filter(None, map(files.read_only, staged)), ""):
            return reason
        if not self._transaction.is_open:
            files.record_external_change(files.read(), now_ns // 1_000_000)
        return ""

    async def _progress(self, applied_ms: int) -> ChangeProgress:
        view = self._transaction.view()
        if view is not None and view.applied_ms == applied_ms:
            return ChangeProgress(applied_ms=applied_ms, is_open=True, problems=view.problems)
        reverted = await self._worker.run(self._transaction.last_rollback)
        reason = reverted.why if reverted is not None and reverted.applied_ms == applied_ms else ""
        return ChangeProgress(applied_ms=applied_ms, is_open=False, rolled_back=reason)


def _number(request: Request, name: str) -> int:
    text = dict(parse_qsl(request.query)).get(name, "")
    if not (text.isascii() and text.isdecimal() and len(text) < 20):
        raise ApiError(400, f"found {name}={text[:20]!r}, expected an integer")
    return int(text)


@contextlib.contextmanager
def _as_http_errors() -> Iterator[None]:
    try:
        yield
    except TransactionConflictError as error:
        raise ApiError(409, str(error)) from None
    except ReloadRejectedError as error:
        raise ApiError(422, str(error)) from None
    except StorageError as error:
        raise ApiError(503, str(error)) from None
