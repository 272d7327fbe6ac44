"""Takes snapshots of this gateway for `gateway.change`, and serves them on the control socket."""

from __future__ import annotations

import logging
import os
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final, Protocol, TypeVar
from urllib.parse import parse_qsl

import msgspec

from gateway.api.answers import Pending, Response, refusal
from gateway.change.from_status import StatusExcerpt, snapshot_of
from gateway.change.snapshot import SNAPSHOT_PATH, ComponentSnapshot, GatewaySnapshot, Probing, Reach
from gateway.config.site import Site
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.tasks import Launch
from gateway.pipeline.status.status import Status
from gateway.pipeline.status.verdicts import Verdict
from gateway.runtime.component_settings import Settings, component_settings
from gateway.runtime.probes import Probes

_log = logging.getLogger("gateway.api")

_BUSY_NS: Final = 60 * NS_PER_S
_RELOAD: Final = "service/reload"
_UNKNOWN: Final = Settings("")


T = TypeVar("T")


class _RunInThread(Protocol):
    def __call__(self, work: Callable[[], T], /) -> Awaitable[T]: ...


class Snapshots:
    """Work that grows with the number of tags runs on a thread."""

    def __init__(
        self,
        *,
        status: Status,
        site: Callable[[], Site],
        is_settled: Callable[[], bool],
        state: Path,
        clock: Clock,
        launch: Launch,
        run_in_thread: _RunInThread,
    ) -> None:
        """`is_settled` returns False during the start and during a reload."""
        self._status: Final = status
        self._site: Final = site
        self._is_settled: Final = is_settled
        self._state: Final = state
        self._clock: Final = clock
        self._launch: Final = launch
        self._run_in_thread: Final = run_in_thread
        self._probes: Final = Probes(clock, launch)

    async def take(self, probing: Probing) -> GatewaySnapshot:
        """Return the gateway's current state."""
        site, was_settled = self._site(), self._is_settled()
        settings = await self._run_in_thread(partial(component_settings, site, self._state, self._clock))
        checks = {known.peer: known.check for known in settings.values() if known.check is not None}
        results = await self._probes.results(checks, probing)
        verdicts = {verdict.facts.id: verdict for verdict in self._status.model.report().verdicts}
        components, now_ns = {}, self._clock.monotonic_ns()
        for key in [*verdicts, *[key for key in settings if key.startswith("path/")]]:
            known = settings.get(key, _UNKNOWN)
            components[key] = _component(verdicts.get(key), known, results.get(known.peer), now_ns)
        if not (was_settled and self._is_settled() and site is self._site()):
            components[_RELOAD] = ComponentSnapshot(state="starting")
        status, tags = msgspec.json.encode(self._status.status()), self._status.good_tags()
        excerpt = msgspec.json.decode(status, type=StatusExcerpt)
        return await self._run_in_thread(
            lambda: snapshot_of(excerpt, pid=os.getpid(), tags=tags(), components=components)
        )

    def answer(self, method: bytes, query: str, who: str) -> Response | Pending:
        """Handle a request for `SNAPSHOT_PATH`."""
        if not who:
            return refusal(403, "snapshots are served only on the socket `control` in the state directory")
        if method != b"GET":
            return refusal(405, f"expected GET of {SNAPSHOT_PATH}", ("Allow", "GET"))
        probe = dict(parse_qsl(query)).get("probe", Probing.NONE)
        if probe not in tuple(Probing):
            return refusal(400, f"probe: found {probe!r:.40}, expected one of {', '.join(Probing)}")
        pending = Pending(is_brief=True)
        self._launch("snapshot", self._respond(pending, Probing(probe)))
        return pending

    async def _respond(self, pending: Pending, probing: Probing) -> None:
        try:
            body = await self._run_in_thread(partial(msgspec.json.encode, await self.take(probing)))
        except Exception:  # noqa: BLE001 - a failed request must not stop the gateway; it is logged
            _log.exception("cannot answer a request", extra={"path": SNAPSHOT_PATH})
            pending.answer(refusal(500, f"{SNAPSHOT_PATH} failed; the log of the gateway has the details"))
        else:
            pending.answer(Response(200, body))


def _component(
    verdict: Verdict | None, settings: Settings, probe: tuple[Reach, str] | None, now_ns: int
) -> ComponentSnapshot:
    reach, error = probe or (Reach.UNKNOWN, "")
    known = ComponentSnapshot(
        driver=settings.driver, settings=settings.digest, reach=reach, reach_error=error
    )
    if verdict is None:
        return known
    facts = verdict.facts
    return msgspec.structs.replace(
        known,
        state=verdict.state.value,
        reason=verdict.reason,
        progress=facts.progress or 0,
        is_busy=verdict.progress_ns is not None and now_ns - verdict.progress_ns < _BUSY_NS,
        pending=facts.pending,
        entrance=None if facts.listener is None else facts.listener.entrance,
    )
