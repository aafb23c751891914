"""Builds the layers of the images: real packages, installed by their own installers, and changes to lower layers.

Each function that writes a layer takes the path of the new tar archive first. A `Layer` names such a function and its
other arguments. It is built once and then kept in LAYERS, also for later runs: delete that folder after a change here.
"""

import gzip
import hashlib
import io
import os
import shutil
import subprocess
import tarfile
import tempfile
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
CLIENTS = Path(os.environ.get("SHOAL_CLIENTS", ROOT / "target/clients")).resolve()
LAYERS = ROOT / "target/bench/packages/layers"
DATA = ROOT / "node"  # test data of the crates
KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"
# Lets mmdebstrap install releases in which /bin is a link.
MERGED_USR = "/usr/share/mmdebstrap/hooks/maybe-merged-usr"
# Accepts a mirror that is a snapshot, as `tests/install` does. Signatures are still checked.
OLD_MIRROR = '--aptopt=Acquire::Check-Valid-Until "false"'

# For each file or tool that only one thread may use.
locks: defaultdict[str, threading.Lock] = defaultdict(threading.Lock)


class Layer(NamedTuple):
    write: Callable[..., None]
    arguments: "tuple[str | Layer, ...]"

    def __str__(self) -> str:
        arguments = [f"({part})" if isinstance(part, Layer) else part for part in self.arguments]
        return " ".join([self.write.__name__, *arguments])

    def path(self) -> Path:
        """Returns the archive. Builds it if it is missing."""
        name = f"{self.write.__name__}-{hashlib.sha256(str(self).encode()).hexdigest()[:16]}.tar"
        with locks[name]:
            if not (LAYERS / name).exists():
                LAYERS.mkdir(parents=True, exist_ok=True)
                with tempfile.TemporaryDirectory(dir=LAYERS) as folder:
                    made = Path(folder) / name
                    self.write(made, *self.arguments)
                    made.rename(LAYERS / name)
        return LAYERS / name


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Returns the output of a command. The error of a failed one has the end of its messages."""
    done = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed: {(done.stderr or done.stdout)[-600:]}")
    return done.stdout


@contextmanager
def root_folder(out: Path) -> Iterator[Path]:
    """Lends a folder, and writes its content as a layer afterwards."""
    with tempfile.TemporaryDirectory(dir=out.parent) as folder:
        yield Path(folder)
        names = sorted(os.listdir(folder))
        run("tar", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-C", folder, "-cf", out, *names)


# ---- packages ----------------------------------------------------------------------------------------------


def debian(out: Path, suite: str, *packages: str) -> None:
    """A minimal system. With packages, only what their installation changes in that system."""
    filters = "Created-By: Packages", "Origin: Debian", "Label: Debian"
    mirror = run("apt-get", "indextargets", "--format", "$(REPO_URI)", *filters).split()[0]
    whole = out.with_suffix(".whole")
    include = [f"--include={','.join(packages)}"] if packages else []
    run("mmdebstrap", "--variant=essential", "--format=tar", f"--hook-dir={MERGED_USR}", OLD_MIRROR, *include, suite,
        whole, f"deb [signed-by={KEYS}] {mirror} {suite} main")
    if packages:
        write_difference(out, Layer(debian, (suite,)).path(), whole)
        whole.unlink()
    else:
        whole.rename(out)


def write_difference(out: Path, lower: Path, whole: Path) -> None:
    """Writes the entries of `whole` that `lower` lacks, and whiteouts for those that only `lower` has.

    Files of a package have the times of that package, and all others have the time of their installation. So their
    content need not be compared."""
    def facts(entry: tarfile.TarInfo) -> tuple[bytes, int, float, int, str]:
        return entry.type, entry.size, entry.mtime, entry.mode, entry.linkname

    with tarfile.open(lower) as archive:
        old = {entry.name: facts(entry) for entry in archive}
    with tarfile.open(whole) as archive, tarfile.open(out, "w") as made:
        entries = archive.getmembers()
        for entry in entries:
            if old.get(entry.name) != facts(entry):
                made.addfile(entry, archive.extractfile(entry) if entry.isreg() else None)
        names = {entry.name for entry in entries}
        for name in old.keys() - names:
            folder, _, base = name.rpartition("/")
            if folder in names:
                made.addfile(tarfile.TarInfo(f"{folder}/.wh.{base}"))


def unpacked(out: Path, *packages: str) -> None:
    """The files of Debian packages without an entry in the package database."""
    with root_folder(out) as root, tempfile.TemporaryDirectory() as downloads:
        run("apt-get", "-o", "APT::Sandbox::User=root", "download", *packages, cwd=Path(downloads))
        for package in Path(downloads).glob("*.deb"):
            run("dpkg-deb", "--extract", package, root)


def python(out: Path, *packages: str) -> None:
    with root_folder(out) as root:
        run(CLIENTS / "debian-python/bin/pip", "install", "--quiet", "--no-input", "--disable-pip-version-check",
            "--no-compile", "--only-binary", ":all:", "--ignore-installed", "--root", root, "--prefix", "/usr/local",
            *packages)


def npm(out: Path, *packages: str) -> None:
    with root_folder(out) as root:
        (root / "app").mkdir()
        (root / "app/package.json").write_text('{"name": "app", "version": "1.0.0", "private": true}\n')
        run("npm", "install", "--ignore-scripts", "--omit=dev", "--no-audit", "--no-fund", *packages, cwd=root / "app")


def copy_artifacts(folder: Path, artifacts: tuple[str, ...], exclusions: str = "") -> None:
    """Fetches artifacts of Maven, given as GROUP:ARTIFACT:VERSION, and the dependencies that are not excluded."""
    def dependency(artifact: str) -> str:
        fields = zip(("groupId", "artifactId", "version"), artifact.split(":"), strict=True)
        return f"<dependency>{''.join(f'<{field}>{text}</{field}>' for field, text in fields)}{exclusions}</dependency>"

    with locks["mvn"], tempfile.TemporaryDirectory() as project:
        (Path(project) / "pom.xml").write_text(
            "<project><modelVersion>4.0.0</modelVersion>"
            "<groupId>app</groupId><artifactId>app</artifactId><version>1</version>"
            f"<dependencies>{''.join(map(dependency, artifacts))}</dependencies></project>")
        run("mvn", "--batch-mode", "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies",
            "-DincludeScope=runtime", f"-DoutputDirectory={folder}", f"-Dmdep.useRepositoryLayout={bool(exclusions)}",
            cwd=Path(project))


def java(out: Path, *artifacts: str) -> None:
    """Artifacts of Maven with all that they depend on."""
    with root_folder(out) as root:
        copy_artifacts(root / "app/lib", artifacts)


def jars(out: Path, *artifacts: str) -> None:
    """Artifacts of Maven alone, each in a folder with the name of its group."""
    exclusions = "<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>"
    with root_folder(out) as root, tempfile.TemporaryDirectory() as repository:
        copy_artifacts(Path(repository), artifacts, exclusions)
        for jar in Path(repository).rglob("*.jar"):
            folder = root / "lib" / ".".join(jar.relative_to(repository).parts[:-3])
            folder.mkdir(parents=True, exist_ok=True)
            shutil.move(jar, folder)


def programs(out: Path, *names: str) -> None:
    """Programs that `tests/install` has built."""
    with root_folder(out) as root:
        (root / "usr/local/bin").mkdir(parents=True)
        for name in names:
            shutil.copy(CLIENTS / "bin" / name, root / "usr/local/bin")


# ---- package databases of other systems ----------------------------------------------------------------------


def archive(out: Path, path: str) -> None:
    """A layer that exists already, compressed with gzip. The path may be relative to the folder `node`."""
    with gzip.open(DATA / path) as source, out.open("wb") as made:
        shutil.copyfileobj(source, made)


def database(out: Path, system: str, version: str, path: str, source: str) -> None:
    """A package database and `/etc/os-release`."""
    with root_folder(out) as root:
        for name, content in [("etc/os-release", f'ID={system}\nVERSION_ID="{version}"\n'.encode()),
                              (path, gzip.decompress((DATA / source).read_bytes()))]:
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_bytes(content)


# ---- changes to lower layers -----------------------------------------------------------------------------------


def changed(out: Path, *changes: str) -> None:
    """Changes in their order: `-PATH` deletes, `*FOLDER` hides all that lower layers have in it, `PATH>TARGET` is a
    symbolic link, `PATH=TARGET` a hard link, and `PATH` an empty file."""
    with tarfile.open(out, "w") as made:
        for change in changes:
            if change[0] == "-":
                folder, _, name = change[1:].rpartition("/")
                entry = tarfile.TarInfo(f"{folder}/.wh.{name}".lstrip("/"))
            elif change[0] == "*":
                entry = tarfile.TarInfo(f"{change[1:]}/.wh..wh..opq")
            else:
                separator = next((separator for separator in ">=" if separator in change), None)
                name, _, target = change.partition(separator or "\0")
                entry = tarfile.TarInfo(name)
                entry.type = {">": tarfile.SYMTYPE, "=": tarfile.LNKTYPE, None: tarfile.REGTYPE}[separator]
                entry.linkname = target
            made.addfile(entry)


def moved(out: Path, lower: Layer, source: str, target: str) -> None:
    """A folder or file of a lower layer under another name. With an empty target, a copy under the same name."""
    with tarfile.open(lower.path()) as archive, tarfile.open(out, "w") as made:
        for entry in archive:
            name = entry.name.removeprefix("./")
            if name == source or name.startswith(source + "/"):
                content = archive.extractfile(entry) if entry.isreg() else io.BytesIO()
                entry.name = (target or source) + name[len(source):]
                made.addfile(entry, content)
        if target:
            folder, _, base = source.rpartition("/")
            made.addfile(tarfile.TarInfo(f"{folder}/.wh.{base}".lstrip("/")))
