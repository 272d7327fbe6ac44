"""Validate IEC 60870-5-104 frames written as hex text, using the field sizes that the standard fixes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from drivers.iec104.wire import apci
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.describe import describe_frame
from drivers.iec104.wire.terms import APDU_LENGTH_MAX, APDU_LENGTH_MIN, CAUSE_NAMES, TYPE_NAMES
from gateway.core.encoding.hex_frames import finding_from_error, hex_lines
from gateway.core.errors import RemoteProtocolError
from gateway.core.formatting import format_count
from gateway.core.validation import Finding, Verdict

_CODEC: Final = Codec()


def validate(data: bytes) -> Verdict:
    """Validate the frames in `data`; see `gateway.core.validation.Validate`."""
    findings: list[Finding] = []
    frames: list[bytes] = []
    for line in hex_lines(data):
        if isinstance(line, Finding):
            findings.append(line)
            continue
        line_frames: list[bytes] = []
        try:
            apci.Framer().feed(line.octets, line_frames)
        except RemoteProtocolError as error:
            findings.append(finding_from_error(line.number, str(error)))
        else:
            if rest := len(line.octets) - sum(map(len, line_frames)):
                expected = "a complete frame of the length given in its second octet"
                findings.append(Finding(line=line.number, found=f"{rest} trailing octets", expected=expected))
        findings += [finding for frame in line_frames for finding in _check_frame(line.number, frame)]
        frames += line_frames
    description = f": {describe_frame(frames[0], _CODEC)}" if len(frames) == 1 and not findings else ""
    return Verdict(findings=tuple(findings), summary=f"{format_count(len(frames), 'frame')}{description}")


def _check_frame(line: int, frame: bytes) -> Iterator[Finding]:
    length = frame[1]
    if length > APDU_LENGTH_MAX:
        yield Finding(line=line, place="length", found=str(length), expected=f"at most {APDU_LENGTH_MAX}")
    try:
        decoded = apci.decode(frame)
        if decoded.send < 0:
            if length != APDU_LENGTH_MIN:
                expected = f"{APDU_LENGTH_MIN}: only I frames have an ASDU"
                yield Finding(line=line, place="length", found=str(length), expected=expected)
            return
        asdu = _CODEC.decode(decoded.asdu)
    except RemoteProtocolError as error:
        yield finding_from_error(line, str(error))
        return
    if asdu.type_id not in TYPE_NAMES:
        yield Finding(
            line=line, place="type", found=str(asdu.type_id), expected="a type defined by the standard"
        )
    if asdu.cause not in CAUSE_NAMES:
        yield Finding(
            line=line, place="cause", found=str(asdu.cause), expected="a cause defined by the standard"
        )
