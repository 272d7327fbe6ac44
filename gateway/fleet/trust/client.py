"""The TUF client workflow (specification, section 5), adapted to a gateway whose clock may be wrong.

All checks are done by python-tuf. Its `Updater` is not used, because it always uses the system clock and does
not sync the files that it stores.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, cast

from tuf.api import exceptions
from tuf.api.metadata import Metadata, Signed, TargetFile, Targets, Timestamp
from tuf.ngclient._internal.trusted_metadata_set import TrustedMetadataSet
from tuf.ngclient.config import EnvelopeType

from gateway.fleet.errors import FleetError, NotPublishedError, UpdateRejectedError
from gateway.fleet.source import FolderSource, Source
from gateway.fleet.trust.layout import (
    DATE_FIELD,
    METADATA_BYTES_MAX,
    ROOT,
    ROOT_BYTES_MAX,
    SNAPSHOT,
    TARGETS,
    TIMESTAMP,
    TIMESTAMP_BYTES_MAX,
    TIMESTAMP_PATH,
    format_day,
    metadata_path,
    target_path,
    write_durably,
)

# otherwise it logs every key that has not signed, even if not needed
logging.getLogger("tuf").setLevel(logging.WARNING)

ROOTS_AT_ONCE_MAX: Final = 256  # the next verification continues from there
_YEAR_MS: Final = 365 * 86_400_000
_CLOCK_SUSPECT_MS: Final = 2 * _YEAR_MS  # a clock this far past the newest publication is suspect
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_LAST_MS: Final = 253_402_300_799_000  # the end of the year 9999
# python-tuf does not check the types of all fields, so a corrupt file can raise these too.
_MALFORMED: Final = (TypeError, ValueError, AttributeError, KeyError, RecursionError)


def signed_ms(signed: Signed) -> int:
    """Return when a role was signed, in Unix milliseconds, or 0 if another tool signed it."""
    date = signed.unrecognized_fields.get(DATE_FIELD)
    return date if isinstance(date, int) and 0 <= date <= _LAST_MS else 0


def expires_ms(signed: Signed) -> int:
    """Return when a role's signatures expire, in Unix milliseconds."""
    return int(signed.expires.timestamp()) * 1000


def version_of_root(root: bytes) -> int:
    """Return a root's version. Raises `UpdateRejectedError` unless the root is signed by its own keys."""
    with _converting_tuf_errors("the root"):
        return TrustedMetadataSet(root, EnvelopeType.METADATA).root.version


class TufClient:
    """Reads and verifies one publication.

    It writes only newer roots into `trust`. The caller must store the other verified `files`.
    """

    def __init__(self, source: Source, trust: Path, root: bytes, *, now_ms: int) -> None:
        self._source = source
        self._trust = trust
        self._stored = FolderSource(trust)
        self._now_ms = now_ms
        self._newest_date_ms = 0
        with _converting_tuf_errors(f"the trusted root in {trust}"):
            self._trusted = TrustedMetadataSet(root, EnvelopeType.METADATA)
        # Disable python-tuf's expiry checks until the signed dates are known. See `_set_time`.
        self._trusted.reference_time = _EPOCH
        self.files: Final[dict[str, bytes]] = {}  # all verified files except roots, by path

    @property
    def publication(self) -> int:
        """The publication number, which is the version of the timestamp role."""
        return self._trusted.timestamp.version

    @property
    def published_ms(self) -> int:
        """When the timestamp role was signed."""
        return signed_ms(self._trusted.timestamp)

    @property
    def expires_ms(self) -> int:
        """The earliest expiry among the roles that were read."""
        return min(map(expires_ms, self._trusted))

    def refresh(self) -> None:
        """Load and verify root, timestamp, snapshot and targets.

        Raises `UpdateRejectedError` and `SourceUnavailableError`.
        """
        self._update_root()
        stored_timestamp = self._read_stored(TIMESTAMP_PATH)
        self._update_timestamp(stored_timestamp)
        self._set_time()
        self._update_snapshot(stored_timestamp)
        self._load_targets(TARGETS, ROOT)

    def find(self, name: str) -> TargetFile | None:
        """Look up a target in the role that is trusted for it. Only one level of delegation is followed."""
        top = self._trusted.targets
        if name in top.targets or top.delegations is None:
            return top.targets.get(name)
        for role, is_terminating in top.delegations.get_roles_for_target(name):
            target = self._load_targets(role, TARGETS).targets.get(name)
            if target is not None or is_terminating:
                return target
        return None

    def read(self, target: TargetFile, bytes_max: int) -> bytes:
        """Read a target and verify its length and hashes."""
        if target.length > bytes_max:
            raise UpdateRejectedError(
                f"{target.path}: found {target.length:,} bytes, expected at most {bytes_max:,}"
            )
        sha256 = target.hashes.get("sha256", "")

        def check(data: bytes) -> None:
            target.verify_length_and_hashes(data)
            if hashlib.sha256(data).hexdigest() != sha256:
                raise UpdateRejectedError(
                    f"{target.path}: found no SHA-256 among its signed hashes, expected one"
                )

        return self._load(target_path(target.path, sha256), target.length, check)

    def _update_root(self) -> None:
        """Follow root rotations one version at a time. Only the last root must be unexpired (TUF 5.3.10)."""
        for _ in range(ROOTS_AT_ONCE_MAX):
            path = metadata_path(ROOT, self._trusted.root.version + 1)
            try:
                data = self._source.read(path, ROOT_BYTES_MAX)
            except NotPublishedError:
                break
            with _converting_tuf_errors(path):
                self._trusted.update_root(data)
            write_durably(self._trust / path, data)
        if not self._trusted.root.consistent_snapshot:
            raise UpdateRejectedError(
                "the root: found a repository without consistent snapshots, expected them"
            )

    def _update_timestamp(self, stored: bytes | None) -> None:
        self._newest_date_ms = signed_ms(self._trusted.root)
        if stored is not None:
            # This fails once the timestamp key has been replaced, which is how a false version or date is
            # discarded (5.3.11).
            with contextlib.suppress(exceptions.RepositoryError):
                self._record_date(self._trusted.update_timestamp(stored))
                self.files[TIMESTAMP_PATH] = stored
        data = self._source.read(TIMESTAMP_PATH, TIMESTAMP_BYTES_MAX)
        with _converting_tuf_errors(TIMESTAMP_PATH):
            try:
                self._record_date(self._trusted.update_timestamp(data))
            except exceptions.EqualVersionNumberError:
                return
            except exceptions.BadVersionNumberError as error:
                offered = Metadata[Timestamp].from_bytes(data).signed
                if offered.version > self.publication:
                    raise
                raise UpdateRejectedError(
                    "the repository is older than one that this gateway has already seen: found "
                    f"publication {offered.version} of {format_day(signed_ms(offered))}, "
                    f"expected {self.publication} of {format_day(self.published_ms)} or newer"
                ) from error
        self.files[TIMESTAMP_PATH] = data

    def _record_date(self, timestamp: Timestamp) -> None:
        self._newest_date_ms = max(self._newest_date_ms, signed_ms(timestamp))

    def _set_time(self) -> None:
        """Set the reference time to the later of the clock and the newest signed date, and
        check for expiry.
        """
        time_ms = min(max(self._now_ms, self._newest_date_ms), _LAST_MS)
        self._trusted.reference_time = _EPOCH + timedelta(milliseconds=time_ms)
        for role in (ROOT, TIMESTAMP):
            if self._trusted[role].is_expired(self._trusted.reference_time):
                raise self._expiry_error(role, self._trusted[role])

    def _update_snapshot(self, stored_timestamp: bytes | None) -> None:
        if stored_timestamp is not None:
            # No role may be older than in the last snapshot. python-tuf retains that snapshot for the
            # comparison even if it raises because the snapshot is outdated.
            with contextlib.suppress(exceptions.RepositoryError):
                version = Metadata[Timestamp].from_bytes(stored_timestamp).signed.snapshot_meta.version
                if stored := self._read_stored(metadata_path(SNAPSHOT, version)):
                    self._trusted.update_snapshot(stored, trusted=True)
        listed = self._trusted.timestamp.snapshot_meta
        self._load_role(SNAPSHOT, listed.version, listed.length, self._trusted.update_snapshot)

    def _load_targets(self, role: str, delegator: str) -> Targets:
        if not self._trusted.contains(role, delegator):
            listed = self._trusted.snapshot.meta.get(f"{role}.json")
            if listed is None:
                raise UpdateRejectedError(f"the snapshot: found no entry for the role {role}, expected one")
            self._load_role(
                role,
                listed.version,
                listed.length,
                lambda data: self._trusted.update_delegated_targets(data, role, delegator),
            )
        return cast("Targets", self._trusted[role])

    def _load_role(
        self, role: str, version: int, length: int | None, update: Callable[[bytes], object]
    ) -> None:
        def check(data: bytes) -> None:
            try:
                update(data)
            except exceptions.ExpiredMetadataError:
                raise self._expiry_error(role, Metadata.from_bytes(data).signed) from None

        self._load(metadata_path(role, version), min(length or METADATA_BYTES_MAX, METADATA_BYTES_MAX), check)

    def _load(self, path: str, bytes_max: int, check: Callable[[bytes], None]) -> bytes:
        """Return a file from the trusted folder if it is there and passes `check`, otherwise
        from the source.
        """
        if (data := self._read_stored(path)) is not None:
            with contextlib.suppress(exceptions.RepositoryError):
                check(data)
                self.files[path] = data
                return data
        data = self._source.read(path, bytes_max)
        with _converting_tuf_errors(path):
            check(data)
        self.files[path] = data
        return data

    def _read_stored(self, path: str) -> bytes | None:
        """Return a file from the trusted folder, or None.

        Raises `UpdateRejectedError` for a path outside the folder.
        """
        try:
            return self._stored.read(path, METADATA_BYTES_MAX)
        except NotPublishedError:
            return None

    def _expiry_error(self, role: str, signed: Signed) -> FleetError:
        ended_ms, newest_ms = expires_ms(signed), self._newest_date_ms
        expired = f"the signature of {role} expired on {format_day(ended_ms)}"
        renew = "Run `gateway fleet renew` on the repository"
        if ended_ms <= newest_ms:
            return UpdateRejectedError(
                f"{expired}, and this gateway has seen a publication dated {format_day(newest_ms)}. {renew}"
            )
        today = format_day(min(self._now_ms, _LAST_MS))
        if newest_ms and self._now_ms - newest_ms >= _CLOCK_SUSPECT_MS:
            return UpdateRejectedError(
                f"this gateway's clock shows {today}, {(self._now_ms - newest_ms) // _YEAR_MS} years after "
                f"the newest publication ({format_day(newest_ms)}). Set the clock. If it is "
                f"correct, {expired}"
            )
        return UpdateRejectedError(f"{expired}, and this gateway's clock shows {today}. {renew}")


@contextlib.contextmanager
def _converting_tuf_errors(subject: str) -> Iterator[None]:
    """Convert python-tuf's exceptions into `UpdateRejectedError` with a message for operators."""
    try:
        yield
    except exceptions.UnsignedMetadataError as error:
        raise UpdateRejectedError(
            f"{subject} has invalid or too few signatures ({error}). It was altered, or belongs to "
            "another fleet"
        ) from error
    except exceptions.LengthOrHashMismatchError as error:
        raise UpdateRejectedError(
            f"{subject} was altered: it is not the file that was signed ({error})"
        ) from error
    except exceptions.BadVersionNumberError as error:
        raise UpdateRejectedError(
            f"{subject} is outdated, or belongs to another publication ({error})"
        ) from error
    except (exceptions.RepositoryError, *_MALFORMED) as error:
        raise UpdateRejectedError(f"{subject} is corrupt, or is not valid TUF metadata ({error})") from error
