"""The report of a search.

document   its fields, as `--json` prints them
tally      keeps the rows and the findings, from which the `outcome` follows
finding    explains a confirmed failure by the requests around its fault, and the `unsent` ones
logs       separates what a failure has shown from the errors in the program's log
notes      what a search has not tested, and what else its user should know
accept     matches failures with the findings that the scenario accepts, by a `symptom_pattern`
resume     takes over the results of earlier searches, which `origin` reads
unfinished keeps their findings in the report until the search has repeated them
earlier_plan tells which runs and fields are new since those searches
view/      shows the report as brief or whole text, HTML, JUnit XML and for GitHub
hints      names the likely cause of a clean run's failure
merge      merges the reports of several tests into one
"""

# The pytest fixtures return these classes, so users' tests import them from here.
from conclave.tools.explore.report.document import *  # noqa: F403
