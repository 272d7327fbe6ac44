"""What etcd, NATS and S3 mean for the cluster's status."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from gateway.api.management.wire import ExternalStore, ObjectState
from gateway.cluster.embedded.object_copies import with_object_copies
from gateway.cluster.programs_store import name_members
from gateway.cluster.storage.components import store_warning
from gateway.core.formatting import format_count
from gateway.pipeline.views.source import ClusterView, ExternalStoreView


def with_external_stores(
    view: ClusterView, stores: Sequence[ExternalStore], state: ObjectState, absent: Sequence[str]
) -> ClusterView:
    """Add the stores that programs use to a member's status. For `absent`, see `absent_from_bucket`."""
    external = tuple([_store_view(store, state, absent) for store in stores])
    if all(store.holds == "keys" for store in external):
        view = with_object_copies(view, state)
    return replace(view, external=external)


def _store_view(store: ExternalStore, state: ObjectState, absent: Sequence[str]) -> ExternalStoreView:
    is_s3 = store.name == "S3"
    return ExternalStoreView(
        name=store.name,
        holds="objects" if is_s3 else "keys",
        survives=store.redundancy.survives,
        trouble=store_warning(store),
        move=_describe_move(state, absent) if is_s3 else "",
    )


def _describe_move(state: ObjectState, absent: Sequence[str]) -> str:
    if state.unmoved is None:
        return "the chunks on the members' disks are not counted yet"
    missing = f"{name_members(state.without_s3)} not use S3 yet" if state.without_s3 else ""
    if not state.unmoved:
        if missing:
            return f"the move is incomplete: {missing}"
        if absent:
            return f"the move is incomplete: {name_members(absent)} not write to this gateway's bucket yet"
        if state.lost:
            lost = format_count(state.lost, "chunk")
            return f"missing from the bucket: {lost}; `gateway cluster verify` lists the objects"
        return "the move is complete: no member that uses S3 has chunks on its disk"
    left = ", ".join(f"{format_count(count, 'chunk')} on member {member}" for member, count in state.unmoved)
    reason = state.move_obstacle or ("they stay until the probation ends" if state.is_move_paused else "")
    return "; ".join(filter(None, (f"still to move: {left}", reason, missing)))
