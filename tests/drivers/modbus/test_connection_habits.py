"""Devices with connection quirks: slow after connecting, closing early, or unresponsive on an
old connection.
"""

from __future__ import annotations

import asyncio
import logging

import pytest

from drivers.modbus.link import ModbusLink
from drivers.modbus.one_shot_client import OneShotClient
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Response
from gateway.aio.endpoint import LinkState
from tests.aio.memory import LoopClock
from tests.drivers.modbus.rig import Plc, Request, Rig, S, driven, frame
from tests.support.virtual_time import now_ns, run

pytestmark = pytest.mark.slow

LINK = "links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 500ms%s}}\n"
ONE = 'devices: {d: {link: plc, unit: 1, tags: {a: {at: "hr:0", type: uint16, write: {}}}}}\n'


class SlowAfterConnect(Plc):
    """Never responds on a connection that gets a request within a second of connecting."""

    def __init__(self) -> None:
        super().__init__()
        self.reply = SlowAfterConnect.respond_if_client_waited
        self._connected_ns: dict[int, int] = {}
        self._mute: set[int] = set()

    def respond_if_client_waited(self, request: Request) -> bytes:
        """Respond only if the client waited after connecting."""
        number = len(self.network.wires)
        if now_ns() - self.network.attempts_ns[-1] < S:
            self._mute.add(number)
        return b"" if number in self._mute else self.normal_response(request)


def test_no_request_during_pause_after_connect() -> None:
    plc = SlowAfterConnect()

    async def script(rig: Rig) -> None:
        result = await rig.command("d/a", 9, within_s=5)
        assert result.outcome.value == "rejected", "the link was not up yet"
        await asyncio.sleep(0.5)
        result = await rig.command("d/a", 9, within_s=5)
        assert result.outcome.value == "sent", "commands wait for the end of the pause, too"
        await asyncio.sleep(10)
        assert rig.shown.points["d/a"] == (9, "good")
        assert rig.driver.session.counters.timeouts == 0
        assert plc.times()[0] == 1000
        plc.network.wire.reset()
        await asyncio.sleep(10)
        assert len(plc.network.wires) == 2
        assert rig.shown.points["d/a"] == (9, "good")
        assert rig.driver.session.counters.timeouts == 0

    driven(LINK % ", pause_after_connect: 1s" + ONE, script, plc=plc)


def test_tools_keep_the_pause_after_connect_too() -> None:
    plc = SlowAfterConnect()
    keys = {"driver": "modbus", "host": "10.0.0.1", "pause_after_connect": "1s"}

    async def main() -> None:
        plc.network.install()
        async with OneShotClient(ModbusLink.model_validate(keys), clock=LoopClock()) as client:
            request = pdu.read(pdu.Table.HOLDING_REGISTERS, start=0, count=1)
            exchange = await client.request(1, request, timeout_ns=S)
            assert isinstance(exchange.event, Response)

    run(main())


# --- connections that the device closes ---------------------------------------------------------------------

TEN = "".join(f', b{n}: {{at: "hr:{n * 20}", type: uint16}}' for n in range(1, 10))
MANY = 'devices: {d: {link: plc, unit: 1, tags: {a: {at: "hr:0", type: uint16, write: {%s}}' + TEN + "}}}\n"


class Closing(Plc):
    """Closes a connection after `after` responses, or when it has been idle for `idle_s`."""

    def __init__(self, *units: int, after: int = 0, idle_s: float = 0) -> None:
        super().__init__(*units)
        self.after = after
        self.idle_s = idle_s
        self.answers = 0  # on the newest connection
        self._known = 0
        self.reply = Closing.respond_and_close

    def respond_and_close(self, request: Request) -> bytes:
        """Respond normally, then schedule the close."""
        loop, wire = asyncio.get_running_loop(), self.network.wire
        if self._known != len(self.network.wires):
            self._known, self.answers = len(self.network.wires), 0
        self.answers += 1
        if self.after and self.answers > self.after:
            return b""  # it is closing
        if self.answers == self.after:
            loop.call_later(self.delay_s + 0.002, lambda: wire.is_open and wire.close_by_peer())
        if self.idle_s:
            loop.call_later(self.idle_s, self._close_idle, len(self.asked))
        return self.normal_response(request)

    def _close_idle(self, request_count: int) -> None:
        """Close the connection if it is idle, even if it never had a request."""
        if len(self.asked) == request_count and self.network.wire.is_open:
            self.network.wire.close_by_peer()
            asyncio.get_running_loop().call_later(self.idle_s, self._close_idle, request_count)


def qualities(rig: Rig) -> set[str]:
    return {text for _at, _point, _value, text in rig.shown.history}


@pytest.mark.diagonal
@pytest.mark.parametrize("depth", [1, 4])
@pytest.mark.parametrize("attempts", [1, 3])
@pytest.mark.parametrize("after", [1, 3, 25])
def test_device_that_closes_after_some_responses_stays_good(
    after: int, attempts: int, depth: int, caplog: pytest.LogCaptureFixture
) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(20.5)
        assert qualities(rig) == {"good"}
        assert len(rig.shown.history_of("d/a")) == 21
        assert rig.driver.devices["d"].failure_count == 0
        assert rig.driver.endpoint.state is LinkState.UP

    keys = f", attempts: {attempts}, max_in_flight: {depth}"
    driven(LINK % keys + MANY % "", script, plc=Closing(after=after))
    assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == []


@pytest.mark.parametrize("depth", [1, 4])
@pytest.mark.parametrize("after", [1, 3])
def test_commands_reach_device_that_closes_after_some_responses(after: int, depth: int) -> None:
    """A write that coincides with the close would have an unknown outcome, so it uses a new connection."""
    plc = Closing(after=after)
    plc.delay_s = 0.03

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3)
        outcomes = []
        for value in range(40):
            await asyncio.sleep(0.137)
            outcomes.append((await rig.command("d/a", value)).outcome.value)
        assert set(outcomes) == {"verified"}, outcomes
        assert qualities(rig) == {"good"}

    site = LINK % f", max_in_flight: {depth}" + MANY % "verify: readback"
    driven(site, script, plc=plc)


def test_device_that_closes_idle_connections_is_connected_on_demand() -> None:
    plc = Closing(idle_s=1)

    async def script(rig: Rig) -> None:
        await asyncio.sleep(62.5)
        before = len(plc.network.wires)
        await asyncio.sleep(100)
        assert qualities(rig) == {"good"}
        assert len(plc.network.wires) - before == 10, "one for each scan"
        assert not plc.network.wire.is_open
        assert rig.driver.endpoint.state is LinkState.UP, "nothing is wrong"
        result = await rig.command("d/a", 5)
        assert result.outcome.value == "sent", "a command opens it, too"
        plc.network.is_listening = False
        await asyncio.sleep(11)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        assert rig.driver.devices["d"].reason == "connection refused: nothing is listening on that port"
        plc.network.is_listening = True
        await asyncio.sleep(61)
        assert rig.shown.points["d/a"] == (5, "good")

    driven(LINK % "" + "scan: {normal: 10s}\n" + ONE, script, plc=plc)


def test_peer_that_closes_without_responding_is_down_and_not_flooded() -> None:
    """Like a device that accepts only one connection, which another client holds."""
    plc = Plc()

    def close(device: Plc, request: Request) -> bytes:
        device.network.wire.close_by_peer()
        return b""

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        plc.reply = close
        await asyncio.sleep(3)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        assert rig.driver.endpoint.state is not LinkState.UP
        reason = "closed by peer without a response; the device may accept only one client"
        assert rig.driver.devices["d"].reason == rig.driver.endpoint.last_error == reason
        await asyncio.sleep(300)
        assert len(plc.network.wires) < 100
        plc.reply = Plc.normal_response
        await asyncio.sleep(5.1)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(LINK % "" + ONE, script, plc=plc)


def test_dead_unit_is_demoted_although_connections_keep_closing() -> None:
    plc = Closing(1, 2, after=1)
    site = "".join(
        f'  d{n}: {{link: plc, unit: {n}, tags: {{a: {{at: "hr:0", type: uint16}}}}}}\n' for n in (1, 2)
    )

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        plc.silent = {2}
        await asyncio.sleep(10)
        before = len(plc.times(2))
        await asyncio.sleep(90)
        assert len(plc.times(2)) - before <= 90 / 5
        assert {text for _at, _value, text in rig.shown.history_of("d1/a")} == {"good"}
        assert len(rig.shown.history_of("d1/a")) > 95

    driven(LINK % "" + "devices:\n" + site, script, plc=plc)


def test_gateway_that_closes_for_a_dead_unit_does_not_affect_others() -> None:
    plc = Plc(1, 2)
    site = "".join(
        f'  d{n}: {{link: plc, unit: {n}, tags: {{a: {{at: "hr:0", type: uint16}}}}}}\n' for n in (1, 2)
    )

    def close_for_2(device: Plc, request: Request) -> bytes:
        if request[1] == 2:
            device.network.wire.close_by_peer()
            return b""
        return device.normal_response(request)

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        plc.reply = close_for_2
        await asyncio.sleep(120)
        assert rig.shown.points == {"d1/a": (7, "good"), "d2/a": (None, "bad/comm-lost")}
        assert {text for _at, _value, text in rig.shown.history_of("d1/a")} == {"good"}
        assert len(rig.shown.history_of("d1/a")) >= 115
        assert rig.driver.devices["d2"].reason == "connection closed without a response"
        plc.reply = Plc.normal_response
        await asyncio.sleep(31)
        assert rig.shown.points["d2/a"] == (7, "good")

    driven(LINK % "" + "devices:\n" + site, script, plc=plc)


# --- connections that stop responding ---


class Mute(Plc):
    """Responds only on connection number `alive` and later ones."""

    alive = 1

    def __init__(self, *units: int) -> None:
        super().__init__(*units)
        self.reply = lambda plc, request: (
            plc.normal_response(request) if len(plc.network.wires) >= self.alive else b""
        )


@pytest.mark.parametrize("depth", [1, 4])
def test_unresponsive_connection_is_replaced_before_values_turn_bad(
    depth: int, caplog: pytest.LogCaptureFixture
) -> None:
    plc = Mute()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        plc.alive = 2
        await asyncio.sleep(5)
        assert qualities(rig) == {"good"}
        assert len(plc.network.wires) == 2

    driven(LINK % f", max_in_flight: {depth}" + MANY % "", script, plc=plc)
    assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == [
        "connection stopped responding; reconnecting"
    ]


def test_another_unit_is_probed_before_the_connection_is_replaced() -> None:
    plc = Mute(1, 2, 3)
    site = "".join(
        f'  d{n}: {{link: plc, unit: {n}, tags: {{a: {{at: "hr:0", type: uint16, scan: {scan}}}}}}}\n'
        for n, scan in ((1, "normal"), (2, "slow"), (3, "slow"))
    )

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        plc.silent = {1}
        await asyncio.sleep(300)
        assert len(plc.network.wires) == 1, "unit 2 answers"
        assert rig.shown.points["d1/a"] == (None, "bad/comm-lost")
        assert rig.shown.points["d2/a"] == (7, "good")
        assert len(rig.shown.history_of("d2/a")) == 1, "the probe's result is not published"
        plc.silent = set()
        await asyncio.sleep(31)
        assert rig.shown.points["d1/a"] == (7, "good")
        plc.alive = 2
        await asyncio.sleep(5)
        assert len(plc.network.wires) == 2
        assert rig.shown.points["d1/a"] == (7, "good")

    driven(LINK % "" + "scan: {slow: 1h}\ndevices:\n" + site, script, plc=plc)


def test_units_that_fail_together_turn_bad_quickly_and_recover_together() -> None:
    units = range(1, 21)
    plc = Plc(*units)
    site = "".join(
        f'  d{n}: {{link: plc, unit: {n}, tags: {{a: {{at: "hr:0", type: uint16}}}}}}\n' for n in units
    )

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        plc.silent = set(units)
        await asyncio.sleep(16)  # one timeout for each, not three
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}
        await asyncio.sleep(100)
        plc.silent = set()
        await asyncio.sleep(31)
        assert set(rig.shown.points.values()) == {(7, "good")}

    driven(LINK % "" + "devices:\n" + site, script, plc=plc)


def test_a_dead_device_behind_a_live_connection_costs_few_connections() -> None:
    plc = Mute()
    plc.alive = 1000

    async def script(rig: Rig) -> None:
        await asyncio.sleep(600)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        assert len(plc.network.wires) < 600 / 10
        assert len(plc.asked) < 600 / 5
        plc.alive = 0
        await asyncio.sleep(10)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(LINK % "" + ONE, script, plc=plc)


def test_device_that_starts_responding_is_polled_immediately() -> None:
    """Like a device that serves one client at a time."""
    plc = Plc()
    waiting: list[bytes] = []
    plc.reply = lambda device, request: waiting.append(device.normal_response(request)) or b""

    async def script(rig: Rig) -> None:
        await asyncio.sleep(20)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        plc.reply = Plc.normal_response
        plc.network.wire.feed(waiting[-1])
        await asyncio.sleep(1.1)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(LINK % "" + ONE, script, plc=plc)


def test_device_needing_pause_after_connect_is_read_without_the_setting(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, "drivers.modbus")

    async def script(rig: Rig) -> None:
        await asyncio.sleep(6)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(LINK % "" + ONE, script, plc=SlowAfterConnect())
    assert len([record for record in caplog.records if "pause_after_connect" in record.message]) == 1


def test_commands_detect_an_unresponsive_connection() -> None:
    plc = Mute()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5)
        plc.alive = 2
        first = await rig.command("d/a", 3)
        assert first.outcome.value == "unknown"
        await asyncio.sleep(1)
        second = await rig.command("d/a", 4)
        assert second.outcome.value == "sent"

    driven(LINK % "" + "scan: {normal: 1h}\n" + ONE, script, plc=plc)


# --- a device fails as a whole ---


@pytest.mark.parametrize("attempts", [1, 3])
def test_all_tags_turn_bad_when_device_stops_responding_during_a_scan(attempts: int) -> None:
    """This includes tags already read in that scan, and those of other scan classes."""
    plc = Plc()
    slow = ', s: {at: "hr:15", type: uint16, scan: slow}}}}\n'

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        request_count = len(plc.asked)
        plc.reply = lambda device, request: (
            device.normal_response(request) if len(device.asked) < request_count + 5 else b""
        )
        while "bad/comm-lost" not in {text for _value, text in rig.shown.points.values()}:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}
        plc.reply = Plc.normal_response
        await asyncio.sleep(31)
        assert set(rig.shown.points.values()) == {(7, "good")}, "the slow one, too"

    site = "scan: {slow: 1h}\n" + (MANY % "").replace("}}}\n", slow)
    driven(LINK % f", attempts: {attempts}" + site, script, plc=plc)


# --- transaction ids ---

OWN_NUMBERS = {
    "always 0": lambda _requested, _before: 0,
    "always 1": lambda _requested, _before: 1,
    "that of the request before": lambda _requested, before: before,
}


def numbering(scheme: str) -> Plc:
    """Return a device that responds with wrong transaction ids."""
    plc, before = Plc(), [0]

    def reply(device: Plc, request: Request) -> bytes:
        number, unit, request_pdu = request
        response_id, before[0] = OWN_NUMBERS[scheme](number, before[0]), number
        return frame(response_id, unit, device.respond(unit, request_pdu))

    plc.reply = reply
    return plc


@pytest.mark.parametrize("how", OWN_NUMBERS)
def test_wrong_transaction_ids_are_reported(how: str, caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(100)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        assert "unexpected response: found transaction id " in rig.driver.devices["d"].reason
        assert len(rig.plc.network.wires) == 1, "the connection is not to blame"

    driven(LINK % "" + ONE, script, plc=numbering(how))
    (line,) = [record for record in caplog.records if record.levelno >= logging.WARNING]
    assert "`ignore_transaction_id: true` on the link" in line.__dict__["reason"]


@pytest.mark.parametrize("how", OWN_NUMBERS)
def test_wrong_transaction_ids_are_accepted_if_configured(how: str) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10.5)
        assert qualities(rig) == {"good"}
        result = await rig.command("d/a", 8)
        assert result.outcome.value == "verified"

    site = LINK % ", ignore_transaction_id: true" + MANY % "verify: readback"
    driven(site, script, plc=numbering(how))


def test_late_response_is_never_mismatched_when_ids_are_ignored() -> None:
    plc = numbering("always 0")
    plc.registers[1].update({address: address for address in range(200)})

    async def script(rig: Rig) -> None:
        for delay_s in (0.0, 0.6, 0.9, 0.0, 1.4, 0.3, 0.7, 0.0):
            plc.delay_s = delay_s
            await asyncio.sleep(5)
        await asyncio.sleep(31)
        assert set(rig.shown.points.values()) == {(n * 20, "good") for n in range(10)}
        right = {"d/a": 0} | {f"d/b{n}": n * 20 for n in range(1, 10)}
        assert {value - right[point] for _at, point, value, _text in rig.shown.history if value} == {0}

    driven(LINK % ", ignore_transaction_id: true" + MANY % "", script, plc=plc)


def test_late_or_duplicate_responses_are_not_reported_as_wrong_ids() -> None:
    plc = Plc()
    plc.delay_s = 0.7

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3)
        assert rig.driver.devices["d"].reason == "no response within 500 ms"
        plc.delay_s = 0
        plc.reply = lambda device, request: 2 * device.normal_response(request)
        await asyncio.sleep(60)
        assert rig.shown.points["d/a"] == (7, "good")
        plc.reply = lambda _device, _request: b""
        await asyncio.sleep(3)
        assert rig.driver.devices["d"].reason == "no response within 500 ms"

    driven(LINK % "" + ONE, script, plc=plc)


# --- responses of the wrong length ---


def test_device_that_truncates_long_responses_is_read_in_parts() -> None:
    plc = Plc()
    tags = ", ".join(f't{n}: {{at: "hr:{n}", type: uint16}}' for n in range(40))

    def short(device: Plc, request: Request) -> bytes:
        response = device.respond(request[1], request[2])
        data = response[2:][:20]
        return frame(request[0], request[1], bytes((response[0], len(data))) + data)

    plc.reply = short

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        assert qualities(rig) == {"good"}

    driven(LINK % "" + f"devices: {{d: {{link: plc, unit: 1, tags: {{{tags}}}}}}}\n", script, plc=plc)


def test_bad_response_for_one_register_does_not_affect_others() -> None:
    plc = Plc()

    def corrupt(device: Plc, request: Request) -> bytes:
        response = device.respond(request[1], request[2])
        is_hit = request[2][:3] <= b"\x03\0\x28" and request[2][2] + request[2][4] > 40  # register 40
        return frame(request[0], request[1], response + b"\0" if is_hit else response)

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        plc.reply = corrupt
        await asyncio.sleep(60)
        bad = {name: text for name, (_value, text) in rig.shown.points.items() if text != "good"}
        assert bad == {"d/b2": "bad/device-failure"}
        assert {text for _at, _value, text in rig.shown.history_of("d/a")} == {"good"}
        assert "hr:40: unexpected response" in rig.driver.devices["d"].reason
        plc.reply = Plc.normal_response
        await asyncio.sleep(61)
        assert set(rig.shown.points.values()) == {(7, "good")}

    driven(LINK % "" + MANY % "", script, plc=plc)


# --- reads on demand ---


def test_read_now_polls_a_demoted_device_immediately() -> None:
    plc = Plc(1, 2)
    site = (
        'devices:\n  d: {link: plc, unit: 1, demote: {retry: 1h}, tags: {a: {at: "hr:0", type: uint16}}}\n'
        '  e: {link: plc, unit: 2, tags: {a: {at: "hr:0", type: uint16}}}\n'
    )

    async def script(rig: Rig) -> None:
        plc.silent = {1}
        await asyncio.sleep(100)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        plc.silent = set()
        rig.driver.read_now("d")
        await asyncio.sleep(0.1)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(LINK % "" + site, script, plc=plc)


def test_read_now_reconnects_immediately() -> None:
    plc = Plc()

    async def script(rig: Rig) -> None:
        plc.network.is_listening = False
        await asyncio.sleep(100)
        plc.network.is_listening = True
        rig.driver.read_now("d")
        await asyncio.sleep(0.1)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(LINK % "" + ONE, script, plc=plc)


def test_peer_that_greets_and_closes_is_down_and_not_flooded() -> None:
    """Like a serial server whose port is in use. Its text is too short to be an invalid frame."""
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        plc.reply = lambda _device, _request: b""
        for _ in range(600):
            await asyncio.sleep(0.1)
            if plc.network.wire.is_open:
                plc.network.wire.feed(b"\r\n")
                await asyncio.sleep(0.01)
                plc.network.wire.close_by_peer()
        assert len(plc.network.wires) < 30
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        plc.reply = Plc.normal_response
        await asyncio.sleep(10)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(LINK % "" + ONE, script, plc=plc)
