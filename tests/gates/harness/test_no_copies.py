"""Python outside the harness has no wait loop and no broker process of its own, unless it is exempt from linting."""

import ast
import itertools
import subprocess
import unittest
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
HARNESS = "tests/support/harness/"
# They remain only for the exempt files.
OLD_NAMES = {"live.Broker", "local_cluster.LocalCluster", "net_cluster.NetCluster", "ports.free_ports"}


def checked_files() -> list[str]:
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "tests/*.py", "bench/*.py"]
    names = subprocess.check_output(listing, cwd=ROOT, text=True).splitlines()
    exempt = (ROOT / "tests/gates/lint/exempt.txt").read_text().splitlines()
    return [name for name in names if name not in exempt and not name.startswith(HARNESS) and (ROOT / name).exists()]


def called_names(node: ast.AST) -> set[str]:
    return {ast.unparse(child.func) for child in ast.walk(node) if isinstance(child, ast.Call)}


def is_wait_function(node: ast.AST) -> bool:
    """Whether it is a function that calls one of its parameters as the condition of a loop that uses the clock."""
    if not isinstance(node, ast.FunctionDef):
        return False
    parameters = {parameter.arg for parameter in node.args.args}
    loops = [child for child in ast.walk(node) if isinstance(child, ast.While)]
    return any(
        called_names(loop.test) & parameters and called_names(loop) & {"time.sleep", "time.monotonic"} for loop in loops
    )


def is_serve_command(node: ast.AST) -> bool:
    """Whether it is a list with the word `serve`, followed by a flag or by unpacked arguments."""
    if not isinstance(node, ast.List):
        return False
    words = [ast.unparse(element) for element in node.elts]
    return any(word == "'serve'" and after.startswith(("'-", "f'-", "*")) for word, after in itertools.pairwise(words))


def imports_old_name(node: ast.AST) -> bool:
    return isinstance(node, ast.ImportFrom) and any(f"{node.module}.{it.name}" in OLD_NAMES for it in node.names)


def copies(node: ast.AST) -> Iterator[str]:
    """The line of each copy, with what to use in its place."""
    # A subclass of Broker may have a command line of its own.
    if isinstance(node, ast.FunctionDef) and node.name == "arguments":
        return
    if is_wait_function(node):
        yield f"{node.lineno}: use harness.wait_for"
    if is_serve_command(node):
        yield f"{node.lineno}: use harness.Broker"
    if imports_old_name(node):
        yield f"{node.lineno}: import from harness"
    for child in ast.iter_child_nodes(node):
        yield from copies(child)


class Copies(unittest.TestCase):
    def test_no_suite_has_a_copy(self) -> None:
        names = checked_files()
        self.assertIn("tests/support/connect/servers.py", names)
        found = [f"{name}:{copy}" for name in names for copy in copies(ast.parse((ROOT / name).read_text()))]
        self.assertEqual(found, [])

    def test_each_kind_of_copy_is_found(self) -> None:
        for source in (
            "def until(holds):\n while not holds(): time.sleep(1)",
            "subprocess.Popen([HIGHWATER, 'serve', f'--data={data}'])",
            "command = [binary, 'serve', *flags]",
            "from local_cluster import LocalCluster",
        ):
            self.assertEqual(len(list(copies(ast.parse(source)))), 1, source)
