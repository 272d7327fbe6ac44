"""Authentication and authorisation of application calls, without I/O. Each token is verified only once."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import Any, Final

import grpc

from gateway.cluster.storage.applications.access_notes import AccessNotes
from gateway.cluster.storage.applications.directory import ApplicationState, Directory
from gateway.cluster.storage.applications.quotas import COMMIT, Quotas
from gateway.cluster.storage.applications.rate_limited_log import RateLimitedLog
from gateway.cluster.storage.applications.rights import READ, READ_TAGS, NarrowedRights, Rights
from gateway.cluster.storage.applications.rules import CHANGING, RULES
from gateway.cluster.storage.applications.scopes import InvalidScopeError, rights_of
from gateway.cluster.storage.applications.tokens import InvalidTokenError, check
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import (
    REASON_CHANGED,
    REASON_DENIED,
    REASON_FULL,
    REASON_NOT_FOUND,
    Reason,
)
from gateway.cluster.storage.rpc.calls import ProvisionalRejectionError, as_failure
from gateway.core.clock import Clock

_log = logging.getLogger("gateway.storage")

TOKENS_MAX: Final = 10_000  # size of the cache of verified tokens
_UPLOAD: Final = "edgegateway.v1.ObjectService/PutChunks"  # its bytes are counted from its receipts
INVALID_TOKEN: Final = "invalid or expired token: request a new one"  # noqa: S105 - a message


class Caller:
    """An application authenticated by a verified token. Changes to its rights take effect immediately."""

    __slots__ = ("application_state", "ends_ms", "generation", "name", "narrowed")

    def __init__(
        self, application: ApplicationState, *, generation: int, ends_ms: int, scope: str | None = None
    ) -> None:
        self.application_state: Final = application
        self.name: Final = application.record.id
        self.generation: Final = generation
        self.ends_ms: Final = ends_ms
        self.narrowed: Final = (
            None if scope is None else NarrowedRights(rights_of(scope), lambda: application.rights)
        )

    @property
    def rights(self) -> Rights:
        """The application's current rights, as far as the token's scope includes them."""
        return self.narrowed or self.application_state.rights

    @property
    def quota_bytes(self) -> int:
        """The number of bytes that the application may store; 0 means no limit."""
        return self.application_state.record.limits.stored_bytes_max

    def may_read(self, key: str) -> bool:
        """Return whether lists, queries and watches may include `key`."""
        return self.rights.may(READ, key)

    def may_read_tag(self, tag: str) -> bool:
        """Return whether lists and subscriptions may include `tag`, given as DEVICE/TAG."""
        return self.rights.may(READ_TAGS, tag)


class ApplicationAuthoriser:
    """Authorises calls using the application directory. Implements
    `gateway.cluster.storage.rpc.calls.CallAuthoriser`.
    """

    def __init__(
        self,
        directory: Directory,
        clock: Clock,
        *,
        audience: str,
        quotas: Quotas | None = None,
        notes: AccessNotes | None = None,
    ) -> None:
        """Initialise the authoriser. `audience` is the audience that tokens must have."""
        self._notes: Final = notes or AccessNotes(clock)
        self._quotas: Final = quotas
        self._directory: Final = directory
        self._clock: Final = clock
        self._audience: Final = audience
        self._callers: Final[dict[str, Caller]] = {}  # by token
        self._rejection_log: Final = RateLimitedLog(_log, "token rejected", clock)
        self._denial_log: Final = RateLimitedLog(_log, "application call denied", clock)

    def authenticate(self, context: Any) -> Caller:
        """Return the caller whose token the call carries. Raises `Failure` without a valid token."""
        token, now_ms = _find_token(context), self._clock.wall_ns() // 1_000_000
        if token is None:
            raise _not_authenticated("found no token, expected `authorization: Bearer TOKEN` in the metadata")
        caller = self._callers.get(token)
        if caller is None:
            caller = self._remember(token, self.caller(token, now_ms, context.peer()))
        elif not _is_valid(caller, now_ms):
            del self._callers[token]
            raise _not_authenticated(INVALID_TOKEN)
        caller.application_state.used_ms = now_ms
        return caller

    def admit(self, method: str, request: Any, context: Any) -> Caller:
        """Authenticate and authorise a call, and return the caller. Raise `Failure` if it is not allowed."""
        caller = self.authenticate(context)
        application = caller.application_state
        application.calls += 1
        if application.rates.is_limited:
            self._check_rate_limit(application, request)
        self._check_rights(method, request, caller, context)
        # the object service checks this, as it can recognise a retry
        if self._quotas is not None and method != COMMIT:
            self._check_quota(self._quotas, method, request, caller)
        return caller

    def authorise(self, method: str, request: Any, application: Caller, context: Any) -> None:
        """Check the rights and quotas for a further request, as `CallAuthoriser.authorise` specifies."""
        self._check_rights(method, request, application, context)
        if self._quotas is not None:
            self._check_quota(self._quotas, method, request, application)

    def _check_quota(self, quotas: Quotas, method: str, request: Any, caller: Caller) -> None:
        try:
            quotas.check(caller.application_state, method, request)
        except Failure as rejection:
            raise ProvisionalRejectionError(
                rejection, partial(self._recheck, quotas, method, request, caller)
            ) from None

    async def _recheck(self, quotas: Quotas, method: str, request: Any, caller: Caller) -> Caller:
        await quotas.recount(caller.application_state)
        self._check_rights(method, request, caller)  # its rights may have changed in the meantime
        quotas.check(caller.application_state, method, request)
        return caller

    def readmit(self, method: str, request: Any, application: Caller, response: Any) -> float:
        """As `CallAuthoriser.readmit`.

        An application revoked during a read gets no response, not even an empty one.
        """
        state = application.application_state
        if method not in CHANGING:
            if not _is_valid(application, self._clock.wall_ns() // 1_000_000):
                raise _not_authenticated(INVALID_TOKEN)
            self._check_rights(method, request, application)
        if not state.rates.is_limited:
            return 0.0
        receipt = response.receipt.size if method == _UPLOAD else 0
        state.rates.bytes.spend(response.ByteSize() + receipt)
        return state.rates.bytes.wait_s(self._clock.monotonic_ns())

    def record(
        self, application: Caller | None, context: Any, error: BaseException | None, seconds: float | None
    ) -> None:
        """As `CallAuthoriser.record`. Rejected calls are not timed: they would hide slow responses."""
        if application is not None and seconds is not None:
            application.application_state.activity.add_duration(seconds)
        if error is not None and (reason := _error_reason(error)):
            caller = application or self._callers.get(_find_token(context) or "")
            if caller is not None:
                caller.application_state.activity.errors[reason] += 1

    def caller(self, token: str, now_ms: int, peer: str) -> Caller:
        """Verify `token` and return its caller.

        Raise `Failure` if it is invalid; the reason is only logged.
        """
        self._directory.check_loaded()
        name = ""
        try:
            claims = check(
                token,
                audience=self._audience,
                key_of=lambda id_: self._directory.key(id_, now_ms),
                now_s=now_ms / 1000,
            )
            name = claims.sub
            application = self._directory.find(name)
            if application is None:
                raise InvalidTokenError("unknown application")
            caller = Caller(
                application, generation=claims.gen, ends_ms=int(claims.exp * 1000), scope=claims.scope
            )
            if not _is_valid(caller, now_ms):
                raise InvalidTokenError("application was revoked")
        except (InvalidTokenError, InvalidScopeError) as error:
            self._rejection_log.log(str(error), peer=peer)
            self._notes.add("use-token", name, peer, why_not=str(error))
            raise _not_authenticated(INVALID_TOKEN) from None
        return caller

    def _check_rights(self, method: str, request: Any, caller: Caller, context: Any = None) -> None:
        """Raise `Failure` if the application lacks a right for the request.

        `context` is given at the start of a call.
        """
        rule, application = RULES.get(method), caller.application_state
        denied_action = f"call {method}" if rule is None else rule(request, caller.rights)
        if denied_action:
            if rule is not None and caller.narrowed and not rule(request, application.rights):
                denied_action = f"{denied_action:.250} with the scope of this token"
            name = application.record.id
            application.denied += 1
            self._denial_log.log(
                f"{name} is not authorised for {method}", application=name, lacking=denied_action[:300]
            )
            peer, target = "" if context is None else context.peer(), method.rpartition(".")[2]
            self._notes.add("call", name, peer, whom=target, why_not=f"may not {denied_action:.300}")
            raise Failure(REASON_DENIED, f"{name} may not {denied_action:.300}")

    def _remember(self, token: str, caller: Caller) -> Caller:
        if len(self._callers) >= TOKENS_MAX:
            del self._callers[next(iter(self._callers))]
        self._callers[token] = caller
        return caller

    def _check_rate_limit(self, application: ApplicationState, request: Any) -> None:
        rates, limits = application.rates, application.record.limits
        now_ns = self._clock.monotonic_ns()
        wait_s = max(rates.calls.wait_s(now_ns), rates.bytes.wait_s(now_ns))
        if wait_s:
            calls, size = limits.calls_per_s or "any", limits.bytes_per_s or "any"
            raise Failure(
                REASON_FULL,
                f"{application.record.id} exceeded its rate limit: try again in {wait_s:.1f} s",
                expected=f"{calls} calls and {size} bytes a second",
            )
        rates.calls.spend(1)
        if request is not None:
            rates.bytes.spend(request.ByteSize())


def _is_valid(caller: Caller, now_ms: int) -> bool:
    return now_ms < caller.ends_ms and caller.application_state.accepts_generation(caller.generation, now_ms)


def _error_reason(error: BaseException) -> str:
    """Return the reason under which an error is counted, or an empty string for an ordinary result."""
    if isinstance(error, asyncio.CancelledError):
        return "cancelled"
    if (failure := as_failure(error)) is None:
        return "internal"
    if (
        failure.reason in {REASON_NOT_FOUND, REASON_CHANGED}
        or failure.code is grpc.StatusCode.UNAUTHENTICATED
    ):
        return ""
    name: str = Reason.Name(failure.reason)
    return name.removeprefix("REASON_").lower()


def _find_token(context: Any) -> str | None:
    """Return the token from the call's `authorization: Bearer TOKEN` metadata (RFC 6750 §2.1), or None."""
    for name, text in context.invocation_metadata():
        if name == "authorization" and text[:7] in {"Bearer ", "bearer "}:
            return str(text[7:])
    return None


def _not_authenticated(text: str) -> Failure:
    return Failure(REASON_DENIED, text, code=grpc.StatusCode.UNAUTHENTICATED)
