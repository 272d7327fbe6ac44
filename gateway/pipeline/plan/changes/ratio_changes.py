"""Lists the tags that a new or changed CT ratio multiplies, and those that it does not.

An edit must not rescale a tag as a side effect, which happens when it becomes undecided or stops being so.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

import msgspec

from gateway.config.site import Site
from gateway.config.tags.virtual import is_read
from gateway.core.changes.change_plan import Change, Consequence, Impact


class _Ratio(msgspec.Struct, frozen=True):
    factor: float
    multiplied: list[str]  # each as `tag (unit)`
    others: list[str]


class RatioFacts(msgspec.Struct, frozen=True):
    """The devices that have a CT ratio."""

    devices: dict[str, _Ratio]
    unstated: dict[str, bool] = {}  # the respelled and undecided tags, and whether they are multiplied


def ratio_facts(site: Site) -> RatioFacts | None:
    """Describe the CT ratios of a configuration."""
    devices, unstated = {}, {}
    for name, device in site.devices.items():
        if device.ratio is not None:
            multiplied = set(device.ratio.multiplied)
            for tag in (*device.ratio.respelled, *device.ratio.undecided):
                unstated[f"{name}/{tag}"] = tag in multiplied
            devices[name] = ratio = _Ratio(device.model.transformer_ratio(), [], [])
            for tag, spec in device.tags.items():
                if is_read(spec.model):
                    text = f"{tag} ({spec.point.unit or 'no unit'})"
                    (ratio.multiplied if tag in multiplied else ratio.others).append(text)
    return RatioFacts(devices, unstated) if devices else None


def held_ratios(held: Mapping[str, bool], change: Change) -> dict[str, bool]:
    """Return the tags that the new files would rescale as a side effect, and whether they were multiplied.

    `held` is the result of the previous change.
    """
    old, new = change.old(RatioFacts) or RatioFacts({}), change.new(RatioFacts) or RatioFacts({})
    successors = (
        (change.succession.tags.get(name, ""), was) for name, was in {**old.unstated, **held}.items()
    )
    return {name: was for name, was in successors if new.unstated.get(name, was) != was}


def held_consequences(held: Collection[str], impact: Impact = Impact.WARNING) -> list[Consequence]:
    """Return the entry about the result of `held_ratios`, unless that is empty."""
    entry = Consequence(
        subject="CT ratios",
        impact=impact,
        summary="This edit would change whether the CT ratio multiplies these tags, because their unit has "
        "an unusual spelling. They stay as they were.",
        items=tuple(held),
        remedy="In each tag, switch `primary` off to multiply it, or on to leave it.",
    )
    return [entry] if held else []


def ratio_consequences(held: Mapping[str, bool], change: Change) -> Iterator[Consequence]:
    """Yield both lists for the devices whose ratio or tags change, and block an unintended rescaling."""
    old, new = change.old(RatioFacts) or RatioFacts({}), change.new(RatioFacts) or RatioFacts({})
    flipped = held_ratios(held, change).keys() - {change.succession.tags.get(name) for name in held}
    yield from held_consequences(sorted(flipped), Impact.WARNING if change.is_start else Impact.BLOCKED)
    before = {change.succession.devices.get(name): ratio for name, ratio in old.devices.items()}
    changed = {name: ratio for name, ratio in new.devices.items() if before.get(name) != ratio}
    multiplied = [
        f"{name}, by {it.factor:g}: {', '.join(it.multiplied) or 'none'}" for name, it in changed.items()
    ]
    others = [f"{name}: {', '.join(ratio.others)}" for name, ratio in changed.items() if ratio.others]
    for summary, items in (
        ("The CT ratio multiplies these tags.", multiplied),
        ("The CT ratio does not multiply these tags.", others),
    ):
        if items:
            yield Consequence(subject="CT ratios", impact=Impact.NOTE, summary=summary, items=tuple(items))
