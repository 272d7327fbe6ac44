"""The records that sites store and exchange about the leadership of a rule.

Each change of leader starts a new epoch, and the higher epoch wins. Only manual take-overs can give two sites
the same epoch; then the site name decides.
"""

from __future__ import annotations

from typing import ClassVar, Final

import msgspec

from gateway.cluster.rule_guards import RuleLeader
from gateway.cluster.storage.sites.agreement.records import AGREEMENT
from gateway.cluster.storage.sites.ports import SiteRequest

# followed by a rule's match; holds the leadership that this site granted as the witness
WITNESSED: Final = AGREEMENT + b"witnessed/"
STANDINGS: Final = AGREEMENT + b"standings/"  # followed by a rule's match; holds a `Standing`

# Written by the first 0.2.0, in which copies pulled keys without versions.
FOLLOWED: Final = AGREEMENT + b"followed/"  # followed by a rule's match; holds a `Cursor`
# followed by a rule's match; holds the `RuleLeader` that replaced this site's
DEPOSED: Final = AGREEMENT + b"deposed/"
BESIDE: Final = AGREEMENT + b"beside/"  # followed by a key; holds a value that was set aside


class Standing(msgspec.Struct, frozen=True, array_like=True):
    """A site's persistent state about its copy of a rule's keys."""

    is_whole: bool = False  # it has had a complete copy, so it may reject the writes of a deposed leader
    led_epoch: int = 0  # the last epoch in which this site led and was replaced
    previous: str = ""  # the site that led before the present leader
    # The keys that had no versions here reflect the leader's store up to this revision; 0 for a new store.
    unversioned_upto: int = 0
    # This site may have confirmed writes up to this epoch, and then lost them in a restore.
    unsure_epoch: int = 0
    configured: str = ""  # the rule's `lead` when the leader last changed or matched it; empty if unknown


class Cursor(msgspec.Struct, frozen=True, array_like=True):
    """How far a copy had pulled: a run of the leader's agent, and a revision of its store."""

    run: str = ""
    after: int = 0


class Announce(SiteRequest, frozen=True, array_like=True):
    """Announces the leader that the sender knows.

    The response is the leader that the receiver knows afterwards.
    """

    answer: ClassVar = RuleLeader
    match: str
    lead: RuleLeader


class Progress(msgspec.Struct, frozen=True, array_like=True):
    """The response to `AskProgress`: how far the requesting site lags behind the responding site."""

    lead: RuleLeader
    standing: Standing
    place: int  # stream position of the newest change at the responding site
    has_all: bool  # the requester has all changes up to the position in the request
    missing: int | None  # number of keys; None until the two sites have been compared
    behind_s: float  # age of the oldest missing change


class AskProgress(SiteRequest, frozen=True, array_like=True):
    """Like `Announce`, but also asks whether the sender has all changes up to `place` (0: up to now)."""

    answer: ClassVar = Progress
    match: str
    lead: RuleLeader
    place: int
    is_urgent: bool  # writes are waiting for the missing keys: send them regardless of the policies


class Grant(msgspec.Struct, frozen=True, array_like=True):
    """The witness's response."""

    epoch: int
    site: str
    after: int = 0
    is_taken: bool = False  # this request took the leadership from an unresponsive site

    @property
    def leader(self) -> RuleLeader:
        """The granted leadership as a `RuleLeader`."""
        return RuleLeader(self.epoch, self.site, self.after)


class Renew(SiteRequest, frozen=True, array_like=True):
    """A request to the witness to extend the sender's leadership.

    The response names the leader; epoch 0 means that it is not known yet.
    """

    answer: ClassVar = Grant
    match: str
    epoch: int
    is_wanted: bool = False  # the sender wants to take over because the leader is unresponsive
    to: str = ""  # the site to which the sender hands over the leadership
    is_undisputed: bool = False  # all other sites have just confirmed that the sender leads


class HandOver(SiteRequest, frozen=True, array_like=True):
    """A request to the leader to hand over to the sender, once the sender has caught up."""

    answer: ClassVar = RuleLeader
    match: str


def is_same(first: RuleLeader, second: RuleLeader) -> bool:
    """Return whether both leads name the same site in the same epoch."""
    return (first.epoch, first.site) == (second.epoch, second.site)


encode: Final = msgspec.msgpack.Encoder().encode
decode_cursor: Final = msgspec.msgpack.Decoder(Cursor).decode
decode_standing: Final = msgspec.msgpack.Decoder(Standing).decode
