"""Base models of links and of their devices."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal, Self

from pydantic import Field

from gateway.config import form_layouts
from gateway.config.form_hints import FormHints
from gateway.config.keys.alarms import DeviceAlarm
from gateway.config.model import UID_DESCRIPTION, Attributes, Model, Name, defaults
from gateway.config.plugin_files.names import PluginFunction
from gateway.config.tag import Tag, Write
from gateway.config.values import Duration, HostPort, Text
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output

_SLEEPS_DESCRIPTION: Final = (
    "true: the device switches off at night. Its tags are then bad, but it raises an alarm only after a day "
    "without any response."
)
_ENABLED_DESCRIPTION: Final = (
    "Whether the gateway communicates with the device. A disabled device keeps its tags, served addresses "
    "and state. Its tags are bad, and commands are rejected."
)


class Demote(Model):
    """When a device is considered offline, and how often it is retried."""

    form_hints: ClassVar[FormHints] = FormHints(
        labels={"after": "Failures in a row", "retry": "Retry interval"}
    )

    after: int = Field(
        3,
        ge=1,
        le=1000,
        description="Number of consecutive failures after which the device is considered offline.",
    )
    retry_ns: Annotated[int, Duration("100ms", "1d")] = Field(
        "5s",
        validate_default=True,
        alias="retry",
        description="Minimum interval between retries while the device is offline. On a shared line, offline "
        "devices take turns in the time that the others leave free.",
    )


class Link(Model):
    """The keys that links of all drivers share. A driver's model adds its own."""

    form_hints: ClassVar[FormHints] = form_layouts.LINK

    driver: str = Field(description="The protocol of the link.")
    attributes: Attributes = Field(
        default_factory=dict,
        description="Custom attributes for topics and `where`. They apply to all devices on the link.",
    )
    timestamps: Literal["device", "gateway"] = Field(
        "device",
        description="Source of the values' timestamps. device: the device's timestamp, if it provides one. "
        "gateway: the time of arrival, for devices whose clock is wrong.",
    )
    shared: bool | None = Field(
        None,
        description="Whether both gateways of a redundant pair read this link. If false, only the active one "
        "opens it. Default: depends on the driver; see redundancy.md.",
    )

    def is_shareable(self) -> bool:
        """Return the default of `shared`: whether two gateways can read without disturbing each other."""
        return False

    def exclusive_output(self, devices: Iterable[Device]) -> Output:  # noqa: ARG002 - used by subclasses
        """Return what a gateway of a pair must be allowed in order to open the link, if it is not shared.

        The default suits a driver that may write without a command.
        """
        return Output.WRITE

    def can_be_displaced(self) -> bool:
        """Return whether the peer may end the connection because the other gateway of a pair connects."""
        return (self.wire() or "").startswith("tcp ")

    def write_timeout_ns(self, device: Device, tag: Tag) -> int:  # noqa: ARG002 - used by subclasses
        """Return for how long the kernel may resend a write to a tag. A partner waits for that at a takeover.

        It must cover the timeout of the driver's `Endpoint.attempt`. The default is a TCP link's `timeout`.
        """
        return getattr(self, "timeout_ns", 0) if (self.wire() or "").startswith("tcp ") else 0

    def tcp_peers(self) -> tuple[HostPort, ...]:
        """Return the addresses of which the link needs one, for a standby to test; none if unknown."""
        host = getattr(self, "host", None)
        return (host,) if isinstance(host, HostPort) and (self.wire() or "").startswith("tcp ") else ()

    def needed_output(self, devices: Iterable[Device] = ()) -> Output | None:
        """Return None if the link is shared, and otherwise `exclusive_output`."""
        is_shared = self.shared if isinstance(self.shared, bool) else self.is_shareable()
        return None if is_shared else self.exclusive_output(devices)

    def wire(self) -> str | None:
        """Return an identifier of the connection or port, equal for links that would share it, or None if
        there is none.
        """
        return None

    @classmethod
    def settings_from_name(
        cls,
        name: str,  # noqa: ARG003 - used by subclasses
        settings: Mapping[str, Any],  # noqa: ARG003 - used by subclasses
        gateway: str,  # noqa: ARG003 - used by subclasses
    ) -> dict[str, Any]:
        """Return the defaults that follow from the link's name, so that a rename can keep them.

        `settings` are as written, and not validated. `gateway` is the name of the gateway, or of its pair.
        """
        return {}

    def wire_key(self) -> str:
        """Return the key that names the connection or port, for the error about a
        second link that uses it.
        """
        return "host"

    def peer(self) -> str:
        """Return the peer's address, for display."""
        return ""

    def field_address(self) -> str:
        """Return what the link connects to, whatever its name and the machine's state. A digest is stored."""
        port = getattr(self, "port", None)  # `wire` resolves symbolic links, which change with each boot
        return f"serial {port}" if isinstance(port, str) else (self.wire() or self.peer()).lower()

    def field_address_of(self, name: str, device: Device) -> str:
        """Return the address of one of the link's devices, which may depend on the device's name."""
        return device.field_address().replace("{device}", name)

    def lacks(self) -> tuple[str, str] | None:
        """Return (found, expected) texts if a dependency of this link is not installed.

        The link is then skipped.
        """
        return None

    def files(self) -> tuple[str, ...]:
        """Return the files that the link uses. A reload restarts the link if their content has changed."""
        return ()

    def plugin_functions(self) -> Iterable[tuple[str, PluginFunction]]:
        """Return the functions of plug-in files that the link uses, each with the key that names it."""
        return ()

    @classmethod
    def implicit(cls, driver: str, host: object) -> dict[str, Any]:
        """Return the settings of the implicit link for a device with `host`."""
        return {"driver": driver, "host": host}


TRAVEL_NS: Final = 10_000_000_000  # for devices without the key `command_timeout`


class Device(Model):
    """The keys that devices of all drivers share.

    `tags`, `defaults` and `use` are merged before validation.
    """

    form_hints: ClassVar[FormHints] = form_layouts.DEVICE

    address_keys: ClassVar[tuple[str, ...]] = ()
    """The keys that tell devices on one link apart. Copies count them up, and templates omit them."""

    link: Name | None = Field(None, description="Name of the link through which the device is reached.")
    host: Text | None = Field(
        None, description="Address of a device that has a dedicated connection, instead of `link`."
    )
    description: Text = Field("", max_length=250, description="Human-readable description: `Meter, hall 2`.")
    attributes: Attributes = Field(
        default_factory=dict,
        description="Custom attributes for topics and `where`: `{area: hall1}` defines `{area}`.",
    )
    timestamps: Literal["device", "gateway"] | None = Field(
        None, description="Source of the values' timestamps: device or gateway. Default: the link's setting."
    )
    demote: Demote = Field(
        default_factory=defaults(Demote), description="When the device is considered offline."
    )
    alarm: DeviceAlarm | None = Field(
        None, description="Raises an alarm if the device sends no data: `{silent: 1m}`. See alarms.md."
    )
    enabled: bool = Field(True, description=_ENABLED_DESCRIPTION)
    sleeps: bool = Field(False, description=_SLEEPS_DESCRIPTION)
    flat: Text = Field(
        "",
        max_length=100,
        description="The flat that is billed for its meters. Default: the device is a flat.",
    )
    meter_number: Text = Field(
        "",
        max_length=40,
        description="The number on the meter. Default: the value of its tag `serial-number`.",
    )
    uid: Name | None = Field(None, description=UID_DESCRIPTION)

    def problems(self) -> Iterable[Problem]:
        if self.alarm is not None:
            yield from (
                Problem(("alarm", *problem.path), problem.found, problem.expected)
                for problem in self.alarm.problems()
            )

    def is_disabled(self) -> bool:
        """Return whether the device has `enabled: false`. A plug-in may use that key otherwise."""
        return not self.enabled and type(self).model_fields["enabled"].description == _ENABLED_DESCRIPTION

    def may_sleep(self) -> bool:
        """Return whether the device has `sleeps: true`. A plug-in may use that key otherwise."""
        return self.sleeps is True and type(self).model_fields["sleeps"].description == _SLEEPS_DESCRIPTION

    def billing_keys(self) -> dict[str, str]:
        """Return the keys `flat` and `meter_number`, unless a plug-in uses them otherwise."""
        own, common = type(self).model_fields, Device.model_fields
        keys = [key for key in ("flat", "meter_number") if own[key].description == common[key].description]
        return {key: getattr(self, key) for key in keys}

    def polls_total(self, tag: Tag) -> bool:  # noqa: ARG002 - used by subclasses
        """Return whether a counter without a scan class is updated only when the gateway asks for it."""
        return False

    def travel_ns(self, tag: Tag) -> int:
        """Return the time in which a commanded switch must show its position: the command's timeout."""
        write, timeout_ns = getattr(tag, "write", None), getattr(self, "command_timeout_ns", None)
        within_ns = write.within_ns if isinstance(write, Write) else 0
        return max(within_ns, timeout_ns if isinstance(timeout_ns, int) else TRAVEL_NS)

    def transformer_ratio(self) -> float:
        """Return the key `ct_ratio`, if the driver's devices have it."""
        return 1

    def has_secondary_values(self) -> bool:
        """Return whether the ratio also applies to the tags of a built-in map."""
        return False

    def poll_output(self) -> str:
        """Return what each poll writes to the device, such as "0 to hr:900", or an empty string."""
        return ""

    def field_address(self) -> str:
        """Return what tells this device from others on its link, whatever its name. The text is stored."""
        return self.station()

    def field_outputs(self, tag: Tag) -> Iterable[str]:
        """Return the addresses on the link that commands for a tag write to. The texts are stored.

        `gateway.core.outputs` says how to name a part of an address.
        """
        address = tag.field_output()
        return (f"{self.field_address()} {address}",) if address else ()

    @classmethod
    def settings_from_name(
        cls,
        name: str,  # noqa: ARG003 - used by subclasses
        settings: Mapping[str, Any],  # noqa: ARG003 - used by subclasses
        link: Mapping[str, Any],  # noqa: ARG003 - used by subclasses
    ) -> dict[str, Any]:
        """Return the nested keys whose values follow from the device's name, so that a rename can keep them.

        `settings`, which includes the template and the tags, and `link` are as written, and not validated.
        """
        return {}

    @classmethod
    def fixed_addresses(cls, settings: Mapping[str, Any]) -> Iterable[tuple[str, str]]:  # noqa: ARG003 - used by subclasses
        """Return the addresses that do not follow `address_keys`, each with advice on how to write it.

        A copy would reach the original through them. `settings` includes the template, and is not validated,
        but its `tags` is a mapping of mappings that include the defaults.
        """
        return ()

    @property
    def station_term(self) -> str:
        """The protocol's name for `station()`, for messages."""
        return "address"

    def describe_station(self) -> str:
        """Return `station()` with the protocol's name for it, such as `unit ID 7`, or an empty string."""
        return self.station() and f"{self.station_term} {self.station()}"

    def station(self) -> str:
        """Return the device's number on its link (`{unit}` in topics) as text, or an empty string if it has
        none.
        """
        return ""

    def files(self) -> tuple[str, ...]:
        """Return the files that describe the device.

        A reload restarts its link if their content has changed.
        """
        return ()

    def plugin_functions(self) -> Iterable[tuple[str, PluginFunction]]:
        """Return the functions of plug-in files that the device uses, each with the key that names it."""
        return ()

    def with_site_zone(self, time_zone: str | None) -> Self:  # noqa: ARG002 - for subclasses
        """Return the device with `gateway: time_zone` applied to the keys that default to it."""
        return self
