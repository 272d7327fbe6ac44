"""The interface of services: bridges, uplinks, the cluster, HTTP and other parts of the running gateway.

A service inherits `Service` and overrides what it needs. A feature lists its services in `Feature.services`;
`gateway.runtime.service_list` has those that every gateway has.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol, TypeVar

import msgspec

from gateway.core.bounded import Level
from gateway.core.components import Component
from gateway.core.metrics import Family

Section_contra = TypeVar("Section_contra", contravariant=True)


class ServiceHealth(msgspec.Struct, frozen=True, kw_only=True):
    """What is wrong with a part of the gateway now. Each text is shown with the name of the part in front."""

    reasons: tuple[str, ...] = ()  # why it does not work: `/healthz` answers 503
    warnings: tuple[str, ...] = ()  # what needs attention although it works
    names_itself: bool = False  # the texts already say which part they are about


class Part(Protocol):
    """A part of the gateway with status, metrics and health. All methods return at once, from memory."""

    def health(self) -> ServiceHealth:
        """What is wrong now."""
        return HEALTHY

    def components(self) -> Iterable[Component]:
        """Return the things in this part that can fail separately. A part without any is one component."""
        return ()

    def status(self) -> object:
        """The object that `/v1/status` shows under its name; None for nothing."""
        return None

    def summary(self) -> str:
        """A few words for `systemctl status`; empty for nothing."""
        return ""

    def levels(self) -> Iterable[Level]:
        """How full each queue and buffer is, with its limit."""
        return ()

    def metrics(self) -> Iterable[Family]:
        """Metrics that do not follow from the status and the levels."""
        return ()

    def each_second(self) -> None:
        """Called each second, for rates and for checks that depend on time."""
        return


class Service(Part, Protocol[Section_contra]):
    """Made, then `start`, any number of `reload`, `stop`. A section is its own part of the configuration."""

    async def start(self, section: Section_contra) -> None:
        """Begin; what works on belongs into a task. Raises, and the gateway runs without the service."""
        ...

    async def reload(self, section: Section_contra) -> bool:
        """Take over another section; False where some of it holds from the next start of the gateway on.

        Raises, and has changed nothing: the service goes on as it was.
        """
        ...

    async def stop(self) -> None:
        """End in order, within a second."""
        ...


class KeepsBacklog(Protocol):
    """A service that keeps undelivered data in the journal's directory, which a restart can change."""

    def backlog(self) -> Sequence[str]:
        """Describe each queue that is not empty, without a comma and a space. Called before a stop."""
        ...

    def takes_over(self, directory: str, backlog: Sequence[str]) -> Sequence[str]:
        """Return the entries of an earlier journal's backlog that `start` will move here. May block."""
        ...


HEALTHY = ServiceHealth()
