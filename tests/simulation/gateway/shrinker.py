"""Shrinks a failing story by removing steps, parts and options while it still fails in the same way."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from tests.simulation.gateway.catalogue import ALWAYS, is_complete
from tests.simulation.gateway.story import Story


class Shrinker:
    """A greedy search that calls `fails` at most `runs_max` times."""

    def __init__(self, story: Story, fails: Callable[[Story], bool], *, runs_max: int) -> None:
        self._story, self._fails, self._runs_max = story, fails, runs_max
        self._tried = {str(story)}

    def shrink(self) -> Story:
        previous = None
        while previous != self._story:
            previous = self._story
            self._remove_parts()
            self._remove_steps()
            self._remove_options()
            self._shorten_waits()
        site = {name: options for name, options in self._story.site.items() if options or name not in ALWAYS}
        return replace(self._story, site=site)

    def _try(self, **changes: object) -> None:
        story = replace(self._story, **changes)
        if len(self._tried) <= self._runs_max and str(story) not in self._tried and is_complete(story.site):
            self._tried.add(str(story))
            if self._fails(story):
                self._story = story

    def _remove_parts(self) -> None:
        for name in reversed(self._story.site):
            site = {other: options for other, options in self._story.site.items() if other != name}
            self._try(site=site, steps=tuple(step for step in self._story.steps if step.split()[0] != name))

    def _remove_steps(self) -> None:
        for size in (8, 3, 1):
            for end in range(len(self._story.steps), 0, -size):
                steps = self._story.steps
                self._try(steps=steps[: max(0, end - size)] + steps[end:])

    def _remove_options(self) -> None:
        for name, options in self._story.site.items():
            for key in options:
                rest = {other: value for other, value in self._story.site[name].items() if other != key}
                self._try(site=self._story.site | {name: rest})

    def _shorten_waits(self) -> None:
        for index, step in enumerate(self._story.steps):
            if step.startswith("wait") and (seconds := float(step.split()[1])) > 5:
                steps = self._story.steps
                self._try(steps=(*steps[:index], f"wait {seconds // 2:g}", *steps[index + 1 :]))
