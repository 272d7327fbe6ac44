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
from typing import TYPE_CHECKING, Any, Final, Protocol, runtime_checkable

import msgspec

from gateway.core.document import DocumentKind
from gateway.core.document_transport import MakeDestination, MakeSource
from gateway.core.driver import CompiledLink, CompileLink, CompileServer
from gateway.core.point import Value
from gateway.core.validation import OwnRules, Validate
from gateway.core.way import Explainer

if TYPE_CHECKING:  # only named here, as in `driver`
    from pathlib import Path

    import click

    from gateway.config.draft import Draft
    from gateway.config.kinds import DocumentModels, DriverModels
    from gateway.config.maps import Given, Reading

CONTRACT: Final = 1
"""Version of the interfaces in `gateway.core.driver` and in this module."""


class CaseCodec(Protocol):
    """Runs test cases of device maps and sites with the driver's own code.

    Raises ValueError with a text for people.
    """

    @property
    def MODEL(self) -> Mapping[str, object]:  # noqa: N802 - a constant of a module
        """Keys of a link for test cases, which is never opened."""
        ...

    @property
    def DEVICE(self) -> Mapping[str, object]:  # noqa: N802 - as above
        """Keys of a device on this link, besides `link`."""
        ...

    def read_case(self, parts: CompiledLink, given: Mapping[str | int, Given]) -> Reading:
        """Tag → (value, quality), for every tag whose bytes are given."""
        ...

    def write_case(
        self, parts: CompiledLink, tag: str, value: Value, given: Mapping[str | int, Given]
    ) -> tuple[bytes, ...]:
        """The frames that are sent to set a tag."""
        ...


@runtime_checkable
class AddressingCases(Protocol):
    """A `CaseCodec` for devices whose number depends on what they speak, and is never part of a map."""

    def device_keys(self, template: Mapping[str, object]) -> Mapping[str, object]:
        """Keys that a device with this template needs besides `link` and `DEVICE`."""
        ...


class ImportFormat(msgspec.Struct, frozen=True, kw_only=True):
    """A file format for `gateway import NAME FILE`.

    `read(data, file, **options)` gets the options that were given, by the names of their parameters. It
    raises `ConfigError` if the file does not have this format.
    `asks_device`: FILE is the address of a device, which `read` asks; `data` is empty then.
    """

    name: str
    note: str = ""  # shown after the name in the help
    read: Callable[..., Draft]
    options: Sequence[click.Option] = ()
    asks_device: bool = False


class ServedPlant(Protocol):
    """Serves the simulated plant of `gateway demo` with this protocol, on 127.0.0.1."""

    @property
    def address(self) -> str:
        """Address on which it listens."""
        ...

    def refresh(self, noise: Callable[[float], float]) -> None:
        """Take over the current state of the plant, which clients then read."""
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

    def models(self) -> DriverModels | None:
        """The keys of links, devices and tags."""
        return None

    def client(self) -> CompileLink | None:
        """`compile_link`, for links on which the gateway reads devices and sends them commands."""
        return None

    def server(self) -> CompileServer | None:
        """`compile_server`, for links on which others read the gateway's points."""
        return None

    def explain(self) -> Explainer | None:
        """The steps inside the driver, for `gateway explain`."""
        return None

    def cases(self) -> CaseCodec | None:
        """For test cases of device maps and sites."""
        return None

    def document(self, kind: str) -> DocumentKind | None:  # noqa: ARG002 - one of `document_types`
        """Reads and writes documents of this type."""
        return None

    def document_models(self) -> DocumentModels | None:
        """The keys of sources and destinations of documents."""
        return None

    def document_source(self) -> MakeSource | None:
        """Makes a source for `documents: sources`."""
        return None

    def document_destination(self) -> MakeDestination | None:
        """Makes a destination for `documents: destinations`."""
        return None

    # Commands for commissioning

    def probe(self) -> click.Command | None:
        """`gateway probe KIND …`: asks one device by hand."""
        return None

    def scan(self) -> click.Command | None:
        """`gateway scan KIND …`: finds devices and their addresses, without writing anything to them.

        The web console offers it if it takes `DIR LINK --out FILE`, which gets a draft of a configuration.
        """
        return None

    def simulate(self) -> click.Command | None:
        """`gateway simulate KIND …`: simulates devices."""
        return None

    def site_simulator(self) -> Callable[[Any], Coroutine[Any, Any, None]] | None:
        """A `gateway.client.simulate.site.SiteSimulator` for this driver's part of `gateway demo plant`."""
        return None

    def validate(self) -> Validate | None:
        """`gateway validate KIND FILE…`: judges files or messages by the rules of their standard."""
        return None

    def validate_by(self, packages: Sequence[Path], profiles: Sequence[str]) -> OwnRules:  # noqa: ARG002
        """As `validate`, by the user's own definitions too: `gateway validate --package PATH --profile URL`.

        Raises `ValueError` for what cannot be read, is missing, or where there are no such definitions.
        """
        raise ValueError("its files have no profiles")

    def recognises(self, start: bytes) -> bool:  # noqa: ARG002 - nothing can be told from it
        """Whether a file that begins so is surely one for `validate`: then nobody has to say KIND."""
        return False

    def command(self) -> click.Command | None:
        """`gateway KIND …`: further commands for this protocol, usually a group."""
        return None

    def import_formats(self) -> Sequence[ImportFormat]:
        """Formats for `gateway import`."""
        return ()

    def serve_plant(self, plant: Any, port: int) -> ServedPlant | None:  # noqa: ARG002 - 0: any port
        """Serves the `gateway.client.plant.Plant` of `gateway demo`. Only called for the default driver."""
        return None
