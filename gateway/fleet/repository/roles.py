"""Who may sign what: a new repository, groups and their approvers, changed keys, and renewal."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from tuf.api.metadata import DelegatedRole, Delegations, Metadata, Root, Targets

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import KINDS
from gateway.fleet.repository.editor import DAY_MS, LOCK, MONTH_MS, Change, Editor, Outcome, locked
from gateway.fleet.repository.keys import Algorithm, KeyRing, PublicKey, make_key, read_public, refuse_inside
from gateway.fleet.repository.state import KEY_NAMES_FIELD, TOP_ROLES, RepositoryState, check_name
from gateway.fleet.rollout import PLAN_BYTES_MAX, GroupPlan, plan_path
from gateway.fleet.trust.client import expires_ms, signed_ms
from gateway.fleet.trust.layout import GROUP_PREFIX, ROOT, SNAPSHOT, TARGETS, TIMESTAMP, group_role

PUBLISHER: Final = "publisher"  # not a role: the keys with which a new group's plan is signed
KEY_USES: Final = (*TOP_ROLES, *KINDS, PUBLISHER)
PUBLICATION_MONTHS: Final = 6  # of timestamp and snapshot
ROLE_MONTHS: Final = 24  # of targets, kinds and groups
ROOT_MONTHS: Final = 60
GROUPS_MAX: Final = 1_000
_ROOT_KEYS: Final = ("root-1", "root-2", "root-3")
_TWO_PUBLISHERS: Final = (
    "a repository with approvers has one key for the publisher: two publishers could approve for each other"
)
_PUBLISHERS_FIELD: Final = "x-publishers"  # of targets: the ids of these keys


def check_new_folder(folder: Path, keys: Path) -> None:
    """Raises `FleetError` unless a repository can be made there."""
    refuse_inside(keys, folder)
    if folder.exists() and (not folder.is_dir() or any(one.name != LOCK for one in folder.iterdir())):
        raise FleetError(f"{folder} is not empty: a new repository needs a new folder")


def create_repository(
    folder: Path,
    key_folder: Path,
    *,
    now_ms: int,
    months: int = PUBLICATION_MONTHS,
    algorithm: Algorithm = "ed25519",
    passphrase: str = "",
) -> RepositoryState:
    """With a new key for each of `KEY_USES`, and three for the root, of which two must sign."""
    check_new_folder(folder, key_folder)
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise FleetError(f"{folder} cannot be made: {error.strerror}") from error
    with locked(folder):
        check_new_folder(folder, key_folder)  # another command may have been quicker
        public_keys = {
            use: [
                read_public(make_key(key_folder, name, algorithm=algorithm, passphrase=passphrase))
                for name in (_ROOT_KEYS if use == ROOT else (use,))
            ]
            for use in KEY_USES
        }
        keys = KeyRing([key_folder], lambda _: passphrase)
        change, editor = _first_roles(public_keys), Editor(RepositoryState(folder, {}, ""), keys, now_ms)
        lifetimes = dict.fromkeys(change.roles, max(ROLE_MONTHS, 2 * months))
        lifetimes |= {ROOT: max(ROOT_MONTHS, 2 * months), SNAPSHOT: months, TIMESTAMP: months}
        editor.lifetimes_ms.update({role: count * MONTH_MS for role, count in lifetimes.items()})
        editor.submit(change)
        state = RepositoryState.load(folder)
        keys.bind(
            (one.key.keyid for use in KEY_USES for one in public_keys[use]), repository=state.first_root
        )
    return state


def _first_roles(public_keys: Mapping[str, Sequence[PublicKey]]) -> Change:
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
    """The ids of the keys that propose plans."""
    return list(state.roles[TARGETS].signed.unrecognized_fields[_PUBLISHERS_FIELD])


def add_group(editor: Editor, change: Change, group: str) -> None:
    """With an empty plan that the publisher signs."""
    check_name("the name of a group", group)
    known = editor.state.after(change.roles).groups
    if same := [one for one in known if one.casefold() == group.casefold()]:
        raise FleetError(f"there is a group {same[0]} already, and sticks cannot tell it from {group}")
    if len(known) >= GROUPS_MAX:
        raise FleetError(f"found {len(known):,} groups, expected fewer than {GROUPS_MAX:,}")
    role, path = group_role(group), plan_path(group)
    delegated = DelegatedRole(role, publishers(editor.state), 1, terminating=True, paths=[path])
    editor.edit(change, TARGETS).delegations.roles[role] = delegated
    entry = editor.write_target(path, GroupPlan(group=group), PLAN_BYTES_MAX)
    change.roles[role] = Metadata(Targets(targets={path: entry}))
    editor.lifetimes_ms[role] = editor.lifetime_ms(TARGETS)


def set_group(editor: Editor, group: str, approvers: Sequence[PublicKey] | None = None) -> Outcome:
    """Make a group, or give it these approvers in place of those it has. None leaves them as they are."""
    change, role = Change(), group_role(group)
    if role not in editor.state.roles:
        add_group(editor, change, group)
    elif approvers is None:
        raise FleetError(f"there is a group {group} already. --approver and --no-approver change it")
    if approvers is not None:
        proposing = publishers(editor.state)
        for use in KEY_USES:
            for one in approvers:
                if one.key.keyid in _keyids(editor.state, use):
                    raise FleetError(
                        f"{one.name} is a key for {use}: an approver needs a key that nobody else has"
                    )
        if approvers and len(proposing) > 1:
            raise FleetError(_TWO_PUBLISHERS)
        targets = editor.edit(change, TARGETS)
        _set_keys(targets, role, [*_known(editor.state, TARGETS, proposing), *approvers])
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
    """Add and revoke keys of some of `KEY_USES`, in one change. `revoke`: their names."""
    state, change = editor.state, Change()
    for use in uses or [""]:
        if use not in KEY_USES:
            raise FleetError(
                f"found the role {use!r}, expected one of {', '.join(KEY_USES)}. "
                "`gateway fleet group` changes approvers"
            )
    known = {use: _known(state, _delegator_of(use), _keyids(state, use)) for use in uses}
    names = [one.name for keys in known.values() for one in keys]
    if unknown := [name for name in revoke if name not in names]:
        raise FleetError(f"found the key {unknown[0]!r}, expected one of {', '.join(names)}")
    approving = {keyid for group in state.groups for keyid in state.keys_of(group_role(group)).keyids}
    for one in add:
        if one.key.keyid in approving and one.key.keyid not in publishers(state):
            raise FleetError(f"{one.name} is the key of an approver, and must sign nothing else")
    for use, old in known.items():
        _replace_keys(editor, change, use, [*(one for one in old if one.name not in revoke), *add], threshold)
    return editor.submit(change)


def _replace_keys(
    editor: Editor, change: Change, use: str, new: Sequence[PublicKey], threshold: int | None
) -> None:
    """What they sign is signed anew."""
    needed = threshold or (1 if use == PUBLISHER else editor.state.keys_of(use).threshold)
    if needed > 1 and use in {SNAPSHOT, TIMESTAMP, PUBLISHER}:
        raise FleetError(f"one key signs for {use}: a threshold cannot be set")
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
        _set_keys(editor.edit(change, TARGETS), role, [*new, *_known(editor.state, TARGETS, others)])
        editor.edit(change, role)


def due_roles(state: RepositoryState, now_ms: int) -> list[str]:
    """Those that expire before a publication of today would."""
    timestamp = state.roles[TIMESTAMP].signed
    until_ms = now_ms + expires_ms(timestamp) - signed_ms(timestamp) - DAY_MS
    others = (role for role in state.roles if role not in {SNAPSHOT, TIMESTAMP})
    return [role for role in others if expires_ms(state.roles[role].signed) < until_ms]


def renew(editor: Editor, roles: Sequence[str] = (), *, months: int | None = None) -> Outcome:
    """A new timestamp and snapshot, and new signatures for these roles, or else for all that are due.

    `months`: how long signatures of these roles last from now on; without roles, those of publications.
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


def _known(state: RepositoryState, delegator: str, keyids: Sequence[str]) -> list[PublicKey]:
    signed = state.roles[delegator].signed
    return [PublicKey(state.key_name(keyid), signed.get_key(keyid)) for keyid in keyids]


def _set_keys(delegator: Root | Targets, use: str, keys: Sequence[PublicKey]) -> None:
    """Give a role, or the publisher, exactly these keys. Keys that nothing uses any more go."""
    keyids = [one.key.keyid for one in keys]
    if len(set(keyids)) < len(keys) or len({one.name for one in keys}) < len(keys):
        whose = use.replace(GROUP_PREFIX, "the group ", 1)
        raise FleetError(
            f"found the keys {', '.join(one.name for one in keys)} for {whose}, "
            "expected no key and no name twice"
        )
    fields = delegator.unrecognized_fields
    if use == PUBLISHER:
        fields[_PUBLISHERS_FIELD] = keyids
    else:
        delegator.get_delegated_role(use).keyids = keyids
    holder = delegator if isinstance(delegator, Root) else delegator.delegations
    if holder is None or holder.roles is None:
        raise FleetError("the role targets delegates to no other: `gateway fleet init` did not make it")
    used = {keyid for role in holder.roles.values() for keyid in role.keyids} | set(
        fields.get(_PUBLISHERS_FIELD, ())
    )
    names = fields.get(KEY_NAMES_FIELD, {}) | {one.key.keyid: one.name for one in keys}
    known = holder.keys | {one.key.keyid: one.key for one in keys}
    holder.keys = {keyid: key for keyid, key in known.items() if keyid in used}
    fields[KEY_NAMES_FIELD] = {keyid: name for keyid, name in names.items() if keyid in used}
