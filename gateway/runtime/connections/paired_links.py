"""Applies the duty of a gateway in a redundant pair to its links."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.contracts.abilities import implements
from gateway.core.contracts.gated_driver import TakingOverDriver, UsesGate
from gateway.core.driver import LinkDriver
from gateway.core.pair.duty import Duty, Output, OutputGate
from gateway.core.ports import Sink
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import Link
from gateway.runtime.connections.exclusive_link import ExclusiveLink

_log = logging.getLogger("gateway.links")


class PairedLinks:
    """Gives drivers the gate, tells them of a takeover, and keeps the exclusive links."""

    def __init__(
        self,
        running: Mapping[str, Link],
        *,
        gate: OutputGate,
        clock: Clock,
        site: Callable[[], Site],
        image: Callable[[], Image],
    ) -> None:
        self.exclusive: Final[dict[str, ExclusiveLink]] = {}
        self.gate: Final = gate
        self._running: Final = running
        self._clock: Final = clock
        self._site: Final = site
        self._image: Final = image
        gate.on_change(self._follow_gate)

    def add(self, link: Link, create: Callable[[], LinkDriver], sink: Sink) -> Callable[[], Awaitable[None]]:
        """Give a closed link its driver if it may open, and return the function that runs the link."""

        def create_with_gate() -> LinkDriver:
            driver = create()
            if isinstance(driver, UsesGate):
                driver.use_gate(self.gate)
            return driver

        name = link.spec.name
        if (output := _needed_output(self._site(), name)) is None:
            link.driver = create_with_gate()
            return link.driver.run
        exclusive = self.exclusive[name] = ExclusiveLink(
            link,
            output,
            gate=self.gate,
            create_driver=create_with_gate,
            sink=sink,
            clock=self._clock,
            image=self._image,
            is_scanned=lambda layout: layout.scan in self._site().scans,
        )
        return exclusive.run

    def must_restart(self, name: str, site: Site) -> bool:
        """Return whether the devices in `site` change the duties under which a link may be open."""
        return name in self.exclusive and self.exclusive[name].output is not _needed_output(site, name)

    def _follow_gate(self) -> None:
        for exclusive in self.exclusive.values():
            exclusive.follow_gate()
        if self.gate.duty is not Duty.ACTIVE:
            return
        for name, link in self._running.items():
            if implements(link.driver, TakingOverDriver):
                try:
                    link.driver.take_over()
                except Exception:  # noqa: BLE001 - logged; one driver must not abort the takeover
                    _log.exception("driver failed at the takeover", extra={"link": name})


def _needed_output(site: Site, link: str) -> Output | None:
    devices = (device.model for device in site.devices.values() if device.link == link)
    return site.links[link].model.needed_output(devices)
