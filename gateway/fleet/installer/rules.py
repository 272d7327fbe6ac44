"""What a gateway may install, and when it may go back. Pure: each function raises, or lets it pass."""

from __future__ import annotations

import re
from datetime import tzinfo

import msgspec

from gateway.fleet.errors import FleetError, UpdateRefused
from gateway.fleet.install_request import InstallRequest
from gateway.fleet.installer.record import Record, slot_of
from gateway.fleet.manifest import Needs
from gateway.fleet.rollout import Policy, Rollout
from gateway.fleet.schedule import is_open, waiting_reason


class UpdatePostponed(FleetError):
    """Nothing is wrong with the update, and nothing was changed. It is tried again later."""


def is_settled(record: Record, request: InstallRequest) -> bool:
    """Whether this request has its answer: only a person or a higher attempt repeats what has failed."""
    if any(one.installed.rollout == request.rollout for one in record.kept.values()):
        return True
    return not request.by and any(
        update.rollout == request.rollout
        and update.phase in {"refused", "failed", "returned"}
        and update.attempt >= request.attempt
        for update in record.updates.values()
    )


def check_is_newer(record: Record, rollout: Rollout, group: str) -> None:
    """Roll-outs of two groups are not compared: a gateway that has moved takes what its new group runs."""
    kept = record.kept.get(slot_of(rollout.kind, rollout.name))
    if kept is not None and kept.group == group and kept.installed.rollout > rollout.number:
        raise UpdateRefused(
            f"roll-out {rollout.number} is older than roll-out {kept.installed.rollout}, which brought "
            f"{kept.title}: to go back, publish the old version anew"
        )


def check_time(
    policy: Policy, request: InstallRequest, now_ms: int, zone: tzinfo, *, is_waived: bool = False
) -> None:
    """`is_waived`: root has waived the windows. The roll-out's first moment applies even then."""
    any_time = msgspec.structs.replace(policy, windows=())
    if is_waived:
        policy = any_time
    if not is_open(policy, now_ms, zone):
        reason = waiting_reason(policy, now_ms, zone)
        if request.by and is_open(any_time, now_ms, zone):
            reason += f"; to install it earlier, run `sudo gateway fleet update-now {request.rollout}`"
        raise UpdatePostponed(reason)


def check_needs(needs: Needs, release: str) -> None:
    """`release`: the version that runs."""
    if needs.release_min and _numbers(release) < _numbers(needs.release_min):
        raise UpdateRefused(f"it needs release {needs.release_min} or a newer one, found {release}")
    if needs.release_max and _numbers(release) > _numbers(needs.release_max):
        raise UpdateRefused(f"it needs release {needs.release_max} or an older one, found {release}")


def _numbers(version: str) -> tuple[int, ...]:
    """Only the numbers in front count: 1.4.0+site2 is 1.4."""
    found = re.match(r"[vV]?(\d+(?:\.\d+)*)", version)
    if found is None:
        raise UpdateRefused(f"found the release {version!r}, expected a version such as 1.4.0")
    numbers = [int(part) for part in found[1].split(".")]
    while numbers and not numbers[-1]:
        numbers.pop()
    return tuple(numbers)
