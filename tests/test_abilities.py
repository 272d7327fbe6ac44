"""`implements` gives the same result as `isinstance`."""

from __future__ import annotations

import pytest

from gateway.core.contracts.abilities import implements
from gateway.core.ports import SelectTarget, ValidatingTarget


class Validating:
    def validate_command(self, command):
        return ""


class HalfSelecting(Validating):
    async def select(self, command): ...


class Selecting(HalfSelecting):
    async def cancel(self, selection): ...


class Delegating:
    def __init__(self):
        self.validate_command = Validating().validate_command


@pytest.mark.parametrize("thing", [None, object(), Validating(), HalfSelecting(), Selecting(), Delegating()])
@pytest.mark.parametrize("interface", [ValidatingTarget, SelectTarget])
def test_implements_agrees_with_isinstance(thing, interface) -> None:
    assert implements(thing, interface) == isinstance(thing, interface)
