"""The signed description of one version of a configuration, of maps, firmware, a driver or a release."""

from __future__ import annotations

import hashlib
from typing import Annotated, Final, Literal, TypeAlias, get_args

import msgspec

Kind: TypeAlias = Literal["release", "driver", "maps", "configuration", "firmware"]
KINDS: Final[tuple[Kind, ...]] = get_args(Kind)  # in the order in which a gateway installs them

# Names become parts of paths and URLs. `\Z`, because `$` lets a line break through.
NAME_PATTERN: Final = r"^[A-Za-z0-9][A-Za-z0-9._+~-]{0,63}\Z"
Name: TypeAlias = Annotated[str, msgspec.Meta(pattern=NAME_PATTERN)]
Sha256: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]
Count: TypeAlias = Annotated[int, msgspec.Meta(ge=0)]

MANIFEST_BYTES_MAX: Final = 4_000_000


class Piece(msgspec.Struct, frozen=True):
    """A file of the repository that is named by its own hash: it can be checked whoever delivers it."""

    sha256: Sha256
    size_bytes: Count

    @classmethod
    def of(cls, data: bytes) -> Piece:
        """The piece that has these bytes."""
        return cls(hashlib.sha256(data).hexdigest(), len(data))

    @property
    def path(self) -> str:
        """Where it lies in a repository."""
        return f"pieces/{self.sha256[:2]}/{self.sha256}"


class Content(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A tree of files, and the recipes that say from which pieces it is put together."""

    tree: Sha256  # of the list of its files with their hashes
    files: Count
    size_bytes: Count  # of all files, unpacked
    recipe: Piece  # for a gateway that has nothing of it
    deltas: dict[Sha256, Piece] = {}  # by an older tree: the recipe for a gateway that has that one


class Needs(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a gateway must be or have. An empty field asks for nothing."""

    machine: str = ""  # as `uname -m` says: x86_64, aarch64
    python: str = ""  # series of the system's interpreter: 3.11
    release_min: str = ""  # the oldest release of the gateway that may run when this is installed
    release_max: str = ""


class Manifest(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A target of the repository, signed with the key of its kind."""

    kind: Kind
    name: Name
    version: Name
    groups: tuple[Name, ...] = ()  # only these may install it; empty: any group to which it is published
    needs: Needs = Needs()
    content: Content | None = None  # all kinds but `configuration`
    configuration: Piece | None = None  # for every gateway that has none in `configurations`
    configurations: dict[Name, Piece] = {}  # by gateway: with its own values, or encrypted for it
    recipients: dict[Name, str] = {}  # by gateway: the start of the public key that it is encrypted for
    formats: dict[str, tuple[int, int]] = {}  # of a release: oldest and newest version of each stored format
    notes: str = ""  # for the person who approves

    @property
    def path(self) -> str:
        """Its name as a target."""
        needs = "-".join(filter(None, (self.needs.machine, self.needs.python))) or "any"
        return f"{self.kind}/{self.name}/{self.version}/{needs}.json"
