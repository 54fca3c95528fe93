#!/usr/bin/env python3
"""Makes a small container image from programs of this host, without root, an engine or a network.

    build.py db.tar --program /bin/sh --program redis-server --account redis:999:999 --folder /data=999:999 \\
        --config '{"Cmd": ["redis-server"], "Volumes": {"/data": {}}}'

If OUT ends in .tar, it is an archive as `docker save` writes it since version 25. Otherwise it is the folder of an OCI layout.
The first layer has the shared libraries, and the second one the rest. The image has nothing that was not asked for, not even
/tmp or /etc/passwd. The same files and arguments give the same digests.
"""

import argparse
import gzip
import hashlib
import io
import json
import os
import posixpath
import re
import shutil
import stat
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import NamedTuple

PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# Scripts name these in their first line, so they keep their paths.
INTERPRETERS = ("/bin/sh", "/usr/bin/env")
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
MEDIA = "application/vnd.oci.image."
# The time of every entry: 2020-01-01.
MTIME = 1_577_836_800
BUFFER_BYTES = 1 << 20


class Entry(NamedTuple):
    """A file, folder or link of a layer. The content of a link is its target."""

    kind: bytes
    mode: int
    content: Path | bytes = b""
    uid: int = 0
    gid: int = 0


# The keys are absolute paths in the image.
Layer = dict[str, Entry]
Descriptor = dict[str, str | int]


def main() -> None:
    arguments = parser().parse_args()
    out: Path = arguments.out
    try:
        config = configuration(arguments.config)
        files = requested(arguments)
        layers = [libraries(files), files]
        with tempfile.TemporaryDirectory(dir=out.parent) as scratch:
            layout = Path(scratch, "layout")
            manifest = write_layout(layout, layers, config, arguments.compress)
            if out.suffix == ".tar":
                (layout / "manifest.json").write_text(json.dumps([manifest]))
                write_archive(Path(scratch, "archive"), layout)
                Path(scratch, "archive").replace(out)
            else:
                if (out / "oci-layout").exists():
                    shutil.rmtree(out)
                layout.replace(out)
    except (OSError, ValueError) as error:
        sys.exit(f"build.py: failed to build {out}: {error}")


def parser() -> argparse.ArgumentParser:
    result = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    result.add_argument("out", metavar="OUT", type=Path)
    for flag, form, about in [
        ("--program", "NAME_OR_PATH[=PATH_IN_IMAGE]", "a program with its libraries; by default in /usr/local/bin"),
        ("--copy", "HOST_PATH[=PATH_IN_IMAGE]", "a file or folder with its libraries; by default at the same path"),
        ("--link", "PATH=TARGET", "a symbolic link"),
        ("--folder", "PATH[=UID:GID]", "a folder and its owner; everybody may write to one that is named tmp"),
        ("--account", "NAME:UID:GID", "a user and its group, in /etc/passwd and /etc/group beside root"),
    ]:
        result.add_argument(flag, metavar=form, help=about, action="append", default=[])
    result.add_argument("--config", metavar="JSON", default="{}", help='the object "config": Entrypoint, Cmd, Env, ...')
    result.add_argument("--compress", choices=["none", "gzip"], default="none", help="the compression of the layers")
    return result


def configuration(text: str) -> dict[str, object]:
    """The object "config", with Docker's PATH unless it has its own."""
    config = dict(json.loads(text))
    variables = config.get("Env", [])
    if not any(variable.startswith("PATH=") for variable in variables):
        config["Env"] = [PATH, *variables]
    return config


def requested(arguments: argparse.Namespace) -> Layer:
    """All that the arguments name."""
    layer = accounts(arguments.account) if arguments.account else {}
    for argument in arguments.program:
        name, _, target = argument.partition("=")
        found = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")
        if found is None:
            raise ValueError(f"the program {name} is not installed")
        usual = name if name in INTERPRETERS else f"/usr/local/bin/{Path(name).name}"
        layer[absolute(target or usual)] = Entry(tarfile.REGTYPE, 0o755, Path(found).resolve())
    for argument in arguments.copy:
        name, _, target = argument.partition("=")
        source = Path(name).resolve(strict=True)
        layer |= tree(source, absolute(target or os.path.abspath(name)), source)
    for argument in arguments.link:
        name, _, target = argument.partition("=")
        layer[absolute(name)] = Entry(tarfile.SYMTYPE, 0o777, os.fsencode(target))
    for argument in arguments.folder:
        name, _, owner = argument.partition("=")
        uid, gid = (owner or "0:0").split(":")
        mode = 0o1777 if Path(name).name == "tmp" else 0o755
        layer[absolute(name)] = Entry(tarfile.DIRTYPE, mode, uid=int(uid), gid=int(gid))
    return layer


def absolute(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def accounts(arguments: list[str]) -> Layer:
    users, groups = "root:x:0:0:root:/root:/bin/sh\n", "root:x:0:\n"
    for argument in arguments:
        name, uid, gid = argument.split(":")
        users += f"{name}:x:{int(uid)}:{int(gid)}::/home/{name}:/bin/sh\n"
        groups += f"{name}:x:{gid}:\n"
    return {
        "/etc/passwd": Entry(tarfile.REGTYPE, 0o644, users.encode()),
        "/etc/group": Entry(tarfile.REGTYPE, 0o644, groups.encode()),
    }


def tree(source: Path, target: str, top: Path) -> Layer:
    """A file or folder of the host. A link that leaves `top` is replaced by its file, or else left out."""
    if source.is_symlink():
        if source.resolve().is_relative_to(top):
            link = os.path.relpath(source.resolve(), source.parent)
            return {target: Entry(tarfile.SYMTYPE, 0o777, os.fsencode(link))}
        if not source.is_file():
            return {}
    mode = stat.S_IMODE(source.stat().st_mode)
    if source.is_file():
        return {target: Entry(tarfile.REGTYPE, mode, source.resolve())}
    layer = {target: Entry(tarfile.DIRTYPE, mode)}
    for child in source.iterdir():
        layer |= tree(child, posixpath.join(target, child.name), top)
    return layer


def libraries(files: Layer) -> Layer:
    """The shared libraries and the loader that these files need, where the loader will look for them."""
    sources = {target: entry.content for target, entry in files.items() if isinstance(entry.content, Path)}
    sources = {target: source for target, source in sources.items() if is_elf(source)}
    needs = ldd(set(sources.values()))
    layer = {}
    for target, source in sources.items():
        for library in needs[source]:
            # A library that was found by $ORIGIN moves with its program.
            beside = library.removeprefix(f"{source.parent}/")
            path = absolute(posixpath.join(posixpath.dirname(target), beside))
            if path not in files:
                layer[path] = Entry(tarfile.REGTYPE, 0o755, Path(library))
    return layer


def is_elf(file: Path) -> bool:
    with file.open("rb") as stream:
        return stream.read(4) == b"\x7fELF"


def ldd(files: set[Path]) -> dict[Path, list[str]]:
    """The libraries of each file. Those that are not found are left out, since a plugin gets them from its program."""
    needs: dict[Path, list[str]] = {file: [] for file in files}
    if not files:
        return needs
    # Cargo sets LD_LIBRARY_PATH, which the image does not have. A static program makes ldd exit with 1.
    environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C"}
    output = subprocess.run(["ldd", *files], env=environment, capture_output=True, text=True, check=False).stdout
    # A single file gets no heading.
    current = next(iter(files))
    for line in output.splitlines():
        if line.startswith("/") and line.endswith(":"):
            current = Path(line[:-1])
        elif found := re.fullmatch(r"\t(?:.* => )?(/.*) \(0x\w+\)", line):
            needs[current].append(found[1])
    return needs


def write_layout(layout: Path, layers: list[Layer], config: dict[str, object], compression: str) -> dict[str, object]:
    """Writes an OCI layout, and returns its entry for Docker's manifest.json."""
    (layout / "blobs/sha256").mkdir(parents=True)
    diff_ids, descriptors = zip(*(write_layer(layout, layer, compression) for layer in layers), strict=True)
    machine = os.uname().machine
    platform = {"architecture": ARCHITECTURES.get(machine, machine), "os": "linux"}
    image = {**platform, "config": config, "rootfs": {"type": "layers", "diff_ids": diff_ids}}
    settings = write_json(layout, "config.v1+json", image)
    manifest = {"schemaVersion": 2, "mediaType": f"{MEDIA}manifest.v1+json", "config": settings, "layers": descriptors}
    manifests = [write_json(layout, "manifest.v1+json", manifest)]
    index = {"schemaVersion": 2, "mediaType": f"{MEDIA}index.v1+json", "manifests": manifests}
    (layout / "index.json").write_text(json.dumps(index))
    (layout / "oci-layout").write_text(json.dumps({"imageLayoutVersion": "1.0.0"}))
    return {"Config": blob_path(settings), "RepoTags": None, "Layers": [blob_path(layer) for layer in descriptors]}


def write_layer(layout: Path, layer: Layer, compression: str) -> tuple[str, Descriptor]:
    """Returns the digest of the plain layer, and the descriptor of its blob."""
    plain = layout / "layer"
    parents = {str(parent): Entry(tarfile.DIRTYPE, 0o755) for path in layer for parent in Path(path).parents}
    write_tar(plain, parents | layer)
    if compression == "none":
        descriptor = store(layout, "layer.v1.tar", plain)
        return str(descriptor["digest"]), descriptor
    diff_id, packed = digest(plain), layout / "layer.gz"
    with plain.open("rb") as source, gzip.GzipFile(packed, "wb", compresslevel=6, mtime=0) as sink:
        shutil.copyfileobj(source, sink, BUFFER_BYTES)
    plain.unlink()
    return diff_id, store(layout, "layer.v1.tar+gzip", packed)


def write_json(layout: Path, media: str, value: object) -> Descriptor:
    (layout / "json").write_text(json.dumps(value))
    return store(layout, media, layout / "json")


def store(layout: Path, media: str, file: Path) -> Descriptor:
    """Moves a file to the blobs."""
    descriptor: Descriptor = {"mediaType": MEDIA + media, "digest": digest(file), "size": file.stat().st_size}
    file.replace(layout / blob_path(descriptor))
    return descriptor


def digest(file: Path) -> str:
    with file.open("rb") as stream:
        return "sha256:" + hashlib.file_digest(stream, "sha256").hexdigest()


def blob_path(descriptor: Descriptor) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def write_archive(file: Path, layout: Path) -> None:
    write_tar(file, tree(layout, "/", layout))


def write_tar(file: Path, entries: Layer) -> None:
    with tarfile.open(file, "w", format=tarfile.PAX_FORMAT) as archive:
        for path in sorted(entries.keys() - {"/"}):
            entry, header = entries[path], tarfile.TarInfo(path[1:])
            header.type, header.mode, header.mtime = entry.kind, entry.mode, MTIME
            header.uid, header.gid = entry.uid, entry.gid
            if isinstance(entry.content, Path):
                header.size = entry.content.stat().st_size
                with entry.content.open("rb") as stream:
                    archive.addfile(header, stream)
            elif entry.kind == tarfile.SYMTYPE:
                header.linkname = os.fsdecode(entry.content)
                archive.addfile(header)
            else:
                header.size = len(entry.content)
                archive.addfile(header, io.BytesIO(entry.content))


if __name__ == "__main__":
    main()
