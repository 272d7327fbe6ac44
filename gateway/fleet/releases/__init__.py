"""Builds, installs and starts releases of the gateway software.

Start reading at `releases`. `launcher` chooses the release to start.
"""
