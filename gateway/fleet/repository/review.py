"""Shows a change to the person who is to sign it, from the bytes that will be signed."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec
from tuf.api.metadata import Root, Targets

from gateway.core.figures import size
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
from gateway.fleet.trust.layout import GROUP_PREFIX, TARGETS, day
from gateway.fleet.trust.offers import platform

FILES_SHOWN: Final = 20


def describe_change(state: RepositoryState, change: Change) -> Iterator[str]:
    """Everything that is different afterwards. Raises `FleetError` for what cannot be shown in full."""
    after = state.after(change.roles)
    for role, metadata in change.roles.items():
        dates = f"of {day(signed_ms(metadata.signed))}, valid until {day(expires_ms(metadata.signed))}"
        yield _one_line(f"{role}, version {metadata.signed.version} {dates}:")
        # Counted, so that a key that is listed a second time shows.
        old, new = Counter(_facts(state, role) if role in state.roles else ()), Counter(_facts(after, role))
        lines = [
            f"{sign} {fact}"
            for sign, facts in (("-", old - new), ("+", new - old))
            for fact in facts.elements()
        ]
        if role.startswith(GROUP_PREFIX):
            lines += _plan_changes(state, after, role.removeprefix(GROUP_PREFIX))
        unchanged = "only its signatures are renewed" if role in state.roles else "new, and empty"
        yield from (f"  {_one_line(line)}" for line in lines or [unchanged])
        signed = (keyid for result in after.signatures(role, before=state) for keyid in result.signed)
        yield _one_line(
            "  signed by: "
            f"{', '.join(_name(state, after, one) for one in dict.fromkeys(signed)) or 'nobody yet'}"
        )


def describe_waiting(state: RepositoryState, change: Change) -> str:
    """For whom it waits, in one line."""
    after = state.after(change.roles)
    waits = []
    for role, (count, keyids) in missing_signatures(state, change).items():
        names = [_name(state, after, one) for one in keyids]
        whose = " or ".join(names) if count == 1 else f"{count} of {', '.join(names)}"
        waits.append(f"{role} waits for {whose}")
    return _one_line(
        "; ".join(waits)
        or f"{', '.join(change.roles)} has its signatures, and waits for `gateway fleet publish`"
    )


def describe_key(state: RepositoryState, role: str, keyid: str) -> str:
    """Its name, which anybody can choose, and its fingerprint."""
    try:
        return f"{state.key_name(keyid)} ({key_fingerprint(state.delegator(role).get_key(keyid))})"
    except ValueError:
        raise FleetError(f"{role} names the key {keyid[:64]!r}, which is not there") from None


def describe_manifest(manifest: Manifest) -> str:
    """What it holds and for whom, in one line."""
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
    """Write what its new roll-outs would install, but for encrypted configurations. Yields each folder."""
    after = state.after(change.roles)
    for group in (role.removeprefix(GROUP_PREFIX) for role in change.roles if role.startswith(GROUP_PREFIX)):
        old = state.plan(group) if group in state.groups else GroupPlan(group=group)
        for rollout in _unapproved(old, after.plan(group)):
            for manifest in _manifests(after, rollout):
                destination = folder / group / manifest.path.removesuffix(".json")
                if destination.exists():
                    raise FleetError(f"{destination} is there already: name an empty folder")
                if manifest.content is not None:
                    yield unpack_content(after, manifest.content, destination)
                for gateway, piece in {"": manifest.configuration, **manifest.configurations}.items():
                    if piece is not None and not is_encrypted(data := read_piece(after.source, piece)):
                        yield write_folder(open_configuration(data, b"", gateway), destination / gateway)


def _facts(state: RepositoryState, role: str) -> Iterator[str]:
    """All that a role says, but for a group's plan."""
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
    if role != TARGETS or not roles or any(not one.terminating or not one.paths for one in roles):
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
            f"the plan of {group} holds more than this release can show: "
            "approve it with the release that made it"
        )
    yield from (f"- roll-out {one.number}: {one.title}" for one in old.rollouts if one not in new.rollouts)
    for rollout in _unapproved(old, new):
        role = "" if rollout in new.rollouts else " (for gateways that join while a newer one is stopped)"
        yield (
            f"+ roll-out {rollout.number}{role}: {rollout.title}, "
            f"by {rollout.published_by or 'nobody known'} on {day(rollout.published_ms)}"
        )
        yield from (f"    {line}" for line in describe_policy(rollout.policy))
        before = next(
            (one for one in old.rollouts if (one.kind, one.name) == (rollout.kind, rollout.name)), None
        )
        before = next((earlier for earlier in old.fallbacks if earlier.continues(rollout)), before)
        older = (
            {one.needs.machine: one for one in state.manifests(before.kind, before.name, before.version)}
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
            f"{sign} {one} moves to the group {to}" for one, to in moves.items() if others.get(one) != to
        )


def _unapproved(old: GroupPlan, new: GroupPlan) -> list[Rollout]:
    """Return what gateways could newly install. A fallback that was published before needs no review."""
    known = {*old.rollouts, *old.fallbacks}
    return [
        *(rollout for rollout in new.rollouts if rollout not in old.rollouts),
        *(rollout for rollout in new.fallbacks if rollout not in known),
    ]


def _manifests(state: RepositoryState, rollout: Rollout) -> Iterator[Manifest]:
    signed = {entry.path: entry for entry in state.entries(rollout.kind, rollout.name, rollout.version)}
    for reference in rollout.manifests:
        if reference.path not in signed or signed[reference.path].hashes["sha256"] != reference.sha256:
            raise FleetError(
                f"{rollout.title} names a manifest that the key for {rollout.kind} has not signed: reject it"
            )
        yield state.read(signed[reference.path], Manifest)


def _file_changes(state: RepositoryState, manifest: Manifest, older: Manifest | None) -> list[str]:
    old, new = {} if older is None else _parts(state, older), _parts(state, manifest)
    lines = [f"{'changed' if name in old else 'new'}: {name}" for name in new if old.get(name) != new[name]]
    lines += [f"gone: {name}" for name in old if name not in new]
    return lines[:FILES_SHOWN] + (
        [f"and {len(lines) - FILES_SHOWN:,} more"] if len(lines) > FILES_SHOWN else []
    )


def _parts(state: RepositoryState, manifest: Manifest) -> dict[str, object]:
    """Its files, or the configurations of its gateways."""
    if manifest.content is not None:
        tree = read_tree(state.source, manifest.content, read_recipe(state.source, manifest.content.recipe))
        return {entry.path: entry for entry in tree.entries}
    parts: dict[str, object] = {
        f"the configuration of {name}": one for name, one in manifest.configurations.items()
    }
    if manifest.configuration is not None:
        parts |= open_configuration(read_piece(state.source, manifest.configuration), b"", "")
    return parts


def _name(state: RepositoryState, after: RepositoryState, keyid: str) -> str:
    """As it is published, if it is: a change must not rename those who signed it."""
    name = state.key_name(keyid)
    return after.key_name(keyid) if keyid.startswith(name) else name


def _one_line(text: str) -> str:
    """Words of the proposer must not look like lines of ours."""
    return "".join(one if one.isprintable() else " " for one in text)
