"""The live values of tags, as the console gets them.

Start with `tag_image`.
"""
