"""Connects the configuration transaction to a running gateway. Loaded with the first change or console."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from gateway.aio.threads import Worker
from gateway.api.management.configuration_kept import record_kept
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.change.transaction import Transaction, TransactionPorts
from gateway.change.trial_record import TrialRecord
from gateway.disk.state_directory import journal_home
from gateway.features.shadows.change_requests import ChangeRequests
from gateway.runtime.ports import Ports


class Changes:
    """The one transaction of this gateway, and its routes on the control socket."""

    def __init__(
        self,
        ports: Ports,
        *,
        worker: Worker,
        snapshot: Callable[[Probing], Awaitable[GatewaySnapshot]],
    ) -> None:
        home, state, filesystem = ports.configuration, ports.state, ports.filesystem
        own = TransactionPorts(
            home=home,
            record=TrialRecord(filesystem, state),
            clock=ports.clock,
            worker=worker,
            launch=ports.supervisor.launch,
            snapshot=snapshot,
            reload=ports.reload,
            restart_pending=ports.restart_pending,
            restart=ports.restart,
            kept=partial(record_kept, filesystem=filesystem, home=home, state=state, clock=ports.clock),
            is_journal_moved=lambda: (
                journal_home(state, ports.site().journal.directory).resolve()
                != ports.journal.parent.resolve()
            ),
        )
        self.transaction: Final = Transaction(own)
        self.requests: Final = ChangeRequests(self.transaction, own, state=state, try_out=ports.try_out)
