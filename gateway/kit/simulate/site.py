"""The context that a driver needs to simulate its part of a site, and the observer that it reports to."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Protocol, TypeAlias, TypeVar

import msgspec

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import LinkSpec, Site
from gateway.core.clock import Clock
from gateway.core.point import Value

Model = TypeVar("Model")


class Witness(Protocol):
    """Records what the simulators do, for comparison with what the gateway delivers.

    Call it in the event loop.
    """

    def shows(self, name: str, value: Value, *, resolution: float = 0.0, event_ns: int | None = None) -> None:
        """Record that `device/tag` has this value from now on.

        `resolution` is the smallest step that the protocol can carry. `event_ns` is the timestamp of the
        device's unsolicited report of this change; if it is given, the change must be delivered.
        """

    def sent(self, source: str, item: str, content: str) -> None:
        """Record that a document with this item, such as a result or an image, was sent to a source."""

    def arrived(self, destination: str, item: str, content: str | None) -> None:
        """Record that a destination received the item. `content` is None if it received only a reference."""


class SimulatedSite(msgspec.Struct, frozen=True, kw_only=True):
    """The context of a site simulation.

    `directory` holds its files; `step_ns` is the value update interval.
    """

    site: Site
    clock: Clock
    witness: Witness
    directory: Path
    step_ns: int
    message_every_ns: int
    image_every_ns: int

    def second(self) -> float:
        """Return the simulation time in seconds, in whole steps. It continues across simulator restarts."""
        return self.clock.monotonic_ns() // self.step_ns * self.step_ns / 1e9

    def links(self, model: type[Model]) -> list[tuple[LinkSpec, Model]]:
        """Return the links whose model is an instance of `model`."""
        return [(spec, spec.model) for spec in self.site.links.values() if isinstance(spec.model, model)]

    def sources(self, model: type[Model]) -> dict[str, Model]:
        """Return the document sources whose model is an instance of `model`, by name."""
        documents = self.site.section(DocumentsSpec)
        ends = {} if documents is None else documents.sources
        return {name: spec.model for name, spec in ends.items() if isinstance(spec.model, model)}

    def destinations(self, model: type[Model]) -> dict[str, Model]:
        """Return the document destinations whose model is an instance of `model`, by name."""
        documents = self.site.section(DocumentsSpec)
        ends = {} if documents is None else documents.destinations
        return {name: spec.model for name, spec in ends.items() if isinstance(spec.model, model)}


SiteSimulator: TypeAlias = Callable[[SimulatedSite], Coroutine[Any, Any, None]]
"""Simulates all of a site's peers for one driver, at their configured addresses, until cancelled."""
