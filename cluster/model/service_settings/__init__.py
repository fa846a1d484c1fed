"""The settings of a service, a program of the user that runs beside the nodes.

    settings      the settings that the supervisor takes and stores
    validation    refuses settings that cannot work
    command       shell commands in the settings

The keys that users write are in `tools.settings.service_declaration`.
"""
