"""The tag key `meter`, which marks a lifetime total."""

from __future__ import annotations

from typing import ClassVar, Literal, TypeAlias

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.model import Model, Name

Medium: TypeAlias = Literal["energy", "heat", "cooling", "water", "hot-water", "gas", "other"]
Direction: TypeAlias = Literal["import", "export", "both", "generation", "charge", "discharge"]


class MeterKey(Model):
    """Marks a counter that never restarts as a meter, and says what it counts."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("medium", "direction", "flat", "number", "overlaps"),
        initial={"medium": "energy"},
        labels={"overlaps": "Also counted in", "number": "Meter number"},
        choices={
            "medium": {
                "energy": "Electrical energy",
                "heat": "Heat",
                "cooling": "Cooling",
                "water": "Water",
                "hot-water": "Hot water",
                "gas": "Gas",
                "other": "Other",
            },
            "direction": {
                "import": "Import",
                "export": "Export",
                "both": "Both directions",
                "generation": "Generation",
                "charge": "Battery charge",
                "discharge": "Battery discharge",
            },
        },
        help={
            "medium": "",
            "direction": "Meters of different directions are never added.",
            "overlaps": "For a phase or tariff: the device's tag with the total. The two are never added.",
        },
    )

    medium: Medium = Field(description="What the meter counts. `energy` is electrical energy.")
    direction: Direction = Field(
        "import",
        description="import: consumed; export: fed in; both: one register for both directions. Meters of "
        "different directions are never added.",
    )
    flat: str = Field("", max_length=100, description="The flat that is billed. Default: the device's.")
    number: str = Field("", max_length=40, description="The number on the meter. Default: the device's.")
    overlaps: Name | None = Field(
        None,
        description="Another tag of the device that counts the same flow, such as the total of a phase. The "
        "two are never added.",
    )
