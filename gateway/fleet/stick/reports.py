"""Reports that travel on a stick. Each is signed by its gateway and carries the gateway's public keys."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path
from typing import Final

import msgspec
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_pem_public_key

from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.joining import read_member
from gateway.fleet.locations import Locations
from gateway.fleet.report import REPORT_BYTES_MAX, Report
from gateway.fleet.source import FolderSource
from gateway.fleet.stick.folder import check_readable, children, spelling, update_folders, write_durably

REPORTS: Final = "reports"
REPORTS_MAX: Final = 5000
FILE_BYTES_MAX: Final = REPORT_BYTES_MAX + 4096
_PURPOSE: Final = b"edge-gateway report on a stick\n"  # the key also signs for TLS


class SignedReport(msgspec.Struct, frozen=True, kw_only=True):
    """Signed with `member.signing_key`. Whether that key is the gateway's, only the registry knows."""

    member: Member
    report: Report
    text: str  # as in the file: the argument `report` of the fleet server's `hand-in`


class FoundReports(msgspec.Struct, frozen=True, kw_only=True):
    """The newest report of each gateway and key, and a line for each file that is none."""

    reports: tuple[SignedReport, ...] = ()
    faults: tuple[str, ...] = ()


class _Signed(msgspec.Struct, frozen=True):
    member: Member
    report: Report


class _File(msgspec.Struct, frozen=True):
    signed: msgspec.Raw
    signature: bytes


def member_fingerprint(member: Member) -> str:
    """Of a gateway's name, group and public keys, for a person to compare: `1f3a-90c2-…`, 128 bits."""
    words = (member.gateway, member.group, member.signing_key, member.encryption_key)
    digits = hashlib.sha256(msgspec.json.encode(words)).hexdigest()
    return "-".join(digits[start : start + 4] for start in range(0, 32, 4))


def is_fingerprint_of(member: Member, typed: str) -> bool:
    """Capitals, blanks, colons and dashes do not matter."""
    return re.sub(r"[\W_]", "", typed).lower() == member_fingerprint(member).replace("-", "")


def write_report(folder: Path, report: Report, locations: Locations) -> Path:
    """Replace this gateway's report in a folder with updates, durably. Raises `FleetError`."""
    member = read_member(locations)
    signed = msgspec.json.encode(_Signed(member, report))
    try:
        key = load_pem_private_key(locations.signing_key.read_bytes(), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)  # as joining makes it
        signature = key.sign(_PURPOSE + signed, ec.ECDSA(hashes.SHA256()))
        # FAT takes `Pump` and `pump` for one name.
        name = f"{REPORTS}/{member.gateway}-{member_fingerprint(member)[:4]}.json"
        return write_durably(folder, name, msgspec.json.encode(_File(msgspec.Raw(signed), signature)) + b"\n")
    except OSError as error:
        raise FleetError(f"the report cannot be written to {folder}: {error.strerror}") from error


def open_report(data: bytes) -> SignedReport:
    """Check the file of a report against the key that it carries. Raises `FleetError`."""
    if len(data) > FILE_BYTES_MAX:
        raise FleetError(f"found {len(data):,} bytes, expected a report of at most {FILE_BYTES_MAX:,}")
    try:
        text = data.decode("utf-8-sig")
        file = msgspec.json.decode(text, type=_File)
        signed = msgspec.json.decode(file.signed, type=_Signed)
        key = load_pem_public_key(signed.member.signing_key.encode())
    except (ValueError, RecursionError, UnsupportedAlgorithm, msgspec.DecodeError) as error:
        raise FleetError(f"found no signed report ({error}), expected one as a gateway writes it") from error
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise FleetError("found a report with another kind of key, expected ECDSA")
    try:
        key.verify(file.signature, _PURPOSE + bytes(file.signed), ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        raise FleetError(
            f"the report of {signed.report.gateway} was changed after it was signed; fetch a new one"
        ) from None
    if signed.report.gateway != signed.member.gateway:
        owner = signed.member.gateway
        raise FleetError(
            f"found a report of {signed.report.gateway} with the key of {owner}, expected its own"
        )
    return SignedReport(member=signed.member, report=signed.report, text=text)


def read_reports(folder: Path) -> FoundReports:
    """Of a stick, a folder with updates, or a folder with reports. Raises `FleetError`."""
    check_readable(folder)
    places = [place / spelling(place, REPORTS) for place in update_folders(folder) or [folder]]
    paths = [
        Path(child.path)
        for place in [place for place in places if place.is_dir()] or [folder]
        for child in children(place)
        if child.name.lower().endswith(".json")
    ]
    if len(paths) > REPORTS_MAX:
        raise FleetError(f"{folder}: found {len(paths):,} reports, expected at most {REPORTS_MAX:,}")
    reports: list[SignedReport] = []
    faults: list[str] = []
    for path in paths:
        try:
            reports.append(open_report(FolderSource(path.parent).read(path.name, FILE_BYTES_MAX)))
        except FleetError as error:
            faults.append(f"{path}: {str(error).removeprefix(f'{path}: ')}")
    reports.sort(key=lambda one: (one.report.gateway, one.report.serial))
    newest = {(one.report.gateway, one.member.signing_key): one for one in reports}
    return FoundReports(reports=tuple(newest.values()), faults=tuple(faults))
