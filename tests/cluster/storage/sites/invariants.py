"""The six multi-site invariants, checked on the history of a simulated or real run.

A `History` holds only what is externally observable: client writes and their results, the key changes in each
store, and each site's final contents. Each exemption quotes docs/gateways/sites.md.
"""

from __future__ import annotations

import enum
import json
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from gateway.cluster.settings.sites import SiteRule


class Result(enum.Enum):
    """The result of a write."""

    CONFIRMED = "confirmed"
    REFUSED = "refused"  # nothing was written
    UNKNOWN = "unknown"


class Stored(NamedTuple):
    """The value that a site stores under a key."""

    value: bytes
    is_readable: bool = True  # false for a file or object whose content is missing or wrong
    is_private: bool = False  # it has a label under `never`


@dataclass(eq=False)
class Write:
    """A client's write of one key, or a deletion if `value` is None."""

    site: str
    key: bytes
    value: bytes | None
    rule: SiteRule | None  # the rule at its site when it started
    began_s: float
    ended_s: float = math.inf
    result: Result = Result.UNKNOWN
    label: str = ""  # the value of the label that `send_by` names
    parent: Write | None = None  # the write that was visible at its site when it started
    elsewhere: Mapping[str, Stored | None] | None = None  # values at the other sites on confirmation

    def __repr__(self) -> str:
        action = "deletion" if self.value is None else f"write {self.value[:70]!r}"
        return f"{action} of {self.key!r} at {self.site} ({self.began_s:.2f} s, {self.result.value})"

    @property
    def ancestors(self) -> list[Write]:
        """The writes that this one knowingly replaced."""
        return [] if self.parent is None else [self.parent, *self.parent.ancestors]

    @property
    def is_private(self) -> bool:
        """Whether its label keeps it at its site."""
        return bool(self.rule and self.rule.send_by and self.label in self.rule.send_by.never)

    @property
    def must_be_elsewhere(self) -> bool:
        """Whether a confirmation means that another site has it."""
        rule = self.rule
        if rule is None or rule.alone == "continue" or rule.all_or_none or self.is_private:
            return False
        if rule.send_by and self.label in (*rule.send_by.wait, *rule.send_by.later):
            return self.label in rule.send_by.wait
        return rule.send == "wait"


class Transition(NamedTuple):
    """A change of a key in the store of a site. None: the key is absent."""

    site: str
    key: bytes
    before: bytes | None
    after: bytes | None
    at_s: float
    rules: Sequence[SiteRule] | None = None  # the site's rules at that time; by default the final ones


class Loss(NamedTuple):
    """A site lost what it stored in this period: it was restored, or replaced by an empty one."""

    site: str
    since_s: float
    at_s: float


class Secret(NamedTuple):
    """Bytes that occur only in data that must stay at these sites."""

    marker: bytes
    sites: frozenset[str]


class Probe(NamedTuple):
    """A key that was written over healthy links while `stuck` could not be applied."""

    key: bytes
    stuck: bytes
    missing_at: tuple[str, ...]  # sites that lacked it after `waited_s`
    waited_s: float


class Resolution(NamedTuple):
    """The operator chose one of the values that `gateway cluster conflicts` listed. None: a deletion."""

    key: bytes
    chosen: bytes | None
    listed: tuple[bytes | None, ...]


@dataclass
class History:
    """Everything that the invariants need to know about a run."""

    rules: Sequence[SiteRule]  # at the end
    writes: list[Write] = field(default_factory=list)
    transitions: list[Transition] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    secrets: set[Secret] = field(default_factory=set)
    probes: list[Probe] = field(default_factory=list)
    disks: dict[str, list[bytes]] = field(default_factory=dict)  # all that each site ever stored
    final: dict[str, dict[bytes, Stored]] = field(default_factory=dict)  # after the links are restored
    set_aside: set[bytes] = field(default_factory=set)  # keys that `gateway cluster leads` lists
    conflicts: set[bytes] = field(default_factory=set)  # keys that `gateway cluster conflicts` lists
    resolved: set[bytes] = field(default_factory=set)  # keys whose conflict the operator has resolved
    resolutions: list[Resolution] = field(default_factory=list)

    def writes_of(self, key: bytes) -> list[Write]:
        """Return the writes of a key that may have happened."""
        return [write for write in self.writes if write.key == key and write.result is not Result.REFUSED]

    def find_write(self, key: bytes, value: bytes) -> Write | None:
        """Return the write that stored this value; None for a merged or ambiguous one."""
        matches = [write for write in self.writes if write.key == key and write.value == value]
        return matches[0] if len(matches) == 1 else None

    def is_lost(self, site: str, at_s: float) -> bool:
        """Return whether a site later lost what it stored at that time."""
        return any(loss.site == site and loss.since_s <= at_s <= loss.at_s for loss in self.losses)


class Violation(AssertionError):
    """An invariant does not hold. The message begins with its name."""


def matching_rule(rules: Sequence[SiteRule], key: bytes) -> SiteRule | None:
    """Return the first rule that matches, without using the product's own lookup."""
    for rule in rules:
        match = rule.match.encode()
        if key.startswith(match[:-1]) if match.endswith(b"*") else key == match:
            return rule
    return None


def only_deletions_delete(history: History) -> Iterator[str]:
    """Check that only explicit deletions remove keys, and that no site's older state reverts a write."""
    for change in history.transitions:
        if change.before is not None and change.after is None and not _may_remove(history, change):
            yield f"{change.site} removed {change.key!r} at {change.at_s:.2f} s, which nobody had deleted"
    for write in history.writes:
        if write.result is not Result.CONFIRMED or write.is_private or _may_be_dead_lettered(history, write):
            continue
        rule = matching_rule(history.rules, write.key)
        if rule is None or write.site not in rule.at or _is_reported_conflict(history, write.key):
            continue  # `at` names "the sites where these keys may lie": no other one shares its changes
        if _is_discarded_commit(history, write) or _is_ignored_deletion(history, write):
            yield f"no site has kept the {write}"
        if write.parent is None or not _has_survived(history, write) or _was_made_private(history, write):
            continue
        for site, keys in history.final.items():
            stored = keys.get(write.key)
            if stored is None or stored.is_private or site not in rule.at:
                continue
            older = history.find_write(write.key, stored.value)
            if older is None or older not in write.ancestors or _is_retried_step(history, older, write):
                continue
            if not _is_chosen_unaware(history, older, write) and not _is_equal_sum(history, older, write):
                yield f"{site} ends with {stored.value[:70]!r}, which the {write} replaced"


def _is_equal_sum(history: History, older: Write, write: Write) -> bool:
    """Return whether the additions that a deletion had not seen happen to total the value of `older`."""
    if write.rule is None or write.rule.both_changed != "sum" or not (older.value or b"").isdigit():
        return False
    writes = [other for other in history.writes if other.key == write.key]
    return any(
        int(concurrent.value) - int(seen.value) == int(older.value)
        for deletion in writes
        if deletion.value is None and (deletion is write or write in deletion.ancestors)
        for seen in deletion.ancestors
        for concurrent in writes
        if concurrent not in deletion.ancestors and deletion not in concurrent.ancestors
        if (seen.value or b"").isdigit() and (concurrent.value or b"").isdigit()
    )


def _was_made_private(history: History, write: Write) -> bool:
    """Return whether a value with a `never` label replaced the write before it had left its site."""
    stored = history.final.get(write.site, {}).get(write.key)
    if stored is None or not stored.is_private or write.must_be_elsewhere:
        return False
    return not any(
        change.site != write.site and (change.key, change.after) == (write.key, write.value)
        for change in history.transitions
    )


def _is_discarded_commit(history: History, write: Write) -> bool:
    """Return whether a confirmed all-or-none write never reached another site, and its own was lost."""
    if write.rule is None or not write.rule.all_or_none or write.value is None:
        return False
    return {loss.site for loss in history.losses} == {write.site} and not any(
        change.site != write.site and (change.key, change.after) == (write.key, write.value)
        for change in history.transitions
    )


def _is_ignored_deletion(history: History, write: Write) -> bool:
    """Return whether the value that a deletion found at its own site never changed there."""
    if write.value is not None or write.parent is None or write.parent.value is None:
        return False
    return not any(
        (change.site, change.key) == (write.site, write.key) and change.at_s >= write.began_s
        for change in history.transitions
    )


def _is_retried_step(history: History, older: Write, write: Write) -> bool:
    """Return whether `write` saw only a step of `older`, which was rolled back and succeeded later."""
    if older.rule is None or older.rule.all_or_none != "undo" or older.result is Result.REFUSED:
        return False

    def committed_s(candidate: Write) -> float:  # a write's own site applies it last, and only once
        applied = (candidate.site, candidate.key, candidate.value)
        return next(
            (
                change.at_s
                for change in history.transitions
                if (change.site, change.key, change.after) == applied
            ),
            candidate.began_s,
        )

    return committed_s(write) < committed_s(older)


def _may_remove(history: History, change: Transition) -> bool:
    assert change.before is not None
    removed = history.find_write(change.key, change.before)
    outdated = [] if removed is None else removed.ancestors
    for write in history.writes_of(change.key):
        is_deletion = write.value is None and write.began_s <= change.at_s
        if is_deletion and write not in outdated:
            return True
    if any(
        choice.key == change.key and choice.chosen is None and change.before in choice.listed
        for choice in history.resolutions
    ) and any(write.value is None for write in history.writes_of(change.key)):
        return True  # the operator saw this value and chose the deletion
    rule = matching_rule(history.rules, change.key)
    if rule is not None and rule.is_evictable_at(change.site):
        return True  # "remove their copy once no program there has used it for eight days"
    if rule is not None and rule.all_or_none == "undo" and _is_step(history, change, removed):
        return True
    return removed is not None and _may_be_dead_lettered(history, removed)


def _is_chosen_unaware(history: History, older: Write, write: Write) -> bool:
    """The manual: under `ask`, "the value that a person chooses" wins.

    This counts only in a conflict with a third value, at a site that had not received `write`. A conflict
    between a write and the value that it replaced is still a violation.
    """
    return any(
        (choice.key, choice.chosen) == (older.key, older.value) and write.value not in choice.listed
        for choice in history.resolutions
    )


def _is_step(history: History, change: Transition, removed: Write | None) -> bool:
    """The manual: a write "is undone in reverse order if a later site refuses it or does not answer"."""
    if removed is not None and removed.result is not Result.CONFIRMED:
        return True
    if history.is_lost(change.site, change.at_s) and any(
        write.key == change.key and write.value is None and write.began_s <= change.at_s <= write.ended_s
        for write in history.writes
    ):
        return True  # the step of a deletion, whose disk was lost before it could be undone
    for loss in history.losses:
        lost = [
            earlier
            for earlier in history.transitions
            if (earlier.site, earlier.key) == (loss.site, change.key)
            and loss.since_s < earlier.at_s <= loss.at_s < change.at_s
        ]
        if lost and (lost[0].site, lost[0].before, lost[0].after) == (change.site, change.before, None):
            return True  # the backup holds an open step, which is undone again; its first undo is checked too
    # A write that is undone and retried, or a deletion that is undone.
    return any(
        (later.site, later.key, later.after) == (change.site, change.key, change.before)
        for later in history.transitions[history.transitions.index(change) :]
    )


def _may_be_dead_lettered(history: History, write: Write) -> bool:
    """The manual: a deposed leader's "writes that the new leader never received are set aside".

    It also says: "With `send: wait` no confirmed write is lost with a site".
    """
    is_promised = write.result is Result.CONFIRMED and write.must_be_elsewhere
    return write.key in history.set_aside and not is_promised


def _is_reported_conflict(history: History, key: bytes) -> bool:
    """Return whether sites hold different values under `keep`, and `conflicts` says so.

    The manual: "a written key cannot be deleted or replaced, on any member or by any means".
    """
    rule = matching_rule(history.rules, key)
    return rule is not None and rule.keep_ns > 0 and key in history.conflicts


def _has_survived(history: History, write: Write) -> bool:
    """Return whether the write reached a disk that was neither lost nor a copy that may be given up."""
    rule = write.rule
    replaced = {ancestor.value for ancestor in write.ancestors}
    return any(
        (change.key, change.after) == (write.key, write.value)
        and (write.value is not None or (change.before in replaced and _is_only_deletion(history, write)))
        and change.at_s >= write.began_s
        and not history.is_lost(change.site, change.at_s)
        and not (rule is not None and rule.is_evictable_at(change.site))
        for change in history.transitions
    )


def _is_only_deletion(history: History, write: Write) -> bool:
    return all(other is write or other.value is not None for other in history.writes_of(write.key))


def confirmed_writes_are_elsewhere(history: History) -> Iterator[str]:
    """Check that a write confirmed under `send: wait` is readable, with its content, at another site."""
    for write in history.writes:
        if write.result is not Result.CONFIRMED or not write.must_be_elsewhere or write.elsewhere is None:
            continue
        remote_values = list(write.elsewhere.values())
        if any(_shows(stored, write) for stored in remote_values):
            continue
        if any(write.began_s <= loss.at_s <= write.ended_s for loss in history.losses):
            continue  # the site that stored it may be the one that was lost meanwhile
        lineage = {write, *write.ancestors}
        rivals = [other for other in history.writes_of(write.key) if other not in lineage]
        is_contested = any(rival.began_s <= write.ended_s for rival in rivals)
        if is_contested and any(stored is None or stored.is_readable for stored in remote_values):
            continue  # "`both_changed` decides which value wins"
        yield f"the {write} was confirmed while the other sites had {write.elsewhere}"


def _shows(stored: Stored | None, write: Write) -> bool:
    if stored is None or write.value is None:
        return stored is None and write.value is None
    return stored.is_readable and _meaning(stored.value, write) == _meaning(write.value, write)


def _meaning(value: bytes, write: Write) -> object:
    """Return a value without the formatting and order that a merge of JSON may change."""
    merge = write.rule.both_changed if write.rule else ""
    if merge == "set" and value.startswith(b"["):
        return sorted(json.loads(value), key=repr)
    return json.loads(value) if merge == "fields" and value.startswith(b"{") else value


def sites_converge(history: History) -> Iterator[str]:
    """Check that all sites of a rule have the same keys and content once the links are restored."""
    for key in sorted({key for keys in history.final.values() for key in keys}):
        rule = matching_rule(history.rules, key)
        if rule is None:
            continue
        stored_at = {site: history.final[site].get(key) for site in rule.at if site in history.final}
        for site, stored in stored_at.items():
            if stored is not None and not stored.is_readable:
                yield f"{site} has {key!r} without its content"
        if _is_reported_conflict(history, key):
            continue
        # "If a key that other sites already have gets a label value listed under `never`, those sites keep
        # the old value."
        shared = {
            site: stored for site, stored in stored_at.items() if stored is None or not stored.is_private
        }
        values = {site: stored and stored.value for site, stored in shared.items()}
        if len(set(values.values())) > 1:
            yield f"{key!r} differs: {values}"


def private_data_stays(history: History) -> Iterator[str]:
    """Check that data which must stay at a site never appears on another site's disk."""
    for site, chunks in history.disks.items():
        disk = b"\xff".join(chunks)
        for secret in sorted(history.secrets, key=lambda secret: secret.marker):
            if site not in secret.sites and (at := disk.find(secret.marker)) >= 0:
                context = disk[max(0, at - 80) : at + 40]
                yield f"{site} stored {secret.marker!r} of {', '.join(sorted(secret.sites))}: {context!r}"


def keep_holds_from_the_write(history: History) -> Iterator[str]:
    """Check that a key under `keep` is neither replaced nor deleted, from the moment it is written.

    The manual: "Each site enforces its own rule".
    """
    for change in history.transitions:
        rule = matching_rule(history.rules if change.rules is None else change.rules, change.key)
        if change.before is None or change.after == change.before or rule is None or not rule.keep_ns:
            continue
        write = history.find_write(change.key, change.before)
        if write is None or write.rule is None or not write.rule.keep_ns:
            continue  # written before the rule had `keep`
        if change.at_s < write.began_s + rule.keep_ns / 1e9:
            yield f"{change.site} changed the {write} to {change.after!r} at {change.at_s:.2f} s"


def stuck_keys_delay_no_other(history: History) -> Iterator[str]:
    """Check that a key that cannot be applied delays no other key."""
    for probe in history.probes:
        if probe.missing_at:
            sites = ", ".join(probe.missing_at)
            yield f"{probe.key!r} is not at {sites} after {probe.waited_s:g} s, behind {probe.stuck!r}"


INVARIANTS: Final[Sequence[Callable[[History], Iterator[str]]]] = (
    only_deletions_delete,
    confirmed_writes_are_elsewhere,
    sites_converge,
    private_data_stays,
    keep_holds_from_the_write,
    stuck_keys_delay_no_other,
)


def violations(history: History) -> dict[str, str]:
    """Return the first violation of each invariant that does not hold, by its name."""
    first_violations = {invariant.__name__: next(invariant(history), "") for invariant in INVARIANTS}
    return {name: text for name, text in first_violations.items() if text}


def check(history: History) -> None:
    """Raise `Violation` unless all invariants hold."""
    if violated := violations(history):
        raise Violation("; ".join(f"{name}: {text}" for name, text in violated.items()))
