"""Known reasons why the lists of two scanners differ.

Each pattern applies to a text such as `python-flask: shoal, not trivy: pkg:pypi/flask@2.2.5 usr/lib/python3/…`, which
begins with the image. The first one that matches gives the reason. Keep patterns narrow, so that they do not hide
packages that Shoal misses.
"""

import re

OURS = r"shoal, not \w+: "
THEIRS = r"(syft|trivy), not shoal: "
SYFT = "syft, not shoal: "

JAVA_GUESS = "archives without Maven's metadata, whose names each scanner derives in its own way"
DOTNET = "Shoal reads `*.deps.json`, syft the names of libraries"
GO_VERSION = "the main module of a Go program has no version; syft derives one from the last commit"

REASONS = [
    (rf"^(database-\S+|release-deleted): {OURS}pkg:deb/", "a later layer deleted or moved the database or the release"),
    (rf"^database-\S+: {SYFT}pkg:(generic/|deb/systemd@)", "syft guesses programs that no database lists"),
    (r"shoal, not trivy: .*, installed by", "trivy leaves out packages that a package of the distribution installed"),
    (rf"{OURS}.*, not installed", "only Shoal reads lock files in images"),
    (rf"{OURS}pkg:cargo/.*/(cargo-deb|_rust\.abi3\.so)$", "only Shoal finds crates in programs without a list of them"),
    (rf"{THEIRS}pkg:cargo/.*/uvx?$", "crates of uv's own source code, which are not on crates.io"),
    (r"shoal, not trivy: pkg:maven/", "trivy would need its database for archives without metadata"),
    (rf"^debian-java: (shoal, not syft: |{SYFT})pkg:maven/\S+ usr/share/java/", JAVA_GUESS),
    (rf"(shoal, not syft: |{SYFT})pkg:maven/(\S+/)?(asm|checker-qual|ecj|hibernate-commons-annotations|tabula|"
     r"wiremock-standalone|xercesimpl|xml-apis|xml-resolver)@", JAVA_GUESS),
    (r"shoal, not syft: pkg:maven/[^@ ]+ ", "only Shoal recognizes merged libraries by their classes"),
    (rf"{SYFT}pkg:npm/\S+ usr/share/nodejs/", "Debian's packages of Node.js, which Shoal lists as packages of Debian"),
    (rf"{THEIRS}pkg:npm/\S+ (app|\S+/(test|vendor|vscode)(/\S+)?)/package\.json$",
     "`package.json` of the application, of test data or of copied source code"),
    (r"shoal, not syft: pkg:nuget/.*\.deps\.json$", DOTNET),
    (rf"{SYFT}pkg:nuget/.*\.dll$", DOTNET),
    (r"trivy, not shoal: pkg:nuget/(autorest.modeler|python.runtime)@", "trivy lists the .NET project itself"),
    (rf"^node-go: (shoal, not syft: |{SYFT})pkg:golang/github.com/(evanw/esbuild|vercel/turborepo/cli)\b", GO_VERSION),
    (rf"^debian-go-rust: {SYFT}pkg:golang/\S+/(gh|fzf|restic)@", "Go programs that Debian built without modules"),
    (rf"{THEIRS}pkg:rpm/gpg-pubkey@", "a signing key in the database of rpm"),
]


def reason(difference: str) -> str:
    """Returns an empty text for an unknown reason."""
    return next((text for pattern, text in REASONS if re.search(pattern, difference)), "")
