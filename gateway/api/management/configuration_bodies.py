"""The bodies of the requests and responses of `/config`."""

from __future__ import annotations

from typing import ClassVar, Literal

import msgspec

from gateway.api.management.configuration_diff import FileDiff
from gateway.api.management.configuration_files import Conflict, FileView
from gateway.api.management.revisions import Revision
from gateway.api.request import Fault, ProblemDetails
from gateway.change.transaction import CONFIRM_S, ChangeView
from gateway.change.trial_record import Reverted
from gateway.pipeline.plan.trial import Effect


class FileChanges(msgspec.Struct, frozen=True, kw_only=True):
    """Files as they are to be; null: without this one."""

    files: dict[str, str | None]


class NewConfiguration(msgspec.Struct, frozen=True, kw_only=True):
    """What to apply."""

    files: dict[str, str | None] = {}
    based_on: dict[str, str] = {}  # digest of each file when somebody began to edit it; "" for a new one
    revision: int | None = None  # instead: all files of this one, and its secrets
    secrets_of: int | None = None  # besides the files: secrets as they were in this revision
    why: str = ""
    confirm_s: int = CONFIRM_S


class Confirmation(msgspec.Struct, frozen=True, kw_only=True):
    """Keeps the change once nothing is worse than before."""

    without: tuple[str, ...] = ()  # failures to accept, as `down` names them
    anyway: bool = False  # accept every failure, and do not wait for the verdict


class ConfigurationView(msgspec.Struct, frozen=True, kw_only=True):
    """Everything at a glance."""

    files: tuple[FileView, ...]
    digest: str  # of all of them
    read_only: str  # why nothing can be changed here; empty where it can
    change: ChangeView | None  # on trial
    reverted: Reverted | None  # the last rollback
    has_draft: bool


class CheckPassed(msgspec.Struct, frozen=True, kw_only=True):
    """No errors."""

    warnings: tuple[Fault, ...]
    version: str
    effect: Effect | None


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """What would change."""

    openapi_name: ClassVar[str] = "Difference"

    files: tuple[FileDiff, ...]
    faults: tuple[Fault, ...]  # with any it is not taken over
    warnings: tuple[Fault, ...]
    effect: Effect | None


class RevisionView(msgspec.Struct, frozen=True, kw_only=True):
    """An earlier configuration, and how it differs from that on disk."""

    revision: Revision
    files: tuple[FileDiff, ...]
    texts: dict[str, str | None]  # of those files, as they were
    secrets: tuple[str, ...]  # names of those that are others now


class ChangedMeanwhile(ProblemDetails, frozen=True, kw_only=True, omit_defaults=True):
    """409: both versions; yours is what you sent."""

    type: Literal["changed-meanwhile"] = "changed-meanwhile"
    conflicts: tuple[Conflict, ...] = ()


class MyVersion(msgspec.Struct, frozen=True, kw_only=True):
    """A file as you want it, and the digest of the one with which you began."""

    name: str
    text: str
    based_on: str = ""
