"""Judges frames of IEC 60870-5-104 that somebody wrote down, with the sizes that the standard fixes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from drivers.iec104.wire import apci
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.describe import describe_frame
from drivers.iec104.wire.terms import APDU_LENGTH_MAX, APDU_LENGTH_MIN, CAUSE_NAMES, TYPE_NAMES
from gateway.core.errors import RemoteProtocolError
from gateway.core.figures import counted
from gateway.core.hex_frames import fault, hex_lines
from gateway.core.validation import Finding, Verdict

_CODEC: Final = Codec()


def validate(data: bytes) -> Verdict:
    """As `gateway.core.validation.Validate`."""
    findings: list[Finding] = []
    frames: list[bytes] = []
    for line in hex_lines(data):
        if isinstance(line, Finding):
            findings.append(line)
            continue
        found: list[bytes] = []
        try:
            apci.Framer().feed(line.octets, found)
        except RemoteProtocolError as error:
            findings.append(fault(line.number, str(error)))
        else:
            if rest := len(line.octets) - sum(map(len, found)):
                expected = "a whole frame, as its second octet says"
                findings.append(
                    Finding(line=line.number, found=f"{rest} octets at the end", expected=expected)
                )
        findings += [one for frame in found for one in _judged(line.number, frame)]
        frames += found
    words = f": {describe_frame(frames[0], _CODEC)}" if len(frames) == 1 and not findings else ""
    return Verdict(findings=tuple(findings), summary=f"{counted(len(frames), 'frame')}{words}")


def _judged(line: int, frame: bytes) -> Iterator[Finding]:
    length = frame[1]
    if length > APDU_LENGTH_MAX:
        yield Finding(line=line, place="length", found=str(length), expected=f"{APDU_LENGTH_MAX} at most")
    try:
        found = apci.decode(frame)
        if found.send < 0:
            if length != APDU_LENGTH_MIN:
                expected = f"{APDU_LENGTH_MIN}: only I frames have an ASDU"
                yield Finding(line=line, place="length", found=str(length), expected=expected)
            return
        asdu = _CODEC.decode(found.asdu)
    except RemoteProtocolError as error:
        yield fault(line, str(error))
        return
    if asdu.type_id not in TYPE_NAMES:
        yield Finding(line=line, place="type", found=str(asdu.type_id), expected="one of the standard")
    if asdu.cause not in CAUSE_NAMES:
        yield Finding(line=line, place="cause", found=str(asdu.cause), expected="one of the standard")
