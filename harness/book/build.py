#!/usr/bin/env python3
"""Builds the manual as a site with search, and fails if a link is broken. Needs mdBook 0.5.

The tables of docs/README.md are the table of contents. Each page keeps its path in the repository, so the same links work
in both places.
"""

import argparse
import html
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parent.parent
INDEX = Path("harness/docs/README.md")
# mdBook writes this file into every site.
SITE_MARKER = ".nojekyll"

INDEX_ROW = re.compile(r"\| \[(?P<title>[^]]+)\]\((?P<page>[^)]+)\)")
# mdBook escapes `<` in text, so these match only real tags.
REFERENCE = re.compile(r'(?P<start><(?P<tag>a|img|link|script)\b[^>]*?\b(?:href|src)=")(?P<url>[^"]*)')
# The book's font lacks these symbols, and those of a fallback font would shift the lines of a diagram.
DIAGRAM_SYMBOL = re.compile("[⋮★◇◆■□●▶✗]")
ANCHOR = re.compile(r'<\w[^>]*?\bid="([^"]*)"')


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, default=CHECKOUT / "target/book", help="default: target/book")
    parser.add_argument(
        "--sources", metavar="URL", help="where the repository's files are on the web; default: link to this checkout"
    )
    arguments = parser.parse_args()
    folder: Path = arguments.folder.resolve()
    if shutil.which("mdbook") is None:
        sys.exit("mdbook is not on PATH; install it with `cargo install --locked mdbook`")
    if folder.exists() and not is_replaceable(folder):
        sys.exit(f"{folder} is neither empty nor a built book, and would be overwritten; choose another folder")

    with tempfile.TemporaryDirectory() as scratch:
        stage(Path(scratch))
        render(Path(scratch), folder)

    site = Site(folder, arguments.sources)
    for page in site.pages():
        site.finish(page)
    if site.problems:
        sys.exit("\n".join(site.problems))
    print(f"open {os.path.relpath(folder / 'index.html')}")


def is_replaceable(folder: Path) -> bool:
    return folder.is_dir() and ((folder / SITE_MARKER).exists() or not any(folder.iterdir()))


def stage(book: Path) -> None:
    """Copies the settings and the pages into a folder for mdBook, and writes its table of contents."""
    for name in ["book.toml", "book.css"]:
        shutil.copy(HERE / name, book)

    pages = [Path("README.md"), INDEX]
    summary = ["[temblor](README.md)", f"[All pages]({INDEX})"]
    for line in (CHECKOUT / INDEX).read_text().splitlines():
        if line.startswith("## "):
            summary.append(f"\n# {line.removeprefix('## ')}\n")
        elif row := INDEX_ROW.match(line):
            page = normalized(INDEX.parent / row["page"])
            if not (CHECKOUT / page).is_file():
                sys.exit(f"{INDEX} lists {row['page']}, which does not exist")
            pages.append(page)
            summary.append(f"- [{row['title']}]({page})")

    for page in pages:
        copy_from_checkout(page, book / "src")
    (book / "src/SUMMARY.md").write_text("\n".join(summary) + "\n")


def render(book: Path, folder: Path) -> None:
    """Runs mdBook. Its warnings count as errors, because they mean lost text, such as a `<word>` outside backticks."""
    command = ["mdbook", "build", str(book), "--dest-dir", str(folder)]
    result = subprocess.run(command, env=os.environ | {"MDBOOK_LOG": "warn"}, capture_output=True, text=True, check=False)
    if result.returncode != 0 or result.stderr:
        sys.exit(f"mdbook: {result.stderr}")


@dataclass
class Site:
    """The output of mdBook, whose links to source files and pictures don't work yet."""

    folder: Path
    sources_url: str | None
    problems: list[str] = field(default_factory=list)

    def pages(self) -> Iterator[Path]:
        return (file.relative_to(self.folder) for file in sorted(self.folder.rglob("*.html")))

    def finish(self, page: Path) -> None:
        """Resolves the links of a page, and aligns its diagrams."""

        def resolved(reference: re.Match[str]) -> str:
            url = self.resolve(page, reference["tag"], html.unescape(reference["url"]))
            return reference["start"] + html.escape(url)

        file = self.folder / page
        text = REFERENCE.sub(resolved, file.read_text())
        file.write_text(DIAGRAM_SYMBOL.sub(r'<span class="symbol">\g<0></span>', text))

    def resolve(self, page: Path, tag: str, url: str) -> str:
        """The URL that a tag of a page should have. Records a problem if there is no such thing."""
        parts = urlsplit(url)
        if parts.scheme or parts.netloc:
            if tag != "a":
                self.problems.append(f"{page} loads {url}, so it would not work offline")
            return url

        target = normalized(page.parent / unquote(parts.path)) if parts.path else page
        is_local = not target.is_absolute() and ".." not in target.parts
        if is_local and tag == "img" and (CHECKOUT / target).is_file():
            copy_from_checkout(target, self.folder)
        if is_local and (self.folder / target).is_file():
            if parts.fragment and unquote(parts.fragment) not in ANCHOR.findall((self.folder / target).read_text()):
                self.problems.append(f"{page} links to {url}, but that page has no such heading")
            return url

        # mdBook turns every link to Markdown into one to HTML, even if that file is not in the book.
        source = target.with_suffix(".md") if target.suffix == ".html" else target
        if not is_local or tag != "a" or not (CHECKOUT / source).exists():
            self.problems.append(f"{page} links to {url}, which does not exist")
            return url
        return self.source_url(page, source) + (f"#{parts.fragment}" if parts.fragment else "")

    def source_url(self, page: Path, source: Path) -> str:
        if self.sources_url:
            return f"{self.sources_url.rstrip('/')}/{quote(source.as_posix())}"
        return quote(os.path.relpath(CHECKOUT / source, self.folder / page.parent))


def copy_from_checkout(file: Path, folder: Path) -> None:
    (folder / file).parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(CHECKOUT / file, folder / file)


def normalized(path: Path) -> Path:
    return Path(os.path.normpath(path))


if __name__ == "__main__":
    main()
