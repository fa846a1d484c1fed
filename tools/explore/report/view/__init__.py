"""The report of a search as text, HTML and JUnit XML. Pure."""
