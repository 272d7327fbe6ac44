"""A whole site without devices: what a driver needs to simulate its part, and whom it tells about that."""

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
    """Is told what the simulators do, to compare it with what the gateway delivers. Call it in the loop."""

    def shows(self, name: str, value: Value, *, resolution: float = 0.0, event_ns: int | None = None) -> None:
        """`device/tag` has this value from now on.

        `resolution`: the step between two values that the protocol can carry. `event_ns`: the time with
        which the device reports this change by itself, so that it must arrive.
        """

    def sent(self, source: str, item: str, content: str) -> None:
        """A document with this item, such as one result or one image, is on its way to a source."""

    def arrived(self, destination: str, item: str, content: str | None) -> None:
        """A destination got the item. `content` is None where it only gets a reference to it."""


class SimulatedSite(msgspec.Struct, frozen=True, kw_only=True):
    """`directory`: for the simulators' files. `step_ns`: how often values change."""

    site: Site
    clock: Clock
    witness: Witness
    directory: Path
    step_ns: int
    message_every_ns: int
    image_every_ns: int

    def second(self) -> float:
        """The time for motions, in whole steps. A simulator that starts again goes on from there."""
        return self.clock.monotonic_ns() // self.step_ns * self.step_ns / 1e9

    def links(self, model: type[Model]) -> list[tuple[LinkSpec, Model]]:
        """The links whose keys are of this class."""
        return [(one, one.model) for one in self.site.links.values() if isinstance(one.model, model)]

    def sources(self, model: type[Model]) -> dict[str, Model]:
        """The same for sources of documents, by name."""
        documents = self.site.section(DocumentsSpec)
        ends = {} if documents is None else documents.sources
        return {name: one.model for name, one in ends.items() if isinstance(one.model, model)}

    def destinations(self, model: type[Model]) -> dict[str, Model]:
        """The same for their destinations."""
        documents = self.site.section(DocumentsSpec)
        ends = {} if documents is None else documents.destinations
        return {name: one.model for name, one in ends.items() if isinstance(one.model, model)}


SiteSimulator: TypeAlias = Callable[[SimulatedSite], Coroutine[Any, Any, None]]
"""Stands in for every peer that the site has of one driver, at its configured address, until cancelled."""
