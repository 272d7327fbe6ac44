"""What a group of gateways is to run, and by which rules it gets there. Signed with the keys of the group."""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

import msgspec

from gateway.fleet.manifest import Count, Kind, Name, Sha256

PLAN_BYTES_MAX: Final = 1_000_000
MINUTES_A_DAY: Final = 24 * 60

Stage: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^([1-9][0-9]{0,5}|[1-9][0-9]?%|100%|all)\Z")]
Minute: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=MINUTES_A_DAY)]


class Window(msgspec.Struct, frozen=True, kw_only=True):
    """When a gateway may switch, by the time zone of its site. An end before the start is on the next day."""

    days: tuple[Annotated[int, msgspec.Meta(ge=0, le=6)], ...]  # on which it opens; 0 is Monday
    start_minute: Minute
    end_minute: Minute


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """The rules of a roll-out. Gateways keep the times; the fleet server keeps the stages."""

    not_before_ms: Count = 0  # it may be fetched earlier
    windows: tuple[Window, ...] = ()  # none: at any time
    stages: tuple[Stage, ...] = ()  # how many gateways run it by the end of each; none: all at once
    pause_s: Count = 0  # between two stages
    failures_max: Count = 0  # one more stops the roll-out
    watch_s: Count = 600  # for so long a gateway must be healthy before it keeps the update
    silent_s: Count = 3600  # a gateway that began and says nothing for so long has failed
    may_return: bool = True  # the fleet server may send gateways back to what they ran before


class ManifestReference(msgspec.Struct, frozen=True, kw_only=True):
    """A manifest with its hash: an approval holds for these very bytes."""

    path: str
    sha256: Sha256


class Rollout(msgspec.Struct, frozen=True, kw_only=True):
    """One version for one or more groups. Going back is a newer roll-out of an older version."""

    number: Count  # rises with each roll-out of the repository; the same in all groups that it is for
    kind: Kind
    name: Name
    version: Name
    manifests: tuple[ManifestReference, ...]  # one for each processor and interpreter
    policy: Policy = Policy()
    published_ms: Count
    published_by: str = ""

    @property
    def title(self) -> str:
        """For people: `maps meters 1.4`."""
        return f"{self.kind} {self.name} {self.version}"

    def replaces(self, kind: Kind, name: str) -> bool:
        """Return whether it takes the place of that. A gateway has one release and one configuration."""
        return kind == self.kind and (kind in {"release", "configuration"} or name == self.name)

    def continues(self, other: Rollout) -> bool:
        """Return whether both are the same roll-out. A configuration may have been extended in between."""
        if self.kind != "configuration":
            return self == other
        return msgspec.structs.replace(self, manifests=other.manifests) == other


class GroupPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The target `groups/GROUP.json`: the newest roll-out of each kind and name."""

    group: Name
    rollouts: tuple[Rollout, ...] = ()
    moves: dict[Name, Name] = {}  # gateways that belong to another group from now on
    earlier: tuple[Rollout, ...] | msgspec.UnsetType = msgspec.UNSET  # older plans must encode as signed

    @property
    def fallbacks(self) -> tuple[Rollout, ...]:
        """Replaced roll-outs, oldest first, for gateways that join while the newest one is stopped."""
        return () if self.earlier is msgspec.UNSET else self.earlier


def plan_path(group: str) -> str:
    """The name of a group's plan as a target."""
    return f"groups/{group}.json"
