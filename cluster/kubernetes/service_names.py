"""The names under which a supervisor runs the programs of `conclave kube`."""

from typing import Final

APISERVER: Final = "apiserver"
CONTROLLER_MANAGER: Final = "controller-manager"
