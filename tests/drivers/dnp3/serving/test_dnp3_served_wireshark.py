"""The outstation checked with Wireshark: every configurable point type and variation."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from drivers.dnp3.exposed import VARIATIONS
from drivers.dnp3.point_address import FAMILIES
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.attributes import ALL
from drivers.dnp3.wire.controls import analog_output, crob
from drivers.dnp3.wire.crc import BLOCK_SIZE
from drivers.dnp3.wire.link import HEADER_SIZE
from drivers.dnp3.wire.objects import all_points
from drivers.dnp3.wire.terms import Operation
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import run

UNKNOWN = {31, 33}  # Wireshark 4.0 cannot decode these groups as integers
UNKNOWN_EVENT = (4, 3)  # Wireshark 4.0 cannot decode this variation


def expose_section() -> str:
    """Return an `expose` section with every point type and variation; the index selects the variation."""
    lines = []
    for key, family in FAMILIES.items():
        if family.static in UNKNOWN or not family.static or key == "os":
            continue
        source = "flag" if key in {"bi", "dbi", "bo"} else "count"
        static = VARIATIONS[family.static]
        events = [
            candidate
            for candidate in VARIATIONS[family.events]
            if (family.events, candidate) != UNKNOWN_EVENT
        ]
        for number in range(max(len(static), len(events))):
            variation, event = static[number % len(static)], events[number % len(events)]
            more = f"variation: {variation}, event_variation: {event}, event_class: 1"
            more += ", command_class: 1" if family.command else ""
            lines.append(f'  - {{link: scada, points: {{d1/{source}: {{at: "{key}:{number}", {more}}}}}}}\n')
    return f"expose:\n{''.join(lines)}"


def frames(octets: bytes) -> list[bytes]:
    """Split `octets` into link frames."""
    result = []
    while octets:
        data = octets[2] - 5
        size = HEADER_SIZE + data + 2 * -(-data // BLOCK_SIZE)
        result.append(octets[:size])
        octets = octets[size:]
    return result


def dissect(folder: Path, octets: bytes) -> str:
    """Return Wireshark's dissection of `octets`."""
    capture = folder / "session.pcap"
    text = "".join(f"I\n000000 {frame.hex(' ')}\n" for frame in frames(octets))
    subprocess.run(
        [require("text2pcap"), "-q", "-D", "-T", "20000,40000", "-", str(capture)],
        input=text.encode(), check=True, capture_output=True, timeout=scaled_timeout(30),
    )  # fmt: skip
    done = subprocess.run(
        [require("tshark"), "-r", str(capture), "-V", "-O", "dnp3"],
        check=True, capture_output=True, timeout=scaled_timeout(60),
    )  # fmt: skip
    return done.stdout.decode()


@pytest.mark.interop
def test_wireshark_decodes_every_point_type_with_valid_checksums(tmp_path: Path) -> None:
    site = OutstationSite(tmp_path, exposed=expose_section(), outstation=", clock: accept")

    async def main() -> bytes:
        async with site.serving():
            centre = ControlCentre(site)
            await centre.start()
            await centre.rest(3)
            site.plant.registers[1][20] ^= 1
            await centre.rest(3)
            await centre.request(requests.integrity())
            await centre.request(requests.freeze())
            await centre.request(requests.integrity())
            await centre.operate(crob(0, Operation.LATCH_ON), analog_output(1, 2.5))
            await centre.rest(1)
            await centre.request(requests.read(all_points(0, ALL), all_points(34), all_points(50)))
            return centre.octets

    dissection = dissect(tmp_path, run(main()))
    assert "incorrect" not in dissection
    assert dissection.count("[correct]") > 100
    assert "Malformed" not in dissection
    assert "Unknown Data" not in dissection, re.findall(r".*Unknown Data.*", dissection)[:5]
    groups = {int(group) for group in re.findall(r"\(Obj[: ](\d+), Var", dissection)}
    expected = {0, 1, 2, 3, 4, 10, 11, 12, 13, 20, 21, 22, 23, 30, 32, 34, 40, 41, 42, 43, 50}
    assert expected <= groups, groups
