"""The public items of the crates for applications, from rustdoc's HTML.

These crates mostly re-export from others, which neither rustdoc's JSON nor cargo-semver-checks follows.
"""

import html
import re
from collections.abc import Iterator
from pathlib import Path

CRATES = ["client", "serdes", "registry_serdes", "streams", "streams_sim"]
REQUIRES = " requires only:"
# The anchor's kind and name, and the declaration after it.
MEMBER = re.compile(
    r'<(?:section|span) id="(impl|method|tymethod|variant|structfield|associated\w+)[.-]([^"]*)"'
    r'.*?(?:class="code-header">|<code>)(.*?)</(?:h3|h4|code)>',
    re.S,
)
# Unstable traits, and those that follow from private fields without anyone relying on them.
IGNORED_IMPL = re.compile(r"!|\b(Freeze|UnsafeUnpin|StructuralPartialEq|TrivialClone|(Ref)?UnwindSafe) for ")


def facts(folder: Path) -> Iterator[str]:
    for crate in CRATES:
        index = folder / f"highwater_{crate}" / "all.html"
        for link, item in re.findall(r'<li><a href="([^"#]+)">(.*?)</a>', index.read_text()):
            page = (index.parent / link).read_text()
            # rustdoc spells out `Self` once a type has moved to another crate.
            page = re.sub(r"\bSelf\b", item.rpartition("::")[2], page)
            yield from (f"rust {crate}::{item} {fact}" for fact in item_facts(page))


def item_facts(page: str) -> Iterator[str]:
    declaration = re.search(r'class="rust item-decl"><code>(.*?)</code></pre>', page, re.S)
    yield re.sub(r" \{.*|\(/\*.*|;$", "", plain(declaration[1]))

    required = []
    for section in page.split('<h2 id="')[1:]:
        if section.startswith(("blanket-", "deref-", "implementors")):
            continue
        has_trait_impls = section.startswith(("trait-", "synthetic-", "foreign-"))
        for kind, name, code in MEMBER.findall(section):
            text = plain(code)
            if section.startswith("required-"):
                required.append(name)
            if has_trait_impls:
                if kind in ("impl", "associatedtype") and not IGNORED_IMPL.search(text):
                    yield text
            elif ".field." in name:
                yield f"{name.partition('.')[0]}.{text}"
            elif kind != "impl":
                yield text

    if 'class="rustdoc trait"' in page:
        yield " ".join([REQUIRES.strip(), *sorted(required)])


def requires_less(fact: str, current: set[str]) -> bool:
    """Whether the fact lists what a trait requires, and an implementation with only that still compiles."""
    trait, separator, released = fact.partition(REQUIRES)
    if not separator:
        return False
    lists = [line.partition(REQUIRES)[2] for line in current if line.startswith(trait + REQUIRES)]
    return any(set(names.split()) <= set(released.split()) for names in lists)


def plain(code: str) -> str:
    """A declaration on one line, without what may change freely."""
    code = re.sub(r'<div class="code-attribute">.*?</div>|<div class="where">|ⓘ', " ", code)
    text = " ".join(html.unescape(re.sub(r"<[^>]*>", "", code)).split())
    text = text.removeprefix("pub ").replace("( ", "(").replace(", )", ")").rstrip(",")
    # The names of parameters.
    return re.sub(r"(\(|, )[a-z_]\w*: ", r"\1", text)
