"""The owners of state that every gateway has. A feature declares `Feature.change_plan` instead."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final, TypeAlias

from gateway.api.ports import Ports
from gateway.core.changes.change_plan import Change, Consequence
from gateway.pipeline.commands.override_changes import override_consequences
from gateway.pipeline.delivery.change_review import backlog_consequences
from gateway.pipeline.delivery.served.changed_values import served_value_consequences
from gateway.pipeline.delivery.served.consequences import served_consequences
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.advice.open_listeners import listener_consequences
from gateway.pipeline.plan.changes.bridge_changes import bridge_consequences
from gateway.pipeline.plan.changes.calculation_changes import calculation_consequences
from gateway.pipeline.plan.changes.client_id_changes import client_id_consequences
from gateway.pipeline.plan.changes.device_changes import device_consequences
from gateway.pipeline.plan.changes.holds import Holds
from gateway.pipeline.plan.changes.limit_changes import limit_consequences, stored_value_consequences
from gateway.pipeline.plan.changes.load_changes import load_consequences
from gateway.pipeline.plan.changes.ratio_changes import ratio_consequences
from gateway.pipeline.plan.changes.retained_changes import retained_consequences
from gateway.pipeline.status.history_changes import history_consequences
from gateway.pipeline.status.status import Status
from gateway.runtime.core import Core

Owner: TypeAlias = Callable[[Change], Iterable[Consequence]]
"""Says what a change does to one kind of state. It changes nothing."""
IN_THREAD: Final = frozenset({"served addresses", "served values"})
"""The owners whose work grows with the tags. The others read the event loop's state, and run there."""


def owners(core: Core, ports: Ports, holds: Holds) -> Iterator[tuple[str, Owner]]:
    """Yield each owner, with the name under which its failure is reported."""
    waiting = {item.consumer for item, _, records in core.deliveries.backlogs() if records}
    yield "served addresses", partial(served_consequences, core.addresses, waiting)
    yield "served values", served_value_consequences
    yield "bridges", partial(bridge_consequences, holds.bridges)
    yield "devices", device_consequences
    yield "CT ratios", partial(ratio_consequences, holds.ratios)
    yield "backlogs", partial(backlog_consequences, core.deliveries)
    yield "history", partial(history_consequences, ports.host(Journal))
    yield "retained topics", retained_consequences
    yield "overrides", partial(override_consequences, core.overrides)
    yield "totals", calculation_consequences
    yield "limits", limit_consequences
    yield "stored values", stored_value_consequences
    yield "client ids", client_id_consequences
    yield "line loads", load_consequences
    yield "open listeners", partial(listener_consequences, ports.host(Status).model.served_hosts)
