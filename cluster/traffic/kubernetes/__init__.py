"""Reads and writes the messages of Kubernetes' API, as far as the proxy needs them. Pure.

protobuf   the fields of a message, and Kubernetes' envelope
objects    names and versions in JSON and protobuf
built_in   the groups that the API server itself stores
frames     splits the response of a watch into its events
request    the verb and the key of a request
status     the errors that a trap injects
websocket  the frames of a watch over a WebSocket
"""
