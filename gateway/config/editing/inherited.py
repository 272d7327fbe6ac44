"""Finds the tags that a device has but does not define: those of its template or map, and array members."""

from __future__ import annotations

import re
from collections.abc import Iterable

from gateway.config.editing.document import EditError
from gateway.config.editing.short_forms import Settings, merged
from gateway.config.editing.workspace import Workspace
from gateway.config.parsing.tree import Key, Mapping, to_python
from gateway.config.tags.repeat import COUNT_MAX, NUMBER


def template_tags(workspace: Workspace, template: object) -> Mapping | None:
    """Return the tags of the template or map that a device names in `use`, or None."""
    tags = workspace.node_at(("templates", template, "tags")) if isinstance(template, str) else None
    return tags if isinstance(tags, Mapping) else None


def array_of(name: Key, keys: Iterable[Key]) -> Key | None:
    """Return the key, such as `phase{n}`, of the array that could have a member `name`."""
    for key in keys:
        if NUMBER in str(key) and re.fullmatch(
            "[0-9]+".join(map(re.escape, str(key).split(NUMBER))), str(name)
        ):
            return key
    return None


def member_numbers(repeat: object) -> list[str]:
    """Return the values of `{n}` for the value of a tag's `repeat`, or none if it is invalid."""
    first, count = (repeat.get("first", 1), repeat.get("count")) if isinstance(repeat, dict) else (None, None)
    if not isinstance(first, int) or not isinstance(count, int):
        return []
    return list(map(str, range(first, first + min(count, COUNT_MAX))))


def inherited_settings(workspace: Workspace, template: object, defaults: object, name: Key) -> Settings:
    """Return what a tag inherits from its template's `defaults`, its device's `defaults` and its template."""
    layers = [defaults]
    if (tags := template_tags(workspace, template)) is not None:
        key = name if name in tags.items else array_of(name, tags.items)
        shared = workspace.node_at(("templates", str(template), "defaults"))
        tag = None if key is None else to_python(tags.items[key])
        layers = [None if shared is None else to_python(shared), defaults, tag]
    settings: Settings = {}
    for layer in layers:
        if isinstance(layer, dict):
            settings = merged(settings, layer)
    return settings


def inherited_tag(workspace: Workspace, template: object, name: Key) -> EditError | None:
    """Return the refusal to edit a tag that comes from a template or map, or None if it does not."""
    tags = template_tags(workspace, template)
    if tags is None or (key := name if name in tags.items else array_of(name, tags.items)) is None:
        return None
    position = tags.places[key]
    file = workspace.name_of(position.file)
    if file in workspace.contents:
        reason = f"comes from the template {template}, which other devices may use: change it in the editor"
    else:
        reason = f"comes from the device map {template}: override it for this device in the editor"
    return EditError(f"the tag {name} {reason}", file=file, line=position.line)
