"""Checks that every relative link and image in a folder of HTML has its file and anchor: links.py FOLDER"""

import re
import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit

LINK = re.compile(r'<(?:a href|img src)="([^"]+)"')


def is_broken(page: Path, link: str) -> bool:
    url = urlsplit(link)
    if url.scheme:
        return False
    target = page.parent / unquote(url.path) if url.path else page
    if not target.exists():
        return True
    return bool(url.fragment) and f'id="{unquote(url.fragment)}"' not in target.read_text()


def main() -> None:
    pages = sorted(Path(sys.argv[1]).rglob("*.html"))
    links = [(page, link) for page in pages for link in LINK.findall(page.read_text())]
    assert links, "the book has no links"

    broken = [f"{page}: broken link to {link}" for page, link in links if is_broken(page, link)]
    if broken:
        sys.exit("\n".join(broken))
    print(f"book: checked {len(links)} links on {len(pages)} pages")


main()
