"""The settings that a Sparkplug uplink shares with its sender."""

from __future__ import annotations

import msgspec

from gateway.uplink.rate_limiter import RateLimiter


class SparkplugSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The limits and delivery checks of one edge node."""

    in_flight_max: int  # counts records, not messages
    packet_bytes_max: int
    rate_limiter: RateLimiter | None
    hold_ns: int  # how long a failed primary host may appear online; records sent in that time are resent
    host_silence_ns: int = 0  # the same time for the other hosts
    has_more_brokers: bool  # the next connection goes to another broker, where the host may be online
    needs_echo: bool  # a record counts as delivered only once the broker has echoed its messages
