"""Applies manual overrides in a running gateway.

Each is validated, audited and stored before it takes effect.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec

from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.point import Point, Value
from gateway.core.service import Part
from gateway.core.tasks import Launch, RunInThread
from gateway.pipeline.commands.audit import Audit, InterventionLine
from gateway.pipeline.commands.interventions import (
    INTERVENTIONS_MAX,
    Intervention,
    InterventionFile,
    Interventions,
    Kind,
    is_value,
    moment,
)
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.translate.command_value import Refused, value_from_text
from gateway.pipeline.translate.payload import rfc3339
from gateway.pipeline.views.interventions import (
    EVERY_TAG,
    InterventionList,
    InterventionView,
    OverrideRequest,
)

_log = logging.getLogger("gateway.operators")
HELD: Final = Bound(
    noun="intervention_held",
    unit="tags",
    what="tags that are substituted, blocked or inhibited",
    beyond="further ones are rejected",
    lost="refused",
)
GATEWAY: Final = "gateway"  # actor recorded in the audit when an override expires
_KINDS: Final = {
    "substitute": Kind.SUBSTITUTED,
    "block": Kind.OUT_OF_SERVICE,
    "inhibit": Kind.INHIBITED,
}


class _No(Exception):
    """A rejected override request, with an HTTP status code and a reason."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code: Final = code


class ManualOverrides(Part):
    """Manages manual overrides and implements `OperatorSource`. Requests are processed one at a time."""

    def __init__(
        self,
        *,
        file: InterventionFile,
        audit: Audit,
        hub: Hub,
        clock: Clock,
        run_in_thread: RunInThread,
        launch: Launch,
    ) -> None:
        self._file = file
        self._audit = audit
        self._hub = hub
        self._clock = clock
        self._run_in_thread = run_in_thread
        self._launch = launch
        self._turn = asyncio.Lock()
        self._ends_ns: dict[Intervention, int] = {}  # expiry times on the monotonic clock
        self._held = Interventions()
        self._crowded_out = 0
        self.damage = ""  # why the stored overrides could not be read at startup

    def open(self) -> None:
        """Load the stored overrides.

        If that fails, all commands are blocked until an operator releases all tags.
        """
        try:
            self._hold(self._file.read())
        except StorageError as error:
            self.damage = str(error)
            _log.error(
                "cannot read the stored overrides: all commands are blocked until `gateway release --all`",
                extra={"reason": self.damage},
            )
        if self._held:
            _log.warning("manual overrides are active", extra={"tags": len(self._held)})

    def show(self) -> None:
        """Apply the overridden values to the hub.

        Call it after each reload, because tags may have changed.
        """
        self._hub.override(self._held.shown())

    def objection(self, target: str) -> str:
        """Return why writes to a tag are blocked now, or "" if they are not."""
        if self.damage:
            reason = f"cannot determine whether {target} is inhibited ({self.damage})"
            return f"{reason}; run `gateway release --all` to clear this"
        return self._held.objection(target)

    def of(self, tag: str) -> tuple[Intervention, ...]:
        """Return the active overrides of one tag."""
        return self._held.of(tag)

    def status(self) -> tuple[InterventionView, ...]:
        """Return the active overrides for the status."""
        return self.held().interventions

    def levels(self) -> tuple[Level, ...]:
        """Return the number of active overrides and its limit."""
        return (HELD.at(len(self._held), INTERVENTIONS_MAX, self._crowded_out),)

    def expire(self) -> None:
        """Release the overrides that have expired. Called every second."""
        now_ns = self._clock.monotonic_ns()
        expired = [intervention for intervention, end_ns in self._ends_ns.items() if end_ns <= now_ns]
        if expired and not self._turn.locked():
            self._launch("expire overrides", self._end(expired))

    # OperatorSource

    def held(self) -> InterventionList:
        """Return all active overrides."""
        return InterventionList(interventions=tuple(map(self._view, self._held.all())))

    def execute(
        self,
        request: OverrideRequest,
        *,
        done: Callable[[InterventionList], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Process a request.

        Call `done` once it is stored and in effect, or `refused` with a status and reason.
        """
        self._launch("intervention", self._execute(request, done, refused))

    async def _execute(
        self,
        request: OverrideRequest,
        done: Callable[[InterventionList], None],
        on_rejected: Callable[[int, str], None],
    ) -> None:
        try:
            async with self._turn:
                await (self._release(request) if request.action == "release" else self._do(request))
        except _No as rejection:
            on_rejected(rejection.code, str(rejection))
        except StorageError as error:
            on_rejected(503, f"{error}; nothing was changed")
        except Exception:
            on_rejected(500, "internal error; see the gateway's log for details")
            raise
        else:
            active = self._held.all() if request.tag == EVERY_TAG else self._held.of(request.tag)
            done(InterventionList(interventions=tuple(map(self._view, active))))

    async def _do(self, request: OverrideRequest) -> None:
        if self.damage:
            raise _No(409, f"{self.damage}; run `gateway release --all` first")
        point = self._hub.image.point(*request.tag.split("/"))
        if point is None:
            raise _No(404, f"there is no tag {request.tag}")
        kind = _KINDS[request.action]
        if kind is Kind.INHIBITED and not point.writable:
            raise _No(409, f"{request.tag} is read-only: there is no control to inhibit")
        now_ns = self._clock.wall_ns()
        new = Intervention(
            tag=request.tag,
            kind=kind,
            value=_value(point, request.value) if request.value is not None else None,  # type: ignore[arg-type]  # `_value` never returns bytes
            by=request.by,
            why=request.why,
            since_ns=now_ns,
            until_ns=None if request.for_ns is None else now_ns + request.for_ns,
        )
        interventions = self._held.with_one(new)
        if len(interventions) > INTERVENTIONS_MAX:
            self._crowded_out += 1
            raise _No(409, f"too many manual overrides: the limit is {INTERVENTIONS_MAX}")
        await self._change(interventions, [_line(new, new.kind.value, by=new.by, why=new.why, now_ns=now_ns)])

    async def _release(self, request: OverrideRequest) -> None:
        released = self._held.all() if request.tag == EVERY_TAG else self._held.of(request.tag)
        if not released and not (self.damage and request.tag == EVERY_TAG):
            reason = (
                "no manual overrides are active"
                if request.tag == EVERY_TAG
                else f"{request.tag} has no manual override"
            )
            raise _No(404, reason)
        await self._let_go(released, by=request.by, why=request.why)
        if request.tag == EVERY_TAG:
            self.damage = ""

    async def _end(self, expired: list[Intervention]) -> None:
        async with self._turn:
            still_active = [
                intervention for intervention in expired if intervention in self._held.of(intervention.tag)
            ]
            if still_active:
                await self._let_go(still_active, by=GATEWAY, why="expired")

    async def _let_go(
        self, released: tuple[Intervention, ...] | list[Intervention], *, by: str, why: str
    ) -> None:
        now_ns = self._clock.wall_ns()
        lines = [
            _line(intervention, f"released from {intervention.kind.value}", by=by, why=why, now_ns=now_ns)
            for intervention in released
        ]
        if self.damage:
            time = rfc3339(now_ns) or str(now_ns)
            action = "released from unknown overrides"
            lines.append(InterventionLine(time=time, by=by, tag=EVERY_TAG, did=action, why=why))
        await self._change(self._held.without(released), lines)

    async def _change(self, interventions: Interventions, lines: list[InterventionLine]) -> None:
        """Write the audit, then the file, then apply the change, so that no change
        takes effect unrecorded.
        """
        for line in lines:
            await self._run_in_thread(partial(self._audit.intervene, line))
        try:
            await self._run_in_thread(partial(self._file.write, interventions))
        except StorageError:
            for line in lines:
                undone = msgspec.structs.replace(line, did=f"not {line.did}: it could not be stored")
                await self._run_in_thread(partial(self._audit.intervene, undone))
            raise
        self._hold(interventions)
        self.show()
        for line in lines:
            _log.warning("manual override changed", extra={"tag": line.tag, "did": line.did, "by": line.by})

    def _hold(self, interventions: Interventions) -> None:
        self._held = interventions
        wall_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
        previous_ends = self._ends_ns
        self._ends_ns = {
            intervention: previous_ends.get(intervention, now_ns + intervention.until_ns - wall_ns)
            for intervention in interventions.all()
            if intervention.until_ns is not None
        }

    def _view(self, intervention: Intervention) -> InterventionView:
        return InterventionView(
            tag=intervention.tag,
            kind=intervention.kind.value,
            value=intervention.value,
            by=intervention.by,
            why=intervention.why,
            since=moment(intervention.since_ns),
            until=None if intervention.until_ns is None else moment(intervention.until_ns),
            is_known=self._hub.image.point(*intervention.tag.split("/")) is not None,
        )


def _value(point: Point, text: str) -> Value:
    try:
        value = value_from_text(point, text.encode())
    except Refused as error:
        raise _No(400, f"{point.name}: {error}") from None
    if not is_value(value):
        raise _No(409, f"{point.name} is of type {point.type.value}, which cannot be substituted")
    return value


def _line(intervention: Intervention, did: str, *, by: str, why: str, now_ns: int) -> InterventionLine:
    return InterventionLine(
        time=rfc3339(now_ns) or str(now_ns),
        by=by,
        tag=intervention.tag,
        did=did,
        value=intervention.value,
        why=why,
        until=None if intervention.until_ns is None else moment(intervention.until_ns),
    )
