"""Drill files and scenarios as values, which are validated before anything starts.

    YAML or TOML ──yaml_value──► tree ──file, notation──► Drill ──► validate

`drill`, `service` and `step` define the keys of a file.
"""
