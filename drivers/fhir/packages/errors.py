"""Errors in FHIR packages."""

from __future__ import annotations


class UnreadablePackageError(ValueError):
    """A package, or a definition in it, cannot be used. The message names it and gives the reason."""

    def __init__(self, message: str, *, unknown_element: str = "") -> None:
        """`unknown_element` is the path that a differential names although its base does not have it."""
        super().__init__(message)
        self.unknown_element = unknown_element
