"""Reads the secrets and TLS files of a batching uplink."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from gateway.aio.tls import TlsFiles, client_context
from gateway.config.site import UplinkSpec
from gateway.kit.credential_files import CredentialFiles


class Credentials(CredentialFiles):
    """The content of an uplink's credential files."""

    def __init__(self, directory: Path, spec: UplinkSpec, *, secrets: Sequence[str], is_tls: bool) -> None:
        """Read the files named by the model's keys `secrets`, and by `ca`, `cert` and `key_file`."""

        def paths(*keys: str) -> dict[str, Path]:
            return {
                key: directory / name for key in keys if (name := getattr(spec.model, key, None)) is not None
            }

        super().__init__(
            paths(*secrets),
            TlsFiles(**paths("ca", "cert", "key_file")),
            client_context if is_tls else None,
            owner=("uplink", spec.name),
            path=spec.path,
        )
