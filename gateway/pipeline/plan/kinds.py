"""The drivers and uplinks available in a configuration. Only those that a site uses are imported."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from drivers.kinds import DEFAULT_DRIVER, SHIPPED_DRIVERS
from gateway.config.kinds import DocumentModels, DriverModels, Kinds
from gateway.config.mapfiles.maps import installed_maps
from gateway.disk.state_directory import default_state_dir
from gateway.pipeline.plan.document_kinds import DocumentKinds
from gateway.pipeline.plan.plugins import (
    document_models,
    driver_error,
    driver_names,
    driver_plugin,
    has_only_documents,
)
from gateway.pipeline.plan.uplink_plugins import UnusableUplinks, UplinkModels

if TYPE_CHECKING:
    from gateway.disk.secret_files import SecretFile


class _Drivers(Mapping[str, DriverModels]):
    """The models of every driver that a link can have."""

    def __init__(self) -> None:
        self._cache: Final[dict[str, DriverModels]] = {}  # cached because it is looked up for every tag

    def __getitem__(self, kind: str) -> DriverModels:
        models = self._cache.get(kind)
        if models is None:
            models = driver_plugin(kind).models() if kind in self else None
            if models is None:
                raise KeyError(kind)
            self._cache[kind] = models
        return models

    def __contains__(self, kind: object) -> bool:
        return isinstance(kind, str) and kind in driver_names() and not driver_error(kind)

    def __iter__(self) -> Iterator[str]:
        return (kind for kind in driver_names() if kind in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class _Unusable(Mapping[str, str]):
    """Maps each unusable built-in or installed driver to the reason."""

    def __getitem__(self, kind: str) -> str:
        if kind not in self:
            raise KeyError(kind)
        return driver_error(kind)

    def __contains__(self, kind: object) -> bool:
        if not isinstance(kind, str) or kind not in {*SHIPPED_DRIVERS, *driver_names()}:
            return False
        return bool(driver_error(kind)) and not has_only_documents(kind)

    def __iter__(self) -> Iterator[str]:
        return (kind for kind in {*SHIPPED_DRIVERS, *driver_names()} if kind in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class _Documents(Mapping[str, DocumentModels]):
    """The configuration models of every driver that provides document sources or destinations."""

    def __getitem__(self, kind: str) -> DocumentModels:
        models = document_models(kind) if kind in driver_names() else None
        if models is None:
            raise KeyError(kind)
        return models

    def __iter__(self) -> Iterator[str]:
        return (kind for kind in driver_names() if document_models(kind) is not None)

    def __len__(self) -> int:
        return sum(1 for _ in self)


def _secret_files() -> dict[str, str]:
    usable = [kind for kind in driver_names() if not driver_error(kind) or has_only_documents(kind)]
    return dict(entry for kind in usable for entry in driver_plugin(kind).secret_files)


def state_secrets() -> tuple[SecretFile, ...]:
    """Return the secret files in the state directory, including those of features and drivers."""
    from gateway.disk.secret_files import declared_secrets  # lazy import: only needed for backups

    return declared_secrets(_secret_files())


def kinds(
    *,
    state: Path | None = None,
    tried: Mapping[str, bytes] | None = None,
    instead: Mapping[Path, bytes | None] | None = None,
) -> Kinds:
    """Return the configuration models of all drivers and uplinks, imported on demand.

    `state` is the gateway's state directory, or None for the default. For `tried` and `instead`, see `Kinds`.
    """
    return Kinds(
        drivers=_Drivers(),
        unusable=_Unusable(),
        implicit_driver=DEFAULT_DRIVER,
        uplinks=UplinkModels(),
        unusable_uplinks=UnusableUplinks(),
        documents=_Documents(),
        document_types=DocumentKinds(),
        maps=installed_maps(),
        state=default_state_dir if state is None else lambda _: state,
        tried=tried or {},
        instead=instead or {},
        installed=driver_names,
        shipped=SHIPPED_DRIVERS,
        secret_files=_secret_files,
    )
