"""Sources and destinations of documents as components of the health model."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Protocol, runtime_checkable

from gateway.core.clock import NS_PER_S
from gateway.core.contracts.document_transport import DocumentSource, PortStatus
from gateway.core.health.components import (
    Component,
    ComponentKind,
    ComponentState,
    ListenerLoad,
    component_id,
)
from gateway.features.documents.api import DocumentQueueView
from gateway.features.documents.delivery.router import QueueStatus
from gateway.features.documents.views import STALLED_AFTER_S, queue_warnings, source_warning


@runtime_checkable
class HasLoad(Protocol):
    """A source that accepts connections itself, or the `listener` attribute of a source."""

    def load(self) -> ListenerLoad:
        """Return the current and the maximum number of connections."""
        ...


@runtime_checkable
class HasComponents(Protocol):
    """A source with parts that can fail independently, such as an index."""

    def components(self, source: str) -> Iterable[Component]:
        """Return the source's independent parts as health components, named after `source`."""
        ...


@runtime_checkable
class HasWarnings(Protocol):
    """A source that can have problems which do not stop it from receiving."""

    def warnings(self) -> tuple[str, ...]:
        """Return the current problems, without patient data."""
        ...


@runtime_checkable
class ConnectingSource(Protocol):
    """A source that connects to its sender."""

    @property
    def starting_reason(self) -> str:
        """A description of the first connection attempt; empty once it has a result."""
        ...


def source_components(
    name: str, transport: DocumentSource, *, handled: int, task: str
) -> Iterator[Component]:
    """Yield a source and its parts. `handled` counts the documents that it has accepted or rejected."""
    error = transport.last_error
    starting = transport.starting_reason if isinstance(transport, ConnectingSource) else ""
    state = ComponentState.STARTING if starting else ComponentState.OK
    listener: object = getattr(transport, "listener", transport)
    yield Component(
        kind=ComponentKind.SOURCE,
        name=name,
        state=ComponentState.DOWN if error else state,
        reason=error or starting,
        warnings=transport.warnings() if isinstance(transport, HasWarnings) else (),
        unit="documents",
        progress=handled,
        tasks=(task,),
        listener=listener.load() if isinstance(listener, HasLoad) else None,
        message=source_warning(name, error) if error else "",
    )
    if isinstance(transport, HasComponents):
        yield from transport.components(name)


def destination_component(
    queue: QueueStatus,
    view: DocumentQueueView,
    *,
    task: str,
    is_uplink: bool,
    activity: int = 0,
    port: PortStatus | None = None,
) -> Component:
    """Return the component of a destination.

    A failed attempt alone is not reported, because the health model detects a stalled queue.
    """
    warnings = list(queue_warnings(view))
    is_stopped = view.state in {"held", "removed"}
    state, reason = ComponentState.OK, view.reason
    if is_stopped:
        reason = f"held: {reason}" if view.state == "held" else reason
        state = ComponentState.DOWN if queue.waiting else ComponentState.STANDBY
    elif port is not None and port.error:
        state, reason = ComponentState.DOWN, port.error
    elif queue.last_error and queue.waiting and (view.oldest_s or 0) >= STALLED_AFTER_S:
        # an uplink reports its own failure
        state = ComponentState.STANDBY if is_uplink else ComponentState.DOWN
    elif port is not None and port.awaited:  # no failure: the receiver decides when it connects
        state, reason = ComponentState.STANDBY if queue.waiting else ComponentState.OK, port.awaited
    if queue.refused and not state.is_problem:
        state = ComponentState.DEGRADED
        reason = f"{queue.refused} dead-lettered: see `gateway documents list --outcome refused`"
    if missed := "; ".join(view.missed_warnings()):
        state, reason = state if state.is_problem else ComponentState.DEGRADED, missed
    # Confirmations may take hours, and the destination has its own timeout for them.
    awaiting = 0 if queue.last_error else queue.awaiting_confirmation
    return Component(
        kind=ComponentKind.DESTINATION,
        name=queue.name,
        state=state,
        reason="; ".join(warnings) if len(warnings) > 1 else reason,
        findings=tuple(warnings),
        pending=0 if is_stopped else max(0, queue.waiting - awaiting),
        pending_age_ns=0 if awaiting else round((view.oldest_s or 0) * NS_PER_S),
        unit="documents",
        progress=queue.delivered + queue.refused + queue.lost + awaiting,
        activity=0 if queue.last_error else activity,  # retries read the same bytes again
        tasks=(task,),
        listener=None if port is None else port.load,
        depends_on=(component_id(ComponentKind.UPLINK, queue.name),) if is_uplink else (),
        message=warnings[0] if len(warnings) == 1 else "",
    )
