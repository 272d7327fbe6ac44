from gateway.core.contracts.document_transport import *  # noqa: F403 - a released import path
