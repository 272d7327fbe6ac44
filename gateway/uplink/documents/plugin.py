"""Uplink plug-in that turns published values into documents, for systems that expect documents."""

from __future__ import annotations

from typing import Final

from gateway.config.models import Uplink as UplinkModel
from gateway.pipeline.flow.uplink import CompileUplink, UplinkPlugin


class DocumentsPlugin(UplinkPlugin):
    """The plug-in of the `documents` uplink. See `gateway.pipeline.flow.uplink` for the contract."""

    contract = 1

    def model(self) -> type[UplinkModel]:
        from gateway.uplink.documents.config import DocumentsUplink

        return DocumentsUplink

    def uplink(self) -> CompileUplink:
        from gateway.uplink.documents.uplink import CompiledDocuments

        return CompiledDocuments


PLUGIN: Final = DocumentsPlugin()
