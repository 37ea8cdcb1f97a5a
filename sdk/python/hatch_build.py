"""Generates weir.gen from the protos while a wheel is built, and puts the protos into an sdist."""

import json
import os
import shutil
import subprocess
import sysconfig
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class GenerateHook(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        protos = root / "proto" if (root / "PKG-INFO").exists() else (root / "../../proto").resolve()
        if not (protos / "weir").is_dir():
            raise FileNotFoundError(f"{protos} is missing. Build from a whole clone of Weir, or from an sdist.")

        self._scratch = TemporaryDirectory(prefix="weir-build-")
        scratch = Path(self._scratch.name)
        if self.target_name == "sdist":
            build_data["force_include"][str(protos)] = "proto"
        elif version == "editable":
            generate(protos, scratch, root / "src/weir/gen")
        else:
            generate(protos, scratch, scratch / "gen")
            build_data["force_include"][str(scratch / "gen")] = "weir/gen"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()


def generate(protos: Path, scratch: Path, out: Path) -> None:
    """Writes messages and clients. They import each other by relative paths, so `google` and `io` stay inside `out`."""
    # The repository's buf.yaml needs node_modules, so Buf gets a folder without it.
    module = scratch / "proto"
    shutil.copytree(protos / "vendor", module)
    shutil.copytree(protos / "weir", module / "weir")
    plugins = [{"local": name, "out": str(out)} for name in ("protoc-gen-py", "protoc-gen-connectrpc")]
    template = json.dumps({"version": "v2", "clean": True, "plugins": plugins})
    # Without build isolation, the tools are in an environment that may not be activated.
    path = os.pathsep.join([*os.get_exec_path(), sysconfig.get_path("scripts")])
    env = {**os.environ, "PATH": path, "BUF_CACHE_DIR": str(scratch / "cache")}
    subprocess.run(["buf", "generate", "--template", template], cwd=module, env=env, check=True)
