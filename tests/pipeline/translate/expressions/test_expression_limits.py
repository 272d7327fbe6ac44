"""Expressions above their size limits are rejected."""

from __future__ import annotations

import pytest

from gateway.pipeline.translate.expressions.expression import (
    NODES_MAX,
    SOURCE_CHARACTERS_MAX,
    ExpressionError,
    Kind,
    compile_expression,
)
from tests.support.declared_limits import reaches


@reaches("gateway.pipeline.translate.expressions.expression.SOURCE_CHARACTERS_MAX")
def test_a_long_expression_is_rejected() -> None:
    with pytest.raises(ExpressionError, match=f"at most {SOURCE_CHARACTERS_MAX}"):
        compile_expression("value" + " " * SOURCE_CHARACTERS_MAX + "+ 1", value=Kind.INT)


@reaches("gateway.pipeline.translate.expressions.expression.NODES_MAX")
def test_an_expression_with_too_many_nodes_is_rejected() -> None:
    with pytest.raises(ExpressionError, match="too many operators and operands"):
        compile_expression("+".join(["(" + "+".join("1" * 15) + ")"] * (NODES_MAX // 20)), value=Kind.INT)
