"""Builds the image with tools/image.sh or from deploy/Dockerfile, and unpacks it."""

import hashlib
import json
import os
import stat
import tarfile

from support import cluster as e2e

RELEASE_BINARY = e2e.REPOSITORY / "build/release/coracle"


def pack(directory, *binaries):
    """Returns the archives of the image and of its variant for kubeadm and etcd-operator."""
    coracle, etcd = directory / "coracle.tar", directory / "etcd.tar"
    e2e.run(e2e.REPOSITORY / "tools/image.sh", f"--etcd={etcd}", *binaries, coracle)
    return coracle, etcd


def name_of(archive):
    with tarfile.open(archive) as files:
        (manifest,) = json.load(files.extractfile("index.json"))["manifests"]
    return manifest["annotations"]["io.containerd.image.name"]


def buildah(storage, *arguments):
    """Runs buildah with a private directory for its images."""
    return e2e.run("buildah", f"--root={storage}/root", f"--runroot={storage}/run", "--storage-driver=vfs", *arguments).strip()


def build_dockerfile(storage, *flags):
    """Returns the image's name for skopeo. Nothing is pulled from a registry."""
    file = e2e.REPOSITORY / "deploy/Dockerfile"
    buildah(storage, "build", "--pull-never", "--identity-label=false", "--tag=built", f"--file={file}", *flags, e2e.REPOSITORY)
    return f"containers-storage:[vfs@{storage}/root+{storage}/run]localhost/built"


def config_of(name):
    return json.loads(e2e.run("skopeo", "inspect", "--config", name))["config"]


class Image:
    """An image that skopeo has read and umoci has unpacked into a bundle for runc. Both verify all digests."""

    def __init__(self, name, directory, architecture=None):
        platform = [f"--override-arch={architecture}"] if architecture else []
        e2e.run("skopeo", *platform, "copy", "--dest-oci-accept-uncompressed-layers", name, f"oci:{directory}/layout:image")
        e2e.run("umoci", "unpack", f"--rootless={os.getuid() != 0}", f"--image={directory}/layout:image", directory / "bundle")
        self.config = config_of(f"oci:{directory}/layout:image")
        self.root = directory / "bundle/rootfs"
        self.runtime_config = json.loads((directory / "bundle/config.json").read_text())

    def files(self):
        """Returns {path: (mode, owner, group, checksum or target of the link)}."""
        found = {}
        for path in self.root.rglob("*"):
            status, content = path.lstat(), None
            if path.is_symlink():
                content = os.readlink(path)
            elif path.is_file():
                content = hashlib.sha256(path.read_bytes()).hexdigest()
            found[str(path.relative_to(self.root))] = (stat.filemode(status.st_mode), status.st_uid, status.st_gid, content)
        return found
