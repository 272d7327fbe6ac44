"""Switches that travel for longer than a control centre waits, through a whole gateway in virtual time."""

import asyncio
import json
import struct
from contextlib import asynccontextmanager, closing, suppress
from functools import partial

import pytest

from drivers.dnp3.wire.link import encode_all
from drivers.iec61850.tools.relay import SimulatedRelay, information
from gateway.core.encoding import ber
from gateway.features.alarms.service import AlarmService
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.runtime.connections import moving_switches
from tests.features.redundancy.substation_rig import CLOSED, OPEN, SerialStation
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import Network
from tests.support.virtual_time import run

pytestmark = pytest.mark.simulation

TRAVEL_S = 12
CONTROLS = {"breaker": "CSWI1", "isolator": "CSWI2"}
POINTS = ["q1/breaker", "q1/isolator", "q1/again", "rtu/isolator"]  # `again` operates the isolator too
CONFIRMED, TERMINATED, NEGATIVE = 7, 10, 0x40
SUCCESS, ALREADY_ACTIVE, BLOCKED = 0, 5, 15
EDITS = {
    "links": {
        '"driver": "iec61850"': '"driver": "iec61850", "timeout": "4s"',
        '"protocol"': '"timeout": "4s", "protocol"',
    },
    "tags": {
        '"tags": {"breaker"': '"tags": {"new": {"at": "LD0/CSWI1.Pos.stVal", "type": "double"}, "breaker"',
        '"tags": {"isolator"': '"tags": {"new": {"at": 9, "type": "double"}, "isolator"',
    },
    "server": {'"points": {"q1/breaker": {"at": 300': '"points": {"q1/breaker": {"at": 299'},
    "nothing that restarts": {'"own": true}': '"own": true}\njournal: {"audit_max": "16MB"}'},
}


def now_s():
    return asyncio.get_running_loop().time()


class SlowRelay(SimulatedRelay):
    """Its isolator takes `TRAVEL_S`. `operations` lists the nodes that it has operated, with the time."""

    def __init__(self, clock, model):
        super().__init__(clock)
        self.operations, self.fault = [], None
        members = []
        for node in CONTROLS.values():
            members.append(self.add(at := f"QLD0/{node}.Pos.stVal", "double"))
            self.set(at, OPEN)
            self.add_control(f"QLD0/{node}.Pos", at, model)
        self.add_block("QLD0/LLN0.rcb01", members)
        self.on_operate = self._move

    def _move(self, at, position):
        self.operations.append((at[5:10], now_s()))
        if "CSWI1" in at:
            self.set(at, position)
        else:
            self.set(at, 0)
            if self.fault != "stuck":
                asyncio.get_running_loop().call_later(TRAVEL_S, self.set, at, position)

    def write(self, name, value, client, later):
        if name[1] != "CSWI2$CO$Pos$Oper":
            return super().write(name, value, client, later)
        number = ber.split(value[2:])[2][1]
        if self.fault == "interlocked":
            client(information(name, None, cause=10, number=number))
            return 3
        error = super().write(name, value, client, later)
        if later:
            end = information(name, value, cause=16 if self.fault == "stuck" else None, number=number)
            asyncio.get_running_loop().call_later(TRAVEL_S, client, end)
            later.clear()
        return error


class SlowStation(SerialStation):
    def __init__(self, clock):
        super().__init__(clock, 0)
        self.fault, self._queue_now, self._queue = None, self._queue, self._queue_late

    def _queue_late(self, asdu):
        if (asdu[0], asdu[2]) == (46, CONFIRMED) and self.fault == "interlocked":
            self._queue_now(asdu[:2] + bytes([CONFIRMED | NEGATIVE]) + asdu[3:])
        elif (asdu[0], asdu[2]) == (46, TERMINATED):
            end = asdu[:2] + bytes([TERMINATED | NEGATIVE * bool(self.fault)]) + asdu[3:]
            asyncio.get_running_loop().call_later(TRAVEL_S, self._queue_now, end)
        else:
            self._queue_now(asdu)


def configuration(write, again):
    def switch(node, keys):
        return {"at": f"LD0/{node}.Pos.stVal", "type": "double", "write": keys}

    sizes = {"cause": 1, "common_address": 1, "object_address": 2}
    tags = {
        "breaker": switch("CSWI1", {}),
        "isolator": switch("CSWI2", write),
        "again": switch("CSWI2", again),
    }
    station = {"isolator": {"at": 2, "type": "double", "write": {"termination": "wait", "timeout": "20s"}}}
    commandable = {"write": True, "command_only": True}
    site = {
        "version": 1,
        "gateway": {"name": "gw"},
        "alarms": {"own": True},
        "links": {
            "q1": {"driver": "iec61850", "host": "127.0.0.1:10201"},
            "rtu": {"driver": "iec104", "protocol": "iec101", "host": "127.0.0.1:4001", "sizes": sizes},
            "iec": {"driver": "iec104", "role": "server", "listen": "127.0.0.1:2404"},
            "dnp": {"driver": "dnp3", "role": "outstation", "listen": "127.0.0.1:20000"}
            | {"local": 10, "masters": {"main": 1}},
        },
        "devices": {
            "q1": {"link": "q1", "ied": "Q", "reports": ["LD0/LLN0.rcb"], "instance": 1, "tags": tags},
            "rtu": {"link": "rtu", "common_address": 3, "tags": station},
        },
        "expose": [
            {
                "link": "iec",
                "common_address": 1,
                "points": {
                    tag: {"at": 300 + n, "type": "double", **commandable} for n, tag in enumerate(POINTS)
                },
            },
            {
                "link": "dnp",
                "points": {tag: {"at": f"bo:{n}", **commandable} for n, tag in enumerate(POINTS)},
            },
        ],
    }
    return "".join(f"{key}: {json.dumps(value)}\n" for key, value in site.items())


class Bay:
    def __init__(self, folder, model):
        self.machine = Machine(1, folder, network=Network("bay"), name=1)
        self.relay, self.station = SlowRelay(self.machine.clock, model), SlowStation(self.machine.clock)

    def alarms(self):
        service = self.machine.gateway._ports.service(AlarmService)
        return [str(alarm) for alarm in service.current() if "unfinished" in str(alarm)]

    def outcomes(self):
        """Return the final outcomes in the audit."""
        files = self.machine.state.rglob("audit/commands-*.jsonl")
        records = [json.loads(line) for path in files for line in path.read_text().splitlines()]
        return [item["outcome"] for item in records if item["outcome"] != "accepted" and "step" not in item]

    async def reload(self, edit, after_s=2):
        """Reload with the replacements of `EDITS[edit]`, and return how long that takes."""
        await asyncio.sleep(after_s)
        before = text = (self.machine.config / "gateway.yaml").read_text()
        for old, new in EDITS[edit].items():
            text = text.replace(old, new)
        assert text != before
        self.machine.configure(text)
        start_s = now_s()
        assert not await self.machine.reload()
        return now_s() - start_s

    async def command(self, tag):
        """Close a switch as a sender that is not a control centre, and return the result."""
        service = self.machine.gateway._ports.host(CommandDispatcher)
        return await self.machine.call(lambda: service.command(*tag.split("/"), CLOSED, issuer="test"))

    async def iec104(self, tag):
        """Close a switch. Return each response's cause, and whether it came after the travel."""
        responses = []
        reader, writer = await asyncio.open_connection("127.0.0.1", 2404)
        with closing(writer), suppress(asyncio.IncompleteReadError):  # a reload can restart the server
            writer.write(bytes.fromhex("680407000000"))
            await reader.readexactly(6)
            writer.write(
                struct.pack("<BBHHBBHHHxB", 0x68, 14, 0, 0, 46, 1, 6, 1, 300 + POINTS.index(tag), CLOSED)
            )
            start_s, received = now_s(), 0
            while now_s() < start_s + 30:
                frame = await reader.readexactly((await reader.readexactly(2))[1])
                if frame[0] == 0x43:
                    writer.write(bytes.fromhex("680483000000"))
                elif not frame[0] & 1:
                    received += 1
                    writer.write(struct.pack("<BBHH", 0x68, 4, 1, received << 1))
                    if frame[4] == 46:
                        responses.append((frame[6], now_s() - start_s >= TRAVEL_S))
        return responses

    @asynccontextmanager
    async def master(self):
        """Yield a function that closes switches in one DNP3 request. It returns statuses and delay."""
        reader, writer = await asyncio.open_connection("127.0.0.1", 20000)
        sequence = 0

        async def close(*tags):
            nonlocal sequence
            sequence, start_s = sequence + 1, now_s()
            controls = b"".join(struct.pack("<3BIIx", POINTS.index(tag), 0x41, 1, 0, 0) for tag in tags)
            request = bytes([0xC0, 0xC0 | sequence, 5, 12, 1, 0x17, len(tags)]) + controls
            writer.writelines(encode_all(0xC4, 10, 1, [request]))
            fragment = b""
            while fragment[1:2] != b"\x81":
                size = (await reader.readexactly(10))[2] - 5
                blocks = await reader.readexactly(size + 2 * -(-size // 16))
                fragment = b"".join(blocks[at : at + 18][:-2] for at in range(0, len(blocks), 18))[1:]
            assert fragment[0] & 15 == sequence, "a second response to the request before"
            return list(fragment[19::12]), now_s() - start_s

        with closing(writer):
            yield close


def in_bay(folder, scenario, *, model=4, write=(), again=(), fault=None):
    async def main():
        bay = Bay(folder, model)
        bay.relay.fault = bay.station.fault = fault
        await asyncio.start_server(bay.relay.serve, port=10201)
        await asyncio.start_server(bay.station.serve, port=4001)
        bay.machine.configure(configuration(dict(write), dict(again)))
        await bay.machine.start()
        try:
            await asyncio.sleep(5)
            await scenario(bay)
        finally:
            await bay.machine.kill()

    run(main())


SWITCHES = {
    "enhanced security": ("q1/isolator", {}),
    "read-back": ("q1/isolator", {"model": 1, "write": {"verify": "readback", "within": "15s"}}),
    "station": ("rtu/isolator", {}),
}
RESPONSES = {
    None: [(CONFIRMED, False), (TERMINATED, True)],
    "stuck": [(CONFIRMED, False), (TERMINATED | NEGATIVE, True)],
    "interlocked": [(CONFIRMED | NEGATIVE, False)],
}


def each_switch_with(name, values):
    """Combine the switches with the values. Only a diagonal, which has each of them, is not `long`."""
    period = min(len(SWITCHES), len(values))
    cases = [
        pytest.param(
            *switch, value, id=f"{value}-{kind}", marks=pytest.mark.long if (row - column) % period else ()
        )
        for row, (kind, switch) in enumerate(SWITCHES.items())
        for column, value in enumerate(values)
    ]
    return pytest.mark.parametrize(("tag", "keys", name), cases)


@each_switch_with("fault", RESPONSES)
def test_iec104_server_confirms_the_acceptance_and_terminates_at_the_end(tmp_path, tag, keys, fault):
    async def scenario(bay):
        assert await bay.iec104(tag) == RESPONSES[fault]

    in_bay(tmp_path, scenario, fault=fault, **keys)


@each_switch_with("fault", ["stuck", "interlocked", None])
def test_outstation_responds_at_the_acceptance_and_a_later_failure_is_an_alarm(tmp_path, tag, keys, fault):
    async def scenario(bay):
        async with bay.master() as close:
            statuses, delay_s = await close(tag)
            assert statuses == [BLOCKED if fault == "interlocked" else SUCCESS]
            assert delay_s < 2
            await asyncio.sleep(25)
            assert (await close("q1/breaker"))[0] == [SUCCESS]
        assert [tag in alarm for alarm in bay.alarms()] == ([True] if fault == "stuck" else [])
        audit = "".join(path.read_text() for path in bay.machine.state.rglob("audit/*.jsonl"))
        assert ('"unknown"' in audit) == (fault == "stuck")
        await asyncio.sleep(120)
        assert len(bay.alarms()) == (fault == "stuck"), "it is listed until it is acknowledged"
        assert not list(bay.machine.gateway.dispatcher.components())

    in_bay(tmp_path, scenario, fault=fault, **keys)


@pytest.mark.parametrize("second", ["q1/isolator", "rtu/isolator"])
def test_each_failure_after_an_acknowledgement_raises_the_alarm_again(tmp_path, second):
    async def scenario(bay):
        service = bay.machine.gateway._ports.service(AlarmService)
        for tag in "q1/isolator", second:
            async with bay.master() as close:
                assert (await close(tag))[0] == [SUCCESS]
            await asyncio.sleep(TRAVEL_S + 6)
            (alarm,) = service.current()
            assert not alarm.is_acknowledged
            assert not await bay.machine.call(partial(service.acknowledge, alarm.name, by="anna"))
            await asyncio.sleep(10)
            assert service.find(alarm.name).is_acknowledged

    in_bay(tmp_path, scenario, fault="stuck")


def test_other_senders_wait_for_the_end_and_raise_no_alarm(tmp_path):
    async def scenario(bay):
        start_s = now_s()
        result = await bay.command("q1/isolator")
        assert now_s() - start_s >= TRAVEL_S
        assert (result.outcome.value, "time limit" in result.reason) == ("unknown", True)
        await asyncio.sleep(10)
        assert not bay.alarms()

    in_bay(tmp_path, scenario, fault="stuck")


@pytest.mark.parametrize("keys", [{}, {"model": 1, "write": {"verify": "readback", "within": "15s"}}])
def test_moving_switch_blocks_only_itself(tmp_path, keys):
    async def scenario(bay):
        async with bay.master() as close:
            for tag, status in [
                ("q1/isolator", SUCCESS),
                ("q1/breaker", SUCCESS),
                ("q1/isolator", ALREADY_ACTIVE),
                ("q1/again", ALREADY_ACTIVE),
            ]:
                assert (await close(tag))[0] == [status], tag
            await asyncio.sleep(2 * TRAVEL_S)
            assert [node for node, _ in bay.relay.operations] == ["CSWI2", "CSWI1"]
            assert (await close("q1/again"))[0] == [SUCCESS]

    in_bay(tmp_path, scenario, **keys)


@pytest.mark.parametrize("tag", ["write", "again"])
def test_switch_without_interlocking_moves_alone(tmp_path, tag):
    async def scenario(bay):
        async with bay.master() as close:
            assert (await close("q1/isolator"))[0] == [SUCCESS]
        assert "Pos has `interlock: false`" in (await bay.command("q1/breaker")).reason
        await asyncio.sleep(2 * TRAVEL_S)
        assert [node for node, _ in bay.relay.operations] == ["CSWI2"]

    in_bay(tmp_path, scenario, **{tag: {"interlock": False}})


def test_controls_of_one_dnp3_request_do_not_overlap(tmp_path):
    async def scenario(bay):
        async with bay.master() as close:
            assert (await close("q1/isolator", "q1/breaker"))[0] == [SUCCESS, SUCCESS]
            (_, first_s), (_, second_s) = bay.relay.operations
            assert second_s - first_s >= TRAVEL_S
            await asyncio.sleep(1)
            statuses, delay_s = await close("q1/breaker", "q1/isolator")
            assert (statuses, delay_s < 2) == ([SUCCESS, SUCCESS], True)

    in_bay(tmp_path, scenario)


async def restart(bay, ending="stop"):
    await getattr(bay.machine, ending)()
    await asyncio.sleep(100)
    await bay.machine.start()


@each_switch_with("ending", ["stop", "kill", "power_cut"])
def test_stop_during_the_travel_is_an_alarm_after_the_start(tmp_path, tag, keys, ending):
    async def scenario(bay):
        async with bay.master() as close:
            assert (await close(tag))[0] == [SUCCESS]
            await restart(bay, ending)
        await restart(bay, "kill")  # before the alarm is active
        await asyncio.sleep(10)
        assert [tag in alarm for alarm in bay.alarms()] == [True]
        await asyncio.sleep(60)
        await restart(bay)
        await asyncio.sleep(10)
        assert not list(bay.machine.gateway.dispatcher.components()), "it is reported once"

    in_bay(tmp_path, scenario, **keys)


@pytest.mark.parametrize("fault", [None, "stuck"])
def test_kill_just_after_the_travel_is_an_alarm_only_if_it_failed(tmp_path, fault):
    async def scenario(bay):
        async with bay.master() as close:
            await close("q1/isolator")
        await asyncio.sleep(TRAVEL_S + 0.5)
        await restart(bay, "kill")
        await asyncio.sleep(10)
        assert ["time limit" in alarm for alarm in bay.alarms()] == ([True] if fault else [])

    in_bay(tmp_path, scenario, fault=fault)


@each_switch_with("edit", EDITS)
def test_reload_lets_a_moving_switch_finish(tmp_path, tag, keys, edit):
    async def scenario(bay):
        responses, waited_s = await asyncio.gather(bay.iec104(tag), bay.reload(edit))
        assert responses == [(CONFIRMED, False), (TERMINATED, True)]
        assert waited_s < (2 if edit == "nothing that restarts" else TRAVEL_S + 3)
        await asyncio.sleep(10)
        assert bay.outcomes() in (["sent"], ["verified"])
        assert not bay.alarms()

    in_bay(tmp_path, scenario, **keys)


def test_breaker_can_be_operated_while_a_reload_waits(tmp_path):
    async def scenario(bay):
        both = asyncio.gather(bay.command("q1/isolator"), bay.reload("links"))
        await asyncio.sleep(9)
        assert (await bay.command("q1/breaker")).outcome.is_confirmed
        assert (await both)[0].outcome.is_confirmed

    in_bay(tmp_path, scenario)


def test_reload_waits_for_a_switch_that_is_accepted_after_it_began(tmp_path):
    async def scenario(bay):
        queue = bay.station._queue
        bay.station._queue = lambda asdu: asyncio.get_running_loop().call_later(3, queue, asdu)
        responses, _ = await asyncio.gather(bay.iec104("rtu/isolator"), bay.reload("links", after_s=1))
        assert responses == [(CONFIRMED, False), (TERMINATED, True)]

    in_bay(tmp_path, scenario)


@each_switch_with("edit", ["links", "server"])
def test_reload_that_cannot_wait_reports_the_true_end(tmp_path, monkeypatch, tag, keys, edit):
    monkeypatch.setattr(moving_switches, "TRAVEL_S", 1)

    async def scenario(bay):
        _, waited_s = await asyncio.gather(bay.iec104(tag), bay.reload(edit))
        assert waited_s < TRAVEL_S - 3
        await asyncio.sleep(20)
        is_cut = edit == "links"
        assert [outcome == "unknown" for outcome in bay.outcomes()] == [is_cut]
        assert [tag in alarm for alarm in bay.alarms()] == [True] * is_cut

    in_bay(tmp_path, scenario, **keys)


def test_stop_does_not_wait_for_a_reload_that_waits(tmp_path):
    async def scenario(bay):
        async with bay.master() as close:
            await close("q1/isolator")
        reload = asyncio.create_task(bay.reload("links", after_s=0))
        await asyncio.sleep(2)
        start_s = now_s()
        assert await bay.machine.stop() == 0
        assert now_s() - start_s < 5
        reload.cancel()
        await bay.machine.start()
        await asyncio.sleep(10)
        assert len(bay.alarms()) == 1

    in_bay(tmp_path, scenario)
