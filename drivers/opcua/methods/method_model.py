"""What users write to declare a method."""

from __future__ import annotations

from typing import Literal, TypeAlias

from pydantic import Field

from gateway.config.model import Model, Name

TypeName: TypeAlias = Literal[
    "bool", "int16", "uint16", "int32", "uint32", "int64", "uint64", "float32", "float64", "string"
]


class MethodModel(Model):
    """One method."""

    description: str = Field("", max_length=500, description="What clients read about it.")
    arguments: dict[Name, TypeName] = Field(
        default_factory=dict, max_length=20, description="What it takes, in order: `{speed: float64}`."
    )
    writes: dict[str, str | int | float | bool] = Field(
        default_factory=dict,
        max_length=100,
        description="Tags that it writes, one after the other, and an expression of the arguments for each: "
        "`{press-1/sp: speed * 2, press-1/mode: 1}`. It ends at the first that fails.",
    )
    returns: dict[Name, str | int | float | bool] = Field(
        default_factory=dict,
        max_length=20,
        description="What it returns, each an expression of the arguments: `{total: a + b}`.",
    )
    role: Literal["viewer", "operator", "engineer", "administrator"] = Field(
        "operator", description="Lowest role that may call it."
    )
