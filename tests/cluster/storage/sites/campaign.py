"""What several sites do under everything that fails, over as many seeds as time allows."""

from __future__ import annotations

import gc
import logging
from collections.abc import Callable, Mapping
from typing import Final

from tests.cluster.storage.sites import combination_trial
from tests.cluster.storage.sites.agreement import both_or_neither, leading, waiting
from tests.cluster.storage.sites.changes_trial import try_seed


def _changes(seed: int) -> str | None:
    found = try_seed(seed)
    return None if found is None else found[0]


def _agreement(seed: int) -> str | None:
    """Seeds take the four kinds of rule in turn."""
    trials = (
        both_or_neither.simulate, both_or_neither.simulate_steps, waiting.simulate, leading.simulate
    )  # fmt: skip
    trial = trials[seed % len(trials)]
    try:
        trial(seed)
    except Exception as error:  # noqa: BLE001 - whatever it is, the seed tells it again
        return f"seed {seed}, {trial.__module__}.{trial.__name__}: {error!r}"
    return None


TRIALS: Final[Mapping[str, Callable[[int], str | None]]] = {
    "changes": _changes,
    "agreement": _agreement,
    "combinations": combination_trial.try_seed,
}


def prepare() -> None:
    """A process for many seeds."""
    logging.disable()  # sites warn of what trials do to them
    gc.freeze()
    gc.set_threshold(50_000)


def try_sites(seed: int, *, trial: str) -> str | None:
    """What was violated; None where all laws hold."""
    return TRIALS[trial](seed)
