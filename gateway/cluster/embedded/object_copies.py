"""What the copies of objects and files mean for the cluster's status and for the removal of a member."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count
from gateway.pipeline.views.source import ClusterView, ObjectCopiesView

if TYPE_CHECKING:
    from gateway.api.management.wire import ObjectState
    from gateway.cluster.files.file_exchange import FileExchange
    from gateway.cluster.store_member import ObjectKeeper
    from gateway.cluster.wire.files import FileReference

FILE_WAIT_S: Final = (
    1.0  # delay of the response while files are moved, because the caller repeats its request
)
_REPEAT: Final = "Repeat the removal to complete it"


def with_object_copies(view: ClusterView, state: ObjectState) -> ClusterView:
    """Add the copies to a member's status, and limit the failures tolerated to what the objects survive.

    The count may be a few seconds old, so it includes only the members that are connected now. Without a
    current count, nothing is promised. A member whose storage platform is down has none, so the others then
    promise nothing either.
    """
    count = state.count
    if count is None:
        uncounted = ObjectCopiesView(trouble="not counted yet, or the storage platform is not serving")
        return replace(view, survives=0, quorum_survives=view.spare_voters, objects=uncounted)
    able = {str(member.number) for member in view.members if member.is_connected and member.role != "outside"}
    # An object that is too new for the count has `copies`.
    spare = min([count.copies, *(len(able.intersection(names)) for names, _ in count.placements)]) - 1

    def chunks_of(number: int) -> int | None:
        return sum(chunks for names, chunks in count.placements if str(number) in names) or None

    return replace(
        view,
        survives=0
        if count.is_late or able.intersection(state.members_away)
        else max(0, min(view.survives, spare)),
        quorum_survives=view.spare_voters,
        members=tuple(replace(member, chunks=chunks_of(member.number)) for member in view.members),
        objects=ObjectCopiesView(
            copies=count.copies,
            missing=count.missing,
            repaired=count.repaired,
            lost_chunks=state.lost,
            lost=state.lost_keys,
            trouble=state.repair_error if count.missing else "",
            used_bytes=None if state.space is None else state.space.used_bytes,
            free_bytes=None if state.space is None else state.space.free_bytes,
        ),
    )


def without_object_copies(view: ClusterView, holders: Sequence[int]) -> ClusterView:
    """Note in the status of a member without `storage` that only `holders` count the copies."""
    trouble = f"not included, because this gateway has no `storage`: see the status of member {holders[0]}"
    return replace(view, objects=ObjectCopiesView(trouble=trouble))


class StillMovingError(GatewayError):
    """A member's content is being moved, so its removal only has to be repeated."""

    def __init__(self, number: int, progress: str) -> None:
        super().__init__(f"moving the content that only member {number} has: {progress}. {_REPEAT}")


async def move_files(
    number: int, exchange: FileExchange, files: Collection[FileReference], others: Collection[int]
) -> None:
    """Move the files that only a running member has to `others`. Raises `StillMovingError`."""
    if others and (remaining := await exchange.move_from(number, files, others)):
        await asyncio.sleep(FILE_WAIT_S)
        raise StillMovingError(number, f"{format_count(remaining, 'file')} left")


async def removal_obstacle(number: int, keeper: ObjectKeeper | None, holders: Sequence[int]) -> str:
    """Move the chunks that only a running member has. Return why it cannot be removed yet, or "".

    `keeper` is this gateway's storage platform, and `holders` are the members that have one.
    Raises `StillMovingError`.
    """
    give_up = f"To remove member {number} without moving its objects, stop it first"
    others = [holder for holder in holders if holder != number] or holders
    elsewhere = f"run `gateway cluster transfer {others[0]}` and remove it there" if others else "start it"
    if keeper is None:
        return f"member {number} stores objects, and this gateway has no `storage`: {elsewhere}. {give_up}"
    try:
        progress = await keeper.move_chunks(number)
    except GatewayError as error:
        return (
            f"this gateway's storage platform cannot move the objects of member {number} ({error}). "
            f"Correct that, or make another member the leader. {give_up}"
        )
    if progress.error:
        return f"member {number} cannot be removed yet: {progress.error}. {give_up}"
    if progress.left:
        await asyncio.sleep(FILE_WAIT_S)
        raise StillMovingError(number, f"{format_count(progress.left, 'chunk')} not yet moved to S3")
    if not progress.is_done:
        raise StillMovingError(number, f"{format_count(progress.moved, 'chunk')} so far")
    return ""
