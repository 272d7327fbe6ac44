"""The link that a probe works on: one of a configuration, or one made of options."""

from __future__ import annotations

import ssl
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias, TypeVar

import click
from pydantic import ValidationError

from gateway.config.load import load
from gateway.config.models import Link
from gateway.config.scalars import choice
from gateway.config.site import LinkSpec
from gateway.core.errors import ConfigError, Problem
from gateway.core.point import Value
from gateway.pipeline.plan.kinds import kinds

M = TypeVar("M", bound=Link)
Tls: TypeAlias = ssl.SSLContext | None
OpenTls: TypeAlias = Callable[[LinkSpec, M], tuple[Tls, Iterable[Problem]]]
"""What a link's certificates come to, and what is wrong with them."""

_CALLED: Final = {"key_file": "key", "serial": "line"}
"""Keys of a link whose options have another name."""


def link_of_config(
    directory: str, name: str, model: type[M], open_tls: OpenTls[M], *, what: str
) -> tuple[M, Tls]:
    """A link where the gateway asks, of the configuration in a directory. Raises `ConfigError`.

    `what`: what people call it.
    """
    site = load(Path(directory), kinds())
    links = {key: spec for key, spec in site.links.items() if isinstance(spec.model, model)}
    spec = links.get(name)
    if spec is None or not isinstance(spec.model, model):
        raise ConfigError(f"{directory}: found no {what} {name!r}, expected {choice(name, links)}")
    context, problems = open_tls(spec, spec.model)
    if found := list(problems):
        raise ConfigError("\n".join(site.located(found)))
    return spec.model, context


def link_of_options(
    driver: str, options: Mapping[str, Any], model: type[M], open_tls: OpenTls[M]
) -> tuple[M, Tls]:
    """A link of what would stand in YAML; None is not there. Raises `click.UsageError`."""
    given = {
        key: str(value) if isinstance(value, Path) else value
        for key, value in options.items()
        if value is not None
    }
    try:
        link = model.model_validate({"driver": driver, **given})
    except ValidationError as error:
        detail = error.errors(include_url=False)[0]
        raise click.UsageError(f"{_option(detail['loc'])}{detail['msg']}") from None
    _refuse(link.problems())
    context, problems = open_tls(LinkSpec(name="device", driver=driver, model=link, path=()), link)
    _refuse(problems)
    return link, context


def _refuse(problems: Iterable[Problem]) -> None:
    for problem in problems:
        raise click.UsageError(f"{_option(problem.path)}found {problem.found}, expected {problem.expected}")


def _option(path: tuple[str | int, ...]) -> str:
    if not path:
        return ""
    key = str(path[0])
    return f"--{_CALLED.get(key, key).replace('_', '-')}: "


def is_meant(request: str, *, is_sure: bool, effect: str = "this changes something") -> bool:
    """Whether to send what changes a device: asks who sits there.

    Raises `click.UsageError` where nobody does.
    """
    if is_sure:
        return True
    if not sys.stdin.isatty():
        raise click.UsageError(f"{request}: {effect}; --yes if it is meant")
    return click.confirm(f"{request}. Send it?")


def shown(value: Value) -> str:
    """A value in a line of an answer."""
    if value is None:
        return "-"
    return str(value).lower() if isinstance(value, bool) else str(value)
