"""The requests of a verification. Each is idempotent, and refers to a scan by the caller's id for it."""

from __future__ import annotations

import enum
from typing import ClassVar, Final

import msgspec

from gateway.cluster.storage.sites.ports import SiteRequest

NODES_MAX: Final = 1024  # maximum per `ReadSums` request
LEAVES_MAX: Final = 64  # maximum per `ListLeaves` request
KEYS_MAX: Final = 256  # maximum per `InspectKeys` or `ResendKeys` request


class Holding(enum.Enum):
    """Whether a site has a copy of a rule's keys, has evicted it, or lacks the rule."""

    COPY = "copy"
    GIVEN_UP = "given_up"
    NO_RULE = "no_rule"  # it has no rule with this match that it shares with the caller


class RuleScan(msgspec.Struct, frozen=True, array_like=True):
    """The result of a scan for one rule. Keys with a `never` label count only in `private`."""

    holding: Holding
    keys: int = 0
    size: int = 0  # bytes, including the content of objects and files
    private: int = 0
    digest: bytes = b""
    reason: str = ""  # with NO_RULE: see `SharedRules.why_not_shared`


class ScanState(msgspec.Struct, frozen=True, array_like=True):
    """The progress of a scan. `rules` is in the order of the request, and None until the scan has ended."""

    keys: int
    rules: tuple[RuleScan, ...] | None = None
    unrequested: tuple[str, ...] = ()  # further rules in the range that the site shares with the caller


class StartScan(SiteRequest, frozen=True, array_like=True):
    """A request to scan the keys from `first` up to `end`, unless that scan exists, and wait
    briefly for it.
    """

    answer: ClassVar = ScanState
    scan: str
    matches: tuple[str, ...]
    first: bytes
    end: bytes
    reads_content: bool


class Sums(msgspec.Struct, frozen=True, array_like=True):
    """For each requested node, the digests of its children that are not empty, by node number."""

    children: dict[int, bytes]


class ReadSums(SiteRequest, frozen=True, array_like=True):
    """A request for the digests of the children of these nodes in a rule's tree."""

    answer: ClassVar = Sums
    scan: str
    match: str
    nodes: tuple[int, ...]


class Fingerprint(msgspec.Struct, frozen=True, array_like=True):
    """The digests of a key's value and labels."""

    value: bytes  # includes the manifest of an object
    labels: bytes  # includes the content type
    is_damaged: bool = False  # the content of the object or file is missing, or does not match its digest


class Listing(msgspec.Struct, frozen=True, array_like=True):
    """Keys with their current fingerprints."""

    keys: dict[bytes, Fingerprint]


class ListLeaves(SiteRequest, frozen=True, array_like=True):
    """A request for the keys in these leaves of a rule's tree."""

    answer: ClassVar = Listing
    scan: str
    match: str
    leaves: tuple[int, ...]


class KeyState(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The current state of one key at a site, and any stream state that could explain a difference."""

    fingerprint: Fingerprint | None = None  # None if there is no such key, or if it may not be disclosed
    is_private: bool = False
    has_other_rule: bool = False
    is_deleted: bool = False
    is_in_conflict: bool = False
    stuck: str = ""  # why the stream cannot send or apply it
    queued: dict[str, str] = {}  # by site that has not received it yet: due, paused, overdue or refused


class KeyStates(msgspec.Struct, frozen=True, array_like=True):
    """The response to `InspectKeys`: one state per key, in the order of the request."""

    states: tuple[KeyState, ...]


class InspectKeys(SiteRequest, frozen=True, array_like=True):
    """A request for the current state of these keys. The caller names only keys that some site has listed."""

    answer: ClassVar = KeyStates
    scan: str
    match: str
    keys: tuple[bytes, ...]


class Acknowledged(msgspec.Struct, frozen=True, array_like=True):
    """The request has been executed."""


class ResendKeys(SiteRequest, frozen=True, array_like=True):
    """A request to send these keys with their content to the site `to`, through the stream."""

    answer: ClassVar = Acknowledged
    scan: str
    match: str
    to: str
    keys: tuple[bytes, ...]


class EndScan(SiteRequest, frozen=True, array_like=True):
    """A request to cancel a scan and free its memory."""

    answer: ClassVar = Acknowledged
    scan: str
