"""Roll-out plans: what a group of gateways should run, and under which rules.

Signed with the group's keys.
"""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

import msgspec

from gateway.fleet.manifest import Count, Kind, Name, Sha256

PLAN_BYTES_MAX: Final = 1_000_000
MINUTES_A_DAY: Final = 24 * 60

Stage: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^([1-9][0-9]{0,5}|[1-9][0-9]?%|100%|all)\Z")]
Minute: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=MINUTES_A_DAY)]


class Window(msgspec.Struct, frozen=True, kw_only=True):
    """A maintenance window, in the time zone of the gateway's site.

    An end before the start is on the next day.
    """

    # weekdays on which the window opens; 0 is Monday
    days: tuple[Annotated[int, msgspec.Meta(ge=0, le=6)], ...]
    start_minute: Minute
    end_minute: Minute


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """The rules of a roll-out. Gateways enforce the times, and the fleet server enforces the stages."""

    not_before_ms: Count = 0  # earliest installation time; the download may happen earlier
    windows: tuple[Window, ...] = ()  # empty: at any time
    stages: tuple[Stage, ...] = ()  # how many gateways run it by the end of each stage; empty: all at once
    pause_s: Count = 0  # between two stages
    failures_max: Count = 0  # the roll-out stops when this number is exceeded
    watch_s: Count = 600  # how long a gateway must be healthy before it keeps the update
    silent_s: Count = 3600  # a gateway that has started and does not report for this long has failed
    may_return: bool = True  # whether the fleet server may roll gateways back to their previous version


class ManifestReference(msgspec.Struct, frozen=True, kw_only=True):
    """A manifest's path and hash. An approval applies to exactly these bytes."""

    path: str
    sha256: Sha256


class Rollout(msgspec.Struct, frozen=True, kw_only=True):
    """The roll-out of one version to one or more groups.

    A downgrade is a newer roll-out of an older version.
    """

    number: Count  # increases with each roll-out of the repository; the same in all its groups
    kind: Kind
    name: Name
    version: Name
    manifests: tuple[ManifestReference, ...]  # one per processor architecture and interpreter
    policy: Policy = Policy()
    published_ms: Count
    published_by: str = ""

    @property
    def title(self) -> str:
        """A human-readable title, such as `maps meters 1.4`."""
        return f"{self.kind} {self.name} {self.version}"

    def replaces(self, kind: Kind, name: str) -> bool:
        """Return whether this roll-out replaces the given kind and name.

        A gateway has only one release and one configuration, whatever their names.
        """
        return kind == self.kind and (kind in {"release", "configuration"} or name == self.name)

    def continues(self, other: Rollout) -> bool:
        """Return whether both are the same roll-out. A configuration may have been extended in between."""
        if self.kind != "configuration":
            return self == other
        return msgspec.structs.replace(self, manifests=other.manifests) == other


class GroupPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The TUF target `groups/GROUP.json`: the newest roll-out of each kind and name."""

    group: Name
    rollouts: tuple[Rollout, ...] = ()
    moves: dict[Name, Name] = {}  # gateway -> the group to which it now belongs
    # unset by default, so that older plans encode exactly as they were signed
    earlier: tuple[Rollout, ...] | msgspec.UnsetType = msgspec.UNSET

    @property
    def fallbacks(self) -> tuple[Rollout, ...]:
        """Replaced roll-outs, oldest first, for gateways that join while the newest one is stopped."""
        return () if self.earlier is msgspec.UNSET else self.earlier


def plan_path(group: str) -> str:
    """Return the TUF target path of a group's plan."""
    return f"groups/{group}.json"
