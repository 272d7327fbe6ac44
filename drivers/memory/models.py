"""The configuration models of tags without a device."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, Final, Literal

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.kinds import DriverModels
from gateway.config.models import Device, Link
from gateway.config.tag import Tag
from gateway.core.errors import Problem
from gateway.core.point import ValueType


class MemoryLink(Link):
    """Tags without a device. The gateway stores the values that are written to them."""

    form_hints: ClassVar[FormHints] = FormHints(title="Memory tags")

    def peer(self) -> str:
        return "this gateway"

    def is_shareable(self) -> bool:
        return True

    def problems(self) -> Iterable[Problem]:
        if self.shared is False:
            yield Problem(("shared",), "shared: false", "no `shared`: both gateways store these tags")


class MemoryTag(Tag):
    """A value that the gateway stores. It is bad until it is first written."""

    form_hints: ClassVar[FormHints] = FormHints(common=("type",), hidden=("scan",))

    is_stored_by_identity: ClassVar[bool] = True

    type: Literal["float", "int", "bool", "string"] = Field(description="Type of the value.")

    def value_type(self) -> ValueType:
        return ValueType(self.type)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.write is None and self.meter is None:  # a meter can have entries instead
            yield Problem(
                ("write",), "no 'write'", "write: {}, because only a command gives this tag a value"
            )


MODELS: Final = DriverModels(link=MemoryLink, device=Device, tag=MemoryTag)
