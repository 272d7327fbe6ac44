"""Test the master driver against opendnp3's outstation over loopback."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from drivers.dnp3.assemble import make_driver
from drivers.dnp3.polling.driver import Dnp3Driver
from gateway.core.command import Command, Outcome
from gateway.core.point import Value
from gateway.features.demo.ports import free_port
from tests.drivers.dnp3.master_rig import NotifyingSink, SynchronisedClock
from tests.drivers.dnp3.pump import Peer, opendnp3
from tests.drivers.dnp3.remote_end import compile_parts
from tests.support.certificates import Authority
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.remote_peers import Line

WHEN_MS = 1_772_600_767_890
SITE = """
links: {line: {driver: dnp3, WIRE, reconnect: {min: 10ms, max: 100ms}, MORE}}
devices:
  rtu:
    link: line
    remote: 10
    tags:
      binary: {at: "bi:2", event_class: 2}
      double: {at: "dbi:2"}
      analog: {at: "ai:2"}
      counter: {at: "ctr:2"}
      binary_output:
        at: "bo:2"
        write: {mode: sbo, on: {op: pulse_on, tcc: close, count: 2, on_time: 300ms}}
      analog_output: {at: "ao:2", write: {size: float64}}
      whole: {at: "ao:1", type: int, write: {mode: sbo}}
      refusing: {at: "bo:4", write: {mode: sbo}}
      refusing_too: {at: "ao:4", write: {}}
      text: {at: "os:2"}
"""


class Rig:
    def __init__(self, driver: Dnp3Driver, peer: Peer, shown: NotifyingSink) -> None:
        self.driver, self.peer, self.shown = driver, peer, shown

    async def write(self, tag: str, value: Value) -> tuple[Outcome, str]:
        deadline_ns = time.monotonic_ns() + 10**10
        command = Command(
            id="c", device="rtu", tag=tag, value=value, issuer="test", received_ns=0,
            deadline_monotonic_ns=deadline_ns,
        )  # fmt: skip
        result = await self.driver.execute(command, lambda: None)
        return result.outcome, result.reason


@contextlib.asynccontextmanager
async def rig(
    more: str = "", *, wire: str = "host: '127.0.0.1:PORT'", way: str = "tcp"
) -> AsyncIterator[Rig]:
    """Run the driver against opendnp3.

    `wire` is the gateway's transport configuration and `way` is opendnp3's.
    """
    require("opendnp3")
    port, sink = free_port(), NotifyingSink()
    parts = compile_parts(SITE.replace("WIRE", wire).replace("PORT", str(port)).replace("MORE", more))
    assert not parts.problems
    async with opendnp3("outstation", port, way) as peer:
        driver = make_driver(parts, sink=sink, clock=SynchronisedClock())
        running = asyncio.create_task(driver.run())
        try:
            await sink.until(lambda: sink.points.get("rtu/text", ("", "bad"))[1] == "good")
            yield Rig(driver, peer, sink)
        finally:
            running.cancel()
            await asyncio.wait([running])


def events() -> str:
    kinds = ("binary", "double", "analog", "counter", "binary_output", "analog_output")
    return " ".join(f"{kind} 2 {value} 5 {WHEN_MS}" for value, kind in enumerate(kinds, 1))


CHANGED = {
    "binary": True, "double": 2, "analog": 3.0, "counter": 4, "binary_output": True, "analog_output": 6.0,
}  # fmt: skip


@pytest.mark.interop
def test_driver_starts_up_sets_clock_assigns_classes_and_polls_events() -> None:
    async def body() -> None:
        async with rig("poll: {class1: 100ms, class2: 100ms, class3: 100ms}") as at:
            await at.peer.until(lambda: at.peer.records_with("time_ms") and at.peer.records_with("assigned"))
            (record,) = at.peer.records_with("time_ms")
            assert abs(record["time_ms"] - record["at_ms"]) < scaled_timeout(1) * 1000
            (assigned,) = at.peer.records_with("assigned")
            assert (assigned["assigned"], assigned["start"], assigned["stop"]) == ("Class2", 2, 2)
            at.peer.send_command(f"set {events()}")
            await at.shown.until(lambda: at.shown.points["rtu/analog_output"][0] == 6.0)
            texts = {name.removeprefix("rtu/"): reading for name, reading in at.shown.points.items()}
            assert {name: texts[name][0] for name in CHANGED} == CHANGED
            assert {texts[name][1] for name in CHANGED} == {"uncertain/comm-lost"}  # ONLINE and COMM_LOST
            await at.peer.until(lambda: at.peer.records_with("confirmed")[-1]["left"] == [0, 0, 0])
            assert at.driver.devices["rtu"].state == "ok"

    asyncio.run(body())


@pytest.mark.interop
def test_unsolicited_events_continue_after_restart_and_overflow() -> None:
    async def body() -> None:
        async with rig("unsolicited: [1, 2, 3], poll: {class1: 1h}") as at:
            remote = at.driver.devices["rtu"]
            await at.peer.until(lambda: bool(at.peer.records_with("time_ms")))
            at.peer.send_command(f"set {events()}")
            await at.shown.until(lambda: at.shown.points["rtu/analog_output"][0] == 6.0)
            at.peer.send_command("restart")
            at.peer.send_command(f"set analog 2 7 1 {WHEN_MS}")  # the next response indicates the restart
            await at.shown.until(lambda: remote.scan_count == 2)
            await at.shown.until(lambda: at.shown.points["rtu/analog"] == (7.0, "good"))
            many = " ".join(f"analog 2 {value} 1 {WHEN_MS}" for value in range(100))  # buffer holds 40
            at.peer.send_command(f"set {many}")
            await at.shown.until(lambda: remote.scan_count == 3 and at.shown.points["rtu/analog"][0] == 99.0)
            assert at.driver.remotes["rtu"].events_lost == 1

    asyncio.run(body())


@pytest.mark.interop
def test_outputs_are_controlled_as_configured_and_rejections_reported() -> None:
    async def body() -> None:
        async with rig() as at:
            assert await at.write("binary_output", True) == (Outcome.SENT, "")
            crob = {"operation": "PULSE_ON", "trip_close": "CLOSE", "count": 2, "on_ms": 300, "off_ms": 100}
            select, operate = (at.peer.records_with(name, "operation")[0] for name in ("select", "operate"))
            assert select == {"select": 2, **crob}
            assert operate == {"operate": 2, "how": "SelectBeforeOperate", **crob}
            assert await at.write("analog_output", 0.1) == (Outcome.SENT, "")
            assert await at.write("whole", -70_000) == (Outcome.SENT, "")
            done = [
                (record["kind"], record["value"], record["how"])
                for record in at.peer.records_with("operate", "kind")
            ]
            assert done == [
                ("AnalogOutputDouble64", 0.1, "DirectOperate"),
                ("AnalogOutputInt32", -70_000, "SelectBeforeOperate"),
            ]
            outcome, reason = await at.write("refusing", True)
            assert (outcome, "OUT_OF_RANGE" in reason) == (Outcome.REJECTED, True)
            outcome, reason = await at.write("refusing_too", 1)
            assert (outcome, "LOCAL" in reason) == (Outcome.REJECTED, True)

    asyncio.run(body())


@pytest.mark.interop
@pytest.mark.parametrize("way", ["calling", "udp", "tls", "serial"])
def test_events_and_controls_work_over_every_other_transport(tmp_path: Path, way: str) -> None:
    async def body(wire: str, peer_transport: str) -> None:
        async with rig("unsolicited: [1, 2, 3]", wire=wire, way=peer_transport) as at:
            await at.peer.until(lambda: bool(at.peer.records_with("time_ms")))
            at.peer.send_command(f"set analog 2 7 1 {WHEN_MS}")
            await at.shown.until(lambda: at.shown.points["rtu/analog"] == (7.0, "good"))
            assert await at.write("whole", 5) == (Outcome.SENT, "")

    if way == "calling":
        asyncio.run(body("listen: '127.0.0.1:PORT'", "calling"))
    elif way == "udp":
        other = free_port()
        asyncio.run(
            body(f"transport: udp, host: '127.0.0.1:{other}', listen: '127.0.0.1:PORT'", f"udp={other}")
        )
    elif way == "tls":
        authority = Authority(tmp_path, "site")
        certificate, key = authority.issue("gateway")
        files = f"ca: {authority.file}, cert: {certificate}, key_file: {key}"
        peer_files = ",".join(map(str, (authority.file, *authority.issue("rtu"))))
        asyncio.run(body(f"transport: tls, host: '127.0.0.1:PORT', {files}", f"tls={peer_files}"))
    else:
        line = Line(tmp_path, "line")
        try:
            asyncio.run(
                body(f"transport: serial, port: {line.near}, serial: 115200-8N1", f"serial={line.far}")
            )
        finally:
            line.cut()
