"""Loads and validates an uplink's passwords, certificates and keys before a reload stops anything."""

from __future__ import annotations

from gateway.config.site import Site, UplinkSpec
from gateway.core.errors import Problem
from gateway.kit.mqtt.credentials import Credentials, read_credentials
from gateway.uplink.mqtt.config import BrokerUplink


def load_credentials(site: Site, spec: UplinkSpec) -> tuple[Credentials | None, list[Problem]]:
    """Read an uplink's credential files. If any is unusable, return None and all problems found."""
    model = spec.model
    assert isinstance(model, BrokerUplink)
    return read_credentials(
        model,
        path=spec.path,
        owner={"uplink": spec.name},
        directory=site.directory,
        alpn=model.alpn_protocol,
        sas_key_file=model.sas_key_file,
    )
