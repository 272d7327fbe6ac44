"""Enrolment tokens as shown by commands and the API. Importing this loads nothing of the server."""

from __future__ import annotations

from typing import Annotated, Final, Literal, TypeAlias

import msgspec

LIFE_S_DEFAULT: Final = 86_400
# Limit (Fleet): Lifetime of an enrolment token.
# Beyond: The token is not created.
LIFE_S_MAX: Final = 366 * 86_400
# Limit (Fleet): Uses of one enrolment token.
# Beyond: The token is not created.
USES_MAX: Final = 10_000

Text: TypeAlias = Annotated[str, msgspec.Meta(max_length=200)]
TokenState: TypeAlias = Literal["valid", "used up", "expired", "revoked"]


class NewEnrolmentToken(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The parameters of a new token.

    `url` is the address at which gateways reach the server; the default is its own address or host name.
    `names` is the template for their names, with `{hostname}` or `{machine-id}`.
    """

    group: Text
    uses: Annotated[int, msgspec.Meta(ge=1, le=USES_MAX)] = 1
    valid_s: Annotated[int, msgspec.Meta(ge=1, le=LIFE_S_MAX)] = LIFE_S_DEFAULT
    url: Text = ""
    names: Text = ""
    note: Text = ""


class EnrolmentTokenView(msgspec.Struct, frozen=True, kw_only=True):
    """An enrolment token. `token` is present only in the response that creates it."""

    id: str
    state: TokenState
    group: str
    uses: int
    used: int
    url: str
    names: str
    note: str
    root_fingerprint: str
    created_ms: int
    created_by: str
    expires_ms: int
    last_rejection: str = ""  # the last rejected request since the server started
    token: str | msgspec.UnsetType = msgspec.UNSET
