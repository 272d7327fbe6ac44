"""Descriptions for `gateway explain`: when a value is sent, and what may be written."""

from __future__ import annotations

from gateway.config.site import TagSpec
from gateway.config.values import duration_text
from gateway.core.contracts.explain_steps import StepValue
from gateway.core.formatting import exact
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.pipeline.flow.reporting.report import PointReportState, ReportOn, ReportPolicy
from gateway.pipeline.translate.payload import encode


def display_value(value: Value) -> StepValue:
    """Format a value for JSON or display: bytes as hexadecimal, structures as JSON text."""
    if isinstance(value, list | dict):
        return encode(value).decode()
    return value.hex(" ").upper() if isinstance(value, bytes) else value


def describe_reporting(
    policy: ReportPolicy,
    deadband: float,
    unit: str,
    *,
    standing: PointReportState | None,
    value: Value,
    quality: Quality,
    now_ns: int,
    delay: str = "",
) -> str:
    """Describe whether a value was sent and when it is sent next.

    Without `standing`, describe only the rule. `delay` says why the last report has not been delivered.
    """
    if policy.on is ReportOn.SCAN:
        return "each time it is read"
    if policy.on is ReportOn.BEND:
        line = f"when its trend deviates from a straight line by more than {deadband:g} {unit}".rstrip()
        return f"{line}, and every {duration_text(policy.heartbeat_ns)}" if policy.heartbeat_ns else line
    band = f"{deadband:g}{' ' + unit if unit else ''}"
    change = f"when it changes by more than {band}" if deadband else "when it changes"
    trigger = f"{change}, and every {duration_text(policy.heartbeat_ns)}" if policy.heartbeat_ns else change
    if standing is None:
        return trigger
    since = "" if standing.sent_ns is None else f" {(now_ns - standing.sent_ns) / 1e9:.1f} s ago"
    if delay:
        return f"{delay}; a value is stored for sending {trigger}"
    if standing.is_held:
        return f"rate-limited: sent{since}, and at most every {duration_text(policy.min_ns)}"
    if (standing.last, standing.quality) == (value, quality):
        return f"sent{since}; next sent {trigger}"
    return f"not sent: within {band} of {display_value(standing.last)}, sent{since or ' last'}"


def describe_write_limits(spec: TagSpec) -> str:
    """Describe the limits of a writable tag."""
    write, unit = spec.model.write, f" {spec.point.unit}" if spec.point.unit else ""
    low, high = (None, None) if write is None else (write.min, write.max)
    if low is None:
        return "writable" if high is None else f"writable, up to {exact(high)}{unit}"
    return (
        f"writable, {exact(low)} to {exact(high)}{unit}"
        if high is not None
        else f"writable, from {exact(low)}{unit}"
    )
