"""A fast check for optional interfaces, for code that runs once per message."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import TypeGuard, TypeVar

T = TypeVar("T")


def implements(instance: object, interface: Callable[..., T]) -> TypeGuard[T]:
    """Return whether `instance` implements a `runtime_checkable` protocol that has only public methods.

    The instance is inspected, not its class, because drivers set some methods in `__init__`. Python 3.11's
    `isinstance` lists the protocol's members on every call, which is fifty times slower.
    """
    return all(getattr(instance, name, None) is not None for name in _methods_of(interface))


@cache
def _methods_of(interface: object) -> tuple[str, ...]:
    return tuple(name for name in dir(interface) if not name.startswith("_"))
