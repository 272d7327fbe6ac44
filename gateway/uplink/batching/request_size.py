"""Adapts the size of requests to the receiver and the line, and measures the line's capacity."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S

SIZE_BYTES_MIN: Final = 1_000
CEILING_NS: Final = 600 * NS_PER_S  # how long a size that the receiver refused is avoided
_CEILING_BYTES_MIN: Final = 16_000  # a few rows that are too large must not make all requests tiny
_GROWTH_MAX: Final = 4.0  # from one request to the next
_TIMEOUT_SHARE: Final = 0.6  # requests grow until they take this share of the timeout
_SMOOTHING: Final = 0.3  # weight of the newest request in the capacity
# A response time in which larger batches gain much, and delay an alarm little.
_SCALING_NS: Final = (NS_PER_S // 4, 2 * NS_PER_S)


class RequestSize:
    """The size limit of one uplink's requests.

    It shrinks after a timeout, so that a slow link still makes progress, and grows after quick responses.
    """

    def __init__(self, *, size_bytes_max: int, timeout_ns: int, scale_max: int = 1) -> None:
        self.scale = 1  # the factor by which a batch may now exceed the configured limits
        self._scale_max: Final = scale_max
        self.limit_bytes = size_bytes_max
        self.bytes_per_s = 0.0  # throughput of requests; 0 if unknown
        self.is_saturated = False  # False: `bytes_per_s` is only a lower bound of the capacity
        self.saturated_ns = 0  # total duration of requests that had more data waiting behind them
        self._size_bytes_max: Final = size_bytes_max
        self._timeout_ns: Final = timeout_ns
        self._ceiling_until_ns = 0

    def on_response(self, size_bytes: int, took_ns: int, now_ns: int, *, is_saturated: bool) -> None:
        """Record a completed request. `is_saturated` means that more data was waiting for it."""
        rate = size_bytes * NS_PER_S / max(1, took_ns)
        if not is_saturated:
            self.bytes_per_s = max(rate, self.bytes_per_s)
        elif self.is_saturated:
            self.bytes_per_s += _SMOOTHING * (rate - self.bytes_per_s)
        else:
            self.bytes_per_s = rate
        self.is_saturated = is_saturated
        self.saturated_ns += took_ns if is_saturated else 0
        if now_ns >= self._ceiling_until_ns:
            growth = min(_GROWTH_MAX, _TIMEOUT_SHARE * self._timeout_ns / max(1, took_ns))
            fitting_bytes = max(self.limit_bytes, int(growth * size_bytes))
            self.limit_bytes = min(self.scale * self._size_bytes_max, fitting_bytes)

    def rescale(self, took_ns: int, *, has_backlog: bool) -> None:
        """Let batches grow while values wait for a receiver that confirms only at intervals."""
        if took_ns > _SCALING_NS[1]:
            self.scale = max(1, self.scale // 2)
        elif has_backlog and took_ns >= _SCALING_NS[0]:
            self.scale = min(self._scale_max, 2 * self.scale)

    def on_timeout(self, size_bytes: int) -> None:
        """Record a request that got no response in time."""
        self.scale = 1
        self.limit_bytes = min(self.limit_bytes, max(SIZE_BYTES_MIN, size_bytes // 4))

    def on_too_large(self, size_bytes: int, now_ns: int) -> None:
        """Record a request of several rows that exceeded the receiver's limit."""
        self.limit_bytes = min(self.limit_bytes, max(_CEILING_BYTES_MIN, size_bytes // 2))
        self._ceiling_until_ns = now_ns + CEILING_NS
