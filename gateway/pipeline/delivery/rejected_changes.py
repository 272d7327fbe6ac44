"""The data that `RejectedMessages` and its file exchange. This module does not import SQLite."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import TypeAlias

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.health.accounting import DropReason
from gateway.pipeline.flow.outboxes.outbox import Position
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage

RecordKey: TypeAlias = tuple[str, Position]
"""The buffer name and the position of a record."""


class RejectedBuffer(msgspec.Struct, frozen=True):
    """The limits of one rule's `buffer` in one lane. The defaults apply to a rule that was removed."""

    name: str
    max_bytes: int = 1_000_000_000
    keep_ns: int = 3650 * 86_400 * NS_PER_S
    is_blocking: bool = False  # `full: block`: nothing is dropped
    is_keep_configured: bool = False  # the user wrote `keep`


class SavedTopic(msgspec.Struct, frozen=True):
    """The state of a topic that survives a restart."""

    topic: bytes
    reason: str
    since_ns: int  # wall clock time of the first rejection
    is_held: bool
    is_disruptive: bool


class Read(msgspec.Struct, frozen=True):
    """A request for the next messages of a topic."""

    topic: bytes
    count: int
    is_probe: bool = False
    is_newest: bool = False


class Changes(msgspec.Struct, frozen=True, kw_only=True):
    """The writes and reads of one transaction on the file."""

    added: Sequence[RejectedMessage]
    delivered: Sequence[int]
    postponed: Sequence[int]  # rejected again: the other messages of their topics are tried first
    reasons: Mapping[int, str] = {}  # by id: why the receiver rejected this very message
    topics: Sequence[SavedTopic]
    reads: Sequence[Read]
    skipped: Collection[int]  # ids that are already in memory and need not be read
    buffers: Mapping[str, RejectedBuffer]
    elapsed_ns: int  # running time of the file; time without power does not count
    is_time_due: bool  # save the running time even if nothing else changes
    is_on_probation: bool = False  # if so, the messages of removed rules are all kept
    is_limited: bool = True  # False: the limits of the buffers are unknown, so nothing is dropped


class ListedMessage(msgspec.Struct, frozen=True):
    """A stored message with the reason for its last rejection, or "" if only its topic has one."""

    id: int
    topic: bytes
    payload: bytes
    reason: str


class RemovedMessage(msgspec.Struct, frozen=True):
    """A message that was deleted from the file."""

    id: int
    record: RecordKey
    is_last: bool  # the file has no other message of its record
    reason: DropReason | None


class Contents(msgspec.Struct, kw_only=True):
    """The state of the file after a transaction."""

    topics: dict[bytes, tuple[int, int]] = {}  # number of messages, and their bytes
    buffers: dict[str, int] = {}  # stored bytes by buffer name
    oldest: Position | None = None
    dropped: int = 0  # messages that exceeded their buffer, in all runs
    is_trimming: bool = False  # more messages may still have to be dropped
    outdated: set[str] = set()  # buffers that have just dropped the last retained message of a topic
    damaged: tuple[Path, ...] = ()  # earlier files that were renamed, and whose messages are lost
    new_records: set[RecordKey] = set()  # records whose first message was just added
    removed: list[RemovedMessage] = []
    # for each `Read`: the messages, and whether there are no more
    messages: list[tuple[list[RejectedMessage], bool]] = []
