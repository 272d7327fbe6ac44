"""What sites store and exchange about the lead of a rule.

Each change of the lead starts a new epoch, and the higher epoch wins. Only manual take-overs can give two
sites the same epoch; then the name decides.
"""

from __future__ import annotations

from typing import ClassVar, Final

import msgspec

from gateway.cluster.rule_guards import Lead
from gateway.cluster.storage.sites.agreement.records import AGREEMENT
from gateway.cluster.storage.sites.ports import SiteRequest

WITNESSED: Final = AGREEMENT + b"witnessed/"  # and a match: to whom this site gave the lead, as the witness
STANDINGS: Final = AGREEMENT + b"standings/"  # and a match: a `Standing`

# Written by the previous release, in which copies pulled keys without versions.
FOLLOWED: Final = AGREEMENT + b"followed/"  # and a match: a `Cursor`
DEPOSED: Final = AGREEMENT + b"deposed/"  # and a match: the `Lead` that replaced this site's
BESIDE: Final = AGREEMENT + b"beside/"  # and a key: a value that was set aside


class Standing(msgspec.Struct, frozen=True, array_like=True):
    """What a site remembers about its copy of a rule's keys."""

    is_whole: bool = False  # it has had a complete copy, so it may reject the writes of a deposed leader
    led_epoch: int = 0  # the last epoch in which this site led and was replaced
    previous: str = ""  # the site that led before the present leader
    # The keys that had no versions here reflect the leader's store up to this revision; 0 for a new store.
    unversioned_upto: int = 0
    # This site may have confirmed writes up to this epoch, and then lost them in a restore.
    unsure_epoch: int = 0
    configured: str = ""  # the rule's `lead` when the lead last changed or matched it; empty if unknown


class Cursor(msgspec.Struct, frozen=True, array_like=True):
    """How far a copy had pulled: a run of the leader's agent, and a revision of its store."""

    run: str = ""
    after: int = 0


class Announce(SiteRequest, frozen=True, array_like=True):
    """Who leads, as far as the sender knows. The answer is what the receiver knows afterwards."""

    answer: ClassVar = Lead
    match: str
    lead: Lead


class Progress(msgspec.Struct, frozen=True, array_like=True):
    """What the asking site lacks of the keys that the answering site has."""

    lead: Lead
    standing: Standing
    place: int  # of the newest change at the answering site
    has_all: bool  # up to the place in the request
    missing: int | None  # keys; None until the two sites are compared
    behind_s: float  # age of the oldest missing change


class AskProgress(SiteRequest, frozen=True, array_like=True):
    """Like `Announce`, but also asks whether the sender has all changes up to `place` (0: up to now)."""

    answer: ClassVar = Progress
    match: str
    lead: Lead
    place: int
    is_urgent: bool  # writes wait for the missing keys: send them whatever the policies say


class Grant(msgspec.Struct, frozen=True, array_like=True):
    """The witness's answer. It begins like a `Lead`, which the previous release sends and expects."""

    epoch: int
    site: str
    after: int = 0
    is_taken: bool = False  # this very request took the lead from a silent site

    @property
    def lead(self) -> Lead:
        """Who leads."""
        return Lead(self.epoch, self.site, self.after)


class Renew(SiteRequest, frozen=True, array_like=True):
    """To the witness: extend the sender's lead. The answer says who leads; epoch 0 means not yet known."""

    answer: ClassVar = Grant
    match: str
    epoch: int
    is_wanted: bool = False  # the sender does not lead, and the leader is silent
    to: str = ""  # the site to which the sender hands the lead over
    is_undisputed: bool = False  # all other sites have just confirmed that the sender leads


class HandOver(SiteRequest, frozen=True, array_like=True):
    """To the leader: give the lead to the sender, once that has everything."""

    answer: ClassVar = Lead
    match: str


class Pull(SiteRequest, frozen=True, array_like=True):
    """Sent by copies that run the previous release. It is always refused."""

    answer: ClassVar = Lead
    match: str


class CompareLed(Pull, frozen=True, array_like=True):
    """Refused like `Pull`."""


def is_same(first: Lead, second: Lead) -> bool:
    """Whether both name the same site in the same epoch."""
    return (first.epoch, first.site) == (second.epoch, second.site)


encode: Final = msgspec.msgpack.Encoder().encode
decode_cursor: Final = msgspec.msgpack.Decoder(Cursor).decode
decode_standing: Final = msgspec.msgpack.Decoder(Standing).decode
