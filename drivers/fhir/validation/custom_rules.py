"""Validation against the profiles and codes in user-supplied packages."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from drivers.fhir.packages.reading import load_definitions
from drivers.fhir.validation.files import standard_validator, validate_file
from drivers.fhir.validation.validator import Validator
from gateway.core.validation import CustomValidator, Validate

_log = logging.getLogger("gateway.documents")


def load_custom_rules(packages: Sequence[Path], profiles: Sequence[str]) -> CustomValidator:
    """Load custom validation rules.

    Each resource must conform to the `profiles` for its type, and to those that it claims.

    Raises `ValueError` for an unreadable package or an unknown profile.
    """
    definitions, problems = load_definitions(packages)
    return CustomValidator(partial(validate_file, validator=Validator(definitions, profiles)), problems)


def load_rules(packages: Sequence[Path], profiles: Sequence[str]) -> Validate:
    """Return the file validator for a source or destination: like `load_custom_rules`, or the standard rules
    if none
    are given.

    Unusable definitions are logged.
    """
    return partial(validate_file, validator=load_validator(packages, profiles))


def load_validator(packages: Sequence[Path], profiles: Sequence[str]) -> Validator:
    """Return a `Validator` with the same rules as `load_rules`, for resources that are already parsed."""
    if not packages and not profiles:
        return standard_validator()
    definitions, problems = load_definitions(packages)
    for problem in problems:
        _log.warning("a FHIR definition cannot be used", extra={"reason": problem})
    return Validator(definitions, profiles)
