"""A story: a site and the steps of its life, as plain data that can be printed, edited and replayed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import yaml

Options = dict[str, Any]
Site = dict[str, Options]


@dataclass(frozen=True)
class Story:
    """The complete input of a simulation.

    `seed` decides delays and torn writes. `site` has the options of each part. A step is `wait SECONDS` or
    `PART VERB ARGUMENT...`. Any subset of the parts, options and steps is a story too.
    """

    seed: int
    site: Site
    steps: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Story:
        data = yaml.safe_load(text)
        return cls(data["seed"], data["site"] or {}, tuple(data["steps"] or ()))

    def __str__(self) -> str:
        parts = [
            f"  {name}: {yaml.safe_dump(options, default_flow_style=True, width=200).strip()}"
            for name, options in self.site.items()
        ]
        steps = [f"  - {step}" for step in self.steps]
        return "\n".join([f"seed: {self.seed}", "site:", *parts, "steps:", *steps, ""])
