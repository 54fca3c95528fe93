"""A real ext4 with default options on a loop device, whose power can fail. Needs root, and a mount namespace of its own."""

import fcntl
import os
import struct
import subprocess
from pathlib import Path

EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


class Ext4Image:
    """An empty file system at this path, while the context lasts."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.image = path.with_suffix(".image")

    def __enter__(self) -> None:
        self.path.mkdir(exist_ok=True)
        subprocess.run(["mkfs.ext4", "-qF", "-b", "4096", self.image, "256M"], check=True, stdout=subprocess.DEVNULL)
        self.mount()

    def __exit__(self, *_: object) -> None:
        self.unmount()

    def mount(self) -> None:
        subprocess.run(["mount", "-o", "loop", self.image, self.path], check=True)

    def unmount(self) -> None:
        subprocess.run(["umount", self.path], check=True)

    def cut_power(self) -> None:
        """Stops the file system without writing its journal or any data."""
        folder = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        os.close(folder)

    def restore_power(self) -> None:
        """Mounts what was on the disk. No process may have a file open."""
        self.unmount()
        self.mount()
