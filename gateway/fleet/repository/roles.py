"""Manages who may sign what: creating a repository, groups and their approvers, key changes and renewal."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from tuf.api.metadata import DelegatedRole, Delegations, Metadata, Root, Targets

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import KINDS
from gateway.fleet.repository.editor import DAY_MS, LOCK, MONTH_MS, Change, Editor, Outcome, locked
from gateway.fleet.repository.keys import (
    Algorithm,
    KeyRing,
    PublicKey,
    check_keys_outside,
    make_key,
    read_public,
)
from gateway.fleet.repository.state import KEY_NAMES_FIELD, TOP_ROLES, RepositoryState, check_name
from gateway.fleet.rollout import PLAN_BYTES_MAX, GroupPlan, plan_path
from gateway.fleet.trust.client import expires_ms, signed_ms
from gateway.fleet.trust.layout import GROUP_PREFIX, ROOT, SNAPSHOT, TARGETS, TIMESTAMP, group_role

PUBLISHER: Final = "publisher"  # not a TUF role: the keys that sign a new group's plan
KEY_USES: Final = (*TOP_ROLES, *KINDS, PUBLISHER)
PUBLICATION_MONTHS: Final = 6  # lifetime of timestamp and snapshot
ROLE_MONTHS: Final = 24  # lifetime of the targets, kind and group roles
ROOT_MONTHS: Final = 60
GROUPS_MAX: Final = 1_000
_ROOT_KEYS: Final = ("root-1", "root-2", "root-3")
_TWO_PUBLISHERS: Final = (
    "a repository with approvers can have only one publisher key: two publishers could approve each "
    "other's changes"
)
_PUBLISHERS_FIELD: Final = "x-publishers"  # field of the targets role: the ids of the publisher keys


def check_new_folder(folder: Path, keys: Path) -> None:
    """Raise `FleetError` unless a repository can be created in `folder` with its keys in `keys`."""
    check_keys_outside(keys, folder)
    if folder.exists() and (not folder.is_dir() or any(path.name != LOCK for path in folder.iterdir())):
        raise FleetError(f"{folder} is not empty: a new repository needs a new directory")


def create_repository(
    folder: Path,
    key_folder: Path,
    *,
    now_ms: int,
    months: int = PUBLICATION_MONTHS,
    algorithm: Algorithm = "ed25519",
    passphrase: str = "",
) -> RepositoryState:
    """Create a repository with a new key for each of `KEY_USES`.

    The root gets three keys, two of which must sign.
    """
    check_new_folder(folder, key_folder)
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise FleetError(f"cannot create {folder}: {error.strerror}") from error
    with locked(folder):
        # check again under the lock: another command may have been faster
        check_new_folder(folder, key_folder)
        public_keys = {
            use: [
                read_public(make_key(key_folder, name, algorithm=algorithm, passphrase=passphrase))
                for name in (_ROOT_KEYS if use == ROOT else (use,))
            ]
            for use in KEY_USES
        }
        keys = KeyRing([key_folder], lambda _: passphrase)
        change, editor = _initial_roles(public_keys), Editor(RepositoryState(folder, {}, ""), keys, now_ms)
        lifetimes = dict.fromkeys(change.roles, max(ROLE_MONTHS, 2 * months))
        lifetimes |= {ROOT: max(ROOT_MONTHS, 2 * months), SNAPSHOT: months, TIMESTAMP: months}
        editor.lifetimes_ms.update({role: count * MONTH_MS for role, count in lifetimes.items()})
        editor.submit(change)
        state = RepositoryState.load(folder)
        keys.bind(
            (public_key.key.keyid for use in KEY_USES for public_key in public_keys[use]),
            repository=state.first_root,
        )
    return state


def _initial_roles(public_keys: Mapping[str, Sequence[PublicKey]]) -> Change:
    root = Root(consistent_snapshot=True)
    kinds = [DelegatedRole(kind, [], 1, terminating=True, paths=[f"{kind}/*/*/*"]) for kind in KINDS]
    targets = Targets(delegations=Delegations({}, {role.name: role for role in kinds}))
    for use in KEY_USES:
        _set_keys(root if use in TOP_ROLES else targets, use, public_keys[use])
    root.roles[ROOT].threshold = 2
    return Change(
        {ROOT: Metadata(root), TARGETS: Metadata(targets), **{kind: Metadata(Targets()) for kind in KINDS}}
    )


def publishers(state: RepositoryState) -> list[str]:
    """Return the ids of the publisher keys, which propose plans."""
    return list(state.roles[TARGETS].signed.unrecognized_fields[_PUBLISHERS_FIELD])


def add_group(editor: Editor, change: Change, group: str) -> None:
    """Add a group to `change`, with an empty plan that the publisher signs."""
    check_name("a group name", group)
    groups = editor.state.after(change.roles).groups
    if same := [name for name in groups if name.casefold() == group.casefold()]:
        raise FleetError(
            f"the group {same[0]} already exists, and a stick's file system cannot distinguish it "
            f"from {group}"
        )
    if len(groups) >= GROUPS_MAX:
        raise FleetError(f"found {len(groups):,} groups, expected fewer than {GROUPS_MAX:,}")
    role, path = group_role(group), plan_path(group)
    delegated = DelegatedRole(role, publishers(editor.state), 1, terminating=True, paths=[path])
    editor.edit(change, TARGETS).delegations.roles[role] = delegated
    entry = editor.write_target(path, GroupPlan(group=group), PLAN_BYTES_MAX)
    change.roles[role] = Metadata(Targets(targets={path: entry}))
    editor.lifetimes_ms[role] = editor.lifetime_ms(TARGETS)


def set_group(editor: Editor, group: str, approvers: Sequence[PublicKey] | None = None) -> Outcome:
    """Create a group, or replace its approvers. If `approvers` is None, none are set or changed."""
    change, role = Change(), group_role(group)
    if role not in editor.state.roles:
        add_group(editor, change, group)
    elif approvers is None:
        raise FleetError(f"the group {group} already exists. Change it with --approver or --no-approver")
    if approvers is not None:
        proposing = publishers(editor.state)
        for use in KEY_USES:
            for approver in approvers:
                if approver.key.keyid in _keyids(editor.state, use):
                    raise FleetError(f"{approver.name} is a key for {use}: an approver needs a separate key")
        if approvers and len(proposing) > 1:
            raise FleetError(_TWO_PUBLISHERS)
        targets = editor.edit(change, TARGETS)
        _set_keys(targets, role, [*_public_keys(editor.state, TARGETS, proposing), *approvers])
        targets.get_delegated_role(role).threshold = 2 if approvers else 1
        editor.edit(change, role)
    return editor.submit(change)


def change_keys(
    editor: Editor,
    uses: Sequence[str],
    *,
    add: Sequence[PublicKey],
    revoke: Sequence[str],
    threshold: int | None = None,
) -> Outcome:
    """Add and revoke keys for some of `KEY_USES` in one change. `revoke` lists key names."""
    state, change = editor.state, Change()
    for use in uses or [""]:
        if use not in KEY_USES:
            raise FleetError(
                f"found the role {use!r}, expected one of {', '.join(KEY_USES)}. "
                "`gateway fleet group` changes approvers"
            )
    current_keys = {use: _public_keys(state, _delegator_of(use), _keyids(state, use)) for use in uses}
    names = [public_key.name for keys in current_keys.values() for public_key in keys]
    if unknown := [name for name in revoke if name not in names]:
        raise FleetError(f"found the key {unknown[0]!r}, expected one of {', '.join(names)}")
    approving = {keyid for group in state.groups for keyid in state.keys_of(group_role(group)).keyids}
    for public_key in add:
        if public_key.key.keyid in approving and public_key.key.keyid not in publishers(state):
            raise FleetError(f"{public_key.name} is an approver's key, and must not sign anything else")
    for use, old in current_keys.items():
        _replace_keys(
            editor,
            change,
            use,
            [*(public_key for public_key in old if public_key.name not in revoke), *add],
            threshold,
        )
    return editor.submit(change)


def _replace_keys(
    editor: Editor, change: Change, use: str, new: Sequence[PublicKey], threshold: int | None
) -> None:
    """Replace the keys of a role, and mark the metadata that they sign for re-signing."""
    needed = threshold or (1 if use == PUBLISHER else editor.state.keys_of(use).threshold)
    if needed > 1 and use in {SNAPSHOT, TIMESTAMP, PUBLISHER}:
        raise FleetError(f"{use} is signed by a single key: a threshold cannot be set")
    if len(new) < needed:
        raise FleetError(f"{use} needs {needed} of its keys and would have {len(new)}: add one with --add")
    signed = editor.edit(change, _delegator_of(use))
    if use == PUBLISHER:
        _replace_publishers(editor, change, new)
    else:
        signed.get_delegated_role(use).threshold = needed
        if use not in {ROOT, SNAPSHOT, TIMESTAMP}:
            editor.edit(change, use)
    _set_keys(signed, use, new)


def _delegator_of(use: str) -> str:
    return ROOT if use in TOP_ROLES else TARGETS


def _replace_publishers(editor: Editor, change: Change, new: Sequence[PublicKey]) -> None:
    old = publishers(editor.state)
    for role in map(group_role, editor.state.groups):
        others = [keyid for keyid in editor.state.keys_of(role).keyids if keyid not in old]
        if others and len(new) > 1:
            raise FleetError(_TWO_PUBLISHERS)
        _set_keys(editor.edit(change, TARGETS), role, [*new, *_public_keys(editor.state, TARGETS, others)])
        editor.edit(change, role)


def due_roles(state: RepositoryState, now_ms: int) -> list[str]:
    """Return the roles that would expire before a publication made today."""
    timestamp = state.roles[TIMESTAMP].signed
    until_ms = now_ms + expires_ms(timestamp) - signed_ms(timestamp) - DAY_MS
    others = (role for role in state.roles if role not in {SNAPSHOT, TIMESTAMP})
    return [role for role in others if expires_ms(state.roles[role].signed) < until_ms]


def renew(editor: Editor, roles: Sequence[str] = (), *, months: int | None = None) -> Outcome:
    """Renew the timestamp and snapshot, and re-sign `roles`, or else all roles that are due.

    `months` sets the new signature lifetime of `roles` or, without roles, of publications.
    """
    editor.require_keys(SNAPSHOT, TIMESTAMP)
    for role in roles:
        if role not in editor.state.roles:
            raise FleetError(f"found the role {role!r}, expected one of {', '.join(editor.state.roles)}")
    if months is not None:
        editor.lifetimes_ms.update(dict.fromkeys(roles or (SNAPSHOT, TIMESTAMP), months * MONTH_MS))
    waiting = {role for change in editor.waiting for role in change.roles}
    due = [role for role in due_roles(editor.state, editor.now_ms) if role not in waiting]
    changes = []
    for role in dict.fromkeys(roles or due):
        if role not in {SNAPSHOT, TIMESTAMP}:
            changes.append(change := Change())
            editor.edit(change, role)
    return editor.submit(*changes)


def _keyids(state: RepositoryState, use: str) -> list[str]:
    return publishers(state) if use == PUBLISHER else state.keys_of(use).keyids


def _public_keys(state: RepositoryState, delegator: str, keyids: Sequence[str]) -> list[PublicKey]:
    signed = state.roles[delegator].signed
    return [PublicKey(state.key_name(keyid), signed.get_key(keyid)) for keyid in keyids]


def _set_keys(delegator: Root | Targets, use: str, keys: Sequence[PublicKey]) -> None:
    """Give a role, or the publisher, exactly these keys, and remove keys that are no longer used."""
    keyids = [public_key.key.keyid for public_key in keys]
    if len(set(keyids)) < len(keys) or len({public_key.name for public_key in keys}) < len(keys):
        owner = use.replace(GROUP_PREFIX, "the group ", 1)
        raise FleetError(
            f"found the keys {', '.join(public_key.name for public_key in keys)} for {owner}, expected no "
            "duplicate keys or names"
        )
    fields = delegator.unrecognized_fields
    if use == PUBLISHER:
        fields[_PUBLISHERS_FIELD] = keyids
    else:
        delegator.get_delegated_role(use).keyids = keyids
    holder = delegator if isinstance(delegator, Root) else delegator.delegations
    if holder is None or holder.roles is None:
        raise FleetError("the targets role has no delegations: it was not created by `gateway fleet init`")
    used = {keyid for role in holder.roles.values() for keyid in role.keyids} | set(
        fields.get(_PUBLISHERS_FIELD, ())
    )
    names = fields.get(KEY_NAMES_FIELD, {}) | {public_key.key.keyid: public_key.name for public_key in keys}
    all_keys = holder.keys | {public_key.key.keyid: public_key.key for public_key in keys}
    holder.keys = {keyid: key for keyid, key in all_keys.items() if keyid in used}
    fields[KEY_NAMES_FIELD] = {keyid: name for keyid, name in names.items() if keyid in used}
