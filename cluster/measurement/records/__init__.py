"""The supervisor's own measurements, and its records of incidents.

`recorder` takes samples with `passive`, and writes `incident_file`. `incidents` reads that file.
"""
