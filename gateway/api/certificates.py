"""Manages the TLS certificate of a local server: either generated and renewed automatically, or provided by
the site.

A generated certificate is signed by a local CA that is created once, so browsers and programs that trust the
CA keep working after a renewal.

This module runs as a separate process, so that its libraries do not stay in the server's memory.
"""

from __future__ import annotations

import datetime
import ipaddress
import logging
import re
import socket
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.disk.atomic_file import UNFINISHED, replace_files
from gateway.disk.filesystem import RealFileSystem

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

AUTHORITY: Final = "authority.pem"
AUTHORITY_KEY: Final = "authority.key"
ISSUER: Final = "issuer.pem"  # optional: the local CA, certified by another CA that clients may trust instead
GENERATED: Final = "server.pem"
GENERATED_KEY: Final = "server.key"
OWN: Final = "own.pem"
OWN_KEY: Final = "own.key"
VALIDITY: Final = datetime.timedelta(days=397)  # browsers reject longer validity periods
RENEW_BEFORE: Final = datetime.timedelta(days=60)
AUTHORITY_VALIDITY: Final = datetime.timedelta(days=365 * 20)
_CLOCK_SKEW: Final = datetime.timedelta(days=2)  # the browser's clock or ours may be behind
_log = logging.getLogger("gateway.tls")


class CertificateInfo(msgspec.Struct, frozen=True, kw_only=True):
    """Information about the certificate that is presented to clients."""

    file: str
    key_file: str
    ends_ms: int
    names: tuple[str, ...]
    is_own: bool  # provided by the site rather than generated here
    sha256: str  # fingerprint, for comparison with the one that a client displays


class JobResult(CertificateInfo, frozen=True, kw_only=True):
    """The output of this module's process."""

    warning: str = ""  # for the server's log


class CertificateError(Exception):
    """The supplied certificate or private key is invalid."""


def prepare(
    directory: Path, names: Iterable[str], *, warn: Callable[[str], None] = _log.warning
) -> CertificateInfo:
    """Return the certificate to present to clients, generating or renewing it if necessary."""
    _finish_install(directory)
    if (directory / OWN).exists() and (directory / OWN_KEY).exists():
        try:
            return _info(directory, OWN, OWN_KEY)
        except ValueError as error:
            raise CertificateError(
                f"{directory / OWN} is damaged: restore it, or delete it to use a generated certificate"
            ) from error
    required_names = _all_names(names)
    if not (
        _is_current(directory, required_names) and _issuer(directory) in (directory / GENERATED).read_bytes()
    ):
        _generate(directory, required_names, warn)
    return _info(directory, GENERATED, GENERATED_KEY)


def install(directory: Path, certificate: bytes, key: bytes) -> CertificateInfo:
    """Install the site's own PEM certificate, followed by its chain, and its key.

    Raises `CertificateError`.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import (
        Encoding,
        NoEncryption,
        PrivateFormat,
        PublicFormat,
        load_pem_private_key,
    )

    try:
        first = x509.load_pem_x509_certificates(certificate)[0]
    except (ValueError, IndexError):
        raise CertificateError("found no certificate, expected one in PEM") from None
    try:
        private = load_pem_private_key(key, None)
    except TypeError:
        raise CertificateError("the key is protected by a passphrase: save it without one first") from None
    except ValueError:
        raise CertificateError("found no private key, expected one in PEM") from None
    form = Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    if private.public_key().public_bytes(*form) != first.public_key().public_bytes(*form):
        raise CertificateError("the key does not match the certificate")
    if first.not_valid_after_utc <= datetime.datetime.now(datetime.UTC):
        raise CertificateError(f"the certificate expired on {first.not_valid_after_utc:%Y-%m-%d}")
    unencrypted_key = private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    _write(directory, {OWN_KEY: unencrypted_key, OWN: certificate})
    return _info(directory, OWN, OWN_KEY)


def _finish_install(directory: Path) -> None:
    """Put the new certificate in place if a power cut came after its key had replaced the old one."""
    waiting = directory / (OWN + UNFINISHED)
    is_key_waiting = (directory / (OWN_KEY + UNFINISHED)).exists()  # the certificate may be half written
    if not is_key_waiting and _has_key(waiting, directory / OWN_KEY):
        filesystem = RealFileSystem()
        filesystem.rename(waiting, directory / OWN)
        filesystem.sync_directory(directory)


def _has_key(certificate: Path, key: Path) -> bool:
    """Return whether both files are readable, and belong together."""
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        return _read(certificate).public_key() == load_pem_private_key(key.read_bytes(), None).public_key()
    except (OSError, ValueError):
        return False


def remove_custom_certificate(directory: Path) -> None:
    """Remove the site's own certificate, so that a generated one is used again."""
    (directory / OWN).unlink(missing_ok=True)
    (directory / OWN_KEY).unlink(missing_ok=True)


def _all_names(names: Iterable[str]) -> tuple[str, ...]:
    host = socket.gethostname()
    local_names = [host, *([] if "." in host else [f"{host}.local"]), "localhost", "127.0.0.1", "::1"]
    return tuple(dict.fromkeys([*local_names, *local_addresses(), *names]))


def local_addresses(proc: Path = Path("/proc/net")) -> list[str]:
    """Return the IP addresses of this machine's interfaces, except link-local ones."""
    try:
        routes = (proc / "fib_trie").read_text()
    except OSError:
        routes = ""
    try:
        ipv6_table = (proc / "if_inet6").read_text()
    except OSError:  # IPv6 is disabled
        ipv6_table = ""
    addresses = re.findall(r"\|-- (\S+)\n\s+/32 host LOCAL", routes)
    addresses += [str(ipaddress.IPv6Address(int(line.split()[0], 16))) for line in ipv6_table.splitlines()]
    return [
        address for address in dict.fromkeys(addresses) if not ipaddress.ip_address(address).is_link_local
    ]


def _is_current(
    directory: Path, names: tuple[str, ...], *, margin: datetime.timedelta = RENEW_BEFORE
) -> bool:
    """Return whether the generated certificate has its key, covers the names, and outlasts `margin`."""
    if not _has_key(directory / GENERATED, directory / GENERATED_KEY):
        return False
    certificate = _read(directory / GENERATED)
    remaining = certificate.not_valid_after_utc - datetime.datetime.now(datetime.UTC)
    return remaining > margin and set(names) <= set(_subject_alt_names(certificate))


def _issuer(directory: Path) -> bytes:
    """Return the certificate in `ISSUER`, or empty bytes if there is none for the current local CA."""
    try:
        issuer, authority = _read(directory / ISSUER), _read(directory / AUTHORITY)
    except (OSError, ValueError):
        return b""
    return _pem(issuer) if issuer.public_key() == authority.public_key() else b""


def _generate(directory: Path, names: tuple[str, ...], warn: Callable[[str], None]) -> None:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    authority, authority_key = _authority(directory, warn)
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, names[0][:64])]))
        .issuer_name(authority.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now - _CLOCK_SKEW + VALIDITY)
        .add_extension(x509.SubjectAlternativeName([_general_name(name) for name in names]), critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(authority_key.public_key()), critical=False
        )
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(authority_key, hashes.SHA256())
    )
    chain = _pem(certificate) + (_issuer(directory) or _pem(authority))
    _write(directory, {GENERATED_KEY: _key_to_pem(key), GENERATED: chain})


def _authority(
    directory: Path, warn: Callable[[str], None]
) -> tuple[x509.Certificate, EllipticCurvePrivateKey]:
    """Load the local CA's certificate and key, creating them if necessary.

    The key never leaves this server.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import load_pem_private_key
    from cryptography.x509.oid import NameOID

    try:
        key = load_pem_private_key((directory / AUTHORITY_KEY).read_bytes(), None)
        certificate = _read(directory / AUTHORITY)
    except PermissionError as error:  # browsers that trust this authority would reject a new one
        raise CertificateError(
            f"cannot read {error.filename}: {error.strerror}: give it to the user that runs this service"
        ) from error
    except (FileNotFoundError, ValueError):
        pass
    else:
        if isinstance(key, ec.EllipticCurvePrivateKey):
            return certificate, key
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.datetime.now(datetime.UTC)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"Edge gateway {socket.gethostname()}"[:64])])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now + AUTHORITY_VALIDITY)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(
            x509.KeyUsage(
                digital_signature=False,
                content_commitment=False,
                key_encipherment=False,
                data_encipherment=False,
                key_agreement=False,
                key_cert_sign=True,
                crl_sign=True,
                encipher_only=False,
                decipher_only=False,
            ),
            critical=True,
        )
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    is_replaced = (directory / AUTHORITY).exists() or (directory / AUTHORITY_KEY).exists()
    _write(directory, {AUTHORITY_KEY: _key_to_pem(key), AUTHORITY: _pem(certificate)})
    if is_replaced:
        warn(f"the certificate authority in {directory} was damaged: clients must trust the new one")
    return certificate, key


def _general_name(name: str) -> x509.GeneralName:
    from cryptography import x509

    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name.encode("idna").decode())


def _subject_alt_names(certificate: x509.Certificate) -> tuple[str, ...]:
    from cryptography import x509

    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    return tuple([str(name.value) for name in names])


def _info(directory: Path, file: str, key_file: str) -> CertificateInfo:
    from cryptography.hazmat.primitives import hashes

    certificate = _read(directory / file)
    return CertificateInfo(
        file=str(directory / file),
        key_file=str(directory / key_file),
        ends_ms=int(certificate.not_valid_after_utc.timestamp() * 1000),
        names=_subject_alt_names(certificate),
        is_own=file == OWN,
        sha256=certificate.fingerprint(hashes.SHA256()).hex(":").upper(),
    )


def _read(path: Path) -> x509.Certificate:
    from cryptography import x509

    return x509.load_pem_x509_certificates(path.read_bytes())[0]


def _pem(certificate: x509.Certificate) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding

    return certificate.public_bytes(Encoding.PEM)


def _key_to_pem(key: EllipticCurvePrivateKey) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _write(directory: Path, files: dict[str, bytes]) -> None:
    """Write a key and its certificate, which only their owner can read."""
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    replace_files(RealFileSystem(), directory, files, mode=0o600)


def _prepare_or_keep(directory: Path, names: Iterable[str]) -> JobResult:
    """Like `prepare`, but keep an unexpired generated certificate if a new one cannot be stored."""
    warnings: list[str] = []
    try:
        info = prepare(directory, names, warn=warnings.append)
    except OSError as error:
        if (directory / OWN).exists() or not _is_current(directory, (), margin=datetime.timedelta()):
            raise
        warnings.append(f"cannot store a certificate in {directory}: {error.strerror}; the old one stays")
        info = _info(directory, GENERATED, GENERATED_KEY)
    return JobResult(**msgspec.structs.asdict(info), warning="; ".join(warnings))


def main() -> int:
    """Run `prepare DIR NAME…`, `install DIR` (certificate and key on standard input) or `remove DIR`."""
    action, directory, *names = sys.argv[1:]
    try:
        if action == "install":
            certificate, _, key = sys.stdin.buffer.read().partition(b"\0")
            install(Path(directory), certificate, key)
        elif action == "remove":
            remove_custom_certificate(Path(directory))
        info = _prepare_or_keep(Path(directory), names)
    except CertificateError as certificate_error:
        sys.stderr.write(str(certificate_error))
        return 1
    except OSError as error:
        sys.stderr.write(f"cannot store a certificate in {directory}: {error.strerror}")
        return 1
    sys.stdout.buffer.write(msgspec.json.encode(info))
    return 0


if __name__ == "__main__":
    sys.exit(main())
