"""Watches on the cluster store for clients of this gateway."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import UNSET

from gateway.cluster.api import ChangesView, ChangeView, WatchRequest
from gateway.cluster.incomplete_copies import incomplete_copy_error, missing_copy_error
from gateway.cluster.keyvalue.queries import history_marks
from gateway.cluster.keyvalue.watchers import Watchers
from gateway.cluster.server.member import Member
from gateway.cluster.wire.changes import Change, end_of, prefix_start
from gateway.cluster.wire.frames import Reply
from gateway.cluster.wire.watch import Compacted, WatchCursor


def follow(
    member: Member,
    watchers: Watchers,
    interest: WatchRequest,
    *,
    after: int,
    now_ns: int,
    done: Callable[[ChangesView], None],
    refused: Callable[[int, str], None],
) -> None:
    """As `ClusterSource.follow`, starting after revision `after`."""
    key = interest.key.encode()
    first, end = (prefix_start(key), end_of(key)) if interest.is_prefix else (key, b"")
    course = WatchCursor(first, end, after=after)

    def on_reply(reply: Reply) -> None:
        if reply.outcome is None:
            refused(503, reply.reason)
            return
        try:
            updates = course.advance(reply)
        except Compacted as error:
            refused(410, str(error))
            return
        changes = tuple(view_of(change) for update in updates for change in update.changes)
        has_deletions = any(change.value is None for change in changes)
        if has_deletions and (reason := missing_copy_error(member, first, end, now_ns=now_ns)):
            refused(410, reason)
        elif changes or not course.next_request().begun:
            marks = history_marks(member.store, after, course.after)
            notice = incomplete_copy_error(member, first, end, now_ns=now_ns) or UNSET
            done(ChangesView(revision=course.after, changes=changes, marks=marks, notice=notice))
        else:  # a single revision is too large for one response
            request_changes()

    def request_changes() -> None:
        watchers.add(0, course.next_request(), on_reply, member.store, now_ns)

    request_changes()


def view_of(change: Change) -> ChangeView:
    """Convert `change` for display. Bytes that are not valid UTF-8 are escaped."""
    item = change.item
    return ChangeView(
        revision=change.revision,
        key=change.key.decode(errors="backslashreplace"),
        value=None if item is None else item.value.decode(errors="backslashreplace"),
    )
