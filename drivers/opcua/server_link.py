"""Configuration models of the OPC UA server: listen address, access control and exposed points."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, WithJsonSchema

from drivers.opcua.methods.method_model import MethodModel
from gateway.config.form_hints import SECURITY, FormHints
from gateway.config.keys.networks import AllowField
from gateway.config.models import Exposed, Exposure, ServerLink
from gateway.config.values import Host, HostPort, Text, wrap_in_list
from gateway.core.errors import Problem
from gateway.core.point import ValueType
from gateway.core.values.conversion import WireForm
from gateway.core.values.point_kind import PointKind
from gateway.core.values.raw_conversion import integers_of

PORT: Final = 4840
CONNECTIONS_MAX: Final = 1024
SecurityName = Literal["sign_encrypt", "sign", "none"]
PolicyName = Literal["Basic256Sha256", "Aes128-Sha256-RsaOaep", "Aes256-Sha256-RsaPss"]


class OpcUaServerLink(ServerLink):
    """An OPC UA server through which SCADA, MES and historians browse, read and write the
    gateway's points.
    """

    form_hints: ClassVar[FormHints] = FormHints(
        title="OPC UA",
        common=("listen", "anonymous", "allow"),
        examples={"listen": "0.0.0.0:4840"},
        groups={"Address space": ("uri", "folders"), SECURITY: ("security", "policies", "certificates")},
        labels={
            "security": "Security modes",
            "anonymous": "Anonymous clients",
            "certificates": "Certificate directory",
        },
        help={"anonymous": ""},
        choices={
            "anonymous": {
                "refuse": "no access",
                "viewer": "may read",
                "operator": "may read, and write writable tags",
            }
        },
    )

    driver: Literal["opcua"] = Field(description="The protocol of the link.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description=f"Address and port to listen on. Use `0.0.0.0` for all interfaces. Default port: {PORT}."
    )
    security: Annotated[
        list[SecurityName],
        BeforeValidator(wrap_in_list),
        Field(min_length=1),
        WithJsonSchema(
            {
                "anyOf": [
                    {"enum": ["sign_encrypt", "sign", "none"]},
                    {"type": "array", "items": {"enum": ["sign_encrypt", "sign", "none"]}, "minItems": 1},
                ]
            }
        ),
    ] = Field(
        ["sign_encrypt", "sign"],
        validate_default=True,
        description="Security modes offered to clients: sign_encrypt, sign, none. With none, traffic is "
        "unencrypted and clients need no certificate.",
    )
    policies: list[PolicyName] = Field(
        ["Basic256Sha256", "Aes128-Sha256-RsaOaep", "Aes256-Sha256-RsaPss"],
        min_length=1,
        description="Security policies offered to clients.",
    )
    anonymous: Literal["refuse", "viewer", "operator"] = Field(
        "refuse",
        description="Access for anonymous clients. refuse: no access; viewer: read only; operator: may also "
        "write tags with `write: true`.",
    )
    certificates: Text | None = Field(
        None,
        min_length=1,
        description="Directory for the server's certificate, which is created at the first start, and for "
        "client certificates (`trusted`, `rejected`). Default: `opcua/LINK` in the state directory.",
    )
    uri: Text | None = Field(
        None,
        min_length=1,
        description="Application URI of the server and URI of its namespace, which clients use to identify "
        "nodes. Default: `urn:edge-gateway:GATEWAY`.",
    )
    folders: list[Text] = Field(
        default_factory=list,
        max_length=16,
        description="Device attributes whose values become folders between the site and the devices: "
        "`[area, line]`. NodeIds do not change. Default: no folders.",
    )
    allow: AllowField = Field(
        default_factory=list,
        description="Addresses or networks that may connect, or `any`. Required if other machines can write "
        "without a certificate or a login.",
    )
    connections: int = Field(
        64, ge=1, le=CONNECTIONS_MAX, description="Maximum number of concurrent connections."
    )
    connections_per_peer: int | None = Field(
        None,
        ge=1,
        description="Maximum number of connections from one address. Default: no limit until other clients "
        "need a connection.",
    )

    def wire(self) -> str | None:
        return f"listen tcp {self.listen}" if self.listen.port else None

    def wire_key(self) -> str:
        return "listen"

    def peer(self) -> str:
        return str(self.listen)

    records_events: ClassVar[bool] = True

    def unauthenticated_address(self) -> HostPort | None:
        is_open = "none" in self.security and self.anonymous == "operator" and not self.allow
        return self.listen if is_open else None

    def application_uri(self, gateway: str) -> str:
        """Return the configured application URI, or the default one for the gateway with this name."""
        return self.uri or f"urn:edge-gateway:{gateway}"

    def clock_effects(self, _devices: Mapping[str, object]) -> Iterable[str]:
        """Describe what a synchronised clock starts. Implements `LinkNeedsClock`."""
        yield "the dates of the certificates of clients and users are checked"

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.uri is not None and (":" not in self.uri or " " in self.uri):
            yield Problem(("uri",), self.uri, "a URI such as urn:example:plant-1")


class OpcUaExposure(Exposure):
    """The gateway's points that one OPC UA server exposes."""

    methods: dict[str, MethodModel] = Field(
        default_factory=dict,
        description="Device methods that clients can call, keyed by `device/method`: `{press-1/start: "
        "{writes: {press-1/mode: 1}}}`.",
    )


class OpcUaExposed(Exposed):
    """A point exposed as an OPC UA variable. Its NodeId is `device/tag`."""

    supports_native: ClassVar[bool] = True

    type: Literal["int16", "uint16", "int32", "uint32", "int64", "uint64", "float32", "float64"] | None = (
        Field(
            None,
            description="Data type of the variable, for clients that do not support every type. Default: "
            "int64 for integers, float64 for other numbers.",
        )
    )

    scale: float = Field(
        1.0,
        description="Value of one count of an integer `type`, in the tag's unit: 0.1 serves 21.5 as 215. A "
        "float needs it, and 1 rounds it.",
    )

    @property
    def integers(self) -> range | None:
        unsigned, is_integer, bits = (self.type or "").partition("int")
        return integers_of(int(bits), is_signed=not unsigned) if is_integer else None

    @property
    def formula(self) -> str | None:
        return self.expr if self.scale in {0, 1} else f"({self.expr or 'value'}) / {self.scale!r}"

    def place(self, tag: str) -> str:
        return f"ns=1;s={tag}"

    def wire_form(self, value_type: ValueType) -> WireForm | None:  # noqa: ARG002 - `type` alone decides
        if self.type is None:
            return None
        number = ValueType.FLOAT if self.type.startswith("float") else ValueType.INT
        is_single = self.type == "float32"
        return WireForm(
            kind=PointKind.MEASUREMENT, type=number, scale=self.scale, is_single=is_single, has_codes=True
        )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if not self.scale:
            yield Problem(("scale",), "0", "the value of one count, such as 0.1")
        elif self.scale != 1 and (self.integers is None or self.result not in {None, "float"}):
            yield Problem(("scale",), "scale", "it only with an integer type such as int16, and no result")
        if self.stride:
            yield Problem(("stride",), "stride", "no stride: OPC UA tags have names, not addresses")
