"""Lets MkDocs build the Markdown as it is written for the repository.

The site has the README and every file that its links lead to, at the same paths. Its navigation is the manual's index.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

ROOT = Path(__file__).resolve().parents[2]
INDEX = "docs/README.md"
FOR_CONTRIBUTORS = ("docs/internals/", "testdata/", "CONTRIBUTING.md")  # ranked low in the search
BINARY = (".png", ".zst")
RELATIVE_LINK = re.compile(r"(?<=\]\()[\w.][\w./-]*(?=[#)])")


def on_config(config: MkDocsConfig) -> None:
    nav: list[object] = [{"Overview": "README.md"}, {"Contents": INDEX}]
    for section in (ROOT / INDEX).read_text("utf-8").split("\n## ")[1:]:
        rows = re.findall(r"^\| \[(.*?)\]\((.*?)\)", section, re.MULTILINE)
        nav.append({section.splitlines()[0]: [{title: resolve(INDEX, link)} for title, link in rows]})
    config.nav = nav


def on_files(files: Files, config: MkDocsConfig) -> None:
    for name in "iframe-worker/shim/index.js", "iframe-worker/LICENSE":
        files.append(File.generated(config, name, abs_src_path=str(ROOT / ".ci/js/node_modules" / name)))

    pending = ["README.md"]
    while pending:
        path = pending.pop()
        if site_path(path) in files.src_uris or not (ROOT / path).exists():  # MkDocs reports a broken link
            continue

        if path.endswith(BINARY):
            files.append(File.generated(config, path, abs_src_path=str(ROOT / path)))
            continue

        # Every second part is a code block, in which nothing is a link.
        parts = re.split(r"(?ms)(^````.*?^````$|^```.*?^```$)", markdown(path))
        pending += [resolve(path, link) for prose in parts[::2] for link in RELATIVE_LINK.findall(prose)]
        parts[::2] = [RELATIVE_LINK.sub(lambda link: site_path(link[0]), prose) for prose in parts[::2]]
        files.append(File.generated(config, site_path(path), content="".join(parts)))


def resolve(page: str, link: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def site_path(path: str) -> str:
    return path if path.endswith((".md", *BINARY)) else path.rstrip("/") + ".md"


def markdown(path: str) -> str:
    """Returns the page for a path. Source files get one too, because a browser would download them."""
    file = ROOT / path
    if file.is_dir():
        body = "\n".join(f"- [{child.name}]({file.name}/{child.name})" for child in sorted(file.iterdir()))
    else:
        text = file.read_text("utf-8")
        if file.suffix == ".md" and not text.startswith("---"):  # the file of an LLM agent is source
            return f"---\nsearch: {{boost: 0.1}}\n---\n{text}" if path.startswith(FOR_CONTRIBUTORS) else text
        body = f"````{file.suffix.lstrip('.')}\n{text.rstrip()}\n````"

    return f"---\nsearch: {{exclude: true}}\n---\n# `{path}`\n\n{body}\n"
