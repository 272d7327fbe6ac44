"""Split a requested write into the changes for each site, or reject it."""

from __future__ import annotations

import msgspec

from gateway.cluster.keyvalue.evicted_copies import PREFIXES, PREFIXES_END, evicted_prefixes
from gateway.cluster.keyvalue.guards import guard_key, locked_message
from gateway.cluster.keyvalue.rejections import KEPT, InvalidWriteError, WriteDeniedError
from gateway.cluster.keyvalue.write_requests import WRITE_REQUESTS, WriteResponse
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import DETAILS, INTERNAL_PREFIX, VERSIONS, decode_details
from gateway.cluster.storage.sites.agreement.records import (
    KEYS_MAX,
    Changes,
    Versions,
    changed_keys,
    operation_keys,
    user_key_of,
)
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.store_steps import holds, unchanged_condition
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.errors import GatewayError


class WritePlan(msgspec.Struct, frozen=True):
    """The effect of a write on the current state of the store."""

    then: Changes
    is_done: bool
    checks: tuple[Check, ...]  # conditions that are true as long as the plan is valid
    shares: dict[str, Changes]  # the changes for each other site
    is_stepwise: bool = False  # applied at one site after another, without locks
    versions: Versions = {}  # set once the keys are locked
    added: int = 0  # operations in `then` that the writer did not request

    @property
    def keys(self) -> tuple[bytes, ...]:
        """The keys that other sites must agree on."""
        return changed_keys(self.shared_changes)

    @property
    def condition_keys(self) -> tuple[bytes, ...]:
        """The keys that the write has conditions on."""
        return changed_keys(tuple([Delete(check.key) for check in self.checks]))

    @property
    def shared_changes(self) -> Changes:
        """The changes to the keys that other sites must agree on."""
        subjects = {user_key_of(change.key) for share in self.shares.values() for change in share}
        return tuple([change for change in self.then if user_key_of(change.key) in subjects])

    def response(self) -> WriteResponse:
        """Return the response for the writer, once the plan has been executed."""
        return WriteResponse(self.is_done, len(self.then) - self.added)


def plan_write(copy: StoreCopy, rules: AgreementRules, name: bytes, operation: Transaction) -> WritePlan:
    """Plan the request `name`. Raises `GatewayError` if it cannot be executed."""
    for key in operation_keys(operation):
        if evicted := evicted_prefixes(copy.range(PREFIXES, PREFIXES_END), key):
            raise GatewayError(f"nothing was written: {', '.join(evicted.values())}")
    is_done = all(holds(copy, check) for check in operation.checks)
    needs = operation.then_needs if is_done else operation.otherwise_needs
    if not all(holds(copy, check) for check in needs):
        raise GatewayError("a key that this write depends on has changed")
    operations = operation.then if is_done else operation.otherwise
    check_not_retained(copy, changed_keys(operations))
    checked = {check.key for check in (*operation.checks, *needs)} | {WRITE_REQUESTS + name}
    plan = WritePlan(
        operations,
        is_done,
        tuple([unchanged_condition(copy, key) for key in sorted(checked)]),
        _shares(rules, operations),
    )
    kinds = {rule.all_or_none for key in plan.keys if (rule := rules.for_key(key)) is not None}
    if len(kinds) > 1:
        raise InvalidWriteError(
            "found keys under `all_or_none: undo` together with keys under `all_or_none: true`, expected a "
            "separate write for each kind"
        )
    if len(plan.keys) > KEYS_MAX:
        raise InvalidWriteError(
            f"found {len(plan.keys)} keys for several sites, expected at most {KEYS_MAX} in one write"
        )
    return msgspec.structs.replace(plan, is_stepwise=kinds == {"undo"})


def _shares(rules: AgreementRules, changes: Changes) -> dict[str, Changes]:
    shares: dict[str, list[Put | Delete]] = {}
    for change in changes:
        # An object's older versions are deleted with it. They exist only at this site.
        if isinstance(change, Delete) and change.end and not change.key.startswith(VERSIONS):
            raise InvalidWriteError("found a range of keys, expected individual keys")
        subject = user_key_of(change.key)
        for site in () if subject.startswith(INTERNAL_PREFIX) else rules.other_participants(subject):
            check_portable(change)
            shares.setdefault(site, []).append(change)
    return {site: tuple(share) for site, share in shares.items()}


def check_not_retained(copy: StoreCopy, keys: tuple[bytes, ...]) -> None:
    """Raise `WriteDeniedError` if `keep` protects one of the keys."""
    for key in keys:
        guard = copy.get(guard_key(key))
        if guard is not None and guard.value.startswith(KEPT):
            raise WriteDeniedError(locked_message(key, guard.value))


def check_portable(change: Put | Delete) -> None:
    """Raise `InvalidWriteError` if another site cannot apply the change as it is."""
    if isinstance(change, Delete):
        return
    if change.lease:
        raise InvalidWriteError("found a key with a lease, which does not exist at other sites")
    if change.key.startswith(DETAILS) and decode_details(change.value).manifest is not None:
        raise InvalidWriteError(
            "found an object, expected a value or a file (`gateway cluster put --file`): `all_or_none` does "
            "not support objects, and under `lead` only the leading site accepts them"
        )
