"""`/config/uploads`: stores a file that a form names, such as a certificate, in the configuration directory.

A file is named after its content and never replaces another. So it has no effect until a configuration
refers to it, and a rollback or an earlier revision still finds the file that it had.
"""

from __future__ import annotations

import hashlib
import os
import re
from pathlib import Path, PurePosixPath
from typing import Annotated, Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.editor.configuration import with_error_responses
from gateway.api.management.editor.configuration_draft_files import OpenDraft
from gateway.api.management.editor.configuration_edit_routes import parse_path
from gateway.api.management.editor.configuration_editor import DraftEditor
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.config.editing.workspace import Workspace
from gateway.config.faults import Collector
from gateway.config.files import read_files
from gateway.config.parsing.sources import Sources
from gateway.config.permissions import describe_os_error
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import FileSystem

DIRECTORY: Final = "uploads"
# Limit (Console): Total size of the files that were uploaded in forms.
# Beyond: 413, until unused files are deleted from the directory `uploads`.
UPLOADS_BYTES_MAX: Final = 200_000_000
# Readers recognise some formats by these. Any other, such as that of a program or of YAML, becomes `.dat`.
_SUFFIXES: Final = frozenset(
    {".pem", ".crt", ".cer", ".der", ".pub", ".dbc", ".kcd", ".sym", ".arxml", ".eds", ".dcf", ".tgz"}
)


class UploadQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The name of the file, which is the body, and the entry that will refer to it."""

    file: Annotated[str, msgspec.Meta(max_length=300)]
    path: str = "[]"  # a JSON list of keys and list indexes; the entry need not exist yet


class UploadedFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file in the configuration directory."""

    reference: str  # the value with which the entry refers to it


def stored_name(file: str, data: bytes) -> str:
    """Return the name of an upload, relative to the configuration directory."""
    original = PurePosixPath(file.replace("\\", "/"))
    stem = re.sub(r"[^A-Za-z0-9_]+", "-", original.stem).strip("-")[:60] or "file"
    suffix = original.suffix.lower() if original.suffix.lower() in _SUFFIXES else ".dat"
    return f"{DIRECTORY}/{stem}-{hashlib.sha256(data).hexdigest()[:12]}{suffix}"


class Uploads:
    """The route that stores a file."""

    def __init__(
        self, editor: DraftEditor, filesystem: FileSystem, main_file: Path, *, worker: Worker, log: AccessLog
    ) -> None:
        self._editor: Final = editor
        self._filesystem: Final = filesystem
        self._main_file: Final = main_file
        self._worker: Final = worker
        self._log: Final = log

    def route(self) -> Route:
        """Return the route."""
        return Route(
            method="POST",
            path="/config/uploads",
            role=Role.ENGINEER,
            handle=with_error_responses(self._upload),
            summary="Store a file for a key that names one, such as a certificate. The file is the body.",
            query=UploadQuery,
            gives=UploadedFile,
        )

    async def _upload(self, request: Request) -> Response:
        query, data = request.fields(UploadQuery), request.body
        path = parse_path(query.path)

        def prepare(_draft: OpenDraft, workspace: Workspace) -> tuple[str, str]:
            name = stored_name(query.file, data)
            self._check(name, data)
            return name, os.path.relpath(name, PurePosixPath(_file_of(workspace, path)).parent)

        name, reference = await self._editor.read(request.caller, prepare)
        await self._log.change(request.caller, "upload-file", name)
        await self._worker.run(lambda: self._store(name, data))
        return json_response(UploadedFile(reference=reference))

    def _check(self, name: str, data: bytes) -> None:
        if not data:
            raise ApiError(422, "the file is empty")
        if b"PRIVATE KEY-----" in data:
            raise ApiError(
                422,
                "the file contains a private key, which must be stored as a secret: "
                "upload the certificate alone, and load the key in its own field",
            )
        if reason := self._editor.drafts.files().read_only(name):
            raise ApiError(422, reason)
        target = self._main_file.parent / name
        sources = Sources(None, {target: data})
        read_files(self._main_file, Collector(), sources=sources)
        if target in sources.digests:  # it would change the configuration without a review
            raise ApiError(422, f"a pattern of `include` matches {name}: narrow it in the editor")

    def _store(self, name: str, data: bytes) -> None:
        target = self._main_file.parent / name
        try:
            self._filesystem.make_directory(target.parent)
            used = sum(path.lstat().st_size for path in target.parent.iterdir() if path != target)
            if used + len(data) > UPLOADS_BYTES_MAX:
                limit = f"{UPLOADS_BYTES_MAX / 1e6:g} MB"
                raise ApiError(413, f"{target.parent} would exceed {limit}: delete the files that are unused")
            replace_file(self._filesystem, target, data, mode=0o640)
        except OSError as error:
            raise StorageError(f"{target}: {describe_os_error(error, 'write')}") from error


def _file_of(workspace: Workspace, path: tuple[str | int, ...]) -> str:
    """Return the file that has the entry at a path, or would get it."""
    if not path:
        return ""
    is_new_item = len(path) == 1 and path[0] in workspace.listed
    return workspace.file_for_new(path[0]) if is_new_item else workspace.locate(path)[0]
