"""Validates FHIR R4 resources. Resources nest, so the modules here import each other recursively.

Start with `validator`.
"""

from __future__ import annotations

from drivers.fhir.validation.files import validate

__all__ = ["validate"]
