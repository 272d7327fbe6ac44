"""Validates DNP3 link frames given as hex dumps, and the application fragments in them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects
from drivers.dnp3.wire.crc import STRIDE, are_blocks_good, header_crc
from drivers.dnp3.wire.describe import describe_frame
from drivers.dnp3.wire.link import HEADER_SIZE, LENGTH_MIN, START, Deframer, Frame
from drivers.dnp3.wire.transport import Reassembler
from gateway.core.encoding.hex_frames import finding_from_error, hex_lines
from gateway.core.errors import RemoteProtocolError
from gateway.core.formatting import format_count
from gateway.core.validation import Finding, Verdict

FRAGMENT_SIZE_MAX: Final = 65_536
_CRC_SIZE: Final = 2


def validate(data: bytes) -> Verdict:
    """Validate a hex dump of link frames. Implements `gateway.core.validation.Validate`."""
    findings: list[Finding] = []
    frames: list[Frame] = []
    senders: dict[tuple[int, int], Reassembler] = {}
    for line in hex_lines(data):
        if isinstance(line, Finding):
            findings.append(line)
            continue
        at, octets = 0, line.octets
        while at < len(octets):
            size, finding = _first_frame_size(line.number, octets[at:])
            if finding is not None:
                findings.append(finding)
                break
            parsed: list[Frame] = []
            Deframer().feed(octets[at : at + size], parsed)
            at += size
            frames += parsed
            for frame in parsed:
                sender = senders.setdefault((frame.source, frame.destination), Reassembler(FRAGMENT_SIZE_MAX))
                if frame.data and (fragment := sender.feed(frame.data)) is not None:
                    findings += _check_fragment(line.number, fragment)
    description = f": {describe_frame(frames[0])}" if len(frames) == 1 and not findings else ""
    return Verdict(findings=tuple(findings), summary=f"{format_count(len(frames), 'frame')}{description}")


def _first_frame_size(line: int, octets: bytes) -> tuple[int, Finding | None]:
    """Return the size of the first frame in `octets`, or a finding if it is malformed."""

    def malformed(location: str, found: str, expected: str) -> tuple[int, Finding]:
        return 0, Finding(line=line, place=location, found=found, expected=expected)

    if octets[:2] != START:
        return malformed("link frame", octets[:2].hex(" "), f"{START.hex(' ')} at its start")
    if len(octets) < HEADER_SIZE:
        return malformed("link frame", f"{len(octets)} octets", f"at least {HEADER_SIZE}")
    expected = header_crc(octets, 0).to_bytes(_CRC_SIZE, "little")
    if octets[HEADER_SIZE - _CRC_SIZE : HEADER_SIZE] != expected:
        actual = octets[HEADER_SIZE - _CRC_SIZE : HEADER_SIZE].hex(" ")
        return malformed("header checksum", actual, expected.hex(" "))
    length = octets[2]
    if length < LENGTH_MIN:
        return malformed("length", str(length), f"at least {LENGTH_MIN}")
    data = length - LENGTH_MIN
    size = HEADER_SIZE + data + _CRC_SIZE * -(-data // (STRIDE - _CRC_SIZE))
    if len(octets) < size:
        return malformed(
            "link frame", f"{len(octets)} octets", f"{size}, according to its length field {length}"
        )
    for number, at in enumerate(range(HEADER_SIZE, size, STRIDE), 1):
        if not are_blocks_good(octets[at : min(at + STRIDE, size)]):
            return malformed(
                f"block {number}", "a wrong checksum", "the checksum of its octets: some may be missing"
            )
    return size, None


def _check_fragment(line: int, octets: bytes) -> Iterator[Finding]:
    try:
        fragment = fragments.decode(octets)
        objects.decode(fragment.objects, fragment.function)
    except RemoteProtocolError as error:
        yield finding_from_error(line, str(error))
