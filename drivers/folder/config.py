"""What users write of folders."""

from __future__ import annotations

import os
from typing import Annotated, Final, Literal

from pydantic import BeforeValidator, Field

from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel, Texts
from gateway.config.kinds import DocumentModels
from gateway.config.scalars import shown
from gateway.config.values import Duration, fault


def _absolute(value: object) -> object:
    if isinstance(value, str) and value.startswith("/") and "\0" not in value:
        return os.path.normpath(value)
    raise fault(shown(value), "the whole path of a folder, such as /srv/hl7/in")


Folder = Annotated[str, BeforeValidator(_absolute)]


class FolderSource(SourceModel):
    """Files in a folder become documents."""

    driver: Literal["folder"] = Field(description="The kind of the source.")
    path: Folder = Field(description="The folder. Folders in it are not read.")
    match: Texts = Field(
        ("*",),
        description="Names of the files: `*.hl7`, or a list. `*` is any text, `!` in front excludes. Names "
        "that begin with a dot or end with .tmp, .part or .filepart never count.",
    )
    split: bool = Field(
        False,
        description="Whether a file may have several documents: HL7 messages one after the other, also as a "
        "batch, or a JSON object on each line.",
    )
    settled_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "2s",
        validate_default=True,
        alias="settled",
        description="A file is complete if it has not changed for this time.",
    )

    def place(self) -> str:
        return os.path.realpath(self.path)


class FolderDestination(DestinationModel):
    """Documents become files in a folder."""

    driver: Literal["folder"] = Field(description="The kind of the destination.")
    path: Folder = Field(
        description="The folder. It must exist: a missing one may be a disk that is not mounted."
    )
    suffix: str | None = Field(
        None,
        pattern=r"^\.[\w.-]{1,16}$",
        description="Ending of the file names, such as .hl7. Default: that of the file that a document came "
        "as, else a dot and its type.",
    )

    def place(self) -> str:
        return os.path.realpath(self.path)

    def probe_target(self) -> ProbeTarget:
        return ProbeTarget(folder=str(self.path))


MODELS: Final = DocumentModels(source=FolderSource, destination=FolderDestination)
