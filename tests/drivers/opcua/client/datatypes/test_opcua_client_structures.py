"""Reading and writing arrays and server-defined structures, tested against asyncua's server."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.command import Outcome, RejectionCause
from tests.drivers.opcua.asyncua_server import machine
from tests.drivers.opcua.reading_client import reading

pytestmark = pytest.mark.interop
TAGS = """
pump: {at: /Press/Pump, type: structure, write: {verify: readback}},
pumps: {at: "nsu=urn:acme;s=Pumps", type: structure, write: {}},
levels: {at: /Press/Levels, type: structure, write: {verify: readback}},
names: {at: /Press/Names, type: structure, write: {}},
range: {at: /Press/Range, type: structure, write: {}},
born: {at: /Press/Born, type: string, write: {}},
copy: {at: /Press/Copy, type: structure, call: [value], write: {}},
"""
PUMP = {
    "Speed": 1.5,
    "Mode": 1,
    "Limits": [{"Low": 0.1, "High": 2.0}],
    "Counts": [1, 2],
    "Since": "2027-01-15T08:00:00Z",
}


def test_read_value_can_be_modified_and_written_back(tmp_path):
    async def scenario() -> None:
        async with machine() as server, reading(tmp_path, server.url, TAGS) as client:
            await client.until(lambda: len(client.shown.points) == 6)
            assert client.shown.points == {
                "d/pump": (PUMP, "good"),
                "d/pumps": ([PUMP, PUMP], "good"),
                "d/levels": ([0.1, 0.2], "good"),
                "d/names": (["a", "b"], "good"),
                "d/range": ({"low": 0.0, "high": 10.0}, "good"),
                "d/born": ("2027-01-15T08:00:00Z", "good"),
            }
            assert (await client.write("copy", PUMP)).value == PUMP, "a method takes and returns it"
            changed = PUMP | {"Name": "north", "Limits": [], "Counts": [7]}
            assert (await client.write("pump", changed)).outcome is Outcome.VERIFIED
            assert (await server.node("Pump").read_value()).Name == "north"
            for tag, value in {
                "pumps": [changed],
                "levels": [1.5],
                "names": [],
                "range": {"low": 1, "high": 2},
                "born": "2026-01-01T00:00:00.5Z",
            }.items():
                result = await client.write(tag, value)
                assert result.outcome in {Outcome.SENT, Outcome.VERIFIED}, result
                await client.until(lambda tag=tag, value=value: client.value(tag) == (value, "good"))

    asyncio.run(scenario())


REFUSED = [
    (
        "pump",
        {"Speed": 1},
        "missing field Mode, Limits, Counts, Since: Pump has Speed (double), Name (string)",
    ),
    ("pump", PUMP | {"Pace": 1}, "unknown field Pace: Pump has Speed (double)"),
    (
        "pump",
        PUMP | {"Counts": [1, 70000]},
        "Counts: the value is out of range for the server's type INT16: -32768 to 32767",
    ),
    ("levels", {"a": 1}, "found an object, but the server expects an array of FLOAT"),
    ("levels", [1, "x"], "[1]: cannot convert 'x' to the server's type FLOAT"),
]


def test_mismatched_value_is_rejected_with_server_type(tmp_path):
    async def scenario() -> None:
        async with machine() as server, reading(tmp_path, server.url, TAGS) as client:
            await client.until(lambda: len(client.shown.points) == 6)
            for tag, value, reason in REFUSED:
                assert client.driver.validate_command(client.command(tag, value)).startswith(reason)
                result = await client.write(tag, value)
                assert (result.outcome, result.cause) == (Outcome.REJECTED, RejectionCause.VALUE)
                assert result.reason.startswith(reason)

    asyncio.run(scenario())


def test_the_check_before_a_recipe_uses_the_current_type_of_the_node(tmp_path):
    async def scenario() -> None:
        async with machine() as server:
            from asyncua import ua

            node = await server.node("Press").add_variable(server.space, "Count", 1, ua.VariantType.Int16)
            await node.set_writable()
            async with reading(tmp_path, server.url, "n: {at: /Press/Count, type: int, write: {}}") as client:
                await client.until(lambda: client.value("n") == (1, "good"))
                assert "INT16: -32768 to 32767" in client.driver.validate_command(client.command("n", 70000))
                assert (await client.write("n", 32767)).outcome is Outcome.SENT
                # A new program widens the variable. asyncua allows no write that changes the type.
                stored = server.server.iserver.aspace[node.nodeid].attributes[ua.AttributeIds.Value]
                stored.value = ua.DataValue(ua.Variant(0, ua.VariantType.Int32))
                await node.write_value(2, ua.VariantType.Int32)
                await client.until(lambda: client.value("n") == (2, "good"))
                assert (await client.write("n", 70000)).outcome is Outcome.SENT

    asyncio.run(scenario())
