"""Configuration model for patients: which devices are at which bed, and how patients are assigned to them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field

from gateway.config.model import Model, Name
from gateway.core.errors import Problem


def _names(value: object) -> object:
    return tuple(value) if isinstance(value, list) else (value,)


Devices = Annotated[tuple[Name, ...], BeforeValidator(_names), Field(min_length=1)]


class PatientsSection(Model):
    """Assignment of patients to devices, for maps that produce patient results."""

    adt: list[Name] | Name = Field(
        description="Sources of admission, transfer and discharge (ADT) messages: a name, or a list."
    )
    beds: dict[str, Devices] = Field(
        min_length=1,
        description="Beds as written in PV1-3, each with its devices: `{ICU^3^A: [monitor-3]}`.",
    )
    assign: Literal["confirmed", "adt"] = Field(
        "confirmed",
        description="confirmed: a device is assigned to a patient after staff at the bed confirm it; adt: as "
        "soon as an ADT message places the patient in the bed.",
    )

    @property
    def sources(self) -> tuple[str, ...]:
        """The source names in `adt`, as a tuple."""
        return (self.adt,) if isinstance(self.adt, str) else tuple(self.adt)

    def problems(self) -> Iterable[Problem]:
        seen: dict[str, str] = {}
        for bed, devices in self.beds.items():
            for device in devices:
                if seen.setdefault(device, bed) != bed:
                    yield Problem(
                        ("beds", bed),
                        f"{device}, which is already at bed {seen[device]}",
                        "each device at only one bed",
                    )
