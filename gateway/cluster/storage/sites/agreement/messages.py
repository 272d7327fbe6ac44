"""What sites say to each other about writes at all of them or at none."""

from __future__ import annotations

import enum
from typing import ClassVar

import msgspec

from gateway.cluster.storage.sites.agreement.records import Changes, Seen, Versions
from gateway.cluster.storage.sites.ports import SiteRequest


class DecisionStored(msgspec.Struct, frozen=True, array_like=True):
    """It is in the store. `is_known`: the site knew what this is about."""

    is_known: bool = True


class Promised(msgspec.Struct, frozen=True, array_like=True):
    """It is in the store, or cannot be yet: `locked` says by whom."""

    locked: str = ""
    newer: Versions = {}  # of this site, which the coordinator has not seen


class State(enum.IntEnum):
    """How a write stands, as far as a site knows."""

    OPEN = 0  # not decided yet
    DONE = 1
    DROPPED = 2
    OVER = 3  # every site has heard the decision, whatever it was
    UNKNOWN = 4


class States(msgspec.Struct, frozen=True, array_like=True):
    """One for each that was asked for, in order."""

    states: tuple[State, ...]
    committed: tuple[str, ...] = ()  # writes in steps that are OVER, and that are known to have succeeded


class Prepare(SiteRequest, frozen=True, array_like=True):
    """Promise to make these changes, or to drop them, as you are told. Refused where that cannot be."""

    answer: ClassVar = Promised
    name: str
    sites: tuple[str, ...]
    changes: Changes
    is_step: bool = False  # make them now, and undo them if you are told so
    versions: Versions = msgspec.field(default_factory=dict)
    seen: Seen = msgspec.field(default_factory=dict)  # of the written and checked keys, before the write


class DecideWrite(SiteRequest, frozen=True, array_like=True):
    """Do what you promised, or drop it."""

    answer: ClassVar = DecisionStored
    name: str
    is_done: bool


class AskStates(SiteRequest, frozen=True, array_like=True):
    """What became of writes that this site coordinates, or promised too."""

    answer: ClassVar = States
    names: tuple[str, ...]
