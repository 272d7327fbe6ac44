"""TLS contexts from the files that a configuration names, for both ends of a connection."""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import Iterable
from pathlib import Path
from typing import NoReturn

import msgspec

from gateway.aio.tls_formats import is_der_certificate, other_format
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.core.errors import ConfigError


class TlsFileError(ConfigError):
    """An unusable TLS file. `key` is its configuration key: ca, cert or key_file."""

    def __init__(self, key: str, found: str, expected: str) -> None:
        super().__init__(f"found {found}, expected {expected}")
        self.key = key
        self.found = found
        self.expected = expected


class TlsFiles(msgspec.Struct, frozen=True, kw_only=True):
    """Paths of the PEM files for TLS: the trusted CAs (None: the system's), the local certificate and its
    private key.
    """

    ca: Path | None = None
    cert: Path | None = None
    key_file: Path | None = None

    def contents(self) -> list[tuple[str, bytes]]:
        """Return each file's key and content, for detecting changes. Raises `TlsFileError`."""
        return [(key, _read(key, path)) for key, path in self._paths_by_key() if path is not None]

    def digest(self) -> str:
        """Return a digest of the files' contents, or "" if one cannot be read."""
        try:
            return digest(self.contents())
        except TlsFileError:
            return ""

    def require_pem(self) -> None:
        """Raise `TlsFileError` if `ca` is in another format, which gRPC could not read."""
        if self.ca is not None and (wrong := _wrong_format("ca", self.ca)):
            raise wrong

    def _paths_by_key(self) -> tuple[tuple[str, Path | None], ...]:
        return (("ca", self.ca), ("cert", self.cert), ("key_file", self.key_file))


def verifying_context(*, file: Path | str | None = None, pem: bytes = b"") -> ssl.SSLContext:
    """Return a client context that verifies servers against these CAs, or else the system's.

    Raises `OSError`.
    """
    # `ssl` accepts only ASCII, also in the text around certificates, and takes "" to mean the system's CAs.
    text = pem.decode("ascii", "ignore") + "\n" if pem else None
    der = _der_certificate(file)
    context = ssl.create_default_context(cafile=None if der else file, cadata=der or text)
    # Python 3.13 rejects certificates without key identifiers, which plants' private CAs often issue.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def unverified_context() -> ssl.SSLContext:
    """Return a client context that accepts any server. It protects only against passive eavesdropping."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def client_context(files: TlsFiles) -> ssl.SSLContext:
    """Return a client context (TLS 1.2 or later) that verifies the server and presents the certificate, if
    any.

    Raises `TlsFileError`.
    """
    try:
        context = verifying_context(file=files.ca)
    except (OSError, ssl.SSLError) as error:
        raise _no_certificates(files, error) from None
    _set_up(context, files)
    return context


def server_context(files: TlsFiles, *, takes_anybody: bool = False) -> ssl.SSLContext:
    """Return a server context (TLS 1.2 or later) that requires client certificates issued by `ca`.

    Raises `TlsFileError` unless all three files are usable. With `takes_anybody`, `ca` may be omitted;
    clients
    then need no certificate and must authenticate in another way.
    """
    is_open = takes_anybody and files.ca is None
    for key in ("cert", "key_file") if is_open else ("ca", "cert", "key_file"):
        if getattr(files, key) is None:
            raise TlsFileError(
                key, f"no {key}", "ca, cert and key_file: both sides must present a certificate"
            )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    if is_open:
        _set_up(context, files)
        return context
    context.verify_mode = ssl.CERT_REQUIRED
    try:
        der = _der_certificate(files.ca)
        context.load_verify_locations(cafile=None if der else files.ca, cadata=der)
    except (OSError, ssl.SSLError) as error:
        raise _no_certificates(files, error) from None
    _set_up(context, files)
    return context


def digest(contents: Iterable[tuple[str, bytes]]) -> str:
    """Return the SHA-256 digest of a sequence of (name, content) pairs."""
    sha256 = hashlib.sha256()
    for key, content in contents:
        sha256.update(f"{key} {len(content)} ".encode() + content)
    return sha256.hexdigest()


def _set_up(context: ssl.SSLContext, files: TlsFiles) -> None:
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    if files.cert is None or files.key_file is None:
        return
    try:
        context.load_cert_chain(files.cert, files.key_file, password=lambda: _reject_encrypted(files))
    except (OSError, ssl.SSLError) as error:
        if wrong := _wrong_format("cert", files.cert) or _wrong_format("key_file", files.key_file):
            raise wrong from None
        problem = f"{files.cert} with {files.key_file}, which are not a valid pair: {_reason(error)}"
        raise TlsFileError("cert", problem, "a certificate and its key in PEM format") from None


def _reject_encrypted(files: TlsFiles) -> NoReturn:
    """Reject a key that needs a passphrase, for which OpenSSL would prompt on the terminal."""
    raise TlsFileError("key_file", f"{files.key_file}, which is encrypted", "a key without a passphrase")


def _no_certificates(files: TlsFiles, error: OSError) -> TlsFileError:
    if files.ca is not None and (wrong := _wrong_format("ca", files.ca)):
        return wrong
    problem = f"{files.ca or 'the system'}, which contains no certificate: {_reason(error)}"
    return TlsFileError("ca", problem, "certificates in PEM format")


def _der_certificate(file: Path | str | None) -> bytes | None:
    """Return a file's content if it is in DER, as Windows exports a certificate. Raises `OSError`."""
    data = read_bounded(Path(file), SECRET_BYTES_MAX) if file else b""
    return data if is_der_certificate(data) else None


def _wrong_format(key: str, path: Path) -> TlsFileError | None:
    try:
        other = other_format(path, read_bounded(path, SECRET_BYTES_MAX), key=key)
    except OSError:  # the caller reports its own error
        return None
    return other and TlsFileError(key, f"{path}, which is in {other.name} format", f"PEM: {other.command}")


def _read(key: str, path: Path) -> bytes:
    try:
        return read_bounded(path, SECRET_BYTES_MAX)
    except OSError as error:
        problem = f"{path}, which cannot be read: {error.strerror}"
        raise TlsFileError(key, problem, "a file that the gateway can read") from None


def _reason(error: OSError) -> str:
    return str(getattr(error, "reason", None) or error.strerror or error)
