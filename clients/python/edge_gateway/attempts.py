"""Retries and the timeout of one call."""

from __future__ import annotations

import asyncio
import time
from typing import Final

from edge_gateway.errors import EdgeGatewayError, NotAuthenticated, Silent, Unavailable, Unknown
from edge_gateway.gateways import CONNECT_S, Gateway, Gateways
from edge_gateway.shared_writes import Metadata

SILENCES_MAX: Final = 3  # maximum number of times that the response timeout is doubled
GRACE_S: Final = 1.0  # extra time for the last attempt's response, without which a write's outcome is unknown
KEEPALIVE_S: Final = 20.0  # a frozen gateway is detected within this time: see liveness.py
TRANSFER_MAX_S: Final = 120.0  # limit for one chunk on a slow network, unless the timeout is longer


class Attempts:
    """The retry state of one call: tries one gateway after another until it gets a response or times out."""

    def __init__(
        self,
        gateways: Gateways,
        within_s: float,
        *,
        is_change: bool = False,
        work_s: float = 0.0,
        began_s: float | None = None,
    ) -> None:
        """Start the timeout of a call.

        `is_change` is whether the caller must learn that the request may have been applied. `work_s` is the
        time that a healthy gateway needs in addition to the timeout. `began_s` is when the timeout started,
        if this request is one of several in a call.
        """
        self._gateways: Final = gateways
        self._within_s: Final = within_s
        self._is_change: Final = is_change
        self._work_s: Final = work_s
        self._grace_s: Final = min(GRACE_S, within_s)
        self._transfer_s = within_s if len(gateways) > 1 else max(within_s, TRANSFER_MAX_S)
        self._is_transfer = False  # whether the current wait is `_transfer_s`
        self.may_have_happened = False
        self.succeeded()
        if began_s is not None:
            self._end_s = began_s + within_s + work_s

    def succeeded(self, *, is_slow: bool = False, idle_s: float = 0.0) -> None:
        """Restart the timeout, because a stream made progress.

        If `is_slow` is true, the doubled response timeouts are kept. `idle_s` is how long a healthy stream
        may be idle from now on.
        """
        self._end_s = time.monotonic() + self._within_s + self._work_s + idle_s
        self._failures, self._has_new_token = 0, False
        if not is_slow:
            self._timeout_count = 0

    @property
    def left_s(self) -> float:
        """The maximum time that the next attempt may take."""
        left_s = self._end_s - time.monotonic()
        return left_s if left_s > self._grace_s else max(0.0, self._grace_s + min(0.0, left_s))

    def patience_s(self, first_s: float) -> float:
        """Return the response timeout.

        It doubles after each timeout, because the network may be slow.
        """
        self._is_transfer = False
        return self._capped_timeout_s(first_s * 2**self._timeout_count, self._work_s)

    def transfer_s(self) -> float:
        """Return the timeout for a large message, whose progress gRPC does not report.

        A connection that outlasts `KEEPALIVE_S` is alive, so the network may just be slow. This wait can
        exceed the call's timeout, unless the gateways keep failing.
        """
        self._is_transfer = self._within_s >= KEEPALIVE_S and self._failures <= len(self._gateways)
        return self._transfer_s if self._is_transfer else self.left_s

    @property
    def needs_probe(self) -> bool:
        """Whether a frozen gateway would be detected too late to try another."""
        return len(self._gateways) > 1 and self._within_s < KEEPALIVE_S

    def _capped_timeout_s(self, wait_s: float, work_s: float = 0.0) -> float:
        if len(self._gateways) > 1:  # leave time for another gateway
            wait_s = min(wait_s, self._within_s / 2)
        return min(wait_s + work_s, self.left_s)

    async def begin(self) -> tuple[Gateway, Metadata]:
        """Connect to a gateway and log in. Raises `EdgeGatewayError` on a timeout or rejection."""
        while True:
            self._gateway = gateway = self._gateways.current
            try:
                await gateway.connect(self._capped_timeout_s(CONNECT_S))
                self._metadata = await self._gateways.tokens.metadata(
                    gateway, self._capped_timeout_s(CONNECT_S)
                )
            except EdgeGatewayError as error:
                await self.failed(error, was_sent=False)
                continue
            if not self.left_s:
                raise self._timed_out(f"{gateway.address} became ready after the timeout")
            return gateway, self._metadata

    async def failed(self, error: EdgeGatewayError, *, was_sent: bool = True) -> None:
        """Record a failed attempt and wait until the next one is due.

        Raises `EdgeGatewayError` if there is no retry.
        """
        if isinstance(error, NotAuthenticated) and was_sent and not self._has_new_token:
            self._has_new_token = True
            self._gateways.tokens.forget(self._metadata)
            return
        if not isinstance(error, Unavailable | Unknown) or error.field == "identity.session":
            raise error
        if error.field == "site" and not self.may_have_happened:  # another site is down
            raise error
        if isinstance(error, Silent) and self._timeout_count < SILENCES_MAX:
            self._timeout_count += 1
        if isinstance(error, Silent) and self._is_transfer and self._transfer_s < TRANSFER_MAX_S:
            self._transfer_s = min(2 * self._transfer_s, TRANSFER_MAX_S)
            self.succeeded(is_slow=True)  # the next gateway gets twice the time
        self.may_have_happened |= was_sent and isinstance(error, Unknown)
        self._gateways.learn(error)
        self._gateways.leave(self._gateway)
        if time.monotonic() >= self._end_s:
            raise self._timed_out(str(error)) from None
        self._failures += 1
        if self._failures % len(self._gateways) == 0:  # every gateway has failed in turn
            await asyncio.sleep(min(1.0, 0.05 * self._failures, self._end_s - time.monotonic()))

    def _timed_out(self, reason: str) -> EdgeGatewayError:
        kind = Unknown if self._is_change and self.may_have_happened else Unavailable
        return kind(f"no gateway responded within {self._within_s:g} s; last error: {reason}")
