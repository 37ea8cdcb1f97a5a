"""A pytest plugin that leaves out the tests which use private names, and expects the listed differences."""

import inspect
import json
import os
import re
import sys
from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

PRIVATE_IMPORT = re.compile(r"^from (weir[\w.]*\._[\w.]+) import (\([^)]*\)|.*)", re.MULTILINE)


def private_imports(file: Path) -> list[tuple[str, str]]:
    found = PRIVATE_IMPORT.findall(file.read_text())
    return [(module, name) for module, names in found for name in re.findall(r"\w+", names)]


def pytest_pycollect_makemodule(module_path: Path) -> None:
    """A private name may be gone, and the file's other tests must still load."""
    for path, name in private_imports(module_path):
        try:
            module = import_module(path)
        except ModuleNotFoundError:
            module = sys.modules[path] = ModuleType(path)
        vars(module).setdefault(name, None)


def uses_private_name(item: pytest.Function) -> bool:
    """Looks at the test, and at the fixtures and helpers of its file that it uses."""
    private = re.compile("|".join([r"\._[a-z]", *(rf"\b{name}\b" for _, name in private_imports(item.path))]))
    sources = [inspect.getsource(item.function)]
    unused = {name: inspect.unwrap(value) for name, value in vars(item.module).items() if callable(value)}
    for source in sources:
        for name in {*re.findall(r"\w+", source), *item.fixturenames} & unused.keys():
            helper = unused.pop(name)
            if inspect.isfunction(helper) and helper.__module__ == item.module.__name__:
                sources.append(inspect.getsource(helper))
    return any(map(private.search, sources))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    private = [item for item in items if uses_private_name(item)]
    config.hook.pytest_deselected(items=private)
    items[:] = [item for item in items if item not in private]
    by_name = {(item.path.name, item.name): item for item in items}
    for difference in json.loads(os.environ["WEIR_TEST_DIFFERENCES"]):
        item = by_name[Path(difference["file"]).name, difference["test"]]
        item.add_marker(pytest.mark.xfail(reason=difference["reason"], strict=True))
