"""The bodies of the requests and responses of `/config`."""

from __future__ import annotations

from typing import ClassVar, Literal

import msgspec

from gateway.api.management.editor.configuration_diff import FileDiff
from gateway.api.management.editor.configuration_files import Conflict, FileView
from gateway.api.management.editor.revisions import Revision
from gateway.api.request import Fault, ProblemDetails
from gateway.change.transaction import CONFIRM_S, ChangeView
from gateway.change.transaction_record import Reverted
from gateway.pipeline.plan.trial.config_dry_run import Effect


class FileChanges(msgspec.Struct, frozen=True, kw_only=True):
    """The proposed content of files by name; null deletes a file."""

    files: dict[str, str | None]


class NewConfiguration(msgspec.Struct, frozen=True, kw_only=True):
    """A configuration change to apply."""

    files: dict[str, str | None] = {}
    based_on: dict[str, str] = {}  # digest of each file when editing began; "" for a new file
    revision: int | None = None  # instead of `files`: restore all files and secrets of this revision
    secrets_of: int | None = None  # in addition to `files`: restore the secrets of this revision
    why: str = ""
    confirm_s: int = CONFIRM_S
    draft_version: str | None = None  # of the draft that was reviewed; a confirmation discards the draft


class Confirmation(msgspec.Struct, frozen=True, kw_only=True):
    """A request to confirm the pending change once no component is worse off than before."""

    without: tuple[str, ...] = ()  # failures to accept, as `down` names them
    anyway: bool = False  # accept every failure, and do not wait for the verdict


class ConfigurationView(msgspec.Struct, frozen=True, kw_only=True):
    """An overview of the configuration: its files and any pending change."""

    files: tuple[FileView, ...]
    digest: str  # digest of all files
    read_only: str  # why the configuration cannot be changed here; empty if it can
    change: ChangeView | None  # the change that is pending confirmation
    reverted: Reverted | None  # the last rollback
    has_draft: bool
    draft_version: str  # changes with each edit of the draft


class CheckPassed(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a check that found no errors."""

    warnings: tuple[Fault, ...]
    version: str
    effect: Effect | None


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """The changes that applying the proposed files would make."""

    openapi_name: ClassVar[str] = "Difference"

    files: tuple[FileDiff, ...]
    faults: tuple[Fault, ...]  # validation errors; if there are any, the change cannot be applied
    warnings: tuple[Fault, ...]
    effect: Effect | None
    secrets: tuple[str, ...] = ()  # names of the secrets that were typed in forms and would be set
    overwritten: tuple[str, ...] = ()  # a warning for each changed file that a later update would replace


class RevisionView(msgspec.Struct, frozen=True, kw_only=True):
    """An earlier revision of the configuration, and how it differs from the one on disk."""

    revision: Revision
    files: tuple[FileDiff, ...]
    texts: dict[str, str | None]  # content of the differing files in that revision
    secrets: tuple[str, ...]  # names of the secrets that have changed since


class ChangedMeanwhile(ProblemDetails, frozen=True, kw_only=True, omit_defaults=True):
    """The 409 response to an edit conflict, with the current version of each conflicting file."""

    type: Literal["changed-meanwhile"] = "changed-meanwhile"
    conflicts: tuple[Conflict, ...] = ()


class MyVersion(msgspec.Struct, frozen=True, kw_only=True):
    """Your version of a file, and the digest of the version that you started from."""

    name: str
    text: str
    based_on: str = ""
