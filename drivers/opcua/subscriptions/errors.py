"""The error for rejected subscription operations, and a helper that collects a status code per operation."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from drivers.opcua.wire.status_codes import StatusCode


class SubscriptionError(Exception):
    """A subscription request, or one operation in it, was rejected with a status code."""

    def __init__(self, status: StatusCode) -> None:
        super().__init__(status.name)
        self.status: Final = status


def collect_statuses(ids: Iterable[int], do: Callable[[int], object]) -> list[int]:
    """Call `do` for each id and return the status code of each call."""
    results: list[int] = []
    for id_ in ids:
        try:
            do(id_)
            results.append(StatusCode.Good)
        except SubscriptionError as error:
            results.append(error.status)
    return results
