"""The dashboard: a web page that the supervisor serves on loopback.

    browser ──HTTP/1.1──► server ──► browser_auth: which browsers are authorised
                            │
                            ├──► page/       static files, without any data of the cluster
                            └──► management  the same answers and commands as on the socket

`command` opens it on request, and again after a restart. Nothing else here is loaded before. The
page decides nothing: the state, the last outage and the permitted actions come with the events.
"""
