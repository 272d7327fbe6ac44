"""Reads objects from one agent, and adapts the requests to what the agent can handle.

One rule covers error statuses, timeouts and malformed responses: if a request fails although the agent is
alive, its objects are read singly. Those that fail alone are left out of later requests. If none does, the
request was too large. The error index is not used, because agents set it unreliably.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from drivers.snmp.link_plan import UPTIME
from drivers.snmp.models import SnmpLink
from drivers.snmp.session import Session
from drivers.snmp.wire.pdu import GET, Bindings, encode_body
from drivers.snmp.wire.syntax import Cause, Failure, Raw
from gateway.core.clock import Clock
from gateway.core.encoding.ber import NULL, encode_oid
from gateway.core.errors import LinkError
from gateway.kit.line_queue import LineQueue

_log = logging.getLogger("gateway.link")
_ABSENT_RETRY_NS: Final = 30 * 10**9  # for an object that fails whole requests with noSuchName
_SIZE_RETRY_NS: Final = 3600 * 10**9  # lost datagrams can look like a size limit
_SILENT_PAUSE: Final = 10  # the time between two attempts at unresponsive objects, in timeouts
_TIMEOUTS_MAX: Final = 2  # single objects that one `read` waits for in vain
_SILENT: Final = Failure(
    Cause.TIMEOUT,
    "the agent responds, but not to the request for this object: raise `timeout`, or remove the tag",
)
_POSTPONED: Final = Failure(Cause.TIMEOUT, "not read yet, because the requests for other objects time out")
_MISMATCH: Final = Failure(Cause.ERROR, "the agent's response does not contain the requested object")

OnResult: TypeAlias = Callable[[Sequence[str], Sequence[Raw | Failure], Sequence[int]], None]
"""Receives the OIDs, values and BER tags of one response."""


class Object(NamedTuple):
    """An object as the agent returned it."""

    oid: str
    value: Raw | Failure
    syntax: int


class Get:
    """A Get request, encoded once."""

    def __init__(self, oids: Iterable[str]) -> None:
        self.oids: Final = tuple(dict.fromkeys(oids))
        self.names: Final = [encode_oid(oid) for oid in self.oids]
        self.body: Final = encode_body(self.names)
        self.outages = 0  # consecutive reads that found the agent dead
        self._part: Get | None = None

    def part(self, oids: Sequence[str]) -> Get:
        """Return the request for some of the objects. The last one is cached."""
        if len(oids) == len(self.oids):
            return self
        if self._part is None or self._part.oids != tuple(oids):
            self._part = Get(oids)
        return self._part


class Client:
    """Reads one agent, one request at a time. Methods raise `LinkError` only if the whole agent fails."""

    def __init__(
        self, model: SnmpLink, secrets: Mapping[str, str], clock: Clock, line: LineQueue | None = None
    ) -> None:
        """`line` is the queue of another client of the same agent."""
        self.model: Final = model
        self.session: Final = Session(model, secrets, clock)
        self.line: Final = line or LineQueue("agent", clock)
        self.size = model.max_objects  # objects in one request
        self._clock: Final = clock
        self._size_until_ns = 0
        self._failing: Final[dict[str, tuple[Failure, int]]] = {}  # with the time of the next attempt
        self._silent: Final[dict[str, None]] = {}  # in the order of their next attempts
        self._silent_retry_ns = 0
        self._witness = Get([UPTIME])  # shows whether the agent is alive
        self._outages, self._error = 0, LinkError()

    def close(self) -> None:
        """Close the socket."""
        self.session.close()

    async def get(self, oids: Sequence[str]) -> dict[str, Object]:
        """Read objects. Without any, only check that the agent responds."""
        objects: dict[str, Object] = {}

        def collect(oids: Sequence[str], values: Sequence[Raw | Failure], syntaxes: Sequence[int]) -> None:
            objects.update(zip(oids, map(Object, oids, values, syntaxes), strict=True))

        await self.read(Get(oids), collect)
        return objects

    async def read(self, get: Get, on_result: OnResult) -> None:
        """Pass each object's result to `on_result` once, as soon as it is known.

        The line is held throughout, so that waiting devices benefit from what a failure reveals.
        """
        outages = self._outages
        async with self.line:
            if outages != self._outages:  # otherwise 48 ports of a dead switch would time out one by one
                raise type(self._error)(*self._error.args)
            try:
                await self._read(get, on_result)
            except LinkError as error:
                self._outages, self._error = outages + 1, error
                get.outages += 1
                self.close()
                raise
        get.outages = 0

    async def _read(self, get: Get, on_result: OnResult) -> None:
        if self._size_until_ns and self._clock.monotonic_ns() >= self._size_until_ns:
            self.size, self._size_until_ns = self.model.max_objects, 0
        if self._silent:
            await self._retry_silent()
        pending, singles, known = self._sort(get)
        if not pending and not singles:
            await self._require_alive(get, retries=self.model.retries)
        while pending:
            part, pending = get.part(pending[: self.size]), pending[self.size :]
            result = await self._send(part, self.model.retries)
            if isinstance(result, Bindings):
                on_result(part.oids, result.values, result.syntaxes)
                continue
            if result.cause is Cause.TIMEOUT:
                await self._require_alive(get)
            if len(part.oids) == 1:
                self._record(part.oids[0], result, on_result)
            elif await self._read_singly(get, part.oids, on_result):
                await self._find_size(get, part.oids)
        if singles:
            await self._read_singly(get, singles, on_result)
        if known:  # last, because a result implies that the agent is alive
            on_result(list(known), list(known.values()), [NULL] * len(known))

    def _sort(self, get: Get) -> tuple[Sequence[str], list[str], dict[str, Failure]]:
        """Return the objects to read together, those to read singly, and the remembered failures."""
        if not self._failing and not self._silent:
            return get.oids, [], {}
        together, singles, known, now_ns = [], [], {}, self._clock.monotonic_ns()
        for oid in get.oids:
            if oid in self._silent:
                known[oid] = _SILENT
            elif oid not in self._failing:
                together.append(oid)
            elif now_ns < self._failing[oid][1]:
                known[oid] = self._failing[oid][0]
            else:
                singles.append(oid)
        return together, singles, known

    async def _read_singly(self, get: Get, oids: Sequence[str], on_result: OnResult) -> bool:
        """Request each object alone, and return whether all requests succeeded."""
        timeouts = successes = 0
        for oid in oids:
            result = await self._send(Get([oid]), 0) if timeouts < _TIMEOUTS_MAX else _POSTPONED
            if isinstance(result, Bindings):
                successes += 1
                self._failing.pop(oid, None)
                on_result([oid], result.values, result.syntaxes)
                continue
            if result.cause is Cause.TIMEOUT and result is not _POSTPONED:
                timeouts += 1
                await self._require_alive(get, retries=self.model.retries)
            self._record(oid, result, on_result)
        return successes == len(oids)

    def _record(self, oid: str, failure: Failure, on_result: OnResult) -> None:
        if failure.cause is Cause.TIMEOUT and failure is not _POSTPONED:
            self._failing.pop(oid, None)
            self._silent[oid], failure = None, _SILENT
        else:
            delay_ns = _ABSENT_RETRY_NS if failure.cause is Cause.ABSENT else 0
            self._failing[oid] = failure, self._clock.monotonic_ns() + delay_ns
        on_result([oid], [failure], [NULL])

    async def _find_size(self, get: Get, oids: Sequence[str]) -> None:
        """Double the number of objects until a request fails, which costs only one request's timeouts."""
        size = 1
        while size < len(oids):
            result = await self._send(Get(oids[: 2 * size]), self.model.retries)
            if isinstance(result, Failure):
                if result.cause is Cause.TIMEOUT:
                    await self._require_alive(get)
                self.size, self._size_until_ns = size, self._clock.monotonic_ns() + _SIZE_RETRY_NS
                fields = {"address": self.model.peer(), "max_objects": size}
                _log.info("larger SNMP requests fail: using smaller ones for an hour", extra=fields)
                return
            size *= 2

    async def _retry_silent(self) -> None:
        """Try the unresponsive objects in turn until one times out, if the pause has passed."""
        while self._silent and self._clock.monotonic_ns() >= self._silent_retry_ns:
            oid = next(iter(self._silent))
            result = await self._send(Get([oid]), 0)
            del self._silent[oid]
            if isinstance(result, Failure) and result.cause is Cause.TIMEOUT:
                self._silent[oid] = None
                self._silent_retry_ns = self._clock.monotonic_ns() + _SILENT_PAUSE * self.model.timeout_ns

    async def _require_alive(self, get: Get, *, retries: int = 0) -> None:
        """Raise `LinkError` unless the agent responds to a request for one object, even with an error.

        An agent may ignore that very object, so every second attempt uses another one of `get`.
        """
        attempt, is_other = divmod(get.outages, 2)
        witness = Get([get.oids[attempt % len(get.oids)]]) if is_other and get.oids else self._witness
        result = await self._send(witness, retries)
        if isinstance(result, Failure) and result.cause is Cause.TIMEOUT:
            raise LinkError(result.message)
        self._witness, get.outages = witness, 0

    async def _send(self, get: Get, retries: int) -> Bindings | Failure:
        result = await self.session.request(GET, get.body, retries=retries)
        return _MISMATCH if isinstance(result, Bindings) and result.names != get.names else result
