"""Imports the fields of a sample message as tags."""

from __future__ import annotations

import codecs
from pathlib import PurePath
from typing import Final

from drivers.mqtt.observed_topics import guess_content
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark
from gateway.config.parsing.tree import FilePosition
from gateway.config.values import NAME_SIZE_MAX
from gateway.core.errors import ConfigError
from gateway.core.plugin import ImportFormat
from gateway.kit.messages.listing import LEAVES_MAX, leaves
from gateway.kit.messages.payloads import PayloadError

_NUMBER_SIZE: Final = 6  # the room in a name for the number that makes it unique


def read_sample(data: bytes, file: str) -> Draft:
    """Convert one JSON message into a device map with a tag for each field. Raises `ConfigError`."""
    try:
        payload_format, content = guess_content(data.removeprefix(codecs.BOM_UTF8))
    except PayloadError as error:
        raise ConfigError(f"{file}: {error}") from None
    fields = leaves(content) if payload_format == "json" else []
    if not fields:
        raise ConfigError(f"{file}: found no fields, expected one JSON message of the device")
    template = DraftDevice("sample", {})
    draft = Draft(f"the sample message {PurePath(file).name}", templates={template.name: template})
    for field in fields:
        name = stem = field.name[: NAME_SIZE_MAX - _NUMBER_SIZE]
        number = 1
        while name in template.tags:
            number += 1
            name = f"{stem}_{number}"
        template.tags[name] = DraftTag(name, dict(field.keys), field.problem, guessed=("type",))
    if len(fields) == LEAVES_MAX:
        draft.remarks.append(Remark(FilePosition(file, 1, 1), f"only {LEAVES_MAX:,} fields are imported"))
    return draft


FORMATS: Final = (ImportFormat(name="mqtt-sample", note="one JSON message of a device", read=read_sample),)
