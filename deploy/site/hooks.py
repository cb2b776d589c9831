"""MkDocs hooks that build the site from pages that are written to be read in the repository.

The navigation comes from docs/README.md. A file or directory outside docs/ that a page links to becomes a page under
`repository/`, so MkDocs checks those links and anchors too, and the site needs no other server.
"""

import os
import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File, InclusionLevel
from mkdocs.utils import get_relative_url

ROOT = Path(__file__).resolve().parents[2]
INDEX = "docs/README.md"
MERMAID = "assets/mermaid.min.js"
IMAGE_SUFFIXES = (".gif", ".png", ".svg")
# Matches code as well, so that text in it is not mistaken for a link. Only a local link has the group `path`.
LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]*`|\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)\s]*)?\)", re.MULTILINE | re.DOTALL)
# Names the tests behind a guarantee. It is for contributors, so it stays out of the site and its search index.
TEST_COMMENT = re.compile(r" <!-- test:[^>\n]*-->")


def resolve(source, link):
    """Returns the repository path that a link in the file `source` points to."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(source), link))


def site_path(path):
    """Returns the path that MkDocs knows a repository path by."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    # Web servers often refuse to serve directories such as `.ci`.
    outside = "repository/" + path.removeprefix(".")
    return outside if path.endswith((".md", *IMAGE_SUFFIXES)) else outside + ".md"


def links_of(source):
    """Returns the repository paths that a Markdown file links to."""
    matches = LINK.finditer((ROOT / source).read_text())
    return [resolve(source, match["path"]) for match in matches if match["path"]]


def markdown_of(path):
    """Returns the page for a repository path: a directory's listing, a file's text, or Markdown with the site's links."""
    if (ROOT / path).is_dir():
        names = sorted(entry.name for entry in (ROOT / path).iterdir())
        return f"# {path}\n\nThis directory of the repository contains:\n\n" + "".join(f"- `{name}`\n" for name in names)
    text = (ROOT / path).read_text()
    if not path.endswith(".md"):
        return f"# {path}\n\n````{Path(path).suffix.removeprefix('.')}\n{text}\n````\n"

    def rewrite(match):
        if not match["path"]:
            return match[0]
        target = site_path(resolve(path, match["path"]))
        relative = posixpath.relpath(target, posixpath.dirname(site_path(path)) or ".")
        return f"]({relative}{match['anchor'] or ''})"

    return LINK.sub(rewrite, TEST_COMMENT.sub("", text))


def on_config(config):
    """Makes a section of each heading of the index, and an entry of each list item that starts with a link."""
    config.nav = [{"Home": site_path(INDEX)}]
    for section in (ROOT / INDEX).read_text().split("\n## ")[1:]:
        heading = section.partition("\n")[0]
        items = re.findall(r"^- \[(.+?)\]\(([^)#]+)\)", section, re.MULTILINE)
        config.nav.append({heading: [{title: site_path(resolve(INDEX, link))} for title, link in items]})


def on_files(files, config):
    """Adds Mermaid, and everything outside docs/ that can be reached by links. MkDocs reports targets that do not exist."""
    files.append(File.generated(config, MERMAID, abs_src_path=os.environ["MERMAID_JS"]))
    pending = []
    for file in files.documentation_pages():
        source = f"docs/{file.src_uri}"
        file.content_string = markdown_of(source)
        pending += links_of(source)
    while pending:
        path = pending.pop()
        if files.get_file_from_path(site_path(path)) or not (ROOT / path).exists():
            continue
        content = (ROOT / path).read_bytes() if path.endswith(IMAGE_SUFFIXES) else markdown_of(path)
        files.append(File.generated(config, site_path(path), content=content, inclusion=InclusionLevel.NOT_IN_NAV))
        if path.endswith(".md"):
            pending += links_of(path)


def on_page_content(html, page, **_):
    """Loads the site's copy of Mermaid on pages with a diagram. Without it, the theme would load one from a CDN."""
    if 'class="mermaid"' not in html:
        return html
    return f'{html}<script src="{get_relative_url(MERMAID, page.url)}"></script>'
