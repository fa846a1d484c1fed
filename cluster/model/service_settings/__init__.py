"""The settings of a service, a program of the user that runs beside the nodes.

    settings      the settings that the supervisor takes and stores
    validation    refuses settings that cannot work
    command       shell commands in the settings

The keys that users write are in `tools.settings.service_declaration`.
"""

from typing import TYPE_CHECKING

from conclave.cluster.model.service_settings.command import (
    SHELL,
    SHELL_VARIABLES,
    command_text,
    shell_variables,
)
from conclave.cluster.model.service_settings.settings import (
    PORT,
    URL,
    Check,
    ServiceSettings,
    filled,
    start_order,
)
from conclave.cluster.model.service_settings.validation import (
    PROBE_NAME,
    SERVICES_MAX,
    TAKEN_NAME,
    validate,
)

__all__ = [
    "PORT",
    "PROBE_NAME",
    "SERVICES_MAX",
    "SHELL",
    "SHELL_VARIABLES",
    "TAKEN_NAME",
    "URL",
    "Check",
    "ServiceSettings",
    "command_text",
    "filled",
    "shell_variables",
    "start_order",
    "validate",
]

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Serve the old names of functions that have moved."""
        from conclave.old_names import moved_name

        return moved_name(__name__, name)
