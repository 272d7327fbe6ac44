"""Describes a change for the person who will sign it, based on the exact bytes to be signed."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec
from tuf.api.metadata import Root, Targets

from gateway.core.formatting import size
from gateway.fleet.content.pieces import read_piece
from gateway.fleet.content.recipe import read_recipe, read_tree
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Manifest
from gateway.fleet.repository.editor import Change, missing_signatures
from gateway.fleet.repository.inputs import write_folder
from gateway.fleet.repository.keys import key_fingerprint
from gateway.fleet.repository.member_keys import accepted_keys
from gateway.fleet.repository.policy_text import describe_policy
from gateway.fleet.repository.roles import PUBLISHER, publishers
from gateway.fleet.repository.state import TOP_ROLES, RepositoryState
from gateway.fleet.repository.versions import unpack_content
from gateway.fleet.rollout import GroupPlan, Rollout, plan_path
from gateway.fleet.trust.client import expires_ms, signed_ms
from gateway.fleet.trust.configurations import is_encrypted, open_configuration
from gateway.fleet.trust.layout import GROUP_PREFIX, TARGETS, format_day
from gateway.fleet.trust.offers import platform

FILES_SHOWN: Final = 20


def describe_change(state: RepositoryState, change: Change) -> Iterator[str]:
    """Yield a line for every difference that a change makes.

    Raises `FleetError` if it cannot be shown in full.
    """
    after = state.after(change.roles)
    for role, metadata in change.roles.items():
        dates = (
            f"dated {format_day(signed_ms(metadata.signed))}, valid "
            f"until {format_day(expires_ms(metadata.signed))}"
        )
        yield _one_line(f"{role}, version {metadata.signed.version} {dates}:")
        # Use counters, so that a key that is listed twice is visible.
        old, new = Counter(_facts(state, role) if role in state.roles else ()), Counter(_facts(after, role))
        lines = [
            f"{sign} {fact}"
            for sign, facts in (("-", old - new), ("+", new - old))
            for fact in facts.elements()
        ]
        if role.startswith(GROUP_PREFIX):
            lines += _plan_changes(state, after, role.removeprefix(GROUP_PREFIX))
        unchanged = "only its signatures are renewed" if role in state.roles else "new and empty"
        yield from (f"  {_one_line(line)}" for line in lines or [unchanged])
        signed = (keyid for result in after.signatures(role, before=state) for keyid in result.signed)
        yield _one_line(
            "  signed by: "
            f"{', '.join(_name(state, after, key_id) for key_id in dict.fromkeys(signed)) or 'none yet'}"
        )


def describe_pending(state: RepositoryState, change: Change) -> str:
    """Return one line that says whose signatures a pending change still needs."""
    after = state.after(change.roles)
    waits = []
    for role, (count, keyids) in missing_signatures(state, change).items():
        names = [_name(state, after, key_id) for key_id in keyids]
        signers = " or ".join(names) if count == 1 else f"{count} of {', '.join(names)}"
        waits.append(f"{role} must be signed by {signers}")
    return _one_line(
        "; ".join(waits) or f"{', '.join(change.roles)} is fully signed and awaits `gateway fleet publish`"
    )


def describe_key(state: RepositoryState, role: str, keyid: str) -> str:
    """Return a key's name, which is freely chosen and so proves nothing, and its fingerprint."""
    try:
        return f"{state.key_name(keyid)} ({key_fingerprint(state.delegator(role).get_key(keyid))})"
    except ValueError:
        raise FleetError(f"{role} refers to the key {keyid[:64]!r}, which does not exist") from None


def describe_manifest(manifest: Manifest) -> str:
    """Return one line that describes a manifest's contents and who may install it."""
    facts = []
    if manifest.content is not None:
        files = manifest.content.files
        facts.append(f"{files:,} {'file' if files == 1 else 'files'}, {size(manifest.content.size_bytes)}")
    if manifest.configurations:
        facts.append(
            f"for {len(manifest.configurations):,} named "
            f"{'gateway' if len(manifest.configurations) == 1 else 'gateways'}"
        )
    if manifest.configuration is not None:
        facts.append("the same for every gateway")
    needs = manifest.needs
    facts += [f"for {platform(needs)}"] if needs.machine or needs.python else []
    facts += [f"needs release {needs.release_min} or newer"] if needs.release_min else []
    facts += [f"needs release {needs.release_max} or older"] if needs.release_max else []
    facts += [f"only for {', '.join(manifest.groups)}"] if manifest.groups else []
    facts += [f"notes: {manifest.notes}"] if manifest.notes else []
    return _one_line("; ".join(facts))


def unpack_change(state: RepositoryState, change: Change, folder: Path) -> Iterator[Path]:
    """Unpack what the change's new roll-outs would install, except encrypted configurations.

    Yield each folder.
    """
    after = state.after(change.roles)
    for group in (role.removeprefix(GROUP_PREFIX) for role in change.roles if role.startswith(GROUP_PREFIX)):
        old = state.plan(group) if group in state.groups else GroupPlan(group=group)
        for rollout in _unapproved_rollouts(old, after.plan(group)):
            for manifest in _manifests(after, rollout):
                destination = folder / group / manifest.path.removesuffix(".json")
                if destination.exists():
                    raise FleetError(f"{destination} already exists: specify an empty directory")
                if manifest.content is not None:
                    yield unpack_content(after, manifest.content, destination)
                for gateway, piece in {"": manifest.configuration, **manifest.configurations}.items():
                    if piece is not None and not is_encrypted(data := read_piece(after.source, piece)):
                        yield write_folder(open_configuration(data, b"", gateway), destination / gateway)


def _facts(state: RepositoryState, role: str) -> Iterator[str]:
    """Yield a line for everything that a role specifies, except a group's plan."""
    signed: Root | Targets = state.roles[role].signed
    if isinstance(signed, Root):
        yield f"consistent snapshots: {signed.consistent_snapshot}"
        for name in TOP_ROLES:
            yield from _key_facts(state, name)
        return
    for path, entry in signed.targets.items():
        if not role.startswith(GROUP_PREFIX) or path != plan_path(role.removeprefix(GROUP_PREFIX)):
            yield f"{path} with the hash {entry.hashes.get('sha256')}"
    if role == "configuration":
        yield from (f"{name} has the encryption key {key}…" for name, key in accepted_keys(state).items())
    if signed.delegations is None:
        return
    roles = list((signed.delegations.roles or {}).values())
    if (
        role != TARGETS
        or not roles
        or any(not delegation.terminating or not delegation.paths for delegation in roles)
    ):
        raise FleetError(f"{role} delegates in a way that `gateway fleet` never does: reject this change")
    yield from (
        f"new groups get the key {describe_key(state, PUBLISHER, keyid)}" for keyid in publishers(state)
    )
    for delegated in roles:
        yield f"{delegated.name} signs {', '.join(delegated.paths or ())}"
        yield from _key_facts(state, delegated.name)


def _key_facts(state: RepositoryState, role: str) -> Iterator[str]:
    keys = state.keys_of(role)
    yield f"{role} needs {keys.threshold} {'signature' if keys.threshold == 1 else 'signatures'}"
    yield from (f"{role} has the key {describe_key(state, role, keyid)}" for keyid in keys.keyids)


def _plan_changes(state: RepositoryState, after: RepositoryState, group: str) -> Iterator[str]:
    old = state.plan(group) if group in state.groups else GroupPlan(group=group)
    new = after.plan(group)
    entry = after.roles[GROUP_PREFIX + group].signed.targets[plan_path(group)]
    if (
        new.group != group
        or hashlib.sha256(msgspec.json.encode(new, order="deterministic")).hexdigest()
        != entry.hashes["sha256"]
    ):
        raise FleetError(
            f"the plan of {group} contains data that this release cannot show: approve it with the release "
            "that created it"
        )
    yield from (
        f"- roll-out {previous.number}: {previous.title}"
        for previous in old.rollouts
        if previous not in new.rollouts
    )
    for rollout in _unapproved_rollouts(old, new):
        role = "" if rollout in new.rollouts else " (for gateways that join while a newer one is stopped)"
        yield (
            f"+ roll-out {rollout.number}{role}: {rollout.title}, "
            f"by {rollout.published_by or 'an unknown user'} on {format_day(rollout.published_ms)}"
        )
        yield from (f"    {line}" for line in describe_policy(rollout.policy))
        before = next(
            (
                previous
                for previous in old.rollouts
                if (previous.kind, previous.name) == (rollout.kind, rollout.name)
            ),
            None,
        )
        before = next((earlier for earlier in old.fallbacks if earlier.continues(rollout)), before)
        older = (
            {
                old_manifest.needs.machine: old_manifest
                for old_manifest in state.manifests(before.kind, before.name, before.version)
            }
            if before
            else {}
        )
        for manifest in _manifests(after, rollout):
            yield f"    {describe_manifest(manifest)}"
            yield from (
                f"      {line}" for line in _file_changes(after, manifest, older.get(manifest.needs.machine))
            )
    for sign, moves, others in (("-", old.moves, new.moves), ("+", new.moves, old.moves)):
        yield from (
            f"{sign} {gateway} moves to the group {to}"
            for gateway, to in moves.items()
            if others.get(gateway) != to
        )


def _unapproved_rollouts(old: GroupPlan, new: GroupPlan) -> list[Rollout]:
    """Return the roll-outs that gateways could newly install.

    A previously published fallback needs no review.
    """
    published = {*old.rollouts, *old.fallbacks}
    return [
        *(rollout for rollout in new.rollouts if rollout not in old.rollouts),
        *(rollout for rollout in new.fallbacks if rollout not in published),
    ]


def _manifests(state: RepositoryState, rollout: Rollout) -> Iterator[Manifest]:
    signed = {entry.path: entry for entry in state.entries(rollout.kind, rollout.name, rollout.version)}
    for reference in rollout.manifests:
        if reference.path not in signed or signed[reference.path].hashes["sha256"] != reference.sha256:
            raise FleetError(
                f"{rollout.title} refers to a manifest that is not signed by the key for {rollout.kind}: "
                "reject this change"
            )
        yield state.read(signed[reference.path], Manifest)


def _file_changes(state: RepositoryState, manifest: Manifest, older: Manifest | None) -> list[str]:
    old, new = {} if older is None else _parts(state, older), _parts(state, manifest)
    lines = [f"{'changed' if name in old else 'new'}: {name}" for name in new if old.get(name) != new[name]]
    lines += [f"removed: {name}" for name in old if name not in new]
    return lines[:FILES_SHOWN] + (
        [f"and {len(lines) - FILES_SHOWN:,} more"] if len(lines) > FILES_SHOWN else []
    )


def _parts(state: RepositoryState, manifest: Manifest) -> dict[str, object]:
    """Return a manifest's files, or its per-gateway configurations, by name."""
    if manifest.content is not None:
        tree = read_tree(state.source, manifest.content, read_recipe(state.source, manifest.content.recipe))
        return {entry.path: entry for entry in tree.entries}
    parts: dict[str, object] = {
        f"the configuration of {name}": piece for name, piece in manifest.configurations.items()
    }
    if manifest.configuration is not None:
        parts |= open_configuration(read_piece(state.source, manifest.configuration), b"", "")
    return parts


def _name(state: RepositoryState, after: RepositoryState, keyid: str) -> str:
    """Return a key's published name if it has one, so that a change cannot rename its own signers."""
    name = state.key_name(keyid)
    return after.key_name(keyid) if keyid.startswith(name) else name


def _one_line(text: str) -> str:
    """Replace unprintable characters with spaces, so that text from the proposer cannot fake
    lines of output.
    """
    return "".join(character if character.isprintable() else " " for character in text)
