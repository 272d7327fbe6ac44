"""Whether an object has the methods of an optional interface, where this is asked for each message."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import TypeGuard, TypeVar

T = TypeVar("T")


def implements(thing: object, interface: Callable[..., T]) -> TypeGuard[T]:
    """As `isinstance`, for a `runtime_checkable` protocol that has only public methods.

    The object is asked, not its class: drivers get some methods in `__init__`. Python 3.11's `isinstance`
    lists the protocol's members anew each time, which takes fifty times as long.
    """
    return all(getattr(thing, name, None) is not None for name in _methods_of(interface))


@cache
def _methods_of(interface: object) -> tuple[str, ...]:
    return tuple(name for name in dir(interface) if not name.startswith("_"))
