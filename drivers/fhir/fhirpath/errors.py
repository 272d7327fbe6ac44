"""Errors in compiling and evaluating FHIRPath expressions."""

from __future__ import annotations


class ExpressionError(ValueError):
    """The expression cannot be compiled because of a syntax error or an unknown function or name."""


class UndecidableError(Exception):
    """The result cannot be determined here, for example because a code system is missing or times differ in
    precision.
    """


class LimitError(UndecidableError):
    """Evaluation needs more time or memory than `limits` and `context` allow."""


class EvaluationError(UndecidableError):
    """The expression cannot be evaluated for this value: it has the wrong type, or several items where one is
    required.
    """
