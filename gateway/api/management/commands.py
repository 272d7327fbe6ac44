"""Setting a tag by hand: judged, written down under the person's name, carried out, answered."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Annotated, Any, Final

import msgspec

from gateway.api.request import (
    APPLICATION,
    PROBLEM,
    Answer,
    Listener,
    ProblemDetails,
    Refused,
    Request,
    answer,
)
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.command import AgeProof, Arrival, CommandResult, Outcome, Policy, RefusalCause
from gateway.core.role import Role
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.image import Image
from gateway.pipeline.translate.command import ParsedCommand, Refusal, parse_command
from gateway.pipeline.views.source import plain_value

WAIT_S: Final = 20.0  # for a command to end: after it the answer says how far it is
_CODES: Final = {
    Outcome.ACCEPTED: 202,  # it goes on
    Outcome.SENT: 200,
    Outcome.VERIFIED: 200,
    Outcome.REJECTED: 409,
    Outcome.EXPIRED: 409,
    Outcome.UNKNOWN: 504,
}
_LIVE: Final = Arrival(expiry_ns=0)
_TIMED: Final = Policy(age_proof=AgeProof.LIVE_DELIVERY)  # who gives it waits for the answer


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    """What a tag is to be set to. With an id, the same request again is not carried out twice."""

    value: Any
    id: str | None = None
    within_s: Annotated[float, msgspec.Meta(gt=0, le=86_400)] | None = None  # not carried out later than that
    was: Any = msgspec.UNSET  # what it showed when somebody decided: refused where it is another value by now


class CommandView(msgspec.Struct, frozen=True, kw_only=True):
    """What became of it."""

    id: str
    outcome: str  # accepted, sent, verified, rejected, expired, unknown
    reason: str = ""
    value: Any = None  # that was read back


class PreviewQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The value that a command would have."""

    value: str  # as JSON, such as 12.34


class CommandPreview(msgspec.Struct, frozen=True, kw_only=True):
    """The value that a command would write."""

    value: Any  # rounded to the device's step; null if that is not known in advance, or the value is invalid


class CommandRefused(ProblemDetails, frozen=True, kw_only=True, omit_defaults=True):
    """A command that was not carried out, or of which nobody knows: also with what `CommandView` has."""

    outcome: str  # rejected, expired or unknown
    reason: str
    id: str = ""


class ManualCommands:
    """Commands of people, each under the name of whoever gave it."""

    def __init__(self, commands: CommandDispatcher, image: Callable[[], Image], *, clock: Clock) -> None:
        self._commands: Final = commands
        self._clock: Final = clock
        self._image: Final = image
        self._written: Final[dict[str, tuple[int, Any]]] = {}  # by tag: when verified, and as what
        self._under_way: Final[dict[tuple[str, str], CommandResult]] = {}  # by issuer and id

    def routes(self) -> tuple[Route, ...]:
        """Of commands."""
        return (
            Route(
                method="POST",
                path="/commands/{device}/{tag}",
                role=Role.VIEWER,
                served=Listener.API | Listener.APPLICATION,
                handle=self._set,
                summary="Set a tag. 202: it is still under way.",
                body=Setting,
                gives=CommandView,
                refuses_with=CommandRefused,
            ),
            Route(
                method="GET",
                path="/commands/{device}/{tag}/preview",
                role=Role.VIEWER,
                handle=self._preview,
                summary="The value that a command would write after rounding. Nothing is sent to the device.",
                query=PreviewQuery,
                gives=CommandPreview,
            ),
            Route(
                method="GET",
                path="/commands/{id}",
                role=Role.VIEWER,
                served=Listener.API | Listener.APPLICATION,
                handle=self._show,
                summary="What has become of a command of one's own by now.",
                gives=CommandView,
            ),
        )

    async def _set(self, request: Request) -> Answer:
        device, tag = request.variables["device"], request.variables["tag"]
        point = self._image().point(device, tag)
        if point is None:
            raise Refused(404, f"there is no tag {device}/{tag}")
        asked = request.json(Setting)
        self._compare(device, tag, asked.was)
        payload = {"v": asked.value} if asked.id is None else {"v": asked.value, "id": asked.id}
        said = parse_command(point, msgspec.json.encode(payload))
        if asked.within_s is not None and isinstance(said, ParsedCommand):
            ttl_ns, now_ns = round(asked.within_s * 1e9), self._clock.wall_ns()
            said = msgspec.structs.replace(said, ttl_ns=ttl_ns, issued_ns=now_ns)
        issuer, newest = request.caller.issuer, list[CommandResult]()
        role = None if request.caller.kind == APPLICATION else request.caller.role  # judged by its own rights

        def go_on(result: CommandResult) -> None:
            newest[:] = [result]
            self._under_way[issuer, result.id] = result

        work = asyncio.ensure_future(
            self._commands.execute(
                said, issuer=issuer, arrival=_LIVE, policy=_TIMED, on_progress=go_on, role=role
            )
        )
        work.add_done_callback(lambda _: [self._under_way.pop((issuer, one.id), None) for one in newest])
        done, _ = await asyncio.wait([work], timeout=WAIT_S)
        if not done and not newest:
            raise Refused(504, f"nothing became of it within {WAIT_S:g} s; the audit has what follows")
        result = work.result() if done else newest[0]
        if result.cause is RefusalCause.ROLE:
            raise Refused(403, result.reason)
        if result.outcome is Outcome.VERIFIED:
            self._written[point.name] = self._clock.monotonic_ns(), plain_value(result.value)
        code = _CODES[result.outcome]
        if code < 400:
            return answer(_view(result), code)
        is_of_value = result.cause is RefusalCause.VALUE or isinstance(said, Refusal)
        return _refused(result, code, value=asked.value if is_of_value else msgspec.UNSET)

    async def _preview(self, request: Request) -> Answer:
        device, tag = request.variables["device"], request.variables["tag"]
        point = self._image().point(device, tag)
        if point is None:
            raise Refused(404, f"there is no tag {device}/{tag}")
        parsed = parse_command(point, b'{"v":%b}' % request.fields(PreviewQuery).value.encode())
        written = (
            None if isinstance(parsed, Refusal) else self._commands.written_value(device, tag, parsed.value)
        )
        return answer(CommandPreview(value=plain_value(written)))

    async def _show(self, request: Request) -> Answer:
        identity, issuer = request.variables["id"], request.caller.issuer
        found = self._under_way.get((issuer, identity)) or self._commands.known(identity, issuer=issuer)
        if found is None:
            raise Refused(404, "no command of yours has this id")
        return answer(_view(found))

    def _compare(self, device: str, tag: str, was: Any) -> None:
        """Two people at once: the second one has not seen what the first one did."""
        reading = self._image().find(device, tag)
        if was is msgspec.UNSET or reading is None:
            return
        now = plain_value(reading.value)
        written = self._written.get(f"{device}/{tag}")
        if written is not None and written[0] > reading.monotonic_ns:  # it has not been read since
            now = written[1]
        if not _is_same(was, now):
            raise Refused(
                409,
                f"{device}/{tag} has changed meanwhile: it is {now} now, and was {was}",
                field="was",
                found=str(now),
                expected=str(was),
            )


def _refused(result: CommandResult, code: int, *, value: Any) -> Answer:
    """`value`: that with which something is wrong."""
    if value is not msgspec.UNSET:
        code = 400
    elif result.cause in {RefusalCause.CROWDED, RefusalCause.STORAGE}:
        code = 503
    refused = Refused(code, result.reason or f"the command is {result.outcome.value}")
    problem = msgspec.structs.asdict(refused.problem)
    if value is not msgspec.UNSET:
        problem |= {"field": "value", "found": str(value)[:200]}
    body = CommandRefused(**problem, id=result.id, outcome=result.outcome.value, reason=result.reason)
    return Answer(refused.problem.status, msgspec.json.encode(body), PROBLEM, refused.headers)


def _is_same(was: Any, now: Any) -> bool:
    """Also where a page has fewer digits of it."""
    if isinstance(was, int | float) and isinstance(now, int | float):
        return math.isclose(was, now, rel_tol=1e-6, abs_tol=1e-9)
    return bool(was == now)


def _view(result: CommandResult) -> CommandView:
    return CommandView(
        id=result.id, outcome=result.outcome.value, reason=result.reason, value=plain_value(result.value)
    )
