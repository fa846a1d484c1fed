"""`conclave top`: the cluster live in a terminal.

    supervisor ──events and a status four times a second──► feed (thread) ──► app ──► cell (pure)
         ▲                                                                     │
         └──────────────────────────── commands ───────────────────────────────┘

The supervisor keeps the samples of the two curves.
"""
