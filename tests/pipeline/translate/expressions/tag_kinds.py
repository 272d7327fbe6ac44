"""The types of tags, written by `device/tag`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from gateway.pipeline.translate.expressions.expression_tags import TagKinds


def tag_kinds(kinds: Mapping[str, Any]) -> TagKinds:
    by_device: dict[str, dict[str, Any]] = {}
    for name, kind in kinds.items():
        device, tag = name.split("/")
        by_device.setdefault(device, {})[tag] = kind
    return TagKinds(by_device)
