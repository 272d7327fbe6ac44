"""Configuration models for folder sources and destinations."""

from __future__ import annotations

import os
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field

from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel, Texts
from gateway.config.form_hints import FormHints
from gateway.config.kinds import DocumentModels
from gateway.config.parsing.scalars import format_value
from gateway.config.values import Duration, fault


def _absolute(value: object) -> object:
    if isinstance(value, str) and value.startswith("/") and "\0" not in value:
        return os.path.normpath(value)
    raise fault(format_value(value), "an absolute directory path, such as /srv/hl7/in")


Folder = Annotated[str, BeforeValidator(_absolute)]


class FolderSource(SourceModel):
    """A source that turns the files in a directory into documents."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Folder", common=("path", "match", "type"), labels={"path": "Directory", "match": "File names"}
    )

    driver: Literal["folder"] = Field(description="The source's driver.")
    path: Folder = Field(description="The directory to read. Subdirectories are not read.")
    match: Texts = Field(
        ("*",),
        description="File name pattern such as `*.hl7`, or a list of patterns. `*` matches any text, and a "
        "leading `!` excludes. Names that start with a dot or end with .tmp, .part or .filepart are always "
        "ignored.",
    )
    split: bool = Field(
        False,
        description="Whether a file may contain several documents: consecutive HL7 messages, optionally as a "
        "batch, or one JSON object per line.",
    )
    settled_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "2s",
        validate_default=True,
        alias="settled",
        description="A file is considered complete once it has not changed for this time.",
    )

    def place(self) -> str:
        return os.path.realpath(self.path)

    def envelope(self) -> dict[str, str | None]:
        return {}


class FolderDestination(DestinationModel):
    """A destination that writes documents as files in a directory."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Folder", common=("path", "suffix"), labels={"path": "Directory"}
    )

    driver: Literal["folder"] = Field(description="The destination's driver.")
    path: Folder = Field(
        description="The directory to write to. It must exist, because a missing one may mean that a disk is "
        "not mounted."
    )
    suffix: str | None = Field(
        None,
        pattern=r"^\.[\w.-]{1,16}$",
        description="File name extension, such as .hl7. Default: the extension of the document's original "
        "file, or else a dot and its type.",
    )

    def place(self) -> str:
        return os.path.realpath(self.path)

    def probe_target(self) -> ProbeTarget:
        return ProbeTarget(folder=str(self.path))


MODELS: Final = DocumentModels(source=FolderSource, destination=FolderDestination)
