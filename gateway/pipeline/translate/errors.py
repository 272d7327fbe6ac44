"""The exception for a rule that cannot be compiled."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.core.errors import ConfigError, Problem


class RuleError(ConfigError):
    """A rule is invalid.

    `problems` lists every error, with paths relative to the rule, for example ("topic",).
    """

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems = tuple(problems)
        super().__init__("; ".join(map(str, self.problems)))


def did_you_mean(name: str, candidates: Iterable[str]) -> str:
    """Return ` (did you mean 'x'?)` if a candidate is similar, otherwise an empty string."""
    import difflib

    near = difflib.get_close_matches(name, sorted(candidates), n=1)
    return f" (did you mean {near[0]!r}?)" if near else ""
