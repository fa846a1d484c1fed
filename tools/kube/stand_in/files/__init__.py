"""The files that a stand-in's program sees: those of this machine, with the pod's volumes on top.

    volumes   writes the content of each volume into conclave's own directories
    storage   keeps writable volumes across restarts
    view      adds HOME, the working directory and /tmp, and refuses what cannot be mounted
    layer     makes all else read-only or private, for a program that replaces an image
    mounts    the rules for one mount
    root      performs the mounts

`working_directory` lets a command for the project's directory run in a container's `workingDir`.
A path that a manifest declares as a volume never leads to a directory of this machine.
"""
