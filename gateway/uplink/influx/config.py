"""Configuration model of the InfluxDB uplink."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, ClassVar, Final, Literal
from urllib.parse import quote, urlencode

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.keys.publish import Publish
from gateway.config.parsing.scalars import clip
from gateway.config.values import Duration, Text
from gateway.core.errors import Problem
from gateway.pipeline.translate import influx
from gateway.uplink.batching.config import RULE_KEYS
from gateway.uplink.http.config import PostingModel

_BATCH_SCALE: Final = 8  # 80,000 values or 8 MB; InfluxDB 3 accepts 10 MiB by default, and the others more


class InfluxUplink(PostingModel):
    """An InfluxDB or VictoriaMetrics server."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="InfluxDB or VictoriaMetrics",
        common=("url", "database", "username", "password_file", "org", "bucket", "token_file"),
        labels={"org": "Organization", "token_file": "API token"},
        examples={"url": "http://10.0.0.6:8086", "database": "plant"},
        groups={"Server and retention": ("server", "retention_policy", "retention")},
    )

    kind: Literal["influx"] = Field(description="The kind of the uplink.")
    database: Text | None = Field(
        None, min_length=1, description="Database of InfluxDB 1 or 3. VictoriaMetrics stores it as a label."
    )
    retention_policy: Text | None = Field(
        None, min_length=1, description="Retention policy of InfluxDB 1. Default: the database's default."
    )
    org: Text | None = Field(None, min_length=1, description="Organization of InfluxDB 2.")
    bucket: Text | None = Field(
        None, min_length=1, description="Bucket of InfluxDB 2, instead of `database`."
    )
    server: Literal["auto", "influxdb", "victoriametrics"] = Field(
        "auto", description="The kind of server. auto: VictoriaMetrics is recognised by its response headers."
    )
    retention_ns: Annotated[int, Duration("1h")] | None = Field(
        None,
        alias="retention",
        description="For VictoriaMetrics: its retention period. Older values are set aside, because it would "
        "drop them silently. Default: read from the server, or else 31d.",
    )

    @property
    def batch_scale_max(self) -> int:
        """InfluxDB 3 confirms once a second, so batches grow unless the user has limited them."""
        return 1 if self.batch.model_fields_set & {"values", "size_bytes"} else _BATCH_SCALE

    @property
    def may_be_version_3(self) -> bool:
        """Whether the settings leave open that the server is InfluxDB 3."""
        is_other = self.bucket or self.retention_policy or self.username or self.retention_ns
        return not is_other and self.server != "victoriametrics"

    def server_path(self, path: str) -> str:
        """Return the path of one of the server's endpoints, such as `/write`."""
        return self.address.path.rstrip("/") + path

    @property
    def write_target(self) -> str:
        """The path and query to which lines are posted."""
        names = {"db": self.database, "rp": self.retention_policy, "org": self.org, "bucket": self.bucket}
        return self._target("/api/v2/write" if self.bucket else "/write", {**names, "precision": "ns"})

    @property
    def partial_write_target(self) -> str:
        """The path and query at which InfluxDB 3 stores the valid lines of a request and lists the others."""
        names = {"db": self.database or self.bucket, "precision": "nanosecond", "accept_partial": "true"}
        return self._target("/api/v3/write_lp", names)

    @property
    def has_simple_name(self) -> bool:
        """Whether all endpoints of InfluxDB 3 read the name alike. Older ones apply a retention policy."""
        name = self.database or self.bucket
        return name is not None and "/" not in name and not self.retention_policy

    def _target(self, path: str, parameters: Mapping[str, str | None]) -> str:
        query = urlencode({key: value for key, value in parameters.items() if value}, quote_via=quote)
        extra = self.address.query
        return f"{self.server_path(path)}?{query}{extra and f'&{extra}'}"

    def rule_keys(self, section: str) -> frozenset[str]:  # noqa: ARG002 - there are no command rules
        return RULE_KEYS | {"topic", "measurement", "tags", "fields"}

    def complete_rule(self, written: Mapping[str, object]) -> Mapping[str, object]:
        """Default to one line per scan, and to series that differ for each gateway, device and tag."""
        topic = written.get("topic", "{device}")
        is_per_tag = "{tag}" in str(topic)
        measurement = written.get("measurement", "{tag}" if is_per_tag else "{device}")
        sources = ("device", "gateway", "tag") if is_per_tag else ("device", "gateway")
        tags = {name: name for name in sources if f"{{{name}}}" not in str(measurement)}
        return {"topic": topic, "format": "influx", "measurement": measurement, "tags": tags, **written}

    def rule_problems(self, rule: Publish) -> Iterable[Problem]:
        yield from super().rule_problems(rule)
        if "{tag}" in rule.topic and "{tag}" not in rule.measurement and "tag" not in rule.tags.values():
            expected = "{tag} in the measurement, or `tags: {tag: tag}`: they would overwrite each other"
            yield Problem(("tags",), "one series for the values of different tags", expected)
        devices = {pattern.partition("/")[0] for pattern in rule.match if not pattern.startswith("!")}
        if not rule.identifies_device and (len(devices) != 1 or "*" in min(devices)):
            expected = "{device} in the measurement, or `tags: {device: device}`"
            yield Problem(("tags",), "one series for the values of different devices", expected)

    def topic_problem(self, topic: str, purpose: str) -> tuple[str, str] | None:
        if purpose != "alarms" or influx.is_name(topic):
            return None
        return f"the measurement '{clip(topic)}'", influx.NAME_EXPECTED

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.database and self.bucket:
            yield Problem(("bucket",), "database and bucket", "only one of them")
        elif not self.database and not self.bucket and self.server != "victoriametrics":
            expected = "database for InfluxDB 1 or 3, org and bucket for 2, or server: victoriametrics"
            yield Problem((), "neither database nor bucket", expected)
        for key, needed in (("org", "bucket"), ("bucket", "org"), ("retention_policy", "database")):
            if getattr(self, key) and not getattr(self, needed):
                yield Problem((key,), f"{key} without {needed}", f"{needed} as well")
        if self.retention_ns is not None and self.server == "influxdb":
            yield Problem(
                ("retention",), "retention with server: influxdb", "no retention: it reports old values"
            )
        if self.server_path("").endswith(("/write", "/write_lp")):
            yield Problem(
                ("url",), "the URL of the write endpoint", "the server's, such as http://10.0.0.6:8086"
            )
