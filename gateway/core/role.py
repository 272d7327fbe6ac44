"""User roles for access control."""

from __future__ import annotations

from enum import IntEnum


class Role(IntEnum):
    """A user's role. Each role includes the permissions of the lower ones."""

    VIEWER = 1
    OPERATOR = 2
    ENGINEER = 3
    ADMINISTRATOR = 4

    @property
    def word(self) -> str:
        """The lower-case name used in files and the user interface."""
        return self.name.lower()

    @classmethod
    def of(cls, name: str) -> Role:
        """Return the role with this name. Raises `KeyError`."""
        return cls[name.upper()]
