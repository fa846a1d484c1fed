"""A client for a Kubernetes watch over a WebSocket."""

from wsproto import ConnectionType, WSConnection, events
from wsproto.extensions import PerMessageDeflate

from conclave.cluster.kubernetes.objects import JSON, LENGTH_BYTES, PROTOBUF, read_event


class SocketWatch:
    def __init__(self, connected, target, **headers):
        self._socket, self._codec = connected, WSConnection(ConnectionType.CLIENT)
        lines = [("Origin", "https://localhost"), *headers.items()]
        self.send(events.Request("localhost", target, [PerMessageDeflate()], lines, ["watch"]))

    def send(self, event):
        self._socket.sendall(self._codec.send(event))

    def next(self):
        """An HTTP status, the type and the name or code of an event, "pong", or a close code."""
        data = None
        while True:
            match event := next(self._codec.events(), None):
                case None:
                    self._codec.receive_data(self._socket.recv(1 << 16) or None)
                case events.AcceptConnection(subprotocol="watch", extensions=[]):
                    return 101
                case events.RejectConnection():
                    return event.status_code
                case events.CloseConnection():
                    return event.code
                case events.Pong():
                    return "pong"
                case events.Message():
                    data = event.data if data is None else data + event.data
                    if event.message_finished:
                        return self._read(data)

    def take(self, count):
        return [self.next() for _ in range(count)]

    def _read(self, data):
        self.encoding = JSON if isinstance(data, str) else PROTOBUF
        frame = data.encode() if isinstance(data, str) else bytes(LENGTH_BYTES) + data
        event = read_event(self.encoding, frame)
        return event.type, event.object.name or event.object.code
