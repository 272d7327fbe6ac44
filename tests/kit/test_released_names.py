"""Driver plug-ins for version 0.2.0 keep working with the method names of that version."""

from __future__ import annotations

import importlib

import pytest


@pytest.mark.parametrize(
    ("module", "class_name", "released", "current"),
    [
        ("held_back", "HeldBack", "look_later", "schedule_storage_check"),
        ("held_back", "HeldBack", "tell_behind", "log_journal_lagging"),
        ("held_back", "HeldBack", "tell_followed", "log_journal_caught_up"),
        ("unmapped_points", "UnmappedPoints", "note", "record"),
        ("unmapped_points", "UnmappedPoints", "tell", "log_new"),
    ],
)
def test_released_method_name_is_an_alias(module, class_name, released, current):
    owner = getattr(importlib.import_module(f"gateway.kit.{module}"), class_name)
    assert getattr(owner, released) is getattr(owner, current)
