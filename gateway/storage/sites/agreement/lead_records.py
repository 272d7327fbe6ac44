"""Who leads the keys of a rule, and what sites say to each other about it.

Each change of the lead has an epoch of its own. The newer one counts; between two of the same epoch, which
only people can bring about, the name decides.
"""

from __future__ import annotations

from typing import ClassVar, Final

import msgspec

from gateway.cluster.rule_guards import Lead
from gateway.storage.sites.agreement.records import AGREEMENT
from gateway.storage.sites.ports import SiteRequest

WITNESSED: Final = AGREEMENT + b"witnessed/"  # and a match: to whom this site gave the lead, as the witness
FOLLOWED: Final = AGREEMENT + b"followed/"  # and a match: how far this site has what the leader has
DEPOSED: Final = AGREEMENT + b"deposed/"  # and a match: this site led, and has not compared itself since
BESIDE: Final = AGREEMENT + b"beside/"  # and a key: the value that only this site had when it led last


class Cursor(msgspec.Struct, frozen=True, array_like=True):
    """How far a site has what the leader has: its agent's `run`, and a revision of its store."""

    run: str = ""
    after: int = 0


class SentItem(msgspec.Struct, frozen=True, array_like=True):
    """What a key holds at the leader; without a value it is not there."""

    key: bytes
    value: bytes | None = None
    details: bytes = b""


class Announce(SiteRequest, frozen=True, array_like=True):
    """Who leads, as the asking site knows it. The answer is what the other one knows then."""

    answer: ClassVar = Lead
    match: str
    lead: Lead


class Renew(SiteRequest, frozen=True, array_like=True):
    """To the witness: this site leads for another while. The answer says who does.

    `is_wanted`: it does not lead yet, and the leader is silent. `to`: the site to which it gives the lead.
    """

    answer: ClassVar = Lead
    match: str
    epoch: int
    is_wanted: bool = False
    to: str = ""


class HandOver(SiteRequest, frozen=True, array_like=True):
    """To the leader: give the lead to the site that asks, once that has everything."""

    answer: ClassVar = Lead
    match: str


class Pulled(msgspec.Struct, frozen=True, array_like=True):
    """What changed at the leader. `must_compare`: it cannot tell from there on."""

    lead: Lead
    cursor: Cursor = Cursor()
    items: tuple[SentItem, ...] = ()
    must_compare: bool = False


class Pull(SiteRequest, frozen=True, array_like=True):
    """To the leader: what is new? What comes before the cursor is on disk at the asking site."""

    answer: ClassVar = Pulled
    match: str
    lead: Lead
    cursor: Cursor


class ComparedLed(msgspec.Struct, frozen=True, array_like=True):
    """What is different, up to and without the key `upto`."""

    lead: Lead
    items: tuple[SentItem, ...]
    upto: bytes


class CompareLed(SiteRequest, frozen=True, array_like=True):
    """To the leader: this is what the asking site has from `first` up to and without `end`, with digests."""

    answer: ClassVar = ComparedLed
    match: str
    first: bytes
    end: bytes
    digests: dict[bytes, bytes]


encode: Final = msgspec.msgpack.Encoder().encode
decode_cursor: Final = msgspec.msgpack.Decoder(Cursor).decode
