"""`conclave top`: the cluster live in a terminal.

    supervisor ──events and a status four times a second──► feed (thread) ──► app ──► cell (pure)
         ▲                                                                     │
         └──────────────────────────── commands ───────────────────────────────┘

The supervisor keeps the samples of the two curves.

    app     the screen and its keys
    cell    its texts
    dialog  the screens that open over it
    feed    follows the supervisor
"""
