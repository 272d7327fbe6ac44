"""Finds faults in readable certificate and key files, whichever part of a configuration names them.

Only certain faults are reported. An encrypted key, a key in a token and a format that a plugin may know pass.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from gateway.aio.tls import TlsFileError, TlsFiles, client_context
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.config.referenced_files import ReferencedFile

_DER: Final = rb"\A\x30[\x10-\x84]"  # an ASN.1 SEQUENCE
_CERTIFICATE: Final = re.compile(_DER + rb"|-----END [^-]*(CERTIFICATE|PKCS)|pkcs11:")
_KEY: Final = re.compile(_DER + rb"|-----END [^-]*(KEY|PKCS)|pkcs11:")


class TlsReference(NamedTuple):
    """A file of CA certificates, or a certificate with its key."""

    place: str
    files: TlsFiles

    @property
    def paths(self) -> list[Path]:
        """The files to read."""
        return [path for path in (self.files.ca, self.files.cert, self.files.key_file) if path is not None]

    def fault(self) -> str | None:
        """Return what was found and expected, or None if the files seem usable or are unreadable. Blocks."""
        try:
            contents = [read_bounded(path, SECRET_BYTES_MAX) for path in self.paths]
        except OSError:  # `read_failures` reports it
            return None
        if self.files.ca is None:
            return _pair_fault(self.files, *contents)
        try:
            client_context(self.files)
        except TlsFileError as error:
            return str(error)
        return None


def tls_references(files: Iterable[ReferencedFile]) -> list[TlsReference]:
    """Return each file of CA certificates and each pair once, at its first place."""
    places: dict[TlsFiles, str] = {}
    for file in files:
        if file.key == "ca" or file.key.endswith("_ca"):
            places.setdefault(TlsFiles(ca=file.path), file.place)
        elif file.key_file is not None:
            places.setdefault(TlsFiles(cert=file.path, key_file=file.key_file), file.place)
    return [TlsReference(place, tls_files) for tls_files, place in places.items()]


def _pair_fault(files: TlsFiles, certificate: bytes, key: bytes) -> str | None:
    if not _CERTIFICATE.search(certificate):
        return f"found {files.cert}, which contains no certificate, expected one for {files.key_file}"
    if not _KEY.search(key):
        return f"found {files.key_file}, which contains no private key, expected the key of {files.cert}"
    if _is_other_key(certificate, key):
        return f"found {files.key_file} with the key of another certificate, expected the key of {files.cert}"
    return None


def _is_other_key(certificate: bytes, key: bytes) -> bool:
    """Return whether both can be parsed, and the key is not that of the first certificate."""
    from cryptography import x509  # lazy import: only needed if there are certificates
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_der_private_key, load_pem_private_key

    load = x509.load_pem_x509_certificate if b"-----BEGIN " in certificate else x509.load_der_x509_certificate
    load_key = load_pem_private_key if b"-----BEGIN " in key else load_der_private_key
    try:
        private = load_key(key, None, unsafe_skip_rsa_key_validation=True)  # slow, and nothing is signed
        return private.public_key() != load(certificate).public_key()
    except (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion):  # OpenSSL accepts more
        return False
