"""Generators of the OPC UA driver's tables. Run them in a checkout."""
