"""Judges link frames of DNP3 that somebody wrote down, and the fragments in them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects
from drivers.dnp3.wire.crc import STRIDE, are_blocks_good, header_crc
from drivers.dnp3.wire.describe import describe_frame
from drivers.dnp3.wire.link import HEADER_SIZE, LENGTH_MIN, START, Deframer, Frame
from drivers.dnp3.wire.transport import Reassembler
from gateway.core.errors import RemoteProtocolError
from gateway.core.figures import counted
from gateway.core.hex_frames import fault, hex_lines
from gateway.core.validation import Finding, Verdict

FRAGMENT_SIZE_MAX: Final = 65_536
_CRC_SIZE: Final = 2


def validate(data: bytes) -> Verdict:
    """As `gateway.core.validation.Validate`."""
    findings: list[Finding] = []
    frames: list[Frame] = []
    senders: dict[tuple[int, int], Reassembler] = {}
    for line in hex_lines(data):
        if isinstance(line, Finding):
            findings.append(line)
            continue
        at, octets = 0, line.octets
        while at < len(octets):
            size, wrong = _size_of(line.number, octets[at:])
            if wrong is not None:
                findings.append(wrong)
                break
            found: list[Frame] = []
            Deframer().feed(octets[at : at + size], found)
            at += size
            frames += found
            for frame in found:
                sender = senders.setdefault((frame.source, frame.destination), Reassembler(FRAGMENT_SIZE_MAX))
                if frame.data and (fragment := sender.feed(frame.data)) is not None:
                    findings += _judged(line.number, fragment)
    words = f": {describe_frame(frames[0])}" if len(frames) == 1 and not findings else ""
    return Verdict(findings=tuple(findings), summary=f"{counted(len(frames), 'frame')}{words}")


def _size_of(line: int, octets: bytes) -> tuple[int, Finding | None]:
    """Of the frame at the start, and what is wrong with its octets."""

    def wrong(place: str, found: str, expected: str) -> tuple[int, Finding]:
        return 0, Finding(line=line, place=place, found=found, expected=expected)

    if octets[:2] != START:
        return wrong("link frame", octets[:2].hex(" "), f"{START.hex(' ')} at its start")
    if len(octets) < HEADER_SIZE:
        return wrong("link frame", f"{len(octets)} octets", f"{HEADER_SIZE} at least")
    expected = header_crc(octets, 0).to_bytes(_CRC_SIZE, "little")
    if octets[HEADER_SIZE - _CRC_SIZE : HEADER_SIZE] != expected:
        found = octets[HEADER_SIZE - _CRC_SIZE : HEADER_SIZE].hex(" ")
        return wrong("checksum of the header", found, expected.hex(" "))
    length = octets[2]
    if length < LENGTH_MIN:
        return wrong("length", str(length), f"{LENGTH_MIN} at least")
    data = length - LENGTH_MIN
    size = HEADER_SIZE + data + _CRC_SIZE * -(-data // (STRIDE - _CRC_SIZE))
    if len(octets) < size:
        return wrong("link frame", f"{len(octets)} octets", f"{size}, as its length {length} says")
    for number, at in enumerate(range(HEADER_SIZE, size, STRIDE), 1):
        if not are_blocks_good(octets[at : min(at + STRIDE, size)]):
            return wrong(f"block {number}", "a wrong checksum", "that of its octets: some are lost")
    return size, None


def _judged(line: int, octets: bytes) -> Iterator[Finding]:
    try:
        fragment = fragments.decode(octets)
        objects.decode(fragment.objects, fragment.function)
    except RemoteProtocolError as error:
        yield fault(line, str(error))
