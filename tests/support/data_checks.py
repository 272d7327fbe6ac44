"""Marks the checks for lost data, wrong data and unrequested writes, whose failure is never repeated."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager


class DataCheckError(AssertionError):
    """Data was lost, altered or disclosed, or a device received a write that nobody requested."""


@contextmanager
def data_check() -> Iterator[None]:
    """Turn a failed assertion into `DataCheckError`. This also decorates a function, but not a coroutine."""
    try:
        yield
    except DataCheckError:
        raise
    except AssertionError as error:
        raise DataCheckError(*error.args) from error


def involves_data_check(error: BaseException | None) -> bool:
    """Return whether `error` is a `DataCheckError`, contains one, or was raised while handling one."""
    if error is None:
        return False
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    related = {error.__cause__, error.__context__, *members} - {error}
    return isinstance(error, DataCheckError) or any(map(involves_data_check, related))
