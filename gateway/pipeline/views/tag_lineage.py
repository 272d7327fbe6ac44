"""Traces the identities that the history has recorded and the configuration no longer has."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from gateway.core.changes.outline import Outline, Succession
from gateway.core.changes.past_points import RunMoment
from gateway.core.consumption import MeterFacts, MeterInputs
from gateway.core.identity import as_written
from gateway.core.point import ValueType

_REMEMBERED: Final = 20_000  # the history of older entries appears as it was recorded
_TIMES: Final = 32  # remembered for each tag; more of its redefinitions if fewer tags have any


class RemovedTag(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The last definition of a tag."""

    name: str
    type: ValueType
    unit: str
    removed_ns: int
    successor: str = ""  # the identity that now has its address, after a rename without `uid`


class Lineage(msgspec.Struct, frozen=True, kw_only=True):
    """Past identities, oldest first. This is a stored format."""

    removed: dict[str, RemovedTag] = {}
    merged: dict[str, str] = {}  # an identity that a tag had temporarily → the one that it returned to
    absences: dict[str, tuple[int, ...]] = {}  # when tags were removed that have returned since
    redefinitions: dict[str, tuple[int, ...]] = {}  # when the address or scaling of tags changed
    link_moves: dict[str, tuple[int, ...]] = {}  # those of them at which only the link's address changed
    rescalings: dict[str, tuple[int, ...]] = {}  # those at which the scaling or calculation changed
    corrected_units: dict[str, tuple[str, str]] = {}  # the wrong and the right unit, from `corrected_unit`
    meters: dict[str, MeterFacts] = {}  # of the removed tags that were meters
    moments: dict[
        int, RunMoment
    ] = {}  # of the times in `redefinitions`, at which the clock may have been wrong
    former_inputs: dict[str, tuple[tuple[int, MeterInputs], ...]] = {}  # of calculated meters, and until when

    def with_moment(self, now_ns: int, moment: RunMoment) -> Lineage:
        """Return the lineage with the moment of the latest redefinitions."""
        used = set[int]().union(*self.redefinitions.values())
        moments = {at_ns: item for at_ns, item in (self.moments | {now_ns: moment}).items() if at_ns in used}
        return msgspec.structs.replace(self, moments=moments)

    def with_former_inputs(
        self, old: Mapping[str, MeterFacts], new: Mapping[str, MeterFacts], now_ns: int
    ) -> Lineage:
        """Return the lineage with the old inputs of each meter whose calculation now has other ones."""
        former = dict(self.former_inputs)
        for identity, facts in old.items():
            inputs = facts.inputs if facts.sources else MeterInputs()
            if inputs is not None and identity in new and inputs != (new[identity].inputs or MeterInputs()):
                former[identity] = (*former.pop(identity, ()), (now_ns, inputs))[-_TIMES:]
        return msgspec.structs.replace(self, former_inputs=dict(list(former.items())[-_REMEMBERED:]))

    def with_meters(self, known: Mapping[str, MeterFacts]) -> Lineage:
        """Return the lineage with the facts of those meters that have been removed."""
        meters = {identity: facts for identity, facts in known.items() if identity in self.removed}
        return msgspec.structs.replace(self, meters=meters)

    def with_redefined(
        self, identities: Iterable[str], now_ns: int, *, moved: Iterable[str], rescaled: Iterable[str]
    ) -> Lineage:
        """Return the lineage after some tags' origins have changed; of `moved`, only the link's address."""
        return msgspec.structs.replace(
            self,
            redefinitions=_with_time(self.redefinitions, identities, now_ns),
            link_moves=_with_time(self.link_moves, moved, now_ns),
            rescalings=_with_time(self.rescalings, rescaled, now_ns),
        )

    def with_corrected_units(self, configured: Mapping[str, tuple[str, str]]) -> Lineage:
        """Return the lineage with the corrections of a configuration. Removed tags keep theirs."""
        kept = {
            identity: units for identity, units in self.corrected_units.items() if identity in self.removed
        }
        return msgspec.structs.replace(self, corrected_units=kept | dict(configured))

    def after(self, change: Succession, now_ns: int) -> Lineage:
        """Return the lineage after a change of the configuration."""
        old, new = _identities(change.old), _identities(change.new)
        configured, previous = set(new.values()), set(old.values())
        removed, merges, moves = dict(self.removed), dict[str, str](), dict[str, str]()
        answered: dict[str, str] = {}  # provisional identities whose tag has only changed its address
        redefinitions = dict(self.redefinitions)
        for name, identity in old.items():
            if identity in configured or (tag := change.old.tag(name)) is None:
                continue
            now = change.tags.get(name, name)  # a calculated tag that gains a `uid` has no address to match
            successor = "" if new.get(now, "") in previous else new.get(now, "")
            earlier = self.removed.get(successor)
            if earlier is not None and earlier.successor:
                is_return = earlier.successor == identity
            else:
                is_return = now == name and (
                    name in change.tags or _is_calculated_return(change, name, earlier)
                )
            if earlier is not None and earlier.successor != identity and as_written(identity) == successor:
                answered[identity], moves[identity] = successor, ""
                redefinitions[successor] = (*redefinitions.get(successor, ()), earlier.removed_ns)
            elif successor and is_return:
                merges[identity] = successor
            else:
                moves[identity] = successor if name in change.tags else ""
                removed[identity] = RemovedTag(name, tag.type, tag.unit, now_ns, moves[identity])
        for identity, entry in self.removed.items():
            if entry.successor in merges and merges[entry.successor] in self.removed:
                merges[identity] = merges[entry.successor]
            elif (moved := merges.get(entry.successor, moves.get(entry.successor))) is not None:
                removed[identity] = msgspec.structs.replace(entry, successor=moved)
        merges |= answered
        merged = {identity: merges.get(target, target) for identity, target in self.merged.items()} | merges
        left = [item for item in removed.items() if item[0] not in configured and item[0] not in merged]
        absences, continued = dict(self.absences), set(merges.values())
        for identity, entry in self.removed.items():
            if identity in configured and not (entry.successor and identity in continued):
                times_ns = sorted((*absences.pop(identity, ()), entry.removed_ns))
                absences[identity] = tuple(times_ns[-_TIMES:])
        return Lineage(
            redefinitions=redefinitions,
            link_moves=self.link_moves,
            rescalings=self.rescalings,
            moments=self.moments,
            former_inputs=self.former_inputs,
            corrected_units=self.corrected_units,
            absences=dict(list(absences.items())[-_REMEMBERED:]),
            removed=dict(left[-_REMEMBERED:]),
            merged=dict([item for item in merged.items() if item[0] not in configured][-_REMEMBERED:]),
        )


def _with_time(
    earlier: Mapping[str, tuple[int, ...]], identities: Iterable[str], now_ns: int
) -> dict[str, tuple[int, ...]]:
    times = dict(earlier)
    for identity in identities:
        times[identity] = (*times.pop(identity, ()), now_ns)
    latest = list(times.items())[-_REMEMBERED:]
    return {identity: times_ns[-(_TIMES * _REMEMBERED // len(latest)) :] for identity, times_ns in latest}


def _is_calculated_return(change: Succession, name: str, earlier: RemovedTag | None) -> bool:
    """Return whether a calculated tag has been given the identity of a removed tag."""
    tags = change.old.tag(name), change.new.tag(name)
    return earlier is not None and all(tag is not None and not tag.address for tag in tags)


def _identities(outline: Outline) -> dict[str, str]:
    return {
        f"{device}/{name}": f"{item.uid or device}/{tag.uid or name}"
        for device, item in outline.devices.items()
        for name, tag in item.tags.items()
    }
