"""The steps of `gateway explain`, and the interface for those inside a driver."""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.driver import CompiledLink, LinkDriver
from gateway.core.point import Value
from gateway.core.quality import Quality

StepValue: TypeAlias = bool | int | float | str | list[Any] | dict[str, Any] | None


class Step(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One step from the device to the value: its name, its rule, and its result."""

    name: str  # a word or two: registers, raw, scale, expression …
    how: str = ""  # the source or the rule
    value: StepValue = None  # the result; bytes as hexadecimal digits


@runtime_checkable
class StepDetails(Protocol):
    """A service that knows the current state of a processing step that its feature adds
    to `gateway explain`.
    """

    def add_details(self, tag: str, step: Step) -> Step:
        """Return the step with that state. Return other features' steps unchanged."""
        ...


class Read(NamedTuple):
    """The steps of a reading, with the resulting value and quality."""

    steps: list[Step]
    value: Value
    quality: Quality


class Explainer(Protocol):
    """Explains how a driver reads and writes a tag: an object or a module with these three functions.

    `parts` is the `CompiledLink`, `driver` its `LinkDriver`. All functions raise ValueError with a
    human-readable message ("found …, expected …").

    An attribute `IS_SAMPLED = True` means that `held` may return bytes newer than the last scanned value.
    """

    def read_steps(self, parts: CompiledLink, device: str, tag: str, data: bytes) -> Read:
        """Return the steps from the tag's bytes in the device to the value that the driver returns."""
        ...

    def held(self, parts: CompiledLink, driver: LinkDriver, device: str, tag: str) -> bytes | None:
        """Return the tag's bytes as last read, or None. Does not contact the device."""
        ...

    def write_steps(
        self, parts: CompiledLink, device: str, tag: str, value: Value, data: bytes | None
    ) -> list[Step]:
        """Return the steps from a command's value to the requests that would be sent. Sends nothing.

        `data` is the result of `held`, for writes that depend on the current content of the device.
        """
        ...
