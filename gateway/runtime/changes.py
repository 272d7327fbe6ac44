"""Connects the configuration transaction to a running gateway. Loaded with the first change or console."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from gateway.aio.threads import Worker
from gateway.api.management.configuration_kept import record_kept
from gateway.api.ports import Configuration, Ports
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.change.transaction import Transaction, TransactionPorts
from gateway.change.trial_record import TrialRecord
from gateway.disk.state_directory import journal_home
from gateway.features.shadows.change_requests import ChangeRequests


class Changes:
    """The one transaction of this gateway, and its routes on the control socket."""

    def __init__(
        self,
        ports: Ports,
        *,
        worker: Worker,
        snapshot: Callable[[Probing], Awaitable[GatewaySnapshot]],
    ) -> None:
        configuration = ports.host(Configuration)
        home, state, filesystem = configuration.directory, ports.state, ports.filesystem
        own = TransactionPorts(
            home=home,
            record=TrialRecord(filesystem, state),
            clock=ports.clock,
            worker=worker,
            launch=ports.supervisor.launch,
            snapshot=snapshot,
            reload=configuration.reload,
            restart_pending=configuration.restart_pending,
            restart=configuration.restart,
            kept=partial(record_kept, filesystem=filesystem, home=home, state=state, clock=ports.clock),
            is_journal_moved=lambda: (
                journal_home(state, ports.site().journal.directory).resolve()
                != configuration.journal.parent.resolve()
            ),
        )
        self.transaction: Final = Transaction(own)
        self.requests: Final = ChangeRequests(
            self.transaction, own, state=state, try_out=configuration.try_out
        )
