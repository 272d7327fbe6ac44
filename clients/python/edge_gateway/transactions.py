"""Conditions of transactions, and what is done if they hold."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from edge_gateway.entries import Write
from edge_gateway.generated import storage_service_pb2 as schema
from edge_gateway.limits import integer


@dataclass(frozen=True)
class Condition:
    """That a key has this revision (0: that it is not there), or this value."""

    key: str
    revision: int | None = None
    value: bytes | str | None = None

    def message(self) -> schema.Condition:
        """As the schema has it."""
        if (self.revision is None) == (self.value is None):
            raise ValueError(f"condition for {self.key}: expected either a revision or a value")
        if self.revision is not None:
            return schema.Condition(key=self.key, revision=integer(self.revision, "conditions.revision"))
        value = self.value.encode() if isinstance(self.value, str) else self.value
        return schema.Condition(key=self.key, value=value)


def operations_to(operations: Iterable[Write | str], place: str) -> list[schema.Operation]:
    """Convert writes and keys to delete. `place` names the list in errors."""
    return [
        schema.Operation(delete=operation)
        if isinstance(operation, str)
        else schema.Operation(write=operation.message(f"{place}[{number}].write"))
        for number, operation in enumerate(operations)
    ]
