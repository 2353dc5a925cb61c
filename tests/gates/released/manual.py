"""Which facts a release's manual shows, and thereby promises.

For the three programs, the manual includes their `--help` and their OpenAPI documents. Rust items, and the commands of
the contributors' tools, count only if the manual's code names them.
"""

import re
from collections.abc import Iterable
from pathlib import Path

import rustdoc

RUST_PAGES = ["docs/client.md", "docs/streams.md", "docs/streams/*.md"]
RUST_EXAMPLES = "examples/streams/*.rs"
TOOL_PAGES = ["README.md", "docs/contributing/*.md"]
TOOLS = {"sim", "jepsen"}
# A program relies on these without naming them.
IMPLICIT_TRAITS = {"Clone", "Copy", "Debug", "Default", "Display", "Eq", "From", "Future", "PartialEq", "Send", "Sync"}


class Manual:
    def __init__(self, source: Path) -> None:
        rust = code_of(source, RUST_PAGES) + "".join(path.read_text() for path in source.glob(RUST_EXAMPLES))
        self.rust_names = set(re.findall(r"\w+", rust))
        self.tool_words = set(re.findall(r"[\w-]+", code_of(source, TOOL_PAGES)))

    def shows(self, fact: str) -> bool:
        kind, subject, *rest = fact.split()
        if kind == "rust":
            return self.shows_rust(subject.rpartition("::")[2], " ".join(rest))
        if subject in TOOLS:
            return set(re.findall(r"[\w-]+", " ".join(rest).partition(" = ")[0])) <= self.tool_words
        return True

    def shows_rust(self, item: str, declaration: str) -> bool:
        if item not in self.rust_names:
            return False
        if declaration.startswith(rustdoc.REQUIRES.strip()):
            return True
        if implemented := re.match(r"impl(?:<.*?>)? (\w+).* for ", declaration):
            return implemented[1] in self.rust_names | IMPLICIT_TRAITS

        name = re.match(r"(?:(?:async|const|enum|fn|struct|trait|type) )*(\w+)", declaration)
        return name is not None and name[1] in self.rust_names


def code_of(source: Path, patterns: Iterable[str]) -> str:
    """The code blocks and spans of these pages."""
    pages = [path.read_text() for pattern in patterns for path in source.glob(pattern)]
    return "\n".join(code for page in pages for code in re.findall(r"```.*?```|`[^`]+`", page, re.S))
