"""Recognises certificate and key files that are not PEM, to name the command that converts them."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Final, NamedTuple

_SEQUENCE: Final = b"\x30"  # X.690
_PKCS7_SIGNED: Final = bytes.fromhex("06092a864886f70d010702")  # the content type, RFC 2315 §14
_PKCS12_VERSION: Final = bytes.fromhex("020103")  # RFC 7292 §4
_KEY_VERSIONS: Final = (bytes.fromhex("020100"), bytes.fromhex("020101"))  # RFC 5958, 8017 and 5915


class OtherFormat(NamedTuple):
    """A format, and the command that converts a file from it to PEM."""

    name: str
    command: str


def is_der_certificate(data: bytes) -> bool:
    """Return whether the data starts like an X.509 certificate in DER."""
    return _content(data).startswith(_SEQUENCE) and data[1] > 0x80  # in text, "0" is followed by ASCII


def other_format(path: Path, data: bytes, *, key: str) -> OtherFormat | None:
    """Return the format of the file that `key` (ca, cert or key_file) names, or None for PEM or unknown."""
    content, source = _content(data), shlex.quote(str(path))
    output = f"-out converted-{key.removesuffix('_file')}.pem"
    if b"-----BEGIN PKCS7-----" in data:
        return OtherFormat("PKCS #7", f"openssl pkcs7 -print_certs -in {source} {output}")
    if content.startswith(_PKCS7_SIGNED):
        return OtherFormat("PKCS #7", f"openssl pkcs7 -inform DER -print_certs -in {source} {output}")
    if content.startswith(_PKCS12_VERSION):
        part = "-nocerts -nodes" if key == "key_file" else "-nokeys"
        return OtherFormat("PKCS #12 (PFX)", f"openssl pkcs12 {part} -in {source} {output}")
    if content.startswith(_KEY_VERSIONS):
        return OtherFormat("DER", f"openssl pkey -inform DER -in {source} {output}")
    if is_der_certificate(data):
        return OtherFormat("DER", f"openssl x509 -inform DER -in {source} {output}")
    return None


def _content(data: bytes) -> bytes:
    """Return the start of the content of an outer ASN.1 SEQUENCE, or nothing."""
    if len(data) < 2 or not data.startswith(_SEQUENCE):
        return b""
    start = 2 + (data[1] & 0x7F if data[1] & 0x80 else 0)
    return data[start : start + len(_PKCS7_SIGNED)]
