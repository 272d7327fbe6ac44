"""The client for boards that use SMP (Simple Management Protocol): values, files and signed firmware updates.

Start with `board`. `update` installs an image.
"""
