"""Records which files each gateway receives from a version of a configuration.

An encrypted configuration can be read only by its gateway. So a summary without secrets is stored next to the
signing key, outside the repository.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec
import zstandard

from gateway.fleet.content.pieces import read_piece
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Manifest
from gateway.fleet.repository.differences import FileSummary, Summariser, Summary
from gateway.fleet.repository.editor import Editor
from gateway.fleet.trust.configurations import is_encrypted, open_configuration
from gateway.fleet.trust.layout import write_durably

FOLDER: Final = "sent"


class _Stored(msgspec.Struct):
    """The stored summaries of one configuration version."""

    files: list[FileSummary] = []  # without duplicates
    pieces: dict[str, dict[str, int]] = {}  # indices into `files`, by piece hash and path


class SentConfiguration:
    """The per-gateway file summaries of one configuration version. Methods raise `FleetError`."""

    def __init__(self, editor: Editor, manifest: Manifest, summariser: Summariser) -> None:
        self._editor: Final = editor
        self._manifest: Final = manifest
        self._summariser: Final = summariser
        editor.require_keys(manifest.kind)
        keyid = editor.keys.available(editor.state.keys_of(manifest.kind).keyids)[0]
        self._path: Final = editor.keys.folder_of(keyid) / FOLDER / manifest.name / manifest.version
        self._stored: Final = _read(self._path)

    def is_encrypted_for(self, gateway: str) -> bool:
        """Return whether the version has an encrypted piece specifically for this gateway."""
        piece = self._manifest.configurations.get(gateway)
        return piece is not None and is_encrypted(read_piece(self._editor.state.source, piece))

    def summary_of(self, gateway: str) -> Summary | None:
        """Return a summary of a gateway's files, or None if they are encrypted and were not added on this
        machine.
        """
        piece = self._manifest.configurations.get(gateway, self._manifest.configuration)
        if piece is None:
            return {}
        if (stored := self._stored.pieces.get(piece.sha256)) is not None:
            return {path: self._stored.files[index] for path, index in stored.items()}
        data = read_piece(self._editor.state.source, piece)
        return (
            None if is_encrypted(data) else self._summariser.summarise(open_configuration(data, b"", gateway))
        )

    def store(self, files: Mapping[str, Mapping[str, bytes]]) -> None:
        """Add summaries of these gateways' files to the stored ones."""
        indexes = {file: index for index, file in enumerate(self._stored.files)}
        for gateway, gateway_files in files.items():
            self._stored.pieces[self._manifest.configurations[gateway].sha256] = {
                path: indexes.setdefault(file, len(indexes))
                for path, file in self._summariser.summarise(gateway_files).items()
            }
        self._stored.files = list(indexes)
        try:
            write_durably(self._path, zstandard.compress(msgspec.msgpack.encode(self._stored)), mode=0o600)
        except OSError as error:
            raise FleetError(f"cannot write {self._path}: {error.strerror}") from error


def _read(path: Path) -> _Stored:
    try:
        return msgspec.msgpack.decode(zstandard.decompress(path.read_bytes()), type=_Stored)
    except FileNotFoundError:
        return _Stored()
    except OSError as error:
        raise FleetError(f"cannot read {path}: {error.strerror}") from error
    except (zstandard.ZstdError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise FleetError(f"{path} is corrupt ({error}): delete it") from error
