"""A link's certificate folder as the `TrustStore` that the console shows and changes."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.serialization import Encoding

from drivers.opcua.security.certificates import FOLDER, read_certificates
from gateway.aio.environment import current_environment
from gateway.config.site import LinkSpec
from gateway.core.contracts.trust import CertificateUse, StoredCertificate

_SUBFOLDERS: Final = {
    CertificateUse.OWN: "own",
    CertificateUse.TRUSTED: "trusted",
    CertificateUse.ISSUER: "issuers",
    CertificateUse.REJECTED: "rejected",
}


class FolderTrustStore:
    """Implements `TrustStore` by moving files between `rejected` and `trusted`."""

    def __init__(self, link: LinkSpec, config_dir: Path, state: Path) -> None:
        custom: str | None = getattr(link.model, "certificates", None)  # only servers have this key
        self._folder: Final = config_dir / custom if custom else state / FOLDER / link.name
        self._trusts_first_peer: Final = not link.is_server

    def certificates(self, on_error: Callable[[str], None]) -> Iterator[StoredCertificate]:
        """Yield the certificates of all subfolders."""

        def report(file: Path, _reason: str) -> None:
            on_error(f"{file.relative_to(self._folder)} is not a certificate in PEM or DER format")

        for use, name in _SUBFOLDERS.items():
            for file, certificate in read_certificates(self._folder / name, report):
                yield StoredCertificate(use, f"{name}/{file.name}", certificate.public_bytes(Encoding.DER))

    def trust(self, der: bytes) -> None:
        """Move a certificate to `trusted`."""
        self._move(der, source="rejected", target="trusted")

    def distrust(self, der: bytes) -> None:
        """Move a certificate to `rejected`, unless a client link would then trust any server."""
        if self._trusts_first_peer and all(content == {der} for content in self._files("trusted").values()):
            raise ValueError(
                "this is the link's only trusted certificate, and without one it trusts the next server that "
                "responds: trust the new certificate first, or disable the link's devices"
            )
        self._move(der, source="trusted", target="rejected")

    def _files(self, subfolder: str) -> dict[Path, set[bytes]]:
        files: dict[Path, set[bytes]] = {}
        for file, certificate in read_certificates(self._folder / subfolder):
            files.setdefault(file, set()).add(certificate.public_bytes(Encoding.DER))
        return files

    def _move(self, der: bytes, *, source: str, target: str) -> None:
        files = {file: content for file, content in self._files(source).items() if der in content}
        if not files:
            raise ValueError(f"the certificate is no longer {source}")
        for file, content in files.items():
            if len(content) > 1:
                raise ValueError(
                    f"{source}/{file.name} contains other certificates too: split the file first"
                )
        filesystem, folder = current_environment().filesystem, self._folder / target
        filesystem.make_directory(folder)
        for file in files:
            is_taken = (folder / file.name).exists()
            name = hashlib.sha256(der).hexdigest() + file.suffix if is_taken else file.name
            filesystem.rename(file, folder / name)
        filesystem.sync_directory(folder)
        filesystem.sync_directory(self._folder / source)
