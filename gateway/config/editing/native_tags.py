"""Selects the native form for new tags that are arrays, unsigned 64-bit integers or dates."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec
from pydantic import ValidationError

from gateway.config.editing.inherited import inherited_settings
from gateway.config.editing.operations import Operation
from gateway.config.editing.workspace import Workspace
from gateway.config.tag import Tag


def can_be_native(model: type[Tag], keys: Mapping[str, Any]) -> bool:
    """Return whether a tag has no key `native`, and `native: true` would select the type of its values."""
    if "native" in keys or model.has_own_native_key:
        return False
    try:
        plain, tag = model.model_validate(keys), model.model_validate({**keys, "native": True})
    except ValidationError:  # validation of the configuration reports it
        return False
    has_type = plain.point_native_type() is not None or plain.date_form() is not None
    return has_type and not any(True for _ in tag.problems())


def with_native_key(workspace: Workspace, operation: Operation) -> Operation:
    """Return the operation with `native: true` if it adds such a tag to an existing device."""
    match operation:
        case Operation(op="add", path=("devices", device, "tags", name), value=dict(keys), override=False):
            path = ("devices", device)
        case _:
            return operation
    if link := workspace.text_at((*path, "link")):
        driver = workspace.text_at(("links", link, "driver"))
    else:
        driver = workspace.kinds.implicit_driver if workspace.text_at((*path, "host")) else ""
    if driver not in workspace.kinds.drivers:
        return operation
    template, defaults = (workspace.value_at((*path, key)) for key in ("use", "defaults"))
    inherited = inherited_settings(workspace, template, defaults, name)
    if not can_be_native(workspace.kinds.drivers[driver].tag, {**inherited, **keys}):
        return operation
    return msgspec.structs.replace(operation, value={**keys, "native": True})
