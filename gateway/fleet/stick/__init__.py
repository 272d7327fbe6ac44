"""Updates for gateways without a network: a folder on a stick goes there, and reports come back on it."""
