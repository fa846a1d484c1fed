"""Parses the values of etcd's options: durations, retention, tokens.

founding_id      IDs of a new cluster and its members, computed by each member from the
                 configuration
retention_text   parses etcd's option --auto-compaction-retention
settings         the settings that etcd has as flags
token_option     parses etcd's option --auth-token: a kind of token, followed by its settings
"""
