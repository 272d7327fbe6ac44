"""The files that each gateway receives from a version of a configuration.

Only its gateway can open an encrypted configuration. So a summary without secrets is stored beside the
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
    """The file of one version."""

    files: list[FileSummary] = []  # each only once
    pieces: dict[str, dict[str, int]] = {}  # by the hash of a piece and by path: an index into `files`


class SentConfiguration:
    """One version. Methods raise `FleetError`."""

    def __init__(self, editor: Editor, manifest: Manifest, summariser: Summariser) -> None:
        self._editor: Final = editor
        self._manifest: Final = manifest
        self._summariser: Final = summariser
        editor.require_keys(manifest.kind)
        keyid = editor.keys.at_hand(editor.state.keys_of(manifest.kind).keyids)[0]
        self._path: Final = editor.keys.folder_of(keyid) / FOLDER / manifest.name / manifest.version
        self._stored: Final = _read(self._path)

    def is_encrypted_for(self, gateway: str) -> bool:
        """Return whether the gateway has a piece of its own that is encrypted."""
        piece = self._manifest.configurations.get(gateway)
        return piece is not None and is_encrypted(read_piece(self._editor.state.source, piece))

    def summary_of(self, gateway: str) -> Summary | None:
        """Return the files of a gateway; None if they are encrypted and were not added on this machine."""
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
        """Store the summaries of these gateways, in addition to those that are stored."""
        indexes = {file: index for index, file in enumerate(self._stored.files)}
        for gateway, own in files.items():
            self._stored.pieces[self._manifest.configurations[gateway].sha256] = {
                path: indexes.setdefault(file, len(indexes))
                for path, file in self._summariser.summarise(own).items()
            }
        self._stored.files = list(indexes)
        try:
            write_durably(self._path, zstandard.compress(msgspec.msgpack.encode(self._stored)), mode=0o600)
        except OSError as error:
            raise FleetError(f"{self._path} cannot be written: {error.strerror}") from error


def _read(path: Path) -> _Stored:
    try:
        return msgspec.msgpack.decode(zstandard.decompress(path.read_bytes()), type=_Stored)
    except FileNotFoundError:
        return _Stored()
    except OSError as error:
        raise FleetError(f"{path} cannot be read: {error.strerror}") from error
    except (zstandard.ZstdError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise FleetError(f"{path} is damaged ({error}): delete it") from error
