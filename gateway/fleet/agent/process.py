"""The agent's process.

It serves the local socket, and creates a new `Agent` when the identity or settings change.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import sys
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Final

from gateway.aio.clock import SystemClock
from gateway.aio.host.process import on_stop_signal
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.agent.agent import Agent
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.reporting import NOT_JOINED
from gateway.fleet.agent.views import AgentView
from gateway.fleet.errors import FleetError
from gateway.fleet.joining import read_identity
from gateway.fleet.local_socket import Action, LocalRequest, serve
from gateway.fleet.locations import Locations
from gateway.fleet.releases.launcher import CURRENT, linked_release
from gateway.fleet.settings import FleetSettings, read_settings

_log = logging.getLogger("gateway.fleet")

POLL_INTERVAL_S: Final = 1.0  # interval for checking the identity, the settings and the current release
POLL_NOW_TIMEOUT_S: Final = 25.0  # a slower poll continues after `ask-now` has returned
STOP_CHECK_TIMEOUT_S: Final = 10.0  # for the poll that precedes an installation from the console


class _NotJoinedError(FleetError):
    """The gateway has not joined a fleet."""


class AgentProcess:
    """The agent's process.

    `run` returns if the gateway is not in a fleet, or has switched to another release.
    """

    def __init__(self, locations: Locations, clock: Clock) -> None:
        self._locations: Final = locations
        self._clock: Final = clock
        self._release: Final = self._current_release()
        self._agent: Agent | None = None
        self._start_error: FleetError = _NotJoinedError(NOT_JOINED)  # why there is no agent
        # set while requests are accepted; cleared while the agent is being replaced
        self._is_open: Final = asyncio.Event()
        self._requests: Final[set[asyncio.Task[None]]] = set()  # requests in progress

    async def run(self) -> None:
        """Run until the process should exit.

        Raises `FleetError` if another agent is running, or if this user cannot write the state directory.
        """
        locations = self._locations
        with contextlib.ExitStack() as stack:
            try:
                locations.agent.mkdir(mode=0o700, exist_ok=True)
                stack.callback(RealFileSystem().lock(locations.agent / "lock").close)
                stack.callback((await serve(locations.agent_socket, self._actions())).close)
            except StorageError as error:
                raise FleetError(
                    f"another agent is running with the state directory {locations.state}"
                ) from error
            except OSError as error:
                raise FleetError(f"the agent cannot use {locations.agent}: {error.strerror}") from error
            stack.callback(locations.agent_socket.unlink, missing_ok=True)
            is_first = True
            while not (reason := self._reason_to_end()):
                await self._run_agent(is_prompt=not is_first)
                is_first = False
            _log.info("agent exiting", extra={"reason": reason})

    async def _run_agent(self, *, is_prompt: bool) -> None:
        """Run one agent until its files change.

        Joining again deletes its state, even if the identity is the same.
        """
        seen = self._file_stamps()
        async with asyncio.TaskGroup() as group:
            agent = self._agent = self._make_agent(is_prompt=is_prompt)
            task = None if agent is None else group.create_task(agent.run())
            self._is_open.set()
            try:
                while self._file_stamps() == seen and not self._reason_to_end():  # noqa: ASYNC110 - polling
                    await asyncio.sleep(POLL_INTERVAL_S)
            finally:
                self._is_open.clear()
                for request in self._requests:
                    request.cancel()
            if self._requests:
                await asyncio.wait(self._requests)
            if task is not None:
                task.cancel()

    async def _request(self, work: Callable[[Agent], Coroutine[Any, Any, None]]) -> None:
        """Run `work` on the current agent, restarting it if the agent is replaced. Raises `FleetError`."""
        while True:
            while not self._is_open.is_set():
                await self._is_open.wait()
            if self._agent is None:
                raise FleetError(str(self._start_error))
            request = asyncio.create_task(work(self._agent))
            self._requests.add(request)
            request.add_done_callback(self._requests.discard)
            try:
                await asyncio.wait([request])
            finally:
                request.cancel()
            if not request.cancelled():
                return request.result()

    def _make_agent(self, *, is_prompt: bool) -> Agent | None:
        try:
            identity = read_identity(self._locations)
            if identity is None:
                raise _NotJoinedError(NOT_JOINED)
            settings = read_settings(self._locations.settings, FleetSettings) or FleetSettings()
            gateway = Gateway(locations=self._locations, identity=identity, settings=settings)
            agent = Agent(gateway, self._clock, is_prompt=is_prompt)
        except FleetError as error:
            self._start_error = error
            _log.warning("agent cannot start yet", extra={"reason": str(self._start_error)})
            return None
        facts = {"gateway": identity.gateway, "group": identity.group, "server": identity.url or "none"}
        _log.info("the agent runs", extra=facts)
        return agent

    def _file_stamps(self) -> list[tuple[int, int] | None]:
        marks: list[tuple[int, int] | None] = []
        for path in (self._locations.identity, self._locations.settings):
            try:
                status = path.stat()
            except OSError:  # the error is reported when the file is read
                marks.append(None)
            else:
                marks.append((status.st_ino, status.st_mtime_ns))
        return marks

    def _reason_to_end(self) -> str:
        """Return why the process should exit, or an empty string.

        It does not exit for a release on probation, because the last good release's agent must report its
        failure.
        """
        if not any(self._file_stamps()):
            return "the gateway has not joined a fleet, and its configuration has no `fleet` section"
        if self._agent is not None and self._agent.is_installing:
            return ""
        return "" if self._current_release() == self._release else "restarting with the current release"

    def _current_release(self) -> str | None:
        """Return the current release, or None if there is none or this agent does not run from one of the
        releases.
        """
        programs = self._locations.programs
        return linked_release(str(programs), CURRENT) if Path(sys.prefix).is_relative_to(programs) else None

    def _actions(self) -> dict[str, Action]:
        """Return the socket's request handlers. Each responds with the agent's view."""

        async def status(_: LocalRequest) -> AgentView:
            if self._agent is None and not isinstance(self._start_error, _NotJoinedError):
                raise FleetError(str(self._start_error))
            return AgentView() if self._agent is None else self._agent.view()

        async def notified(request: LocalRequest) -> AgentView:
            if self._agent is not None:
                self._agent.on_notification()
            return await status(request)

        async def ask_now(request: LocalRequest) -> AgentView:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(POLL_NOW_TIMEOUT_S):
                    await self._request(Agent.poll_now)
            return await status(request)

        async def import_folder(request: LocalRequest) -> AgentView:
            folder = request.argument("folder")
            if not os.path.isabs(folder) or "\0" in folder:  # noqa: PTH117 - any string
                raise FleetError(f"found the directory {folder!r:.200}, expected an absolute path")
            await self._request(lambda agent: agent.sticks.import_folder(folder))
            return await status(request)

        async def install(request: LocalRequest) -> AgentView:
            number, unless_stopped = request.argument("rollout"), "unless_stopped" in request.arguments
            if unless_stopped and self._agent is not None and self._agent.gateway.identity.is_paired:
                with contextlib.suppress(TimeoutError):  # without a response, the last orders decide
                    async with asyncio.timeout(STOP_CHECK_TIMEOUT_S):
                        await self._request(Agent.poll_now)
            await self._request(
                lambda agent: agent.install_now(number, request.by, unless_stopped=unless_stopped)
            )
            return await status(request)

        async def acknowledge(request: LocalRequest) -> AgentView:
            await self._request(
                lambda agent: agent.acknowledge(request.by, if_match=request.arguments.get("if_match", ""))
            )
            return await status(request)

        return {
            "status": status,
            "notified": notified,
            "ask-now": ask_now,
            "import": import_folder,
            "install": install,
            "acknowledge": acknowledge,
        }


async def run_agent(locations: Locations) -> None:
    """Run the agent until SIGTERM or SIGINT, or until it exits by itself. Raises `FleetError`."""
    task = asyncio.create_task(AgentProcess(locations, SystemClock()).run())
    on_stop_signal(task.cancel)
    with contextlib.suppress(asyncio.CancelledError):
        await task
