"""Warns about the listed alarms that a configuration change removes, and describes their state."""

from __future__ import annotations

from gateway.api.ports import Ports
from gateway.core.alarms import Alarms, AlarmState
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.changes.owner_names import OwnerNames
from gateway.disk.ownerless import KEEP_DAYS


def listed_as(state: AlarmState) -> str:
    """Return why an alarm is in the list, such as "active, unacknowledged", or "" if it is not."""
    reasons = {
        "active": state.is_active,
        "latched": state.is_latched,
        "unacknowledged": not state.is_acknowledged,
        "shelved": state.shelved_until_ns is not None,
        "out of service": state.is_out_of_service,
    }
    return ", ".join(reason for reason, applies in reasons.items() if applies)


async def consequences(ports: Ports, change: Change) -> list[Consequence]:
    """Name the listed alarms that lose their owner or their address. See `Feature.change_plan`."""
    alarms, succession = ports.service(Alarms), change.succession
    owners, removed, moved = OwnerNames(succession), list[str](), list[str]()
    for state in () if alarms is None or change.is_start else alarms.current():
        if state.device not in succession.old.devices:
            continue
        name, item = owners.after(state.source), f"{state.name} ({listed_as(state)})"
        if name is None:
            removed.append(item)
        elif (state.is_acknowledged or state.is_silenced_by_operator) and owners.has_moved(
            state.source, name
        ):
            moved.append(item)
    removal = Consequence(
        subject="alarms",
        impact=Impact.WARNING,
        summary="These alarms will leave the alarm list, even if unacknowledged.",
        items=tuple(removed),
        remedy=f"Their state is kept for {KEEP_DAYS} days. After a rename, add `uid: OLD-NAME`.",
    )
    move = Consequence(
        subject="alarms",
        impact=Impact.WARNING,
        summary="These alarms get another address, which ends their acknowledgement and any silencing.",
        items=tuple(moved),
    )
    return [consequence for consequence in (removal, move) if consequence.items]
