"""What people do to tags of a running gateway: judged, audited, on disk, and only then true."""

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
    beyond="further ones are refused",
    lost="refused",
)
GATEWAY: Final = "gateway"  # who ends what has run out
_KINDS: Final = {
    "substitute": Kind.SUBSTITUTED,
    "block": Kind.OUT_OF_SERVICE,
    "inhibit": Kind.INHIBITED,
}


class _No(Exception):
    """A request that is refused: (code, why)."""

    def __init__(self, code: int, why: str) -> None:
        super().__init__(why)
        self.code: Final = code


class ManualOverrides(Part):
    """Implements `OperatorSource`. One request after the other: each sees what the one before did."""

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
        self._ends_ns: dict[Intervention, int] = {}  # by the monotonic clock
        self._held = Interventions()
        self._crowded_out = 0
        self.damage = ""  # why nobody knows what held before the start

    def open(self) -> None:
        """Read what held before. Where that cannot be told, no control may be used until people say so."""
        try:
            self._hold(self._file.read())
        except StorageError as error:
            self.damage = str(error)
            _log.error(
                "what people inhibited is not known: no command is carried out until `gateway release --all`",
                extra={"reason": self.damage},
            )
        if self._held:
            _log.warning("people's interventions hold", extra={"tags": len(self._held)})

    def show(self) -> None:
        """Put substituted values in place; again after each reload, for tags come and go."""
        self._hub.override(self._held.shown())

    def objection(self, target: str) -> str:
        """Why nothing may be written to a tag now; empty where it may."""
        if self.damage:
            why = f"it is not known whether {target} is inhibited ({self.damage})"
            return f"{why}; `gateway release --all` ends this"
        return self._held.objection(target)

    def of(self, tag: str) -> tuple[Intervention, ...]:
        """What holds for one tag."""
        return self._held.of(tag)

    def status(self) -> tuple[InterventionView, ...]:
        """What people do to tags now."""
        return self.held().interventions

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return (HELD.at(len(self._held), INTERVENTIONS_MAX, self._crowded_out),)

    def expire(self) -> None:
        """Each second: let go of what has run out."""
        now_ns = self._clock.monotonic_ns()
        over = [one for one, end_ns in self._ends_ns.items() if end_ns <= now_ns]
        if over and not self._turn.locked():
            self._launch("interventions end", self._end(over))

    # OperatorSource

    def held(self) -> InterventionList:
        """All that hold."""
        return InterventionList(interventions=tuple(map(self._view, self._held.all())))

    def execute(
        self,
        request: OverrideRequest,
        *,
        done: Callable[[InterventionList], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Calls back once it is on disk and holds; or says why not."""
        self._launch("intervention", self._execute(request, done, refused))

    async def _execute(
        self,
        request: OverrideRequest,
        done: Callable[[InterventionList], None],
        refused: Callable[[int, str], None],
    ) -> None:
        try:
            async with self._turn:
                await (self._release(request) if request.action == "release" else self._do(request))
        except _No as no:
            refused(no.code, str(no))
        except StorageError as error:
            refused(503, f"{error}; nothing was changed")
        except Exception:
            refused(500, "it failed; the log of the gateway has the details")
            raise
        else:
            found = self._held.all() if request.tag == EVERY_TAG else self._held.of(request.tag)
            done(InterventionList(interventions=tuple(map(self._view, found))))

    async def _do(self, request: OverrideRequest) -> None:
        if self.damage:
            raise _No(409, f"{self.damage}; `gateway release --all` first")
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
            value=_value(point, request.value) if request.value is not None else None,  # type: ignore[arg-type]  # no bytes
            by=request.by,
            why=request.why,
            since_ns=now_ns,
            until_ns=None if request.for_ns is None else now_ns + request.for_ns,
        )
        held = self._held.with_one(new)
        if len(held) > INTERVENTIONS_MAX:
            self._crowded_out += 1
            raise _No(409, f"{INTERVENTIONS_MAX} interventions hold, more may not")
        await self._change(held, [_line(new, new.kind.value, by=new.by, why=new.why, now_ns=now_ns)])

    async def _release(self, request: OverrideRequest) -> None:
        gone = self._held.all() if request.tag == EVERY_TAG else self._held.of(request.tag)
        if not gone and not (self.damage and request.tag == EVERY_TAG):
            what = "nothing is held" if request.tag == EVERY_TAG else f"nobody holds {request.tag}"
            raise _No(404, what)
        await self._let_go(gone, by=request.by, why=request.why)
        if request.tag == EVERY_TAG:
            self.damage = ""

    async def _end(self, over: list[Intervention]) -> None:
        async with self._turn:
            still = [one for one in over if one in self._held.of(one.tag)]
            if still:
                await self._let_go(still, by=GATEWAY, why="its time is over")

    async def _let_go(
        self, gone: tuple[Intervention, ...] | list[Intervention], *, by: str, why: str
    ) -> None:
        now_ns = self._clock.wall_ns()
        lines = [_line(one, f"released from {one.kind.value}", by=by, why=why, now_ns=now_ns) for one in gone]
        if self.damage:
            time = rfc3339(now_ns) or str(now_ns)
            did = "released from what was not known"
            lines.append(InterventionLine(time=time, by=by, tag=EVERY_TAG, did=did, why=why))
        await self._change(self._held.without(gone), lines)

    async def _change(self, held: Interventions, lines: list[InterventionLine]) -> None:
        """First the audit, then the file, then the plant: what a crash cuts off did not happen."""
        for line in lines:
            await self._run_in_thread(partial(self._audit.intervene, line))
        try:
            await self._run_in_thread(partial(self._file.write, held))
        except StorageError:
            for line in lines:
                undone = msgspec.structs.replace(line, did=f"not {line.did}: it could not be kept")
                await self._run_in_thread(partial(self._audit.intervene, undone))
            raise
        self._hold(held)
        self.show()
        for line in lines:
            _log.warning("people intervene", extra={"tag": line.tag, "did": line.did, "by": line.by})

    def _hold(self, held: Interventions) -> None:
        self._held = held
        wall_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
        known = self._ends_ns
        self._ends_ns = {
            one: known.get(one, now_ns + one.until_ns - wall_ns)
            for one in held.all()
            if one.until_ns is not None
        }

    def _view(self, one: Intervention) -> InterventionView:
        return InterventionView(
            tag=one.tag,
            kind=one.kind.value,
            value=one.value,
            by=one.by,
            why=one.why,
            since=moment(one.since_ns),
            until=None if one.until_ns is None else moment(one.until_ns),
            is_known=self._hub.image.point(*one.tag.split("/")) is not None,
        )


def _value(point: Point, text: str) -> Value:
    try:
        value = value_from_text(point, text.encode())
    except Refused as error:
        raise _No(400, f"{point.name}: {error}") from None
    if not is_value(value):
        raise _No(409, f"{point.name} is of type {point.type.value}, which cannot be substituted")
    return value


def _line(one: Intervention, did: str, *, by: str, why: str, now_ns: int) -> InterventionLine:
    return InterventionLine(
        time=rfc3339(now_ns) or str(now_ns),
        by=by,
        tag=one.tag,
        did=did,
        value=one.value,
        why=why,
        until=None if one.until_ns is None else moment(one.until_ns),
    )
