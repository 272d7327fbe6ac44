"""The encryption keys that the repository has accepted for its gateways.

The member list comes from the fleet server, which is not trusted with secrets. So each gateway's first key is
recorded in the signed role `configuration`, and a different key must be accepted explicitly.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from gateway.config.parsing.scalars import did_you_mean
from gateway.fleet.errors import FleetError
from gateway.fleet.repository.editor import Change, Editor
from gateway.fleet.repository.inputs import raise_on_errors
from gateway.fleet.repository.state import RepositoryState

_ROLE: Final = "configuration"
_FIELD: Final = "x-member-keys"
_DIGITS: Final = 32  # 128 bits of each key


def accepted_keys(state: RepositoryState) -> dict[str, str]:
    """Return the hex prefix of each gateway's accepted public key."""
    return dict(state.roles[_ROLE].signed.unrecognized_fields.get(_FIELD, {}))


def check_keys(state: RepositoryState, keys: Mapping[str, str], accepted_now: Collection[str]) -> list[str]:
    """Return a line for each changed key in `accepted_now`. Raise `ConfigError` for any other changed key."""
    for gateway in accepted_now:
        if gateway not in keys:
            raise FleetError(
                f"--accept-key: found {gateway!r:.80}, expected a gateway for which the configuration is "
                f"encrypted{did_you_mean(gateway, keys)}"
            )
    recorded = accepted_keys(state)
    changed = {
        name: _key_prefix(key)
        for name, key in keys.items()
        if recorded.get(name, _key_prefix(key)) != _key_prefix(key)
    }
    raise_on_errors(
        [
            f"{name}: found the encryption key {key}…, expected {recorded[name]}… as before. The "
            "holder of the "
            f"new key could read its secrets. If the gateway was replaced, add --accept-key {name}"
            for name, key in changed.items()
            if name not in accepted_now
        ]
    )
    return [f"{name} has the new encryption key {key}…" for name, key in changed.items()]


def record_keys(editor: Editor, change: Change, keys: Mapping[str, str]) -> None:
    """Add keys that have passed `check_keys` to `change`."""
    if keys:
        fields = editor.edit(change, _ROLE).unrecognized_fields
        fields[_FIELD] = accepted_keys(editor.state) | {name: _key_prefix(key) for name, key in keys.items()}


def _key_prefix(key: str) -> str:
    return "".join(key.lower().split())[:_DIGITS]
