"""Messages that become documents: values on their way to systems that want documents."""

from __future__ import annotations

from typing import Final

from gateway.config.models import Uplink as UplinkModel
from gateway.pipeline.flow.uplink import CompileUplink, UplinkPlugin


class DocumentsPlugin(UplinkPlugin):
    """See `gateway.pipeline.flow.uplink`."""

    contract = 1

    def model(self) -> type[UplinkModel]:
        from gateway.uplink.documents.config import DocumentsUplink

        return DocumentsUplink

    def uplink(self) -> CompileUplink:
        from gateway.uplink.documents.uplink import CompiledDocuments

        return CompiledDocuments


PLUGIN: Final = DocumentsPlugin()
