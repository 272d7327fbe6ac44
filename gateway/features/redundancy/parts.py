"""The list of the pair's parts."""

from __future__ import annotations

from gateway.features.redundancy.backlog.notifications import NotificationExchange
from gateway.features.redundancy.backlog.part import Backlog
from gateway.features.redundancy.commands.part import PairCommands
from gateway.features.redundancy.configuration.part import ConfigurationPart
from gateway.features.redundancy.links import LinkHandover
from gateway.features.redundancy.ports import Pair, PairPart
from gateway.features.redundancy.sharing.part import StatePart


def create_parts(pair: Pair) -> list[PairPart]:
    """Create the parts of one gateway."""
    backlog = Backlog(pair)
    return [
        backlog,
        NotificationExchange(pair),
        LinkHandover(pair),
        PairCommands(pair),
        StatePart(pair, on_totals=backlog.trust_totals),
        ConfigurationPart(pair),
    ]
