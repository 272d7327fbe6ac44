"""The stored result of reading a feature's section: its spec, and the metadata that the host needs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, runtime_checkable

import msgspec

from gateway.core.errors import Problem
from gateway.core.pair.pair_identity import PairIdentity
from gateway.core.point import Point


class EventRule(msgspec.Struct, frozen=True, kw_only=True):
    """Events that a feature writes to the journal and that an uplink sends."""

    index: int  # position among the rules of its section
    stream: str  # stream name in the journal; queued events keep their position as long as it is unchanged
    uplink: str
    qos: int
    point: Point  # the point whose values are the events; it is the only point of its device
    translator: Callable[[], Callable[..., list[tuple[bytes, bytes]]]]  # returns `Route.messages`


class SiteSection(msgspec.Struct, kw_only=True):
    """The result of reading one section.

    Its reader fills in all fields except `spec`; they do not change afterwards.
    """

    spec: object = None  # what the reader returned: see `Site.section`
    files: list[str] = []  # files whose content is checked for changes on reload
    certificates: list[tuple[str, str]] = []  # owner and path of the files whose expiry is reported
    uplinks: set[str] = set()  # uplinks that the section uses, which therefore need no publish rule
    events: list[EventRule] = []
    retained: list[tuple[str, str]] = []  # uplink and topic of the messages that the feature retains
    handshakes: list[str] = []  # tags that the feature writes by itself, which a rollback does not inhibit
    insecure_settings: list[Problem] = []  # `gateway check` warns about them
    start_settings: object = None  # settings that a reload does not apply: changing them needs a restart
    elects_leader: bool = False  # whether `commands` rules may use `when: leading`
    pair: PairIdentity | None = None  # set if the section makes the gateway one of a pair


@runtime_checkable
class HoldsText(Protocol):
    """A spec that keeps parsed text until the site is compiled."""

    def without_text(self) -> object:
        """Return the same spec without that text."""
        ...
