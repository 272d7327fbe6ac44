"""The simulated controller, judged by the manual's examples and by two independent clients."""

import asyncio
import json
import struct
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.logix.tools.controller import Controller
from drivers.logix.tools.server import Session, serve
from drivers.logix.tools.simulate import SimulatedLink, controller_for
from drivers.logix.variable import Variable, parse_type
from drivers.logix.wire.paths import parse_tag
from gateway.config.load import load
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds
from tests.support.declared_limits import reaches
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

MOTOR = {
    "Run": "BOOL",
    "Fault": "BOOL",
    "Speed": "REAL",
    "Name": "STRING",
    "Delay": "TIMER",
    "Bits": "BOOL[64]",
}
TYPES = {"Motor": MOTOR, "STR20": 20, "Wide": {f"Member_with_a_long_name_{n}": "INT" for n in range(200)}}
TAGS = {
    "Count": "DINT", "Level": "REAL", "Word": "INT", "On": "BOOL", "Text": "STRING", "Big": "DINT[2000]",
    "Grid": "INT[2,3]",
}  # fmt: skip
LOGIX_TAGS = {"Flags": "BOOL[96]", "Short": "STR20", "Wide": "Wide", "Program:Main.Motors": "Motor[9]"}
MANY = {f"Tag_number_{n}": "DINT" for n in range(600)}


def run_client(library, controller, writes, reads):
    job = json.dumps({"writes": writes, "reads": reads, "micro800": controller.micro800})
    command = [require(library), str(Path(__file__).parent / "peer/clients.py"), library]

    async def main():
        async with serve(controller) as port:
            options = {"capture_output": True, "text": True, "timeout": scaled_timeout(10)}
            return await asyncio.to_thread(subprocess.run, [*command, str(port), job], **options)

    done = asyncio.run(main())
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.interop
@pytest.mark.parametrize("size", [4002, pytest.param(504, marks=pytest.mark.integration)])
@pytest.mark.parametrize("library", ["pylogix", "pycomm3"])
def test_a_client_writes_reads_and_lists_the_tags(library, size):
    controller = Controller(TAGS | LOGIX_TAGS | MANY, TYPES)
    controller.connection_size_max = size
    controller.set("Word", 0x101)
    values = {
        "Count": -7, "Level": 1.5, "On": True, "Text": "Batch 12", "Grid[1,2]": 12, "Word.3": True,
        "Flags[70]": True, "Program:Main.Motors[8].Fault": True, "Program:Main.Motors[8].Bits[33]": True,
        "Program:Main.Motors[2].Delay.PRE": 500, "Wide.Member_with_a_long_name_199": 199,
    }  # fmt: skip
    big = list(range(2000))
    reads = [*((name, 1) for name in values), ("Big[0]", 2000)]
    seen = run_client(library, controller, [*values.items(), ("Big[0]", big)], reads)
    assert seen["errors"] == []
    assert seen["values"] == [*values.values(), big]
    assert seen["together"] == list(values.values())
    assert {name: controller.get(name) for name in values} == values
    assert (controller.get("Word"), controller.get("Big[1999]")) == (0x109, 1999)
    assert controller.get("Program:Main.Motors[8]")["Bits"] == [0, 2]
    assert not controller.get("Program:Main.Motors[8].Run")
    assert seen["tags"].items() >= (MANY | {"Program:Main.Motors": "Motor", "Short": "STR20"}).items()
    assert [name for name in seen["members"]["Motor"] if not name.startswith("ZZZ")] == list(MOTOR)
    assert len(seen["members"]["Wide"]) == 200


@pytest.mark.interop
def test_pycomm3_decodes_whole_structures():
    controller = Controller(TAGS | LOGIX_TAGS, TYPES)
    controller.set(
        "Program:Main.Motors[8]", {"Fault": True, "Speed": 2.5, "Name": "M8", "Delay": {"DN": True}}
    )
    seen = run_client(
        "pycomm3", controller, [("Short", "abc")], [("Program:Main.Motors", 9), ("Short", 1), ("On", 1)]
    )
    assert seen["values"][0][8] == {
        "Run": False, "Fault": True, "Speed": 2.5, "Name": "M8", "Bits": [False] * 64,
        "Delay": {"PRE": 0, "ACC": 0, "EN": False, "TT": False, "DN": True},
    }  # fmt: skip
    assert seen["values"][1] == controller.get("Short") == "abc"


@pytest.mark.interop
@pytest.mark.parametrize("library", ["pylogix", "pycomm3"])
def test_a_client_uses_a_micro800(library):
    controller, values = Controller(TAGS, micro800=True), {"Count": 5, "Text": "abc", "On": True}
    seen = run_client(library, controller, list(values.items()), [(name, 1) for name in values])
    assert seen["values"] == seen["together"] == [controller.get(name) for name in values] == [5, "abc", True]


@pytest.mark.parametrize(
    ("request_hex", "response_hex"),
    [
        ("4c 03 9104 72617465 0100", "cc000000 c400 16020000"),  # 1756-PM020: Read Tag of `rate`
        ("4c 03 9104 72617465 0200", "cc00ff01 0521"),  # beyond the end
        ("4c 03 9104 72617466 0100", "cc000401 0000"),  # no such tag
        ("4d 03 9104 72617465 ca00 0100 00000000", "cd00ff01 0721"),  # another type
        ("4d 03 9104 72617465 c400 0100 00", "cd001300"),
        ("4c 09 9104 72617465 0100", "cc002600"),
    ],
)
def test_responses_have_the_documented_status(request_hex, response_hex):
    controller = Controller({"rate": "DINT"})
    controller.set("rate", 534)
    assert controller.respond(bytes.fromhex(request_hex), 500) == bytes.fromhex(response_hex)
    assert controller.get("rate") == 534


def test_a_download_renumbers_tags_and_changes_handles():
    controller = Controller({"A": "DINT", "B": "DINT", "S": "T"}, {"T": {"X": "DINT"}})
    controller.set("B", 2)
    by_instance, structure = bytes.fromhex("4c 02 206b 2403 0100"), bytes.fromhex("4c 02 9101 5300 0100")
    before = [controller.respond(request, 500) for request in (by_instance, structure)]
    controller.download({"A": "DINT", "B": "DINT", "S": "T"}, {"T": {"X": "REAL"}})
    assert controller.get("B") == 2
    assert controller.respond(by_instance, 500) != before[0]
    assert controller.respond(structure, 500) != before[1]


PIECES = [
    b"\x91\x03Big\0",
    b"\x91\x04Text",
    b"\x28\x01",
    b"\x20\x6b\x24\0",
    b"\x20\x02\x24\x01",
    b"\x20\x06\x24\x01",
]


@given(
    service=st.sampled_from(b"\x01\x03\x0a\x0e\x4c\x4d\x4e\x52\x53\x54\x55\x5b"),
    path=st.lists(st.sampled_from(PIECES) | st.binary(min_size=2, max_size=2), max_size=3).map(b"".join),
    data=st.binary(max_size=48),
)
def test_any_request_gets_a_response(service, path, data):
    def frame(command, body):
        return struct.pack("<HHI16x", command, len(body), 0x51A70001) + body

    session, request = Session(Controller(TAGS)), bytes([service, len(path) // 2]) + path + data
    session.receive(frame(0x65, b"\1\0\0\0"), 0)
    response = session.receive(frame(0x6F, struct.pack("<6x5H", 2, 0, 0, 0xB2, len(request)) + request), 0)
    assert response[8] == 3 or response[40] == service | 0x80


def variables(*pairs):
    return [Variable(parse_tag(at), parse_type(kind)) for at, kind in pairs]


def test_the_project_is_derived_from_the_configured_names():
    controller = controller_for(
        variables(
            ("Program:P.M[2].Speed", "REAL"), ("program:p.m[0].Word.40", "BOOL"), ("T.ACC", "DINT"),
            ("T", "TIMER"), ("A[5]", "INT[10]"), ("F[40]", "BOOL"),
        )
    )  # fmt: skip
    assert controller.get("Program:P.M[2]") == {"Speed": 0.0, "Word": 0}
    assert controller.project.find("Program:P.M[1].Word")[0].type.name == "LINT"
    assert controller.get("T.DN") is controller.get("F[63]") is False
    assert controller.project.find("A")[0].count == 15


@reaches("drivers.logix.tools.project.MEMORY_MAX")
def test_a_huge_index_is_refused():
    with pytest.raises(ConfigError, match="A: found tags of 4,000,000,000 bytes"):
        controller_for(variables(("A[999999999]", "DINT")))


@pytest.mark.integration
def test_the_plant_shows_what_the_controller_holds():
    link = SimulatedLink(load(Path(__file__).parents[4] / "configs/plant", kinds()), "washer")
    shown = link.move(12)
    assert 60 <= shown["washer/wash_temp"] <= 75
    held = link.controller.get("Program:Wash.Chamber[2].Temperature")
    assert held == pytest.approx(shown["washer/wash_temp"])
    assert link.controller.get("Status") == 8 * shown["washer/press"]
