"""The process on each gateway that polls for updates, downloads and shares them, and reports.

Start with `agent`.
"""
