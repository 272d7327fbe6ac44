"""Builds the link for a probe, from a configuration or from command-line options."""

from __future__ import annotations

import ssl
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias, TypeVar

import click
from pydantic import ValidationError

from gateway.config.load import load
from gateway.config.model import Model
from gateway.config.models import Link
from gateway.config.parsing.scalars import choice
from gateway.config.site import LinkSpec
from gateway.core.errors import ConfigError, Problem
from gateway.core.point import Value
from gateway.pipeline.plan.kinds import kinds

AnyModel = TypeVar("AnyModel", bound=Model)
M = TypeVar("M", bound=Link)
Tls: TypeAlias = ssl.SSLContext | None
OpenTls: TypeAlias = Callable[[LinkSpec, M], tuple[Tls, Iterable[Problem]]]
"""A function that returns a link's TLS context and any problems with its certificates."""

_OPTION_NAMES: Final = {"key_file": "key", "serial": "line"}
"""Link keys whose command-line option has a different name."""


def link_of_config(
    directory: str, name: str, model: type[M], open_tls: OpenTls[M], *, what: str
) -> tuple[M, Tls]:
    """Load a client link from the configuration in `directory`. Raises `ConfigError`.

    `what` is the term for this kind of link in error messages.
    """
    site = load(Path(directory), kinds())
    links = {key: spec for key, spec in site.links.items() if isinstance(spec.model, model)}
    spec = links.get(name)
    if spec is None or not isinstance(spec.model, model):
        raise ConfigError(f"{directory}: found no {what} {name!r}, expected {choice(name, links)}")
    context, problems = open_tls(spec, spec.model)
    if problem_list := list(problems):
        raise ConfigError("\n".join(site.located(problem_list)))
    return spec.model, context


def link_of_options(
    driver: str, options: Mapping[str, Any], model: type[M], open_tls: OpenTls[M]
) -> tuple[M, Tls]:
    """Build a link from options that mirror its YAML keys, ignoring None. Raises `click.UsageError`."""
    link = model_of_options(driver, options, model)
    context, problems = open_tls(LinkSpec(name="device", driver=driver, model=link, path=()), link)
    _raise_first_problem(problems)
    return link, context


def model_of_options(driver: str, options: Mapping[str, Any], model: type[AnyModel]) -> AnyModel:
    """Build any driver's model from options that mirror its YAML keys. Raises `click.UsageError`."""
    settings = {
        key: str(value) if isinstance(value, Path) else value
        for key, value in options.items()
        if value is not None
    }
    try:
        link = model.model_validate({"driver": driver, **settings})
    except ValidationError as error:
        detail = error.errors(include_url=False)[0]
        raise click.UsageError(f"{_option(detail['loc'])}{detail['msg']}") from None
    _raise_first_problem(link.problems())
    return link


def _raise_first_problem(problems: Iterable[Problem]) -> None:
    for problem in problems:
        raise click.UsageError(f"{_option(problem.path)}found {problem.found}, expected {problem.expected}")


def _option(path: tuple[str | int, ...]) -> str:
    if not path:
        return ""
    key = str(path[0])
    return f"--{_OPTION_NAMES.get(key, key).replace('_', '-')}: "


def confirm_request(request: str, *, is_sure: bool, effect: str = "this changes the device") -> bool:
    """Prompt the user to confirm a request that changes a device, unless `is_sure`.

    Raises `click.UsageError` if standard input is not a terminal.
    """
    if is_sure:
        return True
    if not sys.stdin.isatty():
        raise click.UsageError(f"{request}: {effect}; pass --yes to confirm")
    return click.confirm(f"{request}. Send it?")


def format_value(value: Value) -> str:
    """Format a value for the probe's output."""
    if value is None:
        return "-"
    return str(value).lower() if isinstance(value, bool) else str(value)
