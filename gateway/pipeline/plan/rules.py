"""Compiles publish rules into the routes that turn journaled values into uplink messages."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from gateway.config.publish import Publish
from gateway.config.site import PublishRule, Site
from gateway.config.site_section import EventRule
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.pipeline.flow.uplink import Route
from gateway.pipeline.plan.presentation import with_current_labels
from gateway.pipeline.plan.subscriptions import rule_subscription, stream_name
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.payload import Format, TimeUnit
from gateway.pipeline.translate.rule import RuleSpec, default_fields, default_time
from gateway.pipeline.translate.translator import TranslationMap, Translator, compile_map


def rule_spec(model: Publish) -> RuleSpec:
    """Convert a publish rule to the translator's `RuleSpec`."""
    form, written = Format(model.format), model.model_fields_set
    return RuleSpec(
        match=tuple(model.match),
        topic=model.topic,
        format=form,
        fields=tuple(model.fields.items()) if "fields" in written else default_fields(form),
        time=TimeUnit(model.time) if "time" in written else default_time(form),
        measurement=model.measurement,
        tags=tuple(model.tags.items()),
        nest=model.nest,
        binary=model.binary or "",
        base_name=model.base_name,
        template=model.template,
        where=tuple(model.where.items()),
        rename=tuple((name, tuple(table.items())) for name, table in model.rename.items()),
    )


def map_input_of(site: Site, rule: PublishRule) -> TranslationMap:
    """Return the input of `compile_map` for a publish rule."""
    return TranslationMap(gateway=site.name, site=site.site, publish=rule_spec(rule.model))


def check_rules(site: Site, layouts: Iterable[Layout]) -> list[Problem]:
    """Return the problems in publish rules that appear only when their payloads are compiled."""
    layouts = IndexedLayouts.of(layouts)
    problems: dict[Problem, None] = {}
    for rule in site.publish:
        model = rule.model
        if not model.topic:  # the uplink builds its own payloads
            continue
        is_plain = model.format == "json" or (model.format == "raw" and not model.binary)
        if is_plain and not model.nest and not model.rename:
            continue  # only the topic can be wrong, and it was validated earlier
        try:
            compile_map(map_input_of(site, rule), layouts)
        except RuleError as error:
            located = (
                Problem((*rule.path, *problem.path), problem.found, problem.expected)
                for problem in error.problems
            )
            problems |= dict.fromkeys(located)
    return list(problems)


class RuleCompiler:
    """Compiles and caches the routes of a configuration on first use of a layout.

    This includes old layouts that exist only in the journal.
    """

    def __init__(
        self,
        site: Site,
        leaving: Mapping[str, tuple[PublishRule, ...]] | None = None,
        leaving_events: Mapping[str, EventRule] | None = None,
    ) -> None:
        """`leaving` maps streams to removed rules that still have a backlog.

        The first usable rule applies.
        """
        self._site = site
        self._rules = {**(leaving or {}), **{stream_name(rule): (rule,) for rule in site.publish}}
        self._events = {**(leaving_events or {}), **{rule.stream: rule for rule in site.events}}
        self._translators: dict[str, Translator] = {}
        self._labelled: dict[Layout, Layout] = {}  # each layout with the current labels
        self._routes: dict[tuple[str, Layout], tuple[Route, ...]] = {}

    def routes(self, stream: str, layout: Layout) -> tuple[Route, ...]:
        """Return the routes for a stream's records of one layout; empty if no rule matches any more."""
        key = (stream, layout)
        routes = self._routes.get(key)
        if routes is None:
            routes = self._compile(stream, layout)
            self._routes[key] = routes
        return routes

    def _compile(self, stream: str, layout: Layout) -> tuple[Route, ...]:
        if (events := self._events.get(stream)) is not None:
            return (self._event_route(events),)
        rules = self._rules.get(stream, ())
        if layout not in self._labelled:
            self._labelled[layout] = with_current_labels(layout, self._site)
        tries = [(rule, self._labelled[layout]) for rule in rules]
        # fall back to the recorded layout: a topic may use a removed attribute
        tries += [(rules[-1], layout)] if rules else []
        for number, (rule, candidate) in enumerate(tries, 1):
            try:
                return self._route(rule, candidate)
            except RuleError:
                if number == len(tries):
                    raise
        return ()

    def _event_route(self, rule: EventRule) -> Route:
        return Route(
            rule=len(self._site.publish) + rule.index,
            messages=rule.translator(),
            qos=rule.qos,
            retain=False,
            live_first=False,
        )

    def _route(self, rule: PublishRule, layout: Layout) -> tuple[Route, ...]:
        model, name = rule.model, stream_name(rule)
        if not model.topic:
            return ()
        if name not in self._translators:
            self._translators[name] = compile_map(map_input_of(self._site, rule))
        plan = self._translators[name].plan(layout)
        if plan is None:
            return ()
        return (
            Route(
                rule=rule.index,
                messages=plan.messages,
                qos=rule.qos,
                retain=model.retain,
                live_first=model.buffer.replay.live_first,
                unselected=_unselected(rule, layout),
            ),
        )


def _unselected(rule: PublishRule, layout: Layout) -> frozenset[int]:
    """Return the columns that a rule with `where` omits. Other rules select the same columns for ever."""
    if not rule.model.where:
        return frozenset()
    return frozenset(range(len(layout))).difference(rule_subscription(rule).columns(layout))
