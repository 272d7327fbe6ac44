"""The type and the named states of a tag in the draft, which decide the fields of its alarm form."""

from __future__ import annotations

from typing import ClassVar

import msgspec
from pydantic import ValidationError

from gateway.config.editing.document import Path
from gateway.config.editing.inherited import inherited_settings
from gateway.config.editing.short_forms import merged
from gateway.config.editing.workspace import Workspace


class TagFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The type of a tag's values, and the names of its values and bits."""

    openapi_name: ClassVar[str] = "ConfigurationTagFacts"

    type: str
    states: tuple[str, ...]


def tag_facts(workspace: Workspace, driver: str, path: Path, written: object) -> TagFacts | None:
    """Return the facts of the tag at `path`, or None unless it is a valid tag of the driver."""
    if driver not in workspace.kinds.drivers:
        return None
    template, defaults = (workspace.value_at((*path[:2], key)) for key in ("use", "defaults"))
    keys = inherited_settings(workspace, template, defaults, path[3])
    keys = merged(keys, written) if isinstance(written, dict) else keys
    if "expr" in keys:  # the type may depend on other tags
        return None
    try:
        tag = workspace.kinds.drivers[driver].tag.model_validate(keys)
    except ValidationError:  # validation of the configuration reports it
        return None
    if any(True for _ in tag.problems()):
        return None
    return TagFacts(type=tag.point_type().value, states=(*tag.labels.values(), *tag.flags.values()))
