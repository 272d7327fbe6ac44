"""The storage platform, its replicas and the other sites as components of the health model."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from gateway.api.management.wire import (
    SPACE_SHORT_PERCENT,
    ExternalStore,
    ObjectState,
    SitesState,
    SiteState,
    StorageState,
)
from gateway.core.clock import NS_PER_S
from gateway.core.formatting import first_few
from gateway.core.health.components import Component, ComponentKind, ComponentState, component_id
from gateway.core.health.fullness import with_tables
from gateway.pipeline.views.source import ClusterView

SITE_DOWN_AFTER_S: Final = 60.0  # a site that is unreachable for a shorter time counts as reconnecting
SITE_STALL_NS: Final = 300 * NS_PER_S  # lines between sites may be slow
NAMES_MAX: Final = 5  # lost objects in a warning
NOT_PROBED: Final = "not probed yet, or the storage platform is not serving"
OBJECTS_FULL: Final = "no disk space left for objects"
OBJECTS_NEARLY_FULL: Final = (
    f"objects use {SPACE_SHORT_PERCENT} % or more of their disk space: delete some, or enlarge the disk"
)


def member_unreachable_warning(member: str) -> str:
    """Return the warning about another member's storage platform."""
    return f"the storage platform of member {member} is not responding: it is not storing objects"


def object_warnings(objects: ObjectState) -> Iterator[str]:
    """Yield the warnings about lost chunks, missing copies, disk space and the chunks' owner."""
    if objects.lost:
        warning = f"{objects.lost} object chunks are not on any reachable member"
        if objects.lost_keys:
            warning += (
                f": {first_few(objects.lost_keys, NAMES_MAX)}; `gateway cluster verify` lists the objects"
            )
        yield warning
    if (count := objects.count) is not None and count.missing:
        progress = f"repair has made {count.repaired} of {count.repaired + count.missing}"
        error = objects.repair_error and f"; {objects.repair_error}"
        yield f"copies of object chunks are missing: {progress}{error}"
    if objects.is_full:
        yield OBJECTS_FULL
    elif objects.space is not None and objects.space.is_short:
        yield OBJECTS_NEARLY_FULL
    if objects.freeing_obstacle:
        yield f"the disk space of deleted objects is not freed yet: {objects.freeing_obstacle}"
    if objects.owner_warning:
        yield objects.owner_warning
    if objects.move_obstacle:
        yield f"object chunks are not moved to S3: {objects.move_obstacle}"


def store_warning(store: ExternalStore) -> str:
    """Return the warning about an external store's failure or lost redundancy, or an empty string."""
    if store.error == NOT_PROBED:
        return NOT_PROBED
    redundancy = store.redundancy
    causes = [store.error] if store.error else []
    if redundancy.absent:
        causes.append(f"not serving: {', '.join(redundancy.absent)}")
    if redundancy.unlisted:
        causes.append(f"members that are missing from `addresses`: {', '.join(redundancy.unlisted)}")
    if redundancy.missing_replicas:
        causes.append("its stream has fewer replicas than `addresses`: restart `gateway storage` to add them")
    if store.error:
        return f"{store.name} does not accept writes: {'; '.join(causes)}"
    if causes and redundancy.survives is not None:
        causes.append(f"failures tolerated: {redundancy.survives}")
    return f"{store.name} has lost redundancy: {'; '.join(causes)}" if causes else ""


def site_unreachable_warning(site: SiteState) -> str:
    """Return the warning about an unreachable site."""
    return f"site {site.name} is unreachable: {site.trouble}"


class SiteProgress:
    """Counts, per site, the reports that show progress: data was delivered, or the backlog is smaller or
    younger.
    """

    def __init__(self) -> None:
        self._backlogs: dict[str, tuple[int, float, int]] = {}
        self.steps: Final = Counter[str]()

    def update(self, sites: SitesState) -> None:
        """Compare a new report with the previous one."""
        for site in sites.others:
            keys = sum(lag.keys for lag in site.lags)
            oldest_s = max((lag.oldest_s for lag in site.lags), default=0.0)
            previous_keys, previous_s, delivered = self._backlogs.get(site.name, (0, 0.0, 0))
            if keys < previous_keys or oldest_s < previous_s or site.delivered_bytes != delivered:
                self.steps[site.name] += 1
            self._backlogs[site.name] = keys, oldest_s, site.delivered_bytes


def storage_components(
    state: StorageState, cluster: ClusterView | None, progress: SiteProgress
) -> Iterator[Component]:
    """Yield the components of a storage process.

    `cluster` is None if this gateway is not a cluster member.
    """
    for name, load in state.listeners.items():
        tables = state.tables if name == "grpc" else ()  # shared by all protocols, and reported once
        yield Component(kind=ComponentKind.SERVER, name=f"storage {name}", listener=with_tables(load, tables))
    if state.address:
        yield _index(state)
    yield from map(_external_store, state.stores)
    yield from _replicas(state.objects, cluster)
    yield from _sites(state.sites, progress)


def _external_store(store: ExternalStore) -> Component:
    reason = store_warning(store)
    return Component(
        kind=ComponentKind.REPLICA,
        name=store.name,
        state=ComponentState.DEGRADED if reason else ComponentState.OK,
        reason=reason,
        findings=(reason,) if reason else (),
    )


def _index(storage: StorageState) -> Component:
    objects = storage.objects
    reason = objects.index_failure or objects.index_warning
    state = ComponentState.DEGRADED if reason else ComponentState.OK
    return Component(
        kind=ComponentKind.INDEX,
        name="storage labels",
        state=ComponentState.DOWN if objects.index_failure else state,
        reason=reason,
        message=reason and f"storage: {reason}",
        pending=max(0, storage.revision - objects.index_revision) if objects.index_revision >= 0 else 0,
        unit="revisions",
        progress=max(0, objects.index_revision),
    )


def _replicas(objects: ObjectState, cluster: ClusterView | None) -> Iterator[Component]:
    problems = tuple(object_warnings(objects))
    reason = "; ".join(problems)
    yield Component(
        kind=ComponentKind.REPLICA,
        name="objects",
        state=ComponentState.DEGRADED if reason else ComponentState.OK,
        reason=reason,
        findings=problems,
        progress=objects.chunks + objects.mended,
    )
    members = () if cluster is None else cluster.members
    down = {str(member.number) for member in members if not member.is_connected}
    for name in objects.members_away:
        is_member_down = name in down  # then the member is at fault, not its replica
        yield Component(
            kind=ComponentKind.REPLICA,
            name=f"objects of member {name}",
            state=ComponentState.STANDBY if is_member_down else ComponentState.DOWN,
            reason=f"member {name} is down" if is_member_down else "its storage platform does not respond",
            message=member_unreachable_warning(name),
            depends_on=(component_id(ComponentKind.MEMBER, name),),
        )


def _sites(sites: SitesState, progress: SiteProgress) -> Iterator[Component]:
    if sites.own:
        state = ComponentState.DEGRADED if sites.troubles else ComponentState.OK
        yield Component(
            kind=ComponentKind.SITE,
            name=sites.own,
            state=state,
            reason="; ".join(sites.troubles),
            findings=sites.troubles,
        )
    for site in sites.others:
        state = ComponentState.OK
        if not site.is_reached:
            state = ComponentState.DOWN if site.since_s > SITE_DOWN_AFTER_S else ComponentState.STARTING
        yield Component(
            kind=ComponentKind.SITE,
            name=site.name,
            state=state,
            reason="" if site.is_reached else site.trouble,
            message="" if site.is_reached else site_unreachable_warning(site),
            pending=sum(lag.keys for lag in site.lags if not lag.is_paused),
            unit="keys",
            progress=progress.steps[site.name],
            stall_ns=SITE_STALL_NS,
        )
