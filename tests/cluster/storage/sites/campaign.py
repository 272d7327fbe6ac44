"""Multi-site fault simulations, for running as many seeds as time allows."""

from __future__ import annotations

import gc
import logging
from collections.abc import Callable, Mapping
from typing import Final

from tests.cluster.storage.sites import combination_simulation, lag_simulation, restores_simulation
from tests.cluster.storage.sites.agreement import all_or_none_simulation, leading, waiting
from tests.cluster.storage.sites.changes_simulation import try_seed


def _changes(seed: int) -> str | None:
    failure = try_seed(seed)
    return None if failure is None else failure[0]


def _lag(seed: int) -> str | None:
    failure = lag_simulation.try_seed(seed)
    return None if failure is None else failure[0]


def _agreement(seed: int) -> str | None:
    """Run one agreement simulation. Seeds cycle through the four kinds of rule."""
    trials = (
        all_or_none_simulation.simulate, all_or_none_simulation.simulate_steps, waiting.simulate,
        leading.simulate
    )  # fmt: skip
    simulate = trials[seed % len(trials)]
    try:
        simulate(seed)
    except Exception as error:  # noqa: BLE001 - the seed reproduces any error
        return f"seed {seed}, {simulate.__module__}.{simulate.__name__}: {error!r}"
    return None


TRIALS: Final[Mapping[str, Callable[[int], str | None]]] = {
    "changes": _changes,
    "lag": _lag,
    "restores": restores_simulation.try_seed,
    "agreement": _agreement,
    "combinations": combination_simulation.try_seed,
}


def prepare() -> None:
    """Prepare a worker process for running many seeds."""
    logging.disable()  # sites log warnings about the injected faults
    gc.freeze()
    gc.set_threshold(50_000)


def try_sites(seed: int, *, trial: str) -> str | None:
    """Run one seed and return the violation, or None if all invariants hold."""
    return TRIALS[trial](seed)
