"""The link counters that all drivers report in the status."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec


class WireCounts(msgspec.Struct, frozen=True, kw_only=True):
    """Totals over all connections since the driver was created. `in_flight` is the current number."""

    requests: int = 0
    errors: int = 0  # error responses from devices, and unusable responses
    timeouts: int = 0
    late: int = 0  # responses that arrived after their timeout
    mismatched: int = 0  # responses that did not match their request
    check_errors: int = 0  # frames with a wrong checksum, on serial lines
    refusals: Mapping[str, int] = {}  # error responses, counted by protocol error code
    busy_ns: int = 0  # how long at least one request was in progress
    in_flight: int = 0
    in_flight_limit: int = 0
