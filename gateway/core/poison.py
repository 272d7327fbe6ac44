"""Turns an unexpected exception into the rejection of the one item that caused it.

Every loop over documents, messages or stored entries already rejects an item on `ValueError` and continues
with the next one. `isolated` extends that to all other exceptions, including `RecursionError`, `MemoryError`
and `OverflowError`.
"""

from __future__ import annotations

from types import TracebackType
from typing import Final

from gateway.core.errors import InvariantError

_OWN_PACKAGES: Final = ("gateway.", "drivers.")


class PoisonInputError(ValueError):
    """Processing an item failed unexpectedly. The message contains nothing of the item."""


def failure_reason(error: BaseException) -> str:
    """Return the type of an exception and where it was raised, for logs and status texts.

    The exception's own message is left out, because it may quote the input and thus patient data.
    """
    if isinstance(error, PoisonInputError):
        return str(error)
    location, frame = "", error.__traceback__
    while frame is not None:
        module = str(frame.tb_frame.f_globals.get("__name__"))
        if module.startswith(_OWN_PACKAGES) or not location:
            location = f" in {module}, line {frame.tb_lineno}"
        frame = frame.tb_next
    return f"processing it raised {type(error).__name__}{location}"


class isolated:  # noqa: N801 - used like a function, as `contextlib.suppress` is
    """Context manager that raises `PoisonInputError` instead of any exception that is not `expected`.

    List as `expected` what the caller handles itself, above all failures of the disk or the network, which
    are not the item's fault. `InvariantError` and cancellation always propagate.
    """

    __slots__ = ("_expected",)

    def __init__(self, *expected: type[Exception]) -> None:
        self._expected = expected

    def __enter__(self) -> None:
        return None

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if isinstance(error, Exception) and not isinstance(error, (InvariantError, *self._expected)):
            raise PoisonInputError(failure_reason(error)) from None
