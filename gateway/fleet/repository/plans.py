"""Edits group plans: publishes and withdraws roll-outs, and moves gateways between groups."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import msgspec
from tuf.api.metadata import Targets

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Kind, Manifest
from gateway.fleet.repository.editor import Change, Editor, Outcome
from gateway.fleet.repository.roles import add_group
from gateway.fleet.repository.state import RepositoryState, check_name
from gateway.fleet.rollout import PLAN_BYTES_MAX, GroupPlan, ManifestReference, Policy, Rollout, plan_path
from gateway.fleet.trust.layout import SNAPSHOT, TARGETS, TIMESTAMP, group_role

FALLBACKS_EACH_MAX: Final = 3  # replaced roll-outs that a plan keeps per kind and name
FALLBACKS_MAX: Final = 100


def publish(
    editor: Editor,
    kind: Kind,
    name: str,
    version: str,
    *,
    groups: Sequence[str],
    policy: Policy,
    by: str = "",
    number: int | None = None,
) -> tuple[Rollout, Outcome]:
    """Add a roll-out of a version to the plans of `groups`, replacing any other of that kind and name.

    A repository's first groups are created here. After that, an unknown group is rejected as a likely typing
    error.
    """
    state, groups = editor.state, list(dict.fromkeys(groups))
    references = _references(state, kind, name, version, groups)
    _check_number(editor, number)
    editor.last_rollout = number or editor.last_rollout + 1
    rollout = Rollout(
        number=editor.last_rollout,
        kind=kind,
        name=name,
        version=version,
        manifests=references,
        policy=policy,
        published_ms=editor.now_ms,
        published_by=by,
    )
    if state.groups:
        # so that a group without an approver does not wait for another group's approval
        changes = [Change() for _ in groups]
    else:
        editor.require_keys(TARGETS)
        changes = [Change()] * len(groups)
        for group in groups:
            add_group(editor, changes[0], group)

    # Exclude the roll-outs of a pending plan, which were never approved.
    published = {group: state.plan(group).rollouts for group in groups if group in state.groups}

    def with_rollout(plan: GroupPlan) -> GroupPlan:
        others = (other for other in plan.rollouts if not rollout.replaces(other.kind, other.name))
        earlier = [*plan.fallbacks, *published.get(plan.group, ())]
        same = {old.number: old for old in earlier if rollout.replaces(old.kind, old.name)}
        fallbacks = [old for old in plan.fallbacks if old.number not in same]
        fallbacks += list(same.values())[-FALLBACKS_EACH_MAX:]
        return _with_rollouts(plan, (*others, rollout), fallbacks[-FALLBACKS_MAX:])

    for change, group in zip(changes, groups, strict=True):
        _change_plan(editor, change, group, with_rollout)
    return rollout, editor.submit(*(changes if state.groups else changes[:1]))


def check_publication(
    editor: Editor, manifest: Manifest, *, groups: Sequence[str], number: int | None
) -> None:
    """Raise `FleetError` if `publish` would reject a version that has not been added yet. Changes nothing."""
    _check_number(editor, number)
    for group in groups:
        if manifest.groups and group not in manifest.groups:
            raise FleetError(
                f"found --to {group}, expected one of the --for groups: {', '.join(manifest.groups)}"
            )
        if editor.state.groups:
            _edit_plan(editor, Change(), group)
        else:
            check_name("a group name", group)
            editor.require_keys(TARGETS)


def _check_number(editor: Editor, number: int | None) -> None:
    editor.require_keys(SNAPSHOT, TIMESTAMP)
    if number is not None and number <= editor.last_rollout:
        raise FleetError(
            f"found the number {number}, expected one above {editor.last_rollout}, the last roll-out"
        )


def withdraw(editor: Editor, kind: Kind, name: str, *, groups: Sequence[str]) -> Outcome:
    """Remove a roll-out from the plans of `groups`. Gateways keep what they have installed."""

    def without(plan: GroupPlan) -> GroupPlan:
        others = tuple(rollout for rollout in plan.rollouts if (rollout.kind, rollout.name) != (kind, name))
        if others == plan.rollouts:
            published = ", ".join(rollout.title for rollout in plan.rollouts) or "nothing"
            raise FleetError(f"{kind} {name} is not published to {plan.group}, which has {published}")
        withdrawn = next(rollout for rollout in plan.rollouts if rollout not in others)
        return _with_rollouts(
            plan, others, [old for old in plan.fallbacks if not withdrawn.replaces(old.kind, old.name)]
        )

    changes = {group: Change() for group in groups}
    for group, change in changes.items():
        _change_plan(editor, change, group, without)
    return editor.submit(*changes.values())


def move(editor: Editor, gateways: Sequence[str], *, source: str, destination: str) -> Outcome:
    """Move gateways to another group.

    The move is stored in the old group's plan, so its approver must sign it.
    """
    if source == destination:
        raise FleetError(f"found {source} as both the old and the new group, expected two different groups")
    moves = {check_name("a gateway name", gateway): destination for gateway in gateways}
    change = Change()
    # they return to a group that they left earlier
    if moves.keys() & editor.state.plan(destination).moves.keys():
        _change_plan(
            editor,
            change,
            destination,
            lambda plan: msgspec.structs.replace(
                plan, moves={gateway: group for gateway, group in plan.moves.items() if gateway not in moves}
            ),
        )
    _change_plan(editor, change, source, lambda plan: msgspec.structs.replace(plan, moves=plan.moves | moves))
    return editor.submit(change)


def update_manifest_reference(editor: Editor, change: Change, reference: ManifestReference) -> None:
    """Point all roll-outs of an extended configuration to its new manifest. They keep their numbers."""

    def renewed(rollouts: Sequence[Rollout]) -> list[Rollout]:
        return [
            msgspec.structs.replace(rollout, manifests=(reference,))
            if [current.path for current in rollout.manifests] == [reference.path]
            else rollout
            for rollout in rollouts
        ]

    def changed(plan: GroupPlan) -> GroupPlan:
        return _with_rollouts(plan, renewed(plan.rollouts), renewed(plan.fallbacks))

    for state in (editor.state, *(editor.state.after(waiting.roles) for waiting in editor.waiting)):
        for group in state.groups:
            if changed(state.plan(group)) != state.plan(group):
                editor.edit(change, group_role(group))  # raises if another change to the plan is pending
                editor.require_keys(group_role(group))
                _change_plan(editor, change, group, changed)


def _with_rollouts(plan: GroupPlan, rollouts: Sequence[Rollout], fallbacks: Sequence[Rollout]) -> GroupPlan:
    return msgspec.structs.replace(plan, rollouts=tuple(rollouts), earlier=tuple(fallbacks) or msgspec.UNSET)


def _references(
    state: RepositoryState, kind: Kind, name: str, version: str, groups: Sequence[str]
) -> tuple[ManifestReference, ...]:
    entries = state.find(kind, name, version)
    manifests = list(state.manifests(kind, name, version))
    for group in groups:
        if all(manifest.groups and group not in manifest.groups for manifest in manifests):
            raise FleetError(
                f"{kind} {name} {version} is only for {', '.join(manifests[0].groups)}, not for {group}"
            )
    return tuple(ManifestReference(path=entry.path, sha256=entry.hashes["sha256"]) for entry in entries)


def _edit_plan(editor: Editor, change: Change, group: str) -> Targets:
    role = group_role(group)
    if role not in change.roles:
        editor.state.plan(group)
        editor.require_keys(role)
        editor.continue_own_pending(change, role)
    signed: Targets = editor.edit(change, role)
    return signed


def _change_plan(
    editor: Editor, change: Change, group: str, changed: Callable[[GroupPlan], GroupPlan]
) -> None:
    signed, path = _edit_plan(editor, change, group), plan_path(group)
    plan = editor.state.read(signed.targets[path], GroupPlan)
    signed.targets[path] = editor.write_target(path, changed(plan), PLAN_BYTES_MAX)
