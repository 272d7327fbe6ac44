"""Who calls, and may they do this? Answered from memory; a token is checked once."""

from __future__ import annotations

import logging
from functools import partial
from typing import Any, Final

import grpc

from gateway.cluster.storage.applications.access_notes import AccessNotes
from gateway.cluster.storage.applications.directory import Directory, KnownApplication
from gateway.cluster.storage.applications.quotas import COMMIT, Quotas
from gateway.cluster.storage.applications.rare_log import RareLog
from gateway.cluster.storage.applications.rights import READ, READ_TAGS, WRITE
from gateway.cluster.storage.applications.rules import CHANGING, RULES
from gateway.cluster.storage.applications.tokens import WrongToken, check
from gateway.cluster.storage.calls import ProvisionalRefusal
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_DENIED, REASON_FULL
from gateway.core.clock import Clock

_log = logging.getLogger("gateway.storage")

TOKENS_MAX: Final = 10_000  # that are remembered once they are checked
_UPLOAD: Final = "edgegateway.v1.ObjectService/PutChunks"  # what it takes is counted by its receipts
WRONG: Final = "the token does not hold: ask for a new one"


class Caller:
    """An application, as a checked token lets it in. What it may do follows its record at once."""

    __slots__ = ("ends_ms", "generation", "known", "name")

    def __init__(self, application: KnownApplication, *, generation: int, ends_ms: int) -> None:
        self.known: Final = application
        self.name: Final = application.record.id
        self.generation: Final = generation
        self.ends_ms: Final = ends_ms

    @property
    def quota_bytes(self) -> int:
        """How many bytes it may store; 0 is no limit."""
        return self.known.record.limits.stored_bytes_max

    def may_read(self, key: str) -> bool:
        """Whether lists, queries and watches show it this key."""
        return self.known.rights.may(READ, key)

    def may_write(self, key: str) -> bool:
        """Whether it may change or delete this key."""
        return self.known.rights.may(WRITE, key)

    def may_read_tag(self, tag: str) -> bool:
        """Whether lists and subscriptions show it this tag, DEVICE/TAG."""
        return self.known.rights.may(READ_TAGS, tag)


class ApplicationJudge:
    """Judges calls by the directory of applications. As `gateway.cluster.storage.calls.Judge`."""

    def __init__(
        self,
        directory: Directory,
        clock: Clock,
        *,
        audience: str,
        quotas: Quotas | None = None,
        notes: AccessNotes | None = None,
    ) -> None:
        """`audience`: for whom tokens must be."""
        self._notes: Final = notes or AccessNotes(clock)
        self._quotas: Final = quotas
        self._directory: Final = directory
        self._clock: Final = clock
        self._audience: Final = audience
        self._callers: Final[dict[str, Caller]] = {}  # by token
        self._refusals: Final = RareLog(_log, "a token is refused", clock)
        self._denials: Final = RareLog(_log, "an application is denied", clock)

    def authenticate(self, context: Any) -> Caller:
        """Return the caller whose token the call carries. Raises `Failure` without a valid token."""
        token, now_ms = _token_of(context), self._clock.wall_ns() // 1_000_000
        caller = self._callers.get(token)
        if caller is None:
            caller = self._remember(token, self.caller(token, now_ms, context.peer()))
        elif not _holds(caller, now_ms):
            del self._callers[token]
            raise _not_authenticated(WRONG)
        caller.known.used_ms = now_ms
        return caller

    def admit(self, method: str, request: Any, context: Any) -> Caller:
        """Identify the caller. Raises `Failure` if it is unknown or not authorized."""
        caller = self.authenticate(context)
        application = caller.known
        application.calls += 1
        if application.rates.is_limited:
            self._slow_down(application, request)
        self._judge(method, request, application, context)
        if self._quotas is not None and method != COMMIT:  # its service checks, as it can recognise a retry
            self._check_quota(self._quotas, method, request, caller)
        return caller

    def judge(self, method: str, request: Any, application: Caller, context: Any) -> None:
        """As `Judge.judge`: rights and quotas."""
        self._judge(method, request, application.known, context)
        if self._quotas is not None:
            self._check_quota(self._quotas, method, request, application)

    def _check_quota(self, quotas: Quotas, method: str, request: Any, caller: Caller) -> None:
        try:
            quotas.check(caller.known, method, request)
        except Failure as refusal:
            raise ProvisionalRefusal(
                refusal, partial(self._recheck, quotas, method, request, caller)
            ) from None

    async def _recheck(self, quotas: Quotas, method: str, request: Any, caller: Caller) -> Caller:
        await quotas.recount(caller.known)
        self._judge(method, request, caller.known)  # its rights may have changed in the meantime
        quotas.check(caller.known, method, request)
        return caller

    def readmit(self, method: str, request: Any, application: Caller, answer: Any) -> float:
        """As `Judge.readmit`. Who was revoked during a read gets no answer, also no empty one."""
        known = application.known
        if method not in CHANGING:
            if not _holds(application, self._clock.wall_ns() // 1_000_000):
                raise _not_authenticated(WRONG)
            self._judge(method, request, known)
        if not known.rates.is_limited:
            return 0.0
        receipt = answer.receipt.size if method == _UPLOAD else 0
        known.rates.bytes.spend(answer.ByteSize() + receipt)
        return known.rates.bytes.wait_s(self._clock.monotonic_ns())

    def caller(self, token: str, now_ms: int, peer: str) -> Caller:
        """Whom a token lets in. Raises `Failure`; why not is in the log alone."""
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
                raise WrongToken("its application is not known")
            caller = Caller(application, generation=claims.gen, ends_ms=int(claims.exp * 1000))
            if not _holds(caller, now_ms):
                raise WrongToken("its application was revoked")
        except WrongToken as wrong:
            self._refusals.tell(str(wrong), peer=peer)
            self._notes.add("use-token", name, peer, why_not=str(wrong))
            raise _not_authenticated(WRONG) from None
        return caller

    def _judge(self, method: str, request: Any, application: KnownApplication, context: Any = None) -> None:
        """`context`: at the beginning of a call."""
        rule = RULES.get(method)
        lacking = f"call {method}" if rule is None else rule(request, application.rights)
        if lacking:
            name = application.record.id
            application.denied += 1
            self._denials.tell(f"{name} has no right for {method}", application=name, lacking=lacking[:300])
            peer, whom = "" if context is None else context.peer(), method.rpartition(".")[2]
            self._notes.add("call", name, peer, whom=whom, why_not=f"may not {lacking:.300}")
            raise Failure(REASON_DENIED, f"{name} may not {lacking:.300}")

    def _remember(self, token: str, caller: Caller) -> Caller:
        if len(self._callers) >= TOKENS_MAX:
            del self._callers[next(iter(self._callers))]
        self._callers[token] = caller
        return caller

    def _slow_down(self, application: KnownApplication, request: Any) -> None:
        rates, limits = application.rates, application.record.limits
        now_ns = self._clock.monotonic_ns()
        wait_s = max(rates.calls.wait_s(now_ns), rates.bytes.wait_s(now_ns))
        if wait_s:
            calls, size = limits.calls_per_s or "any", limits.bytes_per_s or "any"
            raise Failure(
                REASON_FULL,
                f"{application.record.id} is too fast: try again in {wait_s:.1f} s",
                expected=f"{calls} calls and {size} bytes a second",
            )
        rates.calls.spend(1)
        if request is not None:
            rates.bytes.spend(request.ByteSize())


def _holds(caller: Caller, now_ms: int) -> bool:
    return now_ms < caller.ends_ms and caller.known.holds(caller.generation, now_ms)


def _token_of(context: Any) -> str:
    """Of `authorization: Bearer TOKEN` (RFC 6750 §2.1)."""
    for name, text in context.invocation_metadata():
        if name == "authorization" and text[:7] in {"Bearer ", "bearer "}:
            return str(text[7:])
    raise _not_authenticated("found no token, expected `authorization: Bearer TOKEN` in the metadata")


def _not_authenticated(text: str) -> Failure:
    return Failure(REASON_DENIED, text, code=grpc.StatusCode.UNAUTHENTICATED)
