"""The driver with a real journal against c104 (lib60870-C): every type, commands, and 20,000 values."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from drivers.iec104.assemble import make_driver
from drivers.iec104.polling.driver import Iec104Driver
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.command import Command, Outcome
from gateway.core.point import Value
from gateway.core.quality import describe
from gateway.disk.filesystem import RealFileSystem
from gateway.features.demo.ports import free_port
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.journal.inspection import inspect_journal, journal_directory
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.history_rule import history_streams
from gateway.runtime.store import Store
from tests.config.kinds import kinds
from tests.drivers.iec104.pump import Peer, c104
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

VALUES = 20_000
AT_ONCE = 500  # the peer's queue silently drops values when full
PATIENCE_S = 15.0
WHEN_NS = int(datetime.datetime(2026, 3, 4, 5, 6, 7, 890_000, tzinfo=datetime.UTC).timestamp() * 1000) * 10**6

# tag → type, value that c104 holds, native flags
HELD: dict[str, tuple[str, Value, int]] = {
    "sp": ("M_SP_NA_1", True, 0), "dp": ("M_DP_NA_1", 2, 0), "st": ("M_ST_NA_1", -5, 1 << 8),
    "bo": ("M_BO_NA_1", 0xDEADBEEF, 0), "me-a": ("M_ME_NA_1", -0.25, 0), "me-b": ("M_ME_NB_1", -1234, 0),
    "me-c": ("M_ME_NC_1", 3.5, 0), "it": ("M_IT_NA_1", -77, 0x20 | 9 << 8),
    "ps": ("M_PS_NA_1", 0x8001, 8 << 8), "sp-t": ("M_SP_TB_1", True, 0), "dp-t": ("M_DP_TB_1", 2, 0),
    "st-t": ("M_ST_TB_1", -5, 1 << 8), "bo-t": ("M_BO_TB_1", 0xDEADBEEF, 0), "me-d": ("M_ME_TD_1", -0.25, 0),
    "me-e": ("M_ME_TE_1", -1234, 0), "me-f": ("M_ME_TF_1", 3.5, 0), "it-t": ("M_IT_TB_1", -77, 0x20 | 9 << 8),
    "ep-d": ("M_EP_TD_1", 2, 321 << 8), "ep-e": ("M_EP_TE_1", 5, 322 << 8),
    "ep-f": ("M_EP_TF_1", 8, 323 << 8),
}  # fmt: skip
NUMBERS = {
    "M_SP_NA_1": 1, "M_DP_NA_1": 3, "M_ST_NA_1": 5, "M_BO_NA_1": 7, "M_ME_NA_1": 9, "M_ME_NB_1": 11,
    "M_ME_NC_1": 13, "M_IT_NA_1": 15, "M_PS_NA_1": 20, "M_SP_TB_1": 30, "M_DP_TB_1": 31, "M_ST_TB_1": 32,
    "M_BO_TB_1": 33, "M_ME_TD_1": 34, "M_ME_TE_1": 35, "M_ME_TF_1": 36, "M_IT_TB_1": 37, "M_EP_TD_1": 38,
    "M_EP_TE_1": 39, "M_EP_TF_1": 40,
}  # fmt: skip
SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
journal: {unsynchronised: trust, history: {}}
links: {line: {driver: iec104, host: "127.0.0.1:PORT"}}
devices:
  rtu:
    link: line
    common_address: 47
    clock: {every: 1h}
    counters: {every: 1h}
    tags:
"""


class Trusted(SystemClock):
    """A clock that always reports being synchronised."""

    def is_synchronised(self) -> bool:
        return True


class JournalledDriver:
    """A driver, a hub and a journal on disk."""

    def __init__(self, folder: Path, port: int) -> None:
        tags = "".join(
            f"      {tag}: {{at: {1000 + NUMBERS[kind]}, type: {kind}}}\n" for tag, (kind, *_) in HELD.items()
        )
        commands = """
      switch: {at: 2045, type: C_SC_NA_1, write: {pulse: short}}
      refusing: {at: 2999, type: C_SC_NA_1, write: {}}
      careful: {at: 2998, type: C_DC_NA_1, write: {mode: select}}
      level: {at: 2063, type: C_SE_TC_1, write: {}}
"""
        (folder / "gateway.yaml").write_text(SITE.replace("PORT", str(port)) + tags + commands)
        site = load(folder, kinds())
        compiled = compile_site(site)
        clock = Trusted()
        self.state = folder / "state"
        self.store = Store(
            site,
            state=self.state,
            clock=clock,
            notify=asyncio.get_running_loop().call_soon_threadsafe,
            fail=self._fail,
            live_only=lambda: None,
        )
        self.store.open(compiled.layouts)
        image = Image(compiled.layouts)
        self.hub = Hub(
            clock=clock, journal=self.store, epoch=self.store.epoch, image=image, set_alarm=lambda _ns: None
        )
        self.hub._connect([(stream, ()) for stream in history_streams(site, compiled.layouts)], image)
        self.driver: Iec104Driver = make_driver(compiled.links["line"], sink=self.hub, clock=clock)
        self.clock = clock

    def _fail(self, error: BaseException) -> None:
        raise AssertionError(error)

    def current_value(self, tag: str) -> tuple[Value, str]:
        reading = self.hub.image.find("rtu", tag)
        assert reading is not None
        return reading.value, describe(reading.quality)

    async def until(self, is_so: Callable[[], bool]) -> None:
        async with asyncio.timeout(scaled_timeout(PATIENCE_S)):
            while not is_so():  # noqa: ASYNC110 - the image has no event to wait on
                await asyncio.sleep(0.01)

    async def command(self, tag: str, value: Value) -> tuple[Outcome, str]:
        command = Command(
            id=tag, device="rtu", tag=tag, value=value, issuer="test", received_ns=0,
            deadline_monotonic_ns=self.clock.monotonic_ns() + 10**10,
        )  # fmt: skip
        result = await self.driver.execute(command, lambda: None)
        return result.outcome, result.reason

    def recorded_values(self, tag: str) -> list[Value]:
        """Return the tag's values in the journal, in order."""
        filesystem = RealFileSystem()
        values: list[Value] = []
        for view in inspect_journal(journal_directory(self.state), filesystem):
            for record in view.records(filesystem):
                values += [value for point, value, _, _ in record.batch.rows() if point.tag == tag]
        return values


@contextlib.asynccontextmanager
async def plant(folder: Path) -> AsyncIterator[tuple[JournalledDriver, Peer]]:
    port = free_port()
    async with c104("server", port) as peer:
        gateway = JournalledDriver(folder, port)
        task = asyncio.create_task(gateway.driver.run())
        try:
            yield gateway, peer
        finally:
            task.cancel()
            await asyncio.wait([task])
            gateway.store.close()


@pytest.mark.interop
def test_every_c104_type_is_published_and_commands_are_executed(tmp_path: Path) -> None:
    require("c104")

    async def body() -> None:
        async with plant(tmp_path) as (gateway, peer):
            await gateway.until(lambda: gateway.driver.devices["rtu"].state == "ok")
            await gateway.until(lambda: gateway.current_value("me-c") == (None, "bad/invalid+substituted"))
            await peer.until(lambda: any("clock" in record for record in peer.reports))
            (clock_text,) = [record["clock"] for record in peer.reports if "clock" in record]
            ahead = datetime.datetime.now(datetime.UTC) - datetime.datetime.fromisoformat(
                clock_text + "+00:00"
            )
            assert abs(ahead.total_seconds()) < PATIENCE_S

            peer.order("good")
            peer.order("spontaneous")
            await gateway.until(lambda: gateway.current_value("ep-f")[1] == "good")
            (view,) = gateway.hub.image.views()
            native: Any = view.native
            for reading in view.readings():
                if reading.point.tag not in HELD:
                    continue
                kind, value, flags = HELD[reading.point.tag]
                column = view.layout.index[reading.point.tag]
                assert (reading.value, describe(reading.quality), native[column]) == (value, "good", flags), (
                    kind
                )
                assert reading.source_time_ns == (WHEN_NS if NUMBERS[kind] >= 30 else None), kind

            assert await gateway.command("switch", value=True) == (Outcome.SENT, "")
            outcome, reason = await gateway.command("refusing", value=True)
            assert outcome is Outcome.REJECTED
            assert reason.startswith("the station rejected the command")
            assert await gateway.command("careful", 2) == (Outcome.SENT, "")
            assert await gateway.command("level", 1.5) == (Outcome.SENT, "")
            selects = [record["select"] for record in peer.reports if record.get("address") == 2998]
            assert selects == [False]  # c104 confirms the select automatically and reports only the execute

    asyncio.run(body())


@pytest.mark.interop
@pytest.mark.long
def test_20000_spontaneous_values_of_c104_are_in_the_journal_once_and_in_order(tmp_path: Path) -> None:
    require("c104")
    recorded: list[Value] = []

    async def body() -> None:
        async with plant(tmp_path) as (gateway, peer):
            await gateway.until(lambda: gateway.driver.devices["rtu"].state == "ok")
            await gateway.until(lambda: gateway.current_value("me-c") == (None, "bad/invalid+substituted"))
            peer.order("good")
            before = gateway.driver.points_read
            for start in range(0, VALUES, AT_ONCE):
                peer.order(f"count {AT_ONCE}")
                # awaited here
                await gateway.until(lambda: gateway.driver.points_read >= before + start + AT_ONCE)  # noqa: B023
            # The count may include the end of the first interrogation.
            await gateway.until(lambda: gateway.current_value("me-c") == (AT_ONCE - 1, "good"))
        recorded.extend(gateway.recorded_values("me-c"))

    asyncio.run(body())
    counted = [value for value in recorded if value is not None]
    assert counted == [float(number) for number in range(AT_ONCE)] * (VALUES // AT_ONCE)
