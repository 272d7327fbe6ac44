"""The drivers and uplinks available in a configuration. Only those that a site uses are imported."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

from drivers.kinds import DEFAULT_DRIVER, SHIPPED_DRIVERS
from gateway.config.kinds import DriverModels, Kinds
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
from gateway.pipeline.plan.uplink_plugins import load_config_model, uplink_error, uplink_kinds

if TYPE_CHECKING:
    from gateway.disk.secret_files import SecretFile
T = TypeVar("T")


class Registry(Mapping[str, T]):
    """Maps each of `names()` to `load(name)`, unless that is None. Results are cached.

    A lookup imports only the plug-in that it names.
    """

    def __init__(self, names: Callable[[], Collection[str]], load: Callable[[str], T | None]) -> None:
        self._names: Final = names
        self._load: Final = load
        self._cache: Final[dict[str, T]] = {}  # a driver's models are looked up for every tag

    def __getitem__(self, name: str) -> T:
        part = self._cache.get(name)
        if part is None:
            part = self._load(name) if name in self._names() else None
            if part is None:
                raise KeyError(name)
            self._cache[name] = part
        return part

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and super().__contains__(name)

    def __iter__(self) -> Iterator[str]:
        return (name for name in self._names() if name in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


def _driver_models(kind: str) -> DriverModels | None:
    """Return the models of a driver, or None if links cannot use it."""
    return None if driver_error(kind) else driver_plugin(kind).models()


def _unusable_reason(kind: str) -> str | None:
    """Return why a built-in or installed driver is unusable, or None."""
    reason = driver_error(kind)
    return reason if reason and not has_only_documents(kind) else None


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
        drivers=Registry(driver_names, _driver_models),
        unusable=Registry(lambda: {*SHIPPED_DRIVERS, *driver_names()}, _unusable_reason),
        implicit_driver=DEFAULT_DRIVER,
        uplinks=Registry(uplink_kinds, lambda kind: None if uplink_error(kind) else load_config_model(kind)),
        unusable_uplinks=Registry(uplink_kinds, lambda kind: uplink_error(kind) or None),
        documents=Registry(driver_names, document_models),
        document_types=DocumentKinds(),
        maps=installed_maps(),
        state=default_state_dir if state is None else lambda _: state,
        tried=tried or {},
        instead=instead or {},
        installed=driver_names,
        shipped=SHIPPED_DRIVERS,
        secret_files=_secret_files,
    )
