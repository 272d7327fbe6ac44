"""Lets a driver report the time of a device's clock, where its protocol provides it."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.core.ports import Sink


def report_clock(sink: Sink, devices: Iterable[str], device_ns: int | None) -> None:
    """Report what the clock of `devices` reads now, in ns since 1970 UTC. None and 0 mean unknown.

    Call it before the first values of a connection, and then from time to time. Without it, the gateway
    needs several changes of a value to tell a slow clock from an old value.
    """
    report = getattr(sink, "report_clock", None)  # the sinks of tools and tests may lack it
    if report is not None and device_ns:
        for device in devices:
            report(device, device_ns)
