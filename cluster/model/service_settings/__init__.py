"""What a service is: its program, its replicas, and the checks that show whether it works.

declaration   the keys that users write
settings      what the supervisor takes and stores
validation    refuses settings that cannot work
command       commands of the shell
"""

from conclave.cluster.model.service_settings.command import (
    SHELL,
    SHELL_VARIABLES,
    command_text,
    shell_command,
    shell_variables,
)
from conclave.cluster.model.service_settings.declaration import build_settings
from conclave.cluster.model.service_settings.settings import (
    PORT,
    URL,
    Check,
    ServiceSettings,
    filled,
    read_check,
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
    "build_settings",
    "command_text",
    "filled",
    "read_check",
    "shell_command",
    "shell_variables",
    "start_order",
    "validate",
]
