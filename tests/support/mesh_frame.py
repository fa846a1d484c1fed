"""Single frames of the mesh, for tests that play a peer."""

from conclave.transport.mesh.frame import Frame, Stamp


def encode(frame: Frame) -> bytes:
    """Return the bytes that a connection would send for this frame."""
    stamp = Stamp(
        frame.channel,
        frame.cluster,
        frame.sender,
        frame.to,
        frame.incarnation,
        frame.to_incarnation,
    )
    return stamp.encode(frame.payload, frame.sequence)
