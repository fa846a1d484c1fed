"""Reads and writes the messages of Kubernetes' API, as far as the proxy needs them. Pure.

protobuf   the fields of a message, and Kubernetes' envelope
objects    names and versions in JSON and protobuf
frames     splits the response of a watch into its events
request    the verb and the key of a request
status     the errors that a trap injects
call       what the stages know about one call
"""
