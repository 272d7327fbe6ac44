"""Leases: keys that are deleted when the program that wrote them ends."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import time
from collections.abc import Callable
from typing import Final, Self, TypeAlias

import grpc

from edge_gateway.calls import Calls
from edge_gateway.errors import (
    Denied,
    EdgeGatewayError,
    Invalid,
    NotAuthenticated,
    NotFound,
    Unavailable,
    error_of,
)
from edge_gateway.gateways import Gateway
from edge_gateway.generated import storage_service_pb2 as schema

# fraction of the TTL, counted from when a renewal was sent: clocks run at different rates
VALID_FOR: Final = 0.9
RENEW_AFTER: Final = 0.25  # fraction of the TTL
RETRY_MIN_S: Final = 0.1
RETRY_MAX_S: Final = 2.0
ATTEMPT_MAX_S: Final = 10.0
TICK_S: Final = 1.0  # the event loop's timers stop during a suspend, so the clock is read this often
REVOKE_LOST_S: Final = 1.0
# Use a clock that counts suspended time: CLOCK_BOOTTIME on Linux, CLOCK_MONOTONIC on macOS, `time.monotonic`
# on Windows.
_CLOCK: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))

OnLost: TypeAlias = Callable[[NotFound], object]


def now_s() -> float:
    """Return a monotonic time that includes the time during which the machine was suspended."""
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


class AsyncLease:
    """A lease, used with `async with`. It is renewed until the block ends; then its keys are deleted.

    A loss is final once `check` or `on_lost` has reported it. Until then renewals continue past the deadline,
    because a successful one proves that the lease never expired.
    """

    def __init__(self, calls: Calls, seconds: float, on_lost: OnLost | None = None) -> None:
        self.id = 0
        """The lease id, for `write(…, lease=lease.id)`."""
        self._calls: Final = calls
        self._seconds: Final = seconds
        self._on_lost: Final = on_lost
        self._renewing: asyncio.Task[None] | None = None
        self._notifying: asyncio.Future[object] | None = None  # the loop holds tasks weakly
        self._lost = "has not been granted"
        self._sent_s = 0.0  # when the newest successful request was sent
        self._due_s = 0.0  # when the next attempt starts
        self._tries = 0  # attempts since the last success
        self._last_error = "no response"

    async def __aenter__(self) -> Self:
        began_s = time.monotonic()
        while not await self._grant(began_s):
            pass
        self._lost, self._tries = "", 0
        self._due_s = self._sent_s + RENEW_AFTER * self._seconds
        self._renewing = asyncio.create_task(self._keep_alive())
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._renewing is None:
            return
        self._renewing.cancel()
        self._renewing = None
        was_lost = self._is_lost()
        self._lost = self._lost or "was ended by this program"
        if self._calls.gateways.is_closed:
            return
        name, request = "StorageService/RevokeLeases", schema.RevokeLeasesRequest(leases=[self.id])
        if not was_lost:
            await self._calls.read(name, request)
            return
        with contextlib.suppress(Unavailable, Denied, TimeoutError):  # the lease then expires on its own
            async with asyncio.timeout(REVOKE_LOST_S):
                await self._calls.read(name, request)

    def check(self) -> None:
        """Raise `NotFound` if the lease has ended or may have expired. This does not contact a gateway."""
        if self._is_lost():
            raise self._error()

    async def _grant(self, began_s: float) -> bool:
        """Request the lease. Return False if it expired before the grant arrived."""
        request = schema.GrantLeaseRequest()
        request.ttl.FromMilliseconds(round(self._seconds * 1000))
        self._sent_s = now_s()
        self.id = (await self._calls.change("StorageService/GrantLease", request, began_s=began_s)).lease
        if now_s() - self._sent_s <= RENEW_AFTER * self._seconds:
            return True
        self._sent_s = now_s()
        renewal = schema.RenewLeasesRequest(leases=[self.id])
        return not (await self._calls.read("StorageService/RenewLeases", renewal, began_s=began_s)).ended

    @property
    def _deadline_s(self) -> float:
        return self._sent_s + VALID_FOR * self._seconds

    def _is_lost(self) -> bool:
        """Return whether the lease is lost. Once true, this stays true."""
        if not self._lost and self._calls.gateways.is_closed:
            self._lost = "is no longer renewed: the client is closed"
        if not self._lost and now_s() >= self._deadline_s:
            self._lost = f"may have expired: it was not renewed in time ({self._last_error})"
        return bool(self._lost)

    def _error(self) -> NotFound:
        return NotFound(f"lease {self.id} {self._lost}", field="lease", found=str(self.id))

    async def _keep_alive(self) -> None:
        """Start renewals when they are due.

        Earlier ones keep running, because the network may be slow.
        """
        gateways, attempts = self._calls.gateways, set[asyncio.Task[None]]()
        try:
            while not (self._lost or gateways.is_closed or (self._on_lost and self._is_lost())):
                now = now_s()
                left_s = self._deadline_s - now
                if now >= self._due_s:
                    attempts.add(asyncio.create_task(self._renew(gateways.after_current(self._tries))))
                    self._tries += 1
                    retry_s = (left_s if left_s > 0 else self._seconds) / 4
                    self._due_s = now + min(max(retry_s, RETRY_MIN_S), RETRY_MAX_S)
                wait_s = min(self._due_s - now, TICK_S, left_s if left_s > 0 else TICK_S)
                if attempts:
                    _, attempts = await asyncio.wait(
                        attempts, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED
                    )
                else:
                    await asyncio.sleep(wait_s)
        finally:
            for attempt in attempts:
                attempt.cancel()
        if self._on_lost is not None and self._is_lost():
            asyncio.get_running_loop().call_soon(self._notify, self._on_lost)

    def _notify(self, on_lost: OnLost) -> None:
        """Call `on_lost`.

        This runs outside the renewal task, so that leaving the block cannot cancel the callback.
        """
        if inspect.isawaitable(result := on_lost(self._error())):
            self._notifying = asyncio.ensure_future(result)

    async def _renew(self, gateway: Gateway) -> None:
        gateways, began_s = self._calls.gateways, now_s()
        try:
            sent_s, has_ended = await self._send_renewal(gateway)
        except (Denied, Invalid) as error:
            self._lost = self._lost or f"cannot be renewed: {error}"
        except EdgeGatewayError as error:
            gateways.learn(error)
            if began_s > self._sent_s:
                self._last_error = str(error)
                pause_s = 0.0 if self._tries % len(gateways) else RETRY_MIN_S
                self._due_s = min(self._due_s, now_s() + pause_s)
        else:
            if has_ended:
                self._lost = self._lost or "has ended: it expired or was revoked"
            elif sent_s > self._sent_s:
                self._sent_s, self._tries, self._last_error = sent_s, 0, "no response"
                self._due_s = sent_s + RENEW_AFTER * self._seconds
                gateways.prefer(gateway)

    async def _send_renewal(self, gateway: Gateway) -> tuple[float, bool]:
        """Send a renewal. Return when the request was sent, and whether the lease has ended."""
        tokens, limit_s = self._calls.gateways.tokens, min(self._seconds, ATTEMPT_MAX_S)
        await gateway.connect(limit_s)
        metadata = await tokens.metadata(gateway, limit_s)
        request, sent_s = schema.RenewLeasesRequest(leases=[self.id]), now_s()
        try:
            call = gateway.call("StorageService/RenewLeases")
            return sent_s, bool((await call(request, metadata=metadata, timeout=limit_s)).ended)
        except grpc.aio.AioRpcError as failed:
            error = error_of(failed)
            if isinstance(error, NotAuthenticated):  # the next attempt logs in again
                tokens.forget(metadata)
                raise Unavailable(str(error)) from None
            raise error from None
