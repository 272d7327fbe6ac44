"""Lists the records of a meter for the console's "Find tags"."""

from __future__ import annotations

import asyncio
from typing import Final, cast

from drivers.mbus.bus import open_bus
from drivers.mbus.driver import MbusDriver
from drivers.mbus.models import MbusDevice, MbusLink
from drivers.mbus.readout import Readout
from gateway.kit import driver as kit

_WAIT_S: Final = 1.0
_RETRY_NS: Final = 30 * 10**9  # the page repeats its request every few seconds


class MbusBrowser:
    """A `Browser` that reads the meter only once, to spare its battery."""

    parameters: Final = ()
    can_filter: Final = True

    def __init__(self, target: kit.BrowseTarget) -> None:
        self._target: Final = target
        self._meter: Final = cast("MbusDevice", target.device.model)
        self._configured: Final = {tag.model.address(): name for name, tag in target.device.tags.items()}
        self._reading: asyncio.Task[Readout | kit.GatewayError] | None = None
        self._read_ns = 0

    async def page(self, query: kit.BrowseQuery) -> kit.BrowsePage:
        """Return the selected records. A running link may first finish its own readouts."""
        if self._reading is None:
            self._reading = asyncio.create_task(self._read())
        await asyncio.wait([self._reading], timeout=_WAIT_S)
        if not self._reading.done():
            return kit.BrowsePage(nodes=(), total=0, is_loading=True)
        readout, age_ns = self._reading.result(), self._target.clock.monotonic_ns() - self._read_ns
        if isinstance(readout, kit.GatewayError):
            self._reading = None if age_ns > _RETRY_NS else self._reading
            raise kit.LinkError(str(readout))
        tags = readout.tags(readout.records)
        names, total = await kit.select_page(list(tags), query, str)
        nodes = []
        for name in names:
            record = readout.value(name, ignore_errors=self._meter.ignore_errors)
            candidate = kit.Candidate(
                name=name, keys=tags[name], value=record.value, quality=record.quality, reason=record.reason,
                unit=tags[name].get("unit", ""), age_ns=age_ns, configured=self._configured.get(name, ""),
            )  # fmt: skip
            nodes.append(kit.Node(id=name, label=name, candidates=(candidate,)))
        notice = readout.gap and f"the list is incomplete: {readout.gap}"
        return kit.BrowsePage(nodes=nodes, total=total, notice=notice)

    async def _read(self) -> Readout | kit.GatewayError:
        live, meter = self._target.live, self._meter
        try:
            if isinstance(live, MbusDriver) and live.is_using_bus:
                async with live.line:
                    return await live.bus.read_meter(meter.number, meter.address)
            async with open_bus(cast("MbusLink", self._target.link.model), self._target.clock) as bus:
                return await bus.read_meter(meter.number, meter.address)
        except kit.GatewayError as error:
            return error
        finally:
            self._read_ns = self._target.clock.monotonic_ns()

    async def close(self) -> None:
        """Stop a readout in progress."""
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.wait([self._reading])
