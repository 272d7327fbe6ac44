"""Classify the values of a write before it is stored, under rules with `classify`.

A guard routes every such write to the agent. The class is stored in the key's details, in the same
transaction as the value, so neither a late response nor a changed pattern can alter it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

import msgspec

from gateway.cluster.keyvalue.rejections import InvalidWriteError
from gateway.cluster.replication.classifier import SEARCHED_BYTES_MAX, PatternClassifier
from gateway.cluster.settings.send_config import SendByClass
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS, DIGEST_BYTES, Details, ValueClass, decode_details
from gateway.cluster.storage.sites.agreement.records import changed_keys, format_key
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.write_plan import WritePlan
from gateway.cluster.storage.sites.changes.chunks import ChunkStore
from gateway.cluster.storage.sites.changes.files import FileStore
from gateway.cluster.storage.sites.remote_classifier import SAMPLE_BYTES, RemoteClassifier, RequestClasses
from gateway.cluster.storage.sites.send_choice import is_labelled
from gateway.cluster.wire.commands import Delete, Put
from gateway.cluster.wire.files import PIECE_BYTES_MAX, FileReference
from gateway.core.errors import GatewayError
from gateway.features.forecasts.api import KeyDescription


class ClassifierPorts(msgspec.Struct, frozen=True):
    """The remote analyst, and the stores of objects and files. Each is None if the site has none."""

    analyst: RequestClasses | None = None
    chunks: ChunkStore | None = None
    files: FileStore | None = None


class _Value(NamedTuple):
    put: Put
    details: Details
    file: FileReference | None

    @property
    def size(self) -> int:
        content = self.file or self.details.manifest
        return len(self.put.value) if content is None else content.size


class WriteClassifier:
    """The classifiers of all rules of a site."""

    def __init__(self, rules: AgreementRules, ports: ClassifierPorts) -> None:
        self._rules: Final = rules
        self._classifiers: Final = {
            rule.match: _RuleClassifier(rule, rule.classify, ports)
            for rule in reversed(rules.all)  # the first of two rules with the same match applies
            if rule.classify is not None and rules.own in rule.at
        }

    async def classify(self, plan: WritePlan) -> WritePlan:
        """Return the plan with the class of each unlabelled value. Raises `GatewayError` to reject it."""
        if not self._classifiers:
            return plan
        last = {change.key: change for change in plan.then}
        updates: dict[bytes, Put | Delete] = {}
        values: dict[str, list[_Value]] = {}
        for key in changed_keys(plan.then):
            rule, change = self._rules.for_key(key), last.get(key)
            if rule is None or rule.classify is None or self._rules.own not in rule.at or change is None:
                continue
            if isinstance(change, Delete):
                updates[DETAILS + key] = Delete(DETAILS + key)
                continue
            if isinstance(details := last.get(DETAILS + key), Put):
                value = _Value(change, decode_details(details.value), None)
            else:
                value = _Value(change, Details(), FileReference.of(change.value))
            if not is_labelled(rule, value.details):
                values.setdefault(rule.match, []).append(value)
        results = await asyncio.gather(
            *[self._classifiers[match].classify(values[match]) for match in values]
        )
        updates |= {put.key: put for puts in results for put in puts}
        then = (*[change for change in plan.then if change.key not in updates], *updates.values())
        return msgspec.structs.replace(plan, then=then, added=len(then) - len(plan.then))

    def warnings(self) -> Collection[str]:
        """Return a warning for each rule whose last request to the remote analyst failed."""
        return [
            f"{match}: the analyst did not classify a write, so `send` applied: {classifier.remote.error}"
            for match, classifier in sorted(self._classifiers.items())
            if classifier.remote is not None and classifier.remote.error
        ]


class _RuleClassifier:
    """The patterns and the remote analyst of one rule."""

    def __init__(self, rule: SiteRule, settings: SendByClass, ports: ClassifierPorts) -> None:
        self._rule: Final = rule
        self._modes: Final = settings.modes
        self._ports: Final = ports
        self._patterns: Final = PatternClassifier(settings.patterns)
        self._needs_content: Final = self._patterns.needs_content or settings.remote == "content"
        analyst = None if settings.remote == "none" else ports.analyst
        self.remote: Final = None if analyst is None else RemoteClassifier(settings, analyst)

    async def classify(self, values: Sequence[_Value]) -> list[Put]:
        """Return the operations that store the classes of the values that have one."""
        classes: dict[bytes, ValueClass | None] = {}
        unmatched: dict[bytes, KeyDescription] = {}
        for value in values:
            key, content = value.put.key, await self._read(value) if self._needs_content else b""
            if match := self._patterns.classify(format_key(key), content):
                name, number = match
                classes[key] = ValueClass(name, self._modes[name], f"pattern {number}")
            else:
                unmatched[key] = KeyDescription(
                    key=format_key(key),
                    size=value.size,
                    content_type=value.details.content_type,
                    content=content[:SAMPLE_BYTES],
                )
            await asyncio.sleep(0)  # serve other calls between searches
        if self.remote is not None:
            classes.update(zip(unmatched, await self.remote.classify([*unmatched.values()]), strict=True))
        return [put for value in values if (put := self._details_write(value, classes.get(value.put.key)))]

    def _details_write(self, value: _Value, chosen: ValueClass | None) -> Put | None:
        if chosen is None:
            return None
        if value.file is None:
            details = msgspec.structs.replace(value.details, value_class=chosen)
            return Put(DETAILS + value.put.key, msgspec.msgpack.encode(details), value.put.lease)
        if chosen.send != self._rule.send:  # a value with details is not treated as a file
            raise InvalidWriteError(
                f"nothing was written: {format_key(value.put.key)} has the class {chosen.name}, which a file "
                f"cannot store: expected an object, or a rule with `send: {chosen.send}` for this key"
            )
        return None

    async def _read(self, value: _Value) -> bytes:
        """Return a value, or the beginning of its object or file. Raises `GatewayError`."""
        chunks, files, manifest = self._ports.chunks, self._ports.files, value.details.manifest
        if value.file is None and manifest is None:
            return value.put.value
        size, content = min(value.size, SEARCHED_BYTES_MAX), b""
        unreadable = f"nothing was written: cannot read {format_key(value.put.key)} to classify it"
        try:
            if manifest is not None and chunks is not None and size:
                content = await chunks.read(manifest.chunks[:DIGEST_BYTES]) or b""
            elif value.file is not None and files is not None:
                for offset in range(0, size, PIECE_BYTES_MAX):
                    content += await files.read_file(value.file, offset, min(PIECE_BYTES_MAX, size - offset))
        except NoAnswer as error:  # the agent would retry this error for ever
            raise GatewayError(f"{unreadable}: {error}") from error
        if len(content) < size:
            raise GatewayError(f"{unreadable}: no reachable member has its content")
        return content
