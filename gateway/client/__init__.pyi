# Stubs of released import paths, because type checkers cannot follow gateway/moved_modules.py.
