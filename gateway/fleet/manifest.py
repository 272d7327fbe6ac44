"""The signed description of one version of a configuration, of maps, firmware, a driver or a release."""

from __future__ import annotations

import hashlib
from typing import Annotated, Final, Literal, TypeAlias, get_args

import msgspec

Kind: TypeAlias = Literal["release", "driver", "maps", "configuration", "firmware"]
KINDS: Final[tuple[Kind, ...]] = get_args(Kind)  # in the order in which a gateway installs them

# Names become parts of paths and URLs. The pattern uses `\Z` because `$` would allow a trailing newline.
NAME_PATTERN: Final = r"^[A-Za-z0-9][A-Za-z0-9._+~-]{0,63}\Z"
Name: TypeAlias = Annotated[str, msgspec.Meta(pattern=NAME_PATTERN)]
Sha256: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]
Count: TypeAlias = Annotated[int, msgspec.Meta(ge=0)]

MANIFEST_BYTES_MAX: Final = 4_000_000


class Piece(msgspec.Struct, frozen=True):
    """A repository file that is named by its own hash, so it can be verified regardless of its source."""

    sha256: Sha256
    size_bytes: Count

    @classmethod
    def from_bytes(cls, data: bytes) -> Piece:
        """Return the piece that describes `data`."""
        return cls(hashlib.sha256(data).hexdigest(), len(data))

    @property
    def path(self) -> str:
        """The piece's path within a repository."""
        return f"pieces/{self.sha256[:2]}/{self.sha256}"


class Content(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A tree of files, and the recipes that say how to assemble it from pieces."""

    tree: Sha256  # digest of the list of its files with their hashes
    files: Count
    size_bytes: Count  # total size of the unpacked files
    recipe: Piece  # the recipe for a gateway that has no earlier version
    deltas: dict[Sha256, Piece] = {}  # older tree -> the recipe for a gateway that has that tree


class Needs(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The requirements that a gateway must meet. An empty field means no requirement."""

    machine: str = ""  # as reported by `uname -m`: x86_64, aarch64
    python: str = ""  # minor version of the system's Python interpreter: 3.11
    release_min: str = ""  # the oldest gateway release on which this may be installed
    release_max: str = ""


class Manifest(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The description of one version: a TUF target of the repository, signed with the key for its kind."""

    kind: Kind
    name: Name
    version: Name
    # only these groups may install it; empty: any group to which it is published
    groups: tuple[Name, ...] = ()
    needs: Needs = Needs()
    content: Content | None = None  # set for all kinds except `configuration`
    configuration: Piece | None = None  # the default for gateways without an entry in `configurations`
    # by gateway: a configuration with its own values, or encrypted for it
    configurations: dict[Name, Piece] = {}
    recipients: dict[Name, str] = {}  # by gateway: the start of the public key for which it is encrypted
    # for a release: the oldest and newest version of each stored format
    formats: dict[str, tuple[int, int]] = {}
    notes: str = ""  # release notes for the approver

    @property
    def path(self) -> str:
        """The manifest's TUF target path."""
        needs = "-".join(filter(None, (self.needs.machine, self.needs.python))) or "any"
        return f"{self.kind}/{self.name}/{self.version}/{needs}.json"
