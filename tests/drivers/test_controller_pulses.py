"""S7 and Logix bits are pulsed like Modbus coils, whose tests cover the shared timing in more detail."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from unittest.mock import patch

import pytest

from drivers.logix.tools.controller import Controller
from gateway.config.load import load
from gateway.core.command import SET, Action, Assignment, Operation, Outcome, RejectionCause
from gateway.core.errors import ConfigError
from gateway.disk.state_directory import PULSES
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.views.interventions import OverrideRequest
from tests.drivers.controller_site import HEAD, command, overdue, reload, running
from tests.drivers.logix.logix_rig import Cable
from tests.drivers.modbus.gateway_rig import in_virtual_time, request
from tests.drivers.s7.memory_plc import MemoryPlc
from tests.features.redundancy.command_rig import CommandRig, command_site
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

LONG = Action(Operation.PULSE, is_long_pulse=True)
SITE = """links: {{plc: {{driver: {0}, host: 127.0.0.1}}}}
devices:
  d:
    link: plc
    tags:
      horn: {{at: {1}, write: {{pulse: 500ms, long_pulse: 8s}}}}
      lamp: {{at: {2}, write: {{pulse: 500ms, latch: true, verify: readback}}}}
      byte: {{at: {3}, type: SInt, write: {{}}}}
"""


class S7:
    """A byte whose bit 0 is on, with the horn at bit 1 and the lamp at bit 2."""

    site = SITE.format("s7", "DB1.DBX0.1", "DB1.DBX0.2", "DB1.DBB0")

    def __init__(self):
        self.plc = MemoryPlc({1: b"\1"})

    def plugged_in(self):
        return patch("asyncio.open_connection", self.plc.open_connection)

    def byte(self):
        return self.plc.blocks[1][0]

    def mute(self, *, is_mute):
        self.plc.is_mute = is_mute


class Logix:
    """The same byte in a Logix controller."""

    site = SITE.format("logix", "Outputs.1", "Outputs.2", "outputs")

    def __init__(self):
        self.plc = Controller({"Outputs": "SINT"})
        self.plc.set("Outputs", 1)
        self.cable = Cable(self.plc)
        self.plugged_in = self.cable.plugged_in

    def byte(self):
        return self.plc.get("Outputs")

    def mute(self, *, is_mute):
        self.cable.alter = lambda _request, response: b"" if is_mute else response


@pytest.fixture(params=[S7, Logix])
def device(request):
    device = request.param()
    with device.plugged_in():
        yield device


@in_virtual_time
async def test_durations_busy_outputs_and_a_latch(tmp_path, device):
    async with running(tmp_path, device.site) as gateway:
        for action, duration_s in (SET, 0.5), (LONG, 8), (Action(Operation.PULSE, 700_000_000), 0.7):
            assert (await command(gateway, "horn", True, action)).outcome is Outcome.SENT
            await asyncio.sleep(duration_s - 0.02)
            for tag, value in ("horn", True), ("horn", False), ("byte", 0):
                assert (await command(gateway, tag, value)).cause is RejectionCause.BUSY
            assert device.byte() == 0b011
            await asyncio.sleep(0.06)
            assert (device.byte(), gateway.hub.image.find("d", "horn").value) == (0b001, False)
        assert (
            "max_pulse" in (await command(gateway, "horn", True, Action(Operation.PULSE, 11 * 10**9))).reason
        )
        train = await command(gateway, "horn", True, Action(is_short_pulse=True, pulse_count=3))
        assert (train.cause, device.byte()) == (RejectionCause.OPERATION, 0b001)
        assert "a pulse to off" in (await command(gateway, "horn", False, LONG)).reason
        await command(gateway, "horn", True)
        assert (await command(gateway, "lamp", True)).outcome is Outcome.VERIFIED
        await asyncio.sleep(1)
        assert (device.byte(), overdue(gateway)) == (0b101, "")
        await command(gateway, "lamp", True, Action(Operation.PULSE))
        await asyncio.sleep(1)
        assert device.byte() == 0b001


@in_virtual_time
async def test_a_pulse_ends_after_an_inhibit_and_an_outage(tmp_path, device):
    async with running(tmp_path, device.site) as gateway:
        await command(gateway, "horn", True, LONG)
        await gateway._core.overrides._add(OverrideRequest(action="inhibit", tag="d/horn", by="test"))
        device.mute(is_mute=True)
        await asyncio.sleep(60)
        assert device.byte() == 0b011
        assert "d/horn (tcp 127.0.0.1:" in overdue(gateway)
        device.mute(is_mute=False)
        await asyncio.sleep(10)
        assert (device.byte(), overdue(gateway)) == (0b001, "")


@in_virtual_time
async def test_a_pulse_ends_at_a_reload_and_after_a_kill(tmp_path, device):
    killed = tmp_path / "killed"
    (killed / "state").mkdir(parents=True)
    without_horn = "\n".join(line for line in device.site.splitlines() if "horn" not in line)
    async with running(tmp_path, device.site) as gateway:
        await command(gateway, "horn", True, LONG)
        shutil.copy(tmp_path / "state" / PULSES, killed / "state")
        await reload(gateway, tmp_path, without_horn)
        assert (device.byte(), overdue(gateway)) == (0b001, "")
        await asyncio.sleep(1)
        await command(gateway, "byte", 0b011)
    async with running(killed, without_horn.replace("link: plc", "link: plc\n    enabled: false")) as gateway:
        assert (device.byte(), "no running link" in overdue(gateway)) == (0b011, True)
        await reload(gateway, killed, without_horn)
        await asyncio.sleep(1)
        assert (device.byte(), "is sent again" in overdue(gateway)) == (0b001, True)
        await asyncio.sleep(1.1)
        assert overdue(gateway) == ""


@contextlib.asynccontextmanager
async def after_a_kill(folder, device, link_timeout):
    """Yield a gateway 1.5 s after its start. Its predecessor was killed while it pulsed the lamp."""
    killed = folder / "killed"
    (killed / "state").mkdir(parents=True)
    async with running(folder, device.site) as gateway:
        await command(gateway, "lamp", True, Action(Operation.PULSE))
        shutil.copy(folder / "state" / PULSES, killed / "state")
    async with running(killed, device.site.replace("host:", f"timeout: {link_timeout}, host:")) as gateway:
        yield gateway


async def timed(execution):
    """Return a command's outcome, and the whole seconds that it took."""
    loop = asyncio.get_running_loop()
    began_s = loop.time()
    return (await execution).outcome, int(loop.time() - began_s)


@in_virtual_time
async def test_after_a_kill_a_command_waits_until_the_old_writes_have_expired(tmp_path, device):
    async with after_a_kill(tmp_path, device, "9s") as gateway:
        assert await timed(command(gateway, "lamp", False)) == (Outcome.VERIFIED, 0)
        assert await timed(command(gateway, "horn", True)) == (Outcome.SENT, 0)
        assert await timed(command(gateway, "lamp", True, Action(Operation.PULSE))) == (Outcome.REJECTED, 0)
        assert await timed(command(gateway, "lamp", True)) == (Outcome.VERIFIED, 7)
        await asyncio.sleep(20)
        assert (device.byte(), overdue(gateway)) == (0b101, "")


@pytest.mark.parametrize(("expiry", "expected"), [("9s", (True, 7, 0b111)), ("20s", (False, 0, 0b001))])
@in_virtual_time
async def test_after_a_kill_a_recipe_waits_before_its_first_write(tmp_path, device, expiry, expected):
    recipe = [Assignment(device="d", tag=tag, value=True) for tag in ("horn", "lamp")]
    async with after_a_kill(tmp_path, device, expiry) as gateway:
        outcome, waited_s = await timed(gateway.dispatcher.command_all(recipe, issuer="test"))
        assert (not outcome.is_unexecuted, waited_s, device.byte()) == expected


@in_virtual_time
async def test_a_stop_sends_an_end_that_waits_behind_a_lost_read(tmp_path, device):
    async with running(tmp_path, device.site) as gateway:
        await command(gateway, "horn", True, LONG)
        device.mute(is_mute=True)
        gateway.links.read_now("d")
        await asyncio.sleep(0.1)
        device.mute(is_mute=False)
    assert device.byte() == 0b001


@in_virtual_time
async def test_a_bridge_or_a_server_pulses_the_output_once(tmp_path, device):
    server = 'links: {hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}, '
    routes = """bridge: [{from: d/lamp, to: d/horn}]
expose: [{link: hmi, unit: 1, points: {d/horn: {at: "co:0", write: true}}}]
"""
    async with running(tmp_path, device.site.replace("links: {", server) + routes) as gateway:
        assert (await request(gateway, "05 0000 ff00"), device.byte()) == ("05 0000 ff00", 0b011)
        await asyncio.sleep(1)
        assert device.byte() == 0b001
        await command(gateway, "lamp", True)
        await asyncio.sleep(0.3)
        assert device.byte() == 0b111
        writes = device.plc.writes
        await asyncio.sleep(60)
        assert (device.byte(), device.plc.writes) == (0b101, writes + 1)


@pytest.mark.simulation
@pytest.mark.parametrize("is_shared", [True, False])
def test_the_partner_ends_a_pulse(tmp_path, is_shared):
    site, device = command_site(), S7()
    site["links"]["cpu"] = {"driver": "s7", "host": "127.0.0.1", "shared": is_shared}
    site["devices"]["d"] = {
        "link": "cpu",
        "expect": {"layout": {"at": "DB1.DBW2", "values": [7]}},
        "tags": {"horn": {"at": "DB1.DBX0.1", "write": {"pulse": "1h"}}},
    }
    device.plc.blocks[1] += b"\0\0\7"
    connect = asyncio.open_connection

    def open_connection(host, port, **options):
        return device.plc.open_connection(host, port) if port == 102 else connect(host, port, **options)

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            await asyncio.sleep(2)
            await rig[1].call(lambda: rig.commands(1).command("d", "horn", True, issuer="test"))
            await rig[1].kill()
            assert device.byte() == 0b011
            await rig.until_active(2)
            await asyncio.sleep(2)
            assert (device.byte(), device.plc.writes) == (0b001, 3)

    with patch("asyncio.open_connection", open_connection):
        run(main())


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("write: {}", "write: {pulse: 1s}", "pulse for type"),
        ("latch: true, ", "", "readback of an output that is only pulsed"),
        ("pulse: 500ms, long", "long", "long_pulse without pulse"),
    ],
)
def test_invalid_keys(tmp_path, device, old, new, message):
    (tmp_path / "gateway.yaml").write_text(HEAD + device.site.replace(old, new))
    with pytest.raises(ConfigError, match=message):
        load(tmp_path, kinds())
