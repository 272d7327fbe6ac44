"""Scans of the simulated controller: all kinds of tags, packets, fragments and downloads."""

import asyncio
import math

import pytest

from drivers.logix import catalog
from drivers.logix import client as client_module
from drivers.logix.browse import TagTree
from drivers.logix.tools.controller import Controller
from drivers.logix.wire import messages
from tests.drivers.logix.logix_rig import Cable, connected, reader
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

TYPES = {
    "Name20": 20,
    "Motor": {"Run": "BOOL", "Fault": "BOOL", "Speed": "REAL", "Name": "Name20", "Flags": "BOOL[64]"},
    "Line": {"Count": "LINT", "Motors": "Motor[2]", "Dwell": "TIMER"},
}


def scans(controller, texts, *changes):
    """Scan once, and again after each change. Return the results."""

    async def main():
        async with connected(Cable(controller)) as client:
            read = reader(client, texts)
            results = [await read()]
            for change in changes:
                change()
                results.append(await read())
            return results

    return run(main())


def unchanged():
    pass


@pytest.mark.parametrize("size", [4002, 504])
def test_every_kind_of_tag(size):
    numbers = {
        "BOOL": True, "SINT": -128, "INT": -32768, "DINT": 2**31 - 1, "LINT": -(2**63), "USINT": 255,
        "UINT": 65535, "UDINT": 2**32 - 1, "ULINT": 2**64 - 1, "REAL": 0.1, "LREAL": 1e300,
    }  # fmt: skip
    others = {
        "Grid": "INT[2,3]",
        "Text": "STRING",
        "Short": "Name20",
        "Names": "STRING[2]",
        "Big": "DINT[70000]",
    }
    plc = Controller({f"A{name}": name for name in numbers} | others | {"Program:Main.L": "Line[3]"}, TYPES)
    plc.connection_size_max = size
    expected = {f"a{name} {name}": value for name, value in numbers.items()} | {
        "Grid[1,2] INT": 6,
        "Text STRING": "Füller",
        "Short STRING": "x" * 20,
        "Names[1] STRING": "b",
        "Big[300] DINT": 3,
        "Big[69999] DINT": 4,
        "Program:Main.L[2].Motors[1].Speed REAL": 1.1,
        "Program:Main.L[2].Motors[1].Fault BOOL": True,
        "Program:Main.L[2].Motors[1].Name STRING": "M1",
        "Program:Main.L[2].Dwell.PRE DINT": 500,
    }
    for text, value in expected.items():
        plc.set(text.split()[0], value)
    motor = {"Run": False, "Fault": True, "Speed": 1.1, "Name": "M1", "Flags": [False] * 64}
    idle = motor | {"Fault": False, "Speed": 0.0, "Name": ""}
    timer = {"PRE": 500, "ACC": 0, "EN": False, "TT": False, "DN": False}
    expected |= {
        "ASINT.7": True,
        "ASINT.6": False,
        "ALINT.63": True,
        "AREAL REAL": 0.1,
        "Grid INT[2,3]": [[0, 0, 0], [0, 0, 6]],
        "Grid[1,1] INT[2]": [0, 6],
        "Names STRING[2]": ["", "b"],
        "Big DINT[2000]": [0] * 300 + [3] + [0] * 1699,
        "Program:Main.L[2].Dwell TIMER": timer,
        "program:main.l[2].motors STRUCT[2]": [idle, motor],
        "Program:Main.L[2] STRUCT": {"Count": 0, "Motors": [idle, motor], "Dwell": timer},
    }
    assert scans(plc, expected, unchanged, unchanged) == [list(expected.values())] * 3


@pytest.mark.parametrize("micro800", [False, True])
def test_bool_arrays_are_indexed_by_words_except_in_a_micro800(micro800):
    plc = Controller({"Flags": "BOOL[96]"}, micro800=micro800)
    flags = [index in {1, 31, 37, 95} for index in range(96)]
    for index, flag in enumerate(flags):
        plc.set(f"Flags[{index}]", flag)
    texts = [f"Flags[{index}] BOOL" for index in range(97)] + ["Flags BOOL[96]", "Flags[30] BOOL[8]"]
    for *elements, beyond, whole, part in scans(plc, texts, unchanged):
        assert (elements, whole, part) == (flags, flags, flags[30:38])
        assert beyond.startswith("bad/no-such-address: Flags[96]")


def test_a_bool_array_in_an_array_of_structures_belongs_to_its_own_element():
    plc = Controller({"Udt": "Motor[9]"}, TYPES)
    plc.set("Udt[8].Flags[40]", True)
    assert scans(plc, ["Udt[8].Flags[40] BOOL", "Udt[0].Flags[40] BOOL"]) == [[True, False]]


def test_a_failure_affects_only_its_own_tag():
    plc = Controller({"N": "DINT", "R": "REAL[2]", "S": "STRING", "U": "STRING", "M": "Motor"}, TYPES)
    plc.set("N", 7)
    plc.set("R", [math.nan, 2.5])
    plc.set("S.LEN", 83)
    plc.set("U", "ü".encode().decode("windows-1252"))
    expected = {
        "Gone DINT": "bad/no-such-address: Gone: no such tag",
        "R REAL[3]": "bad/no-such-address: R: the elements extend beyond the end",
        "N REAL": "bad/config-fault: N: found DINT, expected REAL",
        "N STRING": "bad/config-fault: N: found DINT, expected STRING",
        "N.32": "bad/config-fault: N.32: found DINT, expected an integer with bit 32",
        "M STRING": "bad/config-fault: M: found Motor, expected STRING",
        "M TIMER": "bad/config-fault: M: found Motor, expected TIMER",
        "M DINT": "bad/config-fault: M: found a structure or string, expected DINT",
        "M.Flags BOOL": "bad/config-fault: M.Flags: found DWORD or a BOOL array",
        "R[0] REAL": "bad/invalid: R[0]: the value is not a finite number",
        "S STRING": "bad/invalid: S: found a string with LEN 83",
        "U STRING": "bad/invalid: U: found text in UTF-8",
    }
    for values in scans(plc, [*expected, "N DINT", "R REAL[2]", "U STRING utf-8"], unchanged):
        assert [value[: len(text)] for value, text in zip(values, expected.values(), strict=False)] == [
            *expected.values()
        ]
        assert values[-3:] == [7, [None, 2.5], "ü"]


@pytest.mark.parametrize(("size", "requests"), [(4002, 4), (504, 29)])
def test_many_tags_share_a_request(size, requests):
    plc = Controller({f"T{number:03}": "DINT" for number in range(1000)})
    plc.connection_size_max = size
    for number in range(1000):
        plc.set(f"T{number:03}", number)
    texts = [f"T{number:03} DINT" for number in range(1000)]
    assert scans(plc, texts) == [list(range(1000))]
    assert 1 < plc.services[messages.MULTIPLE] <= requests


def test_structures_larger_than_expected_are_read_and_then_planned_by_their_size():
    plc = Controller({f"B{n}": "Block" for n in range(6)}, {"Block": {"Data": "DINT[400]"}})
    for n in range(6):
        plc.set(f"B{n}.Data[399]", n)
    packets = []
    results = scans(plc, [f"B{n} STRUCT" for n in range(6)], *[lambda: packets.append(plc.packets)] * 3)
    assert results == [[{"Data": [0] * 399 + [n]} for n in range(6)]] * 4
    assert packets[2] - packets[1] == 3 + 1  # two structures in each packet, and the change counters


def test_a_download_that_renumbers_and_retypes_tags_swaps_no_values():
    plc = Controller({"A": "DINT", "B": "DINT", "C": "DINT"})
    for value, name in enumerate("ABC", 1):
        plc.set(name, value)
    new = {"Late": "DINT", "C": "DINT", "B": "REAL", "A": "DINT"}
    before, after = scans(plc, ["A DINT", "B DINT", "C DINT", "Late DINT"], lambda: plc.download(new))
    assert before[:3] == [1, 2, 3]
    assert after == [1, "bad/config-fault: B: found REAL, expected DINT; correct the tag's `type`", 3, 0]


@pytest.mark.parametrize("members", [{"B": "DINT", "A": "DINT"}, {"B": "INT", "A": "REAL"}])
def test_a_changed_structure_is_decoded_with_its_new_definition(members):
    plc = Controller({"P": "Pair"}, {"Pair": {"A": "DINT", "B": "DINT"}})
    plc.set("P", {"A": 1, "B": 2})
    handles = []

    def keep_handle(_request, response):
        """A handle is a checksum of the members' types, so swapping two names does not change it."""
        for marker in (b"\xcc\0\0\0\xa0\x02", b"\x02\0\0\0\x02\0\x01\0\0\0"):
            if (at := response.find(marker) + len(marker)) >= len(marker) and members["B"] == "DINT":
                handles.append(response[at : at + 2])
                return response[:at] + handles[0] + response[at + 2 :]
        return response

    async def main():
        cable = Cable(plc)
        cable.alter = keep_handle
        async with connected(cable) as client:
            read = reader(client, ["P STRUCT"])
            assert await read() == [{"A": 1, "B": 2}]
            plc.download({"P": "Pair"}, {"Pair": members})
            plc.set("P", {"A": 3, "B": 4})
            assert await read() == [{"A": 3, "B": 4}]

    run(main())


def test_a_definition_that_cannot_be_read_is_requested_again():
    plc = Controller({"T": "TIMER", "N": "DINT"})

    async def main():
        async with connected(Cable(plc)) as client:
            read = reader(client, ["T TIMER", "N DINT"])
            plc.unsupported.add(messages.LIST_INSTANCES)
            timer, number = await read()
            assert ("cannot read the structure's definition" in timer, number) == (True, 0)
            plc.unsupported.clear()
            await asyncio.sleep(11)
            assert (await read())[0]["PRE"] == 0

    run(main())


def test_a_micro800_gets_no_route_and_no_packets():
    plc = Controller({"N": "DINT", "Text": "STRING"}, micro800=True)
    plc.set("Text", "abc")
    assert scans(plc, ["N DINT", "Text STRING"], lambda: plc.set("Text", "longer")) == [
        [0, "abc"],
        [0, "longer"],
    ]
    assert not plc.services[messages.MULTIPLE]


def test_a_controller_that_rejects_packets_gets_single_requests():
    plc = Controller({"A": "DINT", "B": "INT"})
    plc.unsupported.add(messages.MULTIPLE)
    assert scans(plc, ["A DINT", "B INT"], unchanged, unchanged) == [[0, 0]] * 3
    assert plc.services[messages.MULTIPLE] == 1


def test_a_cancelled_request_does_not_receive_or_pass_on_another_response():
    plc = Controller({"A": "DINT", "B": "DINT"})
    plc.set("B", 2)

    async def main():
        async with connected(Cable(plc)) as client:
            first = asyncio.create_task(reader(client, ["A DINT"])())
            await asyncio.sleep(0)
            first.cancel()
            assert await reader(client, ["B DINT"])() == [2]

    run(main())


@reaches("drivers.logix.catalog.DEPTH_MAX")
def test_structures_that_are_nested_too_deeply_are_bad():
    types = {"T0": {"N": "DINT"}} | {f"T{n}": {"In": f"T{n - 1}"} for n in range(1, catalog.DEPTH_MAX + 1)}
    plc = Controller({"Deep": f"T{catalog.DEPTH_MAX}", "Fine": f"T{catalog.DEPTH_MAX - 1}"}, types)
    [[deep, fine]] = scans(plc, ["Deep STRUCT", "Fine STRUCT"])
    assert "nested more than 32 levels" in deep
    assert list(fine) == ["In"]


@reaches("drivers.logix.catalog.SYMBOLS_MAX", "drivers.logix.client.TAG_BYTES_MAX")
def test_long_tag_lists_and_large_tags_are_limited(monkeypatch):
    plc = Controller({f"N{n}": "DINT" for n in range(600)} | {"T": "TIMER", "Big": "DINT[5000]"})
    [[timer, big]] = scans(plc, ["T TIMER", "Big DINT[5000]"])
    assert (timer["PRE"], len(big)) == (0, 5000)
    monkeypatch.setattr(catalog, "SYMBOLS_MAX", 500)
    monkeypatch.setattr(client_module, "TAG_BYTES_MAX", 10_000)
    [[timer, big]] = scans(plc, ["T TIMER", "Big DINT[5000]"])
    assert "more than 500 tags" in timer
    assert big.startswith("bad/config-fault: Big: the response is too large")


@pytest.mark.parametrize("texts", [["A DINT"], ["A DINT", "B DINT"]])
def test_a_new_type_of_the_same_size_is_noticed_in_the_next_response(texts):
    plc = Controller({"A": "DINT", "B": "DINT"})
    before, after = scans(plc, texts, lambda: plc.download({"A": "REAL", "B": "DINT"}))
    assert before[0] == 0
    assert str(after[0]).startswith("bad/config-fault: A: found REAL, expected DINT")


@pytest.mark.parametrize("micro800", [False, True])
def test_an_undecodable_string_is_null_in_an_array(micro800):
    plc = Controller({"Texts": "STRING[2]"}, micro800=micro800)
    plc.set("Texts", ["ok", "\x81"])
    ((whole, element),) = scans(plc, ["Texts STRING[2]", "Texts[1] STRING"])
    assert whole == ["ok", None]
    assert element.startswith("bad/invalid")


@pytest.mark.parametrize(("micro800", "listed"), [(False, "BOOL[128]"), (True, "DWORD[4]")])
def test_a_dword_array_is_listed_as_bools_except_in_a_micro800(micro800, listed):
    async def main():
        async with connected(Cable(Controller({"W": "DWORD[4]"}, micro800=micro800))) as client:
            return await TagTree(client).find("W")

    assert run(main()).detail == listed
