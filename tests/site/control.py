"""The command `site` on the operator's host: `site create|boot|off N...`."""

import sys

from tests.site.power import boot, power_off
from tests.site.provisioning import provision


def main(verb: str, *numbers: str) -> None:
    machines = [*map(int, numbers)]
    if verb == "create":
        provision(machines)
    for n in machines:
        {"create": boot, "boot": boot, "off": power_off}[verb](n)


if __name__ == "__main__":
    main(*sys.argv[1:])
