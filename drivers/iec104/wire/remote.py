"""The state of one IEC 60870-5-101 link address, as the controlling station keeps it."""

from __future__ import annotations

import enum
from collections import deque
from typing import Final, Protocol, runtime_checkable

import msgspec

from drivers.iec104.wire.ft12 import Request


class Phase(enum.Enum):
    """The progress of establishing the link."""

    STATUS = "status"  # the station is down, and is asked for its status
    # The last poll is repeated. A reset would make many stations discard a response that was lost.
    RESUME = "resume"
    RESET = "reset"
    UP = "up"


@runtime_checkable
class Withdrawable(Protocol):
    """The token of a command that may lose its permission while it waits for its turn."""

    def is_withdrawn(self) -> bool:
        """Return whether the command must no longer be sent."""
        ...

    def mark_sending(self) -> None:
        """Note that the command's frame is being sent or repeated."""
        ...

    def mark_unsent(self) -> None:
        """Note that the command was dropped before it was sent."""
        ...


class Message(msgspec.Struct, frozen=True):
    """A request, with the ASDU and token of user data."""

    function: Request
    asdu: bytes = b""
    token: object = None
    is_urgent: bool = False  # part of a command, so it does not wait for the disk


class Remote:
    """One link address, which may carry several common addresses. Its state outlives a connection."""

    def __init__(self, address: int, common_addresses: tuple[int, ...]) -> None:
        self.address: Final = address
        self.common_addresses: Final = common_addresses
        self.phase = Phase.STATUS
        self.fcb: bool | None = None  # of the unanswered or next request; None until the link is reset
        self.unanswered: Message | None = None  # the request with this FCB, once it has been sent
        self.failures = 0  # consecutive requests without a response
        self.is_reported_down = False
        self.waiting: Final[deque[Message]] = deque()  # user data, urgent first; `Line.capacity` bounds it
        self.commands: Final[set[object]] = set()  # tokens of the commands in progress
        self.read_until_ns = 0  # a command waits for the response to a read until this time
        self.due_ns = 0  # time of the next poll or status request
        self.heard_ns = 0
        self.has_class_1 = False  # ACD
        self.class_1_run = 0  # consecutive class 1 polls
        self.is_full = False  # DFC
        self.number = 0  # of its last ASDU
        self.number_ns = 0  # when that arrived
        self.last_asdu = b""
        self.is_owed = False  # the station has not yet been sent the acknowledgement of that ASDU
        self.may_repeat = False  # it may send that ASDU again although the FCB does not say so

    def enqueue(self, message: Message) -> None:
        """Queue user data. A request that is already waiting is not queued twice."""
        if message.is_urgent:
            self.waiting.insert(sum(other.is_urgent for other in self.waiting), message)
        elif message not in self.waiting:
            self.waiting.append(message)

    def is_in_command(self, now_ns: int) -> bool:
        """Return whether a command is waiting to be sent or for a response."""
        return bool(self.commands) or now_ns < self.read_until_ns
