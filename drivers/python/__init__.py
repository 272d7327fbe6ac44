"""Devices that the functions `read` and `write` of a plug-in file reach. Start with `driver`."""
