"""Manual tag writes: each is authorised, audited under the user's name, executed, and its result returned."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from typing import Annotated, Any, ClassVar, Final

import msgspec

from gateway.api.request import (
    APPLICATION,
    PROBLEM,
    ApiError,
    Listener,
    ProblemDetails,
    Request,
    Response,
    json_response,
)
from gateway.api.route import Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.core.clock import Clock
from gateway.core.command import AgeProof, Arrival, CommandResult, Policy, RejectionCause
from gateway.core.role import Role
from gateway.core.values.written_values import WrittenValues
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.translate.command_value import InvalidPayloadError
from gateway.pipeline.translate.commands.command import (
    STATUS_CODES,
    ParsedCommand,
    RejectedCommand,
    parse_command,
)
from gateway.pipeline.translate.commands.command_fields import issued_ns
from gateway.pipeline.views.source import to_json_value

# time to wait for a command's result; after it, the response reports the progress so far
RESULT_TIMEOUT_S: Final = 20.0
_LIVE: Final = Arrival(expiry_ns=0)
# the sender waits for the response, so the command is live
# The client library sends `within_s` even if its caller sets no limit.
_LIVE_POLICY: Final = Policy(age_proof=AgeProof.LIVE_DELIVERY, is_ttl_explicit=False)
_TTL_POLICY: Final = Policy(age_proof=AgeProof.LIVE_DELIVERY)
_READ_BACK_WAIT_S: Final = 2.0  # longest wait for the previous write to show, before `was` is compared


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    """A command for a tag. With an id, a repeated request is not executed twice.

    `v`, `op`, `duration`, `t` and `ttl` are the keys of every command. `value`, `pulse` and `duration_s` are
    other names for the first three.
    """

    synonyms: ClassVar = (("v", "value"), ("op", "pulse"), ("duration", "duration_s"))
    telltale_values: ClassVar = (("op", "pulse"),)

    v: Any = msgspec.UNSET
    op: str | None = None  # set, pulse, raise or lower
    duration: float | None = None  # of the pulse, in seconds
    # when the command was issued, in ms since 1970; anything else is ignored unless there is a `ttl`
    t: Any = None
    ttl: float | None = None  # how long it is valid, in seconds from `t`, or else from the request
    value: Any = msgspec.UNSET  # for a step position, "raise" or "lower"
    pulse: bool = False  # the output takes the value only for a time
    # duration of the pulse; default: as configured
    duration_s: float | None = None
    id: str | None = None
    # the command expires after this time
    within_s: Annotated[float, msgspec.Meta(gt=0, le=86_400)] | None = None
    # the value that the user saw; the command is rejected if the tag's value has changed since
    was: Any = msgspec.UNSET

    def fields(self) -> dict[str, Any]:
        """Return the keys of a command on any other route. Raises `ApiError` if two of them conflict."""
        keys = {"op": self.op, "duration": self.duration, "id": self.id, "t": self.t, "ttl": self.ttl}
        fields = {key: value for key, value in keys.items() if value is not None}
        try:
            issued_ns(fields)
        except InvalidPayloadError as error:  # released programs may send a timestamp of their own
            if self.ttl is not None:
                raise ApiError(400, f"t: {error}", field="t") from None
            del fields["t"]
        if self.v is not msgspec.UNSET:
            fields["v"] = self.v
        for key, name, value in (
            ("v", "value", self.value),
            ("op", "pulse", "pulse" if self.pulse else msgspec.UNSET),
            ("duration", "duration_s", msgspec.UNSET if self.duration_s is None else self.duration_s),
        ):
            if value is not msgspec.UNSET and fields.setdefault(key, value) != value:
                raise ApiError(400, f"{name}: found {name} and {key} that differ, expected only one of them")
        if "v" not in fields and "op" not in fields:
            raise ApiError(400, "value: found nothing, expected a value")
        return fields


class CommandView(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a command."""

    id: str
    outcome: str  # accepted, sent, verified, rejected, expired, unknown
    reason: str = ""
    value: Any = None  # the value that was read back


class PreviewQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The value of the command to preview."""

    value: str  # as JSON, such as 12.34


class CommandPreview(msgspec.Struct, frozen=True, kw_only=True):
    """The value that a command would write."""

    value: Any  # rounded to the device's step; null if that is not known in advance, or the value is invalid


class CommandRefused(ProblemDetails, frozen=True, kw_only=True, omit_defaults=True):
    """The error body for a command that was not executed or whose outcome is unknown, with fields as in
    `CommandView`.
    """

    outcome: str  # rejected, expired or unknown
    reason: str
    id: str = ""


class ManualCommands:
    """The routes for users' commands. Each command is audited under its issuer's name."""

    def __init__(
        self, commands: CommandDispatcher, image: Callable[[], Image], *, written: WrittenValues, clock: Clock
    ) -> None:
        self._commands: Final = commands
        self._clock: Final = clock
        self._image: Final = image
        self._written: Final = written
        # commands in progress, by issuer and id
        self._in_progress: Final[dict[tuple[str, str], CommandResult]] = {}

    def routes(self) -> tuple[Route, ...]:
        """Return the command routes."""
        return (
            Route(
                method="POST",
                path="/commands/{device}/{tag}",
                role=Role.VIEWER,
                served=Listener.API | Listener.APPLICATION,
                handle=self._set,
                summary="Write a tag. Returns 202 if the command is still in progress.",
                body=Setting,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=CommandView,
                refuses_with=CommandRefused,
            ),
            Route(
                method="GET",
                path="/commands/{device}/{tag}/preview",
                role=Role.VIEWER,
                handle=self._preview,
                summary="Preview the value that a command would write after rounding. Nothing is sent to "
                "the device.",
                query=PreviewQuery,
                gives=CommandPreview,
            ),
            Route(
                method="GET",
                path="/commands/{id}",
                role=Role.VIEWER,
                served=Listener.API | Listener.APPLICATION,
                handle=self._show,
                summary="Get the current result of one of your own commands.",
                gives=CommandView,
            ),
        )

    async def _set(self, request: Request) -> Response:
        device, tag = request.variables["device"], request.variables["tag"]
        point = self._image().point(device, tag)
        if point is None:
            raise ApiError(404, f"unknown tag {device}/{tag}")
        setting = request.json(Setting)
        payload, started_ns = setting.fields(), self._clock.monotonic_ns()
        await self._check_unchanged(device, tag, setting.was)
        command = parse_command(point, msgspec.json.encode(payload), kind=self._commands.kind_of(point))
        if isinstance(command, ParsedCommand):
            command = self._with_time_limit(command, setting, started_ns)
        policy = _LIVE_POLICY
        if setting.ttl is not None:  # a live request does not prove the age of a command with `t`
            policy = _TTL_POLICY if setting.t is None else Policy()
        issuer, newest = request.caller.issuer, list[CommandResult]()
        # applications are authorised by their own permissions
        role = None if request.caller.kind == APPLICATION else request.caller.role

        def on_progress(result: CommandResult) -> None:
            newest[:] = [result]
            self._in_progress[issuer, result.id] = result

        work = asyncio.ensure_future(
            self._commands.execute(
                command, issuer=issuer, arrival=_LIVE, policy=policy, on_progress=on_progress, role=role
            )
        )
        work.add_done_callback(
            lambda _: [self._in_progress.pop((issuer, progress.id), None) for progress in newest]
        )
        done, _ = await asyncio.wait([work], timeout=RESULT_TIMEOUT_S)
        if not done and not newest:
            raise ApiError(
                504,
                f"the command had no result within {RESULT_TIMEOUT_S:g} s; see the audit log for its outcome",
            )
        result = work.result() if done else newest[0]
        if result.cause is RejectionCause.ROLE:
            raise ApiError(403, result.reason)
        code = STATUS_CODES[result.outcome]
        if code < 400:
            return json_response(_view(result), code)
        is_value_error = result.cause is RejectionCause.VALUE or isinstance(command, RejectedCommand)
        return _error_response(result, code, value=payload.get("v") if is_value_error else msgspec.UNSET)

    def _with_time_limit(self, command: ParsedCommand, setting: Setting, started_ns: int) -> ParsedCommand:
        """Apply the shorter of `ttl` and `within_s`. They count from the request, unless `ttl` has a `t`."""
        within_ns = None if setting.within_s is None else round(setting.within_s * 1e9)
        limits_ns = [limit_ns for limit_ns in (command.ttl_ns, within_ns) if limit_ns is not None]
        if not limits_ns:
            return command
        if command.ttl_ns is not None and command.issued_ns is not None:
            return msgspec.structs.replace(command, ttl_ns=min(limits_ns))
        waited_ns = 0 if setting.was is msgspec.UNSET else self._clock.monotonic_ns() - started_ns
        ttl_ns = max(min(limits_ns) - waited_ns, 1)
        return msgspec.structs.replace(command, ttl_ns=ttl_ns, issued_ns=self._clock.wall_ns())

    async def _preview(self, request: Request) -> Response:
        device, tag = request.variables["device"], request.variables["tag"]
        point = self._image().point(device, tag)
        if point is None:
            raise ApiError(404, f"unknown tag {device}/{tag}")
        parsed = parse_command(
            point,
            b'{"v":%b}' % request.fields(PreviewQuery).value.encode(),
            kind=self._commands.kind_of(point),
        )
        written = (
            None
            if isinstance(parsed, RejectedCommand)
            else self._commands.written_value(device, tag, parsed.value)
        )
        return json_response(CommandPreview(value=to_json_value(written)))

    async def _show(self, request: Request) -> Response:
        identity, issuer = request.variables["id"], request.caller.issuer
        result = self._in_progress.get((issuer, identity)) or self._commands.result_of(
            identity, issuer=issuer
        )
        if result is None:
            raise ApiError(404, "none of your commands has this id")
        return json_response(_view(result))

    async def _check_unchanged(self, device: str, tag: str, was: Any) -> None:
        """Reject the command if the tag's value is no longer `was`, for example after a concurrent write by
        another user.
        """
        if was is not msgspec.UNSET:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_READ_BACK_WAIT_S):
                    while not await self._written.wait_shown(device, tag):
                        if not self._written.is_outdated(device, tag):
                            break
                        await asyncio.sleep(0.05)  # a later write replaced it, or the tag was not read yet
        reading = self._image().find(device, tag)
        if was is msgspec.UNSET or reading is None:
            return
        now = to_json_value(reading.value)
        if not _is_same(was, now):
            raise ApiError(
                409,
                f"{device}/{tag} has changed in the meantime: it is now {now}, and was {was}",
                field="was",
                found=str(now),
                expected=str(was),
            )


def _error_response(result: CommandResult, code: int, *, value: Any) -> Response:
    """Build the error response for a failed command.

    `value` is the invalid value, or UNSET if the value was not the cause.
    """
    if value is not msgspec.UNSET:
        code = 400
    elif result.cause in {RejectionCause.CROWDED, RejectionCause.STORAGE}:
        code = 503
    error = ApiError(code, result.reason or f"the command is {result.outcome.value}")
    problem = msgspec.structs.asdict(error.problem)
    if value is not msgspec.UNSET:
        problem |= {"field": "value", "found": str(value)[:200]}
    body = CommandRefused(**problem, id=result.id, outcome=result.outcome.value, reason=result.reason)
    return Response(error.problem.status, msgspec.json.encode(body), PROBLEM, error.headers)


def _is_same(was: Any, now: Any) -> bool:
    """Return whether two values are equal, allowing for numbers that a page shows with fewer digits."""
    if isinstance(was, int | float) and isinstance(now, int | float):
        return math.isclose(was, now, rel_tol=1e-6, abs_tol=1e-9)
    return bool(was == now)


def _view(result: CommandResult) -> CommandView:
    return CommandView(
        id=result.id, outcome=result.outcome.value, reason=result.reason, value=to_json_value(result.value)
    )
