"""Slaves on one RTU line, some of them dead: the cost to the live slaves and to commands.

The driver, endpoint and session are production code. The line is simulated in virtual time, including
character times, the silence between frames and the slaves' response delay.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection

import pytest

from drivers.modbus.assemble import make_driver
from drivers.modbus.polling.driver import ModbusDriver
from drivers.modbus.wire import rtu
from drivers.modbus.wire.client import Counters as WireCounters
from drivers.modbus.wire.line import Mode, Timing
from drivers.modbus.wire.line_client import LineClientSession
from drivers.modbus.wire.rtu import FrameKinds, Framer
from gateway.core.command import Command, Outcome
from tests.aio.memory import LoopClock, Network, Wire
from tests.drivers.modbus.rig import RecordingSink, compile_link_parts
from tests.support.seeds import sample
from tests.support.virtual_time import now_ns, run

S = 1_000_000_000
TIMING = Timing.serial(Mode.RTU, baud=115_200, character_bits=11)
TURNAROUND_NS = 3_000_000  # delay before a slave responds
FIFO = 16  # characters that a port delivers at once
LIVING, DEAD = range(1, 30), range(30, 33)
SETTLED_NS = 10 * S  # since the start: time for the driver to detect the dead slaves
START_NS = 1000 * S  # in virtual time


class SharedWire:
    """A line with live slaves, and slaves that are dead until `back_ns`. A frame collision fails the test."""

    def __init__(
        self, back_ns: int = 1 << 63, *, dead: Collection[int] = DEAD, timing: Timing = TIMING
    ) -> None:
        self.back_ns = back_ns
        self.dead = dead
        self.timing = timing
        self.requests: list[tuple[int, bytes]] = []  # (time since the start, PDU)
        self.first_ns: dict[int, int] = {}  # time of each slave's first response after `back_ns`
        self.network = Network(self._on_data)
        self.answered: Counter[int] = Counter()
        self.asked: Counter[int] = Counter()
        self._free_ns = 0
        self._framer = Framer(FrameKinds.ALL, WireCounters(), own=range(256))

    def _on_data(self, wire: Wire, data: bytes) -> None:
        frames: list[rtu.Frame] = []
        self._framer.feed(data, frames)
        ((unit, request),) = frames
        now = now_ns()
        assert now >= self._free_ns + self.timing.silence_ns, (
            "sent into another's frame, or without the silence"
        )
        since_ns = now - START_NS
        self.asked[unit] += 1
        self.requests.append((since_ns, request))
        received_ns = now + len(data) * self.timing.character_ns
        self._free_ns = received_ns
        if unit in self.dead and since_ns < self.back_ns:
            return
        if since_ns >= self.back_ns:
            self.first_ns.setdefault(unit, since_ns)
        count = int.from_bytes(request[3:5], "big")
        is_write = request[0] in {6, 16}
        response = rtu.encode(unit, request[:5] if is_write else bytes((3, 2 * count)) + bytes(2 * count))
        start_ns = received_ns + TURNAROUND_NS
        for at in range(0, len(response), FIFO):
            chunk = response[at : at + FIFO]
            end_ns = start_ns + (at + len(chunk)) * self.timing.character_ns
            wire.feed_later(chunk, (end_ns - now) / 1e9)
        self._free_ns = start_ns + len(response) * self.timing.character_ns
        self.answered[unit] += since_ns >= SETTLED_NS and not is_write


def poll_units(
    units: list[int],
    *,
    every: str,
    seconds: int,
    shared: SharedWire | None = None,
    commands: Callable[[ModbusDriver], Awaitable[None]] | None = None,
) -> SharedWire:
    """Poll these slaves, ten registers each, and return the line with its recorded traffic."""
    text = f"scan: {{normal: {every}}}\nlinks:\n  plc: {{driver: modbus, host: 10.0.0.1}}\ndevices:\n"
    for unit in units:
        tags = ", ".join(
            f"t{at}: {{at: 'hr:{at}', type: uint16, write: {{verify: none}}}}" for at in range(10)
        )
        text += f"  d{unit}: {{link: plc, unit: {unit}, tags: {{{tags}}}}}\n"
    parts = compile_link_parts(text)
    assert parts.problems == ()
    wire = shared or SharedWire()

    async def main() -> None:
        wire.network.install()
        driver = make_driver(parts, sink=RecordingSink(), clock=LoopClock())
        driver.session = LineClientSession(mode=Mode.RTU, timing=wire.timing)  # type: ignore[misc,assignment]  # a Final
        driver._queue._session = driver.session  # type: ignore[misc]  # as above
        task = asyncio.get_running_loop().create_task(driver.run())
        if commands is not None:
            await commands(driver)
        await asyncio.sleep(seconds - (now_ns() - START_NS) / 1e9)
        assert not task.done()
        task.cancel()
        await asyncio.wait([task])
        counters = driver.session.counters
        assert (counters.check_errors, counters.late, counters.mismatched) == (0, 0, 0)

    run(main())
    return wire


@pytest.mark.integration
@pytest.mark.parametrize("every", sample(["500ms", "continuous"], every=2))
def test_three_dead_slaves_of_32_cost_the_others_less_than_5_percent(every: str) -> None:
    # 100 s cover one full round of retries, one for each dead slave.
    undisturbed = poll_units([*LIVING], every=every, seconds=110)
    shared = poll_units([*LIVING, *DEAD], every=every, seconds=110)
    for unit in LIVING:
        assert shared.answered[unit] >= 0.95 * undisturbed.answered[unit] > 0, unit
    brief = 0 if every == "continuous" else 110 // 5  # the gaps between scans take brief retries
    assert all(3 <= shared.asked[unit] <= 4 + brief for unit in DEAD), shared.asked


@pytest.mark.integration
def test_dead_slaves_are_retried_immediately_when_one_recovers() -> None:
    shared = poll_units([*LIVING, *DEAD], every="1s", seconds=130, shared=SharedWire(30 * S))
    back = [shared.first_ns[unit] for unit in DEAD]
    assert max(back) <= 30 * S + 91 * S
    assert max(back) - min(back) <= S


def test_ten_meters_at_9600_baud_one_of_them_dead() -> None:
    """Nine are polled at line speed, and a write waits only for the request in flight."""
    timing = Timing.serial(Mode.RTU, baud=9600, character_bits=11)
    # An 8-character request, a 25-character response, and the meter's response delay.
    exchange_ns = 33 * timing.character_ns + 2 * timing.silence_ns + TURNAROUND_NS
    written: list[int] = []

    async def write(driver: ModbusDriver) -> None:
        await asyncio.sleep(SETTLED_NS / 1e9)
        for number in range(60):
            await asyncio.sleep(1.0007)  # hit a different phase of an exchange each time
            issued_ns = now_ns()
            command = Command(
                id=f"c{number}", device=f"d{number % 9 + 1}", tag="t3", value=number, issuer="test",
                received_ns=0, deadline_monotonic_ns=issued_ns + 5 * S,
            )  # fmt: skip
            result = await driver.execute(command, lambda: None)
            assert result.outcome is Outcome.SENT, result
            written.append(issued_ns - START_NS)

    shared = SharedWire(dead={10}, timing=timing)
    poll_units([*range(1, 11)], every="continuous", seconds=100, shared=shared, commands=write)
    sent = [at for at, request in shared.requests if request[0] in {6, 16}]
    assert len(sent) == len(written) == 60
    for issued_ns, sent_ns in zip(written, sent, strict=True):
        first_ns = min(at for at, _ in shared.requests if at >= issued_ns)
        assert first_ns == sent_ns, "another request was sent first"
    possible = (100 * S - SETTLED_NS) / (9 * exchange_ns)
    for unit in range(1, 10):
        assert shared.answered[unit] >= 0.9 * possible, unit


def test_slow_line_is_read_although_the_port_pauses_between_chunks() -> None:
    shared = SharedWire(timing=Timing.serial(Mode.RTU, baud=1200))
    assert poll_units([1], every="1s", seconds=15, shared=shared).answered[1] >= 4


def test_wrong_checksums_are_named_in_the_reason() -> None:
    parts = compile_link_parts(
        "links: {plc: {driver: modbus, transport: rtu_over_tcp, host: '127.0.0.1:4001'}}\n"
        "devices: {meter: {link: plc, unit: 1, tags: {t: {at: 'hr:0', type: uint16}}}}\n"
    )

    async def main() -> None:
        Network(lambda wire, _: wire.feed_later(bytes.fromhex("01 03 02 0007 ffff"), 0.01)).install()
        driver = make_driver(parts, sink=RecordingSink(), clock=LoopClock())
        task = asyncio.create_task(driver.run())
        await asyncio.sleep(10)
        reason = driver.scanning.scans[0].device.health.reason
        task.cancel()
        await asyncio.wait([task])
        assert reason.startswith("no valid response within 1000 ms: received 7 bytes of damaged data")

    run(main())
