"""Decodes the text files that users supply. Stored and protocol texts have fixed encodings instead.

Start with `text_files`.
"""
