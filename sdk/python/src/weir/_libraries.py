"""Recognises the objects of database libraries. None is imported before the application has imported it."""

import sys


def is_a(value: object, module: str, *names: str) -> bool:
    return isinstance(value, classes(module, *names))


def classes(module: str, *names: str) -> tuple[type, ...]:
    """Those that exist, if the application has imported the module."""
    return tuple(found for name in names if (found := getattr(sys.modules.get(module), name, None)))
