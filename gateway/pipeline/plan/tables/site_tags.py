"""The tags and devices of a configuration as a table."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path as FilePath
from typing import Any, Final

from gateway.config.editing.entries import Entries, tag_nodes
from gateway.config.editing.inherited import resolved_tags, template_tags
from gateway.config.editing.operations import Operation, apply_operations
from gateway.config.editing.short_forms import Settings, merged, override_for
from gateway.config.editing.workspace import Workspace
from gateway.config.mapfiles.maps import Maps, load_map
from gateway.config.model import UID
from gateway.config.parsing.tree import Mapping, Scalar, merge_nodes, to_python
from gateway.config.resolve.identities import device_takes_uid, driver_of
from gateway.config.tag import Tag
from gateway.config.tags.virtual import VIRTUAL_KEYS
from gateway.pipeline.plan.tables import tag_cells
from gateway.pipeline.plan.tables.spreadsheet import Cell
from gateway.pipeline.plan.tables.tag_sheet import DEVICE, TAG

FIRST_COLUMNS: Final = ("at", "type", "unit", "description")
Tags = dict[str, dict[str, Any]]


class TagTables:
    """The tags of a workspace's devices, including those from templates. Every method blocks."""

    def __init__(self, workspace: Workspace, placeholder: Callable[[str], str] = lambda text: text) -> None:
        """For `placeholder`, see `FormValues`."""
        self.workspace: Final = workspace
        self._entries: Final = Entries(workspace, placeholder)
        self._placeholder: Final = placeholder
        self._settings: Final[dict[str, dict[str, Settings]]] = {}
        section = workspace.node_at(("devices",))
        self.devices: Final = [str(name) for name in section.items] if isinstance(section, Mapping) else []

    def after(self, operations: Sequence[Operation]) -> TagTables:
        """Return the tables as operations would leave them. Raises `EditError`."""
        files = apply_operations(self.workspace.with_files({}), operations, self._placeholder).files
        return TagTables(self.workspace.with_files(files), self._placeholder)

    def settings(self, section: str) -> dict[str, Settings]:
        """Return the written settings of the devices or links, without tags, identities and secrets."""
        if section not in self._settings:
            entries = self.workspace.node_at((section,))
            settings = {
                str(name): {
                    key: to_python(node) for key, node in entry.items.items() if key not in {"tags", UID}
                }
                for name, entry in (entries.items.items() if isinstance(entries, Mapping) else ())
                if isinstance(entry, Mapping)
            }
            self._settings[section] = self._entries.values.hide((section,), settings)
        return self._settings[section]

    def defaults(self, device: str) -> Settings:
        """Return the defaults that a device and its template give to its tags."""
        template = self.workspace.inherited_at(self.template(device), ("defaults",))
        own = self.settings("devices").get(device, {}).get("defaults")
        defaults = merged({} if template is None else to_python(template), own or {})
        return defaults if isinstance(defaults, dict) else {}

    def template_defaults(self, name: str) -> Settings | None:
        """Return the defaults of a template or map, or None if it does not exist. Raises `ConfigError`."""
        workspace = self.workspace
        template = workspace.inherited_at(name)
        if template is None:  # a workspace has only the maps that are in use
            path = Maps.of_site(FilePath(workspace.root.place.file), workspace.kinds.maps).paths.get(name)
            template = None if path is None else load_map(path).template
        if not isinstance(template, Mapping):
            return None
        defaults = template.items.get("defaults")
        return to_python(defaults) if isinstance(defaults, Mapping) else {}

    def template(self, device: str) -> object:
        """Return the value of a device's `use`."""
        use = self.workspace.node_at(("devices", device, "use"))
        return use.value if isinstance(use, Scalar) else None

    def tags(self, device: str) -> Tags:
        """Return a device's tags as they are written, without defaults and with inline secrets hidden."""
        nodes = dict(tag_nodes(self._inherited(device)))
        for name, node in tag_nodes(self.workspace.node_at(("devices", device, "tags"))):
            base = nodes.get(name)
            nodes[name] = (
                merge_nodes(base, node) if isinstance(base, Mapping) and isinstance(node, Mapping) else node
            )
        tags = {str(name): to_python(node) for name, node in nodes.items() if isinstance(node, Mapping)}
        with_urls = {name: tag for name, tag in tags.items() if "://" in repr(tag)}
        if with_urls:
            tags |= self._entries.values.hide(("devices", device, "tags"), with_urls)
        return tags

    def _inherited(self, device: str) -> Mapping | None:
        template = self.template(device)
        has_map = template in self.workspace.maps.extended_maps if isinstance(template, str) else False
        return (resolved_tags if has_map else template_tags)(self.workspace, template)

    def override(self, device: str, name: str, desired: dict[str, Any]) -> Any:
        """Return what a device must write so that a tag of its template has the desired settings."""
        path = ("devices", device, "tags", name)
        nodes = self.workspace.inherited_at(self.template(device), path[2:]), self.workspace.node_at(path)
        base, own = (None if node is None else to_python(node) for node in nodes)
        if "://" in repr((base, own)):
            base, own = (self._entries.values.hide(path, value) for value in (base, own))
        return override_for(base, own, desired)

    def address(self, device: str) -> str | None:
        """Return a text that is equal for devices at the same address, or None if the device sets none."""
        kinds, settings = self.workspace.kinds, self.settings("devices").get(device, {})
        models = kinds.drivers.get(driver_of(self.workspace.text_at, kinds, device))
        keys = ("host", *(models.device.address_keys if models else ()))
        address = {key: settings[key] for key in keys if key in settings}
        return repr((settings.get("link"), address)) if address else None

    def takes_uid(self, device: str) -> bool:
        """Return whether `uid` is the identity of a device's tags."""
        return device_takes_uid(self.workspace.text_at, self.workspace.kinds, device, "tag")

    def tag_model(self, device: str) -> type[Tag]:
        """Return the model of a device's tags, or the common one if it has no driver."""
        kinds = self.workspace.kinds
        models = kinds.drivers.get(driver_of(self.workspace.text_at, kinds, device))
        return Tag if models is None else models.tag

    def is_key(self, key: str) -> bool:
        """Return whether a tag of one of the site's drivers can have a key."""
        shape = self._entries.values.shape_at(("devices", "", "tags", "", key.partition(".")[0]))
        return shape is not None or key in {*VIRTUAL_KEYS, "repeat"}

    def table(self, devices: Sequence[str]) -> tuple[list[str], list[list[Cell]]]:
        """Return the column titles and one row for each tag, which ends with the settings of its device."""
        tags = [(device, name, tag) for device in devices for name, tag in self.tags(device).items()]
        inherited = (key for device in devices for key in self.defaults(device))
        keys = list(dict.fromkeys([*FIRST_COLUMNS, *(key for _, _, tag in tags for key in tag), *inherited]))
        settings: dict[str, dict[str, Any]] = {
            device: {"defaults": {}} | self.settings("devices").get(device, {}) for device in devices
        }
        written = dict.fromkeys(key for entry in settings.values() for key in entry)
        device_keys = [*(key for key in written if key not in {"use", "defaults"}), "use", "defaults"]
        ends = {
            device: [tag_cells.cell_of("", entry[key]) if key in entry else None for key in device_keys]
            for device, entry in settings.items()
        }
        rows: list[list[Cell]] = [
            [
                device,
                name,
                *(tag_cells.cell_of(key, tag[key]) if key in tag else None for key in keys),
                *ends[device],
            ]
            for device, name, tag in tags
        ]
        return [DEVICE, TAG, *map(str, keys), *(f"{DEVICE}.{key}" for key in device_keys)], rows
