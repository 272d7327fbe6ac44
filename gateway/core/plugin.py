"""The parts of a driver. Its `plugin.py` names them, and imports each one only when it is needed:

```python
class HwmonPlugin(DriverPlugin):
    contract = 1

    def models(self) -> DriverModels:
        from hwmon.models import MODELS

        return MODELS

    def client(self) -> CompileLink:
        from hwmon.link import compile_link

        return compile_link


PLUGIN = HwmonPlugin()
```

Commands are those of click. `scan()` returns `gateway scan hwmon …`:

```python
    def scan(self) -> click.Command:
        from hwmon.sensors import scan

        return scan
```
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Final, Protocol, runtime_checkable

import msgspec

from gateway.core.driver import CompiledLink, CompileLink, CompileServer
from gateway.core.point import Value

if TYPE_CHECKING:
    from gateway.core.contracts.document_transport import MakeDestination, MakeSource
    from gateway.core.contracts.explain_steps import Explainer
    from gateway.core.documents.document import DocumentKind
    from gateway.core.validation import CustomValidator, Validate

if TYPE_CHECKING:  # needed only for annotations
    from pathlib import Path

    from click import Command, Option

    from gateway.config.draft import Draft
    from gateway.config.kinds import DocumentModels, DriverModels
    from gateway.config.mapfiles.maps import RawData, TagReadings
    from gateway.config.site import LinkSpec
    from gateway.core.contracts.browse import MakeBrowser
    from gateway.core.contracts.connection_test import Tester
    from gateway.core.contracts.map_discovery import MapDiscovery
    from gateway.core.contracts.trust import TrustStore
else:  # `help()` evaluates the annotations of structs
    Draft = Command = Option = object

CONTRACT: Final = 1
"""Version of the interfaces in `gateway.core.driver` and in this module."""


class CaseCodec(Protocol):
    """Runs test cases of device maps and sites with the driver's own code.

    Methods raise ValueError with a human-readable message.
    """

    @property
    def MODEL(self) -> Mapping[str, object]:  # noqa: N802 - implemented by a module constant
        """The configuration keys of the link used in test cases. It is never opened."""
        ...

    @property
    def DEVICE(self) -> Mapping[str, object]:  # noqa: N802 - implemented by a module constant
        """The configuration keys of a device on this link, besides `link`."""
        ...

    def read_case(self, parts: CompiledLink, given: Mapping[str | int, RawData]) -> TagReadings:
        """Decode the given bytes and return (value, quality) for each tag that they cover."""
        ...

    def write_case(
        self, parts: CompiledLink, tag: str, value: Value, given: Mapping[str | int, RawData]
    ) -> tuple[bytes, ...]:
        """Return the frames that would be sent to write a tag."""
        ...


@runtime_checkable
class AddressingCases(Protocol):
    """A `CaseCodec` for devices whose address depends on their protocol and is never part of a map."""

    def device_keys(self, template: Mapping[str, object]) -> Mapping[str, object]:
        """Return the keys that a device with this template needs besides `link` and `DEVICE`."""
        ...


class ImportFormat(msgspec.Struct, frozen=True, kw_only=True):
    """A file format for `gateway import NAME FILE`.

    `read(data, file, **options)` receives the given options by parameter name. It raises `ConfigError` if the
    file does not have this format.
    With `asks_device`, FILE is the address of a device that `read` queries, and `data` is empty.
    """

    name: str
    note: str = ""  # shown after the name in the help
    read: Callable[..., Draft]
    options: Sequence[Option] = ()
    asks_device: bool = False


class ServedPlant(Protocol):
    """Serves the simulated plant of `gateway demo` with this protocol, on 127.0.0.1."""

    @property
    def address(self) -> str:
        """The address on which the server listens."""
        ...

    def refresh(self, noise: Callable[[float], float]) -> None:
        """Copy the plant's current state into the values that clients read."""
        ...

    async def serve(self, ready: Callable[[], None]) -> None:
        """Serve until cancelled. `ready` is called once clients can connect. Raises `LinkError`."""
        ...


class DriverPlugin:
    """One kind of driver. Methods of missing parts return None. Links need `models` and `client`."""

    contract: int = 0  # the `CONTRACT` for which it was written
    document_types: tuple[str, ...] = ()  # types of documents that `document` supports: `type:` of sources
    # Files with secrets that it keeps in the state directory: a pattern such as "name/*/key.pem", and what
    # they hold. Backups leave them out by default.
    secret_files: tuple[tuple[str, str], ...] = ()
    command_summary: str = ""  # the line of `command` in `gateway --help`, which otherwise has to import it
    # By "module:Class", the names of the optional protocols that each part of the driver implements.
    # Only tests read it: the gateway detects a protocol by the names of its members.
    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]] | None] = None

    def models(self) -> DriverModels | None:
        """Return the configuration models of links, devices and tags."""
        return None

    def client(self) -> CompileLink | None:
        """Return `compile_link`, for links on which the gateway reads devices and sends them commands."""
        return None

    def server(self) -> CompileServer | None:
        """Return `compile_server`, for links on which clients read the gateway's points."""
        return None

    def explain(self) -> Explainer | None:
        """Return the explainer that shows the driver's internal steps in `gateway explain`."""
        return None

    def cases(self) -> CaseCodec | None:
        """Return the codec that runs test cases of device maps and sites."""
        return None

    def document(self, kind: str) -> DocumentKind | None:  # noqa: ARG002 - one of `document_types`
        """Return the reader and writer for documents of this type."""
        return None

    def document_models(self) -> DocumentModels | None:
        """Return the configuration models of document sources and destinations."""
        return None

    def document_source(self) -> MakeSource | None:
        """Return the factory for entries of `documents: sources`."""
        return None

    def document_destination(self) -> MakeDestination | None:
        """Return the factory for entries of `documents: destinations`."""
        return None

    def browse(self) -> MakeBrowser | None:
        """Return the factory of the `Browser` with which the console finds a device's tags."""
        return None

    def map_discoveries(self) -> dict[str, MapDiscovery]:
        """Return, by name, the ways in which the console can read a map from a device. They need `browse`."""
        return {}

    def connection_tester(self, model: object) -> Tester | None:  # noqa: ARG002 - the default has none
        """Return the console's test for the link, document source or destination with these settings."""
        return None

    def trust_store(self, link: LinkSpec, config_dir: Path, state: Path) -> TrustStore | None:  # noqa: ARG002
        """Return the certificates that a link manages itself, for the console's Certificates page."""
        return None

    # Commands for commissioning

    def probe(self) -> Command | None:
        """Return the command `gateway probe KIND …`, which queries one device manually."""
        return None

    def scan(self) -> Command | None:
        """Return the command `gateway scan KIND …`, which finds devices and their addresses without writing
        to them.

        The web console offers it if it takes `DIR LINK --out FILE` and writes a draft configuration to FILE.
        Its options `--host`, `--port`, `--line` and `--transport` are offered in place of a link.
        """
        return None

    def simulate(self) -> Command | None:
        """Return the command `gateway simulate KIND …`, which simulates devices."""
        return None

    def site_simulator(self) -> Callable[[Any], Coroutine[Any, Any, None]] | None:
        """Return a `gateway.kit.simulate.site.SiteSimulator` for this driver's part of `gateway demo
        plant`.
        """
        return None

    def validate(self) -> Validate | None:
        """Return the validator for `gateway validate KIND FILE…`, which checks files
        against their standard.
        """
        return None

    def validate_by(self, packages: Sequence[Path], profiles: Sequence[str]) -> CustomValidator:  # noqa: ARG002
        """Return a validator that also uses custom definitions: `gateway validate --package PATH --profile
        URL`.

        Raises `ValueError` if a definition is unreadable or missing, or if the driver does not support
        profiles.
        """
        raise ValueError("this format does not support profiles")

    def recognises(self, start: bytes) -> bool:  # noqa: ARG002 - the default recognises nothing
        """Return whether a file with this prefix is certainly for this driver's `validate`, so that KIND can
        be omitted.
        """
        return False

    def command(self) -> Command | None:
        """Return the command `gateway KIND …`, usually a group of further commands for this protocol."""
        return None

    def import_formats(self) -> Sequence[ImportFormat]:
        """Return the formats that the driver adds to `gateway import`."""
        return ()

    def serve_plant(self, plant: Any, port: int) -> ServedPlant | None:  # noqa: ARG002 - 0: any port
        """Return a server for the `gateway.kit.simulate.plant.Plant` of `gateway demo`.

        Only called for the default driver.
        """
        return None
