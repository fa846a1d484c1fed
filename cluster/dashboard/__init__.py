"""The dashboard: a web page that the supervisor serves on loopback.

    browser ──HTTP/1.1──► server ──► browser_auth: which browsers are authorised
                            │
                            ├──► page/       static files, without any data of the cluster
                            └──► management  the same answers and commands as on the socket

`command` opens it on request, and again after a restart. Nothing else here is loaded before. The
page decides nothing: the state, the last outage and the permitted actions come with the events.

    command        opens and closes the dashboard, and limits the methods of the page
    server         the port and its routes
    browser_auth   tokens, keys and tickets
    keyspace       forwards requests for keys and leases to a member
    drills         runs a drill; `drill_list` and `reports` list the drills and their reports
    metrics_port   the port of `--metrics-listen`, with only the open routes
    page/          the HTML, CSS and JavaScript
"""
