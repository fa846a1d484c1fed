"""The report of a search as text, HTML and JUnit XML. Pure.

brief        the report of a search as a terminal shows it without `-v`
extent       words for the extent of a search
fit          fits the texts of a report to the width of a terminal
github       a search for GitHub Actions: annotations, and a job summary in Markdown
junit        a search in JUnit's XML format, with one test case for each run
masks        words for the learned masks of a search
page         writes the report of a search as one HTML page that loads no other file
progress     words for how far the services got in the clean runs
properties   words for the results of the properties
reasons      words for the verdict of one run
summary      the last lines of a search without `-v`
text         the whole report of a search as lines, as `-v` prints it
"""
