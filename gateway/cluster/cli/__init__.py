"""The commands `gateway cluster`, `gateway app` and `gateway storage`.

Start with `group`.
"""
