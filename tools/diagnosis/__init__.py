"""The report of `conclave diagnose`: one HTML page to attach to a ticket."""
