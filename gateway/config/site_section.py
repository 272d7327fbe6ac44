"""The stored result of reading a feature's section: its spec, and the metadata that the host needs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, runtime_checkable

import msgspec

from gateway.core.errors import Problem
from gateway.core.point import Point


class EventRule(msgspec.Struct, frozen=True, kw_only=True):
    """Events that a feature writes to the journal and that an uplink sends."""

    index: int  # among the rules of its section
    stream: str  # the name in the journal: waiting events keep their position while it stays the same
    uplink: str
    qos: int
    point: Point  # the events are its values; it is the only point of its device
    translator: Callable[[], Callable[..., list[tuple[bytes, bytes]]]]  # returns `Route.messages`


class SiteSection(msgspec.Struct, kw_only=True):
    """One section. Its reader fills in all fields but `spec`; they do not change afterwards."""

    spec: object = None  # what the reader returned: see `Site.section`
    files: list[str] = []  # a reload notices a change of their content
    certificates: list[tuple[str, str]] = []  # owner and path of the files whose expiry is reported
    uplinks: set[str] = set()  # in use, so that they need no publish rule
    events: list[EventRule] = []
    open_doors: list[Problem] = []  # insecure settings, which `gateway check` warns of
    start_settings: object = None  # what a reload does not apply: a change needs a restart
    elects_leader: bool = False  # whether rules of `commands` may say `when: leading`


@runtime_checkable
class HoldsText(Protocol):
    """A spec that keeps parsed text until the site is compiled."""

    def without_text(self) -> object:
        """Return the same spec without that text."""
        ...
