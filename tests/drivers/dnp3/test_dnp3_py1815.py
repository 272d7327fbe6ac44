"""Interoperability with the third-party py1815 master, including broadcasts and deliberate protocol
violations.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import TYPE_CHECKING

import pytest

from drivers.dnp3.assemble import make_driver
from gateway.core.command import Command, Outcome
from tests.drivers.dnp3.master_rig import NotifyingSink, SynchronisedClock
from tests.drivers.dnp3.remote_end import compile_parts
from tests.kit.simulate.simulator import simulator
from tests.support.peers import LOOPBACK, require
from tests.support.timeouts import scaled_timeout

if TYPE_CHECKING:
    from py1815.master import Outstation

pytestmark = pytest.mark.interop

SITE = """
version: 1
gateway: {name: g}
links: {sub: {driver: dnp3, host: "127.0.0.1:20000"}}
devices:
  bay:
    link: sub
    remote: 10
    tags:
      voltage: {at: "ai:0", unit: kV}
      breaker: {at: "bo:1", write: {mode: sbo}}
      energy: {at: "ctr:0", unit: kWh}
"""
OURS = """
links: {line: {driver: dnp3, host: "127.0.0.1:PORT", unsolicited: [1, 2, 3]}}
devices:
  rtu:
    link: line
    remote: 10
    tags: {second: {at: "ai:1"}, state: {at: "bi:2"}, relay: {at: "bo:1", write: {mode: sbo}}}
"""
BROADCAST = 1  # IIN1.0
COUNTERS, FROZEN = bytes((20, 0, 6)), bytes((21, 0, 6))
WRONG = (
    "corrupt_header_crc", "corrupt_body_crc", "truncate", "overstate_length", "orphan_segment",
    "endless_series", "second_master_address",
)  # fmt: skip
CONFIRMED_WRONGLY = ("withhold_confirmation", "late_confirmation", "wrong_confirmation_sequence")


@contextlib.asynccontextmanager
async def master(port: int, *, timeout_s: float | None = None) -> AsyncIterator[Outstation]:
    from py1815.master import Master

    timeout_s = timeout_s or scaled_timeout(5)
    async with Master() as client:
        yield await client.add(
            "bay", host="127.0.0.1", port=port, outstation_address=10, response_timeout=timeout_s
        )


@pytest.fixture(scope="module")
def port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The port on which the outstation listens."""
    require("py1815")
    folder = tmp_path_factory.mktemp("site")
    (folder / "gateway.yaml").write_text(SITE)
    with simulator(str(folder), "--listen", "127.0.0.1:0", protocol="dnp3") as running:
        yield running.port


def test_master_reads_controls_sets_time_and_receives_events(port: int) -> None:
    async def body() -> None:
        async with master(port) as bay:
            poll = await bay.integrity_poll()
            assert (poll.complete, poll.undecoded) == (True, ())
            assert 10 < bay.store.analog_input(0).value < 11, "as of a unit kV"
            assert (await bay.operate(binary_outputs={1: True}, mode="select")).accepted
            assert (await bay.synchronize_time("lan")).accepted
            assert (await bay.synchronize_time("non_lan")).accepted
            assert (await bay.enable_unsolicited(1, 2, 3)).complete
            async with asyncio.timeout(scaled_timeout(20)):
                while not bay.unsolicited:  # noqa: ASYNC110 - it keeps them in a list
                    await asyncio.sleep(0.05)

    asyncio.run(body())


def test_broadcast_is_executed_and_indicated_in_next_response(port: int) -> None:
    from py1815.application import FunctionCode

    async def body() -> None:
        async with master(port) as bay:
            # otherwise the next response may be unsolicited
            assert (await bay.disable_unsolicited(1, 2, 3)).complete
            assert not (await bay.request(FunctionCode.READ, FROZEN)).objects
            for address in ("no_confirm", "shall_confirm", "optional_confirm"):
                await bay.broadcast(FunctionCode.IMMED_FREEZE_NR, COUNTERS, address=address)
                result = await bay.request(FunctionCode.READ, FROZEN)
                assert result.objects, "they are frozen"
                (response,) = result.fragments
                assert response.iin.first & BROADCAST, address
                assert response.control.con is (address == "shall_confirm")
                next_result = await bay.request(FunctionCode.READ, FROZEN)
                assert not next_result.fragments[-1].iin.first & BROADCAST, address

    asyncio.run(body())


def test_deliberate_violations_are_ignored_and_harmless(port: int) -> None:
    async def body() -> None:
        async with master(port, timeout_s=0.3) as bay:
            for name in WRONG:
                setattr(bay.deviations, name, True)
                assert not (await bay.scan("class0")).complete, name
                setattr(bay.deviations, name, False)
            for name in CONFIRMED_WRONGLY:
                setattr(bay.deviations, name, True)
                await bay.scan("events")
                setattr(bay.deviations, name, False)
        async with master(port) as bay:
            poll = await bay.integrity_poll()
            assert (poll.complete, poll.undecoded) == (True, ())

    asyncio.run(body())


def test_py1815_outstation_finds_no_anomalies_in_our_requests() -> None:
    require("py1815")
    from py1815 import OutstationServer, ProtocolAnomaly, Session, UnknownObject
    from py1815.application import ObjectHeader
    from py1815.control import CommandStatus
    from py1815.events import EventBuffers, EventClass
    from py1815.objects import AnalogPoint, BinaryPoint, analog_range, binary_range
    from py1815.session import Control

    operated: list[Control] = []
    times_ms: list[int] = []
    anomalies: list[ProtocolAnomaly] = []
    buffers = EventBuffers()

    class Values:
        def read(self, headers: Sequence[ObjectHeader]) -> bytes:
            if any(header.group != 60 for header in headers):
                raise UnknownObject
            return analog_range(0, [AnalogPoint(7), AnalogPoint(8)]) + binary_range(2, [BinaryPoint(True)])

    class Outputs:
        def select(self, controls: Sequence[Control]) -> Sequence[CommandStatus]:
            return [CommandStatus.SUCCESS] * len(controls)

        def operate(self, controls: Sequence[Control]) -> Sequence[CommandStatus]:
            operated.extend(controls)
            return [CommandStatus.SUCCESS] * len(controls)

    session = Session(
        Values(), control_provider=Outputs(), events=buffers, outstation_address=10, unsolicited=True,
        need_time=True, time_sink=times_ms.append, anomaly_observer=anomalies.append,
    )  # fmt: skip

    async def body() -> None:
        server = OutstationServer(session, bind=f"{LOOPBACK}:0")
        await server.start()
        sink = NotifyingSink()
        driver = make_driver(
            compile_parts(OURS.replace("PORT", str(server.port))), sink=sink, clock=SynchronisedClock()
        )
        running = asyncio.create_task(driver.run())
        try:
            await sink.until(lambda: sink.points.get("rtu/second") == (8.0, "good"))
            await sink.until(lambda: sink.points.get("rtu/state") == (True, "good"))
            for number in range(20):
                buffers.record_analog(1, AnalogPoint(100 + number), event_class=EventClass.CLASS_2)
            server.notify()
            await sink.until(lambda: sink.points["rtu/second"][0] == 119.0)
            command = Command(
                id="c", device="rtu", tag="relay", value=True, issuer="test", received_ns=0,
                deadline_monotonic_ns=time.monotonic_ns() + 10**10,
            )  # fmt: skip
            assert (await driver.execute(command, lambda: None)).outcome is Outcome.SENT
            assert [control.index for control in operated] == [1]
            assert times_ms
        finally:
            running.cancel()
            await asyncio.wait([running])
            await server.stop()

    asyncio.run(body())
    assert not anomalies
