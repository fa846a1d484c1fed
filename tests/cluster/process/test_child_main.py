"""A child that cannot open its log tells a bad disk from a crash."""

import errno

import pytest

from conclave.cluster.process.child_main import exit_code_after
from conclave.cluster.supervisor.exit_cause import cause_of


@pytest.mark.parametrize("number", [errno.EROFS, errno.ENOSPC, errno.EDQUOT, errno.EIO])
def test_error_of_the_disk_leads_to_its_repair_and_a_start(number):
    status = exit_code_after(OSError(number, "", "n2/log"))

    hint = cause_of(status, "n2").hint
    assert str(hint) == "free space or repair the disk, then conclave start n2"


@pytest.mark.parametrize("error", [OSError(errno.EMFILE, ""), ValueError()])
def test_other_error_leads_to_the_log(error):
    assert str(cause_of(exit_code_after(error), "n2").hint).endswith("conclave logs n2")
