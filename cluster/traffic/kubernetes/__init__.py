"""Reads and writes the messages of Kubernetes' API, as far as the proxy needs them. Pure.
`cluster.kubernetes` reads the objects in them.

frames     splits the response of a watch into its events
request    the verb and the key of a request
status     the errors that a trap injects
websocket  the frames of a watch over a WebSocket
"""
