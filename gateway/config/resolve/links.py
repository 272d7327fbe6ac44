"""Validates links and uplinks with the model of their kind, and checks that no two links share a connection
or port.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from collections.abc import Mapping as MappingOf
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple, TypeVar, get_args, get_origin

from gateway.config.credentials import credential_name, credential_path, missing_credential_hint
from gateway.config.faults import Collector, locate, validate
from gateway.config.keys.proxy import HttpProxy
from gateway.config.kinds import Kinds
from gateway.config.model import Model
from gateway.config.models import Link, ServerLink
from gateway.config.parsing.scalars import choice, closest_match, format_choices, format_value
from gateway.config.parsing.tree import FilePosition, Mapping, Node, to_python
from gateway.config.referenced_files import (
    CERTIFICATE_KEYS,
    Connection,
    ReferencedFile,
    check_readable,
    describe_failure,
    paired,
)
from gateway.config.site import LinkSpec, UplinkSpec
from gateway.config.values import FileRef, expected_name, is_name

ModelT = TypeVar("ModelT", bound=Model)


class DeviceLink(NamedTuple):
    """The link that a device uses. `is_sound` is False if the link's own configuration is invalid."""

    name: str
    driver: str
    is_sound: bool


class Links:
    """The `links` section, plus the implicit links of devices that have their own `host`."""

    def __init__(
        self, *, section: Node | None, kinds: Kinds, errors: Collector, gateway: str = "", pair: str = ""
    ) -> None:
        self.section = section
        self._gateway = gateway
        self._pair = pair
        self._kinds = kinds
        self._errors = errors
        self._drivers: dict[str, str] = {}  # link → driver, including invalid links
        # connection or port → name and file position of the link that uses it
        self._owners: dict[str, tuple[str, FilePosition]] = {}
        self.specs: dict[str, LinkSpec] = {}
        self._unusable: set[str] = set()  # links whose driver cannot be used
        self.left_out: set[str] = set()  # devices on unusable links
        if isinstance(section, Mapping):
            for name, node in section.items.items():
                self._link(name, section.places[name], node)

    def is_invalid(self, name: str) -> bool:
        """Return whether a link is declared but invalid. Its errors are reported separately."""
        return name in self._drivers and name not in self.specs

    def _link(self, name: str | int, position: FilePosition, node: Node) -> None:
        if not is_name(name):
            self._errors.add((position, f"{format_value(name)} as the name of a link", expected_name(name)))
            return
        self._drivers[str(name)] = ""
        if self._is_unusable(str(name), node):
            self._unusable.add(str(name))
            return
        kinds = self._kinds
        driver = kind_of(
            node,
            position,
            "driver",
            known=kinds.drivers,
            errors=self._errors,
            of_documents=kinds.documents,
        )
        if driver is None:
            return
        self._drivers[str(name)] = driver
        model, model_errors = validate(self._model_of(driver, node), node, to_python(node), position)
        for model_error in model_errors:
            self._errors.add(model_error)
        if model is None:
            return
        if isinstance(model, ServerLink) and model.attributes:
            key_position = locate(node, ("attributes",), position)
            self._errors.add(
                (key_position, "attributes on a server link", "attributes only on links that have devices")
            )
        if (missing := model.lacks()) is not None:
            problem, expected = missing
            expected += "; this link and its devices are skipped"
            warning = (locate(node, ("driver",), position), problem, expected)
            self._errors.leave_out(warning, entry=("links", str(name)))
            self._unusable.add(str(name))
            return
        connection = None if isinstance(model, ServerLink) else Connection("link", str(name))
        model = resolve_file_paths(model, node, position, self._errors, connection)
        spec = self._spec("links", str(name), driver, model)
        key_position = locate(node, (model.wire_key(),), position)
        advice = "another address" if isinstance(model, ServerLink) else ""
        if self._claim_connection(spec, key_position, advice=advice) and not model_errors:
            self.specs[spec.name] = spec

    def _spec(self, section: str, name: str, driver: str, model: Link) -> LinkSpec:
        pair = self._pair if self._pair and model.needed_output() is not None else ""
        return LinkSpec(
            name=name, driver=driver, model=model, path=(section, name), gateway=self._gateway, pair=pair
        )

    def _is_unusable(self, link: str, node: Node) -> bool:
        """Return whether the link's driver exists but is unusable, and warn if so. Other links still run."""
        kind = node.items.get("driver") if isinstance(node, Mapping) else None
        name = None if kind is None else to_python(kind)
        if kind is None or not isinstance(name, str) or name not in self._kinds.unusable:
            return False
        problem = f"driver '{name}', which cannot be used: {self._kinds.unusable[name]}"
        expected = "a driver that loads: this link and its devices are skipped"
        self._errors.leave_out((kind.place, problem, expected), entry=("links", link))
        return True

    def _model_of(self, driver: str, node: Node) -> type[Model]:
        models = self._kinds.drivers[driver]
        role = node.items.get("role") if isinstance(node, Mapping) else None
        if models.server is not None and role is not None and to_python(role) == models.server.role:
            return models.server.link
        return models.link

    def _claim_connection(self, spec: LinkSpec, position: FilePosition, *, advice: str) -> bool:
        wire = spec.model.wire()
        if wire is None:
            return True
        owner, first = self._owners.setdefault(wire, (spec.name, position))
        if first != position:
            advice = advice or f"another address, or the devices on the existing link '{owner}'"
            self._errors.add((position, f"a second link that uses {wire}", f"{advice} (first: {first})"))
        return first == position

    def of_device(self, name: str, position: FilePosition, node: Mapping) -> DeviceLink | None:
        """Return a device's link: the one that it names, or an implicit one created from its `host`."""
        link, host = node.items.get("link"), node.items.get("host")
        if link is not None and host is not None:
            self._errors.add(
                (node.places["host"], "both host and link", "only one of them: a link has its own host"),
                device=name,
            )
            return None
        if link is not None:
            return self._resolve_name(to_python(link), link.place, name)
        if host is not None:
            return self._implicit(name, node, host)
        if (port := node.items.get("port")) is not None and isinstance(path := to_python(port), str):
            expected = (
                f"a link for the serial line, and link: line in the device: links: {{line: {{driver: …, "
                f"port: {path}, serial: 9600-8N1}}}}"
            )
            self._errors.add((node.places["port"], "a serial port in a device", expected), device=name)
            return None
        if (key := next((key for key in node.items if closest_match(str(key), ["host"])), None)) is not None:
            expected = "host: with the device's address, or link: with the name of a link"
            self._errors.add((node.places[key], f"unknown key {format_value(key)}", expected), device=name)
            return None
        link_choices = (
            format_choices(self._drivers) if self._drivers else "with the name of an entry in links"
        )
        self._errors.add(
            (
                position,
                f"neither link nor host in device {name}",
                (
                    f"link: {link_choices}; or host: with the device's address; or only calculated "
                    "tags (expr:)"
                ),
            )
        )
        return None

    def _resolve_name(self, link: object, position: FilePosition, device: str) -> DeviceLink | None:
        if not isinstance(link, str) or link not in self._drivers:
            self._errors.add(
                (position, f"no link {format_value(link)}", choice(link, self._drivers)), device=device
            )
            return DeviceLink("", self._kinds.implicit_driver, is_sound=False)
        if link in self._unusable:
            self._errors.skipped["devices", device] = self._errors.skipped["links", link]
            self.left_out.add(device)
        driver = self._drivers[link]
        spec = self.specs.get(link)
        if spec is not None and spec.is_server:
            servers = {name for name, spec in self.specs.items() if spec.is_server}
            clients = [name for name in self._drivers if name not in servers]
            problem = f"the link {link}, which is a server and has no devices"
            self._errors.add((position, problem, format_choices(clients)), device=device)
            return DeviceLink(link, driver, is_sound=False)
        return DeviceLink(link, driver, is_sound=spec is not None) if driver else None

    def _implicit(self, device: str, node: Mapping, host: Node) -> DeviceLink:
        driver = self._kinds.implicit_driver
        link = DeviceLink(device, driver, is_sound=False)
        if driver in self._kinds.unusable:
            problem = f"host, which needs driver '{driver}': {self._kinds.unusable[driver]}"
            expected = "a driver that loads: this device is skipped"
            self._errors.leave_out((host.place, problem, expected), entry=("devices", device))
            self.left_out.add(device)
            return link
        if device in self._drivers:
            problem = f"host in device {device}, but a link named {device} exists"
            self._errors.add(
                (node.places["host"], problem, f"link: {device}, or another name"), device=device
            )
            return link
        model_type = self._kinds.drivers[driver].link
        model, errors = validate(model_type, node, model_type.implicit(driver, to_python(host)), host.place)
        for _, problem, expected in errors:
            self._errors.add((host.place, problem, expected), device=device)
        if model is None:
            return link
        spec = self._spec("devices", device, driver, model)
        if not self._claim_connection(
            spec, host.place, advice="one link under links: that these devices share"
        ):
            return link
        self.specs[device] = spec
        return link._replace(is_sound=True)


def kind_of(
    node: Node,
    position: FilePosition,
    key: str,
    *,
    known: MappingOf[str, Any],
    errors: Collector,
    of_documents: MappingOf[str, Any] | None = None,
) -> str | None:
    """Return the value of `driver:` or `kind:`, or report an error and return None if it is missing or
    unknown.

    `of_documents` are the document drivers, which belong in another section.
    """
    if not isinstance(node, Mapping):
        errors.add(
            (node.place, format_value(to_python(node)), f"a mapping with {key}: {format_choices(known)}")
        )
        return None
    kind = node.items.get(key)
    if kind is None:
        errors.add((position, f"no '{key}'", f"{key}: {format_choices(known)}"))
        return None
    value = to_python(kind)
    if isinstance(value, str) and value in known:
        return value
    if isinstance(value, str) and of_documents is not None and value in of_documents:
        expected = f"{format_choices(known)}; {value} is a driver for document sources and destinations"
        errors.add((kind.place, f"{key} '{value}' in a link", expected))
    else:
        if is_name(value):
            errors.missing.append(f"driver {value}")
        errors.add(
            (
                kind.place,
                f"unknown {key} {format_value(value).removeprefix('the number ')}",
                choice(value, known),
            )
        )
    return None


def uplinks(section: Node | None, kinds: Kinds, errors: Collector) -> tuple[dict[str, UplinkSpec], list[str]]:
    """Validate the `uplinks` section. Return the specs of the valid uplinks and the names of all."""
    specs: dict[str, UplinkSpec] = {}
    names: list[str] = []
    if not isinstance(section, Mapping):
        return specs, names
    for name, node in section.items.items():
        position = section.places[name]
        if not is_name(name):
            errors.add((position, f"{format_value(name)} as the name of an uplink", expected_name(name)))
            continue
        names.append(str(name))
        if _is_unusable(str(name), node, kinds, errors):
            continue
        kind = kind_of(node, position, "kind", known=kinds.uplinks, errors=errors)
        if kind is None:
            continue
        model, model_errors = validate(kinds.uplinks[kind], node, to_python(node), position)
        for model_error in model_errors:
            errors.add(model_error)
        if model is not None:
            model = resolve_file_paths(model, node, position, errors, Connection("uplink", str(name)))
        if model is not None and not model_errors:
            specs[str(name)] = UplinkSpec(name=str(name), kind=kind, model=model, path=("uplinks", str(name)))
    return specs, names


def _is_unusable(uplink: str, node: Node, kinds: Kinds, errors: Collector) -> bool:
    """Return whether the uplink's kind exists but is unusable, and warn if so. Other uplinks still run."""
    kind = node.items.get("kind") if isinstance(node, Mapping) else None
    name = None if kind is None else to_python(kind)
    if kind is None or not isinstance(name, str) or name not in kinds.unusable_uplinks:
        return False
    problem = f"kind '{name}', which cannot be used: {kinds.unusable_uplinks[name]}"
    expected = "a kind that loads: this uplink and its rules are skipped"
    errors.leave_out((kind.place, problem, expected), entry=("uplinks", uplink))
    return True


def resolve_file_paths(
    model: ModelT, node: Node, position: FilePosition, errors: Collector, connection: Connection | None = None
) -> ModelT:
    """Return the model with absolute file paths.

    Each path is resolved relative to the file that contains it. Of nested models, only `proxy` and the
    entries of mappings, such as `clients`, are included. `connection` is the link or uplink that the model
    describes.
    """
    update: dict[str, object] = {}
    proxy = vars(model).get("proxy")
    if isinstance(proxy, HttpProxy) and isinstance(node, Mapping) and "proxy" in node.items:
        update["proxy"] = resolve_file_paths(
            proxy, node.items["proxy"], node.places["proxy"], errors, connection
        )
    for name, key in _mappings_with_files(type(model)):
        written = node.items.get(key) if isinstance(node, Mapping) else None
        if isinstance(written, Mapping):
            update[name] = {
                entry: resolve_file_paths(
                    value, written.items.get(entry, written), written.place, errors, connection
                )
                for entry, value in getattr(model, name).items()
            }
    first = len(errors.referenced_files)
    for name, key, reference in _file_fields(type(model)):
        value = getattr(model, name)
        if value is None:
            continue
        if isinstance(value, list):
            positions = [locate(node, (key, index), position) for index in range(len(value))]
            update[name] = [
                _absolute(path, reference, key_position, errors, key=key, connection=connection)
                for path, key_position in zip(value, positions, strict=True)
            ]
        else:
            update[name] = _absolute(
                value, reference, locate(node, (key,), position), errors, key=key, connection=connection
            )
    errors.referenced_files[first:] = paired(errors.referenced_files[first:])
    return model.model_copy(update=update) if update else model


def named_files(model: Model) -> Iterator[tuple[str, FileRef]]:
    """Yield each file path in a model's direct fields, with the field's `FileRef` annotation."""
    for name, _key, reference in _file_fields(type(model)):
        if value := getattr(model, name):
            yield from ((path, reference) for path in (value if isinstance(value, list) else [value]))


def has_file_fields(model: type[Model]) -> bool:
    """Return whether a model has file path fields."""
    return bool(_file_fields(model))


@cache
def _file_fields(model: type[Model]) -> tuple[tuple[str, str, FileRef], ...]:
    """Return the name, key and annotation of each file path field. Cached: a site may have many links."""
    return tuple(
        (name, field.alias or name, reference)
        for name, field in model.model_fields.items()
        if (reference := file_reference(field)) is not None
    )


@cache
def _mappings_with_files(model: type[Model]) -> tuple[tuple[str, str], ...]:
    """Return the name and key of each field that maps names to models with file paths."""
    return tuple(
        (name, field.alias or name)
        for name, field in model.model_fields.items()
        if get_origin(field.annotation) is dict
        and isinstance(entry := get_args(field.annotation)[1], type)
        and issubclass(entry, Model)
        and has_file_fields(entry)
    )


def _absolute(
    value: str,
    reference: FileRef,
    position: FilePosition,
    errors: Collector,
    *,
    key: str,
    connection: Connection | None,
) -> str:
    """Resolve, check and record one reference, and return its absolute path."""
    credential = credential_name(value)
    if credential is None:
        path, expected = Path(position.file).parent / value, "the path of a file"
    else:
        config_dir = Path(errors.root.place.file).parent.absolute()
        staged = errors.staged_secrets.get(credential)
        path = staged or credential_path(credential, config_dir, own=errors.console_secrets_dir)
        expected = missing_credential_hint(credential, config_dir)
    connection = connection if reference.secret or key in CERTIFICATE_KEYS else None
    may_stop, failure = connection is not None and errors.may_stop(connection), ""
    try:
        mode = check_readable(path).st_mode
    except OSError as error:
        reason = describe_failure(path, error)
        if may_stop:
            failure = reason + (f"; expected {expected}" if credential else "")
        elif isinstance(error, PermissionError) and os.access(path, os.F_OK):
            denial = reason.removeprefix(f"{error.strerror}: ")
            errors.add_unreadable_file(position, value, f"a file that this user can read: {denial}")
        else:
            errors.add_unreadable_file(position, value, expected, reason)
    else:
        if not stat.S_ISREG(mode):
            if may_stop:  # Docker creates a directory in place of a missing file
                failure = "it is not a regular file"
            else:
                errors.add((position, f"{format_value(value)}, which is not a regular file", expected))
        elif reference.secret and mode & stat.S_IROTH:
            errors.warn((position, f"the world-readable secret {format_value(value)}", f"chmod o-rwx {path}"))
    errors.referenced_files.append(
        ReferencedFile(
            path=path.absolute(),
            place=str(position),
            key=key,
            name=value,
            connection=connection,
            error=failure,
        )
    )
    return str(path.absolute())


def file_reference(field: Any) -> FileRef | None:
    """Return the `FileRef` annotation of a model field, or None if the field is not a file path."""
    return next((item for item in _metadata(field) if isinstance(item, FileRef)), None)


def _metadata(field: Any) -> list[Any]:
    """Return the `Annotated` metadata of a field, including that inside `X | None`."""
    inner = [
        item
        for argument in getattr(field.annotation, "__args__", ())
        for item in getattr(argument, "__metadata__", ())
    ]
    return [*field.metadata, *inner]
