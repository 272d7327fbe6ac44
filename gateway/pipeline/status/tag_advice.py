"""Derives the cause of a tag's quality from the state of its link and device, and says what to try."""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from gateway.core import quality as q
from gateway.pipeline.views.source import DeviceStatus, LinkStatus


class QualityCause(enum.StrEnum):
    """The reason why a tag is not good."""

    DISABLED = "disabled"
    OVERRIDDEN = "overridden"
    INPUT = "input"
    CALCULATION = "calculation"
    LINK_STOPPED = "link_stopped"
    NO_CONNECTION = "no_connection"
    NO_RESPONSE = "no_response"
    NO_MESSAGE = "no_message"
    NO_SUCH_ADDRESS = "no_such_address"
    MISMATCH = "mismatch"
    DEVICE_FAILURE = "device_failure"
    OVERRIDDEN_IN_DEVICE = "overridden_in_device"
    OVERFLOW = "overflow"
    OUT_OF_RANGE = "out_of_range"
    INVALID = "invalid"
    NOT_IMPLEMENTED = "not_implemented"
    NOT_MEASURED_NOW = "not_measured_now"
    WRITE_ONLY = "write_only"
    STALE = "stale"
    NOT_YET_READ = "not_yet_read"
    DISAGREE = "disagree"
    PARTIAL = "partial"
    CLOCK = "clock"
    POSSIBLE_REPEAT = "possible_repeat"
    UNSPECIFIED = "unspecified"


class TagFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a tag that is not good. A calculated tag has no `link` and no `device`."""

    quality: q.Quality
    link: LinkStatus | None = None
    device: DeviceStatus | None = None
    station: str = ""  # the device's address on its link, with the protocol's term for it
    is_polled: bool = True
    is_calculated: bool = False
    is_disabled: bool = False
    is_overridden: bool = False
    is_unimplemented: bool = False
    is_unmeasured: bool = False
    is_write_only: bool = False
    has_faulty_input: bool = False


_BY_REASON: Final = {  # the first match counts
    q.NO_SUCH_ADDRESS: QualityCause.NO_SUCH_ADDRESS,
    q.CONFIG_FAULT: QualityCause.MISMATCH,
    q.DEVICE_FAILURE: QualityCause.DEVICE_FAILURE,
    q.BLOCKED | q.SUBSTITUTED: QualityCause.OVERRIDDEN_IN_DEVICE,
    q.OVERFLOW: QualityCause.OVERFLOW,
    q.OUT_OF_RANGE: QualityCause.OUT_OF_RANGE,
    q.INVALID: QualityCause.INVALID,
    q.STALE: QualityCause.STALE,
    q.NOT_YET_READ: QualityCause.NOT_YET_READ,
    q.DISAGREE: QualityCause.DISAGREE,
    q.PARTIAL: QualityCause.PARTIAL,
    q.CLOCK_NOT_SYNCHRONISED: QualityCause.CLOCK,
    q.POSSIBLE_REPEAT: QualityCause.POSSIBLE_REPEAT,
}
_REASONS_OF_CALCULATIONS: Final = q.OUT_OF_RANGE | q.NOT_YET_READ | q.DISAGREE | q.PARTIAL
_CHECK_TYPE: Final = "Compare the tag's type, word order and scale with the device's manual."
_CHECK_SENSOR: Final = "Check the sensor and its wiring."

TEXTS: Final[dict[QualityCause, tuple[str, ...]]] = {
    QualityCause.DISABLED: (
        "The device is disabled.",
        "Enable it on the device's page, and apply the change.",
    ),
    QualityCause.OVERRIDDEN: (
        "An operator has substituted or blocked the value.",
        "Release the override when it is no longer needed.",
    ),
    QualityCause.INPUT: ("A tag that it is calculated from is not good.", "Open that tag to see why."),
    QualityCause.CALCULATION: (
        "The calculation has no good result.",
        "Follow the processing steps: look for an input without a value, or a division by zero.",
    ),
    QualityCause.LINK_STOPPED: (
        "The link is not running on this gateway.",
        "In a redundant pair, open this tag on the active gateway. Otherwise see the link's page.",
    ),
    QualityCause.NO_CONNECTION: (
        "The gateway cannot reach the device, or the device rejects it.",
        "Check that the device is switched on, and check its cable and any firewall.",
        "Compare the link's address, port and credentials with the device.",
        "Use Test to see which step fails.",
    ),
    QualityCause.NO_RESPONSE: (
        "The link is open, but the device gives no usable response.",
        "Check that the device is switched on.",
        "On a serial line or behind a converter, check the wiring, the baud rate and the parity.",
        "If the device is slow, increase the link's timeout.",
    ),
    QualityCause.NO_MESSAGE: (
        "No current value has arrived from the device.",
        "Check that the device is online, and that it is set up to send this value.",
        "Compare the tag's address with the traffic on the link's page.",
    ),
    QualityCause.NO_SUCH_ADDRESS: (
        "The device responds, but does not have this address.",
        "Compare the address with the device's manual. Numbered addresses may start at 0 or at 1.",
        "Use Find tags on the device's page to see which addresses exist.",
    ),
    QualityCause.MISMATCH: (
        "The tag's settings do not match the device.",
        "Compare the tag's address and type, and the device's map if it has one, with the device's manual.",
        "Check that the device allows this value to be read.",
    ),
    QualityCause.DEVICE_FAILURE: (
        "The device reports a fault, or its program is not running.",
        "Check the device's own diagnostics and its operating mode.",
    ),
    QualityCause.OVERRIDDEN_IN_DEVICE: (
        "The device marks the value as substituted or out of service.",
        "End the override in the device.",
    ),
    QualityCause.OVERFLOW: ("The value does not fit its type or its measuring range.", _CHECK_TYPE),
    QualityCause.OUT_OF_RANGE: (
        "The value is outside its range.",
        "If the value is right, widen the tag's range.",
        "Otherwise check the sensor, and the type, word order and scale with which it is read.",
    ),
    QualityCause.INVALID: (
        "The device's data gives no valid value.",
        _CHECK_SENSOR,
        _CHECK_TYPE,
        "Check the tag's expression and its list of invalid values, if it has them.",
    ),
    QualityCause.NOT_IMPLEMENTED: (
        'The device reports this value as "not implemented".',
        "Remove the tag if you do not need it. Some inverters implement a value only while they produce.",
    ),
    QualityCause.NOT_MEASURED_NOW: (
        "The device does not measure this value at present.",
        "This is normal while the device is idle, like an inverter at night, or if it lacks that sensor.",
    ),
    QualityCause.WRITE_ONLY: (
        "The device accepts this value, but does not report it.",
        "This is normal. You can write the tag.",
    ),
    QualityCause.STALE: (
        "The value has not been updated for too long.",
        "Check that the device still updates this value.",
        "If the link's page shows skipped scans, scan less often. Scans also pause while storage is full.",
    ),
    QualityCause.NOT_YET_READ: ("The tag has no value yet.", "Wait for the next scan or calculation."),
    QualityCause.DISAGREE: (
        "Redundant sensors report different values.",
        "Compare and calibrate the sensors.",
    ),
    QualityCause.PARTIAL: (
        "The value covers a period that has gaps.",
        "Wait for the next complete period. The trend of the input shows the gaps.",
    ),
    QualityCause.CLOCK: (
        "The value's timestamp is not reliable.",
        "Synchronise the clocks of the device and the gateway.",
    ),
    QualityCause.POSSIBLE_REPEAT: (
        "The value is correct, but it may have been delivered before an interruption.",
        "Compare it with the previous value before you count it.",
    ),
    QualityCause.UNSPECIFIED: (
        "The device marks the value as not good, and gives no known reason.",
        "Check the value's status in the device.",
    ),
}
"""For each cause, a sentence that describes it, followed by the things to try."""


def cause_of(facts: TagFacts) -> QualityCause:
    """Return the cause that has to be removed first."""
    if facts.is_overridden:
        return QualityCause.OVERRIDDEN
    if facts.is_disabled:
        return QualityCause.DISABLED
    if facts.is_unimplemented:
        return QualityCause.NOT_IMPLEMENTED
    if facts.is_unmeasured:
        return QualityCause.NOT_MEASURED_NOW
    if facts.is_write_only:
        return QualityCause.WRITE_ONLY
    if facts.has_faulty_input:
        return QualityCause.INPUT
    if facts.is_calculated:
        return _cause_in(facts.quality & _REASONS_OF_CALCULATIONS) or QualityCause.CALCULATION
    return _connection_cause(facts) or _cause_in(facts.quality) or QualityCause.UNSPECIFIED


def advice_for(cause: QualityCause, facts: TagFacts) -> tuple[str, ...]:
    """Return the things to try, the most promising first."""
    advice = TEXTS[cause][1:]
    if cause not in {QualityCause.NO_RESPONSE, QualityCause.NO_MESSAGE} or not facts.station:
        return advice
    check = f"Check that the device is set to {facts.station}."
    devices = () if facts.link is None else facts.link.devices
    if any(device.state == "ok" and device is not facts.device for device in devices):
        check += " Other devices on this link respond, so the connection works."
    return (check, *advice)


def _cause_in(quality: q.Quality) -> QualityCause | None:
    return next((cause for reasons, cause in _BY_REASON.items() if quality & reasons), None)


def _connection_cause(facts: TagFacts) -> QualityCause | None:
    link = facts.link
    if not facts.quality & (q.COMM_LOST | q.NOT_YET_READ | q.STALE):
        return None
    if link is None or link.state == "stopped":
        return QualityCause.LINK_STOPPED
    if link.is_disconnected or link.state == "connecting":
        return QualityCause.NO_CONNECTION
    if not facts.is_polled:
        return QualityCause.NO_MESSAGE
    return QualityCause.NO_RESPONSE if facts.quality & q.COMM_LOST else None
