"""SunSpec discovery: reads a device's model chain and writes a map for it.

Start with `discovery`.
"""
