"""Stores the settings of publish rules, so that a removed rule's backlog can be delivered after a restart."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.config.keys.publish import Publish
from gateway.config.model import Model
from gateway.config.site import PublishRule, Site
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.record import Position
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.plan.subscriptions import batching_uplinks

_log = logging.getLogger("gateway.rules")

# The settings that determine the messages. Their validated values are also valid input.
_MESSAGE_KEYS: Final = {
    "match", "where", "rename", "uplink", "topic", "table", "format", "template", "binary",
    "base_name", "measurement", "tags", "nest", "fields", "time", "qos", "retain", "time_column",
}  # fmt: skip


class _StoredRule(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    kind: str  # of the uplink
    index: int
    qos: int
    settings: dict[str, Any]
    buffer: dict[str, Any]  # validated values, by field name
    waits: bool = False  # `on_slow_line: wait`
    until: Position | None = None  # the end of the journal when the rule was removed
    successor: str = ""  # the stream of the same rule with a corrected topic
    is_batched: bool = False

    @property
    def is_deliverable(self) -> bool:
        """Whether the settings are enough to make the messages. A plug-in's own format may need more."""
        return self.is_batched or self.kind == "sparkplug" or bool(self.settings.get("topic"))


class StoredRules:
    """The configured publish rules, and the removed ones that may still have a backlog, by stream name."""

    def __init__(self, file: AtomicFile, worker: Worker) -> None:
        """Read the file. Blocks."""
        self._file: Final = StateFile(
            file,
            as_json(dict[str, _StoredRule]),
            consequence="the backlog of a removed rule may be undeliverable after a restart",
            empty={},
        )
        self._worker: Final = worker
        self._rules: dict[str, _StoredRule] = {}
        try:
            self._rules = self._file.load() or {}
        except StorageError as error:
            _log.error("cannot read the previous publish rules", extra={"reason": str(error)})

    def update(
        self,
        site: Site,
        configured: Mapping[str, PublishRule],
        successors: Mapping[str, str],
        end: Position,
        has_backlog: Callable[[str, Position], bool],
    ) -> None:
        """Store the rules, by stream. A removed one is kept while `has_backlog(stream, until)` is true."""
        batching = batching_uplinks(site)
        rules = {
            name: _to_stored(rule, site, is_batched=rule.uplink in batching)
            for name, rule in configured.items()
        }
        for name, stored in self._rules.items():
            until = stored.until or end
            if name not in rules and has_backlog(name, until):
                successor = successors.get(name, "")
                rules[name] = msgspec.structs.replace(stored, until=until, successor=successor)
        self._rules = rules
        self._file.stage(rules)
        self._worker.run_soon(self._file.flush)

    def configured(self) -> set[str]:
        """Return the streams of the configuration that was stored last."""
        return {name for name, stored in self._rules.items() if stored.until is None}

    def successors(self) -> dict[str, str]:
        """Return the successor of each removed rule that has one, by stream."""
        return {name: stored.successor for name, stored in self._rules.items() if stored.successor}

    def kind(self, stream: str) -> str:
        """Return the kind of a stream's uplink, or an empty string if its rule is not stored."""
        return self._rules[stream].kind if stream in self._rules else ""

    def has(self, stream: str) -> bool:
        """Return whether a stream's backlog needs only its uplink to be delivered."""
        return stream in self._rules and self._rules[stream].is_deliverable

    def rule(self, stream: str, site: Site, uplink: str) -> PublishRule | None:
        """Return a stream's rule for an uplink of `site`, or None if that uplink cannot deliver it."""
        stored, spec = self._rules.get(stream), site.uplinks.get(uplink)
        if stored is None or spec is None or spec.kind != stored.kind or not stored.is_deliverable:
            return None
        try:
            model = Publish.model_validate(msgspec.json.decode(msgspec.json.encode(stored.settings)))
        except ValueError as error:  # written by another version; the health status reports the backlog
            _log.error("cannot use a previous publish rule", extra={"rule": stream, "reason": str(error)})
            return None
        buffer = _with_values(model.buffer, stored.buffer)
        model = model.model_copy(update={"buffer": buffer, "on_slow_line": "wait" if stored.waits else None})
        return PublishRule(index=stored.index, uplink=uplink, model=model, qos=stored.qos, path=("publish",))


def _values_of(model: Model) -> dict[str, Any]:
    return {name: _values_of(value) if isinstance(value, Model) else value for name, value in model}


def _with_values(model: Model, values: Mapping[str, Any]) -> Model:
    """Return a copy of a model with the result of `_values_of`. Defaults do not count as set by the user."""
    return model.model_copy(
        update={
            name: _with_values(value, values[name]) if isinstance(value, Model) else values[name]
            for name, value in model
            if name in values and values[name] != value
        }
    )


def _to_stored(rule: PublishRule, site: Site, *, is_batched: bool) -> _StoredRule:
    model = rule.model
    return _StoredRule(
        kind=site.uplinks[rule.uplink].kind,
        index=rule.index,
        qos=rule.qos,
        settings={key: getattr(model, key) for key in sorted(model.model_fields_set & _MESSAGE_KEYS)},
        buffer=_values_of(model.buffer),
        waits=model.on_slow_line == "wait",
        is_batched=is_batched,
    )
