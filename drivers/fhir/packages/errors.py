"""Errors in FHIR packages."""

from __future__ import annotations


class UnreadablePackageError(ValueError):
    """A package, or a definition in it, cannot be used. The message names it and gives the reason."""
