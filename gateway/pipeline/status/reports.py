"""What drivers tell of themselves. One that fails at it costs its own link its figures, and no other link."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Protocol, TypeVar

from gateway.config.site import LinkSpec
from gateway.core.bounded import Level
from gateway.core.driver import LinkReport, LinkState

_log = logging.getLogger("gateway.links")

T = TypeVar("T")


class Reporter(Protocol):
    """A `LinkDriver` or a `PointServer`."""

    def report(self, now_ns: int) -> LinkReport: ...
    def levels(self) -> tuple[Level, ...]: ...


class Reports:
    """Asks drivers. Each kind of fault of a link is logged once."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str, type[Exception]]] = set()

    def show(self, driver: Reporter, spec: LinkSpec, now_ns: int, shown: Callable[[LinkReport], T]) -> T:
        """`shown(report)`. Where that or the driver raises, it gets a report that says so instead.

        `now_ns`: monotonic. `shown` may raise too: a report can make its devices only when they are read.
        """
        try:
            return shown(driver.report(now_ns))
        except Exception as error:  # noqa: BLE001 - a driver may be anybody's; it is logged whole
            self._log_once(spec, "report", error)
            reason = f"its driver fails to report: {type(error).__name__}: {error}"
            return shown(LinkReport(state=LinkState.DOWN, address=spec.model.peer(), reason=reason))

    def levels(self, driver: Reporter, spec: LinkSpec) -> tuple[Level, ...]:
        """What is bounded in it, with its link's name; nothing where it fails to say."""
        try:
            found = tuple([level.of(spec.name) for level in driver.levels()])
            for level in found:
                if len(level.labels) != len(level.bound.labels):
                    raise ValueError(
                        f"{level.bound.noun}: found {level.labels}, expected {level.bound.labels}"
                    )
        except Exception as error:  # noqa: BLE001 - as above
            self._log_once(spec, "levels", error)
            return ()
        return found

    def _log_once(self, spec: LinkSpec, asked: str, error: Exception) -> None:
        fault = spec.name, asked, type(error)
        if fault not in self._logged:
            self._logged.add(fault)
            facts = {"link": spec.name, "driver": spec.driver, "asked": asked}
            _log.error("driver fails to tell of itself", extra=facts, exc_info=error)
