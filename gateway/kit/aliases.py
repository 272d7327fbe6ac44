"""Keeps the names of earlier releases working in the kit's classes."""

from __future__ import annotations

from types import FunctionType
from typing import Any, Final, Generic, TypeVar

T = TypeVar("T")


class AttributeAlias(Generic[T]):
    """A descriptor that reads and writes the instance attribute `name`."""

    def __init__(self, name: str) -> None:
        self._name: Final = name

    def __get__(self, instance: object, _owner: type | None = None) -> T:
        value: T = getattr(instance, self._name)
        return value

    def __set__(self, instance: object, value: T) -> None:
        setattr(instance, self._name, value)


class MethodAliases:
    """A base for classes that give a method a second name with `old_name = method`.

    A subclass that overrides either name overrides both. Calls cost no more than without the alias.
    """

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        aliases = [
            (name, method.__name__)
            for base in cls.__mro__[1:]
            if MethodAliases in base.__bases__
            for name, method in vars(base).items()
            if isinstance(method, FunctionType) and name != method.__name__
        ]
        for names in aliases:
            nearest = next(vars(base) for base in cls.__mro__ if not vars(base).keys().isdisjoint(names))
            for defined, missing in (names, names[::-1]):
                if missing not in nearest:
                    setattr(cls, missing, nearest[defined])
