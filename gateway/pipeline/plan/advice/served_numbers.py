"""Finds the served points whose integer type cannot carry their values."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.config.load import ConfigErrors
from gateway.config.resolve.served_tables import ValidExposures, source_tag
from gateway.config.section_models.servers import SCALE_EXPECTED
from gateway.config.site import Site
from gateway.core import quality as q
from gateway.core.errors import Problem
from gateway.core.formatting import exact
from gateway.core.point import ValueType


def unscaled_floats(site: Site | ValidExposures) -> dict[str, Problem]:
    """Return the floats that lose their decimals without a `scale`, by their server and address.

    A site with such points runs, but no import or form may add one.
    """
    problems = {}
    for rule in site.expose:
        for exposed in rule.points:
            model, is_float = exposed.model, exposed.declared.type is ValueType.FLOAT
            if is_float and model.integers and "scale" not in model.model_fields_set:
                wire = model.wire_form(ValueType.FLOAT)
                is_fraction = wire is not None and wire.full_scale
                problems[f"{rule.model.server} {rule.model.signal(model)}"] = Problem(
                    (*exposed.path, "scale"),
                    f"the float {source_tag(site, exposed)} as an integer on {rule.link}",
                    "a scale with the value of 100 %, such as scale: 24" if is_fraction else SCALE_EXPECTED,
                )
    return problems


def require_scales(before: Site, after: Site) -> None:
    """Raise `ConfigErrors` if an edit puts a float into an integer type without a `scale`."""
    known = unscaled_floats(before)
    if new := [problem for place, problem in unscaled_floats(after).items() if place not in known]:
        raise ConfigErrors(after.located(new))


def unfit_ranges(site: Site) -> Iterator[Problem]:
    """Yield a warning for each point whose tag has a `range` that its type cannot carry."""
    for rule in site.expose:
        for exposed in rule.points:
            model = exposed.model
            if model.expr or model.command_only or not (integers := model.integers):
                continue
            device, _, tag = (name := source_tag(site, exposed)).partition("/")
            point, wire = site.devices[device].tags[tag].point, model.wire_form(exposed.declared.type)
            if wire is None or point.low is None or point.high is None:
                continue
            ends = [exposed.conversion(wire).to_wire(end, q.GOOD)[0] for end in (point.low, point.high)]
            if not all(isinstance(end, int | float) and round(end) in integers for end in ends):
                yield Problem(
                    (*exposed.path, "scale"),
                    f"{name} on {rule.link}, whose range {exact(point.low)} to {exact(point.high)} does not "
                    f"fit its type's counts of {integers[0]} to {integers[-1]}",
                    "a larger scale or another type: values beyond these counts reach no client",
                )
