"""Packs the program `highwater` as a wheel and an npm package, and prints their paths. Run it through ./build.

test_packages.py PROGRAM VERSION LICENCES FOLDER [WHEEL_PLATFORM]
"""

import json
import platform
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

HERE = Path(__file__).parent
SUMMARY = "A Kafka-compatible broker for tests, and fault injection for your application"


def own_platform() -> str:
    """A wheel's tag for a program that was built for this machine."""
    return f"{'macosx_11_0' if sys.platform == 'darwin' else 'linux'}_{platform.machine()}"


def install(sources: list[Path], folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for source in filter(Path.is_file, sources):
        shutil.copy(source, folder)


def make_wheel(stage: Path, program: Path, version: str, licences: list[Path], tag: str) -> Path:
    root = stage / "wheel"
    info = root / f"highwater-{version}.dist-info"
    install([*(HERE / "python/highwater").iterdir(), HERE / "test-broker.sh"], root / "highwater")
    install([program], root / f"highwater-{version}.data/scripts")
    install(licences, info)

    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: highwater\nVersion: {version}\nSummary: {SUMMARY}\n"
                                   "License: Apache-2.0\nRequires-Python: >=3.9\n")
    (info / "WHEEL").write_text(f"Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: py3-none-{tag}\n")
    (info / "entry_points.txt").write_text("[pytest11]\nhighwater = highwater.pytest_plugin\n")
    subprocess.check_output([sys.executable, "-m", "wheel", "pack", root, "--dest-dir", stage])
    return next(stage.glob("*.whl"))


def make_npm_package(stage: Path, program: Path, version: str, licences: list[Path], tag: str) -> Path:
    system = "darwin" if tag.startswith("macosx") else "linux"
    cpu = "x64" if tag.endswith("x86_64") else "arm64"
    root = stage / "npm"
    install([*(HERE / "npm").iterdir(), HERE / "test-broker.sh", program, *licences], root)

    manifest = {"name": "highwater", "version": version, "description": SUMMARY, "license": "Apache-2.0",
                "private": True, "main": "index.js", "types": "index.d.ts", "bin": {"highwater": "highwater"},
                "os": [system], "cpu": [cpu], "engines": {"node": ">=18"}}
    (root / "package.json").write_text(json.dumps(manifest, indent=2))

    package = stage / f"highwater-{version}-{system}-{cpu}.tgz"
    with tarfile.open(package, "w:gz", compresslevel=6) as archive:
        archive.add(root, "package")
    return package


def main(program: str, version: str, third_party: str, folder: str, tag: str = "") -> None:
    licences = [HERE.parent / "LICENSE", Path(third_party)]
    with tempfile.TemporaryDirectory() as stage:
        named = Path(shutil.copy(program, Path(stage) / "highwater"))
        for make in make_wheel, make_npm_package:
            print(shutil.copy(make(Path(stage), named, version, licences, tag or own_platform()), folder))


if __name__ == "__main__":
    main(*sys.argv[1:])
