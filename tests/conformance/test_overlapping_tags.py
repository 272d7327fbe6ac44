"""The limits and inhibits of a tag also apply to the commands of other tags that set it."""

import asyncio
import itertools
from unittest.mock import patch

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from msgspec import UNSET

from driver_conformance import FLOW, LAWS, LEVEL
from driver_conformance.expectations import expect_initial_values
from driver_conformance.site import running_site
from gateway.config.load import load
from gateway.core.command import Outcome
from gateway.core.outputs import OutputIndex, overlap, part_of, split_output
from gateway.pipeline.commands.overlaps import Overlaps
from gateway.pipeline.plan.advice.dead_ends import dead_ends
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.conformance.bacnet_device import BacnetDevice
from tests.conformance.logix_controller import LogixController
from tests.conformance.modbus_device import ModbusDevice
from tests.conformance.mqtt_device import MqttSensor
from tests.conformance.opcua_server import OpcUaServer
from tests.conformance.virtual import check_in_virtual_time

LINKS = {
    "modbus": ({"host": "127.0.0.1"}, {"unit": 1, "bit_write": "mask"}),
    "s7": ({"host": "127.0.0.1"}, {}),
    "logix": ({"host": "127.0.0.1"}, {}),
    "slmp": ({"host": "127.0.0.1:1", "series": "q"}, {"bit_write": "rmw"}),
    "opcua": ({"url": "opc.tcp://127.0.0.1", "security": "none"}, {}),
    "mqtt": ({"url": "mqtt://127.0.0.1", "command_expiry": "never"}, {"topic": "lamp"}),
    "bacnet": ({"listen": "127.0.0.1:0", "broadcast": "127.0.0.1:47808"}, {"instance": 1}),
}


def compiled_site(folder, driver, **tags):
    link, device = LINKS[driver]
    tags = {name: {"write": {}, **keys} for name, keys in tags.items()}
    site = {"version": 1, "gateway": {"name": "g"}, "links": {"l": {"driver": driver, **link}}}
    (folder / "gateway.yaml").write_text(
        yaml.safe_dump(site | {"devices": {"d": {"link": "l", **device, "tags": tags}}})
    )
    return compile_site(load(folder, kinds()))


def tag(at, type_name=None, **keys):
    return {"at": at, **({"type": type_name} if type_name else {}), **keys}


def message(field, payload, type_name="int", **write):
    return tag(field, type_name, write={"topic": "./set", "payload": payload, **write})


STATE = message("state", {"state": "{value}"}, "bool", values={0: "OFF", 1: "ON"})
FADED = message("v", {"v": "{value}", "fade": 0})
CASES = [  # driver, the written tag, its value, the other tag, its current value, its value afterwards
    ("modbus", tag("hr:0", "uint32"), 0x0001_0002, tag("hr:1", "uint16", scale=0.5), None, 1.0),
    ("modbus", tag("hr:0", "uint16"), 0xFFFE, tag("hr:0", "int16", expr="value + 10"), None, 8.0),
    ("modbus", tag("hr:0", "uint16"), 0x0A50, tag("hr:0", "uint16", bits="4-7"), None, 5),
    ("modbus", tag("hr:0", "bool", bit=9), True, tag("hr:0", "uint16"), 3, 515),
    ("modbus", tag("hr:0", "bool", bit=9), True, tag("hr:0", "uint16"), None, None),
    ("modbus", tag("hr:1", "uint16"), 7, tag("hr:0", "uint32"), 0x0002_0001, 0x0002_0007),
    ("modbus", tag("di:0", write={"at": "hr:4", "bit": 1}), False, tag("hr:4", "uint16"), 7, 5),
    ("modbus", tag("hr:4", "bool", bit=1), True, tag("ir:0", "uint16", write={"at": "hr:4"}), 1, 3),
    ("modbus", tag("co:5"), True, tag("co:3", "bits", length=4), 1, 5),
    ("s7", tag("DB1.0.0", "Array[1..3] of Real"), [1, 2.5, 3], tag("DB1.4.0", "Real", scale=2), None, 5.0),
    ("s7", tag("DB1.2.0", "Int"), -4, tag("DB1.0.0", "Array[1..2] of Int"), [1, 2], [1, -4]),
    ("s7", tag("DB1.DBX0.1"), True, tag("DB1.DBW0", "Int"), 3, 515),
    ("s7", tag("DB1.DBD0", "DWord"), 0x7FC0_0000, tag("DB1.DBD0", "Real"), 1.0, None),  # NaN
    ("logix", tag("Zones[1]", "REAL[3]"), [1, 2.1, 3], tag("Zones[2]", "REAL"), None, 2.1),
    ("logix", tag("Zones[1]", "INT"), 9, tag("Zones", "INT[3]"), [1, 2, 3], [1, 9, 3]),
    ("logix", tag("Mode.9"), True, tag("Mode", "DINT"), 3, 515),
    ("logix", tag("Words[1].0"), True, tag("Words", "INT[2]"), [2, 2], [2, 3]),
    ("logix", tag("Grid", "INT[2,2]"), [[1, 2], [3, 4]], tag("Grid[1,0]", "INT"), None, [[1, 2], [3, 4]]),
    ("slmp", tag("D0", "DINT"), 0x0002_0001, tag("D1", "INT", scale=0.5), None, 1.0),
    ("slmp", tag("D1", "INT"), -4, tag("D0", "INT[3]"), [1, 2, 3], [1, -4, 3]),
    ("slmp", tag("D0.9"), True, tag("D0", "INT"), 3, 515),
    ("slmp", tag("D0.9"), True, tag("D0", "INT"), None, None),
    ("slmp", tag("K2M4", "WORD"), 0xF5, tag("K2M0", "WORD"), 0xFF, 0x5F),
    ("slmp", tag("ZR7", "WORD"), 0xFFFF, tag("R7", "INT"), None, -1),
    (
        "opcua",
        tag("/Press/Recipe", "structure"),
        {"Speed": 7, "Time": 9},
        tag("/Press/Recipe/Speed"),
        None,
        7,
    ),
    ("opcua", tag('ns=3;s="DB"."R"', "structure"), {"A": {"B": 2}}, tag('ns=3;s="DB"."R"."A"."B"'), None, 2),
    ("opcua", tag("/Press/Recipe", "structure"), {"Speed": 7}, tag("/Press/Recipe/Version"), None, UNSET),
    ("opcua", tag("/R", "structure"), [{"A": 1, "B": 2}, {"A": 3, "B": 4}], tag("/R/1/A"), None, [1, 3]),
    ("mqtt", message("level", {"state": "ON", "level": "{value}"}), 5, STATE, None, True),
    ("mqtt", STATE, True, message("level", {"state": "ON", "level": "{value}"}), None, UNSET),
    (
        "mqtt",
        message("a", '{"v": {value}, "ramp": 2}'),
        40,
        message("b", {"v": "{value}"}) | {"scale": 0.5},
        None,
        20,
    ),
    (
        "mqtt",
        message("a", {"id": 1, "v": "{value}"}),
        5,
        message("b", {"id": 2, "v": "{value}"}),
        None,
        UNSET,
    ),
    ("mqtt", message("b", {"v": 1, "w": "{value}", "fade": 2}), 5, FADED, None, 1),
    ("mqtt", message("v", {"v": "{value}", "fade": 2}), 5, FADED, None, 5),
    ("mqtt", message("b", {"v": "{value}", "fade": 2}), 5, FADED, None, UNSET),
    (
        "mqtt",
        message("a", {"channel": 1, "v": 1, "w": "{value}"}),
        5,
        message("b", {"channel": 2, "v": "{value}"}),
        None,
        UNSET,
    ),
    ("mqtt", message("a", "SPEED {value}"), 5, message("b", "TORQUE {value}"), None, UNSET),
    ("bacnet", tag("AV:1"), 500, tag("AV:1", scale=0.1), None, 50),
]


@pytest.mark.parametrize(("driver", "written", "value", "other", "current", "expected"), CASES)
def test_value_of_an_overlapping_tag(tmp_path, driver, written, value, other, current, expected):
    compiled = compiled_site(tmp_path, driver, written=written, other=other)
    overlaps = Overlaps(compiled.site, compiled.expressions)
    assert overlaps.of("d/written").all == ("d/other",)
    assert overlaps.value_after("d/other", current, written="d/written", value=value) == expected


@pytest.mark.parametrize(
    ("driver", "first", "second"),
    [
        ("modbus", tag("hr:0", "bool", bit=1), tag("hr:0", "uint16", bits="4-7")),
        ("s7", tag("DB1.DBW0", "Int"), tag("DB1.DBX2.0")),
        ("opcua", tag("/Recipe/Speed"), tag("/Recipe/Time")),
        ("opcua", tag("/Speed"), tag("/Speed/Limit")),  # the child of a number is not a part of it
        ("opcua", tag("ns=2;s=R", "structure"), tag("ns=3;s=R.A")),
        ("opcua", tag("ns=2;s=R", "structure"), tag("ns=2;s=R2.A")),
    ],
)
def test_tags_that_do_not_overlap(tmp_path, driver, first, second):
    compiled = compiled_site(tmp_path, driver, first=first, second=second)
    assert not Overlaps(compiled.site, compiled.expressions).of("d/first").all


STEPS = st.lists(st.sampled_from(["a", "b", "*", range(1), range(4), range(3, 6), range(6, 7)]), max_size=3)


@pytest.mark.slow
@given(
    st.lists(
        st.builds(lambda address, steps: part_of(address, *steps), st.sampled_from("xy*"), STEPS), max_size=8
    )
)
def test_the_index_finds_exactly_the_outputs_that_overlap(outputs):
    index = OutputIndex()
    for output in outputs:
        index.add(output, output)
    for first, second in itertools.product(outputs, repeat=2):
        (address, steps), (other_address, other_steps) = split_output(first), split_output(second)
        assert (second in index.overlapping(first)) == (
            address == other_address and overlap(steps, other_steps)
        )


def test_check_names_a_tag_without_limits_that_sets_one_with_limits(tmp_path):
    compiled = compiled_site(
        tmp_path,
        "modbus",
        word=tag("hr:0", "uint16"),
        speed=tag("hr:0", "uint8", byte="low", write={"max": 50}),
        start=tag("hr:1", "uint16", write={"min": 1, "max": 1}),
        stop=tag("hr:1", "uint16", write={"min": 2, "max": 2}),
    )
    assert [problem.found for problem in dead_ends(compiled)] == [
        "d/word, whose commands also set d/speed and are rejected if they exceed the limits there"
    ]


def check(adapter_class, tags, scenario):
    async def law(adapter):
        inputs = {name: adapter.device()["tags"][name] for name in (LEVEL, FLOW)}

        def edit(configuration):
            configuration["devices"]["device"]["tags"] = inputs | tags

        async with running_site(adapter, edit) as site:
            await expect_initial_values(site)
            await scenario(adapter, site, inputs)

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", adapter_class)


async def expect_rejected(site, name, value, text):
    before = site.adapter.device_state()
    outcome, reason = await site.command(name, value)
    assert (outcome, site.adapter.device_state()) == (Outcome.REJECTED, before)
    assert text in reason


SENT = Outcome.SENT, ""


def test_a_word_may_repeat_a_value_outside_the_limits_but_not_set_one():
    async def scenario(device, site, _inputs):
        assert await site.command("word", 0x0100) == SENT  # the speed is 0 already
        await expect_rejected(site, "word", 0x0133, "device/word also sets device/speed: 51 is above 50")
        result = await site.command_values([("start", 1), ("word", 0x0133)])
        assert (result.outcome, device.memory[85]) == (Outcome.REJECTED, 0)
        assert await site.command("word", 0x0105) == SENT
        await expect_rejected(site, "word", 0x0100, "0 is below 1")  # before the speed is read again
        assert await site.command("start", 1) == await site.command("stop", 2) == SENT

    tags = {
        "word": tag("hr:40", "uint16", write={}),
        "speed": tag("hr:40", "uint8", byte="low", write={"min": 1, "max": 50}),
        "start": tag("hr:42", "uint16", write={"min": 1, "max": 1}),
        "stop": tag("hr:42", "uint16", write={"min": 2, "max": 2}),
    }
    check(ModbusDevice, tags, scenario)


def test_bits_cannot_take_their_word_outside_its_limits():
    async def scenario(device, site, _inputs):
        results = await asyncio.gather(site.command("bit1", True), site.command("bit2", True))
        assert results == [
            SENT,
            (Outcome.REJECTED, "device/bit2 also sets device/mode: 6 is above 5, the maximum"),
        ]
        await expect_rejected(site, "bit2", True, "6 is above 5")
        device.store(40, b"\0\1")
        await asyncio.sleep(6)
        assert await site.command("bit2", True) == SENT
        assert device.memory[81] == 5
        device.store(40, b"\xff\xff")
        await asyncio.sleep(6)
        await expect_rejected(site, "bit2", True, "wait until device/mode is good, or write that tag instead")
        assert await site.command("mode", 0) == SENT

    tags = {f"bit{bit}": tag("hr:40", "bool", bit=bit, write={}) for bit in (1, 2)}
    check(ModbusDevice, tags | {"mode": tag("hr:40", "uint16", invalid=[65535], write={"max": 5})}, scenario)


DRIVE = {
    "mode": tag("hr:40", "uint16", write={"max": 2}),
    "fwd": tag("hr:40", "bool", bit=0, write={}),
    "rev": tag("hr:40", "bool", bit=1, write={}),
    "horn": tag("hr:42", "uint16", write={}),
}


def test_a_bit_is_checked_against_a_fresh_reading_of_its_word():
    async def scenario(device, site, _inputs):
        device.store(40, b"\0\1")
        await expect_rejected(site, "rev", True, "3 is above 2")
        device.store(40, b"\0\0")
        assert await site.command("rev", True) == await site.command("mode", 0) == SENT
        device.store(40, b"\0\1")  # just after the gateway's own write
        await expect_rejected(site, "rev", True, "3 is above 2")
        device.store(40, b"\0\0")
        assert await asyncio.gather(site.command("rev", True), site.command("mode", 0)) == [SENT, SENT]
        assert device.memory[81] == 0  # the stop did not overtake the command that waited for its reading
        device.silence()
        async with asyncio.timeout(8):
            await expect_rejected(site, "rev", True, "device/mode")

    check(ModbusDevice, DRIVE, scenario)


def test_a_substitute_does_not_count_as_the_word_in_the_device():
    async def scenario(device, site, _inputs):
        device.store(40, b"\0\1")
        await site.override("substitute", "mode", value="0")
        await asyncio.sleep(6)
        await expect_rejected(site, "rev", True, "to a value that is unknown or invalid")
        await site.override("release", "mode")
        await asyncio.sleep(6)
        await expect_rejected(site, "rev", True, "3 is above 2")

    check(ModbusDevice, DRIVE, scenario)


def test_a_logix_bit_is_checked_against_a_fresh_reading_of_its_word():
    async def scenario(device, site, _inputs):
        device.controller.set("Control", 1)
        await expect_rejected(site, "rev", True, "3 is above 2")
        device.controller.set("Control", 0)
        assert (await site.command("rev", True), device.controller.get("Control")) == (SENT, 2)

    tags = {"mode": tag("Control", "DINT", write={"max": 2}), "rev": tag("Control.1", write={})}
    check(LogixController, tags, scenario)


def test_a_recipe_is_checked_with_its_earlier_values_before_any_is_written():
    async def scenario(device, site, _inputs):
        result = await site.command_values([("fwd", True), ("rev", True)])
        assert (result.outcome, device.memory[81]) == (Outcome.REJECTED, 0)
        device.store(40, b"\0\1")
        result = await site.command_values([("horn", 1), ("rev", True)])
        assert (result.outcome, device.memory[85]) == (Outcome.REJECTED, 0)
        result = await site.command_values([("fwd", False), ("rev", True)])
        assert (result.outcome, device.memory[81]) == (Outcome.SENT, 2)

    check(ModbusDevice, DRIVE, scenario)


PULSED = {"kick": tag("hr:40", "bool", bit=0, write={"pulse": "10s"}), "rev": DRIVE["rev"]}


def test_no_pulse_ends_outside_the_limits_of_its_word():
    async def scenario(device, site, _inputs):
        for word in (b"\0\0", b"\0\1"):
            device.store(40, word)
            await expect_rejected(site, "kick", True, "also sets device/mode: at the end of its pulse")
        device.store(40, b"\0\2")
        result = await site.command_values([("kick", True), ("rev", False)])
        assert (result.outcome, device.memory[81]) == (Outcome.REJECTED, 2)
        assert await site.command("kick", True) == SENT
        await expect_rejected(site, "rev", False, "at the end of the pulse of device/kick")
        device.store(40, b"\0\1")  # the device's own change does not stop the end
        await asyncio.sleep(11)
        assert device.memory[81] == 0

    check(ModbusDevice, PULSED | {"mode": tag("hr:40", "uint16", write={"min": 1})}, scenario)


def test_a_recipe_writes_nothing_if_a_later_variable_is_missing():
    async def scenario(device, site, _inputs):
        device.controller.set("Control", 0)
        result = await site.command_values([("mode", 1), ("gone", 1)])
        assert (result.outcome, device.controller.get("Control")) == (Outcome.REJECTED, 0)
        assert result.reason.startswith("device/gone: ")

    tags = {"mode": tag("Control", "DINT", write={}), "gone": tag("Gone", "DINT", write={})}
    check(LogixController, tags, scenario)


def test_a_recipe_writes_nothing_if_expect_fails_for_a_later_value():
    async def law(adapter):
        def edit(configuration):
            device = configuration["devices"]["device"]
            device["tags"] = device["tags"] | {
                "free": tag("hr:44", "uint16", write={}),
                "horn": DRIVE["horn"],
            }
            device["expect"] = {"layout": {"at": "hr:43", "values": [0], "covers": "hr:42"}}

        async with running_site(adapter, edit) as site:
            await expect_initial_values(site)
            adapter.store(43, b"\0\7")
            result = await site.command_values([("free", 1), ("horn", 2)])
            assert (result.outcome, adapter.memory[89]) == (Outcome.REJECTED, 0)
            assert result.reason.startswith("device/horn: the map does not fit the device (layout): found 7")
            await asyncio.sleep(6)
            adapter.store(43, b"\0\0")  # no scan has shown this yet
            assert (await site.command_values([("free", 1), ("horn", 2)])).outcome is Outcome.SENT

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", ModbusDevice)


ELSEWHERE = {
    "word": tag("hr:44", "uint16", write={"at": "hr:40", "max": 15}),
    "bit0": tag("hr:40", "bool", bit=0, write={}),
    "bit4": tag("hr:40", "bool", bit=4, write={}),
}


def test_bits_of_a_word_that_is_read_from_another_address(tmp_path):
    async def scenario(_device, site, _inputs):
        assert await site.command("bit0", True) == await site.command("bit4", False) == SENT
        await expect_rejected(site, "bit4", True, "is read from another address; write device/word instead")

    check(ModbusDevice, ELSEWHERE, scenario)
    (problem,) = dead_ends(compiled_site(tmp_path, "modbus", **ELSEWHERE))
    assert problem.found.startswith("d/bit4, which sets a part of d/word")


@pytest.mark.parametrize("type_name", ["uint16", "int16"])
@pytest.mark.parametrize(("low", "high"), [(None, 15), (0, 10), (1, 15), (4, 4095), (2, None), (None, 32767)])
def test_check_names_exactly_the_bits_that_can_take_a_word_outside_its_limits(tmp_path, type_name, low, high):
    limits = {key: limit for key, limit in (("min", low), ("max", high)) if limit is not None}
    bits = {f"b{bit}": tag("hr:0", "bool", bit=bit) for bit in (0, 1, 3, 4, 15)}
    compiled = compiled_site(tmp_path, "modbus", word=tag("hr:0", type_name, write=limits), **bits)
    first = -32768 if type_name == "int16" else 0
    values = range(first if low is None else low, first + 65536 if high is None else high + 1)
    words = {value & 0xFFFF for value in values}
    assert {problem.found.split(",")[0] for problem in dead_ends(compiled)} == {
        f"d/{name}" for name, keys in bits.items() if any(w ^ 1 << keys["bit"] not in words for w in words)
    }


def test_the_limits_of_a_disabled_device_apply():
    async def law(adapter):
        def edit(configuration):
            device = configuration["devices"]["device"]
            configuration["devices"]["off"] = device | {"enabled": False, "tags": {"mode": DRIVE["mode"]}}
            device["tags"] = device["tags"] | {"raw": tag("hr:40", "uint16", write={}), "rev": DRIVE["rev"]}

        async with running_site(adapter, edit) as site:
            await expect_initial_values(site)
            await expect_rejected(site, "raw", 3, "also sets off/mode: 3 is above 2")
            await expect_rejected(site, "rev", True, "its device is disabled; enable off")
            assert await site.command("raw", 2) == await site.command("rev", False) == SENT

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", ModbusDevice)


def test_a_template_may_repeat_the_value_of_an_inhibited_tag_but_not_change_it():
    async def scenario(device, site, inputs):
        await site.override("inhibit", "state")
        await expect_rejected(site, "dimmer", 5, "also sets device/state, whose current value is unknown")
        device.set_value("state", "OFF")
        await asyncio.sleep(1)
        await expect_rejected(
            site, "dimmer", 5, "device/dimmer also sets device/state, and device/state is inhibited"
        )
        device.set_value("state", "ON")
        await asyncio.sleep(1)
        assert await site.command("dimmer", 5) == SENT
        await site.reload(inputs | {"dimmer": tags["dimmer"]})
        await expect_initial_values(site)
        await expect_rejected(site, "dimmer", 6, "writes to the output of device/state")

    tags = {
        "state": message("state", {"state": "{value}", "fade": 0}, "bool"),
        "dimmer": message("dimmer", {"state": "ON", "dimmer": "{value}", "fade": 2}, verify="none"),
    }
    check(MqttSensor, tags, scenario)


@pytest.mark.integration
@pytest.mark.parametrize(("inhibited", "other", "value"), [("zones", "zone", 3), ("zone", "zones", [3, 4])])
def test_an_inhibit_covers_an_array_and_its_elements_even_without_its_tag(inhibited, other, value):
    async def scenario(_server, site, inputs):
        await site.override("inhibit", inhibited)
        await expect_rejected(site, other, value, "is inhibited")
        await site.reload(inputs | {other: tags[other]})
        await expect_initial_values(site)
        await expect_rejected(site, other, value, "is inhibited")
        await site.override("release", inhibited)
        assert await site.command(other, value) == SENT

    tags = {
        "zones": tag("nsu=urn:device;s=zones", "structure", write={}),
        "zone": tag("nsu=urn:device;s=zones[1]", write={}),
    }
    check(OpcUaServer, tags, scenario)


@pytest.mark.integration
def test_releasing_a_bacnet_override_does_not_change_an_inhibited_value():
    async def scenario(device, site, _inputs):
        device.objects["setpoint"].command(30.0, 8)
        await site.override("inhibit", "setpoint")
        await expect_rejected(site, "manual", False, "writes to the output of device/setpoint")
        await site.override("release", "setpoint")
        assert await site.command("manual", False) == SENT  # despite the minimum

    tags = {
        "setpoint": tag("analog-value:1", write={"min": 1}),
        "manual": tag("analog-value:1", override=8, write={}),
    }
    check(BacnetDevice, tags, scenario)


def test_only_a_bit_that_can_leave_a_strict_enum_is_unsafe(tmp_path):
    mode = tag("hr:40", "uint16", enum={0: "stop", 1: "fwd", 2: "rev"}, write={"enum": "strict"})
    compiled = compiled_site(tmp_path, "modbus", mode=mode, rev=DRIVE["rev"])
    overlaps, writable = Overlaps(compiled.site, compiled.expressions), compiled.writables["d/mode"]
    assert overlaps.is_safe("d/mode", writable, written="d/rev", value=False)
    assert not overlaps.is_safe("d/mode", writable, written="d/rev", value=True)
