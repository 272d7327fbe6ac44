"""The client for boards that speak SMP: values, files and signed firmware updates.

Start with `board`; `update` installs an image.
"""
