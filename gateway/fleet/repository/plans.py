"""What groups are to run: roll-outs are published and withdrawn, and gateways move between groups."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Kind
from gateway.fleet.repository.editor import Change, Editor, Outcome
from gateway.fleet.repository.roles import add_group
from gateway.fleet.repository.state import RepositoryState, check_name
from gateway.fleet.rollout import PLAN_BYTES_MAX, GroupPlan, ManifestReference, Policy, Rollout, plan_path
from gateway.fleet.trust.layout import SNAPSHOT, TARGETS, TIMESTAMP, group_role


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
    """Put a version into the plans of groups, in place of any other of that kind and name.

    The first groups of a repository are made here. Later an unknown one is refused: it may be a typing error.
    """
    state, groups = editor.state, list(dict.fromkeys(groups))
    references = _references(state, kind, name, version, groups)
    editor.require_keys(SNAPSHOT, TIMESTAMP)
    if number is not None and number <= editor.last_rollout:
        raise FleetError(
            f"found the number {number}, expected one above {editor.last_rollout}, the last roll-out"
        )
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
        changes = [Change() for _ in groups]  # a group without an approver does not wait for one that has one
    else:
        editor.require_keys(TARGETS)
        changes = [Change()] * len(groups)
        for group in groups:
            add_group(editor, changes[0], group)

    def with_rollout(plan: GroupPlan) -> GroupPlan:
        # A gateway has one release and one configuration, whatever they are called.
        is_single = kind in {"release", "configuration"}
        others = (one for one in plan.rollouts if one.kind != kind or not (is_single or one.name == name))
        return msgspec.structs.replace(plan, rollouts=(*others, rollout))

    for change, group in zip(changes, groups, strict=True):
        _change_plan(editor, change, group, with_rollout)
    return rollout, editor.submit(*(changes if state.groups else changes[:1]))


def withdraw(editor: Editor, kind: Kind, name: str, *, groups: Sequence[str]) -> Outcome:
    """Offer it no longer. Gateways keep what they have installed."""

    def without(plan: GroupPlan) -> GroupPlan:
        others = tuple(one for one in plan.rollouts if (one.kind, one.name) != (kind, name))
        if others == plan.rollouts:
            published = ", ".join(one.title for one in plan.rollouts) or "nothing"
            raise FleetError(f"{kind} {name} is not published to {plan.group}, which has {published}")
        return msgspec.structs.replace(plan, rollouts=others)

    changes = {group: Change() for group in groups}
    for group, change in changes.items():
        _change_plan(editor, change, group, without)
    return editor.submit(*changes.values())


def move(editor: Editor, gateways: Sequence[str], *, source: str, destination: str) -> Outcome:
    """The plan of the old group says where they belong now, so its approver has to agree."""
    if source == destination:
        raise FleetError(f"found {source} as the old and the new group, expected two groups")
    moves = {check_name("the name of a gateway", gateway): destination for gateway in gateways}
    change = Change()
    if moves.keys() & editor.state.plan(destination).moves.keys():  # they come back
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


def _references(
    state: RepositoryState, kind: Kind, name: str, version: str, groups: Sequence[str]
) -> tuple[ManifestReference, ...]:
    entries = state.find(kind, name, version)
    manifests = list(state.manifests(kind, name, version))
    for group in groups:
        if all(one.groups and group not in one.groups for one in manifests):
            raise FleetError(
                f"{kind} {name} {version} is only for {', '.join(manifests[0].groups)}, not for {group}"
            )
    return tuple(ManifestReference(path=one.path, sha256=one.hashes["sha256"]) for one in entries)


def _change_plan(
    editor: Editor, change: Change, group: str, changed: Callable[[GroupPlan], GroupPlan]
) -> None:
    role, path = group_role(group), plan_path(group)
    if role not in change.roles:
        editor.state.plan(group)
        editor.require_keys(role)
        editor.continue_own(change, role)
    signed = editor.edit(change, role)
    plan = editor.state.read(signed.targets[path], GroupPlan)
    signed.targets[path] = editor.write_target(path, changed(plan), PLAN_BYTES_MAX)
