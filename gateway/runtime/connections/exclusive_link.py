"""Opens and closes a link that only one gateway of a redundant pair may use."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from gateway.core.clock import Clock
from gateway.core.contracts.gated_driver import OWNS_BUS, TakingOverDriver
from gateway.core.driver import LinkDriver
from gateway.core.pair.duty import Output, OutputGate
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import Link
from gateway.runtime.connections.failed_driver import ClosedDriver
from gateway.runtime.connections.link_gap import put_gap
from gateway.runtime.displacement import Displacement

_log = logging.getLogger("gateway.links")

_STORAGE_POLL_S: Final = 0.2


class ExclusiveLink:
    """The task of an exclusive link. Each opening has a new driver, so no queued or cyclic write survives."""

    def __init__(
        self,
        link: Link,
        output: Output,
        *,
        gate: OutputGate,
        create_driver: Callable[[], LinkDriver],
        sink: Sink,
        clock: Clock,
        image: Callable[[], Image],
        is_scanned: Callable[[Layout], bool],
    ) -> None:
        """`link` has a `ClosedDriver`, which is replaced while the gate allows `output`."""
        self._link: Final = link
        self.output: Final = output
        self._gate: Final = gate
        self._create_driver: Final = create_driver
        self._sink: Final = sink
        self._clock: Final = clock
        self._image: Final = image
        self._is_scanned: Final = is_scanned
        self._changed: Final = asyncio.Event()
        self._scope: asyncio.Timeout | None = None  # ends the running driver
        self._must_close = False
        self._term = gate.term  # in which the link was opened
        self._can_be_displaced: Final = link.spec.model.can_be_displaced()
        self._displacement: Final = Displacement(gate)
        if self._is_allowed():  # at a reload, the driver must inherit from its predecessor now
            self._open()

    @property
    def is_open(self) -> bool:
        """Whether the link has its real driver, which may be stopping."""
        return not isinstance(self._link.driver, ClosedDriver)

    async def run(self) -> None:
        """Follow the gate until cancelled. An exception of the driver is passed on, to restart this task."""
        link = self._link
        while True:
            if not self.is_open:
                await self._wait_for_takeover()
            await self._run_driver()
            link.driver = ClosedDriver(link.parts)
            _log.info("exclusive link closed", extra={"link": link.spec.name, "role": self._gate.duty.value})
            await self._mark_gap()

    def follow_gate(self) -> None:
        """Start to open or close the link after a change of duty."""
        self._changed.set()
        has_lapsed = self.output is not Output.SESSION and self._term != self._gate.term
        if self.is_open and not self._must_close and (has_lapsed or not self._is_allowed()):
            self._must_close = True
            if self._scope is not None:
                self._scope.reschedule(asyncio.get_running_loop().time())

    def observe_connects(self, connects: int) -> None:
        """Give way if the device keeps dropping this isolated gateway, because the partner connects too.

        `connects` is the driver's count of connections.
        """
        spec = self._link.spec
        if self._can_be_displaced and self._displacement.observe(connects, self._clock.monotonic_ns()):
            _log.warning(
                "device keeps ending the connection; leaving it to the partner", extra={"link": spec.name}
            )
            self.follow_gate()

    def _is_allowed(self) -> bool:
        return self._gate.allows(self.output) and not self._displacement.is_displaced

    def _open(self) -> None:
        term = self._term = self._gate.term
        self._must_close = False

        def owns_bus() -> bool:
            return self._gate.term == term and self._gate.allows(Output.BUS)

        token = OWNS_BUS.set(owns_bus if self.output is Output.BUS else None)
        try:
            self._link.driver = self._create_driver()
        finally:
            OWNS_BUS.reset(token)

    async def _wait_for_takeover(self) -> None:
        while not self._is_allowed():
            self._changed.clear()
            await self._changed.wait()
        if not self._sink.is_blocked():  # receivers still have the partner's last values
            self._put_gap()
        self._open()
        _log.info("exclusive link opened", extra={"link": self._link.spec.name})
        driver: object = self._link.driver
        if isinstance(driver, TakingOverDriver):
            driver.take_over()

    async def _run_driver(self) -> None:
        if self._must_close:  # before the task started, or while it waited for its restart
            return
        scope = asyncio.timeout(None)
        try:
            async with scope as self._scope:
                await self._link.driver.run()
                if not self._must_close:
                    await asyncio.Event().wait()  # a driver may have nothing to run
        except TimeoutError:
            if not scope.expired():
                raise
        finally:
            self._scope = None

    async def _mark_gap(self) -> None:
        while self._sink.is_blocked() and not self._is_allowed():  # noqa: ASYNC110 - a sink has no event
            await asyncio.sleep(_STORAGE_POLL_S)
        if not self._sink.is_blocked():
            self._put_gap()

    def _put_gap(self) -> None:
        put_gap(self._link.parts, self._sink, self._image(), self._clock, self._is_scanned)
