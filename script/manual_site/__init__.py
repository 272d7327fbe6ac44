"""Builds the manual as a site with MkDocs, and checks its links. Start with `pages`."""
