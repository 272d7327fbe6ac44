"""Verifies a repository against a gateway's trusted metadata. Only `verify` and `reset_trust` import TUF."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from gateway.config.plugins.installing import missing_library_message
from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.source import Source
from gateway.fleet.trust.layout import ROOT, TIMESTAMP_PATH, metadata_path, root_versions, write_durably
from gateway.fleet.trust.verified import Verified

_LOCK: Final = "lock"


def verify(
    source: Source,
    trust: Path,
    *,
    group: str,
    machine: str,
    python: str,
    now_ms: int,
    mirror: Path | None = None,
    with_fallbacks: bool = True,
) -> Verified:
    """Verify `source` and return what it offers to a gateway of this group, architecture and Python version.

    The folder `trust` stores the verified metadata, so that nothing older is accepted later and nothing is
    downloaded twice. After a rejection it is unchanged, except for newer roots. `mirror` receives every file
    that a client with an older root needs to verify the same publication, the timestamp last.

    Blocks. Raises `UpdateRejectedError`, `SourceUnavailableError`, or `FleetError` if the gateway has not
    joined a
    fleet.
    """
    require_tuf()
    from gateway.fleet.trust.client import TufClient
    from gateway.fleet.trust.offers import read_fallbacks, read_offers

    root = trusted_root(trust)
    with _writing(trust), _locked(trust):
        client = TufClient(source, trust, root, now_ms=now_ms)
        client.refresh()
        plan, offers = read_offers(client, group=group, machine=machine, python=python)
        fallbacks = read_fallbacks(client, plan, machine=machine, python=python) if with_fallbacks else ()
        roots = [metadata_path(ROOT, version) for version in root_versions(trust)]
        files = {path: (trust / path).read_bytes() for path in roots} | client.files
        _write(trust, files)
        _remove_others(trust, files)
    if mirror is not None:
        with _writing(mirror):
            _write(mirror, files)
    return Verified(
        client.publication, client.published_ms, client.expires_ms, plan, offers, tuple(files), fallbacks
    )


def reset_trust(trust: Path, root: bytes) -> None:
    """Discard all trusted metadata and trust only `root`.

    Raises `UpdateRejectedError` if it is not a valid root.
    """
    require_tuf()
    from gateway.fleet.trust.client import version_of_root

    version = version_of_root(root)
    with _writing(trust):
        trust.mkdir(parents=True, exist_ok=True)
        with _locked(trust):
            for folder in (trust / "metadata", trust / "targets"):
                if folder.exists():
                    shutil.rmtree(folder)
            write_durably(trust / metadata_path(ROOT, version), root)


def trusted_root(trust: Path) -> bytes:
    """Return the newest verified root. Raises `FleetError` if there is none."""
    versions = root_versions(trust)
    if not versions:
        raise FleetError(
            f"{trust} has no trusted root: this gateway is not in a fleet. Run `sudo gateway fleet pair` or "
            "`sudo gateway fleet join`"
        )
    path = trust / metadata_path(ROOT, versions[-1])
    try:
        return path.read_bytes()
    except OSError as error:
        raise FleetError(f"cannot read {path}: {error.strerror}") from error


def root_fingerprint(root: bytes) -> str:
    """Return a root's fingerprint for users: the first 128 bits of the file's SHA-256, in groups of four
    digits.
    """
    digest = hashlib.sha256(root).hexdigest()
    return "-".join(digest[start : start + 4] for start in range(0, 32, 4))


def require_tuf() -> None:
    """Raise `FleetError` if the optional TUF dependency is not installed."""
    if advice := missing_library_message("tuf"):
        raise FleetError(advice)


@contextlib.contextmanager
def _writing(folder: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise UpdateRejectedError(f"cannot write {folder}: {error.strerror or error}") from error


@contextlib.contextmanager
def _locked(trust: Path) -> Iterator[None]:
    """Lock the trusted metadata folder.

    Only the owner can open the lock file, so no other user can hold it.
    """
    descriptor = os.open(trust / _LOCK, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _write(folder: Path, files: Mapping[str, bytes]) -> None:
    for path in sorted(files, key=lambda path: path == TIMESTAMP_PATH):
        write_durably(folder / path, files[path])


def _remove_others(trust: Path, files: Mapping[str, bytes]) -> None:
    for path in sorted([*trust.glob("metadata/*"), *trust.glob("targets/**/*")], reverse=True):
        if not path.is_dir():
            if path.relative_to(trust).as_posix() not in files:
                path.unlink()
        elif not any(path.iterdir()):
            path.rmdir()
