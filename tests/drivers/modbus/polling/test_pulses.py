"""A pulse ends, whatever happens to the device, the configuration or the process."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from gateway.core.alarms import Alarms
from gateway.core.command import SET, Action, Assignment, Operation, Outcome, RejectionCause
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import PULSES, is_backed_up
from gateway.pipeline.views.interventions import OverrideRequest
from tests.drivers.modbus.gateway_rig import HEAD, LatePlc, in_virtual_time, running
from tests.drivers.modbus.rig import MS, Plc, S

pytestmark = pytest.mark.slow

LINK = "links: {plc: {driver: modbus, host: 127.0.0.1}}\n"
SITE = (
    LINK
    + """devices:
  d:
    link: plc
    unit: 1
    tags:
      horn: {at: "co:5", write: {pulse: 500ms, long_pulse: 8s}}
      group: {at: "co:4", type: bits, length: 3, write: {}}
"""
)
RENAMED = SITE.replace("plc", "io").replace("horn", "siren").replace("co:5", "co:9")
MOVED = SITE.replace("127.0.0.1", "127.0.0.2")
ON, OFF = "05 0005 ff00", "05 0005 0000"
LONG = Action(Operation.PULSE, is_long_pulse=True)
VERSION_1 = b"""{"version": 1, "ends": [{"peer": "tcp 127.0.0.1:502", "output": "unit 1 hr:7 mask 0x0004",
"device": "old", "tag": "gone", "write": {"unit": 1, "table": 3, "start": 7, "count": 1, "mask": 4,
"function": "multiple", "bit_write": "rmw", "within_ns": 2000000000}}]}"""


def pulse(gateway, action=SET, *, value=True):
    return gateway.dispatcher.command("d", "horn", value, issuer="test", action=action)


def overdue(gateway):
    return "".join(component.reason for component in gateway.links.components() if component.name == "pulses")


def alarms(gateway):
    states = gateway._ports.service(Alarms).current()
    return [state for state in states if "pulses" in state.name and state.is_active]


async def reload(gateway, folder, text):
    (folder / "gateway.yaml").write_text(HEAD + text)
    await gateway._reloader.reload()


def store(folder, body):
    (folder / "state").mkdir()
    AtomicFile(RealFileSystem(), folder / "state" / PULSES).write(body)


@in_virtual_time
async def test_durations_and_readings(tmp_path):
    plc = LatePlc(0.05)
    async with running(tmp_path, SITE, plc) as gateway:
        for action, duration_ms in (SET, 500), (LONG, 8000), (Action(Operation.PULSE, 700 * MS), 700):
            plc.asked.clear()
            assert (await pulse(gateway, action)).outcome is Outcome.SENT
            await asyncio.sleep(0.3)
            assert gateway.hub.image.find("d", "horn").value is True
            assert (await pulse(gateway)).cause is RejectionCause.BUSY
            assert (
                await gateway.dispatcher.command("d", "group", 7, issuer="test")
            ).cause is RejectionCause.BUSY
            await asyncio.sleep(9)
            began, ended = [at for at, _unit, pdu in plc.asked if pdu[0] == 5]
            assert round((ended - began) / MS) == duration_ms
            assert gateway.hub.image.find("d", "horn").value is False
        assert "max_pulse" in (await pulse(gateway, Action(Operation.PULSE, 11 * S))).reason
        assert "a pulse to off" in (await pulse(gateway, LONG, value=False)).reason
        assert (plc.writes(), overdue(gateway)) == ([ON, OFF], "")


@in_virtual_time
async def test_end_is_repeated_despite_an_inhibit_with_an_alarm(tmp_path):
    plc = LatePlc()
    async with running(tmp_path, SITE + "alarms: {}", plc) as gateway:
        await pulse(gateway)
        plc.silent = {1}
        await gateway._core.overrides._add(OverrideRequest(action="inhibit", tag="d/horn", by="test"))
        await asyncio.sleep(45)
        assert "d/horn (tcp 127.0.0.1:502, unit 1 co:5) may still be on" in overdue(gateway)
        assert (plc.words[5], len(alarms(gateway))) == (1, 1)
        plc.silent = set()
        await asyncio.sleep(50)
        assert (plc.words[5], plc.writes().count(ON), alarms(gateway)) == (0, 1, [])
        assert (await pulse(gateway)).cause is RejectionCause.INHIBITED


@in_virtual_time
async def test_state_at_the_first_write_ends_the_pulse_after_a_kill(tmp_path):
    plc, killed = LatePlc(), tmp_path / "killed"
    (killed / "state").mkdir(parents=True)

    def copy_state(device, request):
        if request[2] == bytes.fromhex(ON):
            shutil.copy(tmp_path / "state" / PULSES, killed / "state")
        return Plc.normal_response(device, request)

    plc.reply = copy_state
    async with running(tmp_path, SITE, plc) as gateway:
        await pulse(gateway, LONG)
    assert plc.writes() == [ON, OFF], "a shutdown ends the pulse"
    for expected in [OFF, OFF], []:
        plc = LatePlc()
        async with running(killed, RENAMED, plc) as gateway:
            assert (plc.writes(), overdue(gateway)) == (expected, "")


@in_virtual_time
async def test_end_follows_the_physical_address_through_reloads(tmp_path):
    plc = LatePlc()
    async with running(tmp_path, SITE, plc) as gateway:
        await pulse(gateway)
        plc.disconnect()
        await reload(gateway, tmp_path, MOVED)
        plc.network.is_listening = True
        await asyncio.sleep(10)
        assert plc.writes() == [ON], "another device gets no write"
        assert "no running link has this address" in overdue(gateway)
        await reload(gateway, tmp_path, LINK.replace("plc", "io"))
        await asyncio.sleep(2)
        assert (plc.writes(), overdue(gateway)) == ([ON, OFF, OFF], "")


@in_virtual_time
async def test_commands_wait_for_a_pulse_that_a_reload_has_interrupted(tmp_path):
    plc = LatePlc()
    async with running(tmp_path, SITE, plc) as gateway:
        await pulse(gateway)
        plc.silent = {1}
        await reload(gateway, tmp_path, SITE.replace("host:", "timeout: 3s, host:"))
        plc.silent = set()
        await asyncio.sleep(0.1)
        older = asyncio.create_task(gateway.dispatcher.command("d", "group", 7, issuer="test"))
        await asyncio.sleep(0.1)
        assert not older.done()
        assert (await pulse(gateway, value=False)).outcome is Outcome.SENT, "off does not overtake it"
        assert (await older).outcome is Outcome.SENT
        assert plc.writes()[-3:] == [OFF, "0f 0004 0003 0107", OFF]


@pytest.mark.parametrize(("action", "duration_ms"), [(SET, 500), (LONG, 5000)])
@in_virtual_time
async def test_reload_ends_a_pulse_before_it_closes_the_link(tmp_path, action, duration_ms):
    plc = LatePlc()
    async with running(tmp_path, SITE, plc) as gateway:
        await pulse(gateway, action)
        await reload(gateway, tmp_path, MOVED)
        began, ended = [at for at, _unit, pdu in plc.asked if pdu[0] == 5]
        assert (round((ended - began) / MS, -2), overdue(gateway)) == (duration_ms, "")


@in_virtual_time
async def test_failures_at_the_beginning(tmp_path):
    plc, obstacle = LatePlc(), tmp_path / "state" / f"{PULSES}.new"
    async with running(tmp_path, SITE, plc) as gateway:
        obstacle.mkdir()
        assert ((await pulse(gateway)).cause, plc.writes()) == (RejectionCause.STORAGE, [])
        obstacle.rmdir()
        del plc.words[5]
        assert (await pulse(gateway)).outcome is Outcome.REJECTED
        await asyncio.sleep(1)
        assert (plc.writes(), overdue(gateway)) == ([ON], "")
        plc.words[5] = 0
        plc.pieces = lambda data: [] if data.endswith(bytes.fromhex(ON)) else [data]
        assert (await pulse(gateway)).outcome is Outcome.UNKNOWN
        await asyncio.sleep(3)
        assert plc.writes() == [ON, ON, OFF]


@in_virtual_time
async def test_stored_format(tmp_path):
    store(tmp_path, VERSION_1)
    plc = LatePlc()
    plc.words[7] = 7
    async with running(tmp_path, SITE, plc):
        assert plc.requests(16) == 2 * [bytes.fromhex("10 0007 0001 02 0003")]


@in_virtual_time
async def test_unknown_version_writes_nothing_and_is_reported(tmp_path):
    store(tmp_path, VERSION_1.replace(b'"version": 1', b'"version": 2'))
    plc = LatePlc()
    async with running(tmp_path, SITE, plc) as gateway:
        assert "found version 2, expected 1" in overdue(gateway)
        assert ((await pulse(gateway)).cause, plc.writes()) == (RejectionCause.STORAGE, [])


def test_ends_are_neither_backed_up_nor_restored():
    assert not is_backed_up(PULSES)


SHARED_REGISTER = (
    LINK
    + """devices:
  d:
    link: plc
    unit: 1
    bit_write: rmw
    tags:
      horn: {at: "hr:5", bit: 0, write: {pulse: 500ms, long_pulse: 8s}}
      reset: {at: "hr:5", bit: 1, write: {}}
      speed: {at: "hr:6", type: float32, expr: "value + 2", write: {expr: "value - 2"}}
"""
)


@pytest.mark.parametrize(("action", "duration_ms", "words"), [(SET, 500, [1, 0, 2]), (LONG, 8000, [1, 3, 0])])
@in_virtual_time
async def test_a_bit_that_the_device_resets_does_not_prolong_a_pulse(tmp_path, action, duration_ms, words):
    plc = LatePlc()
    async with running(tmp_path, SHARED_REGISTER, plc) as gateway:
        await pulse(gateway, action)
        assert (await gateway.dispatcher.command("d", "reset", True, issuer="test")).outcome is Outcome.SENT
        plc.words[5] &= ~2
        await asyncio.sleep(12)
        written_ns = {pdu[-1]: at for at, _unit, pdu in plc.asked if pdu[0] == 6}
        assert (round((written_ns[0] - written_ns[1]) / MS), [*written_ns]) == (duration_ms, words)


@pytest.mark.parametrize("is_pulsing", [True, False])
@in_virtual_time
async def test_a_recipe_that_would_meet_a_pulse_writes_nothing(tmp_path, is_pulsing):
    plc = LatePlc()
    horn = Assignment(device="d", tag="horn", value=True)
    recipe = [Assignment(device="d", tag="speed", value=8), horn]
    async with running(tmp_path, SHARED_REGISTER, plc) as gateway:
        if is_pulsing:
            await pulse(gateway, LONG)
        result = await gateway.dispatcher.command_all(
            recipe if is_pulsing else [*recipe, horn], issuer="test"
        )
        assert (result.outcome, result.cause, plc.words[6]) == (Outcome.REJECTED, RejectionCause.BUSY, 0)
        await asyncio.sleep(9)
        assert (await gateway.dispatcher.command_all(recipe, issuer="test")).outcome is Outcome.SENT
