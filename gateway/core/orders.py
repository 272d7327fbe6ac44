"""Types and the interface for extracting orders from messages, used to maintain a worklist."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol, runtime_checkable


class OrderControl(enum.Enum):
    """The action that a message requests for an order."""

    ENTER = "enter"
    CHANGE = "change"  # the message repeats the complete order
    COMPLETE = "complete"
    CANCEL = "cancel"


class OrderedStep(NamedTuple):
    """One step of an order."""

    control: OrderControl
    order: str  # order number qualified by its sender, since two hospitals may use the same number
    part: Any  # for `DocumentKind.select`


@runtime_checkable
class OrderKind(Protocol):
    """A `DocumentKind` with messages about orders."""

    def orders(self, data: bytes) -> Sequence[OrderedStep]:
        """Return the order steps in a message, if any.

        Raises ValueError with a message that omits the content.
        """
        ...
