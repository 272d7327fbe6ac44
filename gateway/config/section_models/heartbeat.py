"""A device's `heartbeat`: a value that the gateway changes periodically, for the device to monitor."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final

from pydantic import Field

from gateway.config.form_hints import MONITORING, FormHints
from gateway.config.model import Model, Name
from gateway.config.section_models.links import Device
from gateway.config.values import Duration
from gateway.core.errors import Problem

OWN_ADDRESS: Final = "(heartbeat)"
"""The tag name in the commands of a heartbeat that has an address instead of a tag. No tag can have it."""

TAG_DESCRIPTION: Final = "A writable tag of the device: a number counts up, and a bool toggles."


class Heartbeat(Model):
    """The keys that all heartbeats share."""

    form_hints: ClassVar[FormHints] = FormHints(common=("tag", "every"))

    every_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        alias="every", description="Interval between writes."
    )
    first: int = Field(0, ge=0, le=0xFFFF, description="First value of the count.")
    last: int = Field(
        0xFFFF,
        ge=1,
        le=0xFFFF,
        description="Last value of the count, which then starts again. It does so earlier if the tag "
        "accepts no higher value.",
    )

    def written_tag(self) -> str:
        """Return the name of the tag that is written, or `OWN_ADDRESS`."""
        raise NotImplementedError

    def describe_output(self) -> str:
        """Return the tag or the address, for messages."""
        return self.written_tag()

    def has_bit_address(self) -> bool:
        """Return whether `OWN_ADDRESS` is a bit, which toggles."""
        return False

    def problems(self) -> Iterable[Problem]:
        if self.first >= self.last:
            yield Problem(("first",), f"first {self.first} and last {self.last}", "first less than last")


class TagHeartbeat(Heartbeat):
    """A heartbeat: a tag that the gateway changes periodically."""

    tag: Name = Field(description=TAG_DESCRIPTION)

    def written_tag(self) -> str:
        return self.tag


class HeartbeatDevice(Device):
    """A `Device` with the key `heartbeat`. The gateway sends it as commands, so the driver needs no code."""

    form_hints: ClassVar[FormHints] = FormHints(
        groups={MONITORING: ("heartbeat",)}, labels={"heartbeat": "Write a heartbeat"}
    )

    heartbeat: TagHeartbeat | None = Field(
        None,
        description="A tag that the gateway changes periodically, so that the device can tell that the "
        "gateway is alive.",
    )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from heartbeat_problems(self.heartbeat)


def heartbeat_problems(heartbeat: Heartbeat | None) -> Iterable[Problem]:
    """Yield the problems of a device's key `heartbeat`."""
    for problem in () if heartbeat is None else heartbeat.problems():
        yield Problem(("heartbeat", *problem.path), problem.found, problem.expected)


def heartbeat_of(device: Device) -> Heartbeat | None:
    """Return a device's heartbeat, or None. A plug-in may use that key otherwise."""
    heartbeat = getattr(device, "heartbeat", None)
    return heartbeat if isinstance(heartbeat, Heartbeat) else None
