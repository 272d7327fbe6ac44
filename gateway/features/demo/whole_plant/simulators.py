"""Finds the simulators that a site needs, one for each of its drivers."""

from __future__ import annotations

from importlib.util import find_spec

from drivers.kinds import DRIVER_LIBRARIES, PLANT_EXTRAS
from gateway.config.document_models import DocumentsSpec
from gateway.config.plugins.installing import install_instructions
from gateway.config.site import Site
from gateway.core.errors import GatewayError
from gateway.kit.simulate.site import SiteSimulator
from gateway.pipeline.plan.plugins import load_driver_part


def require_extras() -> None:
    """Raise `GatewayError` if extras are missing.

    The message lists them and the command that installs them.
    """
    missing = sorted(
        {extra for module, (_, extra) in DRIVER_LIBRARIES.items() if find_spec(module) is None} & PLANT_EXTRAS
    )
    if missing:
        command = install_instructions(*missing)
        raise GatewayError(f"the plant needs extras that are not installed ({', '.join(missing)}): {command}")


def simulators_of(site: Site) -> dict[str, SiteSimulator]:
    """Return the site's simulators by driver name. Raises `GatewayError` if a driver has no simulator."""
    kinds = [link.driver for link in site.links.values() if not link.is_server]
    if (documents := site.section(DocumentsSpec)) is not None:
        kinds += [end.driver for end in documents.sources.values()]
        kinds += [end.driver for end in documents.destinations.values()]
    simulators = {}
    for kind in kinds:
        simulator = load_driver_part(kind, lambda driver: driver.site_simulator())
        if simulator is None:
            raise GatewayError(
                f"{site.directory}: found driver {kind}, expected one that simulates its devices"
            )
        simulators[kind] = simulator
    return simulators
