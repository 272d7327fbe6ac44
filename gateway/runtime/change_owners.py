"""The owners of state that every gateway has. A feature declares `Feature.change_plan` instead."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TypeAlias

from gateway.api.ports import Ports
from gateway.core.change_plan import Change, Consequence
from gateway.runtime.core import Core

Owner: TypeAlias = Callable[[Change], Iterable[Consequence]]
"""Says what a change does to one kind of state. It runs in the event loop and changes nothing."""


def owners(core: Core, ports: Ports) -> Iterator[tuple[str, Owner]]:
    """Yield each owner, with the name under which its failure is reported."""
    yield from ()
