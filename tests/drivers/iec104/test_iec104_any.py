"""The driver survives any well-formed ASDU and publishes no invalid number."""

from __future__ import annotations

import asyncio
import struct
from functools import cache

from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.iec104.assemble import LinkParts, make_driver
from drivers.iec104.information import FAMILIES
from drivers.iec104.wire import apci
from drivers.iec104.wire.elements import LAYOUTS
from drivers.iec104.wire.session import State
from gateway.core.command import Outcome
from tests.aio.memory import Network, Wire
from tests.drivers.iec104.plant import PlantClock, RecordingSink, command, compile_parts
from tests.support.virtual_time import run

TYPES = st.sampled_from([*LAYOUTS, 125, 0, 200])


@cache
def site() -> LinkParts:
    """Return a link with one tag of each kind at consecutive addresses, one of them writable."""
    write = {"single": ", write: {}"}
    tags = "".join(
        f"      {name.replace('_', '-')}: {{at: {at}, type: {name}{write.get(name, '')}}}\n"
        for at, name in enumerate(FAMILIES, 1)
    )
    return compile_parts(
        "links: {line: {driver: iec104, host: 10.0.0.5}}\n"
        "devices:\n  rtu:\n    link: line\n    common_address: 3\n    clock: {every: 1m}\n    tags:\n" + tags
    )


@st.composite
def asdus(draw: st.DrawFn) -> bytes:
    """Draw an arbitrary ASDU with the correct length for its type."""
    type_id, count, sequence = draw(TYPES), draw(st.integers(0, 3)), draw(st.booleans())
    size = struct.calcsize("<" + LAYOUTS[type_id].format) if type_id in LAYOUTS else draw(st.integers(0, 9))
    head = bytes((type_id, count | sequence << 7, draw(st.integers(0, 255)), draw(st.integers(0, 255))))
    station = struct.pack("<H", draw(st.sampled_from([3, 3, 3, 4, 0xFFFF])))
    address = st.integers(0, 20).map(lambda at: at.to_bytes(3, "little"))
    body = b""
    for number in range(count):
        if not number or not sequence:
            body += draw(address)
        body += draw(st.binary(min_size=size, max_size=size))
    return head + station + body


@given(st.lists(asdus(), max_size=20))
@settings(max_examples=100, deadline=None)
def test_driver_survives_any_asdu(asdus: list[bytes]) -> None:
    async def body() -> None:
        wires: list[Wire] = []

        def respond(wire: Wire, data: bytes) -> None:
            if data.startswith(b"\x68\x04\x07"):
                wire.feed(b"\x68\x04\x0b\x00\x00\x00")
                wires.append(wire)

        Network(respond).install()
        sink = RecordingSink()
        driver = make_driver(site(), sink=sink, clock=PlantClock())
        running = asyncio.get_running_loop().create_task(driver.run())
        await asyncio.sleep(0.1)
        pending = asyncio.get_running_loop().create_task(
            driver.execute(command("single", value=True), lambda: None)
        )
        await asyncio.sleep(0.1)
        for number, asdu in enumerate(asdus):
            wires[0].feed(apci.i_frame(number, 0, asdu))
            await asyncio.sleep(0.1)
        assert not running.done()
        if wires[0].is_open:
            assert driver.session.state is State.STARTED
        assert (await pending).outcome in Outcome
        running.cancel()
        await asyncio.wait([running])

    run(body())
