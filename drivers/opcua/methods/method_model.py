"""The configuration model for declaring a method."""

from __future__ import annotations

from typing import Literal, TypeAlias

from pydantic import Field

from gateway.config.model import Model, Name

TypeName: TypeAlias = Literal[
    "bool", "int16", "uint16", "int32", "uint32", "int64", "uint64", "float32", "float64", "string"
]


class MethodModel(Model):
    """A method that OPC UA clients can call."""

    description: str = Field("", max_length=500, description="Description shown to clients.")
    arguments: dict[Name, TypeName] = Field(
        default_factory=dict,
        max_length=20,
        description="Input arguments and their types, in order: `{speed: float64}`.",
    )
    writes: dict[str, str | int | float | bool] = Field(
        default_factory=dict,
        max_length=100,
        description="Tags to write, in order, each with an expression over the arguments: `{press-1/sp: "
        "speed * 2, press-1/mode: 1}`. The method stops at the first failed write.",
    )
    returns: dict[Name, str | int | float | bool] = Field(
        default_factory=dict,
        max_length=20,
        description="Output arguments, each an expression over the input arguments: `{total: a + b}`.",
    )
    role: Literal["viewer", "operator", "engineer", "administrator"] = Field(
        "operator", description="Minimum role required to call the method."
    )
