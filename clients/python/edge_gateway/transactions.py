"""The conditions and operations of transactions."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from edge_gateway.entries import Write
from edge_gateway.generated import storage_service_pb2 as schema
from edge_gateway.limits import integer


@dataclass(frozen=True)
class Condition:
    """A transaction condition: the key has the given revision (0 means that it does not exist) or the given
    value.
    """

    key: str
    revision: int | None = None
    value: bytes | str | None = None

    def message(self) -> schema.Condition:
        """Convert the condition to its protobuf message."""
        if (self.revision is None) == (self.value is None):
            raise ValueError(f"condition for {self.key}: expected either a revision or a value")
        if self.revision is not None:
            return schema.Condition(key=self.key, revision=integer(self.revision, "conditions.revision"))
        value = self.value.encode() if isinstance(self.value, str) else self.value
        return schema.Condition(key=self.key, value=value)


def operations_to(operations: Iterable[Write | str], place: str) -> list[schema.Operation]:
    """Convert writes and keys to delete to protobuf operations.

    `place` is the list's field path, used in errors.
    """
    return [
        schema.Operation(delete=operation)
        if isinstance(operation, str)
        else schema.Operation(write=operation.message(f"{place}[{number}].write"))
        for number, operation in enumerate(operations)
    ]
